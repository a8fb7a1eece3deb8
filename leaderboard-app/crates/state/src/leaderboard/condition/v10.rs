//! The conditions of a cluster up to version 10 of commands. **What this file decides must never
//! change**: stored logs have such conditions, and every node must reach the same state from them.
//!
//! In version 10, each kind of a moderator's decision has its own *tag* (an HTTP entity tag): the
//! digest of the *facts* on which that decision rests. The moderator reads the tag, and sends it
//! with the change. The nodes make the change only if the facts still have that digest.
//!
//! A *row* is a player's score in one ranking. A hidden row *returns* to the ranks when its ban or
//! hiding is lifted. On a board with a `capacity`, that can drop the last row. The state's
//! `revisions` tell which entry of the staff last changed a player's id or scores.

use bytes::BufMut as _;
use raft_state_machine::{LogIndex, Timestamp};

use super::revisions::Topic;
use crate::board::{ApplyContext, Board, RankingOf, Season, SeasonAction};
use crate::correction::{RowChange, RowCorrection};
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::leaderboard::Leaderboard;
use crate::log::command::{ALL_TIME_ONLY, Action, Command};
use crate::log::condition::Condition;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::rules::Operator;

/// Computes the tags in one state. The hashed bytes of each kind of tag begin with another letter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    state: &'a Leaderboard,
    /// The time of the entry that checks a tag; `None` for a reader. That entry may end or seal a
    /// season before it makes its own change.
    now: Option<Timestamp>,
}

impl<'a> Facts<'a> {
    /// The tag for a ban that keeps the scores, and for lifting a ban. It covers the current ban,
    /// and the rows that would return without it.
    pub(super) fn ban(self, player: &str) -> Digest {
        let mut bytes = self.about(b'b', player);
        if let Some(ban) = self.state.ban_of(player) {
            ban.encode_into(&mut bytes);
            self.unsealed_rankings(player).for_each(|it| self.put_row(&mut bytes, it, player));
        }
        digest_of(&bytes)
    }

    /// The tag for a ban that deletes the scores. It covers the current ban, the rankings that have
    /// the player, and the staff's last correction on each board. It does not cover the scores, so
    /// the player's submissions to those rankings leave it valid.
    pub(super) fn deletion(self, player: &str) -> Digest {
        let mut bytes = self.about(b'd', player);
        bytes.put_u8(self.state.is_banned(player).into());
        self.state.ban_of(player).iter().for_each(|ban| ban.encode_into(&mut bytes));
        for ranking in self.unsealed_rankings(player) {
            let RankingOf { board, season } = ranking;
            put_ranking(&mut bytes, ranking);
            bytes.put_u64_le(self.last_correction(board, player).0);
            // The ban removes the row from an open ranking, but only hides it in a season that
            // waits for its automatic seal. So the stage of the season is one of the facts.
            bytes.put_u8(season.is_none_or(Season::is_open).into());
            bytes.put_u8(season.and_then(|it| board.seal_time(it)).is_some().into());
            bytes.put_u8(self.is_due(ranking).into());
        }
        digest_of(&bytes)
    }

    /// The tag for hiding and unhiding a player. It covers the current hiding, and the rows that
    /// would return without it.
    pub(super) fn hiding(self, player: &str) -> Digest {
        let mut bytes = self.about(b'h', player);
        if let Some(hiding) = self.state.hiding_of(player) {
            hiding.encode_into(&mut bytes);
            self.unsealed_rankings(player).for_each(|it| self.put_row(&mut bytes, it, player));
        }
        digest_of(&bytes)
    }

    /// The tag for setting and removing a display name.
    pub(super) fn name(self, player: &str) -> Digest {
        let mut bytes = self.about(b'n', player);
        codec::put_short_string(&mut bytes, self.state.display_name(player).unwrap_or_default());
        digest_of(&bytes)
    }

    /// The tag for hiding and unhiding one row.
    pub(super) fn score_hiding(self, ranking: RankingOf<'_>, player: &str) -> Digest {
        // Unhiding a row also overrules a ban, unless the ban keeps the scores.
        let mut bytes = vec![b'r', self.state.bans.keeps_scores_of(player).into()];
        self.put_row(&mut bytes, ranking, player);
        digest_of(&bytes)
    }

