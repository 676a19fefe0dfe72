# The Chinese words of `en-modes.ftl`.

## Lost records

mode-exit-without-flush = 退出前未调用 flush()
    .seen = {$send-ended-machine} 上的程序退出时，消息 {$send-ended-record} 还没有得到确认。
    .rule = send() 只是把消息放进缓冲区，进程退出后缓冲区随之消失。
    .fix = 在程序退出前调用 flush() 或 close()。

mode-send-error-ignored = 忽略发送错误
    .seen = 消息 {$send-ended-record} 的发送出错（{$send-ended-error}），而 {$send-ended-machine} 上的应用没有理会。
    .rule = send() 只通过回调或 Future 报告错误。
    .fix = 检查每一次发送的结果。

mode-fire-and-forget = 发后即忘
    .seen = 在 {$settings} 下，{$send-ended-machine} 一发出消息 {$send-ended-record} 就当它已写入，但这条消息从未提交。
    .rule = 不等待响应的生产者察觉不到失败，因此也不会重试。
    .fix = 使用 acks=all。

mode-acknowledged-before-replication = 尚未复制就已确认
    .seen = 在 {$settings} 下，{$appended-machine} 只写入自己的日志就确认了 {$partition} 的 {$offsets}。Broker {$elected-leader} 成为 Leader 时还没有拉取到这里。
    .rule = 只有 acks=all 才会等待同步的 Follower。
    .fix = 使用 acks=all。

mode-unclean-election = Unclean 选举
    .seen = Broker {$elected-leader} 缺少 {$offsets} 却成为 {$partition} 的 Leader，而 Broker {$held-holders} 仍有这些消息。
    .rule = Unclean 选举会选出 ISR 之外的副本，其他副本随后把日志截断到与它一致。
    .fix = 禁止 Unclean 选举，并接受分区要等待同步副本恢复。

mode-last-replica-standing = 最后一个同步副本断电
    .seen = {$copy-lost-machine} 断电后丢失了未刷盘的 {$offsets}，随后成为 {$partition} 的 Leader。Broker {$held-holders} 仍有这些消息，却只能截断。
    .rule = 即使断电可能已让日志变短，Controller 仍然信任 ISR 中的最后一个副本（KIP-966）。
    .fix = 启用 ELR，并设置 min.insync.replicas=2。

mode-disk-lost-its-data = 磁盘丢失数据
    .seen = {$copy-lost-machine} 重启后，磁盘上已没有 {$partition} 的 {$offsets}。能当 Leader 的副本里也没有其他拷贝。
    .rule = Kafka 依赖磁盘保住已写入的数据，只有其他磁盘上的副本才能弥补。
    .fix = 把日志放在持久且相互独立的磁盘上，每次只更换一个 Broker。

mode-empty-broker-elected = 空盘 Broker 当选
    .seen = Broker {$elected-leader} 带着空磁盘重启，并成为 {$partition} 的 Leader。Broker {$held-holders} 仍有 {$offsets}，却只能截断。
    .rule = Controller 从不比较日志。其他副本都无法担保时（例如都崩溃过），它会选上一任 Leader（KIP-966）。
    .fix = 分区没有 Leader 时，先选出一个数据完好的副本，再启动空盘 Broker。

mode-cluster-metadata-lost = 集群元数据丢失
    .rule = 元数据依赖多数 Controller 的磁盘。磁盘清空后它们不认识任何 Topic，Broker 会停止提供这些日志或将其删除。
    .fix = 运行三个 Controller，各自使用持久磁盘。

mode-only-one-copy = 消息只存了一份
    .seen = {$partition} 的 ISR 为 {$isr-isr}，所以 {$appended-machine} 独自提交了 {$offsets}，随后在刷盘前断电。
    .rule = 同步副本把消息写入内存后 Kafka 就会提交。除非有多个副本且 min.insync.replicas 至少为 2，否则这可能只是一个 Broker。
    .fix = 使用三个副本、acks=all 和 min.insync.replicas=2。

mode-only-in-page-caches = 只在页缓存中
    .seen = 多个 Broker 都有 {$partition} 的 {$offsets}，但都只在内存里，而它们全都在刷盘前断电。
    .rule = Kafka 确认时不做 fsync，它依赖的是各副本不会同时故障。
    .fix = 把副本分散到相互独立的电源上，或者每条消息都刷盘。

mode-corrupt-record = 消息损坏
    .seen = {$read-failed-machine} 无法继续读取 {$partition}：`{$read-failed-error}`。
    .rule = 消费者会停在 Leader 磁盘上损坏的批次处，Kafka 不会用副本修复它。
    .fix = 把 Leader 迁到数据完好的副本，或用 seek() 跳过该批次。

## Deleted and skipped records

mode-deleted-by-retention = 被保留策略删除
    .seen = 在 {$settings} 下，{$log-start-moved-machine} 删除了 {$partition} 中 offset {$log-start-moved-offset} 之前的消息。
    .rule = 保留策略只看时间和大小，从不等待消费者。
    .fix = 让消息的保留时间长于消费者可能落后的时间。

mode-old-timestamps = 因时间戳过旧被删
    .seen = 在 {$settings} 下，{$partition} 的消息到达时就已过期，随即被 {$log-start-moved-machine} 删除。
    .rule = 保留策略依据消息里的时间戳，而不是到达时间。
    .fix = 由 Broker 设置时间戳，或延长保留时间。

mode-deleted-by-operator = 被运维删除
    .rule = 删除操作不会等待消费者。
    .fix = 等所有消费组读完之后再删除消息或 Topic。

mode-compacted-before-read = 读取前已被日志压缩清除
    .rule = 日志压缩只保留每个 key 的最新值，墓碑消息也只保留 delete.retention.ms。
    .fix = 让墓碑消息的保留时间长于消费者可能落后的时间。

