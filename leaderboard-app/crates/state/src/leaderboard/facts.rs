//! The facts on which a moderator's decision rests. A read gives their digest as an entity tag, and
//! `apply` makes the change only if they still have that digest.
//!
//! Each digest covers what its decision depends on, and no more: no submission changes that of a ban.
//! `apply` compares them, so what they cover is frozen with version 10 of commands.
//!
//! A submission changes the digest of a ban that deletes the scores only if the player enters or
//! leaves a ranking. A moderator ends that by first banning with the scores kept.
//!
//! The digest for lifting a ban or a hiding covers whether a returning row would drop a score from
//! a full ranking, but not who is last.
//!
//! `docs/support.md` lists what each tag covers. A row's `etag` also fails if its score has changed and
//! come back. A player's tags also fail once the id is renamed or erased, and in rare cases without
//! any change.

use bytes::BufMut as _;
use raft_state_machine::{LogIndex, Timestamp};

use super::Leaderboard;
use super::players::WINNERS;
use crate::board::{ApplyContext, Board, Season, SeasonAction};
use crate::correction::{RowChange, RowCorrection};
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::log::command::{ALL_TIME_ONLY, Action};
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::standings::Scores;
use crate::revisions::Topic;
use crate::rules::Operator;

/// One ranking of a board.
#[derive(Clone, Copy, Debug)]
pub struct RankingOf<'a> {
    /// The board.
    pub board: Board<'a>,
    /// `None` for all time.
    pub season: Option<Season<'a>>,
}

impl<'a> RankingOf<'a> {
    /// Its rows.
    #[must_use]
    pub fn scores(self) -> Scores<'a> {
        self.season.map_or(self.board.all_time(), Season::scores)
    }

    fn is_sealed(self) -> bool {
        self.season.is_some_and(|season| season.seal().is_some())
    }
}

/// The digests of the facts in one state.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    state: &'a Leaderboard,
    /// The time of the entry that compares them. It may end or seal a season before its own change.
    now: Option<Timestamp>,
}

impl<'a> Facts<'a> {
    /// For a ban that keeps the scores, and for lifting a ban: the ban, and what would return.
    #[must_use]
    pub fn ban(self, player: &str) -> Digest {
        let mut bytes = self.about(b'b', player);
        if let Some(ban) = self.state.ban_of(player) {
            ban.encode_into(&mut bytes);
            self.unsealed_rankings(player).for_each(|it| self.put_row(&mut bytes, it, player));
        }
        digest_of(&bytes)
    }

    /// For a ban that deletes the scores: the ban, the rankings, and what staff have made of the rows.
    #[must_use]
    pub fn deletion(self, player: &str) -> Digest {
        let mut bytes = self.about(b'd', player);
        bytes.put_u8(self.state.is_banned(player).into());
        self.state.ban_of(player).iter().for_each(|ban| ban.encode_into(&mut bytes));
        for ranking in self.unsealed_rankings(player) {
            let RankingOf { board, season } = ranking;
            put_ranking(&mut bytes, ranking);
            bytes.put_u64_le(self.last_correction(board, player).0);
            bytes.put_u8(season.is_none_or(Season::is_open).into());
            bytes.put_u8(season.and_then(|it| board.seal_time(it)).is_some().into());
            bytes.put_u8(self.is_due(ranking).into());
        }
        digest_of(&bytes)
    }

    /// For hiding and unhiding a player: the hiding, and what would return.
    #[must_use]
    pub fn hiding(self, player: &str) -> Digest {
        let mut bytes = self.about(b'h', player);
        if let Some(hiding) = self.state.hiding_of(player) {
            hiding.encode_into(&mut bytes);
            self.unsealed_rankings(player).for_each(|it| self.put_row(&mut bytes, it, player));
        }
        digest_of(&bytes)
    }

    /// For setting and removing a display name.
    #[must_use]
    pub fn name(self, player: &str) -> Digest {
        let mut bytes = self.about(b'n', player);
        codec::put_short_string(&mut bytes, self.state.display_name(player).unwrap_or_default());
        digest_of(&bytes)
    }

    /// For hiding and unhiding one row.
    #[must_use]
    pub fn score_hiding(self, ranking: RankingOf<'_>, player: &str) -> Digest {
        // Unhiding also overrules a ban, unless that keeps the scores.
        let mut bytes = vec![b'r', self.state.bans.keeps_scores_of(player).into()];
        self.put_row(&mut bytes, ranking, player);
        digest_of(&bytes)
    }

    /// For subtracting from a row of a board that sums: what staff have made of it. New points leave
    /// the false ones in the row, unless a `capacity` has dropped it in between.
    #[must_use]
    pub fn subtraction(self, ranking: RankingOf<'_>, player: &str) -> Option<Digest> {
        let rules = ranking.board.rules();
        if rules.operator != Operator::Sum {
            return None;
        }
        let mut bytes = self.about(b's', player);
        put_ranking(&mut bytes, ranking);
        bytes.put_u64_le(ranking.season.map_or(0, |it| it.from().0)); // A name can come back.
        bytes.put_u64_le(self.last_correction(ranking.board, player).0);
        if rules.capacity.is_some() {
            bytes.put_u128_le(ranking.scores().score_digest(player).get());
        }
        Some(digest_of(&bytes))
    }

