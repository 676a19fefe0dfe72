# The English words of `faultline assess`. They continue the table in `en.ftl`.

## Parts of sentences

assess-comma = ,{" "}
assess-list = {$items}
assess-some = {$first} and {$more} more
assess-or = {$one} or {$other}
assess-pair = {$one}: {$other}
assess-sentence = {$words}.
assess-when = when {$when}
assess-because = {$kind}, because {$reason}.
assess-s = {$number ->
    [1] {""}
   *[other] s
    }
assess-period = {$number} {$unit ->
    [days] day{assess-s}
    [hours] hour{assess-s}
    [minutes] minute{assess-s}
    [seconds] s
   *[ms] ms
    }
assess-topics = {$number} topic{assess-s}
assess-topics-with = {$topics} with {$number} partition{assess-s}
assess-brokers = {$number} broker{assess-s}
assess-controllers = {$number} {$has_zookeeper ->
    [true] ZooKeeper server
   *[false] controller
    }{assess-s}{$is_combined ->
    [true] {" "}on brokers
   *[false] {""}
    }
assess-voters = {$has_zookeeper ->
    [true] ZooKeeper servers
   *[false] controllers
    }
assess-unit = {$has_zones ->
    [true] zone
   *[false] broker
    }
assess-zones = zones {$zones}
assess-no-zones = no known zones
assess-marked = {$origin ->
    [read] {$what} (given)
    [at-least] at least {$what}
   *[assumed] {$what} (assumed)
    }
assess-assumed-name = {$name} (assumed)
assess-label = {$number ->
    [1] {$names}
   *[other] {$number} topics ({$names})
    }
assess-settings = {$number} replica{assess-s}, min.insync.replicas={$min_insync_replicas}
assess-remark = {$remark ->
    [unclean] unclean
    [crowded] badly spread
    [degraded] degraded
    [moving] in a move
   *[hidden] minimum assumed
    }
assess-verdict = {$verdict ->
    [safe] safe
    [stops] stops
   *[loses] loses
    }
assess-kind = {$kind ->
    [restart] Rolling restart
    [broker] One broker
    [disk] One disk
    [zone] One zone
    [cut-off] Zone cut off
    [split] Sites split
    [two-brokers] Two brokers
    [last-replica] Last replica
   *[all-power] All power
    }
assess-clause = {$kind ->
    [restart] the brokers restart one after another
    [broker] one broker loses power
    [disk] one broker's disk dies
    [zone] a zone loses power
    [cut-off] a zone is cut off
    [split] the two sites split
    [two-brokers] two brokers of a partition lose power at once
    [last-replica] the leader is alone for 30 s and then loses power
   *[all-power] all machines lose power at once
    }
assess-clause-zones = zone {$zones} {$kind ->
    [zone] loses power
   *[cut-off] is cut off
    }
assess-unfit-zones = no zones are known
assess-unfit-split = the brokers are not in exactly two zones
assess-unfit-brokers = only one broker is known

## Headings

assess-h-title = Is our Kafka cluster safe?
assess-h-cluster = The cluster
assess-h-first = Do this first
assess-h-topics = Topics that need work
assess-h-rest = The others, for which no change is proposed
assess-h-restart = May I restart a node now?
assess-h-further = Further classes
assess-h-groups = Will my consumers lose records?
assess-h-controllers = Controllers
assess-h-unfit = Not tried, and so not survived
assess-h-overrides = Not simulated as given
assess-h-notes = Notes
assess-h-assumptions = Assumptions
assess-h-files = Files
assess-h-policy = Policy
assess-h-details = Details
assess-h-grid = The topics in each incident
assess-by-settings = by settings
assess-by-prefix = by prefix
assess-column-topics = topics
assess-column-node = node
assess-column-state = state
assess-column-restart = restart
assess-column-why = why, and what else can happen

## The headline

assess-standing = {$standing ->
    [failing] Failing now: a part of the cluster does not work.
    [at-risk] At risk: a single failure can stop writes or lose records.
    [needs-work] Needs work, although writes survive each single failure that was tried.
    [not-known] Not known: the inputs show no topics and no settings.
    [partly-checked] No single failure did harm, but not everything could be checked.
   *[safe] Safe: every topic survives each single failure that was simulated.
    }
assess-dated = {$date ->
    [null] The input has no date.
   *[other] The input was saved on {$date}.
    }
assess-no-topics = The table shows an assumed topic. Give the output of `kafka-topics --describe`, or
    use --bootstrap-server.
assess-plan = The plan makes {$number ->
    [0] no topic less safe
   *[other] {$number} topic{assess-s} less safe: {$names}
    }.
assess-plan-stuck = The plan cannot finish for {$names}, because it needs a node that is down. Bring that node back
    first.
assess-stopped = Writes to {$names} fail even without an incident.
assess-last-holders = The last complete {$nodes_count ->
    [1] copy of {$names} is on node {$nodes}, which has
   *[other] copies of {$names} are on nodes {$nodes}, one of which has
    } to return with its data. If it cannot, {$has_others ->
    [true] only an unclean election gives a leader (`kafka-leader-election --election-type unclean`). That loses the
        records that the other replicas lack
   *[false] all those records are lost, because there is no other replica
    }.
assess-nodes = {$nodes_count ->
    [1] Node {$nodes} is
   *[other] Nodes {$nodes} are
    } {$state ->
    [not-in-sync] not in sync
   *[down] {$origin ->
        [read] down
       *[assumed] assumed to be down, or at least to serve no listed partition
        }
    }.
assess-ephemeral = The storage of {$nodes_count ->
    [1] broker
   *[other] brokers
    } {$nodes} is ephemeral, such as tmpfs, so a stop can empty it.
assess-impossible = With {$number} broker{assess-s}, {$name} cannot be created, so {$is_offsets ->
    [true] consumer groups
   *[false] transactions
    } do not work unless it exists. Add brokers, or lower {$key}.
assess-harm = {$kind ->
    [restart] A rolling restart
    [broker] One broker's failure
    [zone] Losing zone {$zone}
   *[cut-off] Cutting off zone {$zone}
    } can {$harms}.
assess-harm-verb = {$verdict ->
    [loses] lose records in
   *[stops] stop
    } {$names}
assess-harm-internal = One {assess-unit} can {assess-harm-verb}.
assess-harm-other = {$verdict ->
    [loses] Records of {$names} are lost
   *[stops] Writes to {$names} stop
    } when {$when}.
