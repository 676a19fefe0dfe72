# The Chinese words. `en.ftl` has the same messages, and describes the conventions.

## Parts of sentences

at = {$ns ->
    [0] 开始时或更早
   *[other] {SECONDS($ms)}时
    }，
with-error = {$error ->
    [null] {""}
   *[other] （{$error}）
    }
the-broker = {$broker ->
    [null] Broker
   *[other] Broker {$broker}
    }

## Records

sent = {$is_resend ->
    [true] {$at}{$machine} 上的应用对消息 {$record} 再次调用 send()。
   *[false] {$at}{$machine} 向 {$partition} 发送消息 {$record}。
    }
attempted = {$at}{$machine} 把含消息 {$record} 的批次发给 Broker {$broker}（第 {$attempt} 次尝试）。
retried = {$at}{$machine} 遇到 {$error}，决定重试消息 {$record}。
resumed = {$at}{$machine} 重启后从保存的位置 {$from} 继续发送，而 {$reached} 之前的消息已经发送过。
send-ended = {$at}{$machine} {$outcome ->
    [acked] 收到消息 {$record} 的确认
    [not-awaited] 不等确认就把消息 {$record} 视为已发送（acks=0）
    [failed] 发送消息 {$record} 失败
   *[unknown] 对消息 {$record} 的发送已结束，结果未知
    }{with-error}。
idle = {$at}{$machine} 向 Broker {$broker} 发送批次，距上次向它发送已有 {$idle_ms}。
appended = {$at}{$machine} 作为 Leader（epoch {$epoch}）把消息 {$record} 写入 offset {$offset}。
replicated = {$at}{$machine} 复制了 {$partition} 的 offset {$offset}。
held = {$at}{$holders_count ->
    [0] 没有 Broker
    [1] 只有 Broker {$holders}
   *[other] Broker {$holders}
    } 持有这条消息（offset {$offset}）。
copy-lost = {$at}{$machine} 上 offset {$offset} 的消息{$how ->
    [unflushed] 尚未刷盘，随断电丢失
    [flushed] 虽已刷盘，仍在断电时丢失
    [disk-replaced] 随换盘丢失
    [truncated] 被截断
    [deleted] 随日志起点前移被删除
    [compacted] 被日志压缩清除
   *[missing] 已不在日志中
    }，{$holders_count ->
    [0] 已无任何副本
   *[other] Broker {$holders} 上仍有副本
    }。
never-appended = 整个运行期间，没有 Leader 把消息 {$record} 写入 {$partition}。
read-back = 最后读取 {$partition} 时{$is_read ->
    [true] 读到了
   *[false] 没有读到
    }消息 {$record}。

## Faults and the cluster

fault = {$at}故障 {$fault}：{$action}{$until_ms ->
    [null] {""}
   *[other] ，持续到 {$until_ms}
    }。
message-hit = {$at}故障 {$fault} {$effect ->
    [delayed] 延迟了 {$from} 发往 {$to} 的 {$name} 报文
    [dropped] 丢弃了 {$from} 发往 {$to} 的 {$name} 报文
   *[rejected] 以 {$name} 拒绝了 {$from} 与 {$to} 之间的请求
    }。
stopped = {$at}{$machine} {$how ->
    [killed] 崩溃
    [power-loss] 断电
    [disk-replaced] 停机并更换了磁盘
    [ephemeral-disk] 的临时磁盘被清空
   *[clean] 正常关闭
    }{$fault ->
    [null] {""}
   *[other] （故障 {$fault}）
    }。
started = {$at}{$is_healing ->
    [true] 测试已结束所有故障，并启动了 {$machine}
   *[false] {$machine} 启动
    }。
log-dir-failed = {$at}{$machine} 的日志目录{$is_full ->
        [true] 空间耗尽
       *[false] 失效
    }{$halts ->
        [true] ，Broker 随即停止
       *[false] {""}
    }。{$partitions ->
        [null] {""}
       *[other] 其中最大的 Topic 是 {$topic}，{$partitions} 个分区共 {$kilobytes} kB。
    }
recovering = {$at}{$machine} 开始恢复日志，需要 {$needs_ms}。
decided = {$at}Controller {$reason ->
    [session-expired] 因为收不到心跳，隔离（fence）了 {the-broker}
    [registered] 注册了 {the-broker} 的新进程
    [unfenced] 解除了对 {the-broker} 的隔离
    [shutting-down] 处理了 {the-broker} 的受控关闭
    [log-dir-failed] 处理了 {the-broker} 的日志目录失效
    [unregistered] 注销了 {the-broker}
    [isr-request] 处理了 {the-broker} 变更 ISR 的请求
    [reassignment] 处理了分区重分配
    [preferred-election] 执行了优先副本选举
   *[unclean-election] 执行了 Unclean 选举
    }。
elected = {$at}Broker {$leader} {$is_unclean ->
    [true] 通过 Unclean 选举
   *[false] {""}
    }当选 {$partition} 的 Leader（epoch {$epoch}）。
leaderless = {$at}{$partition} 没有 Leader（副本为 {$replicas}）。
isr = {$at}{$partition} 的 ISR 为 {$isr}，副本为 {$replicas}。
layout = {$at}{$partition} {$leader ->
    [null] 没有 Leader
   *[other] 的 Leader 是 {$leader}
    }，副本为 {$copies}{$isr ->
    [null] {""}
   *[other] ，ISR 为 {$isr}
    }。
copies = {$broker}{$rack ->
    [null] {""}
   *[other] （`{$rack}`）
    }
