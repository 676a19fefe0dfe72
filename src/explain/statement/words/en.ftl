# The English words. `words.rs` describes the arguments, and `lib.rs` what each kind of statement may say.
# A missing value is `null`, a field in `_ms` is printed in seconds, and a list `x` also gives `x_count`.
# A field that is an object is worded by the message with the field's name.

## Parts of sentences

at = {" "}{$ns ->
    [0] at or before the start
   *[other] at {SECONDS($ms)}
    }
with-error = {$error ->
    [null] {""}
   *[other] {" "}({$error})
    }
the-broker = {$broker ->
    [null] a broker
   *[other] broker {$broker}
    }

## Records

sent = {$is_resend ->
    [true] The application on {$machine} called send() again for record {$record}{$at}.
   *[false] {$machine} sent record {$record} to {$partition}{$at}.
    }
attempted = {$machine} sent a batch with record {$record} to broker {$broker}{$at} (attempt {$attempt}).
retried = {$machine} decided to retry record {$record}{$at}, after {$error}.
resumed = {$machine} restarted from its stored position {$from}{$at}. It had sent the records below {$reached} before.
send-ended = {$outcome ->
    [acked] {$machine} saw record {$record} acknowledged{$at}.
    [not-awaited] {$machine} treated record {$record} as sent{$at}, without an acknowledgement (acks=0).
    [failed] The send of record {$record} failed on {$machine}{$at}{with-error}.
   *[unknown] The send of record {$record} ended on {$machine}{$at} with an unknown outcome{with-error}.
    }
idle = {$machine} sent a batch to broker {$broker}{$at}, its first to that broker in {$idle_ms}.
appended = {$machine}, leader in epoch {$epoch}, appended record {$record} at offset {$offset}{$at}.
replicated = {$machine} replicated offset {$offset} of {$partition}{$at}.
held = {$holders_count ->
    [0] No broker
    [1] Only broker {$holders}
   *[other] Brokers {$holders}
    } had the record (offset {$offset}){$at}.
copy-lost = {$machine} {$how ->
    [unflushed] lost its unflushed copy of offset {$offset}
    [flushed] lost its flushed copy of offset {$offset} in a power loss
    [disk-replaced] lost offset {$offset} with its replaced disk
    [truncated] truncated offset {$offset} from its log
    [deleted] deleted offset {$offset} from the start of its log
    [compacted] removed offset {$offset} by compaction
   *[missing] no longer had its copy of offset {$offset}
    }{$at}. {$holders_count ->
    [0] No copy was left.
    [1] Broker {$holders} still had it.
   *[other] Brokers {$holders} still had it.
    }
never-appended = In the whole run, no leader appended record {$record} to {$partition}.
read-back = The final read of {$partition} {$is_read ->
    [true] returned
   *[false] did not return
    } record {$record}.

## Faults and the cluster

fault = Fault {$fault}{$at}: {$action}{$until_ms ->
    [null] {""}
   *[other] , until {$until_ms}
    }.
message-hit = Fault {$fault} {$effect ->
    [delayed] delayed one {$name} message from {$from} to {$to}
    [dropped] dropped one {$name} message from {$from} to {$to}
   *[rejected] rejected a request between {$from} and {$to} with {$name}
    }{$at}.
stopped = {$machine} {$how ->
    [killed] crashed
    [power-loss] lost power
    [disk-replaced] stopped and had its disk replaced
    [ephemeral-disk] lost its ephemeral disk
   *[clean] shut down cleanly
    }{$at}{$fault ->
    [null] {""}
   *[other] {" "}(fault {$fault})
    }.
started = {$is_healing ->
    [true] The test had ended all faults, and started {$machine}{$at}.
   *[false] {$machine} started{$at}.
    }
log-dir-failed = {$halts ->
        [true] The only log directory
       *[false] A log directory
    } of {$machine} {$is_full ->
        [true] ran out of space
       *[false] failed
    }{$at}{$halts ->
        [true] , and the broker halted
       *[false] {""}
    }.{$partitions ->
        [null] {""}
        [1] {" "}Its largest topic was {$topic}, with {$kilobytes} kB in one partition.
       *[other] {" "}Its largest topic was {$topic}, with {$kilobytes} kB in {$partitions} partitions.
    }
recovering = {$machine} began log recovery{$at}, which takes {$needs_ms}.
decided = The controller {$reason ->
    [session-expired] fenced {the-broker}{$at}, because its heartbeats no longer arrived
    [registered] registered a new process of {the-broker}{$at}
    [unfenced] unfenced {the-broker}{$at}
    [shutting-down] handled the controlled shutdown of {the-broker}{$at}
    [log-dir-failed] handled a failed log directory of {the-broker}{$at}
    [unregistered] unregistered {the-broker}{$at}
    [isr-request] handled a request of {the-broker} to change an ISR{$at}
    [reassignment] handled a reassignment{$at}
    [preferred-election] ran a preferred leader election{$at}
   *[unclean-election] ran an unclean leader election{$at}
    }.
elected = Broker {$leader} was elected leader of {$partition}{$at} (epoch {$epoch}){$is_unclean ->
    [true] , in an unclean election
   *[false] {""}
    }.
leaderless = {$partition} was left without a leader{$at} (replicas {$replicas}).
isr = The ISR of {$partition} was {$isr}{$at}, of the replicas {$replicas}.
layout = {$partition} had {$leader ->
    [null] no leader
   *[other] leader {$leader}
    }{$at}, with replicas {$copies}{$isr ->
    [null] {""}
   *[other] , and the ISR {$isr}
    }.