mode-commit-before-processing = 先提交后处理
    .seen = {$committed-machine} 在处理 {$offsets} 之前就提交了 {$partition} 的 offset {$committed-offset}，之后再也没有处理它们。
    .rule = 消费组从已提交的 offset 继续，不会再收到之前的消息。这些消息仍在日志里。
    .by-workers = 多个工作线程各自提交自己那条消息之后的位置，先完成的线程会越过其他线程尚未完成的消息。消费组从该 offset 继续，被跳过的消息仍在日志里。
    .automatic = 这是一次自动提交，它覆盖了尚未处理完的消息。消费组从该 offset 继续，被跳过的消息仍在日志里。
    .fix = 只有之前的消息全部处理完，才提交 offset。

mode-started-at-latest = 从最新位置开始
    .seen = {$placed-machine} 没有找到 {$partition} 的已提交 offset，于是从末尾的 offset {$placed-offset} 开始。
    .rule = auto.offset.reset 默认为 latest，消费组不会读取它首次定位之前写入的消息。
    .fix = 使用 auto.offset.reset=earliest。

mode-committed-offset-gone = 已提交 offset 丢失
    .seen = 消费组曾提交 {$partition} 的 offset {$committed-offset}，但 {$placed-machine} 已找不到这次提交，于是从 offset {$placed-offset} 开始。
    .rule = 已提交的 offset 是 __consumer_offsets 里的消息。它们会过期，也会像普通消息一样丢失。
    .expired = 协调器在 offsets.retention.minutes 之后删除了这次提交。
    .one-in-sync = 提交是 __consumer_offsets 里的消息，它使用 Broker 的 min.insync.replicas，而不是你的 Topic 的。因此这次提交只存在一个 Broker 上。
    .one-replica = 提交是 __consumer_offsets 里的消息。无论你的 Topic 有几个副本，它在这里只有一个。
    .fix = 让 offset 的保留时间长于消费组可能停机的时间，并使用三个副本。

mode-commit-overwritten = 提交被更小的 offset 覆盖
    .seen = offset {$commit-removed-lower} 的提交覆盖了 {$partition} 已提交的 {$commit-removed-offset}，于是 {$placed-machine} 回到 offset {$placed-offset}。
    .rule = 协调器保留最后到达的提交，而不是最大的。提交重试之后，先发出的那一份可能比更新的提交更晚到达。
    .fix = 让处理具有幂等性。request.timeout.ms 大于最长延迟时，就不会出现这样的重试。

mode-handler-gave-up = 处理失败后放弃了消息
    .seen = {$processing-failed-machine} 无法处理 {$partition} 的 offset {$processing-failed-offset}，第 {$processing-failed-attempt} 次尝试后便跳过了它。
    .rule = Kafka 不知道处理是否成功，所以不会再次投递这条消息。
    .fix = 在故障可能持续的时间内一直重试，并处理死信 Topic。

mode-log-replaced = 日志在读取期间被替换
    .rule = 读取方只记得 offset。日志截断后，它已经读过的 offset 会分配给别的消息。
    .fix = 避免已提交的消息丢失。

mode-offsets-moved = offset 被手动移动
    .rule = 消费组会从重置或 seek() 指定的位置继续，Kafka 不检查中间有什么。
    .fix = 移动之前，先对比新的 offset 和消费组已处理到的位置。

mode-reset-jumped = offset 重置跳过了消息
    .seen = {$partition} 的 offset {$position-reset-from} 已失效，{$position-reset-machine} 于是跳到 offset {$position-reset-to}，而中间的消息并未全部删除。
    .rule = 遇到 OFFSET_OUT_OF_RANGE 后，消费者按 auto.offset.reset 跳到日志末尾或开头。
    .fix = 使用 auto.offset.reset=earliest，并延长保留时间。

## Duplicated, reprocessed and reordered records

mode-retry-without-idempotence = 未开启幂等时重试
    .seen = {$retried-machine} 发送消息 {$retried-record} 时收到 {$retried-error} 后重试，而 Leader 也写入了第一次发送。
    .rule = 生产者分不清是请求丢了还是响应丢了。只有启用幂等，Leader 才能识别重试。
    .fix = 启用幂等。

mode-application-sent-again = 应用再次发送
    .rule = 幂等只覆盖生产者自己的重试。再次调用 send() 就是一条新消息，重启之后也是如此。
    .fix = 让生产者自行重试，或使用事务，或按业务 key 去重。

mode-producer-state-lost = 生产者状态丢失
    .rule = 幂等只在 Leader 还记得该生产者时有效。超过 producer.id.expiration.ms 或其消息不复存在后，重试会被当作新消息。
    .fix = 让生产者 ID 的保留时间长于一次发送可能持续的时间，并避免丢失已提交的消息。

mode-aborted-records-read = 读到已中止的消息
    .rule = 已中止事务的消息仍留在日志里，只有 isolation.level=read_committed 的读取方才会跳过它们。
    .fix = 使用 isolation.level=read_committed 读取。共享组对应的配置是 share.isolation.level。

mode-evicted-while-processing = 处理期间被移出消费组
    .seen = {$poll-overdue-machine} 没能在 {$settings} 之内再次 poll，因此失去了分区。
    .rule = 如果有已处理但尚未提交的消息，它们可能被重复处理。心跳无济于事，因为这个限制针对的是两次 poll 的间隔。
    .fix = 每次少拉取一些消息，或放宽两次 poll 的间隔。

mode-session-expired = 存活成员的会话过期
    .seen-paused = {$held-up-from} 的进程停顿，协调器在整个会话期内都没有收到心跳，于是将它移除。
    .seen = 协调器在整个会话期内都没有收到 {$rebalanced-client} 的心跳，于是将它移除，尽管它仍在运行。
    .rule = 被移除的成员无法提交，下一个持有者会重复它的工作。有些客户端在处理消息期间不发送心跳。
    .of-wait = 在此之前，其他成员都拿不到它的分区。
    .fix = 要避免重复处理，让 session.timeout.ms 长于任何一次心跳中断。要减少等待，则缩短它。

mode-processed-not-committed = 已处理但未提交
    .seen = {$member-ended-machine} 处理完 {$partition} 的 {$offsets} 后还没提交就结束了。{$placed-machine} 从 offset {$placed-offset} 继续。
    .rule = 处理和提交是两步，除非放在同一个事务里，否则只能保证至少一次。
    .fix = 让处理具备幂等性，或在输出所在的事务里提交。

