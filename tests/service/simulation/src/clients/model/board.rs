//! The actions that need a board.

use std::collections::BTreeMap;
use std::mem::take;

use super::players::Players;
use super::table::{Entry, Table};
use super::{
    Action, Answer, Condition, ERASED, Extent, HiddenBy, Player, Ranking, Replacement, Rules,
    Season, View,
};

type Outcome<T = Answer> = Result<T, &'static str>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::clients) struct Board {
    rules: Rules,
    pub(super) open: Option<Season>,
    pub(super) tables: BTreeMap<Option<Season>, Table>,
}

impl Board {
    pub(in crate::clients) fn new(rules: Rules) -> Self {
        Self { rules, open: None, tables: BTreeMap::from([(None, Table::default())]) }
    }

    pub(super) fn apply(&mut self, action: &Action, players: &mut Players) -> Outcome {
        Ok(match *action {
            Action::Vote(player, score) => match self.submit(None, player, score, players)? {
                Answer::Place { score, rank, .. } => Answer::Voted { score, rank },
                other => other,
            },
            Action::Submit(season, player, score) => self.submit(season, player, score, players)?,
            Action::Claim(player, score, name) => {
                let answer = self.submit(None, player, score, players)?;
                // A score that is too weak for a full board leaves nothing new.
                if self.has_player(player) || players.name(player).is_some() {
                    players.claim_name(player, name);
                }
                answer
            }
            Action::Batch(ref scores) => {
                let each =
                    scores.iter().map(|&(player, score)| self.submit(None, player, score, players));
                Answer::Each(each.map(|result| result.unwrap_or_else(Answer::Refused)).collect())
            }
            Action::Create(_) => return Err("board_exists"),
            Action::Put(rules) => self.change_rules(rules)?,
            Action::End(season) | Action::Seal(season) | Action::Reopen(season) => {
                self.change_season(action, season, players)?
            }
            Action::StartSeason(season) => self.start_season(season)?,
            Action::Correct(season, player, score) => {
                self.correct(season, player, score, players)?
            }
            Action::Overwrite(season, ref rows) => {
                self.writable_table(season)?;
                let each = rows.iter().map(|row| self.overwrite_row(season, *row, players));
                Answer::Each(each.map(|result| result.unwrap_or_else(Answer::Refused)).collect())
            }
            Action::Remove(None, player) => {
                self.has_player(player).ok_or("unknown_player")?;
                self.erase(player);
                Answer::Done
            }
            Action::Remove(season, player) => {
                let table = self.writable_table(season)?;
                table.get(player).ok_or("unknown_player")?;
                table.remove(player);
                Answer::Done
            }
            Action::Hide(extent, player) => self.mark_scores(extent, player, |it| {
                it.score = true;
                true
            })?,
            Action::Unhide(extent, player) => {
                self.mark_scores(extent, player, |it| take(&mut it.score) | take(&mut it.ban))?
            }
            _ => self.read(action, players)?,
        })
    }

    fn correct(
        &mut self,
        season: Option<Season>,
        player: Player,
        score: i64,
        players: &Players,
    ) -> Outcome {
        (!players.banned.contains(&player)).ok_or("player_banned")?;
        let has_ended = ![None, self.open].contains(&season);
        let (mut rules, table) = (self.rules, self.writable_table(season)?);
        if has_ended {
            rules.capacity = table.lenient_capacity(rules);
        }
        rules.allows_score(score).ok_or("score_out_of_bounds")?;
        Ok(table.set_score(rules, player, score, players.hidden.contains(&player)))
    }

    /// A correction with a condition of its own, which pushes out no other player.
    fn overwrite_row(
        &mut self,
        season: Option<Season>,
        Replacement { player, score, previous }: Replacement,
        players: &Players,
    ) -> Outcome {
        (!players.banned.contains(&player)).ok_or("player_banned")?;
        let found = self.table(season)?.get(player).map(|entry| entry.score);
        (found == previous).ok_or("condition_failed")?;
        (found.is_some() || self.rules.capacity.is_none()).ok_or("too_many_players")?;
        self.correct(season, player, score, players)?;
        Ok(Answer::Done)
    }

