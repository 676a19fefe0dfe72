# The Chinese words of `faultline assess`. They continue the table in `zh.ftl`.

## Parts of sentences

assess-comma = ，
assess-list = {$items}
assess-some = {$first} 及另外 {$more} 个
assess-or = {$one} 或 {$other}
assess-pair = {$one}：{$other}
assess-sentence = {$words}。
assess-when = {$when}时
assess-because = {$kind}：{$reason}。
assess-s = {$number ->
   *[other] {""}
    }
assess-period = {$number} {$unit ->
    [days] 天
    [hours] 小时
    [minutes] 分钟
    [seconds] 秒
   *[ms] 毫秒
    }
assess-topics = {$number} 个 Topic
assess-topics-with = {$topics}，共 {$number} 个分区
assess-brokers = {$number} 个 Broker
assess-controllers = {$number} 个 {$has_zookeeper ->
    [true] ZooKeeper 节点
   *[false] Controller
    }{$is_combined ->
    [true] ，与 Broker 混部
   *[false] {""}
    }
assess-voters = {$has_zookeeper ->
    [true] ZooKeeper
   *[false] Controller
    }
assess-unit = {$has_zones ->
    [true] 可用区
   *[false] {" "}Broker{" "}
    }
assess-zones = 可用区 {$zones}
assess-no-zones = 可用区未知
assess-marked = {$origin ->
    [read] {$what}（已给出）
    [at-least] 至少 {$what}
   *[assumed] {$what}（假设）
    }
assess-assumed-name = {$name}（假设）
assess-label = {$number ->
    [1] {$names}
   *[other] {$number} 个 Topic（{$names}）
    }
assess-settings = {$number} 副本，min.insync.replicas={$min_insync_replicas}
assess-remark = {$remark ->
    [unclean] 允许 Unclean 选举
    [crowded] 分布不均
    [degraded] 已降级
    [moving] 迁移中
   *[hidden] 最小 ISR 为假设值
    }
assess-verdict = {$verdict ->
    [safe] 安全
    [stops] 停写
   *[loses] 丢失
    }
assess-kind = {$kind ->
    [restart] 滚动重启
    [broker] 单机断电
    [disk] 单盘损坏
    [zone] 可用区断电
    [cut-off] 可用区断网
    [split] 双机房隔离
    [two-brokers] 两机断电
    [last-replica] 最后副本断电
   *[all-power] 全部断电
    }
assess-clause = {$kind ->
    [restart] 滚动重启
    [broker] 一个 Broker 断电
    [disk] 一个 Broker 的磁盘损坏
    [zone] 一个可用区断电
    [cut-off] 一个可用区断网
    [split] 两个机房互不连通
    [two-brokers] 同一分区的两个 Broker 同时断电
    [last-replica] Leader 单独运行 30 秒后断电
   *[all-power] 所有机器同时断电
    }
assess-clause-zones = 可用区 {$zones} {$kind ->
    [zone] 断电
   *[cut-off] 断网
    }
assess-unfit-zones = 可用区未知
assess-unfit-split = Broker 并非恰好分布在两个可用区
assess-unfit-brokers = 只知道一个 Broker

## Headings

assess-h-title = 我们的 Kafka 集群安全吗？
assess-h-cluster = 集群
assess-h-first = 优先处理
assess-h-topics = 需要处理的 Topic
assess-h-rest = 其余 Topic，无修改建议
assess-h-restart = 现在可以重启节点吗？
assess-h-further = 其他类别
assess-h-groups = 消费者会漏消息吗？
assess-h-controllers = Controller
assess-h-unfit = 未模拟的故障，不算通过
assess-h-overrides = 未按原样模拟的部分
assess-h-notes = 备注
assess-h-assumptions = 假设
assess-h-files = 文件
assess-h-policy = 规则
assess-h-details = 详情
assess-h-grid = 各 Topic 在每种故障下的结果
assess-by-settings = 按配置
assess-by-prefix = 按前缀
assess-column-topics = Topic
assess-column-node = 节点
assess-column-state = 状态
assess-column-restart = 重启
assess-column-why = 原因与额外风险

## The headline

assess-standing = {$standing ->
    [failing] 正在故障：集群的一部分已不可用。
    [at-risk] 有风险：单点故障即可导致停写或丢消息。
    [needs-work] 需要处理，不过已模拟的单点故障都不影响写入。
    [not-known] 无法判断：输入中没有 Topic，也没有配置。
    [partly-checked] 已模拟的单点故障均无影响，但有些内容无法检查。
   *[safe] 安全：所有 Topic 都经受住了模拟的每种单点故障。
    }
assess-dated = {$date ->
    [null] 输入没有日期。
   *[other] 输入保存于 {$date}。
    }
assess-no-topics = 表中是一个假设的 Topic。请提供 `kafka-topics --describe` 的输出，或使用 --bootstrap-server。
assess-plan = 该计划{$number ->
    [0] 不会降低任何 Topic 的安全性
   *[other] 会降低 {$number} 个 Topic 的安全性：{$names}
    }。
assess-plan-stuck = 该计划依赖已宕机的节点，{$names} 的迁移无法完成。请先恢复该节点。
assess-stopped = 即使没有新的故障，写入 {$names} 也会失败。
assess-last-holders = {$names} 最后的完整副本在节点 {$nodes} 上，必须带着数据恢复。如果无法恢复，{$has_others ->
    [true] 只能靠 Unclean 选举（`kafka-leader-election --election-type unclean`）产生 Leader，其他副本缺少的消息会丢失
   *[false] 由于没有其他副本，这些消息会全部丢失
    }。
assess-nodes = 节点 {$nodes} {$state ->
    [not-in-sync] 尚未同步
   *[down] {$origin ->
        [read] 已宕机
       *[assumed] 未服务任何已列出的分区，按宕机处理
        }
    }。
assess-ephemeral = Broker {$nodes} 使用 tmpfs 之类的临时存储，停机就可能清空数据。
assess-impossible = 只有 {$number} 个 Broker 时无法创建 {$name}，除非它已存在，否则{$is_offsets ->
    [true] 消费组
   *[false] 事务
    }不可用。请增加 Broker，或调低 {$key}。
assess-harm = {$kind ->
    [restart] 滚动重启
    [broker] 单个 Broker 故障
    [zone] 可用区 {$zone} 断电
   *[cut-off] 可用区 {$zone} 断网
    }可能导致 {$harms}。
assess-harm-verb = {$names} {$verdict ->
    [loses] 丢消息
   *[stops] 停写
    }
assess-harm-internal = 单个{assess-unit}故障可能导致 {assess-harm-verb}。
assess-harm-other = {$when}时，{assess-harm-verb}。
assess-survivors = {$all ->
    [1] {$name}{" "}
   *[other] {$all} 个 Topic 中有 {$safe} 个
    }能承受任意单个{assess-unit}故障。

## The quorum