mode-rebalance-before-commit = 提交之前发生再均衡
    .seen = {$offsets} 还没有提交成功，再均衡就收走了 {$partition}。{$placed-machine} 从 offset {$placed-offset} 继续。
    .rule = 再均衡之后，分区的持有者从已提交的 offset 开始。
    .fix = 在分区被收回时提交，并让处理具备幂等性。

mode-retry-overtaken = 重试导致乱序
    .seen = {$retried-machine} 在 {$retried-error} 之后重试消息 {$retried-record}，而后面的批次先写入了日志。
    .rule = 同时有多个请求在途时，只有幂等生产者的序列号才能保证顺序。
    .each-alone = kafkajs 对每次发送单独重试，因此即使只有一个请求在途，后面的发送也会超过它。
    .fix = 启用幂等。使用 kafkajs 时，则应等上一次发送完成后再发送下一次。

mode-sequence-reused = 序列号被重复使用
    .rule = 一次尝试失败后，kafkajs 会把它的序列号交给下一次发送，重试则使用新的序列号。因此 Leader 可能把那次发送当作重复消息丢弃，而重试的消息会晚写入或写入两次。
    .fix = 等上一次发送完成后再发送下一次，或改用其他客户端写入。

mode-key-in-several-partitions = 同一个 key 分散在多个分区
    .rule = Kafka 只保证分区内有序。分区数变化，或各生产者的哈希方式不同，key 就会换分区。
    .fix = 让所有生产者使用同一种分区器，并在增加分区前让消费者追平。

mode-partition-count-changed = 分区数发生变化
    .rule = key 所在的分区由哈希值对分区数取模得到。分区数变化后，新消息可能先于旧分区中的消息被处理。
    .fix = 一开始就创建足够的分区，或在增加分区前先停止生产者，并让消费者追平。

mode-no-order-across-partitions = 跨分区没有顺序
    .rule = Kafka 只保证分区内有序，没有相同 key 的消息会进入不同分区。
    .fix = 给需要保序的消息设置相同的 key。

mode-processed-out-of-order = 处理顺序被打乱
    .rule = 日志里的消息是有序的。多个工作线程或重试 Topic 让后面的消息先完成。
    .by-workers = 日志里的消息是有序的。有多个工作线程时，后面的消息可能先完成。
    .by-retry-topic = 日志里的消息是有序的。一条消息在重试 Topic 中等待时，后面的消息会先完成。
    .fix = 同一个 key 的消息要依次处理。

## Failed sends

mode-record-too-large = 消息过大
    .seen = {$send-ended-machine} 的消息 {$send-ended-record} 因 {$settings} 被拒绝，错误为 {$send-ended-error}。
    .rule = 生产者、Topic 和日志段各有自己的上限，重试不会让消息变小。
    .fix = 调高沿途每一个上限，或发送更小的消息。

mode-invalid-record = 消息不合法
    .seen = {$partition} 的 Leader 以 {$send-ended-error} 拒绝了 {$send-ended-machine} 的消息 {$send-ended-record}。
    .rule = Leader 会拒绝与自己时钟相差过大的时间戳，也会拒绝日志压缩 Topic 中没有 key 的消息。
    .fix = 校正时钟或消息。

mode-request-rejected = 请求被拒绝
    .seen = Broker 以 {$message-hit-name} 拒绝了 {$message-hit-from} 的请求。
    .rule = 只要 Broker 还在返回该错误，请求就无法通过。
    .fix = 消除产生该错误的原因，例如缺少权限或凭据过期。应用必须检查每次发送和每次提交的结果。

mode-producer-gave-up = 生产者停止重试
    .rule = 重试次数或时间用完后，生产者就让发送失败。
    .by-retries = 重试次数已用完，生产者让这次发送失败。
    .by-time = 时间已用完，生产者让这次发送失败。
    .fix = 让生产者的重试时间长于故障时间。

mode-first-batch-overtaken = 启用幂等后批次仍被抢先
    .seen = {$attempted-machine} 把消息 {$attempted-record} 发给了 Broker {$attempted-broker}，但 {$appended-machine} 先写入了后发的消息 {$appended-record}。
    .rule = 生产者首次写入某个分区，或其状态已被清除时，Leader 会接受它的任意序列号。此后，先发的批次会因 OUT_OF_ORDER_SEQUENCE_NUMBER 被拒绝，生产者可能一直重试到该批次过期。
    .fix = 设置 max.in.flight.requests.per.connection=1，使后发的批次无法抢先写入。

mode-transaction-ended-by-others = 事务被强制中止
    .seen = {$id-taken-client} 以相同的 transactional.id（{$id-taken-id}）启动，而这个 id 在整个集群内唯一。
    .rule = 事务超时、另一个生产者使用了相同的 transactional.id，或其成员已离开消费组时，事务都会被中止。
    .by-time = 事务超过 transaction.timeout.ms 仍未结束，协调器就会中止它。
    .by-successor = 另一个生产者使用了相同的 transactional.id，协调器就会中止事务。
    .by-group = 成员离开消费组之后，它的事务就不能再提交 offset。
    .fix = 给每个生产者单独的 id，并让超时长于最长的事务。

mode-work-outlasts-transaction = 处理时间超过事务超时
    .seen = {$transaction-decided-id} 的事务超时（{$settings}）时，成员还在处理这次 poll 的消息。
    .rule = 协调器随即中止输出并隔离（fence）生产者。offset 始终没有提交，成员会再次收到同样的消息。
    .fix = 让事务超时长于处理一次 poll 所需的时间，或每次少拉取一些消息。

mode-exit-within-transaction = 事务中途退出
    .seen = {$send-ended-machine} 上的程序退出时，消息 {$send-ended-record} 所在的事务还没有提交。
    .rule = 这样的事务会在超时或生产者重新启动时被协调器中止。
    .fix = 在程序退出前提交或中止事务，崩溃后重新发送这些消息。

## Outages of partitions and clients

mode-transaction-still-completing = 上一个事务尚未完成
    .rule = 上一个事务的所有分区都写入标记之后，生产者的下一个事务才能开始。
    .fix = 减少事务个数、增大每个事务。如果一直不结束，请查找没有写入的标记。

