//! Worker threads for independent runs.

use std::num::NonZeroUsize;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Calls `work` on `jobs` threads with every task that `next` returns, and waits for all threads.
///
/// A thread ends when `next` returns `None` to it, so `next` also decides when to stop early.
///
/// # Panics
/// If `next` or `work` panics, after the other threads have ended.
pub fn for_each<T>(jobs: usize, next: impl Fn() -> Option<T> + Sync, work: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                for task in std::iter::from_fn(&next) {
                    work(task);
                }
            });
        }
    });
}

/// Returns the number of cores, which is the default number of jobs.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

/// Locks state that threads share. Poisoning is ignored, because the caller that joins the threads
/// reports the panic.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
