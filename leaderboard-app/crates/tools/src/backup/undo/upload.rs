//! Uploads a restored board in *steps*, each of which is a log entry: `Begin`, the parts of the
//! board, and `Finish`.
//!
//! The cluster goes on taking changes meanwhile. **Each of them reaches the restored board once**:
//! the command applies the log up to the `Begin` entry, and the nodes apply all later entries. A
//! restore *merges* if those later entries include the scores for the board.
//!
//! A *conflict* is an effect that nobody has asked for, and needs `--force`. The nodes check only
//! for some kinds, the *harms*. So after the upload, the command looks for the conflicts that arose
//! during it. It cannot look with `--before`, `--at` or `--as`, or without the cluster's log. It
//! then prints a warning, if the restore merges or the nodes were forced.
//!
//! The *site* is the cluster that gets the board, together with the backup that it comes from.

use leaderboard_app_state::log::command::RestoreStep;
use leaderboard_app_state::log::undo::UndoRecord;
use raft_grpc::LogIndex;

use super::conflicts::{Conflicts, Kind};
use super::plan::{RestorePlan, Runs, Site, StepError};
use super::rebuild::failure;
use super::shortage;
use crate::exit::Failure;
use crate::output::{print_progress, progress};

/// The nodes may end a restore because of a change during its upload. It then begins again, up to
/// this many attempts in all.
const ATTEMPTS_MAX: usize = 3;

const UNSEEN: &str = "warning: the command cannot tell which conflicts arose during the upload. A score of that time may have pushed a player off the board, and --force also overrules a new seal, hiding or change: check the board";

pub(super) enum Ending {
    Restored(Restored),
    /// The undo would change nothing.
    Needless,
    Refused(Conflicts),
}

pub(super) struct Restored {
    /// The index of the `Finish` entry.
    pub(super) index: u64,
    pub(super) has_replaced: bool,
    pub(super) summary: String,
    pub(super) has_import: bool,
    /// The conflicts that `--force` has accepted, of those that the first plan had.
    pub(super) accepted: Conflicts,
    /// The conflicts that have arisen after the first plan, so that no dry run could show them.
    pub(super) late: Conflicts,
}

/// What the operator allows.
#[derive(Clone, Copy)]
pub(super) struct Consent {
    pub(super) replaces: bool,
    pub(super) forces: bool,
}

impl Consent {
    /// Decides whether a restore with this plan stops before it changes anything. Returns `None` if
    /// it may go on.
    pub(super) fn ending(self, plan: &RestorePlan<'_>) -> Result<Option<Ending>, Failure> {
        if plan.replaces() && !self.replaces {
            return Err(failure(
                "the board has been created meanwhile: run the command again".to_owned(),
            ));
        }
        if !plan.conflicts.is_empty() && !self.forces {
            return Ok(Some(Ending::Refused(plan.conflicts.clone())));
        }
        if plan.changes_nothing() {
            return Ok(Some(Ending::Needless));
        }
        Ok(None)
    }
}