mode-disk-full = 磁盘写满
    .seen-topic = {$log-dir-failed-machine} 的磁盘已满，而 {$partition} 需要它上面的副本。其中 Topic {$log-dir-failed-topic} 占用最多，共 {GROUPED($log-dir-failed-kilobytes)} kB。保留策略没有删除它最旧的日志段，因为{$log-dir-failed-kept ->
            [compacted] 它的 cleanup.policy 不含 delete
            [unlimited] {" "}retention.ms 和 retention.bytes 都是 -1
            [future] 消息的时间戳在未来，而 retention.ms 从时间戳算起
            [large-segment] 分区超出 retention.bytes 的部分还不足这一整个日志段
            [unchecked] 它在上一次检查之后才到期
           *[within-limits] 分区仍在 retention.ms 和 retention.bytes 之内
        }。
    .seen = {$log-dir-failed-machine} 的磁盘已满，而 {$partition} 需要它上面的副本。
    .rule = 重启之前，Kafka 不会再使用写满的日志目录，没有其他目录的 Broker 会停止。保留策略按分区计算，从不考虑剩余空间。
    .before-retention = 保留策略还没有执行过，因为 Broker 启动后要先等待 log.initial.task.delay.ms。重启之前，Kafka 不会再使用写满的日志目录。
    .fix = 释放空间并启动 Broker。设置 retention.bytes，使它的所有分区加起来放得下。

mode-disk-failed = 磁盘故障
    .seen = {$log-dir-failed-machine} 的一个日志目录失效，而 {$partition} 需要它上面的副本。
    .rule = 重启之前，Kafka 不会再使用失效的日志目录。
    .fix = 修复磁盘并重启 Broker。

mode-no-controller = 没有 Controller
    .rule = 只有活跃的 Controller 才能更换 Leader 或收缩 ISR，而它需要多数节点存活。
    .fix = 部署三个 Controller，并保证其中两个可用。

mode-offline-partition = 分区离线
    .seen = {$stopped-machine} 已停止，而没有其他副本能担任 {$partition} 的 Leader（副本 {$leaderless-replicas}）。
    .rule = 只有同步副本才能接任，所以分区要等到有一个同步副本恢复。
    .fix = 使用三个副本，每次只停一个 Broker。

mode-leader-failover = Leader 切换
    .seen = {$partition} 的 Leader Broker {$decided-broker} 不再响应。Controller 等满 {$settings} 之后才选出 Broker {$elected-leader}。
    .rule = 只有受控关闭才会立即移交 Leader。
    .fix = 正常关闭 Broker，或缩短其会话超时。

mode-below-min-isr = 低于 min.insync.replicas
    .seen = {$isr-partition} 的 ISR 为 {$isr-isr}，不满足 {$settings}。
    .rule = ISR 过小时 Leader 会拒绝 acks=all，而且从 Kafka 3.7 起，无论 acks 取何值，消费者都收不到新消息。
    .fix = 让 min.insync.replicas 小于副本数，并在两次重启之间等待 ISR 恢复。

mode-waiting-for-follower = 等待 Follower
    .seen = Leader {$lagging-machine} 已写入 {$lagging-partition} 的 offset {$lagging-offset}，并在等待 Broker {$lagging-follower} 拉取并确认。
    .rule = 无论 min.insync.replicas 多小，ISR 中的每个副本都拿到消息后才算提交。
    .fix = 修复 Follower，或让它更快退出 ISR。

mode-slow-leader = Leader 响应慢
    .seen-traffic = {$partition} 的 Leader {$traffic-from} 的磁盘使请求最多延迟 {$held-up-longest_ms}。
    .seen = {$partition} 的 Leader {$held-up-from} 的进程或磁盘每次停顿最长 {$held-up-longest_ms}。
    .rule = 无论多慢，Leader 在会话过期之前都会一直持有它的分区。
    .by-traffic = 读取旧消息与写入新消息共用磁盘，只有低于磁盘速度的限流才能留出余量。
    .fix = 修复该 Broker。在 acks=all 下只迁走 Leader 还不够，因为其他 Leader 也要等它。

mode-client-misses-leader = 客户端找不到 Leader
    .rule = 分区已有可用的 Leader，但客户端要等自己超时之后才会放弃其他 Broker 或旧地址。
    .of-fault = 分区已有可用的 Leader，但客户端一直在等另一个 Broker。
    .fix = 缩短客户端的超时，并允许它重新使用 bootstrap 地址。

mode-idle-connection-dropped = 空闲连接被丢弃
    .seen = {$idle-machine} 已有 {$idle-idle_ms} 没有向 Broker {$idle-broker} 发送数据，网络悄悄丢弃了这条连接。
    .rule = 客户端要等请求超时才会发现连接已失效。
    .fix = 在网络丢弃空闲连接之前主动关闭它。

mode-client-cut-off = 客户端网络受阻
    .rule = 客户端与它所需的 Broker 之间的报文被网络丢弃或延迟了。
    .fix = 修复网络。客户端连不上时，增加副本也没有用。

mode-producer-backlog = 生产者积压
    .seen = {$pace-from_ms}到 {$pace-until_ms}之间，生产者向 {$partition} 发送了 {$pace-sent} 条消息，只有 {$pace-done} 条送达。Leader 一直在响应，其余消息在生产者自己的缓冲区里等待。
    .rule = 消息在生产者缓冲区里等待的时间也计入 delivery.timeout.ms，所以加大缓冲区救不了它们。
    .fix = 发送速度不要超过链路和 Broker 的能力，或启用压缩。

mode-saturated-link = 链路饱和
    .seen = {$saturated-from} 到 {$saturated-to} 的链路带宽为 {$saturated-bandwidth} B/s，数据在上面排队最长 {$saturated-longest_ms}。
    .rule = 链路占满时，每个请求和响应都要排在之前的数据后面。
    .fix = 增加带宽、启用压缩或减少发送量。

mode-topic-missing = Topic 不存在
    .rule = 客户端会一直等待 Topic 的元数据，直到有人创建它。
    .fix = 创建该 Topic。