copies = {$broker}{$rack ->
    [null] {""}
   *[other] {" "}({$rack})
    }
controller-elected = {$machine} became the active controller{$at}.
limit = {$limit ->
    [request-timeout] {$machine} stopped waiting for {$about}
    [connection-timeout] {$machine} stopped connecting to {$about}
    [produce-timeout] {$machine} learned that the leader had stopped waiting for its followers
    [delivery-timeout] {$machine} failed a batch that had waited too long
    [retries] {$machine} failed a batch after its last retry
    [max-block] {$machine} failed a send that had blocked too long
    [request-size] {$machine} rejected a record as too large
    [poll-interval] {$machine} left its group after too long without a poll
    [silent-coordinator] {$machine} stopped waiting for its coordinator
    [broker-session] {$machine} fenced {$about}
    [quorum-fetch] {$machine} stopped waiting for the active controller
    [replica-lag] {$machine} asked to remove {$about} from the ISR of {$partition}
    [min-isr] {$machine} rejected a write to {$partition}, with too few in-sync replicas
    [message-size] {$machine} rejected a batch as too large
    [segment-size] {$machine} rejected a batch that fits in no segment
    [fetch-bytes] {$machine} had held a fetch for more bytes
    [fetch-wait] {$machine} responded when that wait ended
    [retention-time] {$machine} deleted old segments of {$partition}
    [retention-size] {$machine} deleted segments to shrink {$partition}
    [tombstone-retention] {$machine} removed tombstones from {$partition}
    [producer-expiration] {$machine} forgot idle producers of {$partition}
    [record-lock] {$machine} released records that group {$about} had locked
    [member-session] The session of {$about} timed out
    [consumer-session] The session of {$about} timed out
    [rebalance-timeout] The coordinator removed {$about}, which had held up a rebalance
    [offsets-retention] A committed offset of group {$about} expired
    [transaction-timeout] The transaction of {$about} timed out
   *[transactional-id-expiration] The transactional id {$about} expired
    }{$at}.
log-start-moved = {$machine} deleted the records of {$partition} below offset {$offset}{$at} ({$reason ->
    [RetentionTime] retention.ms
    [RetentionSize] retention.bytes
    [DeleteRecords] a DeleteRecords request
   *[Leader] its leader's log start
    }).
topic-deleted = The controller deleted {$partition} with its topic{$at}.
topic-rejected = {$topic} could not be created{$at} with replication factor {$replicas} on {$brokers} {$brokers ->
    [1] broker
   *[other] brokers
    }.

## Waits

no-acks = {$producer} got no acknowledgement from {$partition} between {$from_ms} and {$until_ms}.
waited = Between {$from_ms} and {$until_ms}, {line-waited}.
line-waited = {$client} {$awaited ->
    [metadata] waited {$total_ms} for its topic's metadata
    [memory] waited {$total_ms} for space in its buffer
    [producer-id] waited {$total_ms} for a producer id
    [transaction] waited {$total_ms} for its transaction coordinator
    [offsets] waited {$total_ms} for its group coordinator to take the offsets of its transaction
    [output] waited {$total_ms} for its output to be written
    [leader] waited {$total_ms} to learn the leader of {the-partition}
    [connection] waited {$total_ms} for a connection to {the-broker}
    [response] waited {$total_ms} for {the-broker} to respond
    [backoff] spent {$total_ms} in retry backoff
    [linger] lingered {$total_ms} to fill batches
    [coordinator] waited {$total_ms} to find its group coordinator
    [rebalance] waited {$total_ms} for its group to rebalance
    [committed-offset] waited {$total_ms} for its group's committed offset
    [fetch] waited {$total_ms} to fetch {the-partition} from {the-broker}
    [poll] held fetched records for {$total_ms} that its application had not polled
    [resume] kept {the-partition} paused for {$total_ms}
    [seek] stopped reading {the-partition} for {$total_ms} after an error
    [processing] spent {$total_ms} processing records
    [commit] waited {$total_ms} for synchronous commits
   *[restart] was not running for at least {$total_ms}
    }{with-error}
the-partition = {$partition ->
    [null] a partition
   *[other] {$partition}
    }
held-up = Fault {$fault} held up {$to ->
        [null] the process or the disk of {$from}
       *[other] the packets from {$from} to {$to}
    } between {$from_ms} and {$until_ms}, by up to {$longest_ms}.
lagging = {$machine} appended offset {$offset} of {$partition}{$at}. Broker {$follower} was in the ISR, and {$until_ms ->
        [null] never fetched it
       *[other] had it only at {$until_ms}
    }.
saturated = The link from {$from} to {$to} was saturated: at its {$bandwidth} B/s, data queued for up to {$longest_ms}.
traffic = From {$from_ms} to {$until_ms}, {$is_reassigned ->
        [true] the reassignment of {$topic} read
       *[false] {$is_copy ->
            [true] replicas of {$topic} that were catching up read
           *[false] consumers of {$topic} read
        }
    } {GROUPED($kilobytes)} kB of old records {$to ->
        [null] from the disk of {$from}
       *[other] over the link from {$from} to {$to}
    }.
hot-key = In this run, {$sends} of the topic's {$total} sends had {$key ->
    [null] no key
   *[other] the key "{$key}"
    } and went to {$partition}.