    /// The tag for subtracting false points from a row; `None` unless the board sums its scores.
    ///
    /// It covers the staff's last correction, but not the score: after new points, the false points
    /// are still in the row. On a board with a `capacity` it covers the score too, because the row
    /// may have been dropped and earned again.
    pub(super) fn subtraction(self, ranking: RankingOf<'_>, player: &str) -> Option<Digest> {
        let rules = ranking.board.rules();
        if rules.operator != Operator::Sum {
            return None;
        }
        let mut bytes = self.about(b's', player);
        put_ranking(&mut bytes, ranking);
        // A new season may take the name of a discarded one. The time of its start tells them
        // apart. The ranking of all time has no start, and gives 0.
        bytes.put_u64_le(ranking.season.map_or(0, |it| it.from().0));
        bytes.put_u64_le(self.last_correction(ranking.board, player).0);
        if rules.capacity.is_some() {
            bytes.put_u128_le(ranking.scores().score_digest(player).get());
        }
        Some(digest_of(&bytes))
    }

    /// The first bytes of the facts about a player. They change if the id passes to another person.
    fn about(self, kind: u8, player: &str) -> Vec<u8> {
        // `has_facts` is true from version 10 on. It is hashed so that a tag which was read in an
        // earlier version, without revisions, does not match.
        let mut bytes = vec![kind, self.state.version.has_facts().into()];
        codec::put_short_string(&mut bytes, player);
        bytes.put_u64_le(self.state.revisions.last(Topic::Id(player)).0);
        bytes
    }

    /// Appends the player's row, the causes that hide it, and what its return would do.
    fn put_row(self, bytes: &mut Vec<u8>, ranking: RankingOf<'_>, player: &str) {
        let scores = ranking.scores();
        bytes.put_u128_le(scores.score_digest(player).get());
        scores.any_row_of(player).map_or_default(|it| it.hidden_by).encode_into(bytes);
        let dropped = ranking.board.dropped_by_return(ranking.season, player);
        // The return would drop no row (0), this very row (1), or another player's row (2).
        bytes.put_u8(dropped.map_or(0, |row| if row.player == player { 1 } else { 2 }));
        bytes.put_u8(self.is_due(ranking).into());
    }

    /// Whether the entry that checks the tag would first end or seal the season. A reader has no
    /// `now`, and always hashes false. So the reader's tag fails in an entry for which this is
    /// true.
    fn is_due(self, RankingOf { board, season }: RankingOf<'_>) -> bool {
        // The next event of a season is its end if it is open, and otherwise its automatic seal.
        let next =
            season.and_then(|it| if it.is_open() { it.until() } else { board.seal_time(it) });
        next.zip(self.now).is_some_and(|(next, now)| next <= now)
    }

    /// The last entry in which staff changed the player's scores on this board: for this player and
    /// board, for the whole board, or for the player on all boards.
    fn last_correction(self, board: Board<'_>, player: &str) -> LogIndex {
        let (board, player) = (Some(board.id().as_str()), Some(player));
        let last = |board, player| self.state.revisions.last(Topic::Scores { board, player });
        last(board, player).max(last(board, None)).max(last(None, player))
    }

    /// The unsealed rankings in which the player has a row, even a hidden one.
    fn unsealed_rankings(self, player: &str) -> impl Iterator<Item = RankingOf<'a>> + use<'a> {
        let finder = self.state.record_finder(player);
        self.state
            .boards_of(player)
            .flat_map(|board| board.rankings().map(move |(season, _)| RankingOf { board, season }))
            .filter(move |it| !it.is_sealed() && finder.find(it.scores()).is_some())
    }

    /// Checks that the facts of this action have the `expected` digest.
    fn check(self, action: &Action<'_>, expected: Digest) -> Result<(), Refusal> {
        let found = match *action {
            Action::Ban { player, keeps_scores: false, .. } => self.deletion(player),
            Action::Ban { player, .. } | Action::Unban { player } => self.ban(player),
            Action::HidePlayer { player, .. } | Action::UnhidePlayer { player } => {
                self.hiding(player)
            }
            Action::SetDisplayName { player, .. } => self.name(player),
            Action::HideScores { board, season: Some(season), player, .. }
            | Action::UnhideScores { board, season: Some(season), player } => {
                self.score_hiding(self.state.find_unsealed_ranking(board, season)?, player)
            }
            Action::ChangeSeason { board, season, action: SeasonAction::Seal } => {
                self.state.seal_digest(self.state.find_ranking(board, season)?)
            }
            _ => return Err(Refusal::ConditionFailed),
        };
        if found == expected { Ok(()) } else { Err(Refusal::ConditionFailed) }
    }

