//! Simulated time and the order in which tasks run.
//!
//! A run is one thread, which always polls the task that is due next. Wake-ups at the same instant
//! are served in the order in which they were requested, so a change of the code does not reorder
//! them.

use std::cell::Cell;
use std::rc::Rc;

use super::net::MachineId;
use crate::Time;

/// The simulated clock. It stands still while a task runs.
#[derive(Clone, Default)]
pub(super) struct Clock(Rc<Cell<u64>>);

impl Clock {
    pub(super) fn now(&self) -> Time {
        Time::from_nanos(self.0.get())
    }

    /// Advances to `time`, unless it is there already.
    #[cfg(madsim)]
    pub(super) fn catch_up(&self, time: Time) {
        self.advance_to(time.max(self.now()));
    }

    fn advance_to(&self, time: Time) {
        assert!(time >= self.now(), "time does not go back");
        self.0.set(time.as_nanos());
    }
}

/// A task that the scheduler can wake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Task {
    /// The nemesis and the judge.
    Supervisor,
    /// The kernels of all machines, which accept, refuse and reset connections.
    Kernels,
    Process(MachineId),
}

impl Task {
    fn index(self) -> usize {
        match self {
            Task::Supervisor => 0,
            Task::Kernels => 1,
            Task::Process(machine) => 2 + machine.index(),
        }
    }

    fn at_index(index: usize) -> Task {
        match index {
            0 => Task::Supervisor,
            1 => Task::Kernels,
            process => Task::Process(MachineId((process - 2) as u32)),
        }
    }
}

/// Holds the next wake-up of each task. A woken task must request its next wake-up again.
pub(super) struct Scheduler {
    clock: Clock,
    /// Indexed by task. There are so few tasks that a linear scan beats a heap.
    next: Vec<Wake>,
    asked: u64,
}

#[derive(Clone, Copy)]
struct Wake {
    at: Time,
    /// The sequence number of the request, which breaks ties.
    number: u64,
}

const NEVER: Wake = Wake { at: Time::from_nanos(u64::MAX), number: 0 };

impl Scheduler {
    pub(super) fn new(clock: Clock) -> Scheduler {
        Scheduler { clock, next: Vec::new(), asked: 0 }
    }

    /// Ensures that the task is woken at `at` or before.
    pub(super) fn arm(&mut self, task: Task, at: Time) {
        let index = task.index();
        if self.next.len() <= index {
            self.make_room(index);
        }
        if at < self.next[index].at {
            self.next[index] = Wake { at, number: self.asked };
            self.asked += 1;
        }
    }

    #[cold]
    fn make_room(&mut self, index: usize) {
        self.next.resize(index + 1, NEVER);
    }

    /// The time of the next wake-up.
    pub(super) fn next_at(&self) -> Option<Time> {
        self.next.iter().map(|wake| wake.at).min().filter(|at| *at != NEVER.at)
    }

    /// Advances the clock to the next wake-up and returns its task, or `None` if none is pending up
    /// to `limit`.
    pub(super) fn advance(&mut self, limit: Option<Time>) -> Option<Task> {
        let at = self.next_at().filter(|at| limit.is_none_or(|limit| *at <= limit))?;
        let then = self.next.iter().enumerate().filter(|(_, wake)| wake.at == at);
        let (index, _) = then.min_by_key(|(_, wake)| wake.number)?;
        self.next[index] = NEVER;
        self.clock.advance_to(at.max(self.clock.now()));
        Some(Task::at_index(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Task = Task::Process(MachineId(0));
    const B: Task = Task::Process(MachineId(1));

    /// Drains the scheduler, and returns each wake-up's time and task.
    fn wakes(scheduler: &mut Scheduler) -> Vec<(u64, Task)> {
        std::iter::from_fn(|| {
            scheduler.advance(None).map(|task| (scheduler.clock.now().as_nanos(), task))
        })
        .collect()
    }

    #[test]
    fn the_earliest_comes_first_and_at_one_instant_who_asked_first() {
        let mut scheduler = Scheduler::new(Clock::default());
        for (task, at) in [(B, 5), (Task::Supervisor, 7), (A, 5), (Task::Kernels, 1)] {
            scheduler.arm(task, Time::from_nanos(at));
        }
        assert_eq!(
            wakes(&mut scheduler),
            [(1, Task::Kernels), (5, B), (5, A), (7, Task::Supervisor)]
        );
    }

    #[test]
    fn the_earliest_wish_of_a_task_is_the_one_that_counts() {
        let mut scheduler = Scheduler::new(Clock::default());
        for at in [5, 9, 5, 3, 4] {
            scheduler.arm(A, Time::from_nanos(at));
        }
        assert_eq!(wakes(&mut scheduler), [(3, A)]);
    }

    #[test]
    fn time_does_not_go_back_for_who_is_late() {
        let mut scheduler = Scheduler::new(Clock::default());
        scheduler.arm(A, Time::from_nanos(8));
        assert_eq!(scheduler.advance(None), Some(A));
        scheduler.arm(B, Time::from_nanos(2));
        assert_eq!(wakes(&mut scheduler), [(8, B)]);
    }
}
