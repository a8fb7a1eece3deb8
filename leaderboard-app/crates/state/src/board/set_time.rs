//! Corrects the seasons of a board when its time is set, perhaps back, because a clock was ahead.

use super::{
    ApplyContext, BoardState, SeasonEnd, SeasonKind, SeasonState, Submission, apply_score,
    player_place,
};
use crate::calendar::Window;
use crate::discard::drop_in_background;
use crate::ranking::names::{NameLookup, Names};
use crate::ranking::standings::{Row, Standings};
use crate::rules::Rules;

impl BoardState {
    /// Removes open days, weeks and months that begin in the future, and reopens the current ones
    /// if they ended too early. Scores of the removed seasons count in the current ones. Seasons
    /// that have ended otherwise stay.
    pub(crate) fn set_time(&mut self, names: &mut Names, by: ApplyContext) {
        let is_to_come = |season: &SeasonState| season.from > by.now;
        for named in self.open.iter_mut().filter(|season| season.kind == SeasonKind::Named) {
            named.from = named.from.min(by.now);
        }
        let early: Vec<_> = self.open.extract_if(.., |season| is_to_come(season)).collect();
        if early.is_empty() {
            return self.roll_over_seasons(by);
        }
        let labels = Window::ALL.map(|window| self.rules.span_at(window, by.now).label);
        for season in self.ended.iter_mut().filter(|season| season.seal.is_none()) {
            if let SeasonKind::Calendar(window) = season.kind
                && season.has_calendar_label(&labels[window as usize])
            {
                season.until = SeasonEnd::Ended(by.now);
            }
        }
        self.open_missing_seasons(by);
        for season in early {
            let now = self.open.iter_mut().find(|open| open.kind == season.kind);
            let now = now.expect("one of each kind that the rules ask for is open");
            merge_scores(&mut now.standings, &season.standings, &self.rules, names, by);
            drop_in_background(season);
        }
    }
}

/// Adds the scores of one ranking to another one, in the order in which they were reached.
pub(super) fn merge_scores(
    into: &mut Standings,
    gathered: &Standings,
    rules: &Rules,
    names: &mut Names,
    by: ApplyContext,
) {
    let texts = names.name_store().clone();
    for rows in gathered.stored_rows_by_seq(&texts) {
        let players = names.look_up_many(rows.iter().map(|row| row.player));
        let scores = players.iter().zip(&rows).map(|(it, row)| (it.number, row.place.score));
        into.prefetch(rules, &scores.collect::<Vec<_>>());
        for (row, player) in rows.into_iter().zip(players) {
            merge_row(into, (row, player), rules, names, by);
        }
    }
}

