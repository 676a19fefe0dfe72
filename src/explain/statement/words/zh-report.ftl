# The Chinese words of `en-report.ftl`.

## Separators and names

comma = ，
semicolon = ；
colon = ：
and = {" "}且{" "}
comma-and = ；
together-with = {" "}加{" "}
seed-number = 种子 {$seed}
seed-range = {$first} 至 {$last}
in-seconds = {$amount} 秒
in-milliseconds = {$amount} 毫秒
untitled-explanation = 关于“{$name}”
all-clients = 所有客户端
affiliation = {$kind ->
    [group] 消费组
   *[topic] Topic
    } {$name}
run-name = {$variant ->
    [null] {""}
   *[other] {$variant}，
    }{seed-number}
counted-records = {GROUPED($amount)} 条消息

## What a run assumes

assumed-disk = {$name ->
    [cloud] 云盘
    [nvme] NVMe 磁盘
    [hdd] 机械磁盘
    [instant] 无延迟的磁盘
   *[other] {$name} 磁盘
    }{$fsync ->
    [null] {""}
   *[other] ，刷盘耗时 {$fsync}
    }
assumed-writeback = 页缓存在 {$age} 内{$bytes ->
    [null] {""}
   *[other] 或达到 {$bytes} 字节时
    }回写
assumed-links = {$has_others ->
    [true] 多数
   *[false] {""}
    }链路延迟 {$latency}
assumed-own-disk = 刷盘耗时 {$fsync}，磁盘带宽 {$megabytes} MB/s
assumed-no-writeback = 页缓存不回写
assumed-kraft = 采用 KRaft 而非 ZooKeeper 的规则
assumed-racks = 跨可用区另加 {$time}
assumed-event-cost = 每个事件耗时 {$time}
assumed-old-records = 磁盘上已有旧消息
assumed-clients = 客户端为 {$names}

## Expectations, and the problems of a run

check-obstacle = {$kind ->
    [nothing-sent] 没有发出任何消息
    [nothing-acknowledged] 没有消息得到确认
    [no-producer-waits] 没有生产者等待确认
    [no-group] 没有消费组读取这些消息
    [no-commit] 消费组没有提交已处理的消息，或者它是共享组
    [no-recovery] 消费组始终没有在目标集群上恢复消费
    [unreadable] 有 {$amount} 条消息无法读回
    [no-fault] 它从第一个 `[[fault]]` 算起，而没有故障发生
    [backlog-outlasts-load] 积压尚未消除，生产者就已停止
    [faults-too-late] 所有故障都在负载结束后才开始
    [never-ended] 运行结束时，这段时间还没有结束
    [group-not-done] 运行结束时，消费组 {$group} 还没有完成工作
    [cut-short] 运行提前结束了一个故障，这段时间可能因此偏短。请把 `duration` 设为至少 `{$seconds}s`
    [share-group-unseen] 针对 poll 的检查看不到共享组的消费者
    [keys-may-move] 生产者的哈希方式不同或分区数有变化，key 本来就可能换分区（对消费组的影响见 `reordered`）
    [not-calm] 场景不满足 `calm` 的条件，或运行没有完成
    [client-hangs] 有客户端卡住，运行没有完成
   *[not-measured] 本次运行测不到这个指标
    }
expectation-place = {$topic ->
    [null] {""}
   *[other] （Topic {$topic}）
    }{$group ->
    [null] {""}
   *[other] （消费组 {$group}）
    }{$cluster ->
    [null] {""}
    [source] （源集群）
   *[target] （目标集群）
    }
advice-on-unchecked = {$is_late ->
    [true] 请让故障早一些开始，或发送更多消息。
   *[false] {""}
    }{$variant ->
    [null] 要略过这项检查，请把它从 `[expect]` 中删除
   *[other] 要略过这个变体，请在 `[expect]` 中只选其他变体，例如 `"{$variant}" = {"{ … }"}`
    }
problem-failed = 预期 {$claim}，实际为 {$found}
problem-unchecked = 预期 {$claim} 无法检查，因为{$reason}
problem-seeds = {$tried} 个种子中有 {$failed} 个未通过，这是其中之一
problem-slow-links = 本次运行使用慢速链路（`{$latency}`）{$is_on_copy ->
    [true] 和较小的负载
   *[false] {""}
    }，相当于繁忙或相距较远的集群。在这样的链路上，{$slow_tried} 个种子中有 {$slow_failed} 个失败；在文件自己的链路上，{$tried} 个中有 {$failed} 个失败。本次运行保存在 `{$file}`，其中没有对等待时间的限制。如果只想检查自己的链路，请在 `[cluster]` 中设置 `latency`
