//! The sequential specification of one board. Each board has players of its own, so a rename
//! concerns only one board, and boards can be checked separately.

mod board;
mod players;
mod rare_cases;
mod table;
mod undo;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

pub(super) use board::Board;
use players::Players;
use raft_sim::linearizability::Model;
use rare_cases::rare_cases;

pub(super) type Player = u8;
pub(super) type Season = u8;
/// A display name.
pub(super) type Name = u8;

pub(super) const PLAYERS: Player = 5;
/// The player of a row without a name.
pub(super) const ERASED: Player = Player::MAX;
/// A board has fewer seasons than `seasons_kept`, so it forgets none.
pub(super) const SEASONS: Season = 4;
/// The magnitude of the `bounds` of a bounded board.
pub(super) const BOUND: i64 = 60;
/// The `capacity` of a capped board.
pub(super) const CAPACITY: usize = 3;
pub(super) const OPERATORS: [&str; 6] = ["sum", "best", "latest", "first", "min", "max"];

pub(super) type Row = (Player, i64, Option<Name>);
/// The best row is the first.
pub(super) type Ranking = Vec<Row>;

/// A row of an overwrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replacement {
    pub(super) player: Player,
    pub(super) score: i64,
    /// The score that the player must have. `None`: the player must have no row.
    pub(super) previous: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Rules {
    pub(super) operator: &'static str,
    pub(super) ascending: bool,
    pub(super) bounded: bool,
    pub(super) capacity: Option<usize>,
    /// Ended seasons wait for an automatic seal, which no run lives to see.
    pub(super) seals_later: bool,
}

impl Rules {
    pub(super) const SUM: Self = Self {
        operator: "sum",
        ascending: false,
        bounded: false,
        capacity: None,
        seals_later: false,
    };

    fn combine_scores(self, previous: Option<i64>, score: i64) -> i64 {
        let Some(previous) = previous else { return score };
        match (self.operator, self.ascending) {
            ("sum", _) => previous + score,
            ("latest", _) => score,
            ("first", _) => previous,
            ("min", _) | ("best", true) => previous.min(score),
            _ => previous.max(score),
        }
    }

    fn allows_score(self, score: i64) -> bool {
        !self.bounded || score.abs() <= BOUND
    }
}

/// A request. `None` as a season means the ranking of all time, or no season.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Vote(Player, i64),
    Submit(Option<Season>, Player, i64),
    /// A score with a token that has a display name.
    Claim(Player, i64, Name),
    Batch(Vec<(Player, i64)>),
    Create(Rules),
    Put(Rules),
    Delete,
    StartSeason(Option<Season>),
    End(Season),
    Seal(Season),
    Reopen(Season),
    Ban(Player),
    Unban(Player),
    Correct(Option<Season>, Player, i64),
    Overwrite(Option<Season>, Vec<Replacement>),
    Remove(Option<Season>, Player),
    RemoveEverywhere(Player),
    Rename(Player, Player),
    SetName(Player, Option<Name>),
    Hide(Extent, Player),
    Unhide(Extent, Player),
    /// An operator restores the board without the last mistake.
    Undo {
        is_forced: bool,
    },
    ReadTop(Option<Season>),
    ReadPlayer(Option<Season>, Player),
    /// The top and a player's row, by the read of many boards.
    ReadStanding(Option<Season>, Player),
    ReadView(Option<Season>, View),
    ReadRules,
    ReadSeasons,
    ReadProfile(Player),
    /// The `seasons` of a receipt.
    ReadSeasonRank(Player),
    Review(Option<Season>),
    /// Without a name, it asks for the prefix of all.
    Search(Option<Name>),
    SearchRanking(Option<Season>, Option<Name>),
}

/// The rows of a player that are hidden or shown again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    Player,
    Board,
    Ranking(Option<Season>),
}

/// Why a row is hidden.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct HiddenBy {
    pub(super) player: bool,
    pub(super) score: bool,
    pub(super) ban: bool,
}

/// A part of a ranking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum View {
    First(usize),
    /// The same rows, as a client has put them together from events.
    Stream(usize),
    /// From one rank to another.
    Ranks(usize, usize),
    /// A player, and so many above and below.
    Around(Player, usize, usize),
    Export,
}

impl View {
    fn select(self, ranking: &Ranking) -> Result<Answer, &'static str> {
        let (from, to) = match self {
            Self::First(count) | Self::Stream(count) => (1, count),
            Self::Ranks(from, to) => (from, to),
            Self::Around(player, above, below) => {
                let at = ranking.iter().position(|row| row.0 == player).ok_or("unknown_player")?;
                (at.saturating_sub(above) + 1, at + below + 1)
            }
            Self::Export => (1, ranking.len()),
        };
        Ok(Answer::rows(from, ranking.iter().take(to).skip(from - 1).copied().collect()))
    }
}