controller-elected = {$at}{$machine} 成为活跃 Controller。
limit = {$at}{$limit ->
    [request-timeout] {$machine} 等待 {$about} 的响应超时
    [connection-timeout] {$machine} 连接 {$about} 超时
    [produce-timeout] {$machine} 得知 Leader 等待 Follower 超时
    [delivery-timeout] {$machine} 的一个批次因等待过久而失败
    [retries] {$machine} 的一个批次因重试次数用尽而失败
    [max-block] {$machine} 的一次发送因阻塞过久而失败
    [request-size] {$machine} 拒绝了一条过大的消息
    [poll-interval] {$machine} 长时间没有 poll，离开了消费组
    [silent-coordinator] {$machine} 不再等待协调器的响应
    [broker-session] {$machine} 隔离（fence）了 {$about}
    [quorum-fetch] {$machine} 不再等待活跃 Controller 的响应
    [replica-lag] {$machine} 请求把 {$about} 移出 {$partition} 的 ISR
    [min-isr] {$machine} 因同步副本不足而拒绝写入 {$partition}
    [message-size] {$machine} 拒绝了一个过大的批次
    [segment-size] {$machine} 拒绝了一个比日志段还大的批次
    [fetch-bytes] {$machine} 因数据量不足而一直没有把消息发给 {$about}
    [fetch-wait] {$machine} 结束了 {$about} 一次拉取的等待
    [retention-time] {$machine} 删除了 {$partition} 的过期日志段
    [retention-size] {$machine} 因 {$partition} 过大而删除日志段
    [tombstone-retention] {$machine} 清除了 {$partition} 的墓碑消息
    [producer-expiration] {$machine} 清除了 {$partition} 中空闲生产者的状态
    [record-lock] {$machine} 释放了共享组 {$about} 锁定的消息
    [member-session] {$about} 的会话超时
    [consumer-session] {$about} 的会话超时
    [rebalance-timeout] 协调器移除了拖延再均衡的 {$about}
    [offsets-retention] 消费组 {$about} 的一个已提交 offset 过期
    [transaction-timeout] {$about} 的事务超时
   *[transactional-id-expiration] 事务 ID {$about} 过期
    }。
line-fault = {$action}{$until_ms ->
    [null] {""}
   *[other] ，持续到 {$until_ms}
    }
line-appended = {$machine} 把消息 {$record} 写入 offset {$offset}
line-decided = {$reason ->
    [session-expired] Controller 隔离（fence）了 {the-broker}
   *[other] {decided}
    }
line-elected = Broker {$leader} {$is_unclean ->
    [true] 通过 Unclean 选举
   *[false] {""}
    }成为 {$partition} 的 Leader
line-log-start-moved = {$machine} {$reason ->
    [DeleteRecords] 按请求
    [Leader] 跟随 Leader{" "}
   *[other] {""}
    }删除了 {$partition} 中 offset {$offset} 之前的消息
line-isr = {$partition} 的 ISR 变为 {$isr}
log-start-moved = {$at}{$machine} 删除了 {$partition} 中 offset {$offset} 之前的消息（{$reason ->
    [RetentionTime] retention.ms
    [RetentionSize] retention.bytes
    [DeleteRecords] DeleteRecords 请求
   *[Leader] 跟随 Leader 的日志起点
    }）。
topic-deleted = {$at}Controller 删除了 {$partition} 所在的 Topic。
topic-rejected = {$at}无法在 {$brokers} 个 Broker 上创建 {$replicas} 副本的 {$topic}。

## Waits

no-acks = {$from_ms}到 {$until_ms}之间，{$producer} 没有收到 {$partition} 的确认。
waited = {$from_ms}到 {$until_ms}之间，{line-waited}。
line-waited = {$client} 有 {$total_ms}{$awaited ->
    [metadata] 在等待 Topic 元数据
    [memory] 在等待缓冲区空间
    [producer-id] 在等待生产者 ID
    [transaction] 在等待事务协调器
    [offsets] 在等待组协调器接收其事务的 offset
    [output] 在等待输出写入完成
    [leader] 在查找 {the-partition} 的 Leader
    [connection] 在等待与 {the-broker} 建立连接
    [response] 在等待 {the-broker} 的响应
    [backoff] 处于重试退避
    [linger] 在攒批
    [coordinator] 在查找组协调器
    [rebalance] 在等待再均衡
    [committed-offset] 在等待消费组已提交的 offset
    [fetch] 在等待从 {the-broker} 拉取 {the-partition}
    [poll] 在等待应用 poll 已拉取的消息
    [resume] 暂停消费 {the-partition}
    [seek] 在出错后停止读取 {the-partition}
    [processing] 在处理消息
    [commit] 在等待同步提交
   *[restart] 没有运行
    }{with-error}
the-partition = {$partition ->
    [null] 分区
   *[other] {$partition}
    }
held-up = {$from_ms}到 {$until_ms}之间，故障 {$fault} 使{$to ->
        [null] {" "}{$from} 的进程或磁盘
       *[other] {" "}{$from} 发往 {$to} 的数据包
    }每次最多延迟 {$longest_ms}。
lagging = {$at}{$machine} 写入了 {$partition} 的 offset {$offset}。Broker {$follower} 在 ISR 中，却{$until_ms ->
        [null] 始终没有拉取到
       *[other] 直到 {$until_ms}才拉取到
    }。
saturated = {$from} 到 {$to} 的链路已打满：带宽为 {$bandwidth} B/s，数据最长排队 {$longest_ms}。
traffic = {$from_ms}到 {$until_ms}之间，{$is_reassigned ->
        [true] {$topic} 的分区迁移
       *[false] {$is_copy ->
            [true] {$topic} 正在追赶的副本
           *[false] {$topic} 的消费者
        }
    }{$to ->
        [null] 从 {$from} 的磁盘
       *[other] 经 {$from} 到 {$to} 的链路
    }读取了 {GROUPED($kilobytes)} kB 旧消息。
