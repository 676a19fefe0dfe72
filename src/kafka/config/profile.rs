//! The client libraries that a workload can stand for. There is one simulated client, and a
//! [`ClientProfile`] gives it the defaults, the names of keys and a few behaviours of a library.
//! The profiles are the rows of `clients.toml`, and the columns of `client_defaults.txt`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use faultline_protocol::ErrorCode;
use toml_edit::{DocumentMut, Item};

use super::{ConfigError, ConsumerConfig, ProducerConfig, Scope, catalogue, check, defaults};

/// Declares an enum whose variants `clients.toml` names by words. Each variant has a sentence for
/// documents.
macro_rules! behaviours {
    ($($(#[doc = $doc:literal])+ $type:ident {
        $($variant:ident = $word:literal, $means:literal;)+ })+) => {$(
        $(#[doc = $doc])+
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $type {
            $(#[doc = $means] $variant),+
        }

        impl $type {
            fn read(item: &Item) -> $type {
                match item.as_str() {
                    $(Some($word) => $type::$variant,)+
                    other => panic!("clients.toml: {other:?} is no word for {}", stringify!($type)),
                }
            }

            /// Describes the behaviour in a few words.
            pub fn means(self) -> &'static str {
                match self { $($type::$variant => $means),+ }
            }
        }
    )+};
}

behaviours! {
    /// The failures that use up one of a producer's `retries`.
    RetryCounts {
        Sent = "sent", "each attempt that was sent";
        MaybeWritten = "maybe-written", "each attempt that was sent, unless the leader has moved";
        EveryFailure = "every-failure", "each attempt, also without a leader or a connection";
    }
    /// How long a client waits for a request that the broker holds back on purpose.
    Deadlines {
        LongerJoin = "longer-join", "its request timeout, and longer for a JoinGroup";
        OneForAll = "one-for-all", "its request timeout, even for a JoinGroup";
        AddedToFetch = "added-to-fetch", "its request timeout, and longer for a fetch or a \
            JoinGroup";
        AddedToAll = "added-to-all", "its request timeout on top of the broker's wait";
        Shared = "shared", "the timeout of that kind of request, of which the broker gets a part";
    }
    /// The time that opening a connection may take.
    Connects {
        Growing = "growing", "its connection timeout, which doubles after each failure";
        Fixed = "fixed", "its connection timeout";
        AsRequest = "as-request", "its request timeout";
    }
    /// The time that a broker has for the first response on a new connection.
    Handshakes {
        AsConnection = "as-connection", "its connection timeout";
        AsRequest = "as-request", "its request timeout";
        ThreeRequests = "three-requests", "three request timeouts";
        TenSeconds = "ten-seconds", "10 s";
        OneSecond = "one-second", "1 s";
    }
    /// The broker that a client asks for metadata.
    Lookups {
        LeastLoaded = "least-loaded", "the least busy one that it is connected or connecting to";
        IdleFirst = "idle-first", "an idle one that it is connected to, or else the least busy one";
        Connected = "connected", "any that it is connected to, or else another";
        Idlest = "idlest", "the least busy one, connected or not";
        Any = "any", "any, connected or not";
    }
    /// What fills the buffer of a producer.
    Buffers {
        Batches = "batches", "a whole batch.size for each batch";
        Values = "values", "the values of its records";
        Records = "records", "the keys, values and headers of its records";
        OneBatch = "one-batch", "one batch for each partition, beside the one in flight";
    }
    /// The offset that an automatic commit stores.
    Stores {
        Position = "position", "its position";
        HandedOver = "handed-over", "the records that it has handed over";
        EarlierPolls = "earlier-polls", "the records of earlier polls";
        Processed = "processed", "the records that the application has finished";
    }
    /// The moment of an automatic commit. A consumer also commits before it gives up partitions,
    /// and when it closes.
    Commits {
        InPoll = "in-poll", "within a poll";
        Background = "background", "from a background thread";
        BeforeReturn = "before-return", "before it returns a record";
        AfterBatch = "after-batch", "after each fetched batch";
    }
    /// The heartbeats of a member while its application works.
    Heartbeats {
        UntilPollOverdue = "until-poll-overdue", "continue until max.poll.interval.ms is over";
        Always = "always", "continue";
        BetweenRecords = "between-records", "are sent only between two records";
    }
    /// What a classic member does when its coordinator fails. Each reaction follows a whole
    /// session without a coordinator at the latest.
    WithoutCoordinator {
        Continues = "continues", "keeps consuming";
        Waits = "waits", "waits";
        CommitsAndRejoins = "commits-and-rejoins", "waits, commits, and joins as a new member";
        RejoinsAfterSession = "rejoins-after-session", "rejoins when its session is over";
        RejoinsAfterRetry = "rejoins-after-retry", "rejoins when a heartbeat fails twice";
        RejoinsIfMoved = "rejoins-if-moved", "rejoins if another broker has taken over";
        RejoinsAtOnce = "rejoins-at-once", "rejoins when a heartbeat fails, and as a new member if \
            that fails too";
    }
    /// The reaction of a consumer to OFFSET_OUT_OF_RANGE.
    OutOfRange {
        Reset = "reset", "follows auto.offset.reset";
        LogStart = "log-start", "moves to the log start";
        LogStartOrWait = "log-start-or-wait", "moves up to the log start, and waits beyond the log \
            end";
    }
    /// A property that a library has or lacks.
    Trait {
        DetectsTruncation = "detects-truncation", "detects a truncated log (KIP-320)";
        Sticky = "sticky", "sends records without a key to one partition for a while";
        OneBatchInFlight = "one-batch-in-flight", "has one batch of a partition in flight";
        ExpiresWithRequest = "expires-with-request", "fails a record after request.timeout.ms";
        Queues = "queues", "queues a record without metadata until its delivery timeout, where \
             others block in send";
        BlocksForRequest = "blocks-for-request", "blocks in send for request.timeout.ms if it has \
            no metadata";
        MissesClose = "misses-close", "with acks=0, writes one batch into a connection that the \
            broker has closed";
        ExpiresEachRecord = "expires-each-record", "times each record out by its own age, not by \
            that of its batch";
        RetriesInOrder = "retries-in-order", "sends failed batches again in their first order";
        RejoinsInBackground = "rejoins-in-background", "takes part in a rebalance while its \
            application works";
        EndsWithLateRecord = "ends-with-late-record", "can return one more record when its \
            generation ends, and commits it only in the next";
        NeedsLeader = "needs-leader", "fails a batch at once if its partition has no leader";
        ConnectsInAttempt = "connects-in-attempt", "gives a batch to its leader before there is a \
            connection";
        SendsEachAlone = "sends-each-alone", "retries each send by itself, and gives each attempt \
            a new sequence";
        SurvivesTimeouts = "survives-timeouts", "keeps its connection and its metadata after a \
            request has timed out";
        OverlapsCommits = "overlaps-commits", "commits in the background while another commit is \
            under way";
        RefreshesEagerly = "refreshes-eagerly", "asks for metadata when it loses its coordinator, \
            and for as long as it connects to a leader";
        FitsTransaction = "fits-transaction", "with transactions, takes its request and delivery \
            timeouts from transaction.timeout.ms, and rejects longer ones";
        ReturnsAborted = "returns-aborted", "returns aborted records even with read_committed";
        RebalancesForSession = "rebalances-for-session", "lets a rebalance wait for it for \
            session.timeout.ms";
        FetchSessions = "fetch-sessions", "uses fetch sessions (KIP-227)";
    }
}

/// One client library, in one version.
#[derive(Clone)]
pub struct ClientProfile {
    /// The value of `client` in a scenario.
    pub name: &'static str,
    /// Other values of `client` that mean this profile.
    pub aliases: Vec<&'static str>,
    /// The version whose source was read.
    pub version: &'static str,
    pub retry_counts: RetryCounts,
    pub deadlines: Deadlines,
    pub connects: Connects,
    pub handshakes: Handshakes,
    pub lookups: Lookups,
    pub buffers: Buffers,
    pub stores: Stores,
    pub commits: Commits,
    pub heartbeats: Heartbeats,
    pub without_coordinator: WithoutCoordinator,
    pub out_of_range: OutOfRange,
    pub traits: Vec<Trait>,
    /// The library has Java's keys, with this text between their words.
    separator: Option<&'static str>,
    /// Java's keys, or `key=value`, that the library does not have.
    lacks: Vec<&'static str>,
    /// Each default with the name of its table.
    defaults: Vec<(&'static str, &'static str, String)>,
    names: Vec<OwnName>,
}

/// A library's spelling of one key of Java.
#[derive(Clone)]
struct OwnName {
    key: &'static str,
    /// The library's names, with blanks between them. The first is printed.
    names: &'static str,
    /// Each value of Java, with the library's words for it.
    values: Vec<(&'static str, &'static str)>,
    unit: Option<&'static str>,
    note: Option<&'static str>,
}

static DOCUMENT: LazyLock<DocumentMut> =
    LazyLock::new(|| include_str!("clients.toml").parse().expect("clients.toml is valid TOML"));

static PROFILES: LazyLock<Vec<ClientProfile>> =
    LazyLock::new(|| DOCUMENT.iter().map(|(name, _)| ClientProfile::read(name)).collect());

fn entries(row: &'static Item, key: &str) -> impl Iterator<Item = (&'static str, &'static Item)> {
    row.get(key).and_then(Item::as_table_like).into_iter().flat_map(|table| table.iter())
}

fn words(row: &'static Item, key: &str) -> impl Iterator<Item = &'static str> {
    row.get(key).and_then(Item::as_array).into_iter().flatten().filter_map(|word| word.as_str())
}

impl ClientProfile {
    /// Returns all profiles, Java's first.
    pub fn all() -> &'static [ClientProfile] {
        &PROFILES
    }

    pub fn java() -> &'static ClientProfile {
        &PROFILES[0]
    }

    /// Returns the profile with this name or alias.
    pub fn named(name: &str) -> Option<&'static ClientProfile> {
        PROFILES.iter().find(|profile| profile.name == name || profile.aliases.contains(&name))
    }

    /// Returns the first profile with its own name `key`, if Java has no such key.
    pub fn of_key(key: &str) -> Option<&'static ClientProfile> {
        let is_javas =
            catalogue::client_keys().any(|java| java == key) && ClientProfile::java().has(key);
        PROFILES.iter().find(|profile| !is_javas && profile.knows(key))
    }

    /// Reads one row. A row that is `like` another one adds to its lists and tables, and replaces
    /// its `traits`.
    fn read(name: &'static str) -> ClientProfile {
        let own: &'static Item = &DOCUMENT[name];
        let like = |row: &&'static Item| Some(&DOCUMENT[row.get("like")?.as_str()?]);
        let mut rows = Vec::from_iter(std::iter::successors(Some(own), like));
        rows.reverse();
        let latest = |key: &str| rows.iter().rev().find_map(|row| row.get(key));
        let word = |key: &str| latest(key).unwrap_or_else(|| panic!("{name} has no `{key}`"));

        let mut defaults = defaults::of(name);
        for table in ["idempotent", "not-idempotent"] {
            for (key, value) in rows.iter().flat_map(|row| entries(row, table)) {
                let text =
                    value.as_str().map_or_else(|| value.to_string().trim().into(), str::to_owned);
                defaults.push((table, key, text));
            }
        }

        let names = rows.iter().flat_map(|row| entries(row, "names"));
        ClientProfile {
            name,
            aliases: words(own, "also").collect(),
            version: own["read"].as_str().expect("a row says which version was read"),
            retry_counts: RetryCounts::read(word("retry-counts")),
            deadlines: Deadlines::read(word("deadlines")),
            connects: Connects::read(word("connects")),
            handshakes: Handshakes::read(word("handshakes")),
            lookups: Lookups::read(word("lookups")),
            buffers: Buffers::read(word("buffers")),
            stores: Stores::read(word("stores")),
            commits: Commits::read(word("commits")),
            heartbeats: Heartbeats::read(word("heartbeats")),
            without_coordinator: WithoutCoordinator::read(word("without-coordinator")),
            out_of_range: OutOfRange::read(word("out-of-range")),
            traits: words(own, "traits").map(|word| Trait::read(&toml_edit::value(word))).collect(),
            separator: latest("java-names").and_then(Item::as_str),
            lacks: rows.iter().flat_map(|row| words(row, "lacks")).collect(),
            defaults,
            names: names.map(|(key, own)| OwnName::read(key, own)).collect(),
        }
    }

    pub fn is_java(&self) -> bool {
        self == ClientProfile::java()
    }

    /// The library's name for Java's `TimeoutException` of a send, if it has its own.
    pub fn timeout_error(&self) -> Option<&'static str> {
        DOCUMENT[self.name].get("timeout-error")?.as_str()
    }

    pub fn is(&self, wanted: Trait) -> bool {
        self.traits.contains(&wanted)
    }

    /// Returns the library's defaults for a producer.
    pub fn producer(&'static self) -> ProducerConfig {
        let mut config = ProducerConfig { client: self, ..ProducerConfig::default() };
        for (key, value) in self.defaults("producer") {
            config.set(key, value).expect("a valid default");
        }
        config
    }

    /// Returns the library's defaults for a consumer.
    pub fn consumer(&'static self) -> ConsumerConfig {
        let mut config = ConsumerConfig { client: self, ..ConsumerConfig::default() };
        for (key, value) in self.defaults("consumer") {
            config.set(key, value).expect("a valid default");
        }
        config
    }

    /// Returns the defaults in one table of its row. Of two for the same key, the later one counts.
    pub(super) fn defaults(&self, table: &str) -> impl Iterator<Item = (&'static str, &str)> {
        self.defaults
            .iter()
            .filter(move |row| row.0 == table)
            .map(|(_, key, value)| (*key, value.as_str()))
    }

    /// Returns whether the library has the setting that Java calls `key`.
    pub fn has(&self, key: &str) -> bool {
        !self.lacks.contains(&key) && (self.separator.is_some() || self.own(key).is_some())
    }

    /// Returns whether the library's option for Java's `key` does not reach its consumers.
    pub fn is_only_for_producers(&self, key: &str) -> bool {
        words(&DOCUMENT[self.name], "only-for-producers").any(|listed| listed == key)
    }

    /// Returns whether the library can give this value to the setting that Java calls `key`.
    pub fn allows(&self, key: &str, value: &str) -> bool {
        let is_lacked = |lack: &&str| {
            lack.split_once('=')
                .is_some_and(|(of, other)| of == key && catalogue::is_same_value(key, other, value))
        };
        self.has(key) && !self.lacks.iter().any(is_lacked)
    }

    /// Returns whether `key` is one of the library's own names.
    pub fn knows(&self, key: &str) -> bool {
        let own = self.java_keys().into_iter().find(|(name, _)| name == key);
        own.is_some_and(|(_, java)| self.has(java))
    }

    /// Returns Java's key for a name in a file of this library, and any other name unchanged. A
    /// library may use one of Java's names for another setting, as librdkafka does with
    /// `request.timeout.ms`.
    pub fn key_in_own_file<'a>(&self, scope: Scope, name: &'a str) -> &'a str {
        let own = self.names.iter().find(|own| own.names.split(' ').any(|own| own == name));
        let is_javas = catalogue::client_keys().any(|java| java == name);
        match own {
            Some(own) if is_javas && catalogue::scopes_of(own.key).contains(&scope) => own.key,
            _ => name,
        }
    }

    /// Returns the library's names of the setting that Java calls `key`.
    pub fn names_of(&self, key: &str) -> Vec<String> {
        if !self.has(key) {
            return Vec::new();
        }

        let own = self.own(key).into_iter().flat_map(|own| own.names.split(' ')).map(str::to_owned);
        own.chain(self.separator.map(|separator| key.replace('.', separator))).collect()
    }

    /// Returns `key=value` as the library spells it. `key` and `value` are Java's.
    pub fn spell(&self, key: &str, value: &str) -> String {
        match self.own(key) {
            Some(own) => format!("{}={}", first(own.names), own.own_value(value)),
            None => format!("{}={value}", key.replace('.', self.separator.unwrap_or("."))),
        }
    }

    /// Returns a sentence about what else the library needs when the setting `key` is changed.
    pub fn note(&self, key: &str) -> Option<&'static str> {
        self.own(key)?.note
    }

    fn own(&self, key: &str) -> Option<&OwnName> {
        self.names.iter().find(|own| own.key == key)
    }

    /// Each name of this library, with Java's key for it.
    fn java_keys(&self) -> Vec<(String, &'static str)> {
        let mut keys = Vec::new();
        for own in &self.names {
            keys.extend(own.names.split(' ').map(|name| (name.to_owned(), own.key)));
        }
        if let Some(separator) = self.separator {
            keys.extend(catalogue::client_keys().map(|key| (key.replace('.', separator), key)));
        }
        keys
    }
}