assess-quorum-weak = {$is_lost ->
    [true] {$all} 个 {$voters} 中只有 {$up} 个能投票，无法选举 Leader。
   *[false] {$voters} 没有冗余（{$origin ->
        [read] {""}
       *[at-least] 已知的{" "}
        }{$all} 个中有 {$up} 个），再少一个就无法选举。
    }
assess-metadata-lost = {$has_one_copy ->
    [true] 元数据只有一份
   *[false] 元数据只保存在临时存储上
    }，因此发生 {$names} 时所有 Topic 都会丢失。这一后果未经模拟。
assess-quorum-zone = {$all} 个 {$voters} 中有 {$inside} 个位于可用区 {$zone}，该可用区故障后将无法选举。
assess-quorum-lost-in = 在 {$names} 中，{$voters} 会失去多数派，届时无法选举 Leader。
assess-quorum-kept = {$is_sure ->
    [true] {""}
   *[false] 若全部在线，
    }任意单个节点{$has_zones ->
    [true] 或可用区
   *[false] {""}
    }故障后，{$voters} 仍有多数派。
assess-quorum-unchecked = 未检查仲裁（quorum）。{$source ->
    [zookeeper] 请自行检查 ZooKeeper。
    [strimzi] 请提供 Controller 的 KafkaNodePool，或带有 spec.zookeeper 的 Kafka。
   *[tools] 若使用 KRaft，请补充 `kafka-metadata-quorum describe --replication` 的输出。
    }
assess-quorum-unseen = 未检查各投票节点的状态。请补充 `kafka-metadata-quorum describe --replication` 的输出。
assess-quorum-silent = Controller 没有响应，可能已失去多数派。请先检查它们。

## Restarts

assess-state = {$state ->
    [up] 在线
    [not-in-sync] 未同步
    [down] 宕机
   *[null] 未知
    }
assess-safe = {$safe ->
    [true] 安全
    [false] 不安全
   *[null] 无法判断
    }
assess-restart-answer = {$safe ->
    [true] 现在可以
    [false] 现在不能
   *[null] 根据现有输入，无法判断能否
    }安全重启节点 {$node}。
assess-restart-quorum = Controller 仲裁将没有多数派。
assess-restart-offline = {$names} 将没有 Leader{$is_ephemeral ->
    [true] ，且会丢失全部消息
   *[false] {""}
    }。
assess-restart-below-minimum = {$names} 的 ISR 将低于 min.insync.replicas。
assess-restart-unreachable = 集群列出了它，但无法连接。请在能访问所有 Broker 的机器上重试。
assess-restart-disputed = 一份输入显示它已宕机，另一份却显示它仍在 ISR 中，因此它可能还在提供服务。请用最新的输入重试。
assess-restart-absent = 它目前未服务任何已列出的分区。请保留其磁盘。
assess-restart-no-such-node = 输入中没有节点 {$node}。请列出全部 Topic，或使用 --bootstrap-server。
assess-restart-needs-listing = 输入中看不到它所在的 ISR。请提供全部 Topic 的 `kafka-topics --describe` 输出。
assess-restart-needs-quorum = 其他投票节点的状态未知。请补充 `kafka-metadata-quorum describe --replication` 的输出。
assess-restart-unplaced = 按配置，{$names} 没有冗余副本，且输入中看不到副本位置。请使用 --bootstrap-server。
assess-restart-unlisted = 列表中缺少其他输入声明的 {$names}。请列出全部 Topic。
assess-restart-only-listed = 只检查了已列出的 Topic{$has_internal ->
    [true] {""}
   *[false] ，其中没有 __consumer_offsets
    }。
assess-restart-lax = {$names} 的生产者未使用 acks=all，即使重启是安全的，也可能丢失最新的消息。
assess-restart-order = 安全的重启顺序（+ 表示可同时重启）：{$steps}。每一步之后，请等待节点回到原来所在的 ISR。{$rest ->
    [null] {""}
   *[other] 其中不含 {$rest}。
    }
assess-further = 期间若再出一个故障，可能导致{$harms}。
assess-further-loses = 至多 {$number} 个分区丢消息
assess-further-stops = 至多 {$number} 个分区停写
assess-further-quorum = 仲裁失去多数派

## Classes of topics

assess-legend = 每格是该类故障中最坏的结果。停写：写入要等到故障结束；丢失：已确认的消息不见了。即使采用 Kafka 的推荐配置，两个 Broker 故障时也会停写，全部断电时也会丢失最新的写入。
assess-least-loss = 模拟中导致丢消息的最小故障：{$when}。此时某个分区丢失了{$span ->
    [null] 全部消息
   *[other] {" "}{$span} 内的写入
    }。
assess-loses-all = {$when}时会丢失全部消息。
assess-stops = {$whens}可能停写。
assess-while-stopped = 它停写期间，{$is_offsets ->
    [true] 消费组既不能再均衡，也不能提交 offset
   *[false] 事务既不能开始，也不能结束
    }。
assess-watch = 回放：faultline run {$file}
assess-more = 另有 {$more} 项，见网页报告或 --verbose。
assess-need-work = {$all} 个 Topic 中有 {$number} 个需要处理
assess-team = {$file} 用于 {$pattern}：{$topics}，{$acks}。
assess-sources = 来源：{$sources}。
assess-degraded = ISR 不全的分区：{$short} 个；没有 Leader：{$offline} 个；迁移中：{$moving} 个。均按现状评估。
assess-note-stopped = 分区没有 Leader，或 acks=all 且 ISR 低于 min.insync.replicas 时，无法写入。Kafka 3.7 之前，副本数不足的分区也是如此。
    它在每种故障下都算作停写。已有的消息也可能有风险，但只统计了最后一个同步副本被毁的情形。若其 Broker 在线，请检查 Controller。
assess-file-script = {$directory}/fixes.sh 用 Kafka 自带的工具执行修复。Faultline 不会运行它。
assess-file-scenario = {$directory}/cluster.toml 是该集群的场景文件，可用于 `run`、`fuzz` 和 `play`。

## Fixes

assess-fix = 已验证的修复：{$changes}
assess-fix-still = 修复后，{$whens}仍会{$verdict ->
    [loses] 丢消息
   *[stops] 停写
    }。
assess-fix-survives = 修复后能承受任意单个{assess-unit}故障。
assess-fix-price = 代价：{$price}。
assess-no-fix = 没有找到既有帮助又不加重单点故障的配置修改。{$zones ->
    [1] 推荐配置需要三个可用区。
    [2] 推荐配置需要三个可用区。
   *[other] {""}
    }
assess-not-scripted = 脚本不含此修复：{$why ->
    [assumed] 输入未列出它的副本。创建后提供 `kafka-topics --describe` 的输出即可生成。
    [assumed-settings] 它的配置是假设的。需要同时提供 `kafka-topics --describe` 的输出和 server.properties。
    [drifted] 请等 Topic Operator 应用 KafkaTopic 后再次评估。
    [assumed-zones] 可用区是假设的。用 --racks 给出后即可生成。
    [not-ready] 请等 Broker 就位并同步、迁移全部结束后再次评估。
   *[harmful] 单独执行会加重某种单点故障。
    }