hot-key = 本次运行中，该 Topic 的 {$total} 次发送里有 {$sends} 次{$key ->
    [null] 没有 key
   *[other] 的 key 是“{$key}”
    }，都发往 {$partition}。
uneven-assignment = {$at_ms}时，{$client} 分到 {$owned} 个分区，而 {$other} {$other_owned ->
    [0] 一个也没有
   *[other] 只有 {$other_owned} 个
    }。
pace = {$from_ms}到 {$until_ms}，生产者向 {$partition} 发送了 {$sent} 条消息，{$group ->
    [null] 收到 {$done} 条确认
   *[other] 消费组 {$group} 处理了 {$done} 条
    }。

## Consumers and programs

polled = {$at_ms}时，{polled-entry}
polled-entry = {$client} poll 到 {$partition} 的 offset {$offset}。
processed = {$at}{$machine} 处理完 {$partition} 的 offset {$offset}。
never-processed = 整个运行期间，消费组 {$group} 没有任何成员处理过 {$partition} 的消息 {$record}。
processing-failed = {$at}{$machine} 处理 {$partition} 的 offset {$offset} 失败（第 {$attempt} 次），随后{$then ->
    [crash] 崩溃
    [retry] 决定重试
    [skip] 跳过了它
    [release] 释放了它
    [reject] 拒绝了它
    [retry-topic] 将它转往重试 Topic
   *[dead-letter] 将它转往死信 Topic
    }。
committed = {$at}{$machine} 提交了 {$partition} 的 offset {$offset}。
not-committed = {$at}消费组 {$group} 在 {$partition} 上还没有超过 offset {$offset} 的提交得到确认。
commit-failed = {$at}{$machine} 提交 offset 失败（{$error}）。
placed = {$is_shared ->
    [true] {$at}{$machine} {$by ->
        [committed] 加载了共享组在 {$partition} 上的起始 offset {$offset}
       *[other] 没有找到共享组的起始 offset，从 {$partition} 的 offset {$offset} 开始
        }。
   *[false] {$at}{$machine} {$by ->
        [committed] 从已提交的 offset {$offset} 继续消费 {$partition}
        [earliest] 没有找到已提交的 offset，从 {$partition} 的开头（offset {$offset}）开始消费
        [latest] 没有找到已提交的 offset，从 {$partition} 的末尾（offset {$offset}）开始消费
        [sought] 调用 seek() 跳到 {$partition} 的 offset {$offset}
       *[reset] 把 {$partition} 的消费位置重置为 offset {$offset}
        }。
    }
position-reset = {$at}{$machine} 把 {$partition} 的消费位置从 {$from} 重置为 {$to}，因为{$reason ->
    [out-of-range] 收到了 OFFSET_OUT_OF_RANGE
    [out-of-range-at-follower] 从 Follower 收到了 OFFSET_OUT_OF_RANGE
    [truncation] 日志被截断
   *[stale-leader] 一个 epoch 较旧的 Leader 报告了日志截断
    }。
offset-reset = {$at}运维人员把消费组 {$group} 在 {$partition} 的 offset 重置为 {$offset}。
commit-removed = {$at}消费组 {$group} 在 {$partition} 提交的 offset {$offset} {$lower ->
    [null] 过期
   *[other] 被 offset {$lower} 的提交覆盖
    }。
rebalanced = {$at}消费组 {$group} {$is_removal ->
    [true] 移除了一个成员
   *[false] 开始再均衡
    }，因为{$reason ->
    [joined] 成员 {$client} 加入
    [rejoined] 成员 {$client} 重新加入
    [resubscribed] 成员 {$client} 的订阅或持有的分区有变化
    [returned] 静态成员 {$client} 重启
    [left] 成员 {$client} 离开
    [session-expired] 成员 {$client} 会话超时
    [join-overdue] 成员 {$client} 未在再均衡超时前完成加入或同步
    [revocation-overdue] 成员 {$client} 未在再均衡超时前交出分区
    [topics-changed] 订阅的 Topic 有变化
    [not-stored] 分配结果写入失败
   *[reloaded] 协调器重新加载或转换了该组
    }。
poll-overdue = {$at}{$machine} 因为应用没有及时 poll 而离开消费组。
member-ended = {$at}{$machine} 上的应用{$closed ->
    [true] 关闭消费者后退出
   *[false] 没有关闭消费者就退出了
    }。
read-failed = {$at}{$machine} 向应用报错：`{$error}`。
program = {$at}{$machine} {$act ->
    [launched] 启动
    [terminated] 收到终止信号
    [exited] 退出，退出码为 {$number}
    [began] 从 offset {$number} 开始读取 {$partition}
    [fetched] 拉取到 {$partition} 从 offset {$number} 起的消息
    [asked-to-commit] 请求提交 {$partition} 的 offset {$number}
    [asked-to-accept] 请求确认 {$partition} 从 offset {$number} 开始的消息
    [aborted] 请求中止事务
    [worked] 写了文件或发起了调用
    [failed-call] 以错误响应了一次调用
   *[stamped] 发送了一个批次，其中最新的时间戳已是 {DURATION($number)}之前
    }。

## Transactions

transaction-call = {$at}{$machine} {$call ->
    [begin] 开启
    [commit] 请求提交
   *[abort] 请求中止
    } {$id} 的事务。
id-taken = {$at}{$client} 取得了事务 id {$id}。
transaction-decided = {$at}{$by ->
    [producer] 应生产者的请求
    [successor] 因为有生产者初始化了同一个事务 ID
   *[timeout] 因为事务超时
    }，协调器决定{$is_commit ->
    [true] 提交
   *[false] 中止
    } {$id} 的事务。
