# The English words of verdicts, tables, charts and pages. `en.ftl` describes the conventions.
# GROUPED prints a number with commas.

## Separators and names

comma = ,{" "}
semicolon = ;{" "}
colon = :{" "}
and = {" "}and{" "}
comma-and = , and{" "}
together-with = {" "}with{" "}
seed-number = seed {$seed}
seed-range = {$first} to {$last}
in-seconds = {$amount} s
in-milliseconds = {$amount} ms
untitled-explanation = {$name}
all-clients = all clients
affiliation = {$kind ->
    [group] group
   *[topic] topic
    } {$name}
run-name = {$variant ->
    [null] {""}
   *[other] {$variant},{" "}
    }{seed-number}
counted-records = {GROUPED($amount)} {$amount ->
    [1] record
   *[other] records
    }

## What a run assumes

assumed-disk = {$name} disks{$fsync ->
    [null] {""}
   *[other] , fsync {$fsync}
    }
assumed-writeback = writeback in {$age}{$bytes ->
    [null] {""}
   *[other] {" "}or at {$bytes} bytes
    }
assumed-links = {$has_others ->
    [true] most{" "}
   *[false] {""}
    }links {$latency}
assumed-own-disk = fsync {$fsync}, disks of {$megabytes} MB/s
assumed-no-writeback = no writeback
assumed-kraft = KRaft's rules and not ZooKeeper's
assumed-racks = {$time} more between racks
assumed-event-cost = {$time} per event
assumed-old-records = old records on disk
assumed-clients = client {$names}

## Expectations, and the problems of a run

check-obstacle = {$kind ->
    [nothing-sent] nothing was sent
    [nothing-acknowledged] no record was acknowledged
    [no-producer-waits] no producer waits for acknowledgements
    [no-group] no group reads these records
    [no-commit] a group has not committed what it processed, or is a share group
    [no-recovery] a group never continued on the target
    [unreadable] {$amount} {$amount ->
        [1] record
       *[other] records
        } could not be read
    [no-fault] it counts from the first `[[fault]]`, and none happened
    [backlog-outlasts-load] the producers stopped before the backlog was gone
    [faults-too-late] every fault began after all work had ended
    [never-ended] that time had not ended when the run did
    [group-not-done] group {$group} had not finished its work when the run ended
    [cut-short] the run ended a fault early, which may have shortened this time. Set `duration` to at least {$seconds}s
    [share-group-unseen] the checks on polls do not see share consumers
    [keys-may-move] keys may move here, because the producers share no hash or the partitions change (`reordered` shows the harm to a group)
    [not-calm] the scenario is not calm, or its run did not reach its end
    [client-hangs] a client hangs, so the run did not reach its end
   *[not-measured] nothing in this run shows it
    }
expectation-place = {$topic ->
    [null] {""}
   *[other] {" "}in topic {$topic}
    }{$group ->
    [null] {""}
   *[other] {" "}in group {$group}
    }{$cluster ->
    [null] {""}
   *[other] {" "}on the {$cluster}
    }
advice-on-unchecked = {$is_late ->
    [true] let a fault begin earlier, or send more records. Or{" "}
   *[false] {""}
    }{$variant ->
    [null] to leave this check out, remove it from [expect]
   *[other] to leave this variant out, select only others in [expect], as in "{$variant}" = {"{ … }"}
    }
problem-failed = expected {$claim}, but the run has {$found}
problem-unchecked = {$claim} was not checked, because {$reason}
problem-seeds = {$failed} of {$tried} seeds {$failed ->
    [1] does not pass, which is this one
   *[other] do not pass, and this is one of them
    }
problem-slow-links = this run has slow links ({$latency}){$is_on_copy ->
    [true] {" "}and a thinner load
   *[false] {""}
    }, as a busy or distant cluster has. There, {$slow_failed} of {$slow_tried} seeds fail, against {$failed} of {$tried} on the file's own links. {$file} has this run, without limits on waits. To check only your own links, set `latency` in [cluster]
