# The failure modes of `mode/`. A message is the name of its mode. `seen` says what happened in one run, `rule` what
# should have protected the record and why it did not, and `fix` what to do about it.
# An attribute between `rule` and `fix` is the rule for an explanation that shows one of its alternatives.
# A slot such as `$elected-leader` is a field of a verified statement in the explanation: its kind, and then the field's name.
# Of several attributes that begin with `seen`, the first one counts whose slots the explanation has.
# If the explanation lacks a slot, or the mode has no `seen`, the explanation's own causes take its place.

## Lost records

mode-exit-without-flush = exit without flush
    .seen = The program on {$send-ended-machine} ended while record {$send-ended-record} had no acknowledgement yet.
    .rule = send() only puts a record into a buffer, and the buffer ends with its process.
    .fix = Call flush() or close() before the program ends.

mode-send-error-ignored = send error ignored
    .seen = The send of record {$send-ended-record} ended with {$send-ended-error}, and the application on
        {$send-ended-machine} continued.
    .rule = send() reports an error only through its callback or its future.
    .fix = Check the result of every send.

mode-fire-and-forget = fire and forget
    .seen = With {$settings}, {$send-ended-machine} treated record {$send-ended-record} as written as soon as it had
        sent it, but the record was never committed.
    .rule = A producer that waits for no response cannot notice a failure, so it never retries.
    .fix = Use acks=all.

mode-acknowledged-before-replication = acknowledged before replication
    .seen = With {$settings}, {$appended-machine} acknowledged {$offsets} of {$partition} after writing only to its
        own log. Broker {$elected-leader} had not fetched that far when it became leader.
    .rule = Only acks=all waits for the in-sync followers.
    .fix = Use acks=all.

mode-unclean-election = unclean election
    .seen = Broker {$elected-leader} became leader of {$partition} without {$offsets}, while other replicas
        ({$held-holders}) still had {them}.
    .rule = An unclean election takes a replica from outside the ISR, and the others then truncate their logs to match
        it.
    .fix = Forbid unclean elections, and accept that the partition waits for an in-sync replica.

mode-last-replica-standing = last replica standing
    .seen = {$copy-lost-machine} lost its unflushed copy of {$offsets} in a power loss, and then led {$partition}.
        Other replicas ({$held-holders}) still had {them}, and had to truncate.
    .rule = The controller trusts the last replica of the ISR, although a power loss may have shortened its log
        (KIP-966).
    .fix = Use eligible leader replicas with min.insync.replicas=2.

mode-disk-lost-its-data = disk lost its data
    .seen = {$copy-lost-machine} restarted without {$offsets} of {$partition}, because its disk no longer had {them}. No
        replica that could lead had another copy.
    .rule = Kafka relies on a disk to keep what was written to it, and only a replica on another disk can replace it.
    .fix = Keep the logs on durable, independent disks, and replace one broker at a time.

mode-empty-broker-elected = empty broker elected
    .seen = Broker {$elected-leader} returned with an empty disk, and became leader of {$partition}. Other replicas
        ({$held-holders}) still had {$offsets}, and had to truncate.
    .rule = The controller never compares logs. It elects the last leader if it cannot vouch for another replica,
        for example because the others have crashed (KIP-966).
    .fix = While a partition has no leader, elect an intact replica before a broker with an empty disk returns.

mode-cluster-metadata-lost = cluster metadata lost
    .rule = The metadata needs the disks of a majority of the controllers. With empty disks they know no topic, so
        brokers stop serving their logs or delete them.
    .fix = Run three controllers, each with its own durable disk.

mode-only-one-copy = only one copy
    .seen = The ISR of {$partition} was {$isr-isr}, so {$appended-machine} committed {$offsets} alone. It then lost
        power before it had flushed {them}.
    .rule = Kafka commits a record once the in-sync replicas have it in memory. That can be one broker, unless there
        are more replicas and min.insync.replicas demands two.
    .fix = Use three replicas, acks=all and min.insync.replicas=2.

mode-only-in-page-caches = only in page caches
    .seen = Several brokers had {$offsets} of {$partition}, but only in memory. All of them lost power before they had
        flushed.
    .rule = Kafka acknowledges without an fsync, and relies on replicas that do not fail together.
    .fix = Spread the replicas over independent power supplies, or flush every record.

mode-corrupt-record = corrupt record
    .seen = {$read-failed-machine} could not read on in {$partition}: {$read-failed-error}.
    .rule = A consumer stops at a batch that is damaged on the leader's disk, and Kafka does not repair it from a
        replica.
    .fix = Move the leadership to a replica with an intact copy, or seek past the batch.

## Deleted and skipped records

mode-deleted-by-retention = deleted by retention
    .seen = With {$settings}, {$log-start-moved-machine} deleted {$partition} below offset {$log-start-moved-offset}.
    .rule = Retention goes by age and size, and never waits for a consumer.
    .fix = Keep records for longer than a consumer can be behind.

mode-old-timestamps = deleted for its old timestamp
    .seen = With {$settings}, the records of {$partition} were already too old when they arrived, and
        {$log-start-moved-machine} deleted them.
    .rule = Retention goes by the timestamps in the records, and not by the time of their arrival.
    .fix = Let the broker set the timestamps, or keep records for longer.

mode-deleted-by-operator = deleted by an operator
    .rule = A deletion does not wait for consumers.
    .fix = Delete records or a topic only when every group has read them.