transaction-open = {$at}一个事务写入 {$partition} 的 offset {$offset}，在该分区{$until_ms ->
    [null] 直到运行结束仍未结束
   *[other] 直到 {$until_ms}才结束
    }。

## Settings, rules and rulings

setting = {$owner ->
    [null] 集群
    [mirror] MirrorMaker{" "}
   *[other] {$owner}{" "}
    }的初始配置为{$is_unset ->
    [true] 默认的 {$key}
   *[false] {" "}{$text}
    }。
ruled = {$verdict ->
    [settings] 这是 Kafka 允许的行为。
    [operator] 这是运维操作的预期结果。
    [known-defect] 这是 Kafka 的已知缺陷。
    [suspected-defect] 这疑似 Kafka 的缺陷。
    [bug] 这是一个 bug{or-known}。
   *[unknown] 从这次运行无法判断 Kafka 是否允许这种情况。
    }{$help ->
    [null] {""}
   *[other] 详见 `{$help}`。
    }
or-known = {$release ->
    [null] {""}
   *[other] ，或是 Kafka {$release} 的已知行为
    }
check-failed = 检查 {$check} 未通过：{$detail}。{$demand ->
    [null] {""}
   *[other] 规则是：{$demand}。
    }

## Experiments

unknown = 没有匹配的已知故障模式。
recurs = {harm-amount}。{$seeds ->
        [0] {no-other-seed}
        [1] {no-other-seed}
       *[other] {$seeds} 个种子中有 {$recurs} 个出现此类损害。{too-rare}
    }
no-other-seed = 没有尝试其他种子。
too-rare = {$is_testable ->
    [true] {""}
   *[false] 样本太少，无法排除偶然因素。
    }
records = {$amount} 条消息
harm-amount = {$harm ->
    [lost] {records}丢失
    [unreadable] {records}无法读回
    [unreadable-partitions] {$amount} 个分区无法读到末尾
    [overtaken] {records}晚于后发的消息被处理
    [tombstone-missed] 消费者有 {times}错过了 key 的删除
    [aborted-read] 消费者有 {times}读到了已中止的消息
    [skipped] {records}被跳过
    [exhausted] {records}用完了投递次数
    [unprocessed] {records}未被处理
    [duplicated] {records}被重复写入
    [reprocessed] {records}被重复处理
    [dead-lettered] {records}进入死信 Topic
    [failed] {records}未写入
    [written-unacknowledged] {records}已写入但未获确认
    [aborted] {records}随事务中止
    [reordered] {records}乱序
    [deleted] {records}被删除
    [write-outage] 写入中断 {DURATION($amount)}
    [stall] 消费停滞 {DURATION($amount)}
    [commit-outage] offset 提交连续失败 {DURATION($amount)}
    [processing-delay] 一条消息等待消费组 {DURATION($amount)}
    [mirror-missing] {records}未到达目标集群
    [mirror-aborted] {records}已中止却被复制
    [mirror-extra] {records}只存在于目标集群
    [mirror-duplicated] {records}被重复复制
    [rto] 消费中断 {DURATION($amount)}
    [fatal-error] 客户端因致命错误退出 {times}
    [hung] {$amount} 个客户端卡住
    [read-delay] 消费者等待 {DURATION($amount)}才读到已确认的消息
    [too-long] 指标达到 {DURATION($amount)}
    [too-many] 指标达到 {$amount}
    [shortfall] 比预期少 {$amount}
   *[other] 检查 {$harm} 有 {times}未通过
    }
times = {$amount} 次
needed = {$need ->
        [all] {$factors}。
        [nothing] 不需要任何故障，现有配置和负载就足够。
        [either] 任意一个就足以造成这种损害：{$factors}。
        [enough] 足以造成损害的一组是：{$factors}。
        [worsens] {$alone ->
            [null] {$factors}会让损害扩大到两倍以上。
           *[other] {$factors}让损害{$alone}。
        }
        [defect] 实验表明，这是{$factors}造成的。
        [reached] 未经实验。本次运行执行到了{$factors} 的代码。
        [named] 未经实验。事件中提到了{$factors}。
       *[not-known] 实验未能表明它需要哪些故障。
    }{$release ->
        [null] {""}
       *[other] 真实的 Kafka 有这个缺陷（{$release}）。
    }{$does ->
        [null] {""}
       *[other] {$does}
    }
factors = {$at_ms ->
        [null] {""}
       *[other] {$at_ms}时的
    }{$kind ->
        [defect] 缺陷 {$name}
        [crash] {" "}{$name} 崩溃
        [end] {" "}{$name} 退出
        [start] {" "}{$name} 延迟启动
       *[fault] 故障 {$fault}（{$action}）
    }
alone = {$is_time ->
    [true] 从 {DURATION($after)}增加到 {DURATION($before)}
   *[false] 从 {$after} 增加到 {$before}
    }

## The fix of an answer

closest = 最接近
tried-changes = 已尝试
advice = 建议
small-copy = 缩小
advice-command = 见 `{$command}`。
metric-name = 指标 {$name}
change-heading = 改动
worst-heading = 最差 {$name}
seeds-heading = {$goal ->
    [pass] 通过的种子
    [within] 不超过 {$limit} 的种子
    [short] 等待很短的种子
   *[gone] 无此损害的种子
    }
passing-trials = {$passed} / {$seeds}{$fails_at_full_size ->
    [true] ，完整规模下未通过
   *[false] {""}
    }{$broken ->
    [null] {""}
   *[other] ，违反 {$broken}
    }
