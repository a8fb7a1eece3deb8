//! Commands, as the state machine, the handlers and the tools work with them.
//! [`codec`](super::codec) maps them to the versions in the log.

use std::borrow::Cow;
use std::num::NonZeroU64;

use raft_state_machine::{LogIndex, Timestamp};

use super::condition::Condition;
use super::undo::UndoRecord;
use crate::board::{Replacement, SeasonAction, Submission};
use crate::correction::{ALL_TIME, RowCorrection};
use crate::encoding::digest::Mark;
use crate::idempotency::watermarks::Since;
use crate::outcome::Refusal;
use crate::rules::RulesChange;
use crate::types::Score;
use crate::version::Version;
use crate::zone::Zone;

/// The maximum number of scores in one command.
pub const SCORES_MAX: usize = 1000;

/// The `season` of scores that count in the ranking of all time only, from version 6 on. No season
/// can have this name.
pub const ALL_TIME_ONLY: &str = ALL_TIME;

/// An action, and the terms on which it is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command<'a> {
    /// The change to make.
    pub action: Action<'a>,
    /// The text of a valid idempotency key.
    pub key: Option<&'a str>,
    /// When the request with this key was first sent. Versions before 6 lack this.
    pub since: Option<Since>,
    /// The state in which the action is wanted.
    pub condition: Condition,
    /// The proposer's refusal, for a reason that the state machine does not check. It is recorded
    /// under the key, unless that has a decision already.
    pub veto: Option<Refusal>,
    /// Versions before 6 lack this.
    pub provenance: Provenance<'a>,
    /// The display name in the token that has submitted a score. It is no part of the request: a retry
    /// may have a newer token. Versions before 6 lack this.
    pub claimed_name: Option<&'a str>,
    /// Versions before 11 lack this. It is no part of the request either, because the retry of a
    /// request may be written in a newer version.
    pub overrides: Overrides,
}

/// The protections of data that a command may pass. Without its override, `apply` refuses the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// The request agrees that other `decimals` give the stored scores another unit.
    pub reinterprets_scores: bool,
    /// The request has the scope `moderate`, so it may replace or remove a locked display name.
    pub replaces_locked_name: bool,
}

/// Where an administrator's change or an import comes from. It has no effect on the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Provenance<'a> {
    /// The name of the API key.
    pub key_name: Option<&'a str>,
    /// The same number in all commands of one import.
    pub import: Option<NonZeroU64>,
    /// How many scores of that import have counted before this command, if its sender says so. With 0,
    /// a new import begins, even under a number that an earlier one had.
    pub import_offset: Option<u64>,
}

impl<'a> From<Action<'a>> for Command<'a> {
    fn from(action: Action<'a>) -> Self {
        let (condition, provenance) = (Condition::Always, Provenance::default());
        Self {
            action,
            key: None,
            since: None,
            condition,
            veto: None,
            provenance,
            claimed_name: None,
            overrides: Overrides::default(),
        }
    }
}