fn first(words: &str) -> &str {
    words.split(' ').next().unwrap_or_default()
}

impl OwnName {
    fn read(key: &'static str, own: &'static Item) -> OwnName {
        let text = |key: &str| own.get(key).and_then(Item::as_str);
        let all = own.as_table_like().into_iter().flat_map(|table| table.iter());
        let values = all.filter(|(key, _)| !["name", "unit", "note"].contains(key));
        OwnName {
            key,
            names: own.as_str().or(text("name")).expect("a key has a name"),
            values: values.filter_map(|(value, own)| Some((value, own.as_str()?))).collect(),
            unit: text("unit"),
            note: text("note"),
        }
    }

    fn own_value(&self, value: &str) -> String {
        let named =
            self.values.iter().find(|(java, _)| catalogue::is_same_value(self.key, java, value));
        match (named, self.unit, value.parse::<i64>()) {
            (Some((_, own)), ..) => first(own).to_owned(),
            (None, Some("duration"), Ok(ms)) if ms % 1000 == 0 => format!("{}s", ms / 1000),
            (None, Some("duration"), Ok(ms)) => format!("{ms}ms"),
            (None, Some("KiB"), Ok(bytes)) => (bytes / 1024).to_string(),
            (None, Some("attempts"), Ok(retries)) => (retries + 1).min(i32::MAX.into()).to_string(),
            (None, ..) => value.to_owned(),
        }
    }