assess-action = {$names ->
    [null] {""}
   *[other] 涉及 {$names}。
    }代价：{$cost}。
assess-broker-settings = {$platform ->
    [strimzi] 在 spec.kafka.config 中
    [compose] 在每个 Broker 的 environment 中
   *[tools] 在每份 server.properties 中
    }
assess-do-restore = 恢复节点 {$nodes} 并等待同步。
assess-do-await-move = 等待副本迁移结束。
assess-do-persist = {$platform ->
    [strimzi] 迁移到 storage 类型为 persistent-claim 的新节点。
    [compose] 把 tmpfs 换成 volume。这会清空节点，请逐个操作。
   *[tools] 把数据放到持久化磁盘上。
    }
assess-do-add-brokers = {$origin ->
    [read] {""}
   *[other] 用 --racks 列出其他 Broker。若没有，则
    }{$platform ->
    [strimzi] 调高 `replicas`，
    [compose] 添加 service，
   *[tools] {""}
    }增加 {$number} 个 Broker。
assess-do-add-controllers = {$in_three_zones ->
    [true] 在三个可用区
   *[false] {""}
    }运行三个 {$voters}。{$has_zookeeper ->
    [true] {""}
   *[false] 只有动态仲裁（KIP-853，Kafka 3.9 起）才能安全地增加投票节点。
    }
assess-do-move-controllers = 把 {$number} 个 {$voters} 迁出可用区 {$zone}。
assess-do-acks = 在{$file ->
    [null] 生产者
   *[other] {" "}{$file}{" "}
    }中设置 {$setting}。
assess-do-rack = 为每个 Broker 设置 {$key}。
assess-do-replicas = 用 kafka-reassign-partitions 把副本数提高到 {$number}。
assess-do-replicas-resource = {$has_cruise_control ->
    [true] 在 KafkaTopic 中设置 spec.replicas={$number}，并等待 Cruise Control 完成。
   *[false] {assess-do-replicas}然后在 KafkaTopic 中设置 spec.replicas={$number}。没有 Cruise Control 时，
        Topic Operator 无法自行增加副本。
    }
assess-do-replicas-default = {assess-broker-settings}设置 {$key}={$number}。已存在的 Topic 需要用 kafka-reassign-partitions 调整。
assess-do-spread = 用 {$has_cruise_control ->
    [true] KafkaRebalance 或{" "}
   *[false] {""}
    }kafka-reassign-partitions 把副本分散到各可用区。
assess-do-set = 用 kafka-configs 设置 {$key}={$value}。
assess-do-set-resource = 在 KafkaTopic 中设置 {$key}={$value}。
assess-do-set-default = {$needs_replicas ->
    [true] 等所有 Topic 都有三个副本后，
   *[false] {""}
    }{assess-broker-settings}设置 {$default}={$value}。{$is_copied ->
    [true] 若该 Topic 已存在，请先用 kafka-configs 为它设置 {$key}={$value}。
   *[false] {$platform ->
        [strimzi] {""}
       *[other] 运行中的集群还需执行：
            `kafka-configs --alter --entity-type brokers --entity-default --add-config {$key}={$value}`。
        }
    }
assess-cost-catch-up = 追赶数据所需的时间
assess-cost-machines = 机器
assess-cost-disks = 磁盘空间
assess-cost-restart = 一次滚动重启
assess-cost-deploy = 重新发布生产者
assess-cost-setting = 无需复制数据，但两个副本离线时可能停写
assess-cost-fewer-copies = 写入确认时的副本数可能变少
assess-cost-waiting = 分区要等待最后一个同步副本恢复
assess-cost-copies = 复制 {$number} 个副本{$size ->
    [null] {""}
   *[other] （{$size}）
    }
assess-cost-latency = 模拟的延迟中位数从 {$before} 升到 {$after}
assess-cost-stop = {$when}时停写

## Groups

assess-groups-unknown = 无法判断。请补充 `kafka-consumer-groups --describe --all-groups` 的输出，或使用 --bootstrap-server。
assess-groups-none = 输入中的消费组都没有已提交的 offset。
assess-groups-urgent = 这些消费组的位置接近日志起点或已越界，可能漏掉消息：{$names}。
assess-groups-start-unknown = 输入中没有日志的起始 offset，无法判断 {$names} 未消费的消息是否已被清理。--bootstrap-server 可以读取它。
assess-group-lag = {$lag ->
    [null] {$name} 的积压量未知。
   *[other] {$name} 积压 {$lag} 条。
    }
assess-group-below = 它在 {$names} 的位置低于日志起点，有 {$missed} 个 offset 在提交前已被删除。
assess-group-near = 它在 {$names} 的位置接近日志起点，这部分会最先被清理。请加快消费，或延长保留时间。
assess-group-beyond = 它在 {$names} 的位置超过了日志末尾，可能跳过新消息。
assess-group-expires = 它没有成员，若不再提交，offset 最迟 {$within}后过期（offsets.retention.minutes{$origin ->
    [read] {""}
   *[assumed] ，假设值
    }）。

## What an answer does not cover

assess-not-looked-at = 未检查：脚本、镜像、应用代码、运行环境、其他服务。
assess-doubt-zones = {$are_assumed ->
    [true] 可用区只是假设
   *[false] 未检查可用区
    }。请用 --racks {$option} 给出。
assess-doubt-voter-zones = {$voters} 所在的可用区只是假设。请在 --racks 中加上 {$option}。
assess-doubt-no-rack = 请设置 {$key}，否则 Kafka 分配副本时不考虑可用区。
assess-doubt-drift = {$names} 的 KafkaTopic 与集群不一致，评估采用了前者。只提供 Topic 列表即可评估现状。
assess-doubt-settings = 输入中看不到 {$names} 的全部配置，例如 min.insync.replicas。请提供 `kafka-topics --describe` 的输出和 server.properties。
assess-doubt-retention = {$names} 的保留时间最短只有 {$least}，{$outage}的故障就可能清理掉未消费的消息。这一点未模拟。
assess-override-retention = 已关闭过期清理和日志压缩，只有故障才会让消息消失。
assess-override-keys = 未采用这些 Topic 配置：{$keys}。
assess-override-transactions = 生产者不使用事务。
assess-override-zookeeper = 未模拟 ZooKeeper，以同样数量的 KRaft Controller 代替。
assess-assumes = 结果依赖以下假设：{$parts}。
assess-assumed-part = {$part ->
    [release] 版本
    [controllers] Controller
    [states] 状态未知的投票节点在线
    [topics] Topic
    [placement] 副本分布
   *[acks] 生产者的 acks
    }
