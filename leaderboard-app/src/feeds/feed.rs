//! One ranking that clients follow: each step is computed and encoded once for all of them.
//!
//! There are no queues for clients. There is only the newest step, and the message that brings a
//! client there. Most clients need the same message, which is in the step; a client that has missed
//! steps gets one delta from its last one.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use leaderboard_app_http::queue::Priority;
use leaderboard_app_http::stream::{Bookmark, ResyncReason};
use leaderboard_app_state::encoding::digest::Digest;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::ranking::standings::Place;
use raft_env::sim;
use raft_grpc::{Consistency, LogIndex, NodeId, RaftHandle, ReadError, ReadGuard};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::list::{ListedPlayer, NotFound, Subscription, TopList};
use crate::time_slice::{TimeSlicer, Work};

/// The pause after a step with a change: there are at most ten per second.
const STEP: Duration = Duration::from_millis(100);

/// The pause after an applied entry that did not change the list.
const LOOK: Duration = Duration::from_millis(10);

/// The time without a message after which a bookmark is due. Messages reveal clients that have
/// left, and keep proxies from closing the connection as idle.
const QUIET_MAX: Duration = Duration::from_secs(3);

/// How long a node may take to prove that it is up to date. With [`QUIET_MAX`], this makes the five
/// seconds within which clients expect a message.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the state machine may be busy, until the clients continue at another node.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// How many different catch-up messages to the newest step are kept. The clients of a node that has
/// died resume from the same entry.
const CATCH_UPS_MAX: usize = 8;

/// Read access to the boards.
pub(crate) type State<'a> = ReadGuard<'a, Leaderboard>;

/// The leader, if a linearizable read proves that this node is up to date. To know a leader proves
/// nothing: a removed node remembers its last one, and heartbeats may pass where entries do not.
pub(crate) async fn confirmed_leader(raft: &RaftHandle<Leaderboard>) -> Option<NodeId> {
    raft.read_within(Consistency::Linearizable, CONFIRM_TIMEOUT).await.ok()?;
    raft.leader()
}

/// Where a client resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResumePoint {
    Nothing,
    /// The list right after this entry, from another node or an earlier connection.
    Elsewhere(LogIndex),
    /// The step with this index.
    Step(LogIndex),
    /// An index that is not in this history.
    Impossible,
}

/// A message for all subscribers.
pub(crate) struct Step {
    /// `message` is a delta for clients whose last step has an index in this range. The list may
    /// have changed between two equal versions, so no other client may apply it.
    from: RangeInclusive<LogIndex>,
    /// The list is known to be the same from `since` to `index`.
    since: LogIndex,
    pub(crate) index: LogIndex,
    list: Arc<TopList>,
    message: Bytes,
    snapshot: OnceLock<Bytes>,
    /// No step follows.
    pub(crate) is_last: bool,
}

impl Step {
    /// The first step.
    fn initial(index: LogIndex, list: TopList) -> Self {
        Self {
            from: index..=index,
            since: index,
            index,
            list: Arc::new(list),
            message: Bytes::new(),
            snapshot: OnceLock::new(),
            is_last: false,
        }
    }

    /// The next step, with a changed list. The old list was valid at least up to `looked`. `None`
    /// if nothing has changed.
    fn next_if_changed(&self, looked: LogIndex, index: LogIndex, list: TopList) -> Option<Self> {
        let mut next = Self { from: self.since..=looked, ..Self::initial(index, list) };
        let (before, after) = (&self.list, &next.list);
        if before == after {
            return None;
        }
        next.message = if !before.origin.is_of_same_board(&after.origin) {
            next.resync_message(ResyncReason::BoardReplaced)
        } else if before.origin.is_namesake_of(&after.origin) {
            next.snapshot_message()
        } else {
            after.shown.encode_change(index.0, &before.shown)
        };
        Some(next)
    }

    /// The next step, with an unchanged list.
    fn next_unchanged(&self, looked: LogIndex, leader: Option<NodeId>) -> Self {
        Self {
            from: self.since..=looked,
            since: self.since,
            index: looked,
            list: Arc::clone(&self.list),
            message: encode_bookmark(looked, leader),
            snapshot: OnceLock::new(),
            is_last: false,
        }
    }

    /// The last step.
    fn with_final_message(&self, message: Bytes) -> Self {
        Self { message, is_last: true, ..self.next_unchanged(self.index, None) }
    }

    /// The whole list, for clients that have none.
    fn snapshot_message(&self) -> Bytes {
        self.snapshot.get_or_init(|| self.list.shown.encode_snapshot(self.index.0)).clone()
    }