uneven-assignment = At {$at_ms}, {$client} owned {$owned} partitions, and {$other} owned {$other_owned ->
    [0] none
   *[other] only {$other_owned}
    }.
pace = From {$from_ms} to {$until_ms}, producers sent {$sent} {$sent ->
    [1] record
   *[other] records
    } to {$partition}, and {$group ->
    [null] got acknowledgements for {$done}
   *[other] group {$group} processed {$done}
    }.

## Consumers and programs

polled = {$client} polled offset {$offset} of {$partition} at {$at_ms}.
polled-entry = {$client} polled offset {$offset} of {$partition}.
processed = {$machine} processed offset {$offset} of {$partition}{$at}.
never-processed = In the whole run, no member of group {$group} processed record {$record} of {$partition}.
processing-failed = {$machine} failed to process offset {$offset} of {$partition}{$at} (attempt {$attempt}),
    and {$then ->
    [crash] crashed
    [retry] decided to retry it
    [skip] skipped it
    [release] released it
    [reject] rejected it
    [retry-topic] routed it to the retry topic
   *[dead-letter] routed it to the dead letter topic
    }.
committed = {$machine} committed offset {$offset} of {$partition}{$at}.
not-committed = Group {$group} had no acknowledged commit beyond offset {$offset} of {$partition} yet{$at}.
commit-failed = A commit of {$machine} failed{$at} ({$error}).
placed = {$is_shared ->
    [true] {$machine} {$by ->
        [committed] loaded the start offset {$offset} of a share group in {$partition}{$at}
       *[other] found no start offset of a share group{$at}, and began {$partition} at offset {$offset}
        }.
   *[false] {$machine} {$by ->
        [committed] resumed {$partition} from the committed offset {$offset}{$at}
        [earliest] found no committed offset{$at}, and began at the start of {$partition} (offset {$offset})
        [latest] found no committed offset{$at}, and began at the end of {$partition} (offset {$offset})
        [sought] moved to offset {$offset} of {$partition} with seek(){$at}
       *[reset] reset its position in {$partition} to offset {$offset}{$at}
        }.
    }
position-reset = {$machine} reset its position in {$partition} from {$from} to {$to}{$at}, because {$reason ->
    [out-of-range] it got OFFSET_OUT_OF_RANGE
    [out-of-range-at-follower] it got OFFSET_OUT_OF_RANGE from a follower
    [truncation] the log was truncated
   *[stale-leader] a leader with an older epoch reported a truncation
    }.
offset-reset = An operator reset the offset of group {$group} in {$partition} to {$offset}{$at}.
commit-removed = The committed offset {$offset} of group {$group} in {$partition} {$lower ->
    [null] expired
   *[other] was replaced by a commit of offset {$lower}
    }{$at}.
rebalanced = Group {$group} {$is_removal ->
    [true] removed a member
   *[false] began a rebalance
    }{$at}, because {$reason ->
    [joined] {$client} joined
    [rejoined] {$client} rejoined
    [resubscribed] {$client} reported a new subscription or other owned partitions
    [returned] the static member {$client} restarted
    [left] {$client} left
    [session-expired] the session of {$client} timed out
    [join-overdue] {$client} did not rejoin or sync within the rebalance timeout
    [revocation-overdue] {$client} kept revoked partitions beyond the rebalance timeout
    [topics-changed] its topics changed
    [not-stored] its assignment could not be stored
   *[reloaded] the coordinator reloaded or converted it
    }.
poll-overdue = {$machine} left its group{$at}, because its application had not polled in time.
member-ended = The application on {$machine} {$closed ->
    [true] closed its consumer and ended{$at}
   *[false] ended{$at} without closing its consumer
    }.
read-failed = {$machine} reported an error to its application{$at} ({$error}).
program = {$machine} {$act ->
    [launched] was launched
    [terminated] was asked to terminate
    [exited] exited with code {$number}
    [began] began to read {$partition} from offset {$number}
    [fetched] fetched {$partition} from offset {$number}
    [asked-to-commit] asked to commit offset {$number} of {$partition}
    [asked-to-accept] asked to accept records of {$partition} from offset {$number}
    [aborted] asked to abort its transaction
    [worked] wrote to a file or made a call
    [failed-call] failed a call with an error
   *[stamped] sent a batch whose newest timestamp was {DURATION($number)} old
    }{$at}.

## Transactions

transaction-call = {$machine} {$call ->
    [begin] began
    [commit] asked to commit
   *[abort] asked to abort
    } a transaction of {$id}{$at}.
id-taken = {$client} took the transactional id {$id}{$at}.
transaction-decided = The coordinator decided to {$is_commit ->
    [true] commit
   *[false] abort
    } the transaction of {$id}{$at}, {$by ->
    [producer] on a request of its producer
    [successor] because a producer initialized the same transactional id
   *[timeout] because it had timed out
    }.
transaction-open = A transaction wrote offset {$offset} of {$partition}{$at}, and stayed open there until {$until_ms ->
    [null] the end of the run
   *[other] {$until_ms}
    }.

## Shorter forms for "What happened". A kind without one keeps its sentence.

line-fault = {$action}{$until_ms ->
    [null] {""}
   *[other] , until {$until_ms}
    }
line-appended = {$machine} appended record {$record} at offset {$offset}
line-decided = {$reason ->
    [session-expired] The controller fenced {the-broker}
   *[other] {decided}
    }
line-elected = Broker {$leader} became leader of {$partition}{$is_unclean ->
    [true] , in an unclean election
   *[false] {""}
    }