mode-client-paused = 客户端停顿
    .seen = {$held-up-from} 的进程每次停顿最长 {$held-up-longest_ms}。
    .rule = 客户端自己不运行时，Kafka 帮不上忙。
    .fix = 找出停顿的原因，例如垃圾回收或 CPU 限额。

mode-producer-crashed = 生产者已崩溃
    .rule = 应用重新运行之前，新消息只能在 Kafka 之外等待。
    .fix = 更快地重启应用，或运行多个实例。

mode-client-timer = 客户端按配置主动等待
    .seen = 在 {$settings} 下，{$waited-client} 主动等待了 {$waited-total_ms}。
    .rule = 这段时间里没有任何故障。
    .fix = 调小这个配置。

## Stalls and lag of groups

mode-internal-topic-missing = 内部 Topic 缺失
    .seen = {$topic-rejected-topic} 无法创建，因为 {$settings} 需要的 Broker 多于集群现有的 {$topic-rejected-brokers} 个。
    .rule = 没有内部 Topic，消费组或事务就没有协调器，客户端会一直等下去。
    .fix = 调低该副本数，或增加 Broker。

mode-no-coordinator = 没有协调器
    .rule = 协调器是内部 Topic 某个分区的 Leader。该分区不可用时，无论业务 Topic 有多少副本，客户端都只能等待。
    .fix = 给内部 Topic 配置三个副本。如果已有三个，就正常关闭 Broker，或缩短 broker.session.timeout.ms。

mode-coordinator-found-late = 发现协调器太晚
    .rule = 协调器已经恢复工作，但客户端和其他 Broker 要等超时或退避结束之后才会发现它。
    .of-fault = 协调器已经恢复工作，但客户端一直在等它的前任。
    .fix = 缩短发生等待的那个客户端的请求超时。一个处理阶段既有消费者，也有生产者。

mode-record-blocks-partition = 一条消息阻塞分区
    .seen = {$processing-failed-machine} 无法处理 {$processing-failed-partition} 的 offset {$processing-failed-offset}，也没有越过它。
    .rule = 分区按顺序读取，所以重试或重启之后还会遇到同一条消息。
    .fix = 把这样的消息转入死信 Topic。

mode-waiting-in-retry-topic = 滞留在重试 Topic 中
    .seen = {$processing-failed-machine} 无法处理 {$processing-failed-partition} 的 offset {$processing-failed-offset}，把它转入了重试 Topic。
    .rule = 消费组的提交会越过这样的消息，因此积压反映不出它。该消息会反复投递，直到处理成功。
    .fix = 限制重试次数，之后把消息转入死信 Topic。

mode-dead-member = 等待已退出成员的会话超时
    .seen = {$member-ended-machine} 没有退出消费组就结束了，协调器一直等到它的会话过期（{$settings}）。
    .rule = 在此之前没有人能接手它的分区，其间开始的再均衡还会让其他成员一起停下。
    .fix = 在进程结束前调用 close()（end=stop），让它以静态成员身份回来（static=true），或缩短 session.timeout.ms。

mode-rebalance = 再均衡
    .seen = {$waited-client} 等待消费组再均衡 {$waited-total_ms}。
    .rule = 持有者交出分区后它才能转移，而这发生在 poll() 中。使用 经典 协议时，整个消费组都要等最慢的成员。
    .fix = 缩短每次 poll 的处理时间，或使用静态成员。经典 协议的消费组还可以改用 consumer 协议（KIP-848）。

mode-open-transaction = 未结束的事务
    .seen = {$partition} 的 offset {$transaction-open-offset} 处有一个事务一直没有结束。
    .rule = read_committed 消费者会停在未结束事务的第一条消息处，其他生产者后来的消息也读不到。
    .of-offsets = 只要还有未结束的事务带着该分区待提交的 offset，成员就取不到消费组已提交的 offset。
    .fix = 结束每一个事务，并缩短 transaction.timeout.ms。

mode-consumer-backlog = 消费积压
    .seen = {$pace-from_ms}到 {$pace-until_ms}之间，{$partition} 收到 {$pace-sent} 条消息，消费组 {$pace-group} 处理了 {$pace-done} 条。
    .rule = 一个分区只由一个成员读取，而且要先处理完之前的消息。只有其他分区能分担负载，增加成员才有用。
    .fix = 加快处理，或把消息分散到更多分区和成员上。

mode-consumer-not-running = 消费者没有在读取
    .rule = 没有成员在运行，或应用暂停了分区时，消息只能等待。
    .paused = 应用暂停了分区时，消息只能等待。
    .no-member = 没有成员在运行时，消息只能等待。
    .fix = 保持有成员在运行，暂停之后记得恢复。

mode-no-reset-policy = 没有有效的消费位置
    .seen = {$read-failed-machine} 停止了读取：`{$read-failed-error}`。
    .rule = 在 auto.offset.reset=none 下，没有有效位置的消费者每次 poll 都会收到异常。
    .fix = 捕获该异常并调用 seek()，或者选择一种重置策略。

mode-new-partition-unseen = 尚未发现新分区
    .seen = 在 {$settings} 下，还没有成员持有新分区 {$partition}。
    .rule = 消费组只有刷新元数据时才会发现新分区。kafka-go 默认只在再均衡时刷新。
    .fix = 缩短 metadata.max.age.ms，或重启成员。kafka-go 需要开启 WatchPartitionChanges。

## Share groups

mode-share-started-at-latest = 共享组从最新位置开始
    .seen = {$placed-machine} 没有找到 {$partition} 已保存的起始 offset，于是从末尾的 offset {$placed-offset} 开始。
    .rule = share.auto.offset.reset 默认为 latest。它是组的配置，消费者的配置改变不了它。
    .fix = 在第一个成员启动之前，用 kafka-configs 为该组设置 share.auto.offset.reset=earliest。

mode-share-start-not-stored = 共享组的起始位置没有保存
    .rule = Leader 只在第一条消息的状态改变时才保存起始 offset。在此之前，每次加载都会重新从末尾开始。
    .fix = 为该组设置 share.auto.offset.reset=earliest。

mode-accepted-before-processing = 先确认后处理
    .rule = 消息一经确认，共享组就不会再投递，即使成员在处理完之前就退出了。
    .fix = 处理完再确认。使用隐式确认时，下一次 poll 就会确认上一批消息。

