//! The sequential specification of one board. Each board has players of its own, so a rename
//! concerns only one board, and boards can be checked separately.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft_sim::linearizability::Model;

pub(super) type Player = u8;
pub(super) type Season = u8;

/// The player of a row without a name.
pub(super) const ERASED: Player = Player::MAX;
/// A board has fewer seasons than `seasons_kept`, so it forgets none.
pub(super) const SEASONS: Season = 4;
/// The magnitude of the `bounds` of a bounded board.
pub(super) const BOUND: i64 = 60;
pub(super) const OPERATORS: [&str; 6] = ["sum", "best", "latest", "first", "min", "max"];

/// Players with their scores, the best first.
pub(super) type Ranking = Vec<(Player, i64)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Rules {
    pub(super) operator: &'static str,
    pub(super) ascending: bool,
    pub(super) bounded: bool,
}

impl Rules {
    pub(super) const SUM: Self = Self { operator: "sum", ascending: false, bounded: false };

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
    Remove(Option<Season>, Player),
    RemoveEverywhere(Player),
    Rename(Player, Player),
    ReadTop(Option<Season>),
    ReadPlayer(Option<Season>, Player),
    ReadView(Option<Season>, View),
    ReadRules,
    ReadSeasons,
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
                let at = player_position(ranking, player).ok_or("unknown_player")?;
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
            Self::Remove(..) | Self::RemoveEverywhere(_) => "remove_player",
            Self::Rename(..) => "rename",
            Self::ReadTop(_) => "read_top",
            Self::ReadPlayer(..) => "read_player",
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
    /// An entity tag, and the ranking of all time that came with it.
    pub(super) if_match: Option<(String, Ranking)>,
}

impl Operation {
    pub(super) const fn is_read(&self) -> bool {
        use Action::{ReadPlayer, ReadRules, ReadSeasons, ReadTop, ReadView};
        matches!(self.action, ReadTop(_) | ReadPlayer(..) | ReadView(..) | ReadRules | ReadSeasons)
    }
}

