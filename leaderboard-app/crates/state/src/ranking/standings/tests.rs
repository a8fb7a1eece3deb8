//! Compares the standings with a slow, obviously right twin: a list that is sorted again for every
//! question.

use proptest::prelude::*;

use super::*;
use crate::hiding::Hiding;
use crate::ranking::names::Names;
use crate::rules::{ORDERS, RANKINGS};
use crate::types::Player;

#[derive(Clone, Default)]
struct Model {
    seq: u64,
    players: Vec<(String, i64, u64)>,
}

impl Model {
    fn set_score(&mut self, player: &str, score: i64) {
        self.players.retain(|(name, ..)| name != player);
        self.seq += 1;
        self.players.push((player.to_owned(), score, self.seq));
    }

    fn remove(&mut self, player: &str) -> bool {
        let before = self.players.len();
        self.players.retain(|(name, ..)| name != player);
        self.seq += u64::from(self.players.len() < before);
        self.players.len() < before
    }

    /// Name, score, seq and rank, best first.
    fn ranked_rows(&self, rules: &Rules) -> Vec<(String, i64, u64, u64)> {
        let mut players = self.players.clone();
        let sorted_by = |score: i64| if rules.order == Order::Desc { -score } else { score };
        players.sort_by_key(|(_, score, seq)| (sorted_by(*score), *seq));
        let scores: Vec<i64> = players.iter().map(|(_, score, _)| *score).collect();
        let rank = |at: usize, score: i64| match rules.ranking {
            Ranking::Ordinal => at,
            Ranking::Competition => scores.iter().position(|other| *other == score).unwrap(),
            Ranking::Dense => {
                let mut better = scores[..at].to_vec();
                better.retain(|other| *other != score);
                better.dedup();
                better.len()
            }
        };
        let ranked = players.iter().enumerate().map(|(at, (name, score, seq))| {
            (name.clone(), *score, *seq, rank(at, *score) as u64 + 1)
        });
        ranked.collect()
    }
}

fn arb_rules() -> impl Strategy<Value = Rules> {
    (prop::sample::select(&ORDERS), prop::sample::select(&RANKINGS))
        .prop_map(|(order, ranking)| Rules { order, ranking, ..Rules::default() })
}

/// A new score, or `None` to remove the player.
fn arb_score_updates() -> impl Strategy<Value = Vec<(String, Option<i64>)>> {
    prop::collection::vec(("[a-h]", prop::option::weighted(0.8, -3_i64..=3)), 0..80)
}

#[test]
fn ranking_snapshot_ignores_later_writes() {
    let mut names = Names::default();
    let mut standings = Standings::new(all_time_scope(), &Rules::default());
    let numbers = ["a", "b"].map(|name| names.intern(name));
    standings.set_score(numbers[0], "a", score(5), None, LogIndex(1));
    let captured = Scores::new(&standings, &names).capture();
    standings.set_score(numbers[1], "b", score(9), None, LogIndex(2));
    standings.set_score(numbers[0], "a", score(7), None, LogIndex(3));
    let line = Line { rank: 1, player: "a", score: score(5), ..Line::default() };
    assert!(captured.into_lines().iter().eq([line]));
}

fn all_time_scope() -> RankingScope {
    RankingScope { board: BoardId::default(), season: None }
}

fn score(score: i64) -> Score {
    Score::new(score).unwrap()
}