mode-delivered-again = 消息被再次投递
    .rule = 已提交 offset 之后的消息都会被再次投递，即使已经处理了一部分或已处理完。只有从任何一步重做都不影响结果，结果才正确。如果程序的缓存过期了，看到的事件也是这样。
    .fix = 把消息的 id 和它的效果写在同一个事务里，或随每次调用一起发送。分到分区时丢弃缓存的状态。

mode-committed-without-work = 没有处理就提交
    .rule = 从那次拉取到下一个持有者启动，程序没有写文件，没有调用，也没有发送消息。下一个持有者从这些消息之后开始。
    .fix = 每次提交之前先写出内存中的数据，收到 SIGTERM 或分区被收回时也一样。

mode-harmful-shutdown = 关闭过程造成了错误
    .rule = 如果在同一时刻直接杀掉程序，结果就是正确的。下一个持有者从最后一次提交的位置开始，即使之前的消息还没有处理完。
    .fix = 收到 SIGTERM 后，先把已开始的消息处理完并写出结果，再只提交这一部分。

mode-joined-during-work = 处理过程中有新实例加入
    .rule = 如果输入等到所有实例加入后才到达，结果就是正确的。新的持有者从已提交的 offset 开始，拿不到旧持有者内存中的数据。它的启动过程也可能破坏共用的数据。
    .fix = 分区被收回时，先处理完并写出它们的结果，再只提交这一部分。分到分区时重新加载状态，启动时不要重置共用的数据。

mode-committed-after-failed-call = 调用失败后仍然提交
    .rule = 调用报错或响应丢失时，它可能生效了，也可能没有。只有它恰好生效一次，提交才是对的。
    .fix = 检查每个响应，幂等地重试到成功，然后再提交。

mode-old-owner-not-fenced = 旧持有者没有被隔离
    .rule = 卡住的实例恢复时内存里还有消息，而分区已被另一个实例接管。Kafka 会拒绝它的提交，但管不了它对别处的写入。
    .fix = 让存储拒绝过期的写入，例如在同一个事务里比较已存储的 offset。

mode-concurrent-instances = 两个实例同时工作
    .rule = Kafka 保证每个分区只有一个持有者，但不保护多个分区共用的数据。
    .fix = 对共用的行加锁或原子地更新，或按这些数据的 key 对输入分区。

mode-record-rejected = 应用拒绝了消息
    .rule = 共享组不会再投递被拒绝的消息，只有死信 Topic 能留下它。
    .fix = 遇到暂时性故障时释放消息，或续期它的锁后重试。只拒绝永远无法处理的消息，并保留它们的死信。

mode-dead-letter-lost = 死信没有写入
    .rule = 即使死信写入失败，Leader 也会放弃这条消息。客户端不会收到任何错误。
    .fix = 创建死信 Topic 时设置 errors.deadletterqueue.group.enable=true 和三个副本，并防止它被删除。

mode-deliveries-used-up = 投递次数用完
    .rule = 每次投递都计数，下一次投递紧随其后，没有退避。最后一次之后，该组就放弃这条消息。
    .fix = 设置 errors.deadletterqueue.topic.name，让死信 Topic 留下这些消息。故障期间则先保留消息，并续期它们的锁。

mode-poison-takes-neighbours = 毒消息连累了相邻的消息
    .rule = 成员崩溃时，这次 poll 的消息全都没有确认，每条都因此用掉一次投递。
    .fix = 捕获异常，只拒绝处理失败的那条消息。

mode-lock-expired = 处理时间超过了锁的期限
    .rule = 一次 poll 的消息同时加锁。锁到期后它们会再次投递，迟到的确认会失败。
    .fix = 续期锁，或用 share.acquire.mode=record_limit 减少每次获取的消息。

mode-locks-forgotten = Leader 切换后锁丢失
    .rule = 锁只保存在分区 Leader 的内存里。继任者会重新投递所有确认尚未保存的消息。
    .fix = 让处理具有幂等性。

mode-processed-not-acknowledged = 已处理但未确认
    .rule = 处理和确认是两个步骤，而共享组不支持事务，所以投递语义是至少一次。
    .fix = 让处理具有幂等性。

mode-no-order-in-share-group = 共享组不保证顺序
    .rule = 共享组的多个成员同时处理同一个分区，一条消息也可能在后面的消息之后再次投递。
    .fix = 如果顺序很重要，请使用消费组。

mode-share-state-unavailable = 共享组的状态不可用
    .rule = Leader 必须在 __share_group_state 中加载和保存状态，否则任何确认都不会生效。
    .fix = 让 __share_group_state 的副本数大于它的 min.insync.replicas。

mode-share-backlog = 共享组消息积压
    .rule = 成员会锁定一次 poll 的全部消息，而 poll 默认返回整个批次，不受 max.poll.records 限制。其他成员只能拿到剩下的消息，总数不超过 share.partition.max.record.locks。
    .fix = 加快处理，或增加成员，并用 share.acquire.mode=record_limit 让每个成员少取一些消息。

mode-waiting-for-lock = 等待锁到期
    .rule = 即使成员已经退出，消息也会一直锁定到期限结束，其间其他成员无法获得它。
    .fix = 在程序退出前关闭消费者，或缩短锁的期限。

## Mirrors

mode-not-yet-mirrored = 尚未复制到目标集群
    .rule = MirrorMaker 只在源集群提交之后才复制消息，而 acks=all 不会等待这次复制。
    .fix = 计划内切换前先让 MirrorMaker 追平。只有跨机房部署的单个集群才能在意外切换时不丢消息。

mode-lost-by-target = 目标集群丢失了消息
    .rule = MirrorMaker 只记录它在源集群的 offset，从不比对两个集群。
    .fix = 让目标集群具备与源集群相同的持久性。

mode-offset-translation = offset 换算
    .rule = 消费组的 offset 到达目标集群时既有延迟又会向下取整，而且只有配置了 MirrorMaker 才会换算。
    .fix = 同步消费组的 offset，并提高同步频率。

mode-cutover = 集群切换
    .rule = 从源集群停止服务，到运维完成迁移、消费组在目标集群重新组建为止，消费组读不到任何消息。
    .fix = 更早做出切换决定。

