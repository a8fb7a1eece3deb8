//! The purges of a node as jobs: one runs, at most one waits, and any number of callers watch them.

use raft_grpc::{LogIndex, OrderError, SnapshotId};
use tokio::sync::watch;

/// A removal, as `Leaderboard::last_removal` returns it: it grows when there are names to erase.
pub(super) type Removal = (u64, LogIndex);

/// What a job is for: the state from which it was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scope {
    /// The last entry that the node had applied.
    pub(crate) as_of: LogIndex,
    /// The last removal up to that entry.
    pub(super) removal: Removal,
    /// Whether the cluster may ever have erased a person. Any entry since then may have the id.
    pub(super) may_have_erased: bool,
    /// If so, the last refused request, retry or late copy up to that entry.
    pub(super) last_without_effect: LogIndex,
}

impl Scope {
    /// Whether the log has got no removal, and no entry without effect, between this scope and a later one.
    fn covers(self, later: Self) -> bool {
        self.removal >= later.removal && self.last_without_effect >= later.last_without_effect
    }
}

/// How far a job is, with the newest snapshot that it has taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Queued,
    FirstSnapshot,
    SecondSnapshot(SnapshotId),
    DeletingLog(SnapshotId),
    /// No file has a player who was removed within the job's scope.
    Done(SnapshotId),
    NotErased(SnapshotId, String),
    NoSnapshot(OrderError),
}

impl Progress {
    pub(crate) const fn has_ended(&self) -> bool {
        matches!(self, Self::Done(_) | Self::NotErased(..) | Self::NoSnapshot(_))
    }

    pub(crate) const fn snapshot(&self) -> Option<SnapshotId> {
        match self {
            Self::Queued | Self::FirstSnapshot | Self::NoSnapshot(_) => None,
            Self::SecondSnapshot(it)
            | Self::DeletingLog(it)
            | Self::Done(it)
            | Self::NotErased(it, _) => Some(*it),
        }
    }
}

/// A snapshot, and a purge if anybody was removed. Clones share the progress.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) scope: Scope,
    pub(super) progress: watch::Sender<Progress>,
}

impl Job {
    pub(crate) fn watch(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }
}

#[derive(Debug, Default)]
pub(super) struct Jobs {
    /// The job that runs, or that has ended and has no successor yet.
    latest: Option<Job>,
    next: Option<Job>,
}

impl Jobs {
    /// The job that runs, unless it may miss a name that came after its start; otherwise the next one.
    pub(super) fn request(&mut self, scope: Scope) -> Job {
        self.latest.take_if(|it| it.progress.borrow().has_ended());
        if let Some(running) = self.latest.as_ref().filter(|it| it.scope.covers(scope)) {
            return running.clone();
        }
        let new_job = || Job { scope, progress: watch::Sender::new(Progress::Queued) };
        let next = self.next.get_or_insert_with(new_job);
        next.scope = next.scope.max(scope);
        next.clone()
    }

    /// The first job that covers all removals up to this entry, also if it has ended.
    pub(super) fn find(&self, as_of: LogIndex) -> Option<Job> {
        self.latest.iter().chain(&self.next).find(|it| it.scope.as_of >= as_of).cloned()
    }

    /// Call it only after the job that it returned before has ended.
    pub(super) fn begin_next(&mut self) -> Option<Job> {
        let job = self.next.take()?;
        Some(self.latest.insert(job).clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(as_of: u64, removal: u64) -> Scope {
        let removal = (0, LogIndex(removal));
        Scope {
            as_of: LogIndex(as_of),
            removal,
            may_have_erased: true,
            last_without_effect: LogIndex(0),
        }
    }

    fn jobs_with_running(scope: Scope) -> (Jobs, Job) {
        let mut jobs = Jobs::default();
        jobs.request(scope);
        let running = jobs.begin_next().unwrap();
        (jobs, running)
    }

    fn is_same(one: &Job, other: &Job) -> bool {
        one.progress.same_channel(&other.progress)
    }

    #[test]
    fn request_without_new_removal_joins_running_job() {
        let (mut jobs, running) = jobs_with_running(scope(10, 7));
        assert!(is_same(&jobs.request(scope(20, 7)), &running));
        assert!(jobs.begin_next().is_none());
    }

    #[test]
    fn request_after_late_copy_gets_next_job() {
        let (mut jobs, running) = jobs_with_running(scope(10, 7));
        let later = Scope { last_without_effect: LogIndex(15), ..scope(20, 7) };
        assert!(!is_same(&jobs.request(later), &running));
    }

    #[test]
    fn requests_after_new_removals_share_next_job() {
        let (mut jobs, running) = jobs_with_running(scope(10, 7));
        let waiting = [scope(20, 15), scope(30, 25), scope(21, 15)].map(|it| jobs.request(it));
        assert!(is_same(&jobs.find(LogIndex(10)).unwrap(), &running));
        assert!(is_same(&jobs.find(LogIndex(11)).unwrap(), &waiting[0]));
        assert!(jobs.find(LogIndex(31)).is_none());
        let next = jobs.begin_next().unwrap();
        assert!(waiting.iter().all(|it| is_same(it, &next)));
        assert_eq!(next.scope, scope(30, 25));
    }

    #[test]
    fn failed_job_is_found_until_new_request_replaces_it() {
        let (mut jobs, failed) = jobs_with_running(scope(10, 7));
        failed.progress.send_replace(Progress::NoSnapshot(OrderError::Busy));
        assert!(is_same(&jobs.find(LogIndex(10)).unwrap(), &failed));
        let again = jobs.request(scope(10, 7));
        assert!(!is_same(&again, &failed));
        assert!(is_same(&jobs.find(LogIndex(10)).unwrap(), &again));
    }
}