trial-row = {$change}：最差时 {row-value}；{$heading}：{$passing}。
not-enough = 这还不够：{row-failure}。
not-enough-unchecked = 这还不够：{metric-name} {row-unchecked}。
price = 代价：{$costs}。
cost = {metric-name} 从 {$before} 升到 {$after}
cost-in-latency = 无故障时延迟中位数增加 {DURATION($amount)}
cost-without-faults = 无故障时 {metric-name} 从 {$before} {$has_risen ->
    [true] 升到
   *[false] 降到
    } {$after}
broken-without-faults = 无故障时它会违反一项预期：{row-failure}。
only-short-faults = 如果故障和成员的缺席都持续三倍的时间，这个改动就不够了。
edited-file = 这个改动无法用 `--set` 表达。`faultline run` 会把改好的文件存入报告目录，名为 `{$name}`。
on-small-copy = 这些实验在缩小的副本上进行，消息数从 {GROUPED($all)} 条减到 {GROUPED($records)} 条{$is_weighted ->
    [true] ，每条消息更大，处理也更慢
   *[false] {""}
    }。
copy-without-harm = 副本没有以同样的方式失败，所以它的种子只能说明改动没有带来新问题。
counts-of-copy = 各行统计的是副本中的消息{$limit ->
    [null] 。
   *[other] ，对应的限值是 {$limit}。
    }
at-full-size = 完整规模下，种子 {$seed} 的 {row-value}{$has_passed ->
    [true] ，结论得到确认
   *[false] {""}
    }。
untried = {$limit ->
    [interrupt] 实验被中断。运行 `{$command}` 可重做。
    [largest-budget] 要做实验，请减少场景的消息数或缩短时长。
   *[budget] 实验预算已用完。`{$command}` 的预算更大。
    }
diagram-of-copy = 缩小的副本：{$title}

## The frame of an answer and of an explanation

lag-of-markers = 所有消息都已处理。每个事务以一个标记结束，标记占用 offset，但不会交给应用。
    按最后一条消息提交的 offset 会停在标记之前。告警阈值应容许这部分积压。
too-rare-to-test = {$seeds} 个种子中只有 {$recurs} 个出现这种情况，不足以验证原因或对策。
needs = 条件
metric-sentence = {$variant ->
    [null] {""}
   *[other] {$variant} 时，
    }{$metric ->
    [sent] 生产者发送了 {$amount} 条消息
    [acked] {$amount} 次发送得到确认
    [failed] {$amount} 次发送失败
    [unknown] {$amount} 次发送的结果未知
    [read] 最终读取得到 {$amount} 条消息
    [processed] {$amount} 条消息得到处理
    [lag] 单个分区最多有 {$amount} 条消息在等待
    [committed-lag] 单个分区已提交的 offset 最多落后 {$amount}
    [failed-commits] {$amount} 次提交失败
    [commit-outage] 一个成员有 {DURATION($amount)}无法提交
    [processing-delay] 一条消息等待了 {DURATION($amount)}才被处理
    [rebalances] 发生了 {$amount} 次再均衡
    [rebalancing] 一次再均衡耗时 {DURATION($amount)}
    [total-unowned] 各分区共有 {DURATION($amount)}无人负责
    [total-write-outage] 对一个分区的写入共等待了 {DURATION($amount)}
    [under-replicated] 一个分区有 {DURATION($amount)}处于副本不足的状态
    [write-outage] 对一个分区的写入等待了 {DURATION($amount)}
    [stall] 一个分区的消费停滞了 {DURATION($amount)}
    [recovery] 积压在第一个故障发生 {DURATION($amount)}后消除
    [latency] 百分之一的发送等待了 {DURATION($amount)}或更久
    [throughput] 每秒只有 {$amount} 次发送得到确认
    [read-delay] 一条消息有 {DURATION($amount)}对消费者不可见
    [lost] {$amount} 条消息丢失
    [duplicated] {$amount} 条消息被重复写入
    [deleted] {$amount} 条消息被删除
    [skipped] {$amount} 条消息被跳过
    [reprocessed] {$amount} 条消息被重复处理
    [unprocessed] {$amount} 条消息始终未被处理
    [reordered] {$amount} 条消息乱序
   *[other] 本次运行的 `{$metric}` 为 {$amount}
    }{expectation-place}。
next = 下一步
note-label = 注意：
assumed-note = 假设：{$text}
status =
    .pass = 通过
    .pass-with-loss = 通过，但有消息丢失
    .as-expected = 符合预期
    .done = 运行完毕
    .fail = 未通过
    .unchecked = 未能检查
    .unfinished = 未能结束
    .interrupted = 已中断
    .panicked = 运行崩溃
seeds-from = 从 {$seed} 起的 {$seeds} 个种子
heading-expected = 预期
part-of-all = {$part} / {$all}
row-value = {metric-name} 为 {$value}
row-expected = 预期 {$limit}
row-failure = {row-value}，{row-expected}
row-unchecked = 未能检查，因为{$reason}
row-not-observed = 未能检查，因为只有模型能观察到它
row-seeds = {$seeds} 个种子中 {$passed} 个通过{$seed ->
    [null] {""}
   *[other] ，最差的是种子 {$seed}
    }
harm-on-seeds = {$seeds} 个种子中 {$hits} 个出现，最差的是种子 {$seed}
problem-of-runs = {$name}{$more ->
    [0] {""}
   *[other] {" "}及另外 {$more} 次运行
    }：
more-problems = 报告中还有 {$amount} 个问题
with-qualifiers = {$title}（{$text}）
part-of-wait = {$share ->
    [all] 整整 {DURATION($whole)}都
   *[part] {DURATION($whole)}中有 {DURATION($amount)}
    }
decided-by-setting = {part-of-wait}由 {$setting} 决定。
decided-by-that = {part-of-wait}由此决定。
decided-by-fault = {part-of-wait}由故障 {$fault} 的持续时间决定。
allowed-by-limit = {$limit ->
    [null] {""}
   *[other] {$limit} 只允许等这么久。
    }