line-log-start-moved = {$machine} deleted {$partition} below offset {$offset}{$reason ->
    [DeleteRecords] , on request
    [Leader] , as its leader had
   *[other] {""}
    }
line-isr = The ISR of {$partition} became {$isr}

## Settings, rules and rulings

setting = {$owner ->
    [null] The cluster
    [mirror] The mirror
   *[other] {$owner}
    } starts with {$is_unset ->
    [true] the default {$key}
   *[false] {$text}
    }.
ruled = {$verdict ->
    [settings] Kafka allows this.
    [operator] This is expected after an operator's action.
    [known-defect] This is a known defect of Kafka.
    [suspected-defect] This is a suspected defect of Kafka.
    [bug] This is a bug{or-known}.
   *[unknown] The run does not show whether Kafka allows this.
    }{$help ->
    [null] {""}
   *[other] {" "}See `{$help}`.
    }
or-known = {$release ->
    [null] {""}
   *[other] , or known behaviour of Kafka {$release}
    }
check-failed = The check {$check} failed: {$detail}.{$demand ->
    [null] {""}
   *[other] {" "}The rule is: {$demand}.
    }

## Experiments

unknown = No known failure mode fits.
recurs = {harm-amount}. {$seeds ->
        [0] {no-other-seed}
        [1] {no-other-seed}
       *[other] Such harm occurs on {$recurs} of {$seeds} seeds.{too-rare}
    }
no-other-seed = No other seed was tried.
too-rare = {$is_testable ->
    [true] {""}
   *[false] {" "}Those are too few to tell a cause or a fix from chance.
    }
records = {$amount} {$amount ->
    [1] record
   *[other] records
    }
harm-amount = {$harm ->
    [lost] {records} lost
    [unreadable] {records} unreadable
    [unreadable-partitions] {$amount} {$amount ->
        [1] partition
       *[other] partitions
    } could not be read to the end
    [skipped] {records} skipped
    [exhausted] {records} out of deliveries
    [unprocessed] {records} never processed
    [duplicated] {records} duplicated
    [reprocessed] {records} reprocessed
    [dead-lettered] {records} dead-lettered
    [failed] {records} not written
    [written-unacknowledged] {records} written without an acknowledgement
    [aborted] {records} aborted
    [reordered] {records} reordered
    [overtaken] {records} overtaken
    [tombstone-missed] Consumers missed the deletion of a key {times}
    [aborted-read] Consumers read an aborted record {times}
    [deleted] {records} deleted
    [write-outage] A write outage of {DURATION($amount)}
    [stall] A stall of {DURATION($amount)}
    [commit-outage] Failed commits for {DURATION($amount)}
    [processing-delay] A record waited {DURATION($amount)} for its group
    [mirror-missing] {records} missing on the target
    [mirror-aborted] {records} aborted but copied
    [mirror-extra] {records} only on the target
    [mirror-duplicated] {records} copied twice
    [rto] An RTO of {DURATION($amount)}
    [fatal-error] Clients died {times}
    [hung] {$amount} {$amount ->
        [1] client
       *[other] clients
    } hung
    [read-delay] A consumer waited {DURATION($amount)} for an acknowledged record
    [too-long] A value of {DURATION($amount)}
    [too-many] A value of {$amount}
    [shortfall] A shortfall of {$amount}
   *[other] The check {$harm} failed {times}
    }
times = {$amount ->
    [1] once
   *[other] {$amount} times
    }
needed = {$need ->
        [all] {$factors}.
        [nothing] No fault. The settings and the load are enough.
        [either] Either is enough for this harm: {$factors}.
        [enough] One set that is enough for this harm is {$factors}.
        [worsens] {$alone ->
            [null] The harm is more than twice as large with {$factors}.
           *[other] With {$factors}, it grows {$alone}.
        }
        [defect] {$factors} caused this, as experiments show.
        [reached] Not tested. The run reached the code of {$factors}.
        [named] Not tested. The events name {$factors}.
       *[not-known] The experiments do not show which faults it needs.
    }{$release ->
        [null] {""}
       *[other] {" "}Real Kafka has it ({$release}).
    }{$does ->
        [null] {""}
       *[other] {" "}{$does}
    }
factors = {$kind ->
        [defect] the defect {$name}
        [crash] the crash of {$name}
        [end] the end of {$name}
        [start] the late start of {$name}
       *[fault] fault {$fault} ({$action})
    }{$at_ms ->
        [null] {""}
       *[other] {" "}at {$at_ms}
    }
alone = {$is_time ->
    [true] from {DURATION($after)} to {DURATION($before)}
   *[false] from {$after} to {$before}
    }

## The fix of an answer

closest = Closest
tried-changes = Tried
advice = Advice
small-copy = Copy
advice-command = See `{$command}`.
metric-name = {$name}
change-heading = change
worst-heading = worst {$name}
seeds-heading = {$goal ->
    [pass] seeds that pass
    [within] seeds within {$limit}
    [short] seeds where it is short
   *[gone] seeds with none
    }
passing-trials = {$passed} of {$seeds}{$fails_at_full_size ->
    [true] , not at full size
   *[false] {""}
    }{$broken ->
    [null] {""}
   *[other] , breaks {$broken}
    }
trial-row = {$change}: at worst, {row-value}; {$heading}: {$passing}.
not-enough = That is not enough: {row-failure}.
not-enough-unchecked = That is not enough: {$name} is {row-unchecked}.
price = Price: {$costs}.
cost = {$name} rises from {$before} to {$after}
cost-in-latency = without faults, the median latency rises by {DURATION($amount)}
cost-without-faults = without faults, {$name} {$has_risen ->
    [true] rises
   *[false] falls
    } from {$before} to {$after}