mode-compacted-before-read = compacted before it was read
    .rule = Compaction keeps only the last value of a key, and a tombstone only for delete.retention.ms.
    .fix = Keep tombstones for longer than a consumer can be behind.

mode-commit-before-processing = commit before processing
    .seen = {$committed-machine} committed offset {$committed-offset} of {$partition} before it had processed
        {$offsets}, and then never did.
    .rule = A group resumes from its committed offset, so nobody gets earlier records again. They are still in the
        log.
    .by-workers = Each of several workers commits the position after its own record, so a fast one commits past the
        unfinished records of the others. The group resumes from that offset. The skipped records are still in the log.
    .automatic = That commit was automatic, so it covered records whose processing had not ended. The group resumes from
        that offset. The skipped records are still in the log.
    .fix = Commit an offset only when all records below it are processed.

mode-started-at-latest = started at the latest offset
    .seen = {$placed-machine} found no committed offset for {$partition}, and began at its end, offset
        {$placed-offset}.
    .rule = With auto.offset.reset=latest, which is the default, a group never reads what was written before its first
        position.
    .fix = Use auto.offset.reset=earliest.

mode-committed-offset-gone = committed offset gone
    .seen = The group had committed offset {$committed-offset} of {$partition}, but {$placed-machine} no longer found
        that commit, and began at offset {$placed-offset}.
    .rule = Committed offsets are records in __consumer_offsets. They can expire, and can be lost like any record.
    .expired = The coordinator had removed the commit after offsets.retention.minutes.
    .one-in-sync = Commits are records in __consumer_offsets, which has the brokers' min.insync.replicas and not that of
        your topic. That allowed one broker to store this commit alone.
    .one-replica = Commits are records in __consumer_offsets, which has only one replica here, however many your topic
        has.
    .fix = Keep offsets for longer than a group can be away, and on three replicas.

mode-commit-overwritten = commit overwritten by a lower one
    .seen = A commit of offset {$commit-removed-lower} replaced the commit {$commit-removed-offset} of {$partition}, so
        {$placed-machine} went back to offset {$placed-offset}.
    .rule = The coordinator keeps the commit that arrives last, and not the highest. The first copy of a retried
        commit can arrive after newer ones.
    .fix = Make processing idempotent. A request.timeout.ms above the longest delay avoids such copies.

mode-handler-gave-up = the handler skipped it
    .seen = {$processing-failed-machine} could not process offset {$processing-failed-offset} of {$partition}, and
        moved on after attempt {$processing-failed-attempt}.
    .rule = Kafka does not know whether processing worked, so it does not deliver such a record again.
    .fix = Retry for as long as the cause can last, and read the dead letter topic.

mode-log-replaced = log replaced under its reader
    .rule = A reader keeps only an offset. After a truncation, other records get offsets that it has already passed.
    .fix = Prevent the loss of committed records.

mode-offsets-moved = offsets moved by hand
    .rule = A group continues wherever a reset or a seek() puts it, and Kafka does not check what lies in between.
    .fix = Compare the new offset with what the group has processed before you move it.

mode-reset-jumped = an offset reset jumped over it
    .seen = Offset {$position-reset-from} of {$partition} was no longer valid, so {$position-reset-machine} moved to
        offset {$position-reset-to}. The records in between were not all deleted.
    .rule = After OFFSET_OUT_OF_RANGE, a consumer jumps to the end or the start of the log, as auto.offset.reset says.
    .fix = Use auto.offset.reset=earliest, and keep records for longer.

## Duplicated, reprocessed and reordered records

mode-retry-without-idempotence = retry without idempotence
    .seen = {$retried-machine} got {$retried-error} for record {$retried-record} and retried, although a leader
        appended the first attempt too.
    .rule = A producer cannot tell a lost request from a lost response. Only with idempotence does the leader
        recognize the retry.
    .fix = Enable idempotence.

mode-application-sent-again = the application sent it again
    .rule = Idempotence covers only the producer's own retries. A second send() is a new record, also after a restart.
    .fix = Let the producer retry by itself, use transactions, or remove duplicates by a key.

mode-producer-state-lost = producer state lost
    .rule = Idempotence works only while the leader remembers the producer. After producer.id.expiration.ms, or without
        its records, a retry looks new.
    .fix = Keep producer ids for longer than a send can last, and prevent the loss of committed records.

mode-aborted-records-read = aborted records read
    .rule = The records of an aborted transaction stay in the log. Only a reader with isolation.level=read_committed
        skips them.
    .fix = Read with isolation.level=read_committed. A share group takes share.isolation.level.

mode-evicted-while-processing = evicted while processing
    .seen = {$poll-overdue-machine} did not poll again within {$settings}, so it lost its partitions.
    .rule = Work that was not yet committed, if any, may be repeated. Heartbeats do not help, because this limit is on
        the time between polls.
    .fix = Poll fewer records, or allow more time between polls.

mode-session-expired = the session of a live member expired
    .seen-paused = The process of {$held-up-from} stood still, so the coordinator heard no heartbeat for a whole
        session, and removed it.
    .seen = The coordinator heard no heartbeat from {$rebalanced-client} for a whole session, and removed it while it
        was still running.
    .rule = A removed member cannot commit, so the next owner repeats its work. Some clients send no heartbeat while
        they process a record.
    .of-wait = Until then nobody else gets its partitions.
    .fix = Against repeated work, make session.timeout.ms longer than any pause between heartbeats. Against a wait,
        make it shorter.

