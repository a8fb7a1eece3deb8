//! One board: its rules, its ranking of all time, and the rankings of its seasons. A submission
//! counts in all open rankings.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::BufMut;
use raft_state_machine::{LogIndex, Timestamp};

use crate::bans::Bans;
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::{NameLookup, Names};
use crate::ranking::recent_changes::RecentChanges;
use crate::ranking::standings::{Place, RankingScope, Row, Scores, Standings};
use crate::reply::Receipt;
use crate::rules::{Operator, Order, Rules, RulesChange};
use crate::types::{BoardId, Score};
use crate::version::Version;
use crate::zone::Zone;

mod correct;
mod correct_rows;
mod ended;
mod hide;
mod lifecycle;
mod overwrite;
mod ranking;
mod ranking_of;
mod sanctioned;
mod season;
mod set_time;
mod shared;

pub(crate) use ended::EndedSeason;
pub(crate) use hide::Rankings;
pub use lifecycle::{Effects, SeasonAction};
pub use overwrite::Replacement;
pub use ranking_of::RankingOf;
pub use season::{Seal, Season, SeasonKind};
pub(crate) use season::{SeasonEnd, SeasonState};
pub(crate) use shared::SharedBoard;

/// The usual memory of a board's name, its effects, and its entry among all boards.
const BOARD_OVERHEAD_BYTES: usize = 256;

/// The entry that makes a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyContext {
    pub(crate) index: LogIndex,
    pub(crate) now: Timestamp,
    /// The cluster's version of commands at that entry.
    pub(crate) cluster: Version,
    /// The time that a new score gets.
    pub(crate) score_time: Option<Timestamp>,
    /// Whether the player of a score is hidden.
    pub(crate) is_player_hidden: bool,
    /// Whether automatic seals wait, because nobody can review the board.
    pub(crate) holds_seals: bool,
}

impl ApplyContext {
    pub(crate) fn new(index: LogIndex, now: Timestamp, cluster: Version) -> Self {
        let score_time = cluster.has_moderation().then_some(now);
        Self { index, now, cluster, score_time, is_player_hidden: false, holds_seals: false }
    }
}

/// A submitted score.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Submission<'a> {
    /// The player's name, which follows the rules of a [`Player`](crate::types::Player).
    pub player: &'a str,
    /// The score; on a board where scores add up, the change of the score.
    pub score: Score,
    /// The metadata of the score: JSON, not empty.
    pub metadata: Option<&'a str>,
}

/// The state of a board.
///
/// Invariants: `open` has one season of each kind that the rules ask for; `ended` is in the order
/// in which the seasons ended; no two seasons have the same name; `next_end` is the earliest
/// time at which a season ends or is sealed; only a board whose `version` extends boards has extra
/// rules, effects and seals.
#[derive(Clone, Debug)]
pub(crate) struct BoardState {
    pub(crate) id: BoardId,
    /// The index of the entry that created it; 0 for the board that always exists.
    pub(crate) created: LogIndex,
    pub(crate) rules: Rules,
    pub(crate) all_time: Standings,
    pub(crate) open: Vec<SeasonState>,
    pub(crate) ended: Vec<EndedSeason>,
    /// The version of commands by whose rules the board lives: 1 until one that extends boards
    /// concerns it, and then 5.
    pub(crate) version: Version,
    /// The last entry that had effects, and these, for the answer to a retry.
    pub(crate) effects: (LogIndex, Arc<Effects>),
    next_end: Timestamp,
    /// A season with players has opened again, and may have banned ones. Snapshots lack this, so
    /// the same entry must call [`BoardState::remove_banned`].
    pub(crate) has_reopened: bool,
    /// The last entry that has sealed a season since this node loaded the board, for its log.
    pub(crate) last_seal: LogIndex,
}

impl BoardState {
    /// Creates a board without players. It has no season until [`BoardState::roll_over_seasons`].
    pub(crate) fn new(id: BoardId, rules: Rules, created: LogIndex) -> Self {
        let scope = RankingScope { board: id.clone(), season: None };
        let mut all_time = Standings::new(scope, &rules);
        all_time.start_history_at(created);
        Self::from_parts(id, rules, created, all_time, [Vec::new(), Vec::new()], None)
    }