    fn java_value(&self, value: &str) -> Option<String> {
        if let Some((java, _)) =
            self.values.iter().find(|(_, own)| own.split(' ').any(|own| own == value))
        {
            return Some((*java).to_owned());
        }

        let (number, suffix) =
            value.split_at(value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len()));
        let (factor, more) = match (self.unit?, suffix) {
            ("duration", "" | "ms") => (1, 0),
            ("duration", "s") => (1_000, 0),
            ("duration", "m") => (60_000, 0),
            ("KiB", "") => (1_024, 0),
            ("attempts", "") => (1, -1),
            _ => return None,
        };
        Some((number.parse::<i64>().ok()?.checked_mul(factor)? + more).to_string())
    }
}

/// Returns Java's name of a key that some library has under the name `name`.
pub(super) fn java_key(name: &str) -> Option<&'static str> {
    static KEYS: LazyLock<BTreeMap<String, &str>> = LazyLock::new(|| {
        let mut keys = BTreeMap::new();
        for (name, java) in PROFILES.iter().flat_map(ClientProfile::java_keys) {
            keys.entry(name).or_insert(java);
        }
        keys
    });
    KEYS.get(name).copied()
}

/// Returns Java's value for what some library writes as `name=value`, if that is another text.
pub(super) fn java_value(name: &str, value: &str) -> Option<String> {
    static BY_NAME: LazyLock<BTreeMap<&str, Vec<&OwnName>>> = LazyLock::new(|| {
        let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let others = PROFILES.iter().filter(|profile| !profile.is_java());
        for own in others.flat_map(|profile| &profile.names) {
            for name in own.names.split(' ') {
                by_name.entry(name).or_default().push(own);
            }
        }
        by_name
    });
    BY_NAME.get(name)?.iter().find_map(|own| own.java_value(value))
}