assess-gap = {$kind ->
    [agreement] {assess-doubt-drift}
    [operator] Topic Operator 可能不会应用 {$names} 的 KafkaTopic。请检查它的集群标签、命名空间、注解和状态，以及 Kafka 的 topicOperator；或补充 `kafka-topics --describe` 的输出。
    [settings] {assess-doubt-settings}
    [release] {$names} 能否写入取决于 Kafka 版本。请用 --kafka 指定。
    [topics] 输入中没有业务 Topic。请补充 `kafka-topics --describe` 的输出；如果只想检查 Broker 的默认值，请在规则中写 new-topic。
    [placement] 输入中看不到 {$names} 的副本位置。请补充 `kafka-topics --describe` 的输出。
   *[acks] 输入中没有 {$names} 的生产者的 acks。请在其配置文件中显式设置，并用 --producer 给出。{$is_old ->
        [true] 3.0 之前的 Java 生产者默认 acks=1。
       *[false] {""}
        }
    }
assess-gap-controllers = 输入未列出 Controller，唯一的 Controller 可能与某个 Broker 同机。{$source ->
    [strimzi] 请提供 Controller 的 KafkaNodePool，或带有 spec.zookeeper 的 Kafka。
   *[tools] 请补充 `kafka-metadata-quorum describe --replication` 的输出，或带有 controller.quorum.voters 的 server.properties。
    }
assess-gap-zookeeper = 一个地址背后可能有任意多台 ZooKeeper 服务器。请在 zookeeper.connect 中全部列出，或在 --racks 中逐一指定，例如 zookeeper-A=ZONE。
assess-assumed-release = 假设版本为 Kafka {$release}。可用 --kafka 指定。
assess-assumed-brokers = {$origin ->
    [at-least] 输入中有 {$number} 个 Broker，实际可能更多。
   *[assumed] 输入未列出 Broker，假设有 {$number} 个。
    }
assess-assumed-controllers = 输入未列出全部 {$voters}，假设为 {$names}。
assess-assumed-ids = ID {$names} 是假设的，节点启动时才会分配。
assess-assumed-up = 输入中看不到这些节点的状态，假设在线：{$names}。
assess-assumed-down = 这些节点不在任何可用的 ISR 中或无法连接，假设已宕机：{$names}。
assess-assumed-zones = 假设这些节点均匀分布在各可用区：{$names}。
assess-assumed-settings = 未给出 Broker 配置，假设为 Kafka 的默认值。
assess-assumed-topic = 输入未列出业务 Topic，假设有一个 `new-topic`。副本数 {$factor} 取自{$origin ->
    [read] {" "}default.replication.factor
   *[assumed] 推荐配置
    }。
assess-assumed-internal = 输入未列出 {$names}，假设采用 Broker 的配置。
assess-assumed-absent = 这些 Topic 不在输入中，未做评估：{$names}。
assess-assumed-placement = 假设 {$names} 的副本{$is_blind ->
    [true] 集中在尽量少的可用区，因为 Broker 没有 broker.rack
   *[false] 均匀分布
    }。
assess-in-file = {$file ->
    [null] {""}
   *[other] {$file}：
    }
assess-assumed-acks = {assess-in-file}未给出生产者的 acks，假设为 {$library} 客户端的默认值 {$setting}。
assess-assumed-library = {assess-in-file}配置项属于 {$library}，因此按该客户端模拟。
assess-assumed-model = 故障开始时 Follower 落后 {$lag} 毫秒，故障时长超过生产者的等待时间。Broker 使用云盘和 Linux 默认的回写策略。生产者位于故障可用区之外。

## Rules

assess-rule-holds = 成立：{$rule}
assess-rule-limited = 有条件成立：{$rule}。{$limits}
assess-rule-broken = 不成立：{$rule}。{$reasons}{$more ->
    [0] {""}
   *[other] 另有 {$more} 项。
    }
assess-rule-unknown = 无法判断：{$rule}。{$why}
assess-rule-unfit = 未模拟该故障：{$reason}。
assess-rule-harm = {$name} {$verdict ->
    [loses] 在 {$incident} 中丢消息
   *[stops] {$is_stopped ->
        [true] 即使没有故障也拒绝写入
       *[false] 在 {$incident} 中停写
        }
    }。

## A comparison with a baseline

assess-less-safe = 安全性下降
assess-safer = 安全性提高
assess-unchanged = 安全性没有变化。
assess-changed-topics = {$names}：{$changes}。
assess-changed-verdict = {$kind}（{$before} → {$after}）
assess-changed-new = {$kind}（新 Topic，{$after}）
assess-changed-ways = {$kind}（{$after}的情形从 {$ways_before} 种变为 {$ways} 种）
assess-changed-writes = {$is_stopped ->
    [true] 目前无法写入
   *[false] 已恢复写入
    }
assess-changed-unchecked = {$kind}已无法检查。
assess-changed-quorum = 现在{$when}时，Controller {$keeps ->
    [true] 仍有
   *[false] 可能失去
    }多数派。
assess-changed-restart = 重启这些节点{$safe ->
    [true] 现在是安全的
   *[false] 不再安全
    }：{$names}。
assess-changed-votes = 可容忍故障的 Controller 数量从 {$before} 变为 {$after}。
assess-changed-storage = 这些节点的数据现在{$storage ->
    [persistent] 位于持久卷上
    [claimed] 会随资源一起删除（deleteClaim）
    [container] 没有卷保存，会随容器一起丢失
   *[ephemeral] 一停机就会丢失
    }：{$names}。
assess-changed-unknown-storage = 有一方无法确定这些节点的数据是否在卷上：{$names}。请自行核对镜像的数据目录，然后重新生成基线。
assess-changed-namespace = 集群从命名空间 {$before} 迁到 {$after}，在那里得到的是新的空卷。
assess-changed-creation = {$is_possible ->
    [true] 现在可以创建
   *[false] 副本数超过 Broker 数量，已无法创建
    }
assess-cannot-tell = 无法判断
assess-changed-gap = 基线缺少本次评估具备的信息，请用同样的输入重新生成基线。基线中写道：{$why}
assess-changed-assumed = 这些值只有一方给出，另一方继承自未知的 Broker 配置：{$names}。请为双方都提供 Broker 配置或 `kafka-topics --describe` 的输出。
assess-vanished-topics = 这些 Topic 消失了：{$names}。
assess-vanished-nodes = 这些节点消失了：{$names}。
assess-vanished-brokers = Broker 数量从 {$before} 个减少到 {$after} 个。
assess-vanished-volumes = 这些位置上的数据不再被任何节点使用：{$names}。重命名或删除卷、Compose 项目、Strimzi 集群或节点池都会导致这种情况。新名称得到的是空卷。
assess-other-changes = 其他配置变更

## `faultline durability` 的报告