    /// Restores a board from the parts of a snapshot, in which only an extended one has `effects`.
    pub(crate) fn from_parts(
        id: BoardId,
        rules: Rules,
        created: LogIndex,
        all_time: Standings,
        [mut open, ended]: [Vec<SeasonState>; 2],
        effects: Option<(LogIndex, Arc<Effects>)>,
    ) -> Self {
        open.shrink_to_fit();
        let mut ended: Vec<_> = ended.into_iter().map(EndedSeason::new).collect();
        ended.shrink_to_fit();
        let mut board = Self {
            id,
            created,
            rules,
            all_time,
            open,
            ended,
            version: if effects.is_some() { Version::V5 } else { Version::V1 },
            effects: effects.unwrap_or_default(),
            next_end: Timestamp::default(),
            has_reopened: false,
            last_seal: LogIndex(0),
        };
        board.next_end = board.compute_season_deadline();
        board
    }

    /// The board `default` before the first entry.
    pub(crate) fn default_board() -> Self {
        Self::new(BoardId::default(), Rules::of_votes(), LogIndex::default())
    }

    fn is_default_board(&self) -> bool {
        self.id == BoardId::default()
    }

    /// Appends the extra rules and the index of the effects.
    pub(crate) fn encode_extension(&self, bytes: &mut impl BufMut) {
        RulesChange::extra_of(&self.rules).encode_extra_into(bytes);
        bytes.put_u64_le(self.effects.0.0);
    }

    /// A read-only view of the board, with the names of its players.
    pub(crate) const fn view<'a>(&'a self, names: &'a Names) -> Board<'a> {
        Board { state: self, names }
    }

