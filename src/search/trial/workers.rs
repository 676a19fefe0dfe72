//! The threads of a search.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use faultline_runner::pool::{for_each, lock};
use faultline_runner::table;

/// The threads for trials. Labs that are open at the same time share them evenly.
pub struct Workers {
    jobs: usize,
    pub(crate) open_labs: AtomicUsize,
    finished_trials: AtomicU64,
}

impl Workers {
    pub fn new(jobs: usize) -> Arc<Workers> {
        Arc::new(Workers { jobs, open_labs: 0.into(), finished_trials: 0.into() })
    }

    pub fn jobs(&self) -> usize {
        self.jobs
    }

    pub fn finished_trials(&self) -> u64 {
        self.finished_trials.load(Ordering::Relaxed)
    }

    pub(crate) fn jobs_of_one_lab(&self) -> usize {
        (self.jobs / self.open_labs.load(Ordering::Relaxed)).max(1)
    }

    /// Starts the tasks from 0 on in their order, and waits for all of them.
    pub fn run(&self, tasks: usize, work: &(dyn Fn(usize) + Sync)) {
        let waiting = Mutex::new(0..tasks);
        self.run_on(self.jobs.min(tasks), || lock(&waiting).next(), work);
    }

    /// Does each task that `next` returns. A thread ends when it gets none.
    pub fn run_all<T>(&self, next: impl Fn() -> Option<T> + Sync, work: impl Fn(T) + Sync) {
        self.run_on(self.jobs, next, work);
    }

    fn run_on<T>(&self, jobs: usize, next: impl Fn() -> Option<T> + Sync, work: impl Fn(T) + Sync) {
        for_each(jobs, next, |task| {
            work(task);
            self.finished_trials.fetch_add(1, Ordering::Relaxed);
        });
    }

    /// Returns the result of each item, in their order.
    pub fn map<T: Sync, R: Send>(&self, items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
        table::map(&|tasks, work| self.run(tasks, work), items.len(), |task| work(&items[task]))
    }
}