/// Restores the board that `runs` has made from the log, which it must have read up to the present.
///
/// `review` is called once, with the first plan that may go on. It returns whether it has waited
/// for a person's answer.
pub(super) async fn restore(
    runs: &mut Runs<'_>,
    site: &mut impl Site,
    consent: Consent,
    review: impl FnOnce(&RestorePlan<'_>) -> Result<bool, Failure>,
) -> Result<Ending, Failure> {
    let mut review = Some(review);
    let mut attempts = 1;
    let mut first_conflicts = None;
    loop {
        let plan = runs.plan()?;
        if let Some(ending) = consent.ending(&plan)? {
            return Ok(ending);
        }
        let first_conflicts = first_conflicts.get_or_insert_with(|| plan.conflicts.clone());
        let has_waited = match review.take() {
            Some(review) => review(&plan)?,
            None => false,
        };
        let replaces = plan.replaces();
        let merges = plan.merges;
        // Forced nodes also accept harms that arise during the upload, which nobody has seen. So
        // the nodes are forced only if they may otherwise refuse: if the plan has a harm, or if a
        // harm may have ended an earlier attempt.
        let has_harm = plan.conflicts.kinds().any(|it| matches!(it, Kind::Harm(_)));
        let forces = consent.forces && (has_harm || attempts > 1);
        drop(plan);
        if has_waited {
            // The cluster has moved on while the person was deciding.
            runs.update(site).await?;
            continue;
        }

        let begin = RestoreStep::Begin { replaces, merges, forces, reserved_bytes: None };
        let id = match site.step(begin).await {
            Ok(id) => id,
            Err(StepError::MemoryFull(mut why, memory)) => {
                let plan = runs.plan()?;
                let (rows, parts) = (plan.rows(), plan.restored.parts(runs.name()));
                let parts_taken = 0;
                why.message += &shortage::advice(&memory, rows, &parts, parts_taken);
                return Err(why);
            }
            Err(StepError::Ended(why) | StepError::Failed(why)) => return Err(why),
        };

        let why = match upload(runs, site, Consent { replaces, ..consent }, LogIndex(id)).await {
            Ok(Ending::Restored(mut restored)) => {
                // Look for the conflicts that arose during the upload. That needs the cluster's log
                // and a merge, because only then does the command apply the same later entries as
                // the nodes.
                let at_finish =
                    if merges { runs.conflicts_at(site, restored.index).await } else { None };
                match at_finish {
                    Some(conflicts) => restored.accepted.update(conflicts),
                    // Conflicts may have arisen, but the command cannot tell which.
                    None if forces || merges => print_progress(UNSEEN),
                    None => {}
                }
                restored.late = restored.accepted.split_off_new(first_conflicts);
                return Ok(Ending::Restored(restored));
            }
            Ok(ending) => return Ok(ending),
            Err(StepError::Failed(why) | StepError::MemoryFull(why, _)) => return Err(why),
            // The nodes have ended the restore, and nothing has changed.
            Err(StepError::Ended(why)) if attempts == ATTEMPTS_MAX => {
                return Err(nothing_restored(why));
            }
            Err(StepError::Ended(why)) => why,
        };

        // This attempt has ended without an effect. Begin again, unless that would in turn end
        // somebody else's restore of the board.
        runs.update(site).await.map_err(nothing_restored)?;
        if runs.has_successor(id) {
            let message = "another restore of this board has begun: see `leaderboard backup history` when it has ended";
            return Err(nothing_restored(Failure { message: message.to_owned(), ..why }));
        }
        print_progress("the board has changed during the restore, which begins again");
        attempts += 1;
    }
}

/// Sends the steps after `Begin`, whose index is the `id` of the restore.
async fn upload(
    runs: &mut Runs<'_>,
    site: &mut impl Site,
    consent: Consent,
    id: LogIndex,
) -> Result<Ending, StepError> {
    let (parts, record, restored) = match send_parts(runs, site, consent, id).await {
        Ok(Sent::All { parts, record, restored }) => (parts, record, restored),
        Ok(Sent::Nothing(ending)) => return cancel(site, id, Ok(ending)).await,
        Err(StepError::Failed(why)) => {
            return cancel(site, id, Err(StepError::Failed(nothing_restored(why)))).await;
        }
        Err(ended) => return cancel(site, id, Err(ended)).await,
    };
    let undo = record.as_deref().map(|it| UndoRecord::new(it).expect("it was just encoded"));
    let mut finished = site.step(RestoreStep::Finish { id, parts, undo }).await;
    if matches!(finished, Err(StepError::MemoryFull(..))) {
        // Without a cancellation, the parts would occupy the nodes' memory for minutes.
        finished = cancel(site, id, finished).await;
    }
    match finished {
        Ok(index) => Ok(Ending::Restored(Restored { index, ..restored })),
        Err(StepError::Failed(mut why) | StepError::MemoryFull(mut why, _)) => {
            why.message += "\nThe board is restored whole or not at all: `leaderboard backup history` tells which.";
            Err(StepError::Failed(why))
        }
        Err(ended) => Err(ended),
    }
}

/// What `send_parts` has sent.
enum Sent {
    /// All `parts` are sent. `record` lists the entries that an undo leaves out, for `Finish`.
    /// `restored` is the result if that step succeeds, and still lacks its index.
    All { parts: u64, record: Option<Vec<u8>>, restored: Restored },
    /// The plan at the `Begin` entry stops the restore.
    Nothing(Ending),
}

/// Follows the log up to the `Begin` entry, plans again, and sends the board of that plan.
async fn send_parts(
    runs: &mut Runs<'_>,
    site: &mut impl Site,
    consent: Consent,
    id: LogIndex,
) -> Result<Sent, StepError> {
    let is_reached = runs.reach(site, id.0).await?;
    if !is_reached {
        return Err(StepError::Ended(failure("the log has moved on too fast".to_owned())));
    }
    let (parts, rows, record, restored) = {
        let plan = runs.plan()?;
        if let Some(ending) = consent.ending(&plan)? {
            return Ok(Sent::Nothing(ending));
        }
        let parts = plan.restored.parts(runs.name());
        let (rows, has_replaced) = (plan.rows(), plan.replaces());
        let RestorePlan { summary, has_import, conflicts: accepted, record, .. } = plan;
        let late = Conflicts::default();
        let restored = Restored { index: 0, has_replaced, summary, has_import, accepted, late };
        (parts, rows, record, restored)
    };

    let bar = progress::count_progress_bar("restoring", parts.len() as u64);
    for (number, bytes) in parts.iter().enumerate() {
        match site.step(RestoreStep::Part { id, number: number as u64, bytes }).await {
            Ok(_) => bar.inc(1),
            Err(StepError::MemoryFull(mut why, memory)) => {
                why.message += &shortage::advice(&memory, rows, &parts, number);
                return Err(why.into());
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Sent::All { parts: parts.len() as u64, record, restored })
}

/// Cancels the restore, and passes `result` on.
async fn cancel<T>(site: &mut impl Site, id: LogIndex, result: T) -> T {
    // If this fails, the nodes drop the parts after a while.
    let _ = site.step(RestoreStep::Cancel { id }).await;
    result
}

fn nothing_restored(mut failure: Failure) -> Failure {
    failure.message += "\nNothing was restored.";
    failure
}

impl From<Failure> for StepError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}