    /// An estimate of the memory of the board, without the names of its players.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + BOARD_OVERHEAD_BYTES
            + self.rules.zone.as_ref().map_or(0, |zone| size_of_val(zone.transitions()))
            + self.all_time.memory_bytes()
            + self.open.iter().map(SeasonState::memory_bytes).sum::<usize>()
            + self.ended.iter().map(EndedSeason::memory_bytes).sum::<usize>()
    }

    pub(crate) fn digest(&self) -> Digest {
        let zone = self.rules.zone.as_ref().map(Zone::digest);
        let mut digest = self.all_time.digest().and(zone.unwrap_or_default());
        digest = self.open.iter().map(SeasonState::digest).fold(digest, Digest::and);
        digest = self.ended.iter().map(EndedSeason::digest).fold(digest, Digest::and);
        if self.version.extends_boards() {
            let put = |bytes: &mut &mut [u8]| {
                bytes.put_u8(b'e');
                codec::put_short_string(bytes, self.id.as_str());
                self.encode_extension(bytes);
            };
            codec::with_stack_buffer(put, |bytes| digest.add(bytes));
        }
        self.add_own_rankings(&mut digest);
        // The board of the first version adds nothing here, because its digest must stay the same.
        let basic = RulesChange::basic_diff_from_default(&self.rules);
        if self.created != LogIndex::default()
            || basic != RulesChange::basic_diff_from_default(&Rules::of_votes())
        {
            let put = |bytes: &mut &mut [u8]| {
                bytes.put_u8(b'r');
                codec::put_short_string(bytes, self.id.as_str());
                bytes.put_u64_le(self.created.0);
                basic.encode_basic_into(bytes);
            };
            codec::with_stack_buffer(put, |bytes| digest.add(bytes));
        }
        digest
    }

    /// Searches for the players of these scores, and reads what [`BoardState::submit_with_lookup`] will need
    /// for them, which makes it faster.
    pub(crate) fn look_up_players(
        &self,
        names: &Names,
        scores: &[Submission<'_>],
    ) -> Vec<NameLookup> {
        let players = names.look_up_many(scores.iter().map(|score| score.player));
        let numbers = players.iter().map(|player| player.number);
        let scores: Vec<_> = numbers.zip(scores.iter().map(|it| it.score)).collect();
        for standings in self.open_rankings() {
            standings.prefetch(&self.rules, &scores);
        }
        players
    }

    /// Submits a score to all open rankings or, if it is refused, to none. The receipt is about the
    /// open season with the number `season`, or about the ranking of all time.
    pub(crate) fn submit(
        &mut self,
        names: &mut Names,
        submission: &Submission<'_>,
        season: Option<usize>,
        by: ApplyContext,
    ) -> Outcome {
        let player = names.look_up(submission.player);
        self.submit_with_lookup(names, submission, player, season, by)
    }

    /// The same after a search for the player.
    pub(crate) fn submit_with_lookup(
        &mut self,
        names: &mut Names,
        submission: &Submission<'_>,
        player: NameLookup,
        season: Option<usize>,
        by: ApplyContext,
    ) -> Outcome {
        let Submission { player: name, score, metadata } = *submission;
        if metadata.is_some_and(|it| it.len() > usize::from(self.rules.metadata_bytes_max)) {
            return Err(Refusal::MetadataTooLong);
        }
        let mut player = names.refresh_lookup(player, name);
        if !self.rules.submission_bounds.hold(score) {
            let place = player_place(&self.all_time, player.number).unwrap_or_default();
            return Err(Refusal::OutOfBounds { score: place.score, delta: score });
        }
        for standings in self.open_rankings() {
            let previous = player_place(standings, player.number).map(|place| place.score);
            let next = self.rules.next_score(previous, score);
            let is_good = |next| previous == Some(next) || self.rules.bounds.hold(next);
            if !next.is_some_and(is_good) {
                let score_now = previous.unwrap_or_default();
                return Err(Refusal::OutOfBounds { score: score_now, delta: score });
            }
        }
        let Self { rules, all_time, open, .. } = self;
        let mut settle =
            |standings| apply_score(standings, rules, names, submission, &mut player, by);
        let mut told = settle(all_time);
        for (at, open) in open.iter_mut().enumerate() {
            let outcome = settle(&mut open.standings);
            if season == Some(at) {
                told = outcome;
            }
        }
        Ok(told)
    }

    /// Ends the seasons whose time is over, and keeps the changes of the open rankings by this entry
    /// and all later ones in `recent`.
    pub(crate) fn roll_seasons_and_attach_history(
        &mut self,
        recent: &Arc<RecentChanges>,
        names: &Names,
        bans: &Bans,
        by: ApplyContext,
    ) {
        self.roll_over_seasons(by);
        self.remove_banned(names, bans, by);
        self.all_time.attach_history(recent, by.index);
        for season in &mut self.open {
            season.standings.attach_history(recent, by.index);
        }
    }

    /// The open seasons, and then the ended ones.
    pub(crate) fn seasons(&self) -> impl Iterator<Item = &SeasonState> + Clone {
        self.open.iter().chain(self.ended.iter().map(Deref::deref))
    }

    /// The rankings in which a submission counts.
    pub(crate) fn open_rankings(&self) -> impl Iterator<Item = &Standings> {
        std::iter::once(&self.all_time).chain(self.open.iter().map(|season| &season.standings))
    }

    /// All rankings, including those of ended seasons.
    pub(crate) fn all_rankings(&self) -> impl Iterator<Item = &Standings> {
        self.open_rankings().chain(self.ended.iter().map(|season| &season.standings))
    }

    /// The number of rows in each of these rankings.
    pub(crate) fn row_counts(&self) -> impl Iterator<Item = u64> {
        let ended = self.ended.iter().map(EndedSeason::row_count);
        self.open_rankings().map(Standings::row_count).chain(ended)
    }

    /// The number of rows in all rankings together.
    pub(crate) fn row_count(&self) -> u64 {
        self.row_counts().sum()
    }

    /// All rankings, each with whether it is sealed.
    pub(crate) fn rankings_mut(&mut self) -> impl Iterator<Item = (&mut Standings, bool)> {
        let seasons = self.open.iter_mut().chain(self.ended.iter_mut().map(DerefMut::deref_mut));
        std::iter::once((&mut self.all_time, false))
            .chain(seasons.map(|it| (&mut it.standings, it.seal.is_some())))
    }

    /// The number of the open season with this name, for [`BoardState::submit`].
    pub(crate) fn find_open_season(&self, name: &str) -> Option<usize> {
        self.open.iter().position(|season| season.has_name(name))
    }

    /// Changes the rules by a command of this version. Returns the seasons that a new calendar has
    /// merged into others.
    ///
    /// # Errors
    /// A refusal, if the rules are not valid or do not fit the board; they then stay as they were.
    pub(crate) fn change_rules(
        &mut self,
        names: &mut Names,
        change: &RulesChange,
        version: Version,
        by: ApplyContext,
    ) -> Result<Vec<Arc<str>>, Refusal> {
        self.roll_over_seasons(by);
        let rules = change.applied_to(&self.rules);
        if !rules.are_valid() {
            return Err(Refusal::InvalidRules);
        }
        let same_order = rules.has_same_ranking_rules(&self.rules);
        // A vote always counts, so this board ranks votes in one way and has no capacity limit.
        if self.is_default_board() && (!same_order || rules.capacity.is_some()) {
            return Err(Refusal::BoardOfVotes);
        }
        let switches = by.cluster.switches_ranking() && self.rules.switches_ranking_to(&rules);
        let begins_anew = !same_order && !switches;
        if begins_anew && self.all_rankings().any(Standings::has_rows) {
            return Err(Refusal::BoardNotEmpty);
        }
        let new_name = rules.season.as_ref().filter(|_| rules.season != self.rules.season);
        if new_name.is_some_and(|new| self.ended.iter().any(|old| old.has_name(new.as_str()))) {
            return Err(Refusal::SeasonNotOpen);
        }
        let capacity = rules.capacity.map_or(u64::MAX, std::num::NonZeroU64::get);
        let evictions = self.open_rankings().map(|it| it.len().saturating_sub(capacity));
        if evictions.sum::<u64>() > version.evictions_max() {
            return Err(Refusal::TooManyEvictions);
        }
        if !rules.has_valid_season_end(by.now) {
            return Err(Refusal::InvalidRules);
        }
        let before = std::mem::replace(&mut self.rules, rules);
        if version.extends_boards() {
            self.version = Version::V5;
        }
        if switches {
            self.switch_ranking(by);
        }
        let merged = self.follow_calendar(&before, names, by);
        if begins_anew {
            let empty = Self::new(self.id.clone(), self.rules.clone(), self.created);
            let effects = std::mem::take(&mut self.effects);
            *self = Self { effects, version: self.version, ..empty };
            self.all_time.start_history_at(by.index);
        }
        let Self { rules, all_time, open, .. } = self;
        let open = open.iter_mut().map(|season| &mut season.standings);
        for standings in std::iter::once(all_time).chain(open) {
            standings.truncate_to_capacity(capacity, names.name_store(), by.index);
        }
        let (windows, season_goes) = (rules.windows, rules.season != before.season);
        let is_over = |season: &SeasonState| match season.kind {
            SeasonKind::Calendar(window) => !windows.has(window),
            SeasonKind::Named => season_goes,
        };
        self.end_seasons(is_over, by.now);
        self.open_missing_seasons(by);
        self.roll_over_seasons(by); // Some seasons may be due for their seal.
        Ok(merged)
    }
}