    /// The whole list, for clients whose list cannot be updated.
    fn resync_message(&self, why: ResyncReason) -> Bytes {
        [why.encode(), self.snapshot_message()].concat().into()
    }
}

/// A ranking that clients follow, and its newest step.
pub(crate) struct Feed {
    pub(crate) wanted: Subscription,
    raft: RaftHandle<Leaderboard>,
    step: watch::Sender<Arc<Step>>,
    /// The last index for which the list is known to be that of the newest step.
    looked: watch::Sender<LogIndex>,
    catch_ups: Mutex<Vec<CatchUp>>,
}

/// The message that brings clients from the list at `from` to the step at `to`.
struct CatchUp {
    from: LogIndex,
    to: LogIndex,
    /// `None` if both lists are equal.
    message: Option<Bytes>,
}

impl Feed {
    /// Starts with the current ranking.
    pub(crate) fn new(
        wanted: Subscription,
        raft: RaftHandle<Leaderboard>,
        state: &State<'_>,
    ) -> Result<Self, NotFound> {
        let (origin, scores) = wanted.find_ranking(state)?;
        let (index, list) = (state.applied().index, TopList::from_scores(origin, scores, &wanted));
        Ok(Self {
            wanted,
            raft,
            step: watch::Sender::new(Arc::new(Step::initial(index, list))),
            looked: watch::Sender::new(index),
            catch_ups: Mutex::default(),
        })
    }