mode-processed-not-committed = processed but not committed
    .seen = {$member-ended-machine} ended after it had processed {$offsets} of {$partition}, and before it had
        committed that. {$placed-machine} resumed from offset {$placed-offset}.
    .rule = Processing and committing are two steps, so delivery is at least once unless both are in one transaction.
    .fix = Make the processing idempotent, or commit in the transaction of its output.

mode-rebalance-before-commit = a rebalance came before the commit
    .seen = A rebalance took {$partition} from its owner before {$offsets} had a successful commit. {$placed-machine}
        resumed from offset {$placed-offset}.
    .rule = After a rebalance, the owner of a partition starts from the committed offset.
    .fix = Commit when partitions are revoked, and make the processing idempotent.

mode-retry-overtaken = retry overtaken
    .seen = {$retried-machine} retried record {$retried-record} after {$retried-error}, and a later batch reached the
        log first.
    .rule = With several requests in flight, only the sequence numbers of an idempotent producer keep them in order.
    .each-alone = kafkajs retries each send by itself, so later sends pass it, even with one request in flight.
    .fix = Enable idempotence. With kafkajs that does not help, so await each send before the next.

mode-sequence-reused = sequence number used twice
    .rule = When an attempt fails, kafkajs gives its sequence number to the next send, and the retry gets a new one.
        So a leader may drop that send as a duplicate, and append the retry late or twice.
    .fix = Await each send before the next, or write with another client.

mode-key-in-several-partitions = key in several partitions
    .rule = Kafka keeps the order only within a partition. A key moves when the number of partitions changes, or when
        producers hash it differently.
    .fix = Give all producers the same partitioner, and let consumers catch up before you add partitions.

mode-partition-count-changed = partition count changed
    .rule = A key's partition is its hash modulo the number of partitions. When that number changes, newer records can
        overtake those in the key's old partition.
    .fix = Create enough partitions at the start, or stop the producers and let consumers catch up before you add more.

mode-no-order-across-partitions = no order across partitions
    .rule = Kafka keeps the order only within a partition, and records without a common key go to different ones.
    .fix = Give the same key to records whose order matters.

mode-processed-out-of-order = processed out of order
    .rule = The log had the records in order. Several workers, or a retry topic, let a later record finish first.
    .by-workers = The log had the records in order. With several workers, a later record can finish first.
    .by-retry-topic = The log had the records in order. While one waits in a retry topic, later records finish first.
    .fix = Process the records of one key one after another.

## Failed sends

mode-record-too-large = record too large
    .seen = Record {$send-ended-record} of {$send-ended-machine} was rejected with {$send-ended-error}, because of
        {$settings}.
    .rule = The producer, the topic and the segment each have a limit of their own, and no retry makes a record
        smaller.
    .fix = Raise every limit on the way, or send smaller records.

mode-invalid-record = invalid record
    .seen = The leader of {$partition} rejected record {$send-ended-record} of {$send-ended-machine} with
        {$send-ended-error}.
    .rule = A leader rejects a timestamp that is too far from its own clock, and a record without a key in a compacted
        topic.
    .fix = Correct the clock or the record.

mode-request-rejected = requests rejected
    .seen = Brokers rejected the requests of {$message-hit-from} with {$message-hit-name}.
    .rule = No request gets through while the brokers return that error.
    .fix = Remove the reason for that error, such as a missing permission or expired credentials. An application must
        check the result of each send and of each commit.

mode-producer-gave-up = the producer stopped trying
    .rule = A producer fails a send when its retries or its time are used up.
    .by-retries = The producer failed the send because its retries were used up.
    .by-time = The producer failed the send because its time was used up.
    .fix = Let the producer try for longer than an outage lasts.

mode-first-batch-overtaken = batch overtaken despite idempotence
    .seen = {$attempted-machine} sent record {$attempted-record} to broker {$attempted-broker}, but {$appended-machine}
        appended the later record {$appended-record} first.
    .rule = A leader accepts any sequence number from a producer that is new to the partition, or that it has
        forgotten. It then rejects the earlier batch with OUT_OF_ORDER_SEQUENCE_NUMBER, and the producer may retry
        until the batch expires.
    .fix = Set max.in.flight.requests.per.connection=1, so that no batch can overtake another.

mode-transaction-ended-by-others = transaction ended by others
    .seen = {$id-taken-client} started with the same transactional.id, {$id-taken-id}, which is global in a cluster.
    .rule = A transaction is aborted when it times out, when another producer takes its transactional.id, or when its
        member has left the group.
    .by-time = The coordinator aborts a transaction that is still open after transaction.timeout.ms.
    .by-successor = The coordinator aborts a transaction when another producer takes its transactional.id.
    .by-group = A transaction cannot commit offsets once its member has left the group.
    .fix = Give each producer its own id, and a timeout above its longest transaction.

mode-work-outlasts-transaction = the work outlasts its transaction
    .seen = A member was still working on its poll when the transaction of {$transaction-decided-id} timed out
        ({$settings}).
    .rule = The coordinator then aborts the output, and fences the producer. The offsets are never committed, so the
        member gets the same records again.
    .fix = Allow a transaction more time than the work on one poll takes, or poll fewer records.

mode-exit-within-transaction = exit within a transaction
    .seen = The program on {$send-ended-machine} ended before it had committed the transaction with record
        {$send-ended-record}.
    .rule = The coordinator aborts such a transaction at its timeout, or when its producer starts again.
    .fix = Commit or abort before the program ends, and send those records again after a crash.