durability-survives-heading = 需要扛住什么
durability-settings-heading = 配置
durability-price-heading = 代价（模拟的中位数，未调优）
durability-remains-heading = 剩余风险举例
durability-label =
    .use = 配置
    .price = 代价
    .remains = 剩余风险
    .result = 结论
    .tried = 已尝试
    .why = 理由
    .aimed = 定向
    .random = 随机
durability-situation =
    .some-loss = 没有要求：允许丢一些消息
    .one-zone = 单个可用区故障，已启用 ELR（常规选择）
    .one-zone-without-elr = 单个可用区故障但磁盘完好，未启用 ELR
    .all-power = 全部同时断电，有 ELR
durability-yours = 你的文件要求扛住{$faults}，同时受影响的是{$racks ->
    [null] 任意多台服务器
    [0] {" "}{$servers} 台服务器
   *[other] {" "}{$racks} 个机架{$servers ->
        [0] {""}
       *[other] 外加 {$servers} 台服务器
        }
    }
durability-complete-settings = {$setting}；{$factor} 个副本分布在 3 个可用区，{$is_idempotent ->
    [true] 开启幂等
   *[false] 不开幂等
    }，{$has_elr ->
    [true] 启用 ELR
   *[false] 无 ELR
    }，禁止 Unclean 选举
durability-price = {$light_median ->
    [null] {""}
   *[other] 每秒 {$light_rate} 条时 {$light_median}，
    }每秒 {$rate} 条时 {$median}{$overload ->
    [null] {""}
   *[other] ，每秒 {$overload} 条时过载
    }
durability-price-unknown = 未知：测过的负载它都承受不了
durability-remains = {$count ->
    [0] 这些事故都没有丢消息，但更严重的事故会丢。
   *[other] 可能丢消息的情况：{$when}。
    }
durability-or-when = ；
durability-remains-leader-change = 任何一次 Leader 切换都可能丢消息。
durability-prefer-elr = 单纯的可用区宕机不需要刷盘，建议优先启用 ELR。
durability-remains-duplicates = 重试可能造成重复。
durability-remains-defect = 罕见的缺陷（*）也会丢消息。
durability-remains-longer = 在最长 {$load} 秒的事故中没有超出你的限值，更久或反复的故障仍可能超出。
durability-left-to-fuzz = 本报告只关心消息本身。`faultline fuzz {$file}` 还会检查 {$names}。
durability-none-met = 试过的配置都不满足你对消息的限值。没有尝试更多副本、其他放置方式或版本。
durability-flush-untried = 刷盘只能保住因断电而丢失的消息，所以不作考虑。
durability-keeps-records = {$setting} 在所有事故中都保住了消息。
durability-keeps-no-records = 即使刷盘，也有事故会丢消息。
durability-limit-remains = 但在“{$when}”时不满足 `{$name}` 的限值。
durability-on-copy = 定向运行的负载是每秒 {$small} 条消息，而你的负载是每秒 {$rate} 条。
durability-own-title = 每种配置能扛住哪些事故？
durability-own-column =
    .as-written = 你的文件
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all, min ISR 1
    .min-isr-2 = acks=all, min ISR 2
    .flush = acks=all, min ISR 2, 刷盘
    .unclean = 推荐配置加 Unclean 选举
durability-own-separator = ；
durability-own-lost = 丢失 {$count}
durability-own-duplicated = 重复 {$count}
durability-own-excluded = 你的 `[tolerate]` 排除了：{$names}。
durability-none-known = 无法确定哪种配置够用。
durability-none-bears = 没有可推荐的配置。这需要 {$setting}，但它{$is_known ->
    [true] 承受不了
   *[false] 未必能承受
    }每秒 {$rate} 条的负载。该负载是所有生产者之和，上限来自模型，请在 Kafka 上实测。
durability-survival-meaning = “扛住”指已确认的消息一条不丢。写入仍可能中断，局部网络故障持续多久，写入就可能中断多久。
    副本重新同步之前，可用区都算处于故障中，此时在别处重启就是第二个故障。ELR 即 Eligible Leader Replicas（KIP-966），只在 Kafka 4.1 及以后新建的集群中默认启用。
durability-brief-settings =
    .acks-1 = acks=1
    .min-isr-2 = acks=all, min.insync.replicas=2
    .flush = acks=all, min.insync.replicas=2, flush.messages=1
durability-brief-choice = {$setting}{$median ->
    [null] {""}
   *[other] （{$median}）
    }
durability-brief-common = 3 个副本和 Controller 分布在 3 个可用区，禁止 Unclean 选举，acks=all 时开启幂等。罕见的缺陷仍会丢消息。延迟是每秒 {$rate} 条时模拟的中位数，未调优。
durability-scope-usual = 各行都假设有三个可用区，并接受 Kafka 的罕见缺陷：即使故障只在一个可用区内，它们也可能丢消息。支付类业务通常选单个可用区那一行。传入带 `[tolerate]` 的场景，可以得到针对自己集群的建议。
durability-scope-yours = 副本数、副本的放置和 ELR 与你的文件一致。没有尝试 min.insync.replicas=3：它能扛住更多故障，但少一个副本就无法写入。路径均相对于报告所在目录。
durability-flush-departs = Kafka 官方文档不建议刷盘。
durability-documentation =
    .min-isr-2 = 三副本、acks=all 加 min.insync.replicas=2 正是官方文档给出的典型配置。min.insync.replicas 默认为 1，需要自己设置。
        请在所有副本都同步时在 Topic 上设置：ELR 会移除单个 Broker 上的值，每次修改都会清空 ELR。
    .flush = 刷盘与官方文档不一致，文档建议不要设置它，而是依靠副本保证持久性。但所有副本同时断电时，副本无济于事。
        没有 ELR 时，一次断电也可能丢消息，因为 ISR 中最后一个副本会带着变短的日志重新成为 Leader；这需要叠加另一个故障，比较罕见。
        请优先考虑独立供电和启用 ELR，只对确有需要的 Topic 刷盘。磁盘必须如实执行 fsync。
    .acks-1 = acks=1 不是 Java 生产者的默认值：从 Kafka 3.0 起默认是 acks=all 并开启幂等。它省去的是等待 Follower 的时间，不在意这点时间就保持默认。
durability-properties = 可用区即 `broker.rack`，Controller 也要分布在三个可用区。幂等即 `enable.idempotence=true`，禁止 Unclean 选举即 `unclean.leader.election.enable=false`。
    ELR 对应特性 `eligible.leader.replicas.version=1`，从 Kafka 4.1 起新集群默认启用；4.0 及以后的集群可以在所有 Broker 都在线时用
    `kafka-features.sh --bootstrap-server HOST:PORT upgrade --feature eligible.leader.replicas.version=1` 启用。
durability-pitfalls = 请检查每次发送的结果，超过 `delivery.timeout.ms` 发送就会失败。设置 `broker.rack` 不会迁移已有副本。
    Topic 的配置对 `__consumer_offsets` 和 `__transaction_state` 不生效。崩溃过的副本要重新加入 ISR 才有资格当选。
    没有合格副本时，Kafka 会选上一任 Leader，即使它的磁盘是空的、Unclean 选举已被禁止。详见 `faultline help empty-broker-elected`。