impl From<Action> for Operation {
    fn from(action: Action) -> Self {
        Self { action, if_match: None }
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((_, ranking)) = &self.if_match {
            write!(f, "if {ranking:?}: ")?;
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
        rank: usize,
        of: usize,
    },
    Each(Vec<Answer>),
    Top(Ranking),
    /// The rank of the first row, and the rows.
    Rows(usize, Ranking),
    Rules(Rules, Option<Season>, usize),
    /// The number of players in each season, and whether it is sealed.
    Seasons(BTreeMap<Season, (usize, bool)>),
}

impl Answer {
    pub(super) fn rows(first_rank: usize, rows: Ranking) -> Self {
        Self::Rows(if rows.is_empty() { 1 } else { first_rank }, rows)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Board {
    rules: Rules,
    open: Option<Season>,
    rankings: BTreeMap<Option<Season>, Ranking>,
    sealed: BTreeSet<Season>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct State {
    /// `None` while the board does not exist.
    pub(super) board: Option<Board>,
    pub(super) banned: BTreeSet<Player>,
}

/// One board, which begins in this state.
pub(super) struct BoardModel(pub(super) State);

impl Model for BoardModel {
    type State = State;
    type Input = Operation;
    type Output = Answer;

    fn initial(&self) -> State {
        self.0.clone()
    }

    fn step(&self, state: &State, operation: &Operation, answer: Option<&Answer>) -> Option<State> {
        step(state, operation, answer)
    }

    fn changes_nothing(&self, operation: &Operation, answer: Option<&Answer>) -> bool {
        operation.is_read() || matches!(answer, Some(Answer::Refused(_)))
    }
}

/// The state after an operation, or `None` if it cannot have this answer here.
///
/// Entity tags are opaque, and change with more than the model knows. So `If-Match` must fail if
/// the ranking differs from the one that came with the tag, and may fail otherwise.
pub(super) fn step(state: &State, operation: &Operation, answer: Option<&Answer>) -> Option<State> {
    let mut after = state.clone();
    let creates = matches!(operation.action, Action::Create(_) | Action::Put(_));
    if let Some((_, expected)) = &operation.if_match
        && (state.board.is_some() || creates)
    {
        if answer == Some(&Answer::Refused("condition_failed")) {
            return Some(after);
        }
        state.board.as_ref().filter(|board| board.rankings[&None] == *expected)?;
    }
    let expected = apply(&mut after, &operation.action);
    answer.is_none_or(|answer| *answer == expected).then_some(after)
}

pub(super) fn apply(State { board: state, banned }: &mut State, action: &Action) -> Answer {
    match (state.as_mut(), action) {
        (board, &Action::Ban(player)) => {
            banned.insert(player);
            if let Some(Board { rankings, open, .. }) = board {
                let open = rankings.iter_mut().filter(|(it, _)| [None, *open].contains(it));
                open.for_each(|(_, rows)| rows.retain(|row| row.0 != player));
            }
            Answer::Done
        }
        (_, Action::Unban(player)) if banned.remove(player) => Answer::Done,
        (_, Action::Unban(_)) => Answer::Refused("unknown_player"),
        (None, Action::Create(rules) | Action::Put(rules)) => {
            *state = Some(Board::new(*rules));
            Answer::Created
        }
        (None, Action::Rename(..) | Action::RemoveEverywhere(_)) => {
            Answer::Refused("unknown_player")
        }
        (None, _) => Answer::Refused("unknown_board"),
        (Some(_), Action::Delete) => {
            *state = None;
            Answer::Done
        }
        (Some(board), _) => board.apply(action, banned).unwrap_or_else(Answer::Refused),
    }
}

impl Board {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            open: None,
            rankings: BTreeMap::from([(None, Vec::new())]),
            sealed: BTreeSet::new(),
        }
    }

    fn apply(
        &mut self,
        action: &Action,
        banned: &BTreeSet<Player>,
    ) -> Result<Answer, &'static str> {
        Ok(match *action {
            Action::Vote(player, score) => match self.submit(None, player, score, banned)? {
                Answer::Place { score, rank, .. } => Answer::Voted { score, rank },
                other => other,
            },
            Action::Submit(season, player, score) => self.submit(season, player, score, banned)?,
            Action::Batch(ref scores) => {
                let each =
                    scores.iter().map(|&(player, score)| self.submit(None, player, score, banned));
                Answer::Each(each.map(|result| result.unwrap_or_else(Answer::Refused)).collect())
            }
            Action::Create(_) => return Err("board_exists"),
            Action::Put(rules) => self.replace_rules(rules)?,
            Action::Delete | Action::Ban(_) | Action::Unban(_) => {
                unreachable!("it needs the state")
            }
            Action::End(season) | Action::Seal(season) | Action::Reopen(season) => {
                self.change_season(action, season, banned)?
            }
            Action::StartSeason(season) => self.start_season(season)?,
            Action::Correct(season, player, score) => {
                (!banned.contains(&player)).then_some(()).ok_or("player_banned")?;
                let (rules, ranking) = (self.rules, self.writable_ranking(season)?);
                if !rules.allows_score(score) {
                    return Err("score_out_of_bounds");
                }
                set_score(ranking, rules, player, score)
            }
            Action::Remove(None, player) | Action::RemoveEverywhere(player) => {
                self.has_player(player).then_some(()).ok_or("unknown_player")?;
                self.erase(player);
                Answer::Done
            }
            Action::Remove(season, player) => {
                let ranking = self.writable_ranking(season)?;
                ranking.remove(player_position(ranking, player).ok_or("unknown_player")?);
                Answer::Done
            }
            Action::Rename(from, to) => {
                self.has_player(from).then_some(()).ok_or("unknown_player")?;
                if from != to && (self.has_player(to) || banned.contains(&to)) {
                    return Err("player_exists");
                }
                let rows = self.rankings.values_mut().flatten();
                rows.filter(|row| row.0 == from).for_each(|row| row.0 = to);
                Answer::Done
            }
            Action::ReadTop(season) => Answer::Top(self.ranking(season)?.clone()),
            Action::ReadPlayer(season, player) => {
                let ranking = self.ranking(season)?;
                let at = player_position(ranking, player).ok_or("unknown_player")?;
                let (score, of) = (ranking[at].1, ranking.len());
                Answer::Place { previous: None, score, rank: at + 1, of }
            }
            Action::ReadView(season, view) => view.select(self.ranking(season)?)?,
            Action::ReadRules => Answer::Rules(self.rules, self.open, self.rankings[&None].len()),
            Action::ReadSeasons => {
                let sizes = self.rankings.iter().filter_map(|(&it, rows)| {
                    Some((it?, (rows.len(), self.sealed.contains(&it?))))
                });
                Answer::Seasons(sizes.collect())
            }
        })
    }