/// The change that a command makes. All names in it follow the rules of [`types`](crate::types).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Action<'a> {
    /// Adds to a player's score.
    Vote { board: &'a str, player: &'a str, delta: Score },
    /// Submits scores, each decided on its own, if `season` is open, `None` or [`ALL_TIME_ONLY`].
    Submit { board: &'a str, season: Option<&'a str>, scores: Vec<Submission<'a>> },
    /// Creates a board, or changes its rules.
    SetBoard { board: &'a str, presence: Presence, rules: RulesChange },
    /// Deletes a board.
    DeleteBoard { board: &'a str },
    /// Ends, seals or reopens a season.
    ChangeSeason { board: &'a str, season: &'a str, action: SeasonAction },
    /// Sets a player's score in one season or of all time, whatever the board's operator is. If it
    /// keeps the metadata, `score` has none.
    SetScore {
        board: &'a str,
        season: Option<&'a str>,
        score: Submission<'a>,
        keeps_metadata: bool,
    },
    /// Takes one false score out of these rankings, even for a banned player: out of all, or of none.
    CorrectRows { board: &'a str, player: &'a str, rows: Vec<RowCorrection<'a>> },
    /// Sets the scores of several players in one ranking, each on its own condition. `season` is a
    /// season's own name, or [`ALL_TIME_ONLY`].
    Overwrite { board: &'a str, season: &'a str, rows: Vec<Replacement<'a>> },
    /// Removes a player from one board or from all.
    RemovePlayer { board: Option<&'a str>, player: &'a str },
    /// Removes a player from one season only.
    RemoveFromSeason { board: &'a str, season: &'a str, player: &'a str },
    /// Gives a player another name on all boards.
    RenamePlayer { player: &'a str, to: &'a str },
    /// Refuses a player's scores. If it keeps the scores, it hides them in all unsealed rankings.
    /// Otherwise it removes them from the open ones and, from version 6 on, hides them in the seasons
    /// that wait for their automatic seal.
    Ban { player: &'a str, reason: Option<&'a str>, keeps_scores: bool },
    /// Lifts a ban.
    Unban { player: &'a str },
    /// Ends the seasons that are over, and begins the next ones.
    RollOver,
    /// The same, on these boards only.
    RollOverBoards { boards: Vec<&'a str> },
    /// Lets each node compare its state with the leader's, right after the previous comparison.
    Compare { before: Option<Mark> },
    /// Sets the time of the boards; only with `back` may it go back.
    SetTime { now: Timestamp, back: bool },
    /// Drops the oldest keys that were decided up to `through`, but not those of large requests or
    /// of imports. It looks at no more than `count` records of each kind.
    TrimKeys { through: LogIndex, count: u64 },
    /// Makes the version in which this command is written that of the cluster, unless it is lower.
    RaiseVersion,
    /// A step of the restore of a board.
    Restore { board: &'a str, step: RestoreStep<'a> },
    /// Hides a player in all rankings that are not sealed, also in future ones.
    HidePlayer { player: &'a str, reason: &'a str },
    /// Shows a hidden player again.
    UnhidePlayer { player: &'a str },
    /// Hides a player's row in a season, in [`ALL_TIME_ONLY`], or in all unsealed rankings of a board.
    HideScores { board: &'a str, season: Option<&'a str>, player: &'a str, reason: &'a str },
    /// Shows such rows again, also those that a ban has hidden.
    UnhideScores { board: &'a str, season: Option<&'a str>, player: &'a str },
    /// Sets or removes a player's display name. If it locks the name, which needs one, only a command
    /// with the [override](Overrides::replaces_locked_name) can change it again.
    SetDisplayName { player: &'a str, name: Option<&'a str>, locks: bool },
    /// Sets the display names of several players who have rows, each decided on its own. It neither locks a name, nor
    /// replaces a locked one.
    SetDisplayNames { names: Vec<PlayerName<'a>> },
    /// Gives these offsets to all boards that have a time zone of that name.
    RenewZone { zone: Zone },
    /// Changes nothing: it records a change of the members or of the leader, with its provenance.
    Note { text: &'a str },
}

/// A display name for a player.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlayerName<'a> {
    /// The player's id.
    pub player: &'a str,
    /// One line of text.
    pub name: &'a str,
}

/// A step of the restore of a board. The `id` of a restore is the index of its first step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum RestoreStep<'a> {
    /// Begins a restore, in place of any other of this board. Only with `replaces` may the board
    /// exist. With `merges`, its scores from now on also go to the restored board. Only with
    /// `forces` may the restored board have conflicts. The proposer has admitted `reserved_bytes`
    /// of memory for all that the nodes keep besides the parts; versions before 7 lack this.
    Begin { replaces: bool, merges: bool, forces: bool, reserved_bytes: Option<u64> },
    /// Adds a part of the board. Their numbers begin at 0.
    Part { id: LogIndex, number: u64, bytes: &'a [u8] },
    /// Makes the board visible, if it has so many parts. From version 7 on, an undo has a record.
    Finish { id: LogIndex, parts: u64, undo: Option<UndoRecord<'a>> },
    /// Drops the parts.
    Cancel { id: LogIndex },
}

/// Whether a board must exist before it is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The board must exist.
    Present,
    /// The board is created if it does not exist.
    Either,
    /// The board must not exist.
    Absent,
}

impl<'a> Action<'a> {
    /// The ban that all versions from 5 on have: it removes the scores, and has no reason.
    #[must_use]
    pub(crate) const fn plain_ban(player: &'a str) -> Self {
        Self::Ban { player, reason: None, keeps_scores: false }
    }

    /// The board that the action is about, if it is only one.
    #[must_use]
    pub const fn board(&self) -> Option<&'a str> {
        match *self {
            Self::Vote { board, .. }
            | Self::Submit { board, .. }
            | Self::SetBoard { board, .. }
            | Self::DeleteBoard { board }
            | Self::ChangeSeason { board, .. }
            | Self::Restore { board, .. }
            | Self::SetScore { board, .. }
            | Self::CorrectRows { board, .. }
            | Self::Overwrite { board, .. }
            | Self::HideScores { board, .. }
            | Self::UnhideScores { board, .. }
            | Self::RemoveFromSeason { board, .. } => Some(board),
            Self::RemovePlayer { board, .. } => board,
            Self::RenamePlayer { .. }
            | Self::Ban { .. }
            | Self::Unban { .. }
            | Self::HidePlayer { .. }
            | Self::UnhidePlayer { .. }
            | Self::SetDisplayName { .. }
            | Self::RenewZone { .. }
            | Self::Note { .. }
            | Self::SetDisplayNames { .. }
            | Self::RollOver
            | Self::RollOverBoards { .. }
            | Self::Compare { .. }
            | Self::SetTime { .. }
            | Self::TrimKeys { .. }
            | Self::RaiseVersion => None,
        }
    }

    /// The player that an administrator's action is about.
    #[must_use]
    pub const fn player(&self) -> Option<&'a str> {
        match *self {
            Self::SetScore { score: Submission { player, .. }, .. }
            | Self::CorrectRows { player, .. }
            | Self::RemovePlayer { player, .. }
            | Self::RemoveFromSeason { player, .. }
            | Self::RenamePlayer { player, .. }
            | Self::Ban { player, .. }
            | Self::Unban { player }
            | Self::HidePlayer { player, .. }
            | Self::UnhidePlayer { player }
            | Self::HideScores { player, .. }
            | Self::UnhideScores { player, .. }
            | Self::SetDisplayName { player, .. } => Some(player),
            _ => None,
        }
    }

    /// The oldest version of a cluster that can take the action.
    #[must_use]
    pub fn version_needed(&self) -> Version {
        match self {
            Self::SetBoard { rules: RulesChange { named_seasons_kept: Some(_), .. }, .. }
            | Self::SetDisplayName { locks: true, .. }
            | Self::Overwrite { .. }
            | Self::RollOverBoards { .. }
            | Self::SetDisplayNames { .. } => Version::V11,
            Self::CorrectRows { .. } => Version::V10,
            Self::SetScore { keeps_metadata: true, .. } => Version::V9,
            Self::Restore { step: RestoreStep::Finish { undo: Some(_), .. }, .. }
            | Self::Ban { reason: Some(_), .. }
            | Self::Ban { keeps_scores: true, .. } => Version::V7,
            Self::Restore { .. }
            | Self::Submit { season: Some(ALL_TIME_ONLY), .. }
            | Self::SetBoard { rules: RulesChange { zone: Some(_), .. }, .. }
            | Self::HidePlayer { .. }
            | Self::UnhidePlayer { .. }
            | Self::HideScores { .. }
            | Self::UnhideScores { .. }
            | Self::SetDisplayName { .. }
            | Self::RenewZone { .. }
            | Self::Note { .. } => Version::V6,
            _ => Version::BASE,
        }
    }

    /// Whether the action has a list of rows or names, each with an outcome of its own.
    pub(crate) const fn has_rows(&self) -> bool {
        matches!(
            self,
            Self::CorrectRows { .. } | Self::Overwrite { .. } | Self::SetDisplayNames { .. }
        )
    }

    /// Whether the action creates its board if that is missing.
    pub(crate) fn creates_board(&self) -> bool {
        matches!(self, Self::SetBoard { presence, .. } if *presence != Presence::Present)
    }

    /// The scores that the action puts into rankings.
    #[must_use]
    pub fn scores(&self) -> Cow<'_, [Submission<'a>]> {
        match self {
            &Self::Vote { player, delta, .. } => {
                vec![Submission { player, score: delta, metadata: None }].into()
            }
            Self::SetScore { score, .. } => std::slice::from_ref(score).into(),
            Self::Submit { scores, .. } => scores.into(),
            Self::Overwrite { rows, .. } => rows.iter().map(|row| row.score).collect(),
            _ => Cow::Borrowed(&[]),
        }
    }
}