durability-evidence-heading = 配置是怎么选出来的
durability-evidence-lead = 从代价最低的配置试起，在 `[tolerate]` 范围内注入定向故障和随机故障。不允许丢消息时，不考虑只保证一份副本的配置。
    这些运行是模拟抽样，没有在真实 Kafka 上验证。先断网再断电的事故关闭了回写，否则只有少数时刻会丢消息。每个文件都列出了它接受的已知缺陷。请在本报告所在目录中运行命令。
durability-trial-met = {$count ->
    [0] {$setting} 不作任何保证。查看它会丢什么：
   *[other] {$setting} 扛住了 {$count} 个故障序列。继续测试：
    }`faultline fuzz {$file}`
durability-trial-as-written = 你现在的配置{$is_known ->
    [true] 扛住了 {$count} 个故障序列。
   *[false] 无法判定。请试试 `faultline fuzz`。
    }
durability-trial-failed = {$setting} 未通过{$when ->
    [null] {""}
   *[other] ：{$when}
    }（{$name}：{$found}）{$names_count ->
    [0] {""}
   *[other] ，原因是已知缺陷 {$names}，可用 `[tolerate]` 的 `known-defects` 接受它
    }。`faultline run {$file}`
durability-trial-unchecked = {$setting}：{$count ->
    [0] `[tolerate]` 中的某类故障从未生效。请尝试 `faultline fuzz {$file}`
   *[other] 有 {$count} 次运行无法判定，可以试试 `faultline fuzz {$file}`
    }
durability-when =
    .restart = Leader 重启
    .crash = Leader 崩溃
    .network-partition = 网络分区
    .zone-power-loss = 一个可用区断电
    .leader-fails-alone = 仅剩的 Leader 断电
    .all-power-loss = 全部断电
    .dead-disks = 两块磁盘损坏
durability-column =
    .restart = Leader 重启
    .crash = Leader 崩溃
    .network-partition = 网络 分区
    .zone-power-loss = 可用区 断电
    .leader-fails-alone = 仅剩的 Leader 断电
    .all-power-loss = 全部 断电
    .dead-disks = 两块磁盘 损坏
durability-short-column =
    .restart = 重启
    .crash = 崩溃
    .network-partition = 网络分区
    .zone-power-loss = 可用区
    .leader-fails-alone = 仅剩
    .all-power-loss = 全部断电
    .dead-disks = 两块坏盘
durability-columns = 负载为每秒 {$rate} 条。仅剩：Follower 都不在时 Leader 断电。
durability-settings =
    .as-written = 你现在的配置
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all 加 min.insync.replicas=1
    .min-isr-2 = acks=all 加 min.insync.replicas=2
    .flush = acks=all 加 min.insync.replicas=2 和 flush.messages=1
    .without-elr = acks=all 加 min.insync.replicas=2，未启用 ELR
    .unclean = 推荐配置加 Unclean 选举
durability-row =
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all, min.insync.replicas=1
    .min-isr-2 = + min.insync.replicas=2
    .flush = + flush.messages=1
    .without-elr = min.insync.replicas=2，不刷盘，未启用 ELR
durability-short-row =
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all
    .min-isr-2 = + min ISR 2
    .flush = + 刷盘
    .without-elr = min ISR 2，无 ELR
durability-failure = {$failure ->
    [slow] 消息延迟
    [crash] {" "}{$count} 次崩溃
    [power-loss] {" "}{$count} 次断电
    [stop] {" "}{$count} 次正常停机
    [isolate] {" "}{$count} 次机器隔离
    [partial-cut] {" "}{$count} 次网络中断
    [lost-disk] {" "}{$count} 块坏盘
   *[other] {" "}{$count} 次 {$failure}
    }
durability-title = 各种配置会丢多少消息？
durability-subtitle-lost = 粗体：丢失条数的中位数，负载为每秒 {$rate} 条。
durability-subtitle-stops = 小字：写入中断多久。{$has_racks ->
    [true] {""}
   *[false] 这里的可用区只有 Leader 一台机器。
    }
durability-subtitle-alone = “仅剩”指两个 Follower 都不在。
durability-lost-heading = 丢失条数
durability-stops-heading = min ISR 2 写中断
durability-stops = 中断 {$time}
durability-unknown = 未知
durability-none = 不丢
durability-no = 无
durability-some = 部分
durability-all = 全部
durability-legend-defect = * Kafka {$kafka} 的已知缺陷在这些故障下可能丢消息。
durability-legend-unknown = 未知：在这个集群中没有一次运行造成该事故。
durability-legend-simulated = 模拟的 Kafka {$kafka}，尚未在真实 Kafka 上运行。
durability-legend-confirmed = 真实的 Kafka {$kafka} 证实了全部 {$cells} 格是否丢消息。条数和时间来自模拟。
durability-legend-partly = 真实的 Kafka {$kafka} 证实了 {$cells} 格中的 {$confirmed} 格是否丢消息，带“?”的除外。条数和时间来自模拟。
durability-heading = acks 该怎么选？
durability-kind = 持久性报告
durability-origin = “假设”一节中的集群
durability-other-language = English
durability-made-by = 生成本报告的命令：
durability-fewest-heading = 最少几次故障就会丢消息
durability-failure-meaning = 一台机器崩溃、停机、暂停、断电或磁盘损坏，或一次网络中断，各算一次故障。响应丢失和长时间延迟也算，不触发任何超时的延迟不算。
durability-fewest-none = 搜索在 {$schedules} 种故障组合中没有发现丢失，但图中可能有。
durability-fewest-complete = 搜索中故障更少的全部 {$schedules} 种组合都没有丢消息。
durability-fewest-sampled = 故障更少的组合只试了 {$schedules} 种，所以更少的故障也可能够用。`--deep` 会全部尝试。
durability-fewest-defect = 这里没有算上下文的已知缺陷（*），它需要的故障可能更少。
durability-watch = 观看回放
durability-mirror = 整个集群被毁时，任何配置都保不住消息，这需要镜像：`faultline help mirror.md`。
durability-defects-heading = Kafka 的已知缺陷
durability-defects-lead = Kafka 4.4 的这些缺陷在 acks=all 下也会丢消息，无需断电或坏盘。它们需要罕见的时序或运维操作。
    它们由 Faultline 发现，尚未经 Kafka 开发者审阅。各页面说明了真实 Broker 的表现。第一个在场景中叫 equal-epoch-drops-pending。
durability-defects =
    .forgotten-isr-proposal = Leader 的元数据滞后时两个 Follower 重新加入 ISR，随后网络中断并崩溃：
    .missed-replacement = Leader 的元数据滞后时 Leader 被换走又换回，伴随网络中断和崩溃：
    .eligible-but-moved = 一个 Broker 宕机期间，运维把分区迁走又迁回，随后 Leader 停机：
    .raised-min-isr-unheard = Follower 离开 ISR 时，运维把 min.insync.replicas 调到 2，随后崩溃：