problem-not-calm = 场景不满足 `calm` 的条件：请修正场景，或删除 `calm = true`
problem-panicked = 运行发生 panic：`{$message}`
problem-unfinished = 运行未能结束：`{$waiting}`
problem-defects = 本次运行触发了这些已开启的缺陷：{$names}
problem-loss = 丢失了 {$amount} 条消息。{$ruling}
problem-unmatched = {$name} 的输出中，没有一行既匹配 `processed`，又对应它从 {$topic} 拉取的消息
problem-unrepeatable = 这个种子两次运行的过程不同，可能无法重放。某个命令依赖了未被模拟的因素，例如文件的时间
fault-refused = 被拒绝，错误原文为 `{$error}`
fault-roll-unfinished = {$end ->
    [given-up] 放弃了
   *[duration] 没有在场景的 `duration` 内完成
    }。它的最后一步在 {$time}，此后一直在等待{$step ->
    [interval] 间隔结束，以便停止 {$name}
    [budget] {" "}`[tolerate]` 允许停止 {$name}
    [stop] {" "}{$name} 停止
    [start] 启动 {$name}
    [sync] {" "}{$name} 重新同步
   *[partitions] {" "}{$name} 分到分区
    }
fault-not-tolerated = 超出了 `[tolerate]` 的范围，始终没有开始
fault-without-effect = 始终没有生效
problem-of-fault = 故障 {$number}（`{$what}`{$line ->
    [0] {""}
   *[other] ，第 {$line} 行
    }）{$problem}
postponed-faults = 故障 {$numbers} 因 `[tolerate]` 而等待到 {$times}
fault-cut-short = 故障 {$number} 本应持续 {$for_ms}，但 `duration` 使它在 {$lasted_ms} 后就结束了
late-faults = 负载在 {$time} 就已结束，故障 {$numbers} 在此之后才开始

## Changes that are more than a setting

change-one-at-a-time = 逐台操作，间隔 {$gap}
change-await-recovery = 等每台机器恢复后再停下一台（去掉 interval）
change-in-fault = 故障 {$fault} 中改为 {$key}={$value}
change-for-groups = {$change}（用于消费组 {$groups}）
change-for-topics = {$change}（用于 {$topics}）
change-spread-replicas = 迁移 {$topics} 的副本，使每个副本位于不同的机架
change-spread-members = 把 {$groups} 的成员分散到机架 {$racks}
change-split-group = 让 {$group} 中读取 {$topics} 的成员使用单独的消费组
change-reassign = 先把 {$topics} 的副本从 Broker {$numbers} 迁走
change-stop-broker = 在 Broker {$broker} 异常期间停止它
change-own-ids = 每个生产者使用单独的 transactional.id
change-restart = 故障 {$fault} 结束后重启 Broker {$broker}
change-stop-members = 先停止 {$group} 的旧成员，再启动新成员
change-on-target = 在目标集群上设置 {$key}={$value}

## Who applies a change

step-owner = {$kind ->
    [operator] 运维人员
    [controllers] Controller
    [brokers] Broker
    [features] 集群的特性级别
    [server-files] Broker 和 Controller 的配置文件（需重启）
    [controller-files] Controller 的配置文件（需重启）
    [broker-files] Broker 的配置文件（需重启）
    [cluster-default] 集群级默认配置
    [topic] Topic {$name}
    [group-on-brokers] 消费组 {$name} 在 Broker 上的配置
    [producers] {$topic} 的生产者（{$library}）
    [group] 消费组 {$name}（{$library}）
    [producer-of-group] 消费组 {$name} 的生产者（{$library}）
    [consumers] {$topic} 的消费者（{$library}）
    [mirror] MirrorMaker
   *[target-brokers] 目标集群的集群级默认配置
    }
step-with-owner = {$owner}：{$change}
step-removal = 删除 {$name}
step-before = 原为 {$value}
step-limits = 针对 {$limits}
step-precaution = 作为预防
all-steps = 以上全部
comparison =
    .title = 改动前后
    .owner = 执行方
    .change = 改动
    .was = 原值
    .limits = 针对
    .metric = 预期
    .before = 改动前
    .after = 改动后
    .lines = 如何应用
    .without-lines = 上表中还有其他改动，它们无法用一行配置完成。
    .markdown = 用于变更申请的 `Markdown`，含代价和仍未解决的问题
comparison-seed = 两次运行的种子都是 {$seed}。

## Tables

heading =
    .variant = 变体
    .expect = 预期
    .written = 已写入
    .lost = 丢失
    .missing = 缺失
    .skipped = 跳过
    .reprocessed = 重复处理
    .rpo = RPO
    .rto = RTO
    .happened = 出现次数
    .chance = 概率（95% 置信区间）
    .least = 最小
    .median = 中位数
    .most = 最大
expectations-cell =
    .none = 无
    .met = 满足
    .unchecked = 未检查
    .failed = 未满足