## Outages of partitions and clients

mode-transaction-still-completing = previous transaction still completing
    .rule = A producer's next transaction begins only when every partition of the previous one has its marker.
    .fix = Use fewer and larger transactions. If it never ends, find the marker that is not written.

mode-disk-full = disk full
    .seen-topic = The disk of {$log-dir-failed-machine} ran out of space, and {$partition} needed its replica. Topic
        {$log-dir-failed-topic} held the most there, {GROUPED($log-dir-failed-kilobytes)} kB. Retention had kept its
        oldest segment, because {$log-dir-failed-kept ->
            [compacted] its cleanup.policy lacks delete
            [unlimited] retention.ms and retention.bytes are both -1
            [future] its records have timestamps in the future, from which retention.ms counts
            [large-segment] the partition exceeded retention.bytes by less than that whole segment
            [unchecked] it had become due only since the last check
           *[within-limits] the partition was still within retention.ms and retention.bytes
        }.
    .seen = The disk of {$log-dir-failed-machine} ran out of space, and {$partition} needed its replica.
    .rule = Kafka does not use a full log directory again before a restart, and a broker without another one halts.
        Retention goes by each partition, and never by free space.
    .before-retention = Retention had not run yet, because a broker first waits for log.initial.task.delay.ms. Kafka
        does not use a full log directory again before a restart.
    .fix = Free space and start the broker. Choose retention.bytes so that all of its partitions together fit.

mode-disk-failed = disk failed
    .seen = A log directory of {$log-dir-failed-machine} failed, and {$partition} needed its replica.
    .rule = Kafka does not use a failed log directory again before a restart.
    .fix = Repair the disk, and restart the broker.

mode-no-controller = no controller
    .rule = Only the active controller can replace a leader or shrink an ISR, and it needs a majority of its quorum.
    .fix = Run three controllers, and keep two of them up.

mode-offline-partition = offline partition
    .seen = {$stopped-machine} was down, and no other replica could lead {$partition} (replicas
        {$leaderless-replicas}).
    .rule = Only a replica that was in sync may take over, so the partition waits until one returns.
    .fix = Use three replicas, and stop only one broker at a time.

mode-leader-failover = leader failover
    .seen = Broker {$decided-broker} led {$partition} and had stopped responding. The controller waited for
        {$settings} before it elected broker {$elected-leader}.
    .rule = Only a controlled shutdown hands over the leadership at once.
    .fix = Stop brokers cleanly, or shorten their session.

mode-below-min-isr = below min.insync.replicas
    .seen = The ISR of {$isr-partition} was {$isr-isr}, which is too small for {$settings}.
    .rule = A leader with too small an ISR rejects acks=all. Since Kafka 3.7, consumers also get no new records,
        whatever acks is.
    .fix = Keep min.insync.replicas below the number of replicas, and wait for the ISR between restarts.

mode-waiting-for-follower = waiting for a follower
    .seen = The leader, {$lagging-machine}, had appended offset {$lagging-offset} of {$lagging-partition}, and waited
        for broker {$lagging-follower} to fetch it and to confirm that.
    .rule = A record is committed only when every replica in the ISR has it, however low min.insync.replicas is.
    .fix = Repair the follower, or let it leave the ISR sooner.

mode-slow-leader = slow leader
    .seen-traffic = The disk of {$traffic-from}, the leader of {$partition}, delayed its requests by up to
        {$held-up-longest_ms}.
    .seen = The process or the disk of {$held-up-from}, the leader of {$partition}, stood still for up to
        {$held-up-longest_ms} at a time.
    .rule = A leader keeps its partitions until its session expires, however slow it is.
    .by-traffic = Reads of old records share the disk with new writes, and only a throttle below its speed leaves room.
    .fix = Repair that broker. With acks=all, moving its leaderships is not enough, because other leaders wait for it
        too.

mode-client-misses-leader = the client missed the leader
    .rule = The partition had a working leader, but a client gives up on another broker or an old address only after its
        own timeout.
    .of-fault = The partition had a working leader, but the client kept waiting for another broker.
    .fix = Shorten the client's timeouts, and let it return to its bootstrap servers.

mode-idle-connection-dropped = idle connection dropped
    .seen = {$idle-machine} had sent nothing to broker {$idle-broker} for {$idle-idle_ms}, and the network had
        silently dropped that connection.
    .rule = A client notices a dead connection only when its request times out.
    .fix = Close idle connections before the network does.

mode-client-cut-off = client cut off
    .rule = The network lost or delayed the messages between the client and a broker that it needed.
    .fix = Repair the network. More replicas do not help a client that cannot reach them.

mode-producer-backlog = producer backlog
    .seen = Producers sent {$pace-sent} records to {$partition} between {$pace-from_ms} and {$pace-until_ms}, and only
        {$pace-done} got through. The leader kept responding, while the rest waited in the producer's own buffer.
    .rule = Time in the producer's buffer counts towards delivery.timeout.ms, so a larger buffer saves no records.
    .fix = Send no faster than the link and the brokers can take, or compress.

mode-saturated-link = saturated link
    .seen = The link from {$saturated-from} to {$saturated-to} carries {$saturated-bandwidth} B/s, and data queued
        there for up to {$saturated-longest_ms}.
    .rule = Every request and response on a full link waits behind the earlier ones.
    .fix = Add bandwidth, compress, or send less.