/// Translates a setting of a client from the spelling of any library into Java's.
///
/// # Errors
/// No library has the key, or the value is invalid.
pub fn to_java(scope: Scope, key: &str, value: &str) -> Result<(String, String), ConfigError> {
    check(scope, key, value)?;
    let is_client = matches!(scope, Scope::Producer | Scope::Consumer);
    let translated = if is_client { java_value(key, value.trim()) } else { None };
    Ok((
        catalogue::canonical_name(scope, key).to_owned(),
        translated.unwrap_or_else(|| value.to_owned()),
    ))
}

impl PartialEq for ClientProfile {
    fn eq(&self, other: &ClientProfile) -> bool {
        self.name == other.name
    }
}

impl fmt::Debug for ClientProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl ProducerConfig {
    /// Whether each record is retried by itself, so that later ones pass it. An application awaits
    /// its sends within a transaction.
    pub fn sends_each_alone(&self) -> bool {
        self.client.is(Trait::SendsEachAlone) && self.transactional_id.is_empty()
    }

    /// Whether a batch that cannot be sent for this reason gets no retry. kafka-go does not count
    /// its `ErrNoLeader` as temporary (`partitionWriter.writeBatch`).
    pub fn is_final(&self, error: ErrorCode) -> bool {
        error == ErrorCode::LeaderNotAvailable && self.client.is(Trait::NeedsLeader)
    }