table-legend = 消息数：“丢失”指已确认或以 acks=0 发出，无人删除却不复存在；“跳过”指被消费组跳过；“重复写入”指在日志中出现多次；“发送失败”指被拒绝或未获确认。时间：“写入中断”是最差分区上超过 1 秒的等待之和；“消费停滞”指有消息等待而消费组没有进展；“延迟”是发送延迟的 p99。“未测量”指本次运行测不到该指标。
mirror-legend = “丢失”和“缺失”指已写入却不在目标集群上；“跳过”和“重复处理”针对切换了集群的消费组；RPO 是其中最早的一条消息已写入多久；RTO 是从源集群停止服务到消费组恢复读取的时间。其余指标、图表和回放都只反映源集群。
not-measured = 未测量
row-of-run = 本次运行
row-of-topics = 所有 Topic
row-in-topic = {$name}（Topic {$topic}）
row-of-failures = 运行未通过
share-of-runs = {$runs} 次中有 {$hits} 次
share-interval = {$low}%–{$high}%
remark-source = 源集群：{$harm}
remark-metric = {$name} {$value}
remark-rebalances = 再均衡耗时 {$time}
remark-lag = 按已提交 offset 计算的积压最高为 {$lag}
remark-markers = 消息已全部处理，剩余的积压只是事务标记
remark-idle = {$names} 没有分到分区
remark-unjoined = 结束时仍在等待加入：{$names}
remark-unchecked = 未检查：`{$names}`
remark-topics = 另有 {$amount} 个 Topic，其中 {$losing} 个丢失了消息，{$harmed} 个受到损害

## Pages

ruling-after = {$event ->
    [null] {""}
   *[other] 发生在第 {$event} 个事件之后。
    }{$ruling}
further-ruling = 另一部分：
expectation-met = 已满足
expectation-failed = 未满足
expectation-unchecked = 无法检查，因为{$reason}
ruling-with-expectation = 预期 {$expected} {$result}。{$ruling}
fault-never = 未发生
fault-period = {$start} 至 {$end}
origin-scenario = 场景 {$name}
origin-lessons = {$amount} 节内置课程
origin-playground = 本页 URL 中的场景和种子
origin-no-file = 没有输入文件，所有配置均为假设值

## Marks of homework

mark-not-toml = 第 {$line} 行不是合法的 TOML：`{$message}`
mark-added = 不能添加 `{$key}`
mark-removed = 不能删除 `{$key}`
mark-changed = `{$key}` 必须保持为 `{$value}`
mark-not-offered = `{$key}` 只能取这些值：`{$values}`
mark-failed = {run-name}：{$problems}
mark-no-task = 无法读取老师的作业文件

## Charts

chart-scenario = 场景 {$name}{$has_mirror ->
    [true] （仅源集群）
   *[false] {""}
    }
chart-enlarge = 点按图表可放大。
chart-strips-title = 每加一项配置，断电会丢订单的时间就短一截
chart-strips-subtitle = 每根柱子是 Broker 1 在该时刻断电时丢失的订单数。共 {$runs} 次运行，超时均为 Kafka 的默认值。
chart-strips-count = 会丢订单的时刻
chart-first-rows = 共 {$all} 行，这里只显示前 {$shown} 行。
chart-run = 场景 {$scenario}，{$variant}，种子 {$seed}
chart-subtitle = {$name}，{$seeds}。假设：{$assumed}。
chart-same-seeds = 每行用同一组种子运行 {GROUPED($runs)} 次
chart-nothing-lost = 没有消息丢失。
chart-nothing-sent = 没有发出任何消息。
chart-lost-in-runs = {$runs} 次运行中有 {$hits} 次丢失了消息。
chart-all-lost = 每个变体都丢失了消息，最多 {GROUPED($most)} 条。
chart-only-kept = 只有 {$settings} 保住了全部消息。
chart-only-lost = 只有 {$settings} 丢失了消息。
chart-some-lost = {$all} 个变体中有 {$losing} 个丢失了消息。
chart-no-pause = 写入中断从未超过 1 秒。
bar-of-sent = {GROUPED($most)} 条（共发送 {GROUPED($sent)} 条）
bar-mostly-none = 多数没有，最长 {$most}
bar-pauses = {$median}，最长 {$most}
chart-sample = {$sample ->
    [run] 次运行
   *[other] 个场景
    }
chart-dot = 每个点是一{chart-sample}，条形表示中位数
bar-never = {GROUPED($runs)} {chart-sample}都没有
bar-sometimes = 最多 {GROUPED($most)} 条，{$hits}/{$runs} {chart-sample}{$interval ->
    [null] {""}
   *[other] （{$interval}）
    }
