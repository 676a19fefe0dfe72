//! What a broker does apart from serving and replicating records: nothing of it changes with a record.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use faultline_world::Time;

use super::assignments::Assignments;
use super::forwarding::Forwarding;
use super::isr::AlterPartitionManager;
use super::lifecycle::Lifecycle;
use super::log_tasks::LogTasks;
use super::metadata::MetadataFetcher;
use super::moves::Moves;
use super::transactions::Transactions;

pub(super) struct Tasks {
    pub lifecycle: Lifecycle,
    pub metadata: MetadataFetcher,
    pub isr: AlterPartitionManager,
    pub assignments: Assignments,
    pub forwarding: Forwarding,
    pub transactions: Transactions,
    pub moves: Moves,
    pub log_tasks: LogTasks,
    pub isr_shrink_at: Time,
}

impl Tasks {
    fn deadline(&self) -> Option<Time> {
        Time::earliest([
            Some(self.log_tasks.next().min(self.isr_shrink_at)),
            self.lifecycle.deadline(),
            self.metadata.deadline(),
            self.isr.deadline(),
            self.assignments.deadline(),
            self.forwarding.deadline(),
            self.transactions.deadline(),
            self.moves.deadline(),
        ])
    }
}

/// The tasks, with their deadline: it is asked for after every event, and worked out only when one of them has been touched.
pub(super) struct Background {
    tasks: Tasks,
    deadline: Cell<Option<Option<Time>>>,
}

impl Background {
    pub fn new(tasks: Tasks) -> Background {
        Background { tasks, deadline: Cell::new(None) }
    }

    pub fn deadline(&self) -> Option<Time> {
        self.deadline.get().unwrap_or_else(|| {
            let deadline = self.tasks.deadline();
            self.deadline.set(Some(deadline));
            deadline
        })
    }
}

impl Deref for Background {
    type Target = Tasks;

    fn deref(&self) -> &Tasks {
        &self.tasks
    }
}

impl DerefMut for Background {
    fn deref_mut(&mut self) -> &mut Tasks {
        self.deadline.set(None);
        &mut self.tasks
    }
}