problem-not-calm = the scenario is not calm: correct it, or remove `calm = true`
problem-panicked = panicked: {$message}
problem-unfinished = did not finish: {$waiting}
problem-defects = defects that were on and that the run reached: {$names}
problem-loss = lost, found {$amount}: {$ruling}
problem-unmatched = no line of {$name} fits `processed` and names a record that it had fetched from {$topic}
problem-unrepeatable = this seed went differently in a second run, so it may not replay. A command depends on something that is not simulated, such as the times of files
fault-refused = was refused: {$error}
fault-roll-unfinished = {$end ->
    [given-up] could not continue
   *[duration] did not finish within the scenario's `duration`
    }. After its last step at {$time}, it waited {$step ->
    [interval] for its interval before it stops {$name}
    [budget] for [tolerate] to allow the stop of {$name}
    [stop] for {$name} to stop
    [start] to start {$name}
    [sync] for {$name} to be back in sync
   *[partitions] for {$name} to get its partitions
    }
fault-not-tolerated = exceeded [tolerate], and never began
fault-without-effect = never took effect
problem-of-fault = fault {$number} ({$what}{$line ->
    [0] {""}
   *[other] , line {$line}
    }) {$problem}
postponed-faults = {$numbers_count ->
    [1] fault
   *[other] faults
    } {$numbers} had to wait for [tolerate] until {$times}
fault-cut-short = `duration` ended fault {$number} after {$lasted_ms} of its {$for_ms}
late-faults = {$numbers_count ->
    [1] fault
   *[other] faults
    } {$numbers} began after all work had ended at {$time}

## Changes that are more than a setting

change-one-at-a-time = one machine at a time, {$gap} apart
change-await-recovery = let each machine recover before the next one stops (no interval)
change-in-fault = {$key}={$value} in fault {$fault}
change-for-groups = {$change} for group {$groups}
change-for-topics = {$change} for {$topics}
change-spread-replicas = move replicas of {$topics}, so that each is in another rack
change-spread-members = spread the members of {$groups} over the racks {$racks}
change-split-group = give the members of {$group} that read {$topics} a group of their own
change-reassign = first move the replicas of {$topics} away from {$numbers_count ->
    [1] broker
   *[other] brokers
    } {$numbers}
change-stop-broker = stop broker {$broker} while it is unhealthy
change-own-ids = a transactional.id for each producer
change-restart = restart broker-{$broker} when fault {$fault} has ended
change-stop-members = stop the old members of {$group} before the new ones start
change-on-target = {$key}={$value} on the target

## Who applies a change

step-owner = {$kind ->
    [operator] the operator
    [controllers] controllers
    [brokers] brokers
    [features] the features of the cluster
    [server-files] the files of brokers and controllers, with a restart
    [controller-files] the controllers' files, with a restart
    [broker-files] the brokers' files, with a restart
    [cluster-default] the cluster-wide default
    [topic] topic {$name}
    [group-on-brokers] group {$name}, on the brokers
    [producers] producers of {$topic} ({$library})
    [group] group {$name} ({$library})
    [producer-of-group] the producer of group {$name} ({$library})
    [consumers] consumers of {$topic} ({$library})
    [mirror] MirrorMaker
   *[target-brokers] the cluster-wide default of the target
    }
step-with-owner = {$change} for {$owner}
step-removal = remove {$name}
step-before = was {$value}
step-limits = for {$limits}
step-precaution = as a precaution
all-steps = all of these
comparison =
    .title = Before and after
    .owner = Who
    .change = Change
    .was = Was
    .limits = For
    .metric = Expectation
    .before = Before
    .after = After
    .lines = How to apply it
    .without-lines = The table above has further changes, which no single line makes.
    .markdown = In Markdown for a change request, with the price and what still fails
comparison-seed = Both runs have seed {$seed}.

## Tables

heading =
    .variant = variant
    .expect = expect
    .written = written
    .lost = lost
    .missing = missing
    .skipped = skipped
    .reprocessed = reprocessed
    .rpo = RPO
    .rto = RTO
    .happened = happened in
    .chance = chance (95 % sure)
    .least = least
    .median = median
    .most = most
expectations-cell =
    .none = none
    .met = met
    .unchecked = unchecked
    .failed = failed