    fn read(&self, action: &Action, players: &Players) -> Outcome {
        let row = |it: &Entry| (it.player, it.score, players.name(it.player));
        let ranking =
            |season| self.table(season).map(|it| it.shown().map(row).collect::<Ranking>());
        Ok(match *action {
            Action::ReadTop(season) => Answer::Top(ranking(season)?),
            Action::ReadPlayer(season, player) => {
                let rows = ranking(season)?;
                let at = rows.iter().position(|it| it.0 == player).ok_or("unknown_player")?;
                Answer::Place { previous: None, score: rows[at].1, rank: at + 1, of: rows.len() }
            }
            Action::ReadView(season, View::Export) => {
                Answer::rows(1, ranking(season)?.iter().map(|it| (it.0, it.1, None)).collect())
            }
            Action::ReadView(season, view) => view.select(&ranking(season)?)?,
            Action::ReadRules => Answer::Rules(self.rules, self.open, ranking(None)?.len()),
            Action::ReadSeasons => {
                let sizes = self.tables.iter().filter_map(|(&season, it)| {
                    Some((season?, (it.shown().count(), it.is_sealed)))
                });
                Answer::Seasons(sizes.collect())
            }
            Action::Review(season) => {
                let table = self.table(season)?;
                let hidden = table.entries.iter().filter(|it| !it.is_shown());
                let all =
                    (1..).zip(table.shown()).chain(hidden.map(|it| (table.rank(it.player), it)));
                let is_banned = |it: &Entry| players.banned.contains(&it.player);
                Answer::Review(
                    all.map(|(rank, it)| (rank, row(it), it.hidden_by, is_banned(it))).collect(),
                )
            }
            Action::SearchRanking(season, name) => {
                let rows = (1..).zip(ranking(season)?);
                Answer::Found(rows.filter(|(_, row)| players.matches(row.0, name)).collect())
            }
            _ => unreachable!("it needs no board"),
        })
    }

    pub(super) fn meets(&self, condition: &Condition, action: &Action) -> bool {
        match (condition, action) {
            (Condition::Board(_, rows), _) => {
                let scores = self.tables[&None].shown().map(|it| (it.player, it.score));
                scores.eq(rows.iter().map(|it| (it.0, it.1)))
            }
            (
                Condition::Row(_, score) | Condition::Score(score),
                Action::Correct(season, player, _),
            ) => self
                .tables
                .get(season)
                .and_then(|it| it.get(*player))
                .is_some_and(|it| it.score == *score),
            _ => unreachable!("only a correction has a row"),
        }
    }

    pub(super) fn has_player(&self, player: Player) -> bool {
        self.tables.values().any(|it| it.get(player).is_some())
    }

    fn table(&self, season: Option<Season>) -> Outcome<&Table> {
        self.tables.get(&season).ok_or("unknown_season")
    }

    fn writable_table(&mut self, season: Option<Season>) -> Outcome<&mut Table> {
        let table = self.tables.get_mut(&season).ok_or("unknown_season")?;
        if table.is_sealed { Err("season_sealed") } else { Ok(table) }
    }

    fn open_tables(&mut self) -> impl Iterator<Item = &mut Table> {
        self.tables.iter_mut().filter(|it| [None, self.open].contains(it.0)).map(|it| it.1)
    }

    /// Changes why the unsealed rows of a player are hidden. Counts those for which `change` is true.
    pub(super) fn mark(
        &mut self,
        player: Player,
        change: impl Fn(Option<Season>, &mut HiddenBy) -> bool,
    ) -> usize {
        let mut count = 0;
        for (season, table) in self.tables.iter_mut().filter(|it| !it.1.is_sealed) {
            let capacity = table.lenient_capacity(self.rules);
            let Some(entry) = table.entries.iter_mut().find(|it| it.player == player) else {
                continue;
            };
            count += usize::from(change(*season, &mut entry.hidden_by));
            if [None, self.open].contains(season) {
                table.evict(capacity);
            }
        }
        count
    }

