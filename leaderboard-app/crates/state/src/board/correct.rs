//! Corrections by an administrator: each affects one ranking or one player, and nothing else.

use std::num::NonZeroU64;
use std::ops::DerefMut;

use raft_state_machine::Timestamp;

use super::{
    ApplyContext, BoardState, Rankings, SeasonState, Submission, apply_score, player_place,
};
use crate::bans::{Ban, Bans};
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::Names;
use crate::ranking::standings::{Scores, Standings, erased_player_name};
use crate::rules::{Operator, Rules, ScoreFormat};
use crate::types::Score;

impl BoardState {
    /// Sets the score of a player in one season, or in the ranking of all time, whatever the
    /// board's operator is. The player stands behind those who had the score before.
    pub(crate) fn set_score(
        &mut self,
        names: &mut Names,
        season: Option<&str>,
        submission: &Submission<'_>,
        by: ApplyContext,
    ) -> Outcome {
        let bytes_max = usize::from(self.rules.metadata_bytes_max);
        if submission.metadata.is_some_and(|it| it.len() > bytes_max) {
            return Err(Refusal::MetadataTooLong);
        }
        self.write_score(names, season, submission, by)
    }

    /// The same, but the row keeps its metadata, even if the board no longer takes so much.
    pub(crate) fn set_score_keeping_metadata(
        &mut self,
        names: &mut Names,
        season: Option<&str>,
        submission: &Submission<'_>,
        by: ApplyContext,
    ) -> Outcome {
        let standings = match season {
            None => &self.all_time,
            Some(name) => &self.unsealed_season_mut(name)?.standings,
        };
        let row = Scores::new(standings, names).any_row_of(submission.player);
        let kept = row.and_then(|it| it.metadata).map(str::to_owned);
        self.write_score(
            names,
            season,
            &Submission { metadata: kept.as_deref(), ..*submission },
            by,
        )
    }

    fn write_score(
        &mut self,
        names: &mut Names,
        season: Option<&str>,
        submission: &Submission<'_>,
        by: ApplyContext,
    ) -> Outcome {
        let Submission { player, score, .. } = *submission;
        let is_allowed = self.allows_corrected_score(score, by);
        let mut rules = Rules { operator: Operator::Latest, ..self.rules.clone() };
        let (standings, is_open) = match season {
            None => (&mut self.all_time, true),
            Some(name) => {
                let season = self.unsealed_season_mut(name)?;
                let is_open = !season.has_ended();
                (&mut season.standings, is_open)
            }
        };
        if !is_open && by.cluster.has_moderation() {
            // An ended season keeps the players that it has beyond the capacity, such as unhidden ones.
            rules.capacity =
                rules.capacity.and_then(|it| NonZeroU64::new(it.get().max(standings.len())));
        }
        let mut found = names.look_up(player);
        if !is_allowed {
            let before = player_place(standings, found.number).map(|place| place.score);
            return Err(Refusal::OutOfBounds { score: before.unwrap_or_default(), delta: score });
        }
        let applied = apply_score(standings, &rules, names, submission, &mut found, by);
        drop_history_if_ended(standings, is_open);
        Ok(applied)
    }

    /// Whether staff may give a row this score.
    pub(super) fn allows_corrected_score(&self, score: Score, by: ApplyContext) -> bool {
        // A moderator may type 0 to void a lap, but no honest lap could beat that.
        let is_impossible_time = self.rules.format == ScoreFormat::Time && score.get() <= 0;
        self.rules.bounds.hold(score) && !(is_impossible_time && by.cluster.guards_corrections())
    }

    /// Removes a player from one season only.
    pub(crate) fn remove_from_season(
        &mut self,
        season: &str,
        number: Option<u32>,
        name: &str,
        by: ApplyContext,
    ) -> Outcome {
        let season = self.unsealed_season_mut(season)?;
        let is_open = !season.has_ended();
        let standings = &mut season.standings;
        if !number.is_some_and(|number| standings.remove(number, name, by.index)) {
            return Err(Refusal::UnknownPlayer);
        }
        drop_history_if_ended(standings, is_open);
        Ok(Applied::PlayerRemoved(1))
    }

    /// Whether the player is in any ranking, including those of ended seasons.
    pub(crate) fn has_player(&self, player: u32) -> bool {
        self.all_rankings().any(|standings| standings.player_place(player).is_some())
    }

    /// Whether an entry about this player on all boards may change this one. Such an entry also ends
    /// the seasons whose time is over.
    pub(crate) fn is_affected(&self, player: Option<u32>, by: ApplyContext) -> bool {
        self.due_at() <= by.now || player.is_some_and(|it| self.has_player(it))
    }

    /// The time from which each such entry affects the board.
    pub(crate) const fn due_at(&self) -> Timestamp {
        if self.has_reopened { Timestamp(0) } else { self.next_end }
    }