## Failed checks

mode-replica-lost-power = 副本丢失了未刷盘的消息
    .rule = 副本断电后可能丢掉未刷盘的消息，却仍被视为完整的副本。
    .fix = 让两个同步副本使用相互独立的电源，或每条消息都刷盘。

mode-new-producer-epoch = 在新的生产者 epoch 中重发
    .rule = 批次失败后，幂等生产者会用新的 epoch 重发未完成的批次，而幂等保证只在同一 epoch 内有效。
    .fix = 不要让批次失败：给生产者足够撑过整个故障的时间，或使用事务。

mode-out-of-order-sequence = 序列号错乱
    .rule = Leader 只接受生产者的下一个序列号。仅凭该错误无法判断原因：可能是前面的批次迟到、失败或丢失，也可能是后面的批次已经写入日志。
    .fix = 如果出错之前有消息丢失或发送失败，应先避免这些问题。否则可尝试 max.in.flight.requests.per.connection=1。

mode-transactional-id-unknown = 协调器已不认得该生产者
    .rule = 超过 transactional.id.expiration.ms，或 __transaction_state 丢失消息之后，协调器会忘记该事务 ID。
    .fix = 遇到该错误后重新创建生产者。

mode-member-rejected = 成员被拒绝
    .seen = {$read-failed-machine} 停止了消费：`{$read-failed-error}`。
    .rule = 成员的配置不符合 Broker 的限制或与组内其他成员冲突时，协调器会拒绝它。组的成员数达到 group.max.size 或 group.consumer.max.size 时也是如此。
    .fix = 修正错误所指的配置，例如会话超时、分配器或实例 ID。如果组已满，请调高上限或减少成员。

mode-topic-recreated = Topic 被删除后重建
    .rule = Topic 删除后重建时，客户端可能沿用旧的位置。
    .fix = 重建 Topic 之前先停止它的客户端。

mode-resumed-after-rebalance = 再均衡后继续消费
    .rule = 再均衡后，分区的持有者从已提交的 offset 继续消费，而不是从自己上次读到的位置。
    .fix = 在分区被收回时提交。

mode-late-request-in-next-transaction = 迟到的请求落入下一个事务
    .rule = transaction.version=0 时，同一生产者的所有事务共用一个 epoch。因此迟到的批次可能混入下一个事务，迟到的提交或中止也可能结束它。
    .fix = 使用 transaction.version=2，Broker 和客户端都需要 Kafka 4.0 或更高版本（KIP-890）。

mode-hanging-transaction = 悬挂事务
    .rule = transaction.partition.verification.enable=false 时，迟到的批次或 offset 提交可能形成悬挂事务。只读取已提交数据的消费者会一直停在这样的批次之前；这样的提交则让消费组取不到 offset，与 isolation.level 无关。
    .fix = 开启该校验，并用 kafka-transactions.sh 中止此类事务。

mode-transactions-not-isolated = 事务之间没有隔离
    .rule = 事务是原子的，但多个生产者的写入可能相互交错。
    .fix = 让同一个生产者写入所有对顺序有要求的消息。

mode-client-returns-aborted = 客户端返回了已中止的消息
    .rule = 即使设置了 read_committed，kafka-go 也会返回已中止的消息。
    .fix = 改用其他客户端读取事务性 Topic。

mode-deposed-leader-believed = 消费者误信了旧 Leader
    .rule = 不记录 Leader epoch（KIP-320）的客户端会相信旧 Leader 返回的越界错误。
    .fix = 使用会记录 Leader epoch 的客户端。

mode-timeouts-too-short = 请求过早超时
    .rule = 请求在响应到达前就超时，或在等待重连期间，客户端和 Follower 都无法继续工作。
    .fix = 让每个超时都长于最慢的响应，包括拉取请求的等待时间。

mode-session-too-short = Broker 会话在两次心跳之间过期
    .rule = Controller 在 broker.session.timeout.ms 之后隔离 Broker，而 Broker 每隔 broker.heartbeat.interval.ms 才发一次心跳。因此分区留不住 Leader。
    .fix = 把 broker.session.timeout.ms 设为 broker.heartbeat.interval.ms 的数倍。

mode-coordinator-limits = 消费组超出了协调器的限制
    .rule = 协调器必须在成员超时前写入组元数据，且不超过 offsets.commit.timeout.ms 和 message.max.bytes。
    .fix = 提高这些限制。

mode-coordinator-clock-behind = 协调器的时钟落后
    .rule = 协调器依据的是墙上时钟。时钟早于先前的读数时，新的分配和事务超时都会推迟。
    .fix = 不要回拨 Broker 的时钟，应让它缓慢校正。

mode-broker-retired = 副本仍在已退役的 Broker 上
    .rule = Broker 被注销或更换 id 之后，副本仍然分配给它。
    .fix = 先重新分配它的副本。被注销的 Broker 重启后会重新注册。

mode-bug = 保证被破坏
    .rule = 配置和故障都不允许出现这种情况。
    .fix = 实验会表明背后是否有已知缺陷。

## Known defects of Kafka

mode-missed-replacement = Leader 不知道自己曾被替换
    .rule = 再次当选的 Leader 可能不知道自己曾被替换，也不知道 Follower 已截断日志。
    .fix = 把 min.insync.replicas 设为副本数。这样只要缺少一个 Broker，写入就会停止。

mode-eligible-but-moved = 已迁走的副本仍有当选资格
    .rule = 副本被重分配移走后，Broker 可能仍留在 ELR 中。
    .fix = 只在分区的所有副本都同步时才迁移它。

mode-raised-min-isr-unheard = Leader 未及时得知 min.insync.replicas 已调高
    .rule = Controller 已采用新的 min.insync.replicas 时，Leader 可能仍按旧值提交。
    .fix = 在创建 Topic 时就设置好 min.insync.replicas。

mode-hidden-epoch-start = 日志压缩掩盖了 epoch 的起点
    .rule = 日志压缩可能清除标志 epoch 起点的消息。
    .fix = 让 min.compaction.lag.ms 大于 Broker 最长的停机时间。