broken-without-faults = Without faults, it breaks a limit: {row-failure}.
only-short-faults = It fails if each fault and absence lasts three times as long.
edited-file = No --set can say this. `faultline run` saves the edited file in its report, as {$name}.
on-small-copy = The experiments ran on a copy with {GROUPED($records)} of the {GROUPED($all)} records{$is_weighted ->
    [true] , which are larger and slower to process
   *[false] {""}
    }.
copy-without-harm = It does not fail in the same way, so its seeds only show that the change breaks nothing.
counts-of-copy = The rows count its records{$limit ->
    [null] .
   *[other] , for which the limit is {$limit}.
    }
at-full-size = At full size, {row-value} on seed {$seed}{$has_passed ->
    [true] , which confirms it
   *[false] {""}
    }.
untried = {$limit ->
    [interrupt] The experiments were interrupted. `{$command}` repeats them.
    [largest-budget] The experiments need a scenario with fewer records, or a shorter one.
   *[budget] The experiments ran out of budget. `{$command}` has more.
    }
diagram-of-copy = On a small copy: {$title}

## The frame of an answer and of an explanation

lag-of-markers = Every record was processed. Each transaction ends with a marker, which takes an offset and never
    reaches the application. A commit after the last record stays before that marker. Allow for this lag in alerts.
too-rare-to-test = Only {$recurs} of {$seeds} seeds show this, too few to test a cause or a fix.
needs = Needs
also = Also
next = Next
note-label = Note:{" "}
assumed-note = assumed: {$text}
status =
    .pass = PASS
    .pass-with-loss = PASS, BUT RECORDS WERE LOST
    .as-expected = AS EXPECTED
    .done = DONE
    .fail = FAIL
    .unchecked = NOT CHECKED
    .unfinished = DID NOT FINISH
    .interrupted = INTERRUPTED
    .panicked = PANICKED
seeds-from = {$seeds} seeds from {$seed}
heading-expected = expected
part-of-all = {$part} of {$all}
row-value = {$name} is {$value}
row-expected = expected {$limit}
row-failure = {row-value}, {row-expected}
row-unchecked = not checked, because {$reason}
row-not-observed = not checked, because only the model shows it
row-seeds = {$passed} of {$seeds} seeds pass{$seed ->
    [null] {""}
   *[other] , the worst is seed {$seed}
    }
harm-on-seeds = on {$hits} of {$seeds} seeds, the worst is seed {$seed}
problem-of-runs = {$name}{$more ->
    [0] {""}
    [1] {" "}and one more run
   *[other] {" "}and {$more} more runs
    }:{" "}
more-problems = the report has {$amount} more {$amount ->
    [1] problem
   *[other] problems
    }
with-qualifiers = {$title} ({$text})
part-of-wait = {$share ->
    [all] the whole {DURATION($whole)}
   *[part] {DURATION($amount)} of the {DURATION($whole)}
    }
decided-by-setting = {$setting} decided {part-of-wait}.
decided-by-that = That decided {part-of-wait}.
decided-by-fault = The length of fault {$fault} decided {part-of-wait}.
allowed-by-limit = {$limit ->
    [null] {""}
   *[other] {" "}that {$limit} allowed
    }
spent-on-setting = The wait for {$setting} took {part-of-wait}{allowed-by-limit}.
spent-on-fault = The wait for the end of fault {$fault} took {part-of-wait}{allowed-by-limit}.
path-title = Where the {DURATION($whole)} went: {$subject}
path-place = {$record ->
        [null] {""}
       *[other] record {$record} of{" "}
    }{$partition}
path-group = group {$group}
wait-of-timer = {$limit ->
    [request-timeout] {$machine} waited for {$about} to respond
    [connection-timeout] {$machine} waited for a connection to {$about}
    [silent-coordinator] {$machine} waited for its coordinator to respond
    [poll-interval] {$machine} kept its partitions without a poll
    [broker-session] the controller waited for a heartbeat of {$about}
    [quorum-fetch] the controllers waited for the active one, and elected {$machine}
    [replica-lag] {$machine} waited for {$about} to catch up
    [rebalance-timeout] the group waited for {$about} to rejoin
    [transaction-timeout] the transaction of {$about} stayed open
   *[member-session] the group waited for a heartbeat of {$about}
    }
step-repeated = {$text}, {$amount} times
step-heartbeat = {$client} learned of the rebalance with its next heartbeat
step-initial-delay = the coordinator waited for further members
step-fault = {$name ->
    [null] fault {$fault} kept a partition from working
   *[other] {$client ->
        [null] Waiting
       *[other] {$client} waited
        } for the end of fault {$fault} ({$name})
    }
step-mode = {$name}
step-routine = Retries, round trips and normal work
step-not-explained = Not explained
next-limit = At the same time, {$text}. That ended {DURATION($amount)} earlier{$setting ->
        [null] {""}
       *[other] {" "}({$setting})
    }.
explains-part = That explains {DURATION($amount)} of the {DURATION($whole)}.
what-happened = What happened{$partition ->
    [null] {""}
   *[other] {" "}to {$record ->
        [null] {""}
       *[other] record {$record} of{" "}
        }{$partition}
    }