    /// Gives a player another name in all rankings; there, nobody has it yet.
    pub(crate) fn rename_player(
        &mut self,
        names: &mut Names,
        from: (u32, &str),
        to: &str,
        by: ApplyContext,
    ) {
        let to = (names.intern(to), to);
        self.all_time.rename(from, to, by.index);
        for season in &mut self.open {
            season.standings.rename(from, to, by.index);
        }
        for season in self.ended.iter_mut().filter(|it| it.has_player(from.0)) {
            season.standings.rename(from, to, by.index);
            season.standings.drop_history();
        }
    }

    /// Removes a player from all rankings. In a sealed season a ranked row stays, without name and
    /// metadata. Returns false if the player was on none.
    pub(crate) fn erase_player(
        &mut self,
        names: &mut Names,
        (number, name): (u32, &str),
        by: ApplyContext,
    ) -> bool {
        let mut was_there = self.remove_from_open_rankings(number, name, by);
        for season in &mut self.ended {
            let Some(place) = season.standings.player_place(number) else { continue };
            let SeasonState { standings, seal, .. } = &mut **season;
            was_there = true;
            if seal.is_some() && !standings.is_hidden(number) {
                let placeholder = erased_player_name(place);
                standings.set_metadata(number, name, None);
                standings.rename(
                    (number, name),
                    (names.intern(&placeholder), &placeholder),
                    by.index,
                );
            } else {
                standings.remove(number, name, by.index);
            }
            standings.drop_history();
        }
        was_there
    }

    /// Carries out a ban. Returns whether it has removed a row or, if it keeps them, hidden one.
    pub(crate) fn ban(
        &mut self,
        names: &Names,
        (number, player): (Option<u32>, &str),
        keeps_scores: bool,
        by: ApplyContext,
    ) -> bool {
        let Some(number) = number else { return false };
        let mut has_row = !keeps_scores && self.remove_from_open_rankings(number, player, by);
        if by.cluster.has_moderation() {
            let rankings = if keeps_scores { Rankings::All } else { Rankings::AwaitingSeal };
            self.change_hiding(names, (Some(number), player), rankings, by, |it| {
                has_row |= keeps_scores;
                it.ban = true;
            });
        }
        has_row
    }

    /// Call this when a season may have opened again: no open ranking shows a banned player.
    pub(crate) fn remove_banned(&mut self, names: &Names, bans: &Bans, by: ApplyContext) {
        if !std::mem::take(&mut self.has_reopened) {
            return;
        }
        self.carry_out_bans(names, self.bans_of_players(names, bans), by);
    }

    fn carry_out_bans<'a>(
        &mut self,
        names: &Names,
        bans: impl IntoIterator<Item = (&'a str, &'a Ban)>,
        by: ApplyContext,
    ) {
        for (name, ban) in bans {
            let number = names.number_of(name);
            if ban.keeps_scores {
                self.ban(names, (number, name), true, by);
            } else if let Some(number) = number {
                self.remove_from_open_rankings(number, name, by);
            }
        }
    }

    /// Returns false if the player was on none.
    pub(crate) fn remove_from_open_rankings(
        &mut self,
        number: u32,
        name: &str,
        by: ApplyContext,
    ) -> bool {
        let seasons = self.open.iter_mut().map(|season| &mut season.standings);
        let rankings = std::iter::once(&mut self.all_time).chain(seasons);
        rankings.fold(false, |was_there, it| it.remove(number, name, by.index) | was_there)
    }

    pub(crate) fn unsealed_season_mut(&mut self, name: &str) -> Result<&mut SeasonState, Refusal> {
        let open = self.open.iter_mut().find(|it| it.matches_name_or_alias(name));
        let ended = self.ended.iter_mut().filter(|it| it.matches_name_or_alias(name));
        let season = open.or_else(|| ended.map(DerefMut::deref_mut).next());
        let season = season.ok_or(Refusal::UnknownSeason)?;
        if season.seal.is_some() { Err(Refusal::SeasonSealed) } else { Ok(season) }
    }
}