fn merge_row(
    into: &mut Standings,
    (row, mut player): (Row<'_>, NameLookup),
    rules: &Rules,
    names: &mut Names,
    by: ApplyContext,
) {
    let previous = player_place(into, player.number).map(|place| place.score);
    let score = row.place.score;
    // Two valid sums may be out of bounds together.
    if !rules.next_score(previous, score).is_some_and(|next| rules.bounds.hold(next)) {
        return;
    }
    let submission = Submission { player: row.player, score, metadata: row.metadata };
    // Hidden at once, so that it evicts nobody.
    let by = ApplyContext { score_time: row.time, is_player_hidden: row.hidden_by.any(), ..by };
    apply_score(into, rules, names, &submission, &mut player, by);
    let Some(number) = player.number else { return };
    into.change_hiding((number, row.player), by.index, |it| {
        it.player = row.hidden_by.player;
        it.ban |= row.hidden_by.ban;
        it.score = row.hidden_by.score.or(it.score.take());
    });
}

#[cfg(test)]
mod tests {
    use raft_state_machine::{LogIndex, Timestamp};

    use super::*;
    use crate::rules::{Operator, RulesChange};
    use crate::types::{BoardId, Score};
    use crate::version::Version;

    const DAY: u64 = 86_400_000;

    /// A season: its name, whether it is open, and its players with their scores.
    type SeasonSummary = (String, bool, Vec<(String, i64)>);

    struct TestBoard {
        board: BoardState,
        names: Names,
        index: u64,
    }

    impl TestBoard {
        fn new(operator: Operator) -> Self {
            let id = BoardId::new("b").unwrap();
            let board = BoardState::new(id, Rules::default(), LogIndex(1));
            let mut run = Self { board, names: Names::default(), index: 1 };
            let windows = Window::ALL.into_iter().collect();
            let rules = Rules { operator, windows, seasons_kept: 400, ..Rules::default() };
            let by = run.next_apply_context(0);
            run.board
                .change_rules(&mut run.names, &RulesChange::basic_of(&rules), Version::V1, by)
                .unwrap();
            run
        }

        fn next_apply_context(&mut self, now: u64) -> ApplyContext {
            self.index += 1;
            ApplyContext::new(LogIndex(self.index), Timestamp(now), crate::version::Version::NEWEST)
        }

        fn submit(&mut self, now: u64, player: &str, score: i64) {
            let by = self.next_apply_context(now);
            let score = Score::new(score).unwrap();
            let submission = Submission { player, score, metadata: None };
            self.board.roll_over_seasons(by);
            self.board.submit(&mut self.names, &submission, None, by).unwrap();
        }

        fn set_time(&mut self, now: u64) {
            let by = self.next_apply_context(now);
            self.board.set_time(&mut self.names, by);
        }

        fn seasons(&self) -> Vec<SeasonSummary> {
            let board = self.board.view(&self.names);
            let rows = |season: crate::board::Season<'_>| {
                let rows = season.scores();
                rows.rows_at(0).map(|it| (it.player.to_owned(), it.place.score.get())).collect()
            };
            let seasons = board.seasons();
            seasons.map(|it| (it.name().to_owned(), it.is_open(), rows(it))).collect()
        }
    }

    fn season_summary(name: &str, open: bool, rows: &[(&str, i64)]) -> SeasonSummary {
        let rows = rows.iter().map(|(player, score)| ((*player).to_owned(), *score));
        (name.to_owned(), open, rows.collect())
    }

    #[test]
    fn clock_rewind_moves_future_scores_to_current_season() {
        for (operator, ann) in [(Operator::Sum, 150), (Operator::Latest, 50), (Operator::Best, 100)]
        {
            let mut run = TestBoard::new(operator);
            run.submit(DAY, "old", 1);
            run.submit(2 * DAY, "ann", 100);
            run.submit(42 * DAY, "ann", 50);
            run.submit(42 * DAY, "bea", 50);
            run.set_time(2 * DAY + 5);
            let today = [("ann", ann), ("bea", 50)];
            let mut best_first = today.to_vec();
            best_first.sort_by_key(|(_, score)| -score);
            let with_old = [&best_first[..], &[("old", 1)]].concat();
            let seasons = [
                season_summary("1970-01-03", true, &best_first),
                season_summary("1970-W01", true, &with_old),
                season_summary("1970-01", true, &with_old),
                season_summary("1970-01-02", false, &[("old", 1)]),
            ];
            assert_eq!(run.seasons(), seasons, "{operator:?}");
            // The next day begins when it should.
            run.submit(3 * DAY, "cat", 7);
            assert!(run.seasons()[0].1);
            let day = run.board.view(&run.names).season("day").unwrap();
            assert_eq!((day.name(), day.scores().len()), ("1970-01-04", 1));
        }
    }

    /// More rows than are read at once, of known and of new players, with many ties.
    #[test]
    fn clock_rewind_with_many_rows_matches_right_clock() {
        let [mut wrong, right] = [40 * DAY, 0].map(|later| {
            let mut run = TestBoard::new(Operator::Sum);
            for number in (0..300).step_by(2) {
                run.submit(0, &format!("p{number}"), 1 + number % 7);
            }
            for number in (0..300).rev() {
                run.submit(later, &format!("p{number}"), 1 + number % 5);
            }
            run
        });
        wrong.set_time(1);
        assert_eq!(wrong.seasons(), right.seasons());
    }

    #[test]
    fn season_ended_by_wrong_clock_restarts_on_its_real_day() {
        let mut run = TestBoard::new(Operator::Sum);
        run.submit(0, "ann", 1);
        run.submit(2 * DAY, "bea", 2);
        run.submit(3 * DAY, "cat", 3);
        run.set_time(1);
        let early = season_summary("1970-01-03", false, &[("bea", 2)]);
        assert!(run.seasons().contains(&early), "it has ended, and stays");
        run.submit(2 * DAY, "dan", 4);
        assert!(run.seasons().contains(&season_summary("1970-01-03", true, &[("dan", 4)])));
    }

    #[test]
    fn clock_rewind_survives_score_overflow() {
        let mut run = TestBoard::new(Operator::Sum);
        let most = Score::MAX.get();
        run.submit(0, "ann", most);
        run.submit(0, "ann", -most);
        run.submit(0, "ann", most);
        run.submit(40 * DAY, "ann", -1);
        run.submit(40 * DAY, "ann", 1);
        run.submit(80 * DAY, "ann", -most);
        run.submit(80 * DAY, "ann", most);
        run.set_time(1);
        assert_eq!(run.seasons()[0].2, [("ann".to_owned(), most)]);
    }
}