repeated-line = {$text} (at least {$amount} times until {DURATION($last)})
more-events = {$amount} more {$amount ->
    [1] event is
   *[other] events are
    } left out
needs-marked = It needs {$amount ->
    [1] the fault
    [2] both faults
   *[other] all {$amount} faults
    } (!).
other-harm = {$name} {$seeds ->
    [1] {""}
   *[other] up to{" "}
    }{$value}
client-error = {$error} {times}{$fatal ->
    [true] {" "}(fatal)
   *[false] {""}
    }
with-mode = {$harm}: {$mode}.
passing-seeds = {$variant ->
    [null] {""}
   *[other] With {$variant},{" "}
    }{$tried ->
    [1] 1 of 1 passes. `--seeds` plays more.
   *[other] {$tried} of {$tried} pass.
    }
closest-seed = At worst, {row-value}.
on-slow-links = On slow links ({$latency}){$is_on_copy ->
    [true] {" "}and a thinner load
   *[false] {""}
    }
harmless-slow-links = {on-slow-links}, no record was lost, repeated or skipped on {$tried ->
    [1] 1 seed
   *[other] {$tried} seeds
    }.
harmful-slow-links = {on-slow-links}, {harmful-seeds}
metric-sentence = {$metric ->
    [sent] Producers sent {records}
    [acked] {$amount} sends were acknowledged
    [failed] {$amount} sends failed
    [unknown] {$amount} sends had no certain outcome
    [read] The final read found {records}
    [processed] {records} {were} processed
    [lag] Up to {records} waited in one partition
    [committed-lag] The committed offset of a partition was up to {$amount} behind
    [failed-commits] {$amount} commits failed
    [commit-outage] A member could not commit for {DURATION($amount)}
    [processing-delay] A record waited {DURATION($amount)} to be processed
    [rebalances] Partitions were rebalanced {$amount} times
    [rebalancing] A rebalance took {DURATION($amount)}
    [total-unowned] Partitions had no owner for {DURATION($amount)} in all
    [total-write-outage] Writes to a partition waited for {DURATION($amount)} in all
    [under-replicated] A partition lacked an in-sync replica for {DURATION($amount)}
    [write-outage] Writes to a partition waited for {DURATION($amount)}
    [stall] The work on a partition stood still for {DURATION($amount)}
    [recovery] The backlog was gone {DURATION($amount)} after the first fault
    [latency] One send in a hundred waited {DURATION($amount)} or longer
    [throughput] Only {$amount} sends a second were acknowledged
    [read-delay] A record stayed hidden from consumers for {DURATION($amount)}
    [lost] {records} {were} lost
    [duplicated] {records} {were} written more than once
    [deleted] {records} {were} deleted
    [skipped] {records} {were} skipped
    [reprocessed] {records} {were} processed again
    [unprocessed] {records} {were} never processed
    [reordered] {records} {were} out of order
   *[other] The run counted {$amount} for `{$metric}`
    }{expectation-place}{$variant ->
    [null] {""}
   *[other] {" "}with {$variant}
    }.
open = Open
known-defect = {$name}, a known defect of Kafka
suspected-defect = {$name}, a suspected defect of Kafka
confirmed-on = Real Kafka shows it ({$releases}).
planted-defect = the planted defect {$name}
no-mode = mechanism not known
second-mode = A second mode took part: {$mode}.
most-of-wait = {$harm}. The reason for {DURATION($amount)} of it
share-of-wait = In all, this diagnosis covers {DURATION($amount)} of the {DURATION($whole)} of waiting.
offset-ranges = {$amount ->
        [1] offset
       *[other] offsets
    } {$offsets}
further-seeds = Seeds
harmless-seeds = Nothing happened to the records on {$tried ->
        [1] this seed
       *[other] any of {$tried} seeds
    }.
harmful-seeds = {$seeds} of {$tried} seeds {$harm ->
        [lost] {$seeds ->
            [1] loses a record
           *[other] lose a record
        }
       *[other] had harm such as {harm-amount}
    }. In the first: {$mode}. To see why, run `{$command}`.
harmed = {$harm ->
    [lost-acked] {$amount} of {$acked} acknowledged records {were} lost
    [lost] {$amount} of {$sent} sent records {were} lost
    [unreadable] {records} could not be read back
    [skipped] {records} {were} skipped by consumers
    [exhausted] {records} ran out of deliveries
    [unprocessed] {records} {were} never processed
    [behind] {records} {were} not yet processed when the run ended
    [duplicated] {records} {were} duplicated in the log
    [reprocessed] {records} {were} reprocessed
    [dead-lettered] {records} went to the dead letter topic
    [failed] {$amount} of {$sent} sends failed
    [unconfirmed] {$amount} of {$sent} sends failed or stayed unconfirmed
    [aborted] {records} {were} aborted
    [reordered] {records} {were} out of order
    [overtaken] {records} {were} processed after a later one of the same producer
    [deleted] {records} {were} deleted
    [missing] {records} {were} missing in the output
    [wrong-result] The result differs from that without faults
    [redundant] {records} {were} duplicated in the output
    [fatal-error] The application on {$client} died {times}
    [hung] The application on {$client} hung
    [rewound] Records were read again
    [unsent] Nothing was sent
    [none] Nothing was lost
    [write-outage] Producers had a write outage of {DURATION($amount)}
    [stall] Group {$group} stalled for {DURATION($amount)}
    [commit-outage] Offset commits failed for {DURATION($amount)}{lag-reached}
    [written-late] A record was written late, and reached group {$group} after {DURATION($amount)}
    [processing-delay] Group {$group} fell up to {DURATION($amount)} behind
   *[other] {harm-amount}
    }{$variant ->
    [null] {""}
   *[other] {" "}with {$variant}
    }.