    /// Whether it is idempotent, but gives the sequence of a failed attempt to the next send
    /// (`sendMessages.js` in kafkajs).
    pub fn reuses_sequences(&self) -> bool {
        self.enable_idempotence && self.sends_each_alone()
    }
}

impl ConsumerConfig {
    /// Returns what an automatic commit stores with these settings.
    pub fn stores(&self) -> Stores {
        if self.enable_auto_offset_store { self.client.stores } else { Stores::Processed }
    }

    /// Returns when automatic commits happen. With an interval, kafka-go commits from a background
    /// thread.
    pub fn commits(&self) -> Commits {
        match self.client.commits {
            Commits::BeforeReturn if !self.auto_commit_interval.is_zero() => Commits::Background,
            commits => commits,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Acks, modelled};

    fn named(name: &str) -> &'static ClientProfile {
        ClientProfile::named(name).expect("it is a profile")
    }

    #[test]
    fn java_has_the_plain_defaults_and_a_version_adds_to_its_library() {
        assert_eq!(ClientProfile::java().producer(), ProducerConfig::default());
        let old = named("kafka-python 2.0").producer();
        assert_eq!((old.acks, old.retries, old.linger.as_millis()), (Acks::One, 0, 0));
        assert_eq!(named("kafka-python 3.0").producer().acks, Acks::All);
        assert_eq!(named("kcat"), named("librdkafka"));
    }