    /// The steps, starting with the current one.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Step>> {
        let mut steps = self.step.subscribe();
        steps.mark_changed();
        steps
    }

    /// Whether no client follows it.
    pub(crate) fn is_unused(&self) -> bool {
        self.step.is_closed()
    }

    /// Returns when the newest step reflects this entry, which this node has applied.
    pub(crate) async fn wait_for_index(&self, index: LogIndex) {
        // The sender lives as long as the feed.
        let _ = self.looked.subscribe().wait_for(|looked| *looked >= index).await;
    }

    /// Publishes steps until the ranking or the node is gone. `crowd` is the factor by which to
    /// slow down, and `is_over` decides whether to end when no client follows.
    pub(crate) async fn run(
        &self,
        slicer: &TimeSlicer,
        crowd: impl Fn() -> u32,
        is_over: impl Fn() -> bool,
    ) {
        let mut applied = self.raft.watch_applied();
        let mut digest = None;
        let mut rest_until = Instant::now();
        let mut quiet_until = rest_until + QUIET_MAX;
        loop {
            let news = async {
                sleep_until(rest_until).await;
                applied.changed().await
            };
            let is_due = tokio::select! {
                () = self.step.closed() => match is_over() {
                    true => return,
                    false => continue,
                },
                news = news => match news {
                    Ok(()) => false,
                    Err(_) => return, // The node has stopped.
                },
                () = sleep_until(quiet_until) => true,
            };
            let leader = if is_due { confirmed_leader(&self.raft).await } else { None };
            let published = slicer
                .enter_with_state(Work::Feed, Priority::Begun, &self.raft, READ_TIMEOUT)
                .await
                .map(|(state, _slice)| self.publish_if_changed(state, &mut digest));
            let told = match published {
                Ok(Ok(told)) => told,
                Ok(Err(missing)) => {
                    return self.publish_final(ResyncReason::from(missing).encode());
                }
                // The step comes later: clients that reconnected would only add to the load.
                Err(ReadError::Busy) if self.read_state().await.is_ok() => {
                    applied.mark_changed();
                    false
                }
                // The state machine hangs or has failed. The clients continue at another node.
                Err(_) => return,
            };
            if is_due && !told {
                let step = self.latest_step().next_unchanged(*self.looked.borrow(), leader);
                self.step.send_replace(Arc::new(step));
            }
            let now = Instant::now();
            rest_until = now + if told { STEP } else { LOOK } * crowd();
            if told || is_due {
                quiet_until = now + QUIET_MAX;
            }
        }
    }

    async fn read_state(&self) -> Result<State<'_>, ReadError> {
        self.raft.read_within(Consistency::Stale, READ_TIMEOUT).await
    }

    pub(crate) fn latest_step(&self) -> Arc<Step> {
        Arc::clone(&self.step.borrow())
    }

    /// Publishes the next step and returns true if the list has changed. `digest` is that of the
    /// ranking at the last call.
    pub(crate) fn publish_if_changed(
        &self,
        state: State<'_>,
        digest: &mut Option<Digest>,
    ) -> Result<bool, NotFound> {
        let before = self.latest_step();
        let (index, list) = {
            let (origin, scores) = self.wanted.find_ranking(&state)?;
            let had = digest.replace(scores.digest().and(state.display_names_digest()));
            let is_same = had == *digest && origin == before.list.origin;
            let list = (!is_same).then(|| TopList::from_scores(origin, scores, &self.wanted));
            (state.applied().index, list)
        };
        drop(state);
        let looked = *self.looked.borrow();
        let step = list.and_then(|list| before.next_if_changed(looked, index, list));
        let told = step.map(|step| self.step.send_replace(Arc::new(step))).is_some();
        // After the step, for tasks that wait for it.
        self.looked.send_replace(index);
        Ok(told)
    }

    /// Publishes this as the last message.
    pub(crate) fn publish_final(&self, message: Bytes) {
        self.step.send_if_modified(|step| {
            let goes_on = !step.is_last;
            if goes_on {
                *step = Arc::new(step.with_final_message(message));
            }
            goes_on
        });
    }

    /// The message that brings a client to this step. `None` if it needs none yet.
    pub(crate) async fn message_for_subscriber(
        &self,
        had: ResumePoint,
        step: &Step,
    ) -> Option<Bytes> {
        Some(match had {
            _ if step.is_last => step.message.clone(),
            ResumePoint::Nothing => step.snapshot_message(),
            ResumePoint::Impossible => step.resync_message(ResyncReason::TooOld),
            ResumePoint::Step(had) if step.from.contains(&had) => step.message.clone(),
            // This node has applied that entry too, and will soon publish it.
            ResumePoint::Elsewhere(had) if had >= step.index => return None,
            // The history has no metadata. Nor does it tell which ended season `previous` meant.
            _ if self.wanted.with_metadata || step.list.shown.head.ended => step.snapshot_message(),
            ResumePoint::Step(had) | ResumePoint::Elsewhere(had) => self.catch_up(had, step).await,
        })
    }

    /// The changes from the list at `from` to the step, or a bookmark if there are none.
    async fn catch_up(&self, from: LogIndex, step: &Step) -> Bytes {
        let changes = match self.read_state().await {
            // The changes since then could name the erased person as gone.
            Ok(state) if state.last_erasure() <= from => {
                self.cached_catch_up_message(&state, from, step)
            }
            _ => Some(step.resync_message(ResyncReason::TooOld)),
        };
        match changes {
            Some(message) => message,
            None => encode_bookmark(step.index, confirmed_leader(&self.raft).await),
        }
    }

    fn cached_catch_up_message(
        &self,
        state: &Leaderboard,
        from: LogIndex,
        step: &Step,
    ) -> Option<Bytes> {
        // Every statement leaves the list complete. A task that waits for this lock most likely
        // needs the same message.
        let mut known = self.catch_ups.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|known| known.to == step.index);
        if let Some(known) = known.iter().find(|known| known.from == from) {
            return known.message.clone();
        }
        let message = self.build_catch_up_message(state, from, step);
        if known.len() < CATCH_UPS_MAX {
            known.push(CatchUp { from, to: step.index, message: message.clone() });
        }
        message
    }

    fn build_catch_up_message(
        &self,
        state: &Leaderboard,
        from: LogIndex,
        step: &Step,
    ) -> Option<Bytes> {
        let before = self.wanted.find_ranking(state).ok().and_then(|(origin, scores)| {
            let is_same = origin == step.list.origin;
            is_same.then(|| scores.top_at(from, self.wanted.rows)).flatten()
        });
        let Some(before) = before else { return Some(step.resync_message(ResyncReason::TooOld)) };
        sim::probe("a stream resumes from the recent changes");
        // The history has no display names. If any has changed, the delta has all rows.
        let has_same_names = state.last_display_name_change() <= from;
        let remembered = |(player, place)| match has_same_names {
            true => ListedPlayer::remembered(player, place, state.display_name(player)),
            false => ListedPlayer::remembered(player, Place::default(), None),
        };
        let mut before: Vec<_> = before.into_iter().map(remembered).collect();
        step.list.copy_times_to(&mut before);
        (before != step.list.shown.rows)
            .then(|| step.list.shown.encode_delta(step.index.0, &before))
    }
}

fn encode_bookmark(index: LogIndex, leader: Option<NodeId>) -> Bytes {
    Bookmark { index: index.0, leader: leader.map(NodeId::get) }.encode()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feeds::list::tests::empty_season;

    #[test]
    fn new_season_with_name_of_forgotten_one_is_sent_whole() {
        let first = Step::initial(LogIndex(2), empty_season(1000));
        let next = first.next_if_changed(LogIndex(2), LogIndex(9), empty_season(2000)).unwrap();
        assert_eq!(next.message, next.snapshot_message());
    }
}