lag-reached = {$lag ->
    [null] {""}
   *[other] , and the committed lag reached {$lag}
    }
were = {$amount ->
    [1] was
   *[other] were
    }
them = {$amount ->
    [1] it
   *[other] them
    }
expectations-met = {$amount ->
    [1] The expectation {$text} is met.
   *[other] All expectations are met.
    }
right-result = The result is the same as without faults.
run-failed = {$verdict ->
    [failed] An expectation failed.
    [unfinished] The run did not finish.
    [panicked] The run panicked.
   *[other] The run failed.
    }
why = Why
because = Why: {$text}
fix = Fix
trade = Trade
left-out = {$amount} {$amount ->
    [1] statement failed its check
   *[other] statements failed their check
    } against the trace, and {were} left out. That is a bug in Faultline.
same-fate = {$fate ->
    [lost] Lost
    [deleted] Deleted
    [unreadable] Not read back
    [seen] Seen
   *[other] Affected
    }{$partition ->
    [null] {""}
   *[other] {" "}in {$partition}
    }{$extent ->
    [part] {" "}in this way
   *[whole] {""}
    }: {$offsets_count ->
    [0] {""}
   *[other] offsets {$offsets},{" "}
    }{$fate ->
    [seen] {times}
    [duplicated] the last copies of {records}
   *[other] {records}
    }.
same-harm = In all, {records} of {$partition} are {$fate ->
    [lost] lost
   *[other] affected
    }.{$record ->
    [null] {""}
   *[other] {" "}The first of them is record {$record}.
    }
offsets = {$more ->
    [0] {$first} to {$last}
    [1] 1 more range
   *[other] {$more} more ranges
    }
title =
    .lost = a lost record
    .deleted = a deleted record
    .unreadable = an unreadable record
    .tombstone-missed = missed tombstones
    .aborted-read = aborted records that were read
    .sent-and-missing = a missing record
    .duplicate = duplicated records
    .nonmonotonic-poll = records read again
    .nonmonotonic-send = records written out of order
    .failed = sends that failed
    .unconfirmed = sends with an unknown outcome
    .skipped = records that nobody processed
    .exhausted = records that ran out of deliveries
    .unprocessed = records that the group never reached
    .dead-lettered = records in the dead letter topic
    .stall = the longest stall
    .aborted = aborted records
    .processing-delay = the record that waited longest
    .reordered = records out of order
    .overtaken = records in a different order than they were sent
    .reprocessed = reprocessed records
    .write-outage = a write outage
    .commit-outage = commits that failed
    .fatal-error = a client that died
    .hung = a client that hangs
    .read-delay = the longest wait of a consumer
    .tried = what was tried
    .mirror-missing = records missing on the target
    .mirror-aborted = records aborted but copied
    .mirror-extra = records only on the target
    .mirror-duplicated = records copied twice
    .rto = the time until the group could read again

## The known prices of fixes

