
## The values of one key: `run --vary`, and the chart of an axis

sweep-subject = {$scenario}，按 {$key} 的取值
sweep-chart = {$names} 随“{$key}”的变化
sweep-chart-metric = 指标 {$name}
sweep-chart-axis = “{$key}”的取值
sweep-chart-line = 最差的一次运行；竖条延伸到最好的一次
sweep-chart-limit = 界限
sweep-chart-broken = 有运行超出界限
sweep-chart-heading = 各指标随“{$key}”的变化
sweep-chart-note = 点击一个点，可查看对应的运行。
sweep-narrowing = 缩小范围
sweep-all-kept = 所有界限都满足
sweep-summary = {$failed ->
    [0] {$values} 个取值全部通过
   *[other] {$values} 个取值中有 {$failed} 个未通过
    }，每个取值 {$seeds} 个种子{$has_large ->
    [true] ，规模大的运行只用一个
   *[false] {""}
    }
sweep-up-to = {$name} 在取值不超过 {$kept} 时满足界限，从 {$broken} 起超出界限。
sweep-down-to = {$name} 在取值不超过 {$broken} 时超出界限，从 {$kept} 起满足界限。
sweep-always-kept = {$name} 在所有取值下都满足界限。
sweep-always-broken = {$name} 在所有取值下都超出界限。
sweep-kept-at = {$name} 在取值为 {$values} 时满足界限。
sweep-broken-at = {$name} 在取值为 {$values} 时超出界限。
sweep-sometimes-at = {$name} 在取值为 {$values} 时，有部分种子超出界限。
sweep-unchecked-at = {$name} 在取值为 {$values} 时未能检查{$reason ->
    [null] {""}
   *[other] ，因为{$reason}
    }。
sweep-first-failure = {$key}={$value}，种子 {$seed}：

## A file against its old version: `--baseline`

baseline-subject = {$new} 对比 {$old}
baseline-variant = 变体 {$variant}
baseline-same-settings = 没有不同的配置。
baseline-section =
    .settings = 不同的配置
    .removed = 已删除
    .added = 仅新文件中有，只按其界限判定
    .loosened = 放宽或删除的界限
    .breaks = 只有新文件超出的界限
    .broken-worse = 原本就超出、现在明显更差的界限
    .worse = 变差
    .better = 变好
    .broken-less = 有所改善、但仍然超出的界限
    .fails-alike = 两个文件都超出或都无法检查的界限
    .price = 代价（不影响退出码）
baseline-column =
    .where = 位置
    .what = 项目
    .before = 之前
    .after = 之后
    .remark = 说明
baseline-owner = {$kind ->
    [topic] Topic {$name}
    [producers] {$name} 的生产者
    [group] 消费组 {$name}
    [consumers] {$name} 的消费者
    [client] 客户端 {$name}
    [variant] 变体 {$name}
    [question] 故障等测试条件（两个文件都采用新文件的）
   *[cluster] 集群
    }
baseline-default = 未设置
baseline-when = {$clause}时
baseline-slow-links = 链路较慢且{$text}
baseline-listing = {$title}：{$names}。
baseline-verdict = 其他未通过的原因
baseline-broken-on = {$limit ->
    [null] {""}
   *[other] 预期 {$limit}；
    }{$seeds} 个种子中{$standing ->
    [unchecked] 未能检查
   *[broken] 超出
    }的个数：{$before} → {$after}
baseline-mixed = {$limit ->
    [null] {""}
   *[other] 预期 {$limit}；
    }{$standing_before ->
    [unchecked] 旧文件未能检查，新文件超出
   *[broken] 旧文件超出，新文件未能检查
    }
baseline-only-new = 旧文件无法使用这些故障，因此以下情况只运行了新文件：{$clauses}。
baseline-unchanged = 没有变化：{$names}。
baseline-own-faults = 这里只评判了文件自己的故障。`faultline fuzz --baseline` 会比较所有事故。
baseline-on-copy = 各事故在缩小的副本上运行，每秒 {$small} 条消息（原文件为 {$full} 条）。