    fn mark_scores(
        &mut self,
        extent: Extent,
        player: Player,
        change: fn(&mut HiddenBy) -> bool,
    ) -> Outcome {
        if let Extent::Ranking(season) = extent {
            self.writable_table(season)?;
        }
        let covers = |season| [Extent::Board, Extent::Ranking(season)].contains(&extent);
        match self.mark(player, |season, it| covers(season) && change(it)) {
            0 => Err("unknown_player"),
            rows => Ok(Answer::Count(rows)),
        }
    }

    pub(super) fn ban(&mut self, player: Player) {
        self.open_tables().for_each(|it| it.remove(player));
        if self.rules.seals_later {
            self.mark(player, |_, it| std::mem::replace(&mut it.ban, true));
        }
    }

    pub(super) fn erase(&mut self, player: Player) {
        for table in self.tables.values_mut() {
            if !table.is_sealed || table.get(player).is_some_and(|it| !it.is_shown()) {
                table.remove(player);
            }
        }
        self.rename(player, ERASED);
    }

    pub(super) fn rename(&mut self, from: Player, to: Player) {
        let entries = self.tables.values_mut().flat_map(|it| &mut it.entries);
        entries.filter(|it| it.player == from).for_each(|it| it.player = to);
    }

    fn change_season(&mut self, action: &Action, season: Season, players: &Players) -> Outcome {
        let table = self.tables.get_mut(&Some(season)).ok_or("unknown_season")?;
        let is_open = self.open == Some(season);
        match action {
            Action::End(_) => self.open = self.open.filter(|_| !is_open),
            Action::Seal(_) if !is_open => table.is_sealed = true,
            Action::Reopen(_) if !table.is_sealed => {
                self.open = Some(season);
                table.entries.retain(|it| !players.banned.contains(&it.player));
            }
            _ => return Err("season_state"),
        }
        Ok(Answer::Done)
    }

    /// Counts a score in all open rankings or in none. The answer is about `season`.
    fn submit(
        &mut self,
        season: Option<Season>,
        player: Player,
        score: i64,
        players: &Players,
    ) -> Outcome {
        let (rules, mut scores) = (self.rules, Vec::new());
        for open in [None].into_iter().chain(self.open.map(Some)) {
            let previous = self.tables[&open].get(player).map(|it| it.score);
            let next = rules.combine_scores(previous, score);
            scores.push((open, next, previous == Some(next) || rules.allows_score(next)));
        }
        let told = scores.iter().position(|it| it.0 == season).ok_or("season_over")?;
        (!players.banned.contains(&player)).ok_or("player_banned")?;
        scores.iter().all(|it| it.2).ok_or("score_out_of_bounds")?;
        let (is_hidden, mut answers) = (players.hidden.contains(&player), Vec::new());
        for (open, next, _) in scores {
            answers.push(self.writable_table(open)?.set_score(rules, player, next, is_hidden));
        }
        Ok(answers.swap_remove(told))
    }

    /// The request leaves the season out, so that stays open.
    fn change_rules(&mut self, rules: Rules) -> Outcome {
        let open = self.open;
        if (rules.operator, rules.ascending) != (self.rules.operator, self.rules.ascending) {
            let is_empty = self.tables.values().all(|it| it.entries.is_empty());
            is_empty.ok_or("board_not_empty")?;
            *self = Self::new(rules);
        }
        self.rules = rules;
        self.start_season(open)
    }

    /// Ends the open season, and starts another one. Each change of the rules applies the capacity.
    fn start_season(&mut self, season: Option<Season>) -> Outcome {
        if season != self.open && season.is_some() && self.tables.contains_key(&season) {
            return Err("season_over");
        }
        let capacity = self.rules.capacity;
        self.open_tables().for_each(|it| it.evict(capacity));
        self.open = season;
        self.tables.entry(season).or_default();
        Ok(Answer::Done)
    }
}