table-legend = Records: lost = acknowledged or sent with acks=0, and destroyed although nobody deleted them; skipped = by a consumer group; duplicated = in the log twice; failed = rejected or unconfirmed. Times: write-outage = waits above 1 s, worst partition; stall = of a group with records waiting; latency = p99 of sends. n/a = not measured in this run.
mirror-legend = lost, missing = written, and not on the target; skipped, reprocessed = by a group that failed over; RPO = age of the oldest such record; RTO = from the source's end of service until groups could read. All other metrics, the charts and the player show only the source.
not-measured = n/a
row-of-run = this run
row-of-topics = all topics
row-in-topic = {$name} in {$topic}
row-of-failures = the run failed
share-of-runs = {$hits} of {$runs} runs
share-interval = {$low} to {$high} %
remark-source = on the source: {$harm}
remark-metric = {$value} {$name}
remark-rebalances = {$time} in rebalances
remark-lag = committed lag up to {$lag}
remark-markers = all is processed, and the last lag is only markers of transactions
remark-idle = no partition for {$names}
remark-unjoined = still waiting to join at the end: {$names}
remark-unchecked = not checked: {$names}
remark-topics = and {$amount} more topics: {$losing} with lost records, {$harmed} with any harm

## Pages

ruling-after = {$ruling}{$event ->
    [null] {""}
   *[other] , after event {$event} of the trace
    }.
further-ruling = {" "}Also{" "}
expectation-met = is met
expectation-failed = failed
expectation-unchecked = was not checked, because {$reason}
ruling-with-expectation = the expectation {$expected} {$result}; {$ruling}
fault-never = never
fault-period = {$start} to {$end}
origin-scenario = the scenario {$name}
origin-lessons = {$amount} shipped lessons
origin-playground = the scenario and the seed in the URL of this page
origin-no-file = no file, so every setting is assumed

## Marks of homework

mark-not-toml = line {$line} is not TOML: {$message}
mark-added = `{$key}` may not be added
mark-removed = `{$key}` may not be removed
mark-changed = `{$key}` must stay {$value}
mark-not-offered = `{$key}` must be one of {$values}
mark-failed = {run-name}: {$problems}
mark-no-task = the teacher's file cannot be read

## Charts

chart-scenario = {$name}{$has_mirror ->
    [true] , only the source
   *[false] {""}
    }
chart-enlarge = Tap the chart to enlarge it.
chart-strips-title = Each setting shortens the time in which a power loss loses orders
chart-strips-subtitle = A bar is the number of orders that are lost if broker 1 loses power at that moment. These are {$runs} runs with Kafka's default timeouts.
chart-strips-count = moments that lose
chart-first-rows = These are the first {$shown} of {$all} rows.
chart-run = {$scenario}, {$variant}, seed {$seed}
chart-subtitle = {$name}, {$seeds}. Assumed: {$assumed}.
chart-same-seeds = {GROUPED($runs)} runs with the same seeds in every row
chart-nothing-lost = No record is lost.
chart-nothing-sent = No record was sent.
chart-lost-in-runs = Records are lost in {$hits} of {$runs} runs.
chart-all-lost = Every variant lost records, up to {GROUPED($most)}.
chart-only-kept = Only {$settings} kept every record.
chart-only-lost = Only {$settings} lost records.
chart-some-lost = {$losing} of {$all} variants lost records.
chart-no-pause = Writes never stopped for more than 1 s.
bar-of-sent = {GROUPED($most)} of {GROUPED($sent)} sent
bar-mostly-none = mostly none, at most {$most}
bar-pauses = {$median}, at most {$most}
chart-sample = {$sample}
chart-dot = one {chart-sample}; the bar is the median
bar-never = none in {GROUPED($runs)} {chart-sample}s
bar-sometimes = up to {GROUPED($most)}, in {$hits} of {$runs} {chart-sample}s{$interval ->
    [null] {""}
   *[other] {" "}({$interval})
    }
chart-unfinished = {GROUPED($runs)} {$runs ->
    [1] run
   *[other] runs
    } did not finish.
chart-lost = {GROUPED($lost)} of {counted-records} {$lost ->
    [1] is
   *[other] are
    } lost.
chart-harm = {$varies ->
    [true] Up to{" "}
   *[false] {""}
    }{counted-records} {$harm ->
    [unreadable] could not be read
    [failed] failed
   *[other] {$amount ->
        [1] was
       *[other] were
        } {$harm ->
        [skipped] skipped by consumers
        [deleted] deleted on purpose
       *[other] {$harm}
        }
    }{$settings ->
    [null] {""}
   *[other] , only with {$settings}
    }.