assess-survivors = {$all ->
    [1] The topic {$name} survives
   *[other] Of the {$all} topics, {$safe} {$safe ->
        [1] survives
       *[other] survive
        }
    } any single {assess-unit}.

## The quorum

assess-quorum-weak = {$is_lost ->
    [true] Only {$up} of the {$all} {$voters} can vote, so no leader can be elected.
   *[false] The {$voters} have no vote to spare ({$up} of {$all}{$origin ->
        [read] {""}
       *[at-least] {" "}that the inputs show
        }), so the loss of one ends all elections.
    }
assess-metadata-lost = {$has_one_copy ->
    [true] The metadata has one copy
   *[false] The metadata is only on ephemeral storage
    }, so every topic is lost in {$names}. This loss was not simulated.
assess-quorum-zone = Zone {$zone} has {$inside} of the {$all} {$voters}, so its loss ends all elections.
assess-quorum-lost-in = The {$voters} lose their majority in {$names}. No leader can be elected then.
assess-quorum-kept = {$is_sure ->
    [true] The
   *[false] If all of them are up, the
    } {$voters} keep their majority without any one node{$has_zones ->
    [true] {" "}or zone
   *[false] {""}
    }.
assess-quorum-unchecked = The quorum was not checked. {$source ->
    [zookeeper] Check ZooKeeper's servers yourself.
    [strimzi] Give the KafkaNodePool of the controllers, or a Kafka with spec.zookeeper.
   *[tools] With KRaft, add the output of `kafka-metadata-quorum describe --replication`.
    }