fn ranked_rows(standings: &Standings, names: &Names) -> Vec<(String, i64, u64, u64)> {
    let rows = standings.rows_after(names.name_store(), 0);
    rows.map(|row| (row.player.to_owned(), row.place.score.get(), row.place.seq, row.rank))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn standings_match_sorted_list_model(rules in arb_rules(), steps in arb_score_updates(), around in -4_i64..4) {
        let mut names = Names::default();
        let mut standings = Standings::new(all_time_scope(), &rules);
        let mut twin = Model::default();
        let mut before = Vec::new();
        standings.attach_history(&Arc::default(), LogIndex(1));
        for (index, (name, step)) in (1..).zip(&steps) {
            let player = names.intern(name);
            match step {
                Some(points) => {
                    let rank = standings.set_score(player, name, score(*points), None, LogIndex(index));
                    twin.set_score(name, *points);
                    let ranked = twin.ranked_rows(&rules);
                    let line = ranked.iter().find(|line| line.0 == *name).unwrap();
                    prop_assert_eq!(rank, line.3);
                }
                None => {
                    let was_there = standings.remove(player, name, LogIndex(index));
                    prop_assert_eq!(was_there, twin.remove(name));
                }
            }
            before.push((LogIndex(index), twin.clone()));
        }
        let ranked = twin.ranked_rows(&rules);
        prop_assert_eq!(&ranked_rows(&standings, &names), &ranked);
        let scores = Scores::new(&standings, &names);
        for (at, (name, points, seq, rank)) in ranked.iter().enumerate() {
            let row = scores.row_of(&Player::new(name).unwrap()).unwrap();
            prop_assert_eq!((row.rank, row.place.seq), (*rank, *seq));
            let place = Place { score: score(*points), seq: *seq };
            prop_assert_eq!(scores.position_of(place), (at as u64, at as u64 + 1));
            let rest: Vec<u64> = scores.rows_after(place).map(|row| row.rank).collect();
            let expected: Vec<u64> = ranked[at + 1..].iter().map(|line| line.3).collect();
            prop_assert_eq!(rest, expected, "ranks are right wherever a page begins");
        }
        let is_better = |points: i64| match rules.order {
            Order::Desc => points > around,
            Order::Asc => points < around,
        };
        let better = ranked.iter().filter(|line| is_better(line.1)).count() as u64;
        let equal = ranked.iter().filter(|line| line.1 == around).count() as u64;
        prop_assert_eq!(scores.count_better_than(score(around)), better);
        prop_assert_eq!(scores.count_not_worse_than(score(around)), better + equal);
        // The ranking at any time since the first change is still known.
        for (index, twin) in before {
            if let Some(top) = scores.top_at(index, 3) {
                let top: Vec<_> =
                    top.iter().map(|(name, place)| ((*name).to_owned(), place.seq)).collect();
                let ranked = twin.ranked_rows(&rules).into_iter().take(3);
                prop_assert_eq!(top, ranked.map(|line| (line.0, line.2)).collect::<Vec<_>>());
            } else {
                prop_assert_eq!(twin.seq, 0);
            }
        }
    }

    /// Whatever the history of a ranking, its lines restore the same ranking.
    #[test]
    fn standings_restored_from_rows_match_original(rules in arb_rules(), steps in arb_score_updates(), more in arb_score_updates()) {
        let mut names = Names::default();
        let mut standings = Standings::new(all_time_scope(), &rules);
        for (name, step) in &steps {
            let player = names.intern(name);
            match step {
                Some(points) => {
                    standings.set_score(player, name, score(*points), None, LogIndex(1));
                    let metadata = (*points > 0).then(|| format!("{{\"level\":{points}}}"));
                    standings.set_metadata(player, name, metadata.as_deref());
                }
                None => drop(standings.remove(player, name, LogIndex(1))),
            }
        }
        let mut other_names = Names::default();
        let mut again = StandingsBuilder::new(all_time_scope(), &rules, standings.change_count()).unwrap();
        for row in standings.rows_after(names.name_store(), 0) {
            let player = other_names.intern(row.player);
            again.add_rows(&[row], &[player]).unwrap();
        }
        let mut again = again.finish().unwrap();
        prop_assert_eq!(again.digest(), standings.digest());
        for (name, step) in &more {
            let (one, other) = (names.intern(name), other_names.intern(name));
            if let Some(points) = step {
                let rank = standings.set_score(one, name, score(*points), None, LogIndex(2));
                prop_assert_eq!(again.set_score(other, name, score(*points), None, LogIndex(2)), rank);
            } else {
                standings.remove(one, name, LogIndex(2));
                again.remove(other, name, LogIndex(2));
            }
            prop_assert_eq!(again.digest(), standings.digest());
        }
        prop_assert_eq!(ranked_rows(&again, &other_names), ranked_rows(&standings, &names));
    }
}

/// All rankings share one limit.
#[test]
fn ranking_history_keeps_only_latest_changes() {
    const KEPT: i64 = 1 << 16;
    let mut names = Names::default();
    let mut both: [_; 2] =
        std::array::from_fn(|_| Standings::new(all_time_scope(), &Rules::default()));
    let score_at = |standings: &Standings, names: &Names, index: i64| {
        let top = Scores::new(standings, names).top_at(LogIndex(index.cast_unsigned()), 1);
        top.map(|top| top.first().map_or(0, |(_, place)| place.score.get()))
    };
    assert_eq!(score_at(&both[0], &names, 9), None, "nothing is known");
    let player = names.intern("a");
    let recent = Arc::default();
    for index in 1..=KEPT {
        for standings in &mut both {
            let by = LogIndex(index.cast_unsigned());
            standings.attach_history(&recent, by);
            standings.set_score(player, "a", score(index), None, by);
        }
    }
    for standings in &mut both {
        assert_eq!(score_at(standings, &names, KEPT), Some(KEPT));
        assert_eq!(score_at(standings, &names, KEPT / 2), Some(KEPT / 2));
        assert_eq!(score_at(standings, &names, KEPT / 2 - 1), None);
        standings.drop_history();
        assert_eq!(score_at(standings, &names, KEPT), None);
    }
}