spent-on-setting = {part-of-wait}花在等待 {$setting} 到期上。{allowed-by-limit}
spent-on-fault = {part-of-wait}花在等待故障 {$fault} 结束上。{allowed-by-limit}
path-title = 这 {DURATION($whole)}花在了哪里：{$subject}
path-place = {$partition}{$record ->
        [null] {""}
       *[other] {" "}的消息 {$record}
    }
path-group = 消费组 {$group}
wait-of-timer = {$limit ->
    [request-timeout] {$machine} 等待 {$about} 响应
    [connection-timeout] {$machine} 等待与 {$about} 建立连接
    [silent-coordinator] {$machine} 等待协调器响应
    [poll-interval] {$machine} 持有分区却没有调用 poll
    [broker-session] Controller 等待 {$about} 的心跳
    [quorum-fetch] 各 Controller 等待活跃 Controller，随后选出 {$machine}
    [replica-lag] {$machine} 等待 {$about} 追上
    [rebalance-timeout] 消费组等待 {$about} 重新加入
    [transaction-timeout] {$about} 的事务一直没有结束
   *[member-session] 消费组等待 {$about} 的心跳
    }
step-repeated = {$text}，共 {$amount} 次
step-heartbeat = {$client} 到下一次心跳才得知再均衡
step-initial-delay = 协调器等待更多成员加入
step-fault = {$name ->
    [null] 故障 {$fault} 使一个分区不可用
   *[other] {$client ->
        [null] {""}
       *[other] {$client}{" "}
        }等待故障 {$fault} 结束（{$name}）
    }
step-mode = {$name}
step-routine = 重试、往返和正常处理
step-not-explained = 原因不明
next-limit = 与此同时，{$text}。这段等待早 {DURATION($amount)}结束{$setting ->
        [null] {""}
       *[other] （{$setting}）
    }。
explains-part = 这解释了 {DURATION($whole)}中的 {DURATION($amount)}。
what-happened = {$partition ->
    [null] 事件经过
   *[other] {$partition} {$record ->
        [null] {""}
       *[other] 中消息 {$record}{" "}
        }的经过
    }
repeated-line = {$text}（到 {DURATION($last)}为止至少 {$amount} 次）
more-events = 另有 {$amount} 个事件未列出
needs-marked = {$amount ->
    [1] 这个故障（!）是必要条件。
   *[other] 这 {$amount} 个故障（!）缺一不可。
    }
other-harm = {metric-name} {$seeds ->
    [1] {""}
   *[other] 最多{" "}
    }{$value}
client-error = {$error} {$amount} 次{$fatal ->
    [true] （致命）
   *[false] {""}
    }
with-mode = {$harm}：{$mode}。
passing-seeds = {$variant ->
    [null] {""}
   *[other] {$variant} 时，
    }{$tried} 个中 {$tried} 个通过。{$tried ->
    [1] 用 `--seeds` 可以多运行几个。
   *[other] {""}
    }
closest-seed = 最差时 {row-value}。
on-slow-links = 在慢速链路（{$latency}）{$is_on_copy ->
    [true] 和较小的负载下
   *[false] 上
    }
harmless-slow-links = {on-slow-links}，{$tried} 个种子都没有丢失、重复或跳过消息。
harmful-slow-links = {on-slow-links}，{harmful-seeds}
also = 另外
open = 未试
known-defect = {$name}（Kafka 的已知缺陷）
suspected-defect = {$name}（疑似 Kafka 的缺陷）
confirmed-on = 真实的 Kafka 也会如此（{$releases}）。
planted-defect = 人为植入的缺陷 {$name}
no-mode = 机制不明
second-mode = 同时起作用的还有：{$mode}。
most-of-wait = {$harm}。其中 {DURATION($amount)}的原因
share-of-wait = 等待共 {DURATION($whole)}，属于上述情形的合计 {DURATION($amount)}。
offset-ranges = {$amount ->
       *[other] offset
    } {$offsets}
further-seeds = 种子
harmless-seeds = {$tried ->
        [1] 在这个种子下消息没有受损
       *[other] 在 {$tried} 个种子下消息都没有受损
    }。
harmful-seeds = {$tried} 个种子中有 {$seeds} 个{$harm ->
        [lost] 丢失了消息
       *[other] 出现了损害，例如 {harm-amount}
    }。其中第一个：{$mode}。要查看原因，请运行 `{$command}`。
harmed = {$variant ->
    [null] {""}
   *[other] {$variant} 时，
    }{$harm ->
    [lost-acked] {$acked} 条已确认的消息中丢失了 {$amount} 条
    [lost] {$sent} 条已发送的消息中丢失了 {$amount} 条
    [behind] 运行结束时还有 {records}未处理
    [failed] {$sent} 次发送中有 {$amount} 次失败
    [unconfirmed] {$sent} 次发送中有 {$amount} 次失败或未获确认
    [missing] 输出中缺少 {records}
    [wrong-result] 结果与无故障时不同
    [redundant] 输出中有 {records}重复
    [fatal-error] {$client} 上的应用因致命错误退出 {times}
    [hung] {$client} 上的应用一直卡住
    [rewound] 有消息被重复读取
    [unsent] 没有发出任何消息
    [none] 没有消息丢失
    [stall] 消费组 {$group} 停滞了 {DURATION($amount)}
    [overtaken] {records}晚于同一生产者后发送的消息被处理
    [commit-outage] offset 提交连续失败 {DURATION($amount)}{lag-reached}
    [written-late] 有消息写入延迟，{DURATION($amount)}后才到达消费组 {$group}
    [processing-delay] 消费组 {$group} 最多落后 {DURATION($amount)}
   *[other] {harm-amount}
    }。