mode-topic-missing = the topic does not exist
    .rule = A client waits for the metadata of a topic until somebody creates it.
    .fix = Create the topic.

mode-client-paused = client paused
    .seen = The process of {$held-up-from} stood still for up to {$held-up-longest_ms} at a time.
    .rule = Kafka cannot help a client that does not run.
    .fix = Find the reason for the pause, such as garbage collection or a limit on the CPU.

mode-producer-crashed = the producer had crashed
    .rule = New records wait outside Kafka until the application runs again.
    .fix = Restart the application sooner, or run several instances of it.

mode-client-timer = the client's own timer
    .seen = {$waited-client} waited {$waited-total_ms} by its own choice, with {$settings}.
    .rule = Nothing was broken in that time.
    .fix = Shorten that setting.

## Stalls and lag of groups

mode-internal-topic-missing = internal topic missing
    .seen = {$topic-rejected-topic} could not be created, because {$settings} needs more brokers than the
        {$topic-rejected-brokers} that the cluster has.
    .rule = Without its internal topic, a group or a transaction has no coordinator, so clients wait forever.
    .fix = Lower that replication factor, or add brokers.

mode-no-coordinator = no coordinator
    .rule = A coordinator is the leader of one partition of an internal topic. Its clients wait while that partition
        does not work, however many replicas their own topic has.
    .fix = Give the internal topics three replicas. If they have three, stop brokers cleanly, or shorten
        broker.session.timeout.ms.

mode-coordinator-found-late = coordinator found late
    .rule = The coordinator was working again, but clients and other brokers find it only after a timeout or a backoff.
    .of-fault = The coordinator was working again, but the client kept waiting for its predecessor.
    .fix = Shorten the request timeout of the client that waited. A stage has both a consumer and a producer.

mode-record-blocks-partition = a record blocks its partition
    .seen = {$processing-failed-machine} could not process offset {$processing-failed-offset} of
        {$processing-failed-partition}, and did not move past it.
    .rule = A partition is read in order, so a retry or a restart meets the same record again.
    .fix = Move such a record to a dead letter topic.

mode-waiting-in-retry-topic = waiting in a retry topic
    .seen = {$processing-failed-machine} could not process offset {$processing-failed-offset} of
        {$processing-failed-partition}, and moved it to a retry topic.
    .rule = The group commits past such a record, so its lag does not show it. The record comes again until an attempt
        succeeds.
    .fix = Limit the attempts, and then move the record to a dead letter topic.

mode-dead-member = waiting for a dead member
    .seen = {$member-ended-machine} ended without leaving its group, and the coordinator waited for its session to
        expire ({$settings}).
    .rule = Until then nobody gets its partitions, and a rebalance that begins meanwhile stops the other members too.
    .fix = Call close() before the process ends (end=stop), let it return as a static member (static=true), or shorten
        session.timeout.ms.

mode-rebalance = rebalance
    .seen = {$waited-client} waited {$waited-total_ms} for its group to rebalance.
    .rule = A partition moves only when its owner has let it go, which happens in poll(). With the classic protocol,
        the whole group waits for its slowest member.
    .fix = Use shorter polls or static members. A classic group can also move to the consumer protocol (KIP-848).

mode-open-transaction = open transaction
    .seen = A transaction stayed open at offset {$transaction-open-offset} of {$partition}.
    .rule = A read_committed consumer stops at the first record of an open transaction, also for later records of
        other producers.
    .of-offsets = A member gets its group's committed offset only when no open transaction has one pending for that
        partition.
    .fix = End every transaction, and shorten transaction.timeout.ms.

mode-consumer-backlog = consumer backlog
    .seen = Between {$pace-from_ms} and {$pace-until_ms}, {$partition} got {$pace-sent} records, and group
        {$pace-group} processed {$pace-done}.
    .rule = One member reads a partition, and finishes the earlier records first. More members help only if other
        partitions take a share.
    .fix = Process faster, or spread the records over more partitions and members.

mode-consumer-not-running = the consumer was not reading
    .rule = Records wait while no member runs, or while the application has paused their partition.
    .paused = Records wait while the application has paused their partition.
    .no-member = Records wait while no member runs.
    .fix = Keep a member running, and resume what you pause.

mode-no-reset-policy = no valid position
    .seen = {$read-failed-machine} stopped reading: {$read-failed-error}.
    .rule = With auto.offset.reset=none, a consumer without a valid position gets an exception from every poll.
    .fix = Handle that exception with a seek(), or choose a reset policy.

mode-new-partition-unseen = new partition not seen yet
    .seen = No member owned the new partition {$partition} yet, with {$settings}.
    .rule = A group learns of a new partition only when it refreshes its metadata. By default, kafka-go does that only in a rebalance.
    .fix = Shorten metadata.max.age.ms, or restart the members. kafka-go needs WatchPartitionChanges.

## Share groups

mode-share-started-at-latest = a share group started at the latest offset
    .seen = {$placed-machine} found no stored start offset for {$partition}, and began at its end, offset
        {$placed-offset}.
    .rule = share.auto.offset.reset is latest by default. It belongs to the group, so no consumer setting changes it.
    .fix = Set share.auto.offset.reset=earliest for the group with kafka-configs, before its first member starts.

mode-share-start-not-stored = the start of a share group was not stored
    .rule = A leader stores the start offset only with the first change of a record. Until then, each load begins at
        the end again.
    .fix = Set share.auto.offset.reset=earliest for the group.

