
## The values of one key: `run --vary`, and the chart of an axis

sweep-subject = {$scenario}, by {$key}
sweep-chart = {$names}, by {$key}
sweep-chart-metric = {$name}
sweep-chart-axis = {$key}
sweep-chart-line = the worst run; a bar reaches to the best
sweep-chart-limit = limit
sweep-chart-broken = a run breaks it
sweep-chart-heading = Each metric by {$key}
sweep-chart-note = A point leads to its run.
sweep-narrowing = narrowed down
sweep-all-kept = every limit is kept
sweep-summary = {$failed ->
    [0] all {$values} values pass
    [1] 1 of {$values} values does not pass
   *[other] {$failed} of {$values} values do not pass
    }{$seeds ->
    [1] , on one seed each
   *[other] , on {$seeds} seeds each
    }{$has_large ->
    [true] , or on one where a run is large
   *[false] {""}
    }
sweep-up-to = {$name} keeps its limit up to {$kept}, and breaks it from {$broken}.
sweep-down-to = {$name} breaks its limit up to {$broken}, and keeps it from {$kept}.
sweep-always-kept = {$name} keeps its limit at every value.
sweep-always-broken = {$name} breaks its limit at every value.
sweep-kept-at = {$name} keeps its limit at {$values}.
sweep-broken-at = {$name} breaks its limit at {$values}.
sweep-sometimes-at = {$name} breaks its limit on some seeds at {$values}.
sweep-unchecked-at = {$name} was not checked at {$values}{$reason ->
    [null] {""}
   *[other] , because {$reason}
    }.
sweep-first-failure = With {$key}={$value}, on seed {$seed}:

## A file against its old version: `--baseline`

baseline-subject = {$new} against {$old}
baseline-variant = Variant {$variant}
baseline-same-settings = No setting differs.
baseline-section =
    .settings = Settings that differ
    .removed = Removed
    .added = Only in the new file, and judged by its limits alone
    .loosened = Limits that were loosened or removed
    .breaks = Limits that only the new file breaks
    .broken-worse = Broken limits that are clearly worse
    .worse = Worse
    .better = Better
    .broken-less = Limits that are still broken, by less
    .fails-alike = Broken or unchecked in both files
    .price = The price, which does not change the exit code
baseline-column =
    .where = where
    .what = what
    .before = before
    .after = after
    .remark = remark
baseline-owner = {$kind ->
    [topic] topic {$name}
    [producers] producers of {$name}
    [group] group {$name}
    [consumers] consumers of {$name}
    [client] client {$name}
    [variant] variant {$name}
    [question] the question, which both files take from the new one
   *[cluster] cluster
    }
baseline-default = not set
baseline-when = when {$clause}
baseline-slow-links = {$text}, on slow links
baseline-listing = {$title}: {$names}.
baseline-verdict = another reason to fail
baseline-broken-on = {$limit ->
    [null] {""}
   *[other] expected {$limit};{" "}
    }{$standing ->
    [unchecked] not checked
   *[broken] broken
    } on {$before} → {$after} of {$seeds} {$seeds ->
    [1] seed
   *[other] seeds
    }
baseline-mixed = {$limit ->
    [null] {""}
   *[other] expected {$limit};{" "}
    }{$standing_before ->
    [unchecked] not checked in the old file, and broken in the new one
   *[broken] broken in the old file, and not checked in the new one
    }
baseline-only-new = The old file cannot have these faults, so only the new one has run when {$clauses}.
baseline-unchanged = Unchanged: {$names}.
baseline-own-faults = Only the file's own faults were judged. `faultline fuzz --baseline` compares all incidents.
baseline-on-copy = The incidents have run on a copy with {$small} of your {$full} records a second.