/// Drops the history of an ended season again: nobody follows it.
pub(super) fn drop_history_if_ended(standings: &mut Standings, is_open: bool) {
    if !is_open {
        standings.drop_history();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use proptest::prelude::*;
    use raft_state_machine::LogIndex;

    use super::*;
    use crate::calendar::Window;
    use crate::rules::{ORDERS, RANKINGS, Ranking, RulesChange};
    use crate::types::BoardId;
    use crate::version::Version;

    const DAY: u64 = 86_400_000;

    fn apply_context(index: u64) -> ApplyContext {
        ApplyContext::new(LogIndex(index), Timestamp(index * DAY), crate::version::Version::NEWEST)
    }

    fn submission(player: &str, score: i64) -> Submission<'_> {
        Submission { player, score: Score::new(score).unwrap(), metadata: Some("1") }
    }

    /// A board on which two days have ended and the third is open, with three equal players.
    fn sample_board(rules: Rules) -> (BoardState, Names) {
        let mut names = Names::default();
        let id = BoardId::new("b").unwrap();
        let mut board = BoardState::new(id, Rules::default(), LogIndex(1));
        let windows = [Window::Day].into_iter().collect();
        let rules = Rules { windows, ..rules };
        board
            .change_rules(&mut names, &RulesChange::basic_of(&rules), Version::V1, apply_context(1))
            .unwrap();
        for day in 1..4 {
            board.roll_over_seasons(apply_context(day));
            for player in ["ann", "bea", "cat"] {
                board.submit(&mut names, &submission(player, 5), None, apply_context(day)).unwrap();
            }
        }
        (board, names)
    }

    fn rows(scores: Scores<'_>) -> Vec<(u64, String, i64)> {
        let row = |row: crate::ranking::standings::Row<'_>| {
            assert_eq!(row.metadata, Some("1"), "it stays with the score");
            (row.rank, row.player.to_owned(), row.place.score.get())
        };
        scores.rows_at(0).map(row).collect()
    }

    /// The ranking of all time, then the seasons, the latest first.
    fn all_rows(board: &BoardState, names: &Names) -> Vec<Vec<(u64, String, i64)>> {
        let board = board.view(names);
        let seasons = board.seasons().map(|season| rows(season.scores()));
        std::iter::once(rows(board.all_time())).chain(seasons).collect()
    }

    #[test]
    fn set_score_overwrites_in_one_ranking_only() {
        for operator in [Operator::Sum, Operator::Best, Operator::First, Operator::Latest] {
            let (mut board, mut names) = sample_board(Rules { operator, ..Rules::default() });
            let before = all_rows(&board, &names);
            for (at, season) in [None, Some("day"), Some("1970-01-02")].into_iter().enumerate() {
                let at = if season == Some("1970-01-02") { 3 } else { at };
                let told =
                    board.set_score(&mut names, season, &submission("ann", 2), apply_context(3));
                assert_matches!(told, Ok(Applied::NotImproved(receipt)) if receipt.rank == 3);
                let mut after = all_rows(&board, &names);
                assert_eq!(after[at][2], (3, "ann".to_owned(), 2), "{operator:?} {season:?}");
                let told =
                    board.set_score(&mut names, season, &submission("ann", 100), apply_context(3));
                assert_matches!(told, Ok(Applied::Improved(receipt)) if receipt.rank == 1);
                after = all_rows(&board, &names);
                assert_eq!(after[at][0], (1, "ann".to_owned(), 100));
                let others = (0..4).filter(|other| *other > at || season.is_none() && *other > 0);
                for other in others {
                    assert_eq!(after[other], before[other], "{operator:?} {season:?}");
                }
            }
            let unknown =
                board.set_score(&mut names, Some("week"), &submission("ann", 1), apply_context(3));
            assert_eq!(unknown, Err(Refusal::UnknownSeason));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(64)))]

        #[test]
        fn reopened_board_beside_few_or_many_bans_matches_visit_of_all_bans(
            others in prop::sample::select(vec![0, 40]),
            own in prop::array::uniform3(prop::option::of(any::<bool>())),
        ) {
            let (mut board, mut names) = sample_board(Rules::default());
            let mut bans = Bans::default();
            for (player, keeps_scores) in ["ann", "bea", "cat"].into_iter().zip(own) {
                if let Some(keeps_scores) = keeps_scores {
                    bans.insert(player, Ban { keeps_scores, ..Ban::default() });
                }
            }
            for number in 0..others {
                let other = format!("b{number}");
                names.intern(&other);
                bans.insert(&other, Ban { keeps_scores: number % 2 == 0, ..Ban::default() });
            }
            let mut plain = board.clone();
            plain.carry_out_bans(&names, bans.iter(), apply_context(3));
            board.has_reopened = true;
            board.remove_banned(&names, &bans, apply_context(3));
            prop_assert_eq!(board.digest(), plain.digest());
        }
    }

    #[test]
    fn removal_from_season_keeps_other_rankings() {
        let (mut board, names) = sample_board(Rules::default());
        let before = all_rows(&board, &names);
        let ann = names.number_of("ann");
        let removed = board.remove_from_season("day", ann, "ann", apply_context(3));
        assert_eq!(removed, Ok(Applied::PlayerRemoved(1)));
        let after = all_rows(&board, &names);
        assert_eq!(after[1].len(), 2);
        assert_eq!((&after[0], &after[2..]), (&before[0], &before[2..]));
        let again = board.remove_from_season("day", ann, "ann", apply_context(3));
        assert_eq!(again, Err(Refusal::UnknownPlayer));
    }

    #[test]
    fn renamed_player_keeps_position_among_ties() {
        for (order, ranking) in ORDERS.into_iter().flat_map(|it| RANKINGS.map(|also| (it, also))) {
            let (mut board, mut names) = sample_board(Rules { order, ranking, ..Rules::default() });
            let mut expected = all_rows(&board, &names);
            let (from, to) = (names.number_of("bea").unwrap(), names.intern("zoë"));
            board.rename_player(&mut names, (from, "bea"), "zoë", apply_context(3));
            for rows in &mut expected {
                assert_eq!(rows[1].1, "bea");
                rows[1].1 = "zoë".to_owned();
                assert_eq!(rows[1].0, if ranking == Ranking::Ordinal { 2 } else { 1 });
            }
            assert_eq!(all_rows(&board, &names), expected);
            assert!(board.has_player(to) && !board.has_player(from));
        }
    }
}