mode-accepted-before-processing = accepted before processing
    .rule = A share group never delivers an accepted record again, even if its member dies before the work is done.
    .fix = Accept a record only after its processing. With implicit acknowledgements, the next poll accepts it.

mode-delivered-again = records were delivered again
    .rule = Kafka delivers all records after the committed offset again, even if their work was begun or finished.
        The result is right only if that work can be repeated from any of its steps. A stale cache of the program
        would show the same events.
    .fix = Store each record's id in the same transaction as its effects, or send it with each call. Drop cached
        state when partitions are assigned.

mode-committed-without-work = committed without any work
    .rule = Between that fetch and the next owner's start, the program wrote no file, made no call and sent no
        record. The next owner began behind those records.
    .fix = Write what is still in memory before every commit, also on SIGTERM and when partitions are revoked.

mode-harmful-shutdown = its shutdown did the harm
    .rule = The result is right if the program is killed at that moment instead. The next owner begins at the last
        commit, even if the work on earlier records was not finished.
    .fix = After SIGTERM, finish and write the work that has begun, and commit exactly that.

mode-joined-during-work = an instance joined during the work
    .rule = The result is right if the input waits until all instances have joined. A new owner begins at the committed
        offset, and lacks what the old one had in memory. Its start can also disturb shared data.
    .fix = When partitions are revoked, finish and write their work, and commit exactly that. Load their state when they
        are assigned, and reset no shared data at the start.

mode-committed-after-failed-call = committed after a failed call
    .rule = After an error or a lost response, a call may or may not have taken effect. A commit is right only once
        it has taken effect exactly once.
    .fix = Check every response, and retry idempotently until the call succeeds. Commit only then.

mode-old-owner-not-fenced = an old owner was not fenced
    .rule = A stalled instance wakes with records in memory, although another one has taken its partitions. Kafka
        rejects its commits, but not its writes elsewhere.
    .fix = Let the store reject a stale write, for example by comparing the stored offset in the same transaction.

mode-concurrent-instances = two instances worked at once
    .rule = Kafka gives each partition one owner, but does not protect data that several partitions share.
    .fix = Lock shared rows or update them atomically, or partition the input by the key of that data.

mode-record-rejected = the application rejected it
    .rule = A share group never delivers a rejected record again. Only a dead letter topic can keep it.
    .fix = Release a record after a passing failure, or renew its lock and try again. Reject only records that can never
        succeed, and keep their dead letters.

mode-dead-letter-lost = a dead letter was not written
    .rule = A leader gives a record up even if it cannot write its dead letter. No client gets an error.
    .fix = Create the dead letter topic with errors.deadletterqueue.group.enable=true and three replicas, and protect it
        from deletion.

mode-deliveries-used-up = deliveries used up
    .rule = Every delivery counts, and the next one follows without a pause. After the last one, the group gives the
        record up.
    .fix = Set errors.deadletterqueue.topic.name, so that a topic keeps such records. During an outage, hold the records
        and renew their locks.

mode-poison-takes-neighbours = a poison record took its neighbours along
    .rule = A member that dies acknowledges nothing of its poll. So each record of that poll has used a delivery.
    .fix = Catch the error, and reject only the record that fails.

mode-lock-expired = the work outlasted its lock
    .rule = All records of a poll are locked at once. When the lock ends, they are delivered again, and a late
        acknowledgement fails.
    .fix = Renew the locks, or take fewer records with share.acquire.mode=record_limit.

mode-locks-forgotten = a leader forgot the locks
    .rule = Locks are only in the memory of the partition's leader. Its successor delivers every record whose
        acknowledgement is not stored.
    .fix = Make the processing idempotent.

mode-processed-not-acknowledged = processed but not acknowledged
    .rule = Processing and acknowledging are two steps, and share groups have no transactions. So delivery is at
        least once.
    .fix = Make the processing idempotent.

mode-no-order-in-share-group = no order in a share group
    .rule = Members of a share group work on one partition at once, and a record may come again after later ones.
    .fix = Use a consumer group if the order of records matters.

mode-share-state-unavailable = the state of a share group was unavailable
    .rule = A leader must load and store the state in __share_group_state. Without that, no acknowledgement takes
        effect.
    .fix = Give __share_group_state more replicas than its min.insync.replicas.

mode-share-backlog = backlog of a share group
    .rule = A member locks all records of its poll, which by default has whole batches whatever max.poll.records says.
        Other members get only the rest, up to share.partition.max.record.locks.
    .fix = Process faster, or add members that take few records with share.acquire.mode=record_limit.

mode-waiting-for-lock = waiting for a lock to end
    .rule = A record stays locked until its time is over, even if its member is dead. No other member gets it
        meanwhile.
    .fix = Close the consumer before the program ends, or shorten the lock.

## Mirrors

mode-not-yet-mirrored = not yet mirrored
    .rule = MirrorMaker copies a record only after the source has committed it, and acks=all does not wait for that
        copy.
    .fix = Let the mirror catch up before a planned failover. Only a stretched cluster loses nothing in an unplanned
        one.

mode-lost-by-target = lost by the target
    .rule = MirrorMaker keeps only its offset in the source, and never compares the two clusters.
    .fix = Give the target the same durability as the source.

mode-offset-translation = offset translation
    .rule = A group's offsets reach the target late and rounded down, and only if MirrorMaker is set up to translate
        them.
    .fix = Sync the offsets of groups, and do so often.