caveats =
    .no-such-setting = Real Kafka has no such setting.
    .fails-on-further-seed = It fails on a seed that `faultline run` plays.
    .fails-on-slow-links = It fails on the slow links that `faultline run` plays.
    .only-on-slow-links = It was tried only on the copy with slow links, which lacks your limits on waits. Make the same edit in your file, and run that.
    .any-rack = It also passes if the fault hits another rack.
    .new-group = A new group has no committed offsets, so copy them before its members start.
    .wait-for-reassignment = Begin the work only when the reassignment has ended.
    .stopped-at-once = These runs stop it as soon as the fault begins. In production, the harm lasts until somebody does.
    .offsets-in-transaction = The program must pass its offsets to sendOffsetsToTransaction().
    .existing-topic = Kafka uses that factor only when it creates the internal topic. An existing one needs a reassignment.
    .mount-volume = Mount a volume for log.dirs. That empties a server once more, so change one at a time.
    .replica-cost = Each replica needs its own disk space and traffic.
    .still-repeats = In Kafka Connect, that is offset.flush.interval.ms. A crash still repeats the latest records.
    .stays-offline = A partition then stays offline until an in-sync replica returns.
    .keys-move = The change itself moves keys once, so the consumers should catch up first.
    .one-in-flight = One request at a time limits the throughput.
    .retry-repeats = Without idempotence, a retry can repeat or reorder records.
    .retry-reuses-sequence = Even with idempotence, a retry of kafkajs can lose records.
    .still-waits = The records still wait as long, and a longer outage makes them fail again.
    .send-blocks = send() then blocks its caller for up to that long.
    .means-flush = That stands for a program that calls flush() or close() before it ends, and commits any open
        transaction.
    .hanging-transaction = A transaction that hangs then stops read_committed consumers for that long.
    .long-transaction = A transaction that needs longer is then aborted.
    .broker-pause = A broker that pauses for so long then loses its leaderships.
    .slow-failure = A client then waits that long for a broker that has failed.
    .deletes-sooner = Records are then deleted sooner, even if nobody has read them.
    .quorum-pause = A controller that pauses for so long then causes an election.
    .more-fetches = Consumers then fetch more often.
    .means-close = That is close() before the process ends, also on SIGTERM. It does not help if the process is killed.
    .static-members = The partitions of a member that stops then wait for its return, or for its session to expire.
    .slow-broker = A broker that is only slow then gets retries.
    .isr-shrinks = Followers then leave the ISR sooner in a burst.
    .all-clients = This is the setting of the brokers, so it applies to all clients.
    .pool-by-key = A pool keeps the order if it gives all records of a key or a partition to one thread. It skips none
        if it commits only up to its oldest unfinished record.
    .offsets-still-expire = A group that stays away for longer still loses its offsets.
    .next-refresh = The members still do not know a new partition or leader until their next refresh.
    .broker-time = Consumers then get the broker's time instead of the producer's.
    .falls-behind = A group that stays slower than its producers falls behind any retention in the end.
    .unbounded-log = Only retention.bytes then limits the size of the log.
    .tombstones-still-expire = A consumer that stays away for longer still misses tombstones.
    .long-locks = The records of a silent member then wait that long, and a crash still repeats records.
    .slow-takeover = The partitions of a dead member then wait so long for another owner.
    .heartbeat-in-handler = The handler can instead call heartbeat() while it works.
    .member-pause = A member that pauses for so long then loses its partitions.
    .order-by-key = Records keep their order only within one key.
    .retry-blocks = The member then stands still for as long as a record fails.
    .read-dead-letters = Somebody must read the dead letter topic.
    .resend-repeats = A resend can repeat or reorder records.
    .one-key = Records with the same key go to one partition, and so to one member.
    .workers-reorder = Workers change the order of records, and a commit can pass one that is not finished. A crash then
        skips it.
    .fsync-cost = Every append then waits for an fsync, which limits the throughput.
    .fewer-copies = An acknowledged record may then have fewer copies.
    .less-work = The producers then get less done in the same time.
    .slow-catch-up = A broker that copies its replicas then needs longer to catch up.
    .single-copy = Records that only one broker has are then acknowledged, and can be lost.
    .unclean-loss = An unclean election loses every acknowledged record that the new leader lacks.
    .wait-for-isr = With more data, wait until no partition is under-replicated.
    .slower-roll = The roll then takes longer.
    .no-fencing = Two instances of one job then no longer fence each other, so each must have its own work.
    .short-failures = A longer failure still uses up all deliveries.
    .group-pauses = The group reads nothing in between.
    .needs-restart = Kafka does not use a failed log directory again before a restart.
    .at-least-once = Delivery stays at least once: a crash before a commit still repeats records.
    .mirror-polls = The mirror then asks both clusters for offsets more often.
    .more-syncs = The mirror then writes more offset syncs.
    .mirror-waits = An open transaction on the source then holds up the mirror.
    .target-transactions = Consumers of the target then need read_committed.

## Two clusters

mirror-harm = {$harm ->
   *[mirror-missing] Cluster {$target} lacks {$amount} of {$written} written records
    [lost] {$of_source ->
        [null] {$amount} of {$written} written records
       *[other] {$amount} of {$of_source} records written to {$source}
        } {were} lost at the failover to {$target}
    [skipped] Groups skipped {records} at the failover to {$target}
    [reprocessed] Groups reprocessed {records} after the failover to {$target}
    [unprocessed] Groups did not reach {records} on {$target}
    [failed] {records} got no acknowledgement, and did not reach {$target}
    [rto] Groups could read from {$target} after {DURATION($amount)}
    [mirror-duplicated] The mirror wrote {records} to {$target} twice
    [mirror-aborted] Cluster {$target} has {records} that the source aborted
    [mirror-extra] Cluster {$target} has {records} that the source lost
    }{$variant ->
    [null] {""}
   *[other] {" "}with {$variant}
    }.
mirror = {$act ->
    [placed] The mirror continued {$partition} from its saved offset {$offset}{$at}
    [copied] The mirror copied offset {$offset} of {$partition} to offset {$to} on the target{$at}
    [translated] The mirror {$to ->
        [null] could not translate offset {$offset} of group {$group} in {$partition}
       *[other] translated offset {$offset} of group {$group} in {$partition} to {$to}
        }{$at}
    [synced] The mirror committed offset {$to} of {$partition} for group {$group}{$at}
    [failed] The mirror's task failed with {$error}{$at}
    [target-lost] A check{$at} found that the target had lost committed records of {$partition}
   *[held] The final read of the target returned offset {$to} of {$partition}{$at}
    }.

# The first decision in which Kafka and the model differ.
confirm-on-kafka = Confirm it on Apache Kafka:
on-software = on {$name}
model = Model
why-on-model = Why, on the model
numbers-of-model = Kafka does not show the events that would explain its own run.
row-model = the model has {$is_constant ->
    [true] {$low}
   *[other] {$low} to {$high}
    }
agreement = {$result ->
    [agrees] The model agrees on {$seeds} seeds, with the same decisions.
    [same-outcome] The model has the same outcome on {$seeds} seeds, with other decisions.
   *[differs] The model differs in {$text}, on {$seeds} seeds.{$is_certain ->
        [true] {""}
       *[other] {" "}That may be chance, which --seeds {$amount} would show.
        }
    }
divergence = The decisions of seed {$seed} first diverge in {$name}. Kafka {$on_kafka}.
    The model {$on_model}.
divergence-next = had {$text} from {$at_ms} on
divergence-kept = still had {$text} at the end
divergence-absent = no assignment
divergence-partition = {$leader ->
    [null] no leader
   *[other] leader {$leader}
    }, ISR {$isr} and ELR {$elr}
divergence-group = the partitions assigned to {$members}