fn player_place(standings: &Standings, player: Option<u32>) -> Option<Place> {
    standings.player_place(player?)
}

/// The number of players for a receipt, which does not reveal that its row is hidden.
fn players_with(standings: &Standings, player: u32) -> u64 {
    standings.len() + u64::from(standings.is_hidden(player))
}

/// Puts a checked score into one ranking.
fn apply_score(
    standings: &mut Standings,
    rules: &Rules,
    names: &mut Names,
    submission: &Submission<'_>,
    player: &mut NameLookup,
    by: ApplyContext,
) -> Applied {
    let Submission { player: name, score: submitted, metadata } = *submission;
    let place = player_place(standings, player.number);
    let previous = place.map(|place| place.score);
    let score = rules.next_score(previous, submitted).expect("it was checked for all rankings");
    let receipt = |rank, of| Receipt { previous, score, rank, of };
    if let (Some(number), Some(place)) = (player.number, place)
        && place.score == score
    {
        // The player keeps the place, also among equal scores: this score was reached earlier.
        if matches!(rules.operator, Operator::Sum | Operator::Latest) && metadata.is_some() {
            standings.set_metadata(number, name, metadata);
        }
        let rank = standings.rank_of(number, place);
        return Applied::NotImproved(receipt(rank, players_with(standings, number)));
    }
    let capacity = rules.capacity.map_or(u64::MAX, std::num::NonZeroU64::get);
    if previous.is_none()
        && standings.len() >= capacity
        && standings.count_not_worse_than(score) >= capacity
    {
        // A player who does not get on the board leaves nothing in the state, not even the name.
        return Applied::NotImproved(receipt(0, standings.len()));
    }
    let number = match (player.number, place) {
        (Some(number), Some(_)) => number,
        _ => names.intern_with_lookup(player, name),
    };
    let rank = standings.set_score(number, name, score, by.score_time, by.index);
    standings.set_metadata(number, name, metadata);
    if by.is_player_hidden {
        standings.change_hiding((number, name), by.index, |it| it.player = true);
    }
    standings.truncate_to_capacity(capacity, names.name_store(), by.index);
    let is_better = previous.is_none_or(|previous| match rules.order {
        Order::Desc => score > previous,
        Order::Asc => score < previous,
    });
    let receipt = receipt(rank, players_with(standings, number));
    if is_better { Applied::Improved(receipt) } else { Applied::NotImproved(receipt) }
}

/// A read-only view of a board.
#[derive(Clone, Copy, Debug)]
pub struct Board<'a> {
    state: &'a BoardState,
    names: &'a Names,
}