mode-cutover = cutover
    .rule = Groups read nothing from the source's end of service until the operator has moved them, and they have
        formed again on the target.
    .fix = Decide on the failover sooner.

## Failed checks

mode-replica-lost-power = a replica lost its unflushed records
    .rule = A replica that loses power can return without its unflushed records, and still count as complete.
    .fix = Keep two replicas in sync on independent power supplies, or flush every record.

mode-new-producer-epoch = resent in a new producer epoch
    .rule = After a failed batch, an idempotent producer resends unfinished batches in a new epoch. Its guarantees hold
        only within an epoch.
    .fix = Let no batch fail: give the producer time for a whole outage, or use transactions.

mode-out-of-order-sequence = sequence out of order
    .rule = A leader accepts only the next sequence number of a producer. The error does not say why it expected a
        different one. An earlier batch may be late, failed or lost, or later batches may already be in the log.
    .fix = If records were lost or sends failed before the error, prevent that. Otherwise try
        max.in.flight.requests.per.connection=1.

mode-transactional-id-unknown = the coordinator no longer knew the producer
    .rule = A coordinator forgets a transactional id after transactional.id.expiration.ms, or when __transaction_state
        loses its records.
    .fix = Create a new producer after this error.

mode-member-rejected = member rejected
    .seen = {$read-failed-machine} stopped reading: {$read-failed-error}.
    .rule = A coordinator rejects a member whose settings do not fit the limits of the brokers or the rest of its group.
        It also rejects one if the group has reached group.max.size or group.consumer.max.size.
    .fix = Correct the setting that the error names, such as the session timeout, the assignor or the instance id.
        For a full group, raise its limit or run fewer members.

mode-topic-recreated = topic deleted and created again
    .rule = A client can keep its old position when a topic is deleted and created again.
    .fix = Stop the clients of a topic before you create it again.

mode-resumed-after-rebalance = resumed after a rebalance
    .rule = After a rebalance, the owner of a partition resumes from the committed offset, and not from its own last
        record.
    .fix = Commit when partitions are revoked.

mode-late-request-in-next-transaction = a late request met the next transaction
    .rule = With transaction.version=0, all transactions of a producer have one epoch. So a late batch can join the next
        one, and a late commit or abort can end it.
    .fix = Use transaction.version=2, with brokers and clients from Kafka 4.0 on (KIP-890).

mode-hanging-transaction = hanging transaction
    .rule = With transaction.partition.verification.enable=false, a late batch or offset commit can open a transaction
        that no coordinator ends. Readers of committed data wait forever behind such a batch. Behind such a commit,
        a group cannot fetch its offsets, whatever its isolation.level.
    .fix = Turn the verification on, and abort such a transaction with kafka-transactions.sh.

mode-transactions-not-isolated = transactions are not isolated
    .rule = A transaction is atomic, but the writes of several producers can interleave.
    .fix = Let one producer write all records whose order matters.

mode-client-returns-aborted = the client returns aborted records
    .rule = kafka-go returns aborted records even with read_committed.
    .fix = Read transactional topics with another client.

mode-deposed-leader-believed = the consumer believed a deposed leader
    .rule = A client without leader epochs (KIP-320) believes a deposed leader that calls its position out of range.
    .fix = Use a client that keeps leader epochs.

mode-timeouts-too-short = requests time out too early
    .rule = A client or a follower makes no progress while its requests time out before their responses, or while it
        waits to reconnect.
    .fix = Make each timeout longer than the slowest response, including the wait of a fetch.

mode-session-too-short = broker sessions end between two heartbeats
    .rule = The controller fences a broker after broker.session.timeout.ms, but the broker reports only every
        broker.heartbeat.interval.ms. So no partition keeps its leader.
    .fix = Make broker.session.timeout.ms several times as long as broker.heartbeat.interval.ms.

mode-coordinator-limits = the group exceeds a limit of its coordinator
    .rule = A group forms only if its coordinator can store it within offsets.commit.timeout.ms and message.max.bytes,
        before its members time out.
    .fix = Raise these limits.

mode-coordinator-clock-behind = the coordinator's clock is behind
    .rule = A coordinator goes by its wall clock. While that is behind an earlier reading, new assignments and the
        timeouts of transactions wait.
    .fix = Never set the clock of a broker back. Let it run slowly instead.

mode-broker-retired = replicas on a retired broker
    .rule = Replicas stay assigned to a broker that was unregistered or has changed its id.
    .fix = Reassign its replicas first. An unregistered broker registers again when it restarts.

mode-bug = a broken guarantee
    .rule = Nothing in the settings or the faults allows this.
    .fix = Experiments show whether a known defect is behind it.

## Known defects of Kafka

mode-missed-replacement = a leader missed its own replacement
    .rule = A re-elected leader can miss that it was deposed in between, and that its followers have truncated.
    .fix = Set min.insync.replicas to the number of replicas. One missing broker then stops all writes.

mode-eligible-but-moved = a replica that moved away stayed eligible
    .rule = A broker can stay eligible to lead after a reassignment removes its replica.
    .fix = Move a partition only while all of its replicas are in sync.

mode-raised-min-isr-unheard = a leader heard late of a raised min.insync.replicas
    .rule = A leader can commit by the old min.insync.replicas while the controller already applies the new one.
    .fix = Set min.insync.replicas when you create a topic.

