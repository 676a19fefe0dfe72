//! Groups the partitions of a request by topic.

/// Returns the entry that matches `is_topic`, after appending `new()` if there is none.
pub(super) fn topic_entry<T>(
    topics: &mut Vec<T>,
    is_topic: impl Fn(&T) -> bool,
    new: impl FnOnce() -> T,
) -> &mut T {
    let at = topics.iter().position(is_topic).unwrap_or(topics.len());
    if at == topics.len() {
        topics.push(new());
    }
    &mut topics[at]
}