durability-modes-heading = 为什么会丢
durability-loss = {$setting}，{$when}：丢失 {$amount}{$real ->
    [null] {""}
   *[other] （Kafka：{$real}）
    }。
durability-kafka-heading = 在 Kafka 上验证
durability-kafka-method = 丢消息只需一次运行即可证实，“不丢”需要三次。条数与 Kafka 相差不超过三倍时才会给出。写入中断的时间没有对比。
durability-differs = Kafka 在 {$cell} 上结果不同。
durability-assumptions-heading = 假设
durability-assumptions = 模拟的 Kafka {$kafka} 有 {$brokers} 个 Broker、3 个副本。ELR {$has_elr ->
        [true] 已启用
       *[false] 未启用
    }，Unclean 选举{$is_unclean ->
        [true] 已启用
       *[false] 未启用
    }。每一格都以每秒 {$rate} 条的速度写入 {$load} 秒，Follower 最多落后 {$lag} ms。故障持续约 {$lasts} 秒，Follower 离开 {$away} 秒。{$has_racks ->
        [true] 可用区指 Leader 所在的机架。
       *[false] 一个可用区只有一个 Broker，即 Leader。
    }
    故障越久，丢得越多，写入中断也越久。断电的 Leader 不会关闭连接，所以即使已有新 Leader，生产者也可能等到 `request.timeout.ms`。
    每格给出 {$seeds} 次运行中丢失量的中位数。
    消息已被确认（acks=0 时为已发送）却不复存在，就算丢失。
    搜索不包括唯一 Controller 的磁盘（`faultline help cluster-metadata-lost`）。其他假设：{$assumed}。
durability-last-row = 最后一行是同一版本关闭 ELR 后的结果。`--kafka 3.9` 会测量那个版本本身。
durability-other-partitions = Leader 和 Follower 指第一个生产者的分区 0。这些 Broker 也可能是其他分区的 Leader，那些分区的丢失同样计入。
durability-inversion = {$safer} 看起来比 {$other} 更差。原因未知，不要认为后者更安全。
durability-bug = 这个版本的一个 bug 在 {$cell} 中丢了消息。
durability-unfinished = {$count} 次运行没有结束，未计入。
durability-own-columns = min ISR 指 min.insync.replicas，刷盘指 flush.messages=1。
durability-own-legend = ✓：该配置保证在这种事故中不丢消息，运行中也没有丢失或重复。无保证：这些运行没有丢，但换一次可能会丢。重复：最差的一次定向运行中重复的消息数。
durability-own-failure = {$setting} 在{$when}时{$has_failed ->
    [true] 未通过
   *[false] 损害了消息
    }。
durability-own-legend-unknown = ?：事故没有发生，或这次运行无法判定。
durability-own-legend-impossible = n/a：该配置下不可能发生。
durability-own-moments = 如果定向运行丢了消息，同一故障会再在随机时刻发生，格中是会丢消息的时刻数。负载是你的每秒 {$rate} 条消息，链路延迟 {$latency}。
durability-own-moments-legend = 这些是模型中的时刻，不是生产环境的故障率。
durability-own-moments-on-copy = *：负载只有每秒 {$rate} 条消息，你的负载下会丢消息的时刻可能更多。
durability-own-share = {$count}/{$all}
durability-own-comma = ，
durability-own-possible = 但可能丢
durability-own-unpromised = 无保证
durability-own-up-to = 最多丢 {$count}
durability-own-settings = {$setting}{$is_idempotent ->
    [true] ，开启幂等
   *[false] {""}
    }{$is_unclean ->
    [true] ，禁止 Unclean 选举
   *[false] {""}
    }
durability-load-and-links = 每秒 {$rate} 条消息，链路延迟 {$latency}
durability-worst-heading = 最严重的丢失
durability-worst-of = {$setting} 最多丢失
durability-worst-loss = {$when}时丢失 {GROUPED($count)} 条，相当于 {$time}的写入（{$under}）。
durability-cell-worst = {$label}运行中最严重的一次：{$text}
durability-cell-moments = {$all} 个随机时刻中有 {$count} 个会丢消息（{$under}）。
durability-moments-heading = 哪些时刻会丢消息？
durability-moments-title = {$when}时
durability-moments-subtitle = 每根柱子是一个随机时刻丢失的消息数，按时间排序。负载为{$under}。
durability-reason-cell = {$setting}：{$other}，{$when}时消息会{$is_loss ->
    [true] 丢失
   *[false] 重复
    }。
durability-reason-no-cell = {$setting}：没有哪一格显示缺了它会有损害。{$count ->
    [0] {""}
   *[other] 你的 `[tolerate]` 排除了它要防的事故：{$names}。
    }
durability-demanded =
    .acks-1 = acks=1
    .acks-all = acks=all
    .min-isr-2 = min.insync.replicas=2
    .flush = flush.messages=1
    .idempotence = enable.idempotence=true
    .clean-elections = unclean.leader.election.enable=false
durability-without =
    .acks-1 = 若用 acks=0
    .acks-all = 若用 acks=1
    .min-isr-2 = 若设为 1
    .flush = 若不设置
    .idempotence = 若用没有幂等的 acks=1
    .clean-elections = 若允许 Unclean 选举
durability-purpose =
    .acks-1 = acks=0 时，生产者不知道写入失败了。
    .acks-all = acks=1 时，消息确认的那一刻只有 Leader 有它。
    .min-isr-2 = 设为 1 时，ISR 中只剩 Leader 也会确认消息。
    .flush = 不设置时，已确认的消息可能还不在任何磁盘上。
    .idempotence = 不开幂等时，重试可能把消息写两次。
    .clean-elections = Unclean 选举会让缺少消息的副本成为 Leader。
durability-listed-faults = {$names}
durability-usual-faults = 常见故障{$added_count ->
    [0] {""}
   *[other] 以及{$added}
    }{$removed_count ->
    [0] {""}
   *[other] （不含{$removed}）
    }
durability-faults =
    .slow = 网络变慢
    .crash = 崩溃
    .power-loss = 断电
    .stop = 正常停机
    .partial-cut = 局部断网
    .isolate = 网络隔离
    .pause = 进程暂停
    .late-metadata = 元数据滞后
    .lost-response = 响应丢失
    .member-crash = 成员崩溃
    .client-crash = 客户端崩溃
    .lost-disk = 磁盘损毁
    .overload = 过载
    .disk-error = 磁盘错误
    .lying-disk = 磁盘谎报刷盘
    .wrong-clock = 时钟错误
    .elect-preferred = 首选副本选举
    .reassign = 分区迁移
    .min-isr = 修改 min.insync.replicas