mode-hidden-epoch-start = compaction hid where an epoch began
    .rule = Compaction can remove the records that show where an epoch begins.
    .fix = Set min.compaction.lag.ms above the longest outage of a broker.

mode-min-isr-change-while-down = min.insync.replicas changed during an outage
    .rule = If min.insync.replicas changes while the ISR is empty, the controller forgets which replicas may lead.
    .fix = Do not change min.insync.replicas while a partition has no leader.

mode-elr-enabled-while-down = eligible leader replicas enabled during an outage
    .rule = If eligible leader replicas are enabled while a partition is offline, the controller does not know its last
        leader.
    .fix = Enable the feature only while every partition has a leader.

mode-static-crash-in-handover = a static member crashed in a cooperative rebalance
    .rule = If a static member revokes a partition and restarts before it rejoins, the partition stays unassigned.
    .fix = Start one more member, which causes a rebalance.

mode-downgrade-forgets-rebalance = a downgraded group forgot its rebalance
    .rule = When a group returns to the classic protocol, its next coordinator can miss that a rebalance is due.
    .fix = Do not restart brokers while a group returns to the classic protocol.

mode-rebootstrap-rewinds = a new bootstrap forgot the leader epochs
    .rule = A client forgets leader epochs when it bootstraps again, and can then believe a deposed leader.
    .fix = Use auto.offset.reset=none, so that the application can decide.

mode-late-out-of-range = a follower's late error counted as the leader's
    .rule = A consumer can treat a follower's late OFFSET_OUT_OF_RANGE as the leader's.
    .fix = Read from leaders only, or use auto.offset.reset=none.

mode-share-log-truncated = a share group stayed ahead of a truncated log
    .rule = A share group does not notice that its log has lost records. It passes the new records that get their
        offsets.
    .fix = Avoid unclean elections. After one, stop the group and reset its offsets.

mode-share-initialized-twice = a late request erased the state of a share group
    .rule = A share coordinator accepts a late second request to initialize a partition, and forgets what is finished.
    .fix = Use share.auto.offset.reset=earliest, and make the processing idempotent.

mode-late-registration-fenced = a late registration locked a broker out
    .rule = A late registration of a broker's dead process can replace that of the running one.
    .fix = Restart a broker that runs and stays fenced.

mode-lost-revocation = a partition moved before its owner let go
    .rule = A group can reassign a partition before its old owner confirms giving it up.
    .fix = Keep polls short with max.poll.records, and do not treat an assignment as a lock.

mode-deleted-records-return = deleted records returned
    .rule = A new leader's log can begin earlier than the old leader's.
    .fix = After a crash, compare the first offsets, and delete again if necessary.

mode-static-leader-misses-growth = a restarted static leader missed new partitions
    .rule = A restarted static group leader treats new partitions as assigned until the next rebalance.
    .fix = Start one more member, which causes a rebalance.

mode-cleaned-segment-grows = compaction enlarged a segment
    .rule = Cleaning can make a leader's segment larger than segment.bytes, and followers then reject it.
    .fix = Keep segment.bytes well above replica.fetch.max.bytes and max.message.bytes.

mode-follower-log-starts-too-late = a follower's log started too late
    .rule = A follower whose log begins after its leader's end never fetches the earlier records.
    .fix = Use replicas that do not lose power together.

mode-log-starts-within-batch = the leader's log started within a batch
    .rule = If a leader's log begins within a batch, a follower cannot detect an earlier divergence.

mode-deleted-records-without-epochs = deleted records returned without their epochs
    .rule = A restart can bring deleted records back without their epochs. Their follower cannot find a divergence, and may forget its log end.

mode-late-isr-change = an abandoned ISR change succeeded late
    .rule = The controller can accept a late copy of an ISR change that the leader has abandoned.

mode-share-window-compacted = compaction stopped a share group
    .rule = If compaction removes the unfinished records of a full window, a share group cannot move past them.

mode-unregistered-follower-joins = a follower joined the ISR without a broker epoch
    .rule = A follower fetches before it has registered, so the controller cannot tell that it has restarted since.

mode-deposed-transaction-coordinator = a deposed transaction coordinator rejected a producer
    .rule = A deposed transaction coordinator can reject a request for a transaction that it does not know.

mode-epoch-bump-forgotten = a new coordinator took a retry for a rival
    .rule = A new coordinator can treat a retried request for a new epoch as that of a rival producer.

mode-member-id-forgotten = a new coordinator fenced a static member
    .rule = A new coordinator may know only the old id of a static member.

mode-member-id-taken-back = a coordinator took back the id of a static member
    .rule = A coordinator returns to a static member's old id if it cannot store the new one, which the assignment names.

mode-join-retry-rejected = a static member's own join held its instance id
    .rule = The coordinator stored a join that failed for the member, and treats its retry as a second member.

mode-retried-too-late = a leader no longer knew a retried batch
    .rule = A leader remembers five batches of a producer, and does not recognize the retry of an older one.

mode-expired-in-flight = a batch expired in its first attempt
    .rule = If a batch expires in its first attempt, the producer does not notice the gap in its sequences.

mode-marker-missed = compaction removed a marker too early
    .rule = Compaction can remove the marker of a transaction before a follower has fetched it.

mode-verified-uncommitted = a coordinator acted on an uncommitted state
    .rule = A transaction coordinator can act on a state that its successor does not have.

mode-removed-leader-needed = a controller removed itself, and nobody was elected
    .rule = If the active controller loses its role while it removes itself, the others can be unable to elect one.