impl Action {
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Vote(..) => "vote",
            Self::Submit(..) => "submit",
            Self::Batch(_) => "batch",
            Self::Create(_) | Self::Put(_) => "put_board",
            Self::Delete => "delete_board",
            Self::StartSeason(_) => "start_season",
            Self::End(_) | Self::Seal(_) | Self::Reopen(_) => "change_season",
            Self::Ban(_) | Self::Unban(_) => "ban",
            Self::Correct(..) => "correct",
            Self::Overwrite(..) => "overwrite",
            Self::Remove(..) | Self::RemoveEverywhere(_) => "remove_player",
            Self::Rename(..) => "rename",
            Self::Claim(..) => "claim",
            Self::SetName(..) => "set_name",
            Self::Hide(..) => "hide",
            Self::Unhide(..) => "unhide",
            Self::Undo { .. } => "undo",
            Self::ReadProfile(_) => "read_profile",
            Self::ReadSeasonRank(_) => "season_rank",
            Self::Review(_) => "review",
            Self::Search(_) | Self::SearchRanking(..) => "search",
            Self::ReadTop(_) => "read_top",
            Self::ReadPlayer(..) => "read_player",
            Self::ReadStanding(..) => "read_standing",
            Self::ReadView(_, View::Stream(_)) => "stream_event",
            Self::ReadView(_, View::Export) => "export",
            Self::ReadView(..) => "read_rows",
            Self::ReadRules | Self::ReadSeasons => "read_board",
        }
    }
}