chart-unfinished = {GROUPED($runs)} 次运行未能结束。
chart-lost = {counted-records}中丢失了 {GROUPED($lost)} 条。
chart-harm = {$varies ->
    [true] 最多{" "}
   *[false] {""}
    }{counted-records}{$harm ->
    [unreadable] 无法读回
    [failed] 发送失败
    [skipped] 被消费者跳过
    [deleted] 被有意删除
    [duplicated] 被重复写入
   *[reprocessed] 被重复处理
    }{$settings ->
    [null] {""}
   *[other] ，只发生在 {$settings} 时
    }。
chart-pause = 写入{$varies ->
    [true] 最长
   *[false] {""}
    }中断了 {$time}。
panel =
    .lost = 丢失的消息
    .unreadable = 无法读回的消息
    .skipped = 跳过的消息
    .duplicated = 重复写入的消息
    .failed = 失败的发送
    .reprocessed = 重复处理的消息
    .deleted = 删除的消息
    .pauses = 写入中断时间
chart =
    .lost = 确认后丢失
    .missing = 以 acks=0 发出后丢失
    .other-harm = 其他损害
    .pauses = 最差分区上超过 1 秒的中断
    .unfinished = 未能结束
    .none = 无
    .unsent = 没有发送消息
    .no-wait = 未知：acks=0 不等待确认

## The chart of an incident

why-not = {$variant} 时没有发生：{$name}
why-not-text = 这种故障模式出现在 {$leading} 时，本次运行中没有出现。
view-unchanged = 现状
view-changed = {$variant ->
    [null] {""}
   *[other] {$variant}，
    }{$kind ->
    [fix] 修复后
   *[other] 改动后
    }
incident-chart = 事故经过：{$run}
incident-cluster = {$has_mirror ->
    [true] 源集群：
   *[false] {""}
    }{$brokers} 个 Broker{$zones ->
    [0] {""}
   *[other] ，分布在 {$zones} 个可用区
    }，{$partitions ->
    [null] {""}
   *[other] {GROUPED($partitions)} 个分区，
    }{counted-records}
incident-first-faults = 共 {$all} 个，只列出前 {$shown} 个
incident-value = {$value}（{$times}）{$limit ->
    [null] {""}
   *[other] ，预期 {$limit}
    }
incident-records = {counted-records}（{$times}）{$all ->
    [null] {""}
   *[other] ，共 {$all} 条
    }
incident-records-without-time = {counted-records}，时刻未知
incident-member-end = {$member} 在 {$time}{$has_closed ->
    [true] 正常退出
   *[false] 崩溃
    }{$back ->
    [null] {""}
   *[other] ，{$back}重启
    }
incident-more = 另有 {$amount} 个
incident-peak = ▲ 最高 {$value}
incident-zone = 可用区 {$name}
incident-servers = {$amount} 台服务器
incident-down = {$amount} 台已停止
incident-replicas = {$amount ->
    [0] 不是 Leader
   *[other] {GROUPED($amount)} 个分区的 Leader
    }{$behind ->
    [0] {""}
   *[other] ，{GROUPED($behind)} 个副本未同步
    }
incident-panel =
    .faults = 故障
    .write-outage = 写入中断
    .stall = 最长的停滞
    .read-delay = 读取方最长的等待
    .commit-outage = 无法提交的最长时间
    .processing-delay = 处理延迟
    .member-ends = 退出的成员
    .lost = 丢失
    .skipped = 跳过
    .duplicated = 重复写入
    .reprocessed = 重复处理
    .servers = 服务器
    .down = 已停止
    .out-of-sync = 黄色：未同步
    .active = 活跃 Controller
    .sent = 每秒发送的消息
    .acked = 每秒确认的消息
    .messages-in = 最接近 MessagesInPerSec
    .latency = 延迟（p99）
    .when-acked = 按确认的时刻统计
    .under-replicated = 副本不足的分区
    .under-replicated-metric = 最接近 UnderReplicatedPartitions
    .offline = 离线的分区
    .committed-lag = 消费积压总量
    .under-min-isr = 低于最小 ISR 的分区
    .all-partitions = 所有分区中等待的消息
    .disk = 已用空间（kB）

incident-lag = {$group} 的积压

## The table of topics and groups

parts =
    .name = {""}
    .topic = Topic
    .group = 消费组
    .losses = 丢失
    .wait = 最长等待
    .lag = 单个分区的最大积压
    .recovery = 恢复时间
parts-rest = 另有 {$amount} 个见 report.json。

## The chart of an assessment

assess-grid-min-isr = 最小 ISR{" "}
assess-grid-subtitle = 模拟对象：{$cluster}{$left_out ->
    [0] {""}
   *[other] 图中省略了最安全的 {$left_out} 类。
    }
assess-grid-word =
    .safe = 安全
    .stops = 停写
    .loses = 丢失
assess-grid-meaning =
    .safe = 最多发生一次 Leader 切换
    .stops = 写入要等到事故结束
    .loses = 已确认的消息会丢失