impl<'a> Board<'a> {
    /// The name of the board.
    #[must_use]
    pub const fn id(self) -> &'a BoardId {
        &self.state.id
    }

    /// The index of the entry that created it; 0 for the board that always exists.
    #[must_use]
    pub const fn created(self) -> LogIndex {
        self.state.created
    }

    /// The rules of the board.
    #[must_use]
    pub const fn rules(self) -> &'a Rules {
        &self.state.rules
    }

    /// The time zone of the board's days, weeks and months, unless they have a fixed offset.
    #[must_use]
    pub const fn zone(self) -> Option<&'a Zone> {
        self.state.rules.zone.as_ref()
    }

    /// When the rules will seal this season, which has ended.
    #[must_use]
    pub fn seal_time(self, season: Season<'_>) -> Option<Timestamp> {
        season.state.auto_seal_time(&self.state.rules)
    }

    /// The row that a full ranking would lose if this player's hidden row returned, perhaps that row.
    #[must_use]
    pub fn dropped_by_return(self, season: Option<Season<'a>>, player: &str) -> Option<Row<'a>> {
        let scores = season.map_or(self.all_time(), Season::scores);
        let capacity = self.rules().capacity.filter(|_| season.is_none_or(Season::is_open))?;
        let own = scores.any_row_of(player).filter(|it| it.hidden_by.any())?;
        if scores.len() < capacity.get() {
            return None;
        }
        let is_last = scores.position_of(own.place).0 == scores.len();
        if is_last { Some(own) } else { scores.rows_at(scores.len() - 1).next() }
    }

    /// The digest of all display names, which the rows of any board may show.
    #[must_use]
    pub const fn display_names_digest(self) -> Digest {
        self.names.display_digest()
    }

    /// The ranking of all time.
    #[must_use]
    pub const fn all_time(self) -> Scores<'a> {
        Scores::new(&self.state.all_time, self.names)
    }

    /// Whether any ranking has a row, be it a hidden one.
    #[must_use]
    pub fn has_rows(self) -> bool {
        self.state.all_rankings().any(Standings::has_rows)
    }

    /// Whether this change would give the board's scores another unit. They are stored as whole
    /// numbers, so with one more decimal each would be worth a tenth.
    #[must_use]
    pub fn would_reinterpret_scores(self, change: &RulesChange) -> bool {
        let has_other_decimals = change.applied_to(self.rules()).decimals != self.rules().decimals;
        has_other_decimals && self.has_rows()
    }

    /// The seasons: first the open ones, then the ended ones, the latest first.
    pub fn seasons(self) -> impl Iterator<Item = Season<'a>> {
        let seasons = self.state.open.iter().chain(self.state.ended.iter().rev().map(Deref::deref));
        seasons.map(move |season| Season::new(season, self.names))
    }

    /// The seasons that this entry has sealed, the latest first.
    pub(crate) fn seasons_sealed_by(self, index: LogIndex) -> impl Iterator<Item = Season<'a>> {
        let sealed = self.state.ended.iter().rev().filter(move |it| it.was_sealed_by(index));
        sealed.map(move |season| Season::new(season, self.names))
    }

    /// All rankings, each with its season: first that of all time.
    pub fn rankings(self) -> impl Iterator<Item = (Option<Season<'a>>, Scores<'a>)> {
        let seasons = self.seasons().map(|season| (Some(season), season.scores()));
        std::iter::once((None, self.all_time())).chain(seasons)
    }

    /// The ranking that stands for this season of another board, or for its ranking of all time.
    #[must_use]
    pub fn counterpart(self, season: Option<Season<'_>>) -> Option<Scores<'a>> {
        let name = season.map(Season::name);
        self.rankings().find(|it| it.0.map(Season::name) == name).map(|it| it.1)
    }

    /// Finds a season by its name. `day`, `week` and `month` select the open season of the
    /// calendar, and `current` the open season that an operator named.
    ///
    /// `previous-day`, `previous-week` and `previous-month` select the latest ended season of that
    /// kind, and `previous` the latest named one or, on a board without any, that of the longest
    /// window. A season that has such a name itself comes first.
    #[must_use]
    pub fn season(self, name: &str) -> Option<Season<'a>> {
        self.state.find_season(name).map(|season| Season::new(season, self.names))
    }

    /// The digest of the board's state.
    #[must_use]
    pub fn digest(self) -> Digest {
        self.state.digest()
    }
}

#[cfg(test)]
mod tests;