chart-pause = Writes stopped for {$varies ->
    [true] up to{" "}
   *[false] {""}
    }{$time}.
panel =
    .lost = Records lost
    .unreadable = Records unreadable
    .skipped = Records skipped
    .duplicated = Records duplicated
    .failed = Sends that failed
    .reprocessed = Records reprocessed
    .deleted = Records deleted
    .pauses = Time without writes
chart =
    .lost = acknowledged, then lost
    .missing = sent with acks=0, and missing
    .other-harm = other harm
    .pauses = pauses of more than 1 s, in the worst partition
    .unfinished = did not finish
    .none = none
    .unsent = nothing was sent
    .no-wait = not known: acks=0 never waits

## The chart of an incident

why-not = Not with {$variant}: {$name}
why-not-text = This failure mode occurs with {$leading}, but not in this run.
view-unchanged = As it is
view-changed = {$variant ->
    [null] With
   *[other] {$variant} with
    } {$kind ->
    [fix] the fix
   *[other] the change
    }
incident-chart = The incident in {$run}
incident-cluster = {$has_mirror ->
    [true] The source cluster:{" "}
   *[false] {""}
    }{$brokers ->
    [1] 1 broker
   *[other] {$brokers} brokers
    }{$zones ->
    [0] {""}
    [1] {" "}in 1 zone
   *[other] {" "}in {$zones} zones
    }, {$partitions ->
    [null] {""}
    [1] 1 partition,{" "}
   *[other] {GROUPED($partitions)} partitions,{" "}
    }{counted-records}
incident-first-faults = the first {$shown} of {$all}
incident-value = {$value} ({$times}){$limit ->
    [null] {""}
   *[other] , expected {$limit}
    }
incident-records = {counted-records}{$all ->
    [null] {""}
   *[other] {" "}of {$all}
    } ({$times})
incident-records-without-time = {counted-records}, at no known time
incident-member-end = {$member} {$has_closed ->
    [true] closed
   *[false] crashed
    } at {$time}{$back ->
    [null] {""}
   *[other] , back at {$back}
    }
incident-more = and {$amount} more
incident-peak = ▲ up to {$value}
incident-zone = zone {$name}
incident-servers = {$amount} {$amount ->
    [1] server
   *[other] servers
    }
incident-down = {$amount} down
incident-replicas = {$amount ->
    [0] leads none
   *[other] leads {GROUPED($amount)}
    }{$behind ->
    [0] {""}
   *[other] , {GROUPED($behind)} out of sync
    }
incident-panel =
    .faults = Faults
    .write-outage = Write outage
    .stall = Longest stall
    .read-delay = Longest wait of a reader
    .commit-outage = Longest time without a commit
    .processing-delay = Processing delay
    .member-ends = Members that ended
    .lost = Lost
    .skipped = Skipped
    .duplicated = Written twice
    .reprocessed = Processed twice
    .servers = Servers
    .out-of-sync = yellow: out of sync
    .down = Down
    .active = active controller
    .sent = Sent records/s
    .acked = Acknowledged records/s
    .messages-in = nearest: MessagesInPerSec
    .latency = Latency, p99
    .when-acked = at the time of the acknowledgement
    .under-replicated = Under-replicated partitions
    .under-replicated-metric = nearest: UnderReplicatedPartitions
    .offline = Offline partitions
    .committed-lag = Total consumer lag
    .under-min-isr = Partitions below min ISR
    .all-partitions = waiting records of all partitions
    .disk = Used space, kB

incident-lag = Lag of {$group}

## The table of topics and groups

parts =
    .name = {""}
    .topic = topic
    .group = group
    .losses = Losses
    .wait = Longest wait
    .lag = Peak lag of a partition
    .recovery = Recovery
parts-rest = {$amount} more are in report.json.

## The chart of an assessment

assess-grid-min-isr = min ISR{" "}
assess-grid-subtitle = Simulated: {$cluster}{$left_out ->
    [0] {""}
   *[other] {" "}The {$left_out} safest classes are left out.
    }
assess-grid-word =
    .safe = safe
    .stops = stops
    .loses = loses
assess-grid-meaning =
    .safe = at most a failover
    .stops = writes wait until the incident ends
    .loses = acknowledged records are lost