mode-min-isr-change-while-down = 停机期间修改了 min.insync.replicas
    .rule = ISR 为空时修改 min.insync.replicas，Controller 会忘记哪些副本有资格当选。
    .fix = 分区没有 Leader 时不要修改 min.insync.replicas。

mode-elr-enabled-while-down = 停机期间启用了 ELR
    .rule = 分区离线期间启用 ELR，Controller 不会记下它的上一任 Leader。
    .fix = 只在所有分区都有 Leader 时才启用该特性。

mode-static-crash-in-handover = 静态成员在协作式再均衡中崩溃
    .rule = 静态成员交出分区后、重新加入前重启，该分区会无人接手。
    .fix = 再启动一个成员以触发再均衡。

mode-downgrade-forgets-rebalance = 降级后的消费组遗漏了再均衡
    .rule = 消费组降级到 classic 协议后，下一任协调器可能不知道还需要再均衡。
    .fix = 消费组回退到 classic 协议期间不要重启 Broker。

mode-rebootstrap-rewinds = 重新 bootstrap 后忘记了 Leader epoch
    .rule = 客户端重新 bootstrap 时会忘记 Leader epoch，之后可能误信旧 Leader。
    .fix = 使用 auto.offset.reset=none，由应用自行决定。

mode-late-out-of-range = Follower 迟到的错误被当作 Leader 的响应
    .rule = 消费者可能把 Follower 迟到的 OFFSET_OUT_OF_RANGE 当作 Leader 的响应。
    .fix = 只从 Leader 读取，或使用 auto.offset.reset=none。

mode-share-log-truncated = 共享组的位置超前于被截断的日志
    .rule = 共享组察觉不到日志丢失了消息，会直接越过占用这些 offset 的新消息。
    .fix = 避免 Unclean 选举。一旦发生，先停止该组，再重置它的 offset。

mode-share-initialized-twice = 迟到的请求抹掉了共享组的状态
    .rule = 共享组协调器会接受迟到的第二个初始化请求，从而忘记哪些消息已经完成。
    .fix = 使用 share.auto.offset.reset=earliest，并让处理具有幂等性。

mode-late-registration-fenced = 迟到的注册请求把 Broker 挡在集群之外
    .rule = Broker 旧进程迟到的注册请求可能顶替当前进程的注册。
    .fix = 重启仍在运行却一直被隔离的 Broker。

mode-lost-revocation = 持有者尚未交出，分区就被重新分配
    .rule = 消费组可能在原持有者确认交出之前就重新分配分区。
    .fix = 用 max.poll.records 缩短每次 poll，并且不要把分区分配当作锁。

mode-deleted-records-return = 已删除的消息重新出现
    .rule = 新 Leader 的日志起点可能早于旧 Leader。
    .fix = 崩溃后核对起始 offset，必要时再删除一次。

mode-static-leader-misses-growth = 重启后的静态组 Leader 遗漏了新分区
    .rule = 作为组 Leader 的静态成员重启后，会把新分区当作已分配，直到下次再均衡。
    .fix = 再启动一个成员以触发再均衡。

mode-cleaned-segment-grows = 日志压缩使日志段变大
    .rule = 日志压缩可能使 Leader 的日志段超过 segment.bytes，Follower 会拒绝复制它。
    .fix = 让 segment.bytes 远大于 replica.fetch.max.bytes 和 max.message.bytes。

mode-follower-log-starts-too-late = Follower 的日志起点过晚
    .rule = Follower 的日志起点超过 Leader 的日志末尾时，它不会再拉取更早的消息。
    .fix = 不要让各副本同时断电。

mode-log-starts-within-batch = Leader 的日志起点落在批次中间
    .rule = Leader 的日志起点落在批次中间时，Follower 无法发现更早的日志分叉。

mode-deleted-records-without-epochs = 已删除的消息重现，却没有了 epoch
    .rule = 重启可能让已删除的消息重现，却不恢复它们的 epoch，Follower 因此发现不了日志分叉，还可能丢掉日志末尾的 offset。

mode-late-isr-change = 已放弃的 ISR 变更后来生效
    .rule = Leader 已放弃的 ISR 变更请求迟到后，仍可能被 Controller 接受。

mode-share-window-compacted = 日志压缩让共享组停住了
    .rule = 窗口已满时，如果其中未完成的消息被日志压缩删除，共享组就无法越过它们。

mode-unregistered-follower-joins = Follower 未带 Broker epoch 就加入了 ISR
    .rule = Follower 在注册之前就会拉取消息，因此 Controller 无法得知它此后是否重启过。

mode-deposed-transaction-coordinator = 已被替换的事务协调器拒绝了生产者
    .rule = 已被替换的事务协调器可能拒绝它不知道的事务的请求。

mode-epoch-bump-forgotten = 新协调器把重试当成了另一个生产者
    .rule = 新协调器可能把重试的 epoch 递增请求当作来自另一个生产者。

mode-member-id-forgotten = 新协调器隔离了静态成员
    .rule = 新协调器可能只知道静态成员的旧 ID。

mode-member-id-taken-back = 协调器收回了静态成员的新 ID
    .rule = 协调器无法保存静态成员的新 ID 时会恢复旧 ID，而分配结果用的是新 ID。

mode-join-retry-rejected = 静态成员的实例 ID 被自己的加入请求占用
    .rule = 成员以为加入失败，协调器却已保存该请求，于是把重试当成了另一个成员。

mode-retried-too-late = Leader 已不认得重试的批次
    .rule = Leader 只记住每个生产者最近五个批次，无法识别更早批次的重试。

mode-expired-in-flight = 批次在首次发送中过期
    .rule = 批次在首次发送中过期时，生产者不会发现序列号的空洞。

mode-marker-missed = 日志压缩过早清除了事务标记
    .rule = 日志压缩可能在 Follower 拉取之前就清除了事务标记。

mode-verified-uncommitted = 协调器依据未提交的状态行事
    .rule = 事务协调器可能依据尚未提交的状态行事，而继任的协调器没有该状态。

mode-removed-leader-needed = Controller 移除自身后无人当选
    .rule = 活跃 Controller 在移除自身的过程中失去角色时，其余节点可能选不出新的 Leader。