    /// Checks one row of a correction, if the row has a tag. That may be the digest of the row or,
    /// for a subtraction, the tag from `subtraction`.
    fn check_row(self, board: &str, player: &str, row: &RowCorrection<'_>) -> Result<(), Refusal> {
        let Some(expected) = row.expected else { return Ok(()) };
        let ranking = self.state.find_unsealed_ranking(board, row.season)?;
        let subtracts = matches!(row.change, RowChange::Subtract(_));
        let holds = ranking.scores().score_of(player).is_some()
            && (ranking.scores().score_digest(player) == expected
                || subtracts && self.subtraction(ranking, player) == Some(expected));
        holds.ok_or(Refusal::ConditionFailed)
    }
}

fn put_ranking(bytes: &mut Vec<u8>, RankingOf { board, season }: RankingOf<'_>) {
    codec::put_short_string(bytes, board.id().as_str());
    codec::put_short_string(bytes, season.map_or(ALL_TIME_ONLY, Season::name));
}

fn digest_of(bytes: &[u8]) -> Digest {
    let mut digest = Digest::default();
    digest.add(bytes);
    digest
}

impl Leaderboard {
    /// The facts as a node of release 0.3.0 gives them to a reader.
    #[cfg(test)]
    pub(super) const fn facts(&self) -> Facts<'_> {
        Facts { state: self, now: None }
    }

    /// Checks the condition of a command, and those of the rows of a correction.
    pub(super) fn check_condition_of_version_10(
        &self,
        command: &Command<'_>,
        by: ApplyContext,
    ) -> Result<(), Refusal> {
        let facts = Facts { state: self, now: Some(by.now) };
        match command.condition {
            Condition::Facts(expected) if by.cluster.has_facts() => {
                facts.check(&command.action, expected)?;
            }
            // `Facts` needs version 10, and `Unchanged` version 11. This state has not noted the
            // changes that such a condition is about.
            Condition::Facts(_) | Condition::Unchanged(_) => return Err(Refusal::ConditionFailed),
            // The last step below checks these, against the digest of the board or of a row.
            Condition::Always | Condition::Exists | Condition::OneOf(_) => {}
        }
        if let Action::CorrectRows { board, player, rows } = &command.action {
            rows.iter().try_for_each(|row| facts.check_row(board, player, row))?;
        }
        let holds = self.board_digest_matches(command) || self.score_matches(command, by);
        holds.ok_or(Refusal::ConditionFailed)
    }

    /// Whether the command sets a score, and its condition lists the digest of the row that it
    /// would replace. That is possible from version 6 on.
    fn score_matches(&self, command: &Command<'_>, by: ApplyContext) -> bool {
        let Action::SetScore { board, season, score, .. } = command.action else { return false };
        let scores =
            self.boards.get(board).map(|it| it.view(&self.names)).and_then(|board| match season {
                None => Some(board.all_time()),
                Some(name) => {
                    // The entry first ends a season whose time is over. An alias such as `week`
                    // would then mean the next season, so it does not match.
                    let stays = |it: &Season<'_>| {
                        it.name() == name || it.until().is_none_or(|end| end > by.now)
                    };
                    board.season(name).filter(stays).map(Season::scores)
                }
            });
        by.cluster.has_moderation()
            && command.condition.matches_digest(scores.map(|it| it.score_digest(score.player)))
    }

    /// Notes whose scores or id an action has changed, other than by a submission.
    pub(in crate::leaderboard) fn note_revisions(
        &mut self,
        action: &Action<'_>,
        outcome: Outcome,
        by: ApplyContext,
    ) {
        // A refused action has changed nothing, and before version 10 there are no revisions.
        let (Ok(applied), true) = (outcome, by.cluster.has_facts()) else { return };
        let scores = || Topic::Scores { board: action.board(), player: action.player() };
        let mut note = |topic| self.revisions.note(topic, by.index);
        match *action {
            Action::RenamePlayer { player, to } if player != to => {
                note(Topic::Id(player));
                note(Topic::Id(to));
            }
            Action::RemovePlayer { board: None, player } => note(Topic::Id(player)),
            Action::SetScore { .. }
            | Action::CorrectRows { .. }
            | Action::RemovePlayer { .. }
            | Action::RemoveFromSeason { .. }
            | Action::Ban { keeps_scores: false, .. } => note(scores()),
            // Of the steps of a restore, only the last creates the board.
            Action::DeleteBoard { .. } | Action::Restore { .. }
                if matches!(applied, Applied::BoardCreated | Applied::BoardDeleted) =>
            {
                note(scores());
            }
            _ => {}
        }
    }
}