assess-quorum-unseen = The state of the quorum's voters was not checked. Add the output of `kafka-metadata-quorum
    describe --replication`.
assess-quorum-silent = The controllers did not respond, so they may have no majority. Check them first.

## Restarts

assess-state = {$state ->
    [up] up
    [not-in-sync] not in sync
    [down] down
   *[null] not known
    }
assess-safe = {$safe ->
    [true] safe
    [false] NOT safe
   *[null] not known
    }
assess-restart-answer = {$safe ->
    [true] It is safe
    [false] It is NOT safe
   *[null] The inputs cannot tell whether it is safe
    } to restart node {$node} now.
assess-restart-quorum = The quorum would have no majority.
assess-restart-offline = {$names} would have no leader{$is_ephemeral ->
    [true] , and would lose all records
   *[false] {""}
    }.
assess-restart-below-minimum = {$names} would be below min.insync.replicas.
assess-restart-unreachable = The cluster lists it, but it took no connection. Ask again from a machine that reaches
    every broker.
assess-restart-disputed = One input shows it as down, but another shows it in an ISR, so it may still serve. Ask again
    with fresh inputs.
assess-restart-absent = It serves no listed partition now. Keep its disk.
assess-restart-no-such-node = No input shows node {$node}. List all topics, or use --bootstrap-server.
assess-restart-needs-listing = No input shows its ISRs. Give the output of `kafka-topics --describe` for all topics.
assess-restart-needs-quorum = The state of the other voters is not known. Add the output of `kafka-metadata-quorum
    describe --replication`.
assess-restart-unplaced = The settings leave {$names} no replica to spare, and no input shows where they are.
    Use --bootstrap-server.
assess-restart-unlisted = The listing lacks {$names}, which another input declares. List all topics.
assess-restart-only-listed = Only the listed topics were checked{$has_internal ->
    [true] {""}
   *[false] , and __consumer_offsets is not among them
    }.
assess-restart-lax = The producers of {$names} do not use acks=all, so even a safe restart can lose their last
    records.
assess-restart-order = A safe order, with + between nodes that may go together: {$steps}. After each step, wait
    until they are back in the ISRs that they left.{$rest ->
    [null] {""}
   *[other] {" "}It leaves out {$rest}.
    }
assess-further = A further failure meanwhile can {$harms}.
assess-further-loses = lose records in {$number ->
    [1] {""}
   *[other] up to{" "}
    }{$number} partition{assess-s}
assess-further-stops = stop {$number ->
    [1] {""}
   *[other] up to{" "}
    }{$number} partition{assess-s}
assess-further-quorum = end the quorum

## Classes of topics

assess-legend = A cell is the worst incident of its kind. stops = writes wait until the incident
    ends; loses = acknowledged records are gone. Kafka's recommended settings also stop when two brokers fail, and
    lose the last writes when all lose power.
assess-least-loss = The least that lost records in the simulation: {$when}. A partition then lost {$span ->
    [null] all its records
   *[other] the writes of {$span}
    }.
assess-loses-all = It loses all its records when {$when}.
assess-stops = It can stop {$whens}.
assess-while-stopped = While it stops, {$is_offsets ->
    [true] groups can neither rebalance nor commit
   *[false] transactions can neither begin nor end
    }.
assess-watch = Watch: faultline run {$file}
assess-more = The page and --verbose describe {$more} more.
assess-need-work = topics that need work: {$number} of {$all}
assess-team = {$file} is for {$pattern}: {$topics}, {$acks}.
assess-sources = From {$sources}.
assess-degraded = Partitions with a short ISR: {$short}. Without a leader: {$offline}. In a move: {$moving}. They
    are assessed as they are.
assess-note-stopped = A partition takes no writes without a leader, or with acks=all and an ISR below
    min.insync.replicas. Before Kafka 3.7, that includes a partition with too few replicas. It counts as stopped in
    every incident. Its older records may be at risk too, which is counted only where the last in-sync copy
    is destroyed. If its brokers run, check the controller.
assess-file-script = {$directory}/fixes.sh has the fixes for Kafka's tools. Faultline never runs it.
assess-file-scenario = {$directory}/cluster.toml is your cluster as a scenario, for `run`, `fuzz` and
    `play`.

## Fixes

assess-fix = Fix, tried: {$changes}
assess-fix-still = It then still {$verdict ->
    [loses] loses records
   *[stops] stops
    } {$whens}.
assess-fix-survives = It then survives any single {assess-unit}.
assess-fix-price = The price: {$price}.
assess-no-fix = No change of settings helped without making a single failure worse.{$zones ->
    [1] {" "}The usual advice needs three zones.
    [2] {" "}The usual advice needs three zones.
   *[other] {""}
    }
assess-not-scripted = No script has this{$why ->
    [assumed] , because no input lists its replicas. Once it exists, give its `kafka-topics --describe`.
    [assumed-settings] , because its settings are assumed. It needs both `kafka-topics --describe` and a
        server.properties.
    [drifted] {" "}yet. Assess again when the Topic Operator has applied the KafkaTopic.
    [assumed-zones] , because the zones are assumed. Give them with --racks to get one.
    [not-ready] {" "}yet. Assess again when the brokers are there and in sync, and all moves have ended.
   *[harmful] , because on its own it makes a single failure worse.
    }
assess-action = {$names ->
    [null] {""}
   *[other] For {$names}.{" "}
    }Cost: {$cost}.
assess-broker-settings = {$platform ->
    [strimzi] in spec.kafka.config
    [compose] in the environment of each broker
   *[tools] in each server.properties
    }
assess-do-restore = Bring {$nodes_count ->
    [1] node
   *[other] nodes
    } {$nodes} back in sync.
assess-do-await-move = Wait until the reassignment has ended.
assess-do-persist = {$platform ->
    [strimzi] Move to new nodes whose storage has the type persistent-claim.
    [compose] Replace tmpfs by a volume. That empties a node, so take one at a time.
   *[tools] Keep the data on a persistent disk.
    }
assess-do-add-brokers = {$origin ->
    [read] Add
   *[other] Name your other brokers with --racks. If there are none, add
    } {$number} broker{assess-s}{$platform ->
    [strimzi] , by raising `replicas`
    [compose] , each as a service
   *[tools] {""}
    }.
assess-do-add-controllers = Run three {$voters}{$in_three_zones ->
    [true] {" "}in three zones
   *[false] {""}
    }.{$has_zookeeper ->
    [true] {""}
   *[false] {" "}Only a dynamic quorum (KIP-853, since Kafka 3.9) can get new voters safely.
    }
assess-do-move-controllers = Move {$number} of the {$voters} out of zone {$zone}.
assess-do-acks = Set {$setting} in {$file ->
    [null] the producers
   *[other] {$file}
    }.
assess-do-rack = Set {$key} for every broker.
assess-do-replicas = Raise the replication factor to {$number} with kafka-reassign-partitions.
assess-do-replicas-resource = {$has_cruise_control ->
    [true] Set spec.replicas={$number} in the KafkaTopic, and wait for Cruise Control.
   *[false] {assess-do-replicas} Then set spec.replicas={$number} in the KafkaTopic. The Topic Operator adds
        replicas itself only with Cruise Control.
    }
assess-do-replicas-default = Set {$key}={$number} {assess-broker-settings}. A topic that exists already needs
    kafka-reassign-partitions.
assess-do-spread = Spread the replicas over the zones with {$has_cruise_control ->
    [true] a KafkaRebalance or{" "}
   *[false] {""}
    }kafka-reassign-partitions.
assess-do-set = Set {$key}={$value} with kafka-configs.
assess-do-set-resource = Set {$key}={$value} in the KafkaTopic.
assess-do-set-default = {$needs_replicas ->
    [true] When every topic has three replicas, set
   *[false] Set
    } {$default}={$value} {assess-broker-settings}.{$is_copied ->
    [true] {" "}If the topic exists, first set {$key}={$value} on it with kafka-configs.
   *[false] {$platform ->
        [strimzi] {""}
       *[other] {" "}A running cluster also needs `kafka-configs --alter --entity-type
            brokers --entity-default --add-config {$key}={$value}`.
        }
    }
assess-cost-catch-up = the time to catch up
assess-cost-machines = machines
assess-cost-disks = disk space
assess-cost-restart = a rolling restart
assess-cost-deploy = a new deployment of the producers
assess-cost-setting = no data to copy, but writes can stop when two replicas are away
assess-cost-fewer-copies = a write may be acknowledged with fewer copies
assess-cost-waiting = a partition waits for its last in-sync replica
assess-cost-copies = {$number} replica{assess-s} to copy{$size ->
    [null] {""}
   *[other] {" "}({$size})
    }
assess-cost-latency = a simulated median latency of {$after} instead of {$before}
assess-cost-stop = a stop when {$when}

## Groups

assess-groups-unknown = Not known. Add the output of `kafka-consumer-groups --describe --all-groups`, or
    use --bootstrap-server.
assess-groups-none = No group that the inputs show has committed offsets.
assess-groups-urgent = These groups stand near the start of a log or outside it, so they may miss records: {$names}.
assess-groups-start-unknown = No input shows where the logs start, so it is not known whether retention has
    overtaken {$names}. --bootstrap-server reads that.
assess-group-lag = {$lag ->
    [null] The lag of {$name} is not known.
   *[other] {$name} has a lag of {$lag}.
    }
assess-group-below = Its position is below the start of the log in {$names}, so {$missed} offsets were deleted
    before it committed them.
assess-group-near = Its position is near the start of the log in {$names}, which retention deletes next. Let it
    catch up, or raise the retention.
assess-group-beyond = Its position is beyond the end of the log in {$names}, so it may skip new records.
assess-group-expires = It has no members, so without a new commit its offsets expire
    within {$within} (offsets.retention.minutes{$origin ->
    [read] {""}
   *[assumed] , assumed
    }).

## What an answer does not cover

assess-not-looked-at = Not looked at: scripts, images, application code, the environment, other services.
assess-doubt-zones = {$are_assumed ->
    [true] The zones are only assumed
   *[false] Zones were not checked
    }. Give them with --racks {$option}.
assess-doubt-voter-zones = The zones of the {$voters} are only assumed. Add {$option} to --racks.
assess-doubt-no-rack = Set {$key}, because Kafka ignores the zones without it when it places replicas.
assess-doubt-drift = The cluster differs from the KafkaTopic of {$names}, whose values are assessed. The listing
    alone shows today's state.
assess-doubt-settings = No input shows all settings of {$names}, such as min.insync.replicas. That needs both
    `kafka-topics --describe` and a server.properties.
assess-doubt-retention = The retention of {$names} is as short as {$least}, so an outage of {$outage} can delete
    unread records. That was not simulated.
assess-override-retention = Retention and compaction are switched off, so that only an incident can remove a record.
assess-override-keys = These settings of topics are left out: {$keys}.
assess-override-transactions = The producers write without transactions.
assess-override-zookeeper = ZooKeeper is not simulated. As many KRaft controllers stand for its servers.
assess-assumes = The result assumes {$parts}.
assess-assumed-part = {$part ->
    [release] the release
    [controllers] the controllers
    [states] that unseen voters are up
    [topics] the topics
    [placement] the placement of replicas
   *[acks] the producer's acks
    }
assess-gap = {$kind ->
    [agreement] {assess-doubt-drift}
    [operator] The Topic Operator may not apply the KafkaTopic of {$names}. Check its cluster label, namespace,
        annotations and status, and the Kafka's topicOperator. Or add the output of `kafka-topics --describe`.
    [settings] {assess-doubt-settings}
    [release] The release decides whether {$names} can take writes. Give it with --kafka.
    [topics] No input shows a topic of yours. Add the output of `kafka-topics --describe`, or ask about the brokers'
        defaults under the name new-topic.
    [placement] No input shows where the replicas of {$names} are. Add the output of `kafka-topics --describe`.
   *[acks] No input gives the acks of the producers of {$names}. Set it in their file, and give that with
        --producer.{$is_old ->
        [true] {" "}Java's producers before 3.0 default to acks=1.
       *[false] {""}
        }
    }
assess-gap-controllers = No input lists the controllers, and the only one may share a broker's machine. {$source ->
    [strimzi] Give the KafkaNodePool of the controllers, or a Kafka with spec.zookeeper.
   *[tools] Add the output of `kafka-metadata-quorum describe --replication`, or a server.properties with
        controller.quorum.voters.
    }
assess-gap-zookeeper = One address may stand for any number of ZooKeeper servers. List them all in zookeeper.connect,
    or name each in --racks, as in zookeeper-A=ZONE.
assess-assumed-release = Kafka {$release} is assumed. --kafka chooses another release.
assess-assumed-brokers = {$origin ->
    [at-least] The inputs show {$number} broker{assess-s}, and there may be more.
   *[assumed] No input lists the brokers, so their number is assumed to be {$number}.
    }
assess-assumed-controllers = No input lists all {$voters}, so they are assumed to be {$names}.
assess-assumed-ids = The ids {$names} are assumed, because the nodes get them when they start.
assess-assumed-up = No input shows the state of these nodes, so they are assumed to be up: {$names}.
assess-assumed-down = These nodes are in no working ISR or cannot be reached, so they are assumed to be
    down: {$names}.
assess-assumed-zones = These nodes are assumed to be spread evenly over the zones: {$names}.
assess-assumed-settings = No settings of brokers are given, so Kafka's defaults are assumed.
assess-assumed-topic = No input lists a topic of yours, so `new-topic` is assumed. Its replication factor
    of {$factor} follows {$origin ->
    [read] default.replication.factor
   *[assumed] the usual advice
    }.
assess-assumed-internal = No input lists {$names}, so the brokers' settings are assumed for that.
assess-assumed-absent = These topics are in no input, and were not assessed: {$names}.
assess-assumed-placement = The replicas of {$names} are assumed to be {$is_blind ->
    [true] in as few zones as possible, because the brokers have no broker.rack
   *[false] spread evenly
    }.
assess-in-file = {$file ->
    [null] {""}
   *[other] {$file}:{" "}
    }
assess-assumed-acks = {assess-in-file}The producer's acks is not given, so the {$library} client's
    default {$setting} is assumed.
assess-assumed-library = {assess-in-file}The client's keys are those of {$library}, so Faultline simulates that
    library.
assess-assumed-model = Followers are {$lag} ms behind when an incident begins, and it lasts longer than producers
    wait. The brokers have cloud disks and Linux's writeback. Producers run outside the zone that fails.

## Rules

assess-rule-holds = Holds: {$rule}
assess-rule-limited = Holds, with limits: {$rule}. {$limits}
assess-rule-broken = BROKEN: {$rule}. {$reasons}{$more ->
    [0] {""}
   *[other] {" "}{$more} more break it.
    }
assess-rule-unknown = CANNOT TELL: {$rule}. {$why}
assess-rule-unfit = That incident was not tried, because {$reason}.
assess-rule-harm = {$name} {$verdict ->
    [loses] loses records in {$incident}
   *[stops] {$is_stopped ->
        [true] rejects writes even without an incident
       *[false] stops in {$incident}
        }
    }.

## A comparison with a baseline

assess-less-safe = Less safe
assess-safer = Safer
assess-unchanged = Nothing became safer or less safe.
assess-changed-topics = {$names}: {$changes}.
assess-changed-verdict = {$kind} ({$before} → {$after})
assess-changed-new = {$kind} (new topic, {$after})
assess-changed-ways = {$kind} ({$after} in {$ways} of its incidents, {$ways_before} before)
assess-changed-writes = {$is_stopped ->
    [true] takes no writes now
   *[false] takes writes again
    }
assess-changed-unchecked = {$kind} can no longer be checked.
assess-changed-quorum = The controllers now {$keeps ->
    [true] keep
   *[false] can lose
    } their majority when {$when}.
assess-changed-restart = A restart of these nodes is {$safe ->
    [true] now
   *[false] no longer
    } safe: {$names}.
assess-changed-votes = The number of controllers that may fail changes from {$before} to {$after}.
assess-changed-storage = The data of these nodes now {$storage ->
    [persistent] is on a persistent volume
    [claimed] is deleted with their resource (deleteClaim)
    [container] is lost with their containers, because no volume holds it
   *[ephemeral] is lost whenever they stop
    }: {$names}.
assess-changed-unknown-storage = One side does not show whether a volume holds the data of these nodes: {$names}.
    Check their image's directories yourself, and make the baseline again.
assess-changed-namespace = The cluster moves from the namespace {$before} to {$after}, where it gets new, empty volumes.
assess-changed-creation = {$is_possible ->
    [true] can now be created
   *[false] can no longer be created, because the replication factor exceeds the number of brokers
    }
assess-cannot-tell = Cannot tell
assess-changed-gap = The baseline lacked what this assessment has, so make it again with the same inputs. It said: {$why}
assess-changed-assumed = Only one side gives these values, and the other inherits them from unknown brokers: {$names}.
    Add the brokers' settings, or the output of `kafka-topics --describe`, to both sides.
assess-vanished-topics = These topics have vanished: {$names}.
assess-vanished-nodes = These nodes have vanished: {$names}.
assess-vanished-brokers = The number of brokers falls from {$before} to {$after}.
assess-vanished-volumes = No node uses the data in these places any more: {$names}. This happens when a volume, a
    Compose project, or a Strimzi cluster or pool is renamed or removed. A new name gets empty volumes.
assess-other-changes = Other changed settings

## The report of `faultline durability`

durability-survives-heading = Situation
durability-settings-heading = Settings
durability-price-heading = Price (simulated median, untuned)
durability-remains-heading = What remains, for example
durability-label =
    .use = Use
    .price = Price
    .remains = Remains
    .result = Result
    .tried = Tried
    .why = Why
    .aimed = Aimed
    .random = Random
durability-situation =
    .some-loss = Some loss is fine
    .one-zone = One zone fails, with ELR (usual)
    .one-zone-without-elr = One zone fails, disks intact, without ELR
    .all-power = All power fails, with ELR
durability-yours = Your file asks to survive {$faults} that hit {$racks ->
    [null] any number of servers
    [0] {$servers ->
        [1] 1 server
       *[other] {$servers} servers
        }
   *[other] {$racks ->
        [1] 1 rack
       *[other] {$racks} racks
        }{$servers ->
        [0] {""}
        [1] {" "}and 1 server
       *[other] {" "}and {$servers} servers
        }
    } at a time
durability-complete-settings = {$setting}; {$factor} replicas in 3 zones, {$is_idempotent ->
    [true] idempotence
   *[false] no idempotence
    }, {$has_elr ->
    [true] ELR on
   *[false] ELR off
    }, no unclean elections
durability-price = {$light_median ->
    [null] {""}
   *[other] {$light_median} at {$light_rate} records/s,{" "}
    }{$median} at {$rate} records/s{$overload ->
    [null] {""}
   *[other] , and overloaded at {$overload}
    }
durability-price-unknown = not known: it bore no measured load
durability-remains = {$count ->
    [0] No incident has lost a record, but worse ones will.
   *[other] Can lose when {$when}.
    }
durability-or-when = , or{" "}
durability-remains-leader-change = Leader changes can lose records.
durability-prefer-elr = Plain outages need no flushing. Prefer ELR.
durability-remains-duplicates = Retries can duplicate them.
durability-remains-defect = A rare defect (*) can also lose records.
durability-remains-longer = Your limits held in incidents of up to {$load} s. Longer or repeated ones can exceed them.
durability-left-to-fuzz = This report asks only about records. `faultline fuzz {$file}` checks {$names} too.
durability-none-met = No setting that was tried met your limits on records. More replicas, and another placement or release, were not tried.
durability-flush-untried = Flushing is no candidate, because it only saves records that a power loss destroys.
durability-keeps-records = {$setting} keeps the records in every incident.
durability-keeps-no-records = Even with flushing, some incident loses records.
durability-limit-remains = It misses the limit on `{$name}` when {$when}.
durability-on-copy = The aimed runs had {$small} of your {$rate} records a second.
durability-own-title = Which incidents does each setting survive?
durability-own-column =
    .as-written = your file
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all, min ISR 1
    .min-isr-2 = acks=all, min ISR 2
    .flush = acks=all, min ISR 2, flush
    .unclean = advised, with unclean elections
durability-own-separator = ;{" "}
durability-own-lost = {$count} lost
durability-own-duplicated = {$count} twice
durability-own-excluded = Your `[tolerate]` excludes: {$names}.
durability-none-known = It is not known which setting is enough.
durability-none-bears = No setting is recommended. This needs {$setting}, which {$is_known ->
    [true] does not
   *[false] may not
    } bear your {$rate} records a second. That is the sum of all producers, and the limit is the model's, so measure it on Kafka.
durability-survival-meaning = To survive means that no acknowledged record is lost. Writes can still stop, and a partial network
    cut can stop them for as long as it lasts. A zone counts as failed until its replicas are back in sync. A restart
    elsewhere during that time is a second failure. ELR stands for eligible leader replicas (KIP-966), which
    are on by default only in clusters created with Kafka 4.1 or later.
durability-brief-settings =
    .acks-1 = acks=1
    .min-isr-2 = acks=all, min.insync.replicas=2
    .flush = acks=all, min.insync.replicas=2, flush.messages=1
durability-brief-choice = {$setting}{$median ->
    [null] {""}
   *[other] {" "}({$median})
    }
durability-brief-common = Use 3 replicas and controllers in 3 zones, clean elections, and idempotence with acks=all.
    Rare defects remain. Latencies: simulated medians at {$rate} records/s.
durability-scope-usual = The rows assume three zones. They accept rare defects of Kafka, which can lose records even within one zone.
    Payments usually take the row for one zone. For your own placement, pass a scenario with `[tolerate]`.
durability-scope-yours = Replicas, their placement and ELR stay as in your file. min.insync.replicas=3 is not tried: it can survive more,
    but one missing replica stops all writes. Paths start at the report's folder.
durability-flush-departs = Kafka's documentation discourages flushing.
durability-documentation =
    .min-isr-2 = Three replicas with acks=all and min.insync.replicas=2 are the typical setup in Kafka's documentation. The default
        of min.insync.replicas is 1, so you must set it. Set it on the topic while all replicas are in sync.
        ELR removes the values of single brokers, and each change clears the eligible replicas.
    .flush = Flushing departs from the documentation, which says: "we recommend you not set this and use replication for
        durability". Replication is not enough if all replicas lose power together. Without ELR, one power loss can destroy records,
        because the last replica in the ISR leads again with a shortened log. That needs a second fault, and is rare. Prefer
        separate power and ELR to flushing, and flush only the topics that need it. The disks must honour an fsync.
    .acks-1 = acks=1 departs from the Java producer's default, which is acks=all with idempotence since Kafka 3.0. It saves the
        wait for the followers. If that wait does not matter to you, keep the default.
durability-properties = Zones are `broker.rack`, and the controllers also need three zones. Idempotence is `enable.idempotence=true`,
    and `unclean.leader.election.enable=false` forbids unclean elections. ELR is the feature
    `eligible.leader.replicas.version=1`, which new clusters have since Kafka 4.1. From 4.0 on,
    `kafka-features.sh --bootstrap-server HOST:PORT upgrade --feature eligible.leader.replicas.version=1` enables it. Do that while all brokers are up.
durability-pitfalls = Check the result of each send, because it fails after `delivery.timeout.ms`. Setting `broker.rack` moves no existing replica.
    A topic's settings do not cover `__consumer_offsets` or `__transaction_state`.
    A replica that has crashed is eligible again only once it has rejoined the ISR. If no replica is eligible, Kafka elects the last leader,
    even with an empty disk and with unclean elections off. `faultline help empty-broker-elected` says more.
durability-evidence-heading = How the settings were chosen
durability-evidence-lead = Settings were tried from the cheapest, under aimed and random faults within `[tolerate]`. Where no loss is
    allowed, those that promise only one copy were left out. These runs are a simulated sample, and have not run on real Kafka.
    The incidents are those of `faultline fuzz`. One with a cut and a power loss has writeback off, because few moments show its loss otherwise.
    Each file names the known defects that it accepts. The commands work in the folder of this report.
durability-trial-met = {$count ->
    [0] {$setting} promises nothing. To see what it loses:
    [1] {$setting} survived 1 schedule. To try more:
   *[other] {$setting} survived {$count} schedules. To try more:
    } `faultline fuzz {$file}`
durability-trial-as-written = Your file as it is {$is_known ->
    [true] survived {$count} schedules.
   *[false] could not be checked. Try `faultline fuzz`.
    }
durability-trial-failed = {$setting} fails{$when ->
    [null] {""}
   *[other] {" "}when {$when}
    } ({$name}: {$found}){$names_count ->
    [0] {""}
   *[other] , through the known defect {$names}, which `known-defects` in `[tolerate]` can accept
    }. `faultline run {$file}`
durability-trial-unchecked = {$setting}: {$count ->
    [0] some kind of failure in `[tolerate]` never took effect. Try `faultline fuzz {$file}`
   *[other] {$count} of the runs could not be checked. Try `faultline fuzz {$file}`
    }
durability-when =
    .restart = the leader restarts
    .crash = the leader crashes
    .network-partition = the leader is cut off
    .zone-power-loss = a zone loses power
    .leader-fails-alone = the last replica fails
    .all-power-loss = all power fails
    .dead-disks = two disks die
durability-column =
    .restart = leader restarts
    .crash = leader crashes
    .network-partition = leader is cut off
    .zone-power-loss = a zone loses power
    .leader-fails-alone = last replica fails
    .all-power-loss = all power fails
    .dead-disks = two disks die
durability-short-column =
    .restart = restart
    .crash = crash
    .network-partition = cut off
    .zone-power-loss = zone
    .leader-fails-alone = last one
    .all-power-loss = power
    .dead-disks = 2 disks
durability-columns = Load: {$rate} records/s. ELR: eligible leader replicas. Last one: the leader loses power while its followers are away.
durability-settings =
    .as-written = Your file as it is
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all with min.insync.replicas=1
    .min-isr-2 = acks=all with min.insync.replicas=2
    .flush = acks=all with min.insync.replicas=2 and flush.messages=1
    .without-elr = acks=all with min.insync.replicas=2, without eligible leader replicas (ELR)
    .unclean = the advised setting with unclean elections
durability-row =
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all, min.insync.replicas=1
    .min-isr-2 = + min.insync.replicas=2
    .flush = + flush.messages=1
    .without-elr = min.insync.replicas=2, no flush, ELR off
durability-short-row =
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all
    .min-isr-2 = + min ISR 2
    .flush = + flush
    .without-elr = min ISR 2, no ELR
durability-failure = {$failure ->
    [slow] slow messages (not counted)
    [crash] {$count ->
        [1] a crash
       *[other] {$count} crashes
        }
    [power-loss] {$count ->
        [1] a power loss
       *[other] {$count} power losses
        }
    [stop] {$count ->
        [1] a clean stop
       *[other] {$count} clean stops
        }
    [isolate] {$count ->
        [1] an isolated machine
       *[other] {$count} isolated machines
        }
    [partial-cut] {$count ->
        [1] a network cut
       *[other] {$count} network cuts
        }
    [lost-disk] {$count ->
        [1] a dead disk
       *[other] {$count} dead disks
        }
   *[other] {$count} × {$failure}
    }
durability-title = What does each setting lose?
durability-subtitle-lost = Bold: the median of the records lost, at a load of {$rate} records a second.
durability-subtitle-stops = Small: how long writes stop.{$has_racks ->
    [true] {""}
   *[false] {" "}A zone holds one broker.
    }
durability-subtitle-alone = Last replica: the leader loses power while its followers are away.
durability-lost-heading = records lost
durability-stops-heading = outage, min ISR 2
durability-stops = stops {$time}
durability-unknown = n/a
durability-none = none
durability-no = no
durability-some = some
durability-all = all
durability-legend-defect = * A known defect of Kafka {$kafka} can lose records with these failures.
durability-legend-unknown = n/a: no run has brought the incident about in this cluster.
durability-legend-simulated = Simulated Kafka {$kafka}. These cells have not run on real Kafka.
durability-legend-confirmed = Real Kafka {$kafka} confirmed which of the {$cells} cells lose records. The counts and times are simulated.
durability-legend-partly = Real Kafka {$kafka} confirmed whether records are lost in {$confirmed} of {$cells} cells, but in none with "?".
    The counts and times are simulated.
durability-heading = Which acks should you use?
durability-kind = Durability report
durability-origin = the cluster under "Assumptions"
durability-other-language = 中文
durability-made-by = This command makes the report:
durability-fewest-heading = The fewest failures that lose a record
durability-failure-meaning = One failure is one machine that crashes, stops, pauses or loses its power or disk, or one
    network cut. A lost response or long delay also counts, but slow messages that cause no timeout do not.
durability-fewest-none = The search found no loss in {$schedules} schedules, but the picture may show some.
durability-fewest-complete = None of all {$schedules} sequences with fewer failures lost a record.
durability-fewest-sampled = Fewer may be enough, because only {$schedules} such sequences were tried. `--deep` tries all.
durability-fewest-defect = A known defect (*) can need fewer.
durability-watch = Watch it
durability-mirror = No setting survives the loss of the whole cluster, which needs a mirror: `faultline help mirror.md`.
durability-defects-heading = Known defects of Kafka
durability-defects-lead = These four defects of Kafka 4.4 lose records with acks=all, although no power and no
    disk fails. They need rare timings or an operator's action. Faultline found them, and Kafka's developers have not reviewed these findings.
    Each page says what real brokers did. Scenarios call the first one equal-epoch-drops-pending.
durability-defects =
    .forgotten-isr-proposal = Two followers rejoin the ISR while the leader's metadata is late, then a cut and a crash:
    .missed-replacement = Leadership moves away and back while the leader's metadata is late, with cuts and a crash:
    .eligible-but-moved = An operator moves a partition away and back while a broker is down, then the leader stops:
    .raised-min-isr-unheard = An operator raises min.insync.replicas to 2 as the followers leave the ISR, then a crash:
durability-modes-heading = Why the cells lose
durability-loss = {$setting}, when {$when}: {$amount} lost{$real ->
    [null] {""}
   *[other] {" "}(Kafka: {$real})
    }.
durability-kafka-heading = On real Kafka
durability-kafka-method = A loss is confirmed by one run there that loses, and "none" by three that do not. A count
    is given only if it is within a factor of three of Kafka's. Outages were not compared.
durability-differs = Kafka differs in {$cell}.
durability-assumptions-heading = Assumptions
durability-assumptions = Simulated Kafka {$kafka} has {$brokers} brokers and 3 replicas. Eligible leader replicas are
    {$has_elr ->
        [true] on
       *[false] off
    }, and unclean elections are {$is_unclean ->
        [true] on
       *[false] off
    }. Every cell writes {$rate} records per second for {$load} s, with followers up to {$lag} ms behind. Failures
    last about {$lasts} s, and followers are away for {$away} s. {$has_racks ->
        [true] A zone is the leader's rack.
       *[false] A zone holds one broker, the leader.
    } Longer failures lose more, and stop writes for longer. A leader without power closes no connection,
    so a producer can wait for its `request.timeout.ms` although a new leader exists. A cell
    gives the median of its losses in {$seeds} runs. A record is lost if it was acknowledged, or sent with acks=0, and
    no longer exists.
    The search never destroys the disk of a single controller (`faultline help cluster-metadata-lost`). Assumed:
    {$assumed}.
durability-last-row = The last row is the same release without eligible leader replicas. `--kafka 3.9` measures
    that release itself.
durability-other-partitions = Leader and followers are those of the first producer's partition 0. The same brokers can
    lead other partitions, and their losses count too.
durability-inversion = {$safer} looks worse than {$other}. The cause is not known, so do not treat the latter as safer.
durability-bug = A bug of this release lost records in {$cell}.
durability-unfinished = {$count ->
    [1] 1 run did not finish, and does not count.
   *[other] {$count} runs did not finish, and do not count.
    }
durability-own-columns = Min ISR: min.insync.replicas. Flush: flush.messages=1.
durability-own-legend = ✓: the setting promises to keep the records in this incident, and no run lost or duplicated one.
    No promise: no run lost one, but another can. Twice: the records that the worst aimed run duplicated.
durability-own-failure = {$setting} {$has_failed ->
    [true] fails
   *[false] harms records
    } when {$when}.
durability-own-legend-unknown = ?: the incident did not come about, or its run could not be checked.
durability-own-legend-impossible = n/a: it cannot happen with that setting.
durability-own-moments = If an aimed run loses records, its failure also happens at random moments, and the cell counts those that lose.
    They have your {$rate} records a second, on links of {$latency}.
durability-own-moments-legend = These are moments of the model, and no rate of failures in production.
durability-own-moments-on-copy = *: with only {$rate} records a second. Your load can lose at more moments.
durability-own-share = {$count} of {$all}
durability-own-comma = ,
durability-own-possible = but possible
durability-own-unpromised = no promise
durability-own-up-to = up to {$count} lost
durability-own-settings = {$setting}{$is_idempotent ->
    [true] , with idempotence
   *[false] {""}
    }{$is_unclean ->
    [true] , and no unclean elections
   *[false] {""}
    }
durability-load-and-links = {$rate} records a second, on links of {$latency}
durability-worst-heading = The worst losses
durability-worst-of = {$setting} loses at worst
durability-worst-loss = {$count ->
    [1] 1 record
   *[other] {GROUPED($count)} records
    }, or {$time} of writing, when {$when} ({$under}).
durability-cell-worst = {$label}, at worst: {$text}
durability-cell-moments = {$count} of {$all} random moments lose records ({$under}).
durability-moments-heading = At which moments are records lost?
durability-moments-title = When {$when}
durability-moments-subtitle = A bar is the number of records that are lost at one random moment, in the order of time. The load is {$under}.
durability-reason-cell = {$setting}: {$other}, records are {$is_loss ->
    [true] lost
   *[false] duplicated
    } when {$when}.
durability-reason-no-cell = {$setting}: no cell shows harm without it.{$count ->
    [0] {""}
   *[other] {" "}Your `[tolerate]` excludes what it is for: {$names}.
    }
durability-demanded =
    .acks-1 = acks=1
    .acks-all = acks=all
    .min-isr-2 = min.insync.replicas=2
    .flush = flush.messages=1
    .idempotence = enable.idempotence=true
    .clean-elections = unclean.leader.election.enable=false
durability-without =
    .acks-1 = with acks=0
    .acks-all = with acks=1
    .min-isr-2 = with 1
    .flush = without it
    .idempotence = with acks=1, which has no idempotence
    .clean-elections = with unclean elections
durability-purpose =
    .acks-1 = With acks=0, a producer does not learn that a write has failed.
    .acks-all = With acks=1, only the leader has a record at its acknowledgement.
    .min-isr-2 = With 1, a leader that is alone in the ISR acknowledges its only copy.
    .flush = Without it, an acknowledged record may be on no disk yet.
    .idempotence = Without it, a retry can write a record twice.
    .clean-elections = An unclean election makes a replica the leader although it lacks records.
durability-listed-faults = {$names}
durability-usual-faults = the usual faults{$added_count ->
    [0] {""}
   *[other] {" "}and {$added}
    }{$removed_count ->
    [0] {""}
   *[other] {" "}(but not {$removed})
    }
durability-faults =
    .slow = slow messages
    .crash = crashes
    .power-loss = power losses
    .stop = clean stops
    .partial-cut = partial cuts
    .isolate = isolations
    .pause = pauses
    .late-metadata = late metadata
    .lost-response = lost responses
    .member-crash = crashes of members
    .client-crash = crashes of clients
    .lost-disk = dead disks
    .overload = overload
    .disk-error = disk errors
    .lying-disk = lying disks
    .wrong-clock = wrong clocks
    .elect-preferred = preferred elections
    .reassign = reassignments
    .min-isr = changes of min.insync.replicas
durability-copy = Copy
durability-close = Close
durability-card-result = {$count ->
    [0] Promises nothing, although these runs showed no loss beyond the limit
   *[other] {$allows_loss ->
        [true] Loses too many records
       *[false] Loses records
        } in {$count} of {$all} incidents
    }
durability-caveat = {$setting}.{$median ->
    [null] {""}
   *[other] {" "}The median latency is then {$median}.
    }{$flushes ->
    [true] {" "}Kafka advises against flushing.
   *[false] {""}
    }
durability-card-price = The median latency is {$median} at {$rate} records/s.
durability-card-tag = {$is_own ->
    [true] For your file
   *[false] Usual choice
    }
durability-card-choice =
    .one-zone = Loses nothing when one broker or one zone fails*
    .one-zone-without-elr = Loses nothing when one zone fails and keeps its disks*
    .yours = Kept your records in all that was tried
# A bar ends a line.
durability-card-properties = # Producer | acks={$is_all ->
    [true] all
   *[false] 1
    } | enable.idempotence={$is_idempotent} | # Topic{$is_own ->
    [true] {""}
   *[false] , with 3 replicas in 3 zones
    }{$is_all ->
    [true] | min.insync.replicas=2
   *[false] {""}
    }{$flushes ->
    [true] | flush.messages=1
   *[false] {""}
    }{$forbids_unclean ->
    [true] | unclean.leader.election.enable=false
   *[false] {""}
    }
durability-other-situation =
    .one-zone-without-elr = Was your cluster created before Kafka 4.1? Turn on eligible leader replicas (ELR), or add
    .all-power = To survive the loss of all power, add
durability-added =
    .min-isr-2 = min.insync.replicas=2
    .flush = flush.messages=1
durability-mode = {$name}. {$rule}
durability-matrix-opens = A cell opens its cause and its command.
durability-one-place = One broker or zone
durability-several-places = Several at once
durability-key-slight = Under a second of writes is lost.
durability-key-grave = A second or more.
durability-matrix-setting =
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all
    .min-isr-2 = acks=all
    .flush = acks=all
    .without-elr = acks=all
durability-matrix-detail =
    .acks-all = min.insync.replicas=1, the default
    .min-isr-2 = min.insync.replicas=2
    .flush = min.insync.replicas=2, flush.messages=1
    .without-elr = min.insync.replicas=2, without ELR
durability-matrix-column =
    .restart = Leader restarts
    .crash = Leader crashes
    .network-partition = Leader cut off
    .zone-power-loss = Zone loses power
    .leader-fails-alone = Last replica fails
    .all-power-loss = All power fails
    .dead-disks = Two disks die
durability-cell-seeds = {$count} of {$all} simulated runs lost records.{$has_defect ->
    [true] {" "}The last command shows a known defect that does.
   *[false] {""}
    }
durability-commands-folder = Commands work in the folder of this report.
durability-how-heading = How it is lost
durability-method-heading = Caveats and method
durability-apply-heading = Before you apply the settings
durability-survival-heading = What it means to survive
durability-load-caveat = Do not size a cluster from these curves. They were not run on Kafka.
durability-strips-heading = Every moment of one failure
durability-load-heading = The price under load
durability-load-title = Median latency against load
durability-load-shape = Prices are simulated for {$producers ->
    [1] 1 producer
   *[other] {$producers} producers at once
    }, {$partitions ->
    [1] 1 partition
   *[other] {$partitions} partitions
    }, records of up to {$bytes} bytes, and an fsync of {$fsync}.
durability-load-rate = records per second
durability-load-overload = overloaded: the backlog keeps growing, or sends fail
durability-load-curve =
    .acks-1 = acks=1
    .min-isr-2 = acks=all
    .flush = acks=all with flush.messages=1
durability-load-between = {$setting} bears {$rate} records per second at a median of {$median}, but not {$overload}.
durability-load-at-least = {$setting} bears {$rate} records per second at a median of {$median}. No higher load was measured.
durability-load-below = {$setting} does not bear {$overload} records per second. No lower load was measured.
durability-load-unknown = The limit of {$setting} is not known, because no run finished.
durability-load-method = With acks=0 a producer waits for nothing, so it has no curve. Without faults, `min.insync.replicas` costs nothing.
    Kafka flushes the partitions of a request one after another, so flushing costs more with more partitions. Each append syncs up to three files.
    A limit holds only for these producers, and depends on their number and their `batch.size` and `linger.ms`.
    These have Kafka's defaults, unless your files set them.
durability-load-trust = These curves were not run on Kafka, and by default the model's processors take no time. So measure on your own machines before you size a cluster.
    The model ignores `num.io.threads` and `num.replica.fetchers`, which can make flushing cheaper.
    `faultline help fidelity.md` compares another curve of flushing with Kafka's.

# The incidents of `faultline fuzz` and `faultline durability`. Each title also completes "when …".
incident-title = {$incident ->
    [own-faults] your own faults happen
    [no-fault] no fault happens
    [deployment] a group is deployed member by member
    [slow-broker] a broker is slow
    [leader-crash] a leader crashes
    [lost-response] a response is lost
    [split-network] {incident-unit} {incident-is} cut off
    [cut-then-failure] {incident-unit} {incident-is} cut off, then {incident-verb}
    [shrunken-isr] a shrunken ISR {incident-verb}
    [all-replicas] all replicas lose power
    [coordinator] a coordinator fails
    [controller] {$brokers ->
        [0] the controller
       *[other] controller and leader
        } {incident-verb}
    [outage] {incident-unit} {$struck_by ->
        [crash] stay{incident-s} down
       *[other] {incident-verb}
        }
    [frozen-servers] {$racks ->
        [0] {incident-unit} {incident-verb}
       *[other] the servers of {incident-unit} freeze
        }
    [stranded-client] {incident-unit} {incident-verb} with its clients
    [client-crash] {$struck_by ->
        [member-crash] a member crashes
       *[other] a client crashes
        }
    [client-freeze] a client freezes
    [client-cut] a producer is cut off
    [rolling-restart] the brokers restart in turn
   *[other] {incident-unit} {incident-verb}
    }
incident-unit = {$racks ->
    [0] {$brokers ->
        [1] a leader
       *[other] {$brokers} replicas
        }
   *[other] {$racks ->
        [1] a rack
       *[other] {$racks} racks
        }{$brokers ->
        [0] {""}
        [1] {" "}and a broker
       *[other] {" "}and {$brokers} brokers
        }
    }
incident-is = {$is_plural ->
    [true] are
   *[false] is
    }
incident-s = {$is_plural ->
    [true] {""}
   *[false] s
    }
incident-es = {$is_plural ->
    [true] {""}
   *[false] es
    }
incident-verb = {$struck_by ->
    [power-loss] lose{incident-s} power
    [lost-disk] lose{incident-s} all data
    [isolate] {incident-is} isolated
    [pause] freeze{incident-s}
    [stop] stop{incident-s}
    [crash] crash{incident-es}
   *[other] fail{incident-s}
    }