/// A score, its metadata, and whether it is hidden.
fn arb_rows() -> impl Strategy<Value = Vec<(i64, Option<&'static str>, bool)>> {
    let metadata = prop::sample::select(&[None, Some("1"), Some("[1, 2]")][..]);
    prop::collection::vec((-40_i64..40, metadata, prop::bool::weighted(0.1)), 0..400)
}

fn standings_with(
    rules: &Rules,
    rows: &[(i64, Option<&str>, bool)],
    names: &mut Names,
) -> Standings {
    let mut standings = Standings::new(all_time_scope(), rules);
    for (number, &(points, metadata, is_hidden)) in (0..).zip(rows) {
        let name = format!("{}{number}", "player ".repeat(number as usize % 4));
        let player = names.intern(&name);
        let time = (number % 5 > 0).then_some(Timestamp(number * 1001));
        standings.set_score(player, &name, score(points), time, LogIndex(1));
        standings.set_metadata(player, &name, metadata);
        standings.change_hiding((player, &name), LogIndex(1), |it| {
            it.score = is_hidden.then(|| Hiding { reason: "why".into(), time: Timestamp(1) });
        });
    }
    standings
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(128)))]

    #[test]
    fn stored_rows_match_rows_read_one_by_one(rules in arb_rules(), rows in arb_rows()) {
        let mut names = Names::default();
        let standings = standings_with(&rules, &rows, &mut names);
        let texts = names.name_store();
        let mut expected: Vec<_> = standings.all_rows(texts).map(|it| Row { rank: 0, ..it }).collect();
        prop_assert_eq!(&standings.stored_rows(texts).flatten().collect::<Vec<_>>(), &expected);
        expected.sort_by_key(|row| row.place.seq);
        prop_assert_eq!(standings.stored_rows_by_seq(texts).flatten().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn rows_added_in_batches_restore_ranking(rules in arb_rules(), rows in arb_rows(), batch in 1..20_usize) {
        let mut names = Names::default();
        let standings = standings_with(&rules, &rows, &mut names);
        let rows: Vec<_> = standings.all_rows(names.name_store()).collect();
        let restore = |players: &[u32]| {
            let mut again = StandingsBuilder::new(all_time_scope(), &rules, standings.seq)?;
            let mut batches = rows.chunks(batch).zip(players.chunks(batch));
            batches.try_for_each(|(rows, players)| again.add_rows(rows, players))?;
            again.finish()
        };
        let mut players: Vec<_> = rows.iter().map(|it| names.number_of(it.player).unwrap()).collect();
        let again = restore(&players).unwrap();
        prop_assert_eq!(&again.all_rows(names.name_store()).collect::<Vec<_>>(), &rows);
        prop_assert_eq!((again.digest(), again.text_bytes), (standings.digest(), standings.text_bytes));
        if let Some(earlier) = players.len().checked_sub(1 + batch) {
            players[earlier + batch] = players[earlier];
            prop_assert!(restore(&players).is_err(), "a player is there twice");
        }
    }

    #[test]
    fn bulk_truncation_matches_single_removals(
        rules in arb_rules(),
        rows in arb_rows(),
        kept in any::<prop::sample::Index>(),
    ) {
        let mut names = Names::default();
        let mut at_once = standings_with(&rules, &rows, &mut names);
        let mut one_by_one = at_once.clone();
        let capacity = kept.index(at_once.index.len() + 1) as u64;
        at_once.bulk_truncate(capacity, names.name_store(), LogIndex(2));
        one_by_one.truncate_to_capacity(capacity, names.name_store(), LogIndex(2));
        let next = names.intern("next");
        let [at_once, one_by_one] = [&mut at_once, &mut one_by_one].map(|it| {
            let sizes = (it.places.len(), it.metadata.len(), it.levels.len(), it.text_bytes);
            let rank = it.set_score(next, "next", score(0), None, LogIndex(3));
            let rows: Vec<_> = it.all_rows(names.name_store()).collect();
            (sizes, rank, it.ranked_digest(), it.digest(), rows)
        });
        prop_assert_eq!(at_once, one_by_one);
    }
}