    /// For a seal: the first ranks, the bans among them, and the best rows that stay hidden.
    #[must_use]
    pub fn seal(self, ranking: RankingOf<'_>) -> Digest {
        let (mut bytes, scores) = (vec![b'z'], ranking.scores());
        put_ranking(&mut bytes, ranking);
        for row in scores.rows_at(0).take(WINNERS).chain(scores.hidden_rows().take(WINNERS)) {
            let is_hidden = row.hidden_by.any();
            codec::put_short_string(&mut bytes, row.player);
            bytes.put_i64_le(row.place.score.get());
            bytes.put_u64_le(if is_hidden { 0 } else { row.rank });
            bytes.put_u8((!is_hidden && self.state.is_banned(row.player)).into());
        }
        digest_of(&bytes)
    }

    /// The start of the facts about whoever has this id.
    fn about(self, kind: u8, player: &str) -> Vec<u8> {
        // A tag from before the state had revisions must not match.
        let mut bytes = vec![kind, self.state.version.has_facts().into()];
        codec::put_short_string(&mut bytes, player);
        bytes.put_u64_le(self.state.revisions.last(Topic::Id(player)).0);
        bytes
    }

    /// Appends a row, what hides it, and whether its return would drop nobody, itself or another.
    fn put_row(self, bytes: &mut Vec<u8>, ranking: RankingOf<'_>, player: &str) {
        let scores = ranking.scores();
        bytes.put_u128_le(scores.score_digest(player).get());
        scores.any_row_of(player).map_or_default(|it| it.hidden_by).encode_into(bytes);
        let dropped = ranking.board.dropped_by_return(ranking.season, player);
        bytes.put_u8(dropped.map_or(0, |row| if row.player == player { 1 } else { 2 }));
        bytes.put_u8(self.is_due(ranking).into());
    }

    /// Whether the entry would end or seal the season first.
    fn is_due(self, RankingOf { board, season }: RankingOf<'_>) -> bool {
        let next =
            season.and_then(|it| if it.is_open() { it.until() } else { board.seal_time(it) });
        next.zip(self.now).is_some_and(|(next, now)| next <= now)
    }

    fn last_correction(self, board: Board<'_>, player: &str) -> LogIndex {
        let (board, player) = (Some(board.id().as_str()), Some(player));
        let last = |board, player| self.state.revisions.last(Topic::Scores { board, player });
        last(board, player).max(last(board, None)).max(last(None, player))
    }

    /// Those in which the player has a row.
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
                self.score_hiding(self.unsealed_ranking(board, season)?, player)
            }
            Action::ChangeSeason { board, season, action: SeasonAction::Seal } => {
                self.seal(self.ranking(board, season)?)
            }
            _ => return Err(Refusal::ConditionFailed),
        };
        if found == expected { Ok(()) } else { Err(Refusal::ConditionFailed) }
    }

    fn check_row(self, board: &str, player: &str, row: &RowCorrection<'_>) -> Result<(), Refusal> {
        let Some(expected) = row.expected else { return Ok(()) };
        let ranking = self.unsealed_ranking(board, row.season)?;
        let subtracts = matches!(row.change, RowChange::Subtract(_));
        let holds = ranking.scores().score_of(player).is_some()
            && (ranking.scores().score_digest(player) == expected
                || subtracts && self.subtraction(ranking, player) == Some(expected));
        holds.ok_or(Refusal::ConditionFailed)
    }

    fn ranking(self, board: &str, season: &str) -> Result<RankingOf<'a>, Refusal> {
        let board = self.state.boards.get(board).ok_or(Refusal::UnknownBoard)?;
        let board = board.view(&self.state.names);
        let season = (season != ALL_TIME_ONLY).then(|| board.season(season));
        let season = season.map(|it| it.ok_or(Refusal::UnknownSeason)).transpose()?;
        Ok(RankingOf { board, season })
    }

    /// A seal says more than a failed condition, so it is named first.
    fn unsealed_ranking(self, board: &str, season: &str) -> Result<RankingOf<'a>, Refusal> {
        Some(self.ranking(board, season)?).filter(|it| !it.is_sealed()).ok_or(Refusal::SeasonSealed)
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
    /// The facts as a reader finds them.
    #[must_use]
    pub const fn facts(&self) -> Facts<'_> {
        Facts { state: self, now: None }
    }

    /// Checks the facts that a command expects: as its condition, and for the rows of a correction.
    pub(super) fn check_facts(
        &self,
        action: &Action<'_>,
        expected: Option<Digest>,
        by: ApplyContext,
    ) -> Result<(), Refusal> {
        let facts = Facts { state: self, now: Some(by.now) };
        if let Some(expected) = expected {
            if !by.cluster.has_facts() {
                return Err(Refusal::ConditionFailed);
            }
            facts.check(action, expected)?;
        }
        let Action::CorrectRows { board, player, rows } = action else { return Ok(()) };
        rows.iter().try_for_each(|row| facts.check_row(board, player, row))
    }

    /// Notes whose scores or id an action has changed, other than by a submission.
    pub(super) fn note_revisions(
        &mut self,
        action: &Action<'_>,
        outcome: Outcome,
        by: ApplyContext,
    ) {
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
            Action::DeleteBoard { .. } | Action::Restore { .. }
                if matches!(applied, Applied::BoardCreated | Applied::BoardDeleted) =>
            {
                note(scores());
            }
            _ => {}
        }
    }
}