#[derive(Clone, PartialEq)]
pub(super) struct Operation {
    pub(super) action: Action,
    pub(super) condition: Option<Condition>,
    /// Whether an operator undoes it later.
    pub(super) is_mistake: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Condition {
    /// The entity tag of a board, and the ranking of all time that came with it.
    Board(String, Ranking),
    /// The entity tag of the row that is corrected, and the score that came with it.
    Row(String, i64),
    /// `if_score`.
    Score(i64),
}

impl Operation {
    pub(super) const fn is_read(&self) -> bool {
        use Action as A;
        matches!(
            self.action,
            A::ReadTop(_)
                | A::ReadPlayer(..)
                | A::ReadStanding(..)
                | A::ReadView(..)
                | A::ReadRules
                | A::ReadSeasons
                | A::ReadProfile(_)
                | A::ReadSeasonRank(_)
                | A::Review(_)
                | A::Search(_)
                | A::SearchRanking(..)
        )
    }
}

impl From<Action> for Operation {
    fn from(action: Action) -> Self {
        Self { action, condition: None, is_mistake: false }
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(condition) = &self.condition {
            write!(f, "if {condition:?}: ")?;
        }
        if self.is_mistake {
            f.write_str("by mistake: ")?;
        }
        self.action.fmt(f)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Refused(&'static str),
    Done,
    Created,
    Voted {
        score: i64,
        rank: usize,
    },
    Place {
        previous: Option<i64>,
        score: i64,
        /// 0 if the score is too weak for a full ranking.
        rank: usize,
        of: usize,
    },
    Each(Vec<Answer>),
    Top(Ranking),
    /// The board, or its season, is not there.
    Missing,
    /// The rank of the first row, and the rows.
    Rows(usize, Ranking),
    Rules(Rules, Option<Season>, usize),
    /// The number of players in each season, and whether it is sealed.
    Seasons(BTreeMap<Season, (usize, bool)>),
    /// The number of rows or boards that a hiding concerns.
    Count(usize),
    Profile(Standing, Places),
    /// The open season, with the score and the rank there.
    SeasonRank(Option<(Season, i64, usize)>),
    /// The rows with their ranks, the hidden ones last, and whether the player is banned.
    Review(Vec<(usize, Row, HiddenBy, bool)>),
    Players(BTreeMap<Player, Standing>),
    /// Rows by their rank.
    Found(BTreeMap<usize, Row>),
}

/// The score and the rank of one player in each ranking.
pub(super) type Places = BTreeMap<Option<Season>, (i64, usize, HiddenBy)>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) name: Option<Name>,
    pub(super) is_banned: bool,
    pub(super) is_hidden: bool,
}

impl Answer {
    pub(super) fn rows(first_rank: usize, rows: Ranking) -> Self {
        Self::Rows(if rows.is_empty() { 1 } else { first_rank }, rows)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct State {
    /// `None` while the board does not exist.
    pub(super) board: Option<Board>,
    pub(super) players: Players,
    pub(super) without_mistake: Option<Board>,
}

/// One board.
pub(super) struct BoardModel {
    initial: State,
    /// Whether a search has met each of them.
    pub(super) rare_cases: RefCell<BTreeMap<&'static str, bool>>,
}

impl BoardModel {
    pub(super) fn new(initial: State) -> Self {
        Self { initial, rare_cases: RefCell::default() }
    }
}

impl Model for BoardModel {
    type State = State;
    type Input = Operation;
    type Output = Answer;

    fn initial(&self) -> State {
        self.initial.clone()
    }

    fn step(&self, state: &State, operation: &Operation, answer: Option<&Answer>) -> Option<State> {
        let after = step(state, operation, answer)?;
        if !matches!(answer, None | Some(Answer::Refused(_))) {
            for (case, is_met) in rare_cases(state, operation, &after) {
                *self.rare_cases.borrow_mut().entry(case).or_default() |= is_met;
            }
        }
        Some(after)
    }

    fn changes_nothing(&self, operation: &Operation, answer: Option<&Answer>) -> bool {
        // A removal that finds nobody may still reach a board that is restored later.
        let removes =
            matches!(operation.action, Action::RemoveEverywhere(_) | Action::Remove(None, _));
        operation.is_read() || !removes && matches!(answer, Some(Answer::Refused(_)))
    }
}

/// The state after an operation, or `None` if it cannot have this answer here.
///
/// Entity tags are opaque, and change with more than the model knows. So `If-Match` must fail if
/// the scores differ from those that came with the tag, and may fail otherwise. For the condition
/// on a row, `stamps` checks that a failure has a cause.
pub(super) fn step(state: &State, operation: &Operation, answer: Option<&Answer>) -> Option<State> {
    if let Action::Undo { is_forced } = operation.action {
        return state.undone(is_forced);
    }
    let (mut after, action) = (state.clone(), &operation.action);
    if let Some(condition) = &operation.condition {
        let applies = state.board.is_some() || matches!(action, Action::Create(_) | Action::Put(_));
        match (condition, answer) {
            // The node may have refused it after a read, some entries earlier.
            (Condition::Score(_), Some(Answer::Refused("condition_failed" | "unknown_season"))) => {
                return Some(after);
            }
            _ if !applies => {}
            (_, Some(Answer::Refused("condition_failed"))) => return Some(after),
            _ => state.board.as_ref()?.meets(condition, action).then_some(())?,
        }
    }
    let expected = apply(&mut after, action);
    if operation.is_mistake {
        after.without_mistake.clone_from(&state.board);
    } else if !operation.is_read() {
        after.follow(action, &expected);
    }
    answer.is_none_or(|answer| *answer == expected).then_some(after)
}

pub(super) fn apply(state: &mut State, action: &Action) -> Answer {
    state.apply(action).unwrap_or_else(Answer::Refused)
}

impl State {
    fn apply(&mut self, action: &Action) -> Result<Answer, &'static str> {
        match *action {
            Action::Create(rules) | Action::Put(rules) if self.board.is_none() => {
                self.board = Some(Board::new(rules));
                return Ok(Answer::Created);
            }
            Action::Delete => drop(self.board.take().ok_or("unknown_board")?),
            Action::Ban(player) => self.ban(player),
            Action::Unban(player) => self.unban(player)?,
            Action::RemoveEverywhere(player) => self.erase(player)?,
            Action::Rename(from, to) => self.rename(from, to)?,
            Action::SetName(player, name) => self.players.set_name(player, name),
            Action::Hide(Extent::Player, player) => return self.set_hidden(player, true),
            Action::Unhide(Extent::Player, player) => return self.set_hidden(player, false),
            Action::ReadProfile(player) => return self.profile(player),
            Action::ReadSeasonRank(player) => return Ok(self.season_rank(player)),
            Action::ReadStanding(season, player) => return Ok(self.standing(season, player)),
            Action::Search(name) => return Ok(self.players.search(name)),
            _ => {
                return self
                    .board
                    .as_mut()
                    .ok_or("unknown_board")?
                    .apply(action, &mut self.players);
            }
        }
        Ok(Answer::Done)
    }

    /// What the reads of the single board show.
    fn standing(&mut self, season: Option<Season>, player: Player) -> Answer {
        let Ok(top) = self.apply(&Action::ReadTop(season)) else { return Answer::Missing };
        let own = self.apply(&Action::ReadPlayer(season, player)).ok();
        Answer::Each([top].into_iter().chain(own).collect())
    }
}
