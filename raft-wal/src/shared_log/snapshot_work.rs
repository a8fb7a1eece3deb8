//! Copies and removals of snapshots. They take as long as a group's state is large, so they run beside the
//! writer, which all groups wait for. The jobs of a group keep their order, and others overtake them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, Weak};

use raft_core::GroupId;
use raft_env::pool::{Pool, Step, Worker};
use raft_env::sim;
use raft_env::sync::lock;

use super::queue::{CompactionTask, OpenGroup, SharedLogState, WriterTask};

/// The most groups that are worked on at once. Each takes a thread, and the room for a copy.
pub(super) const WORKERS_MAX: usize = 8;

struct SnapshotTask {
    id: GroupId,
    /// Weak, because a closed group cannot be opened again while anything holds it.
    group: Weak<OpenGroup>,
    working: Arc<Mutex<()>>,
    compaction: Option<CompactionTask>,
}

#[derive(Default)]
struct Jobs {
    waiting: VecDeque<SnapshotTask>,
    /// The groups that have a job in progress.
    busy: BTreeSet<GroupId>,
    /// The numbers of the workers that must be woken for another job.
    idle: Vec<usize>,
}

pub(super) struct SnapshotWork {
    jobs: Arc<Mutex<Jobs>>,
    workers: Vec<Worker>,
}

impl SnapshotWork {
    pub(super) fn new(shared: &Arc<SharedLogState>, pool: &Pool) -> Self {
        let numbers = 0..sim::knob("workers for snapshots of a shared log", WORKERS_MAX, 1);
        let jobs = Jobs { idle: numbers.clone().collect(), ..Jobs::default() };
        let jobs = Arc::new(Mutex::new(jobs));
        let add_worker = |number| {
            // Weak, so that a worker ends with its owner, also if the writer never runs.
            let (shared, jobs) = (Arc::clone(shared), Arc::downgrade(&jobs));
            pool.worker(move || {
                let Some(jobs) = jobs.upgrade() else { return Step::Done };
                let Some(job) = lock(&jobs).take(number) else { return Step::Wait(None) };
                let id = job.id;
                job.run(&shared);
                lock(&jobs).busy.remove(&id);
                Step::Again
            })
        };
        let workers = numbers.map(add_worker).collect();
        Self { jobs, workers }
    }

    /// Removes the obsolete snapshots of a group. A compaction gets a durable snapshot, and goes back to
    /// the writer.
    pub(super) fn push(&self, group: &Arc<OpenGroup>, compaction: Option<CompactionTask>) {
        let (id, working) = (group.id, Arc::clone(&group.snapshot_work));
        let mut jobs = lock(&self.jobs);
        jobs.waiting.push_back(SnapshotTask {
            id,
            group: Arc::downgrade(group),
            working,
            compaction,
        });
        let idle = jobs.idle.pop();
        drop(jobs);
        if let Some(number) = idle {
            self.workers[number].waker().wake();
        }
    }

    /// Drops the waiting jobs, and blocks until no job runs.
    pub(super) fn stop(&self) {
        let waiting = std::mem::take(&mut lock(&self.jobs).waiting);
        drop(waiting);
        for worker in &self.workers {
            worker.cancel();
        }
    }
}

impl Drop for SnapshotWork {
    fn drop(&mut self) {
        self.jobs = Arc::default();
        for worker in &self.workers {
            worker.waker().wake();
        }
    }
}

impl Jobs {
    /// The oldest job of a group that has none in progress. Without one, the worker becomes idle.
    fn take(&mut self, worker: usize) -> Option<SnapshotTask> {
        let Some(place) = self.waiting.iter().position(|job| !self.busy.contains(&job.id)) else {
            self.idle.push(worker);
            return None;
        };
        let job = self.waiting.remove(place)?;
        self.busy.insert(job.id);
        Some(job)
    }
}

impl SnapshotTask {
    fn run(self, shared: &SharedLogState) {
        let _working = lock(&self.working);
        if let Some(open) = self.group.upgrade().filter(|open| !open.has_ended()) {
            work(&open, self.compaction.as_ref());
        }
        // Also after a failure, because the writer answers every compaction.
        if let Some(compaction) = self.compaction {
            shared.push(WriterTask::Prepared(self.id, self.group, compaction));
        }
    }
}

fn work(group: &OpenGroup, compaction: Option<&CompactionTask>) {
    group.snapshots.remove_obsolete();
    if let Some(compaction) = compaction
        && let Err(error) = group.snapshots.ensure_snapshot_durable(compaction.through)
        && !error.is_shortage()
    {
        group.end(Some(error));
    }
}