    #[test]
    fn every_setting_that_a_library_spells_is_read_back_as_the_same() {
        for (profile, scope) in
            PROFILES.iter().flat_map(|of| [(of, Scope::Producer), (of, Scope::Consumer)])
        {
            let all = if scope == Scope::Producer {
                profile.producer().entries()
            } else {
                profile.consumer().entries()
            };
            for key in modelled(scope).into_iter().filter(|key| profile.has(key.name)) {
                if scope == Scope::Consumer && profile.is_only_for_producers(key.name) {
                    continue;
                }
                let named = profile
                    .own(key.name)
                    .into_iter()
                    .flat_map(|own| own.values.iter().map(|(java, _)| *java));
                for value in named.chain([all[key.name].as_str()]) {
                    let spelled = profile.spell(key.name, value);
                    let (name, own) = spelled.split_once('=').expect("it has a value");
                    let (java, read) = to_java(scope, profile.key_in_own_file(scope, name), own)
                        .unwrap_or_else(|error| panic!("{spelled}: {error}"));
                    assert!(
                        java == key.name && catalogue::is_same_value(&java, &read, value),
                        "{spelled}: {read}"
                    );
                    assert!(profile.knows(name), "{spelled}");
                }
            }
        }
    }

    #[test]
    fn a_library_spells_keys_and_values_in_its_own_way() {
        for (client, key, value, spelled) in [
            ("sarama", "acks", "all", "Producer.RequiredAcks=WaitForAll"),
            ("sarama", "session.timeout.ms", "30000", "Consumer.Group.Session.Timeout=30s"),
            ("kafka-go", "retries", "9", "MaxAttempts=10"),
            ("kafkajs", "auto.offset.reset", "earliest", "fromBeginning=true"),
            ("aiokafka", "enable.idempotence", "true", "enable_idempotence=true"),
            ("librdkafka", "partitioner.class", "null", "partitioner=murmur2_random"),
        ] {
            assert_eq!(named(client).spell(key, value), spelled);
        }
        assert!(
            !named("kafka-go").has("enable.idempotence")
                && !named("java").has("enable.auto.offset.store")
        );
        assert_eq!(ClientProfile::of_key("request.required.acks"), Some(named("librdkafka")));
        assert_eq!(ClientProfile::of_key("acks"), None);
    }
}