lag-reached = {$lag ->
    [null] {""}
   *[other] ，按已提交 offset 计算的积压最高达到 {$lag}
    }
expectations-met = {$amount ->
    [1] 预期 {$text} 已满足。
   *[other] 所有预期均已满足。
    }
right-result = 结果与无故障时相同。
run-failed = {$verdict ->
    [failed] 有预期未满足。
    [unfinished] 运行未能结束。
    [panicked] 运行发生 panic。
   *[other] 运行未通过。
    }
why = 原因
because = 原因：{$text}
fix = 对策
trade = 取舍
left-out = 有 {$amount} 条陈述未通过事件记录的核对，已略去。这是 Faultline 的 bug。
same-fate = {$partition ->
    [null] {""}
   *[other] {$partition} 中
    }{$extent ->
    [part] 因此
   *[whole] 共
    }{$fate ->
    [lost] 丢失 {records}
    [deleted] 删除 {records}
    [unreadable] 有 {records}未能读回
    [seen] 出现 {times}
    [duplicated] 有 {records}重复，这里只列出每条的最后一份
   *[other] 影响 {records}
    }{$offsets_count ->
    [0] {""}
   *[other] （offset {$offsets}）
    }。
same-harm = {$partition} 中一共{$fate ->
    [lost] 丢失
   *[other] 影响
    } {records}{$record ->
    [null] {""}
   *[other] ，其中第一条是消息 {$record}
    }。
offsets = {$more ->
    [0] {$first}–{$last}
   *[other] 另外 {$more} 段
    }
title =
    .lost = 一条丢失的消息
    .deleted = 一条被删除的消息
    .unreadable = 一条无法读回的消息
    .tombstone-missed = 错过的墓碑消息
    .aborted-read = 被读到的已中止消息
    .sent-and-missing = 一条缺失的消息
    .duplicate = 重复写入的消息
    .nonmonotonic-poll = 重复读取的消息
    .nonmonotonic-send = 乱序写入的消息
    .failed = 失败的发送
    .unconfirmed = 结果未知的发送
    .skipped = 被跳过的消息
    .exhausted = 用完投递次数的消息
    .unprocessed = 消费组始终没有消费到的消息
    .dead-lettered = 进入死信 Topic 的消息
    .stall = 最长的一次停滞
    .aborted = 被中止的消息
    .processing-delay = 等待最久的消息
    .reordered = 乱序的消息
    .overtaken = 处理顺序与发送顺序不同的消息
    .reprocessed = 重复处理的消息
    .write-outage = 一次写入中断
    .commit-outage = 失败的 offset 提交
    .fatal-error = 因致命错误退出的客户端
    .hung = 卡住的客户端
    .read-delay = 消费者最长的一次等待
    .tried = 实验
    .mirror-missing = 未到达目标集群的消息
    .mirror-aborted = 已中止却被复制的消息
    .mirror-extra = 只存在于目标集群的消息
    .mirror-duplicated = 被重复复制的消息
    .rto = 消费恢复所需的时间

## The known prices of fixes