    fn ranking(&mut self, season: Option<Season>) -> Result<&mut Ranking, &'static str> {
        self.rankings.get_mut(&season).ok_or("unknown_season")
    }

    fn writable_ranking(&mut self, season: Option<Season>) -> Result<&mut Ranking, &'static str> {
        let is_sealed = season.is_some_and(|it| self.sealed.contains(&it));
        if is_sealed { Err("season_sealed") } else { self.ranking(season) }
    }

    fn erase(&mut self, player: Player) {
        for (season, rows) in &mut self.rankings {
            if season.is_some_and(|it| self.sealed.contains(&it)) {
                rows.iter_mut().filter(|row| row.0 == player).for_each(|row| row.0 = ERASED);
            }
            rows.retain(|row| row.0 != player);
        }
    }

    fn change_season(
        &mut self,
        action: &Action,
        season: Season,
        banned: &BTreeSet<Player>,
    ) -> Result<Answer, &'static str> {
        self.ranking(Some(season))?;
        let is_open = self.open == Some(season);
        match action {
            Action::End(_) => self.open = self.open.filter(|_| !is_open),
            Action::Seal(_) if !is_open => drop(self.sealed.insert(season)),
            Action::Reopen(_) if !self.sealed.contains(&season) => {
                self.open = Some(season);
                self.ranking(self.open)?.retain(|row| !banned.contains(&row.0));
            }
            _ => return Err("season_state"),
        }
        Ok(Answer::Done)
    }

    fn has_player(&self, player: Player) -> bool {
        self.rankings.values().any(|ranking| player_position(ranking, player).is_some())
    }

    /// Counts a score in all open rankings or in none. The answer is about `season`.
    fn submit(
        &mut self,
        season: Option<Season>,
        player: Player,
        score: i64,
        banned: &BTreeSet<Player>,
    ) -> Result<Answer, &'static str> {
        let (rules, mut scores) = (self.rules, Vec::new());
        for open in [None].into_iter().chain(self.open.map(Some)) {
            let ranking = &self.rankings[&open];
            let previous = player_position(ranking, player).map(|at| ranking[at].1);
            let next = rules.combine_scores(previous, score);
            scores.push((open, next, previous == Some(next) || rules.allows_score(next)));
        }
        let told = scores.iter().position(|it| it.0 == season).ok_or("season_over")?;
        (!banned.contains(&player)).then_some(()).ok_or("player_banned")?;
        scores.iter().all(|it| it.2).then_some(()).ok_or("score_out_of_bounds")?;
        let mut answers = Vec::new();
        for (open, next, _) in scores {
            answers.push(set_score(self.ranking(open)?, rules, player, next));
        }
        Ok(answers.swap_remove(told))
    }

    fn replace_rules(&mut self, rules: Rules) -> Result<Answer, &'static str> {
        if (rules.operator, rules.ascending) != (self.rules.operator, self.rules.ascending) {
            self.rankings.values().all(Vec::is_empty).then_some(()).ok_or("board_not_empty")?;
            *self = Self::new(rules);
        }
        self.rules = rules;
        self.start_season(None)
    }

    /// Ends the open season, and starts another one.
    fn start_season(&mut self, season: Option<Season>) -> Result<Answer, &'static str> {
        if season != self.open {
            if season.is_some() && self.rankings.contains_key(&season) {
                return Err("season_over");
            }
            self.open = season;
            self.rankings.entry(season).or_default();
        }
        Ok(Answer::Done)
    }
}

fn player_position(ranking: &Ranking, player: Player) -> Option<usize> {
    ranking.iter().position(|row| row.0 == player)
}

/// Sets a score. The sort is stable: of equal scores, the one that was reached first is ahead.
fn set_score(ranking: &mut Ranking, rules: Rules, player: Player, score: i64) -> Answer {
    let previous = player_position(ranking, player).map(|at| ranking[at].1);
    if previous != Some(score) {
        ranking.retain(|row| row.0 != player);
        ranking.push((player, score));
        ranking.sort_by_key(|row| if rules.ascending { row.1 } else { -row.1 });
    }
    let rank = 1 + player_position(ranking, player).expect("the player has a score");
    Answer::Place { previous, score, rank, of: ranking.len() }
}