durability-copy = 复制
durability-close = 关闭
durability-card-result = {$count ->
    [0] 没有任何保证，尽管各事故都未超出你对丢失的限制
   *[other] {$all} 种事故中有 {$count} 种{$allows_loss ->
        [true] 丢失过多消息
       *[false] 会丢消息
        }
    }
durability-caveat = {$setting}。{$median ->
    [null] {""}
   *[other] 延迟中位数随之变为 {$median}。
    }{$flushes ->
    [true] Kafka 不建议逐条刷盘。
   *[false] {""}
    }
durability-card-price = 每秒 {$rate} 条时，延迟中位数为 {$median}。
durability-card-tag = {$is_own ->
    [true] 适合你的文件
   *[false] 通常的选择
    }
durability-card-choice =
    .one-zone = 一个 Broker 或一个可用区故障时不丢消息*
    .one-zone-without-elr = 一个可用区故障而磁盘完好时不丢消息*
    .yours = 在所有试验中都保住了你的消息
durability-card-properties = # 生产者 | acks={$is_all ->
    [true] all
   *[false] 1
    } | enable.idempotence={$is_idempotent} | # Topic{$is_own ->
    [true] {""}
   *[false] ：3 个副本分布在 3 个可用区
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
    .one-zone-without-elr = 集群是在 Kafka 4.1 之前创建的吗？请开启 ELR（合格 Leader 副本），否则需要加上
    .all-power = 要扛住全部断电，需要加上
durability-added =
    .min-isr-2 = min.insync.replicas=2
    .flush = flush.messages=1
durability-mode = {$name}。{$rule}
durability-matrix-opens = 点击一格可查看原因和命令。
durability-one-place = 一个 Broker 或可用区
durability-several-places = 多处同时
durability-key-slight = 丢失不足一秒的写入。
durability-key-grave = 一秒或更多。
durability-matrix-setting =
    .acks-0 = acks=0
    .acks-1 = acks=1
    .acks-all = acks=all
    .min-isr-2 = acks=all
    .flush = acks=all
    .without-elr = acks=all
durability-matrix-detail =
    .acks-all = min.insync.replicas=1，默认值
    .min-isr-2 = min.insync.replicas=2
    .flush = min.insync.replicas=2，flush.messages=1
    .without-elr = min.insync.replicas=2，无 ELR
durability-matrix-column =
    .restart = Leader 重启
    .crash = Leader 崩溃
    .network-partition = Leader 被隔断
    .zone-power-loss = 可用区断电
    .leader-fails-alone = 仅剩的副本故障
    .all-power-loss = 全部断电
    .dead-disks = 两块磁盘损坏
durability-cell-seeds = {$all} 次模拟运行中有 {$count} 次丢了消息。{$has_defect ->
    [true] 最后一条命令展示一个会丢消息的已知缺陷。
   *[false] {""}
    }
durability-commands-folder = 命令需在本报告的目录中运行。
durability-how-heading = 如何丢失
durability-method-heading = 注意事项与方法
durability-apply-heading = 应用这些配置之前
durability-survival-heading = “扛住”的含义
durability-load-caveat = 不要据此规划集群容量：这些曲线没有在 Kafka 上运行过。
durability-strips-heading = 同一次故障的每个时刻
durability-load-heading = 负载下的代价
durability-load-title = 延迟中位数随负载的变化
durability-load-shape = 代价来自模拟：{$producers} 个生产者同时写入，{$partitions} 个分区，消息最大 {$bytes} 字节，每次 fsync 耗时 {$fsync}。
durability-load-rate = 每秒消息数
durability-load-overload = 过载：积压持续增长，或发送失败
durability-load-curve =
    .acks-1 = acks=1
    .min-isr-2 = acks=all
    .flush = acks=all 加 flush.messages=1
durability-load-between = {$setting} 能承受每秒 {$rate} 条消息，延迟中位数为 {$median}，但承受不了每秒 {$overload} 条。
durability-load-at-least = {$setting} 能承受每秒 {$rate} 条消息，延迟中位数为 {$median}。更高的负载没有测量。
durability-load-below = {$setting} 承受不了每秒 {$overload} 条消息。更低的负载没有测量。
durability-load-unknown = 没有一次运行能结束，因此 {$setting} 的上限未知。
durability-load-method = acks=0 的生产者不等待确认，所以没有曲线。没有故障时，`min.insync.replicas` 不增加延迟。
    Kafka 对一个请求里的各个分区逐个刷盘，因此分区越多，刷盘的代价越大。每次追加最多同步三个文件。
    这里的上限只适用于这些生产者，取决于生产者的数量、`batch.size` 和 `linger.ms`。你的文件没有设置时，后两者取 Kafka 的默认值。
durability-load-trust = 这些曲线没有在真实 Kafka 上运行过，而且模型默认不计 CPU 耗时。规划集群容量前，请在自己的机器上实测。
    模型忽略 `num.io.threads` 和 `num.replica.fetchers`，而调大它们可能降低刷盘的代价。
    `faultline help fidelity.md` 给出了另一条刷盘曲线与 Kafka 的对比。

# `faultline fuzz` 和 `faultline durability` 的事故。
incident-title = {$incident ->
    [own-faults] 发生文件中的故障
    [no-fault] 没有故障
    [deployment] 消费组逐个成员重新部署
    [slow-broker] 一个 Broker 变慢
    [leader-crash] Leader 崩溃
    [lost-response] 一个响应丢失
    [split-network] {incident-unit}网络断开
    [cut-then-failure] {incident-unit}网络断开后{incident-verb}
    [shrunken-isr] 缩小后的 ISR {incident-verb}
    [all-replicas] 所有副本断电
    [coordinator] 协调器故障
    [controller] {$brokers ->
        [0] Controller
       *[other] Controller 和 Leader
        } {incident-verb}
    [outage] {incident-unit}{$struck_by ->
        [crash] 长时间宕机
       *[other] {incident-verb}
        }
    [frozen-servers] {$racks ->
        [0] {incident-unit}{incident-verb}
       *[other] {incident-unit}的服务器卡住
        }
    [stranded-client] {incident-unit}连同其中的客户端{incident-verb}
    [client-crash] {$struck_by ->
        [member-crash] 一个组成员崩溃
       *[other] 客户端崩溃
        }
    [client-cut] 生产者网络断开
    [client-freeze] 客户端卡住
    [rolling-restart] Broker 滚动重启
   *[other] {incident-unit}{incident-verb}
    }
incident-unit = {$racks ->
    [0] {$brokers ->
        [1] Leader{" "}
       *[other] {$brokers} 个副本
        }
   *[other] {$racks} 个机架{$brokers ->
        [0] {""}
       *[other] 和 {$brokers} 个 Broker{" "}
        }
    }
incident-verb = {$struck_by ->
    [power-loss] 断电
    [lost-disk] 磁盘损坏
    [isolate] 被隔离
    [pause] 卡住
    [stop] 停机
    [crash] 崩溃
   *[other] 故障
    }