caveats =
    .no-such-setting = 真实的 Kafka 没有这个配置。
    .fails-on-further-seed = 在 `faultline run` 会运行的某个种子下，它仍然失败。
    .fails-on-slow-links = 在 `faultline run` 会运行的慢速链路上，它仍然失败。
    .only-on-slow-links = 它只在慢速链路的副本上试过，而副本没有你对等待时间的限制。请在你的文件中做同样的修改，再运行一次。
    .any-rack = 故障发生在其他机架时，它也能通过。
    .new-group = 新的消费组没有已提交的 offset，启动成员之前要先复制过去。
    .wait-for-reassignment = 等副本迁移完成后再开始操作。
    .stopped-at-once = 这些运行在故障一开始就停止它。在生产环境中，损害会持续到有人这样做为止。
    .offsets-in-transaction = 程序必须把 offset 交给 sendOffsetsToTransaction()。
    .existing-topic = 这个副本数只在创建内部 Topic 时生效。如果它已经存在，需要做一次副本重分配。
    .mount-volume = 为 log.dirs 挂载持久卷。这次变更还会清空一次数据，所以要逐台进行。
    .replica-cost = 每个副本都要占用磁盘和流量。
    .still-repeats = 在 Kafka Connect 中对应 offset.flush.interval.ms。崩溃后最近的消息仍会重复。
    .stays-offline = 分区会一直离线，直到 ISR 中的副本恢复。
    .keys-move = 这项变更本身会让 key 迁移一次，应先等消费者追平。
    .one-in-flight = 一次只发一个请求会限制吞吐量。
    .retry-repeats = 未开启幂等时，重试可能造成重复或乱序。
    .retry-reuses-sequence = 即使开启了幂等，kafkajs 的重试仍可能丢失消息。
    .still-waits = 消息仍要等待同样久；如果中断更久，它们仍会失败。
    .send-blocks = send() 最多会阻塞调用方这么久。
    .means-flush = 这相当于程序退出前调用 flush() 或 close()，并提交未完成的事务。
    .hanging-transaction = 悬挂的事务会阻塞 read_committed 消费者这么久。
    .long-transaction = 耗时更长的事务会被中止。
    .broker-pause = Broker 停顿这么久就会失去 Leader 身份。
    .slow-failure = Broker 故障时，客户端也会等待这么久。
    .deletes-sooner = 消息会更早被删除，即使还没有人读过。
    .quorum-pause = Controller 只要暂停这么久就会引发选举。
    .more-fetches = 消费者的拉取会更频繁。
    .means-close = 即在进程结束前调用 close()，收到 SIGTERM 时也一样。进程被强制杀死时无效。
    .static-members = 成员停止后，它的分区要等到它回来或会话过期。
    .slow-broker = Broker 只是变慢时也会收到重试。
    .isr-shrinks = 流量突增时 Follower 会更早被移出 ISR。
    .all-clients = 这是 Broker 端配置，对所有客户端生效。
    .pool-by-key = 线程池把同一 key 或分区的消息交给同一线程，也能保持顺序。只提交到最早一条未完成的消息之前，就不会跳过消息。
    .offsets-still-expire = 消费组离线更久仍会丢失 offset。
    .next-refresh = 成员仍要到下次刷新元数据才能发现新分区或新 Leader。
    .broker-time = 消费者看到的将是 Broker 的时间，而不是生产者的时间。
    .falls-behind = 消费持续慢于生产时，保留时间再长也不够。
    .unbounded-log = 此后只有 retention.bytes 限制日志大小。
    .tombstones-still-expire = 消费者离线更久仍会错过墓碑消息。
    .long-locks = 成员失联后，它的消息要等这么久；崩溃仍会造成重复消费。
    .slow-takeover = 成员宕机后，它的分区要等这么久才有人接手。
    .heartbeat-in-handler = 也可以在处理过程中调用 heartbeat()。
    .member-pause = 成员停顿这么久就会失去分区。
    .order-by-key = 只有同一 key 的消息保持有序。
    .retry-blocks = 只要这条消息仍然失败，该成员就无法继续。
    .read-dead-letters = 需要有人处理死信 Topic。
    .resend-repeats = 重发可能造成重复或乱序。
    .one-key = 同一 key 的消息进入同一分区，只由一个成员消费。
    .workers-reorder = 多线程会打乱顺序，提交也可能越过未处理完的消息，崩溃后它就会被跳过。
    .fsync-cost = 每次写入都要等待 fsync，会限制吞吐量。
    .fewer-copies = 已确认消息的副本数可能更少。
    .less-work = 生产者在相同时间内写入的消息会减少。
    .slow-catch-up = 正在复制副本的 Broker 需要更久才能追上。
    .single-copy = 只有一个副本的消息也会得到确认，可能丢失。
    .unclean-loss = Unclean 选举会丢失新 Leader 缺少的所有已确认消息。
    .wait-for-isr = 数据更多时，应等到所有分区的副本都同步。
    .slower-roll = 滚动重启会因此变慢。
    .no-fencing = 同一任务的两个实例将不再互相隔离（fence），因此各自的工作不能重叠。
    .short-failures = 故障持续更久时，投递次数仍会用完。
    .group-pauses = 在此期间，消费组不会读取任何消息。
    .needs-restart = Kafka 在重启前不会再使用失效的日志目录。
    .at-least-once = 语义仍是至少一次：提交前崩溃仍会重复消费。
    .mirror-polls = MirrorMaker 会更频繁地向两个集群查询 offset。
    .more-syncs = MirrorMaker 会写入更多的 offset 同步点。
    .mirror-waits = 源集群上未结束的事务会阻塞复制。
    .target-transactions = 目标集群的消费者也需要使用 read_committed。

## Two clusters

mirror-harm = {$variant ->
    [null] {""}
   *[other] {$variant} 时，
    }{$harm ->
    [lost] 切换到集群 {$target} 后，{$of_source ->
        [null] {$written} 条已写入的消息
       *[other] 写入集群 {$source} 的 {$of_source} 条消息
        }中丢失了 {$amount} 条
    [mirror-missing] {$written} 条已写入的消息中，集群 {$target} 缺少 {$amount} 条
   *[other] {harm-amount}（目标集群为 {$target}）
    }。
mirror = {$at}{$act ->
    [placed] MirrorMaker 从已保存的 offset {$offset} 继续复制 {$partition}
    [copied] MirrorMaker 把 {$partition} 的 offset {$offset} 复制到目标集群的 offset {$to}
    [translated] MirrorMaker {$to ->
        [null] 无法换算消费组 {$group} 在 {$partition} 的 offset {$offset}
       *[other] 把消费组 {$group} 在 {$partition} 的 offset {$offset} 换算为 {$to}
        }
    [synced] MirrorMaker 为消费组 {$group} 提交了 {$partition} 的 offset {$to}
    [failed] MirrorMaker 的任务失败（{$error}）
    [target-lost] 检查发现目标集群丢失过 {$partition} 中已提交的消息
   *[held] 最后读取目标集群时读到了 {$partition} 的 offset {$to}
    }。

# The first decision in which Kafka and the model differ.
confirm-on-kafka = 在 Apache Kafka 上确认：
on-software = 运行于 {$name}
model = 模型
why-on-model = 模型中的原因
numbers-of-model = Kafka 不会给出解释这次运行所需的事件。
row-model = 模型为 {$is_constant ->
    [true] {$low}
   *[other] {$low} 到 {$high}
    }
agreement = {$result ->
    [agrees] 模型的 {$seeds} 个种子与 Kafka 一致，决策也相同。
    [same-outcome] 模型的 {$seeds} 个种子与 Kafka 结果相同，但决策不同。
   *[differs] 模型的 {$seeds} 个种子在 {$text} 上与 Kafka 不同。{$is_certain ->
        [true] {""}
       *[other] 这可能是偶然，用 `--seeds {$amount}` 可以判断。
        }
    }
divergence = 种子 {$seed} 的决策最先在 {$name} 上出现分歧。Kafka {$on_kafka}。模型{$on_model}。
divergence-next = 从 {$at_ms}起变为：{$text}
divergence-kept = 直到结束仍是：{$text}
divergence-absent = 没有分配
divergence-partition = {$leader ->
    [null] 没有 Leader
   *[other] Leader {$leader}
    }，ISR {$isr}，ELR {$elr}
divergence-group = 分区分配给 {$members}
