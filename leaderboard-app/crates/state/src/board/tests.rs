//! Compares the rankings of a board with a list of all submissions, from which each ranking is
//! computed again.

use std::assert_matches;
use std::collections::BTreeMap;
use std::num::NonZeroU64;

use proptest::prelude::*;

use super::*;
use crate::calendar::Window;
use crate::rules::{Bounds, OPERATORS, ORDERS, Ranking, SeasonName, Windows};

const HOUR: u64 = 3_600_000;

fn score(score: i64) -> Score {
    Score::new(score).unwrap()
}

fn submission(player: &str, points: i64) -> Submission<'_> {
    Submission { player, score: score(points), metadata: None }
}

fn apply_context(index: u64, now: u64) -> ApplyContext {
    ApplyContext::new(LogIndex(index), Timestamp(now), crate::version::Version::NEWEST)
}

fn new_board(rules: &Rules) -> (BoardState, Names) {
    let mut names = Names::default();
    let id = BoardId::new("b").unwrap();
    let mut board = BoardState::new(id, Rules::default(), LogIndex(1));
    board
        .change_rules(&mut names, &RulesChange::basic_of(rules), Version::V1, apply_context(1, 0))
        .unwrap();
    (board, names)
}

/// Computes the scores of all players from the submissions in a span of time.
fn expected_scores(rules: &Rules, submitted: &[(u64, String, i64)]) -> BTreeMap<String, i64> {
    let mut scores: BTreeMap<String, i64> = BTreeMap::new();
    for (_, player, points) in submitted {
        let points = *points;
        let high = matches!(
            (rules.operator, rules.order),
            (Operator::Max, _) | (Operator::Best, Order::Desc)
        );
        scores
            .entry(player.clone())
            .and_modify(|known| {
                *known = match rules.operator {
                    Operator::Sum => *known + points,
                    Operator::Latest => points,
                    Operator::First => *known,
                    _ if high => points.max(*known),
                    _ => points.min(*known),
                };
            })
            .or_insert(points);
    }
    scores
}

fn scores_by_player(scores: Scores<'_>) -> BTreeMap<String, i64> {
    scores.rows_at(0).map(|row| (row.player.to_owned(), row.place.score.get())).collect()
}

fn arb_rules() -> impl Strategy<Value = Rules> {
    (prop::sample::select(&OPERATORS), prop::sample::select(&ORDERS)).prop_map(
        |(operator, order)| Rules {
            operator,
            order,
            windows: Window::ALL.into_iter().collect(),
            seasons_kept: 400,
            ..Rules::default()
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// Every score counts in exactly one day, one week and one month, and in the ranking of all
    /// time.
    #[test]
    fn score_counts_once_per_season_kind(
        rules in arb_rules(),
        steps in prop::collection::vec((0..60 * HOUR, "[a-d]", -3_i64..=3), 1..60),
    ) {
        let (mut board, mut names) = new_board(&rules);
        let mut submitted = Vec::new();
        let mut now = 0;
        for (index, (pause, player, points)) in (2..).zip(steps) {
            now += pause;
            board.roll_over_seasons(apply_context(index, now));
            board.submit(&mut names, &submission(&player, points), None, apply_context(index, now)).unwrap();
            submitted.push((now, player, points));
        }
        let board = board.view(&names);
        prop_assert_eq!(scores_by_player(board.all_time()), expected_scores(&rules, &submitted));
        for window in Window::ALL {
            let mut players = 0;
            for season in board.seasons().filter(|it| it.kind() == SeasonKind::Calendar(window)) {
                let (from, until) = (season.from().0, season.until().unwrap().0);
                let is_in = |it: &&(u64, String, i64)| (from..until).contains(&it.0);
                let of_season: Vec<_> = submitted.iter().filter(is_in).cloned().collect();
                prop_assert_eq!(scores_by_player(season.scores()), expected_scores(&rules, &of_season));
                prop_assert_eq!(season.is_open(), (from..until).contains(&now));
                players += of_season.len();
            }
            prop_assert_eq!(players, submitted.len());
        }
    }

    /// Compares with the rule in its plainest form, which counts the later seasons anew for each.
    #[test]
    fn ended_season_goes_when_enough_later_ones_of_its_kind_count(
        seasons in prop::collection::vec((0..4_usize, any::<bool>(), any::<bool>()), 0..40),
        seasons_kept in 0..4_u16,
        seal_after_seconds in prop::option::of(Just(60)),
        version in prop::sample::select(vec![Version::V1, Version::V5]),
    ) {
        let rules = Rules { seasons_kept, named_seasons_kept: seasons_kept, seal_after_seconds, ..Rules::default() };
        let mut board = BoardState::new(BoardId::new("b").unwrap(), rules, LogIndex(1));
        board.version = version;
        for (number, &(kind, has_rows, is_sealed)) in seasons.iter().enumerate() {
            let kind = Window::ALL.get(kind).map_or(SeasonKind::Named, |it| SeasonKind::Calendar(*it));
            let (name, end) = (number.to_string().into(), SeasonEnd::Ended(Timestamp(1)));
            let mut season = SeasonState::new(&board.id, &board.rules, kind, name, Timestamp(0), end);
            if has_rows {
                season.standings.set_score(0, "ann", score(1), None, LogIndex(2));
            }
            if is_sealed {
                season.seal(LogIndex(3));
            }
            board.ended.push(EndedSeason::new(season));
        }
        let counts = |at: usize| seasons[at].2 || seal_after_seconds.is_none();
        let is_empty = |at: usize| !seasons[at].1 && version.keeps_empty_seasons();
        let pushes_out = |later: usize, at: usize| {
            seasons[later].0 == seasons[at].0 && counts(later) && (is_empty(at) || !is_empty(later))
        };
        let stays = |&at: &usize| {
            let later = (at + 1..seasons.len()).filter(|later| pushes_out(*later, at));
            !counts(at) || later.count() < usize::from(seasons_kept)
        };
        let expected: Vec<_> = (0..seasons.len()).filter(stays).map(|at| at.to_string()).collect();
        board.end_seasons(|_| false, Timestamp(2));
        prop_assert_eq!(board.ended.iter().map(|it| it.name.to_string()).collect::<Vec<_>>(), expected);
    }

    /// A full board keeps the best players that it ever had, as long as scores only get better.
    #[test]
    fn full_board_keeps_best_scores(
        capacity in 1_u64..5,
        steps in prop::collection::vec(("[a-z]", 0_i64..20), 1..60),
    ) {
        let rules = Rules { capacity: NonZeroU64::new(capacity), ..Rules::default() };
        let (mut board, mut names) = new_board(&rules);
        let (mut free, mut other_names) = self::new_board(&Rules::default());
        for (index, (player, points)) in (2..).zip(&steps) {
            let submission = submission(player, *points);
            let outcome = board.submit(&mut names, &submission, None, apply_context(index, 0));
            free.submit(&mut other_names, &submission, None, apply_context(index, 0)).unwrap();
            let kept = board.view(&names).all_time();
            prop_assert!(kept.len() <= capacity);
            let Ok(Applied::Improved(receipt) | Applied::NotImproved(receipt)) = outcome else {
                panic!("{outcome:?}")
            };
            let row = kept.row_of(&crate::types::Player::new(player).unwrap());
            prop_assert_eq!(row.map_or(0, |row| row.rank), receipt.rank);
            prop_assert_eq!(receipt.of, kept.len());
        }
        let best = free.view(&other_names).all_time().rows_at(0).take(capacity as usize);
        let best: Vec<_> = best.map(|row| row.place.score).collect();
        let kept: Vec<_> =
            board.view(&names).all_time().rows_at(0).map(|row| row.place.score).collect();
        prop_assert_eq!(kept, best);
    }
}

#[test]
fn receipt_reports_whether_score_improved() {
    let (mut board, mut names) =
        new_board(&Rules { operator: Operator::Latest, ..Rules::default() });
    let mut submit =
        |points| board.submit(&mut names, &submission("a", points), None, apply_context(2, 0));
    assert_matches!(
        submit(5),
        Ok(Applied::Improved(Receipt { previous: None, rank: 1, of: 1, .. }))
    );
    let receipt = Receipt { previous: Some(score(5)), score: score(3), rank: 1, of: 1 };
    assert_eq!(submit(3), Ok(Applied::NotImproved(receipt)));
    assert_matches!(submit(4), Ok(Applied::Improved(_)));
}

#[test]
fn rejected_score_changes_no_ranking() {
    let bounds = Bounds { min: score(0), max: score(10) };
    let windows = Windows::NONE.and(Window::Day);
    let rules = Rules {
        operator: Operator::Sum,
        bounds,
        windows,
        metadata_bytes_max: 4,
        ..Rules::default()
    };
    let (mut board, mut names) = new_board(&rules);
    let mut submit = |index: u64, day: u64, points, metadata| {
        let now = Timestamp(day * 24 * HOUR);
        board.roll_over_seasons(ApplyContext::new(
            LogIndex(index),
            now,
            crate::version::Version::NEWEST,
        ));
        let submission = Submission { metadata, ..submission("a", points) };
        let before = board.digest();
        let outcome = board.submit(
            &mut names,
            &submission,
            None,
            ApplyContext::new(LogIndex(index), now, crate::version::Version::NEWEST),
        );
        (outcome, board.digest() != before)
    };
    assert!(submit(2, 0, 10, Some("1234")).1);
    assert_eq!(submit(3, 0, 0, Some("12345")), (Err(Refusal::MetadataTooLong), false));
    let refused = Err(Refusal::OutOfBounds { score: score(10), delta: score(1) });
    assert_eq!(submit(4, 0, 1, None), (refused, false));
    // The score is valid for all time, but not for the new day, on which the player has no score.
    let refused = Err(Refusal::OutOfBounds { score: score(0), delta: score(-1) });
    assert_eq!(submit(5, 1, -1, None), (refused, false));
}

#[test]
fn new_named_season_ends_previous_one() {
    let season = |name| RulesChange {
        season: Some(Some(SeasonName::new(name).unwrap())),
        ..RulesChange::default()
    };
    let (mut board, mut names) = new_board(&Rules::default());
    board.change_rules(&mut names, &season("winter"), Version::V1, apply_context(2, 5)).unwrap();
    board
        .submit(
            &mut names,
            &submission("a", 5),
            board.find_open_season("winter"),
            apply_context(3, 6),
        )
        .unwrap();
    board.change_rules(&mut names, &season("spring"), Version::V1, apply_context(4, 9)).unwrap();
    let number = board.find_open_season("spring");
    assert_eq!((board.find_open_season("winter"), number), (None, Some(0)));
    let outcome = board.submit(&mut names, &submission("a", 3), number, apply_context(5, 10));
    let Ok(Applied::Improved(receipt)) = outcome else { panic!("{outcome:?}") };
    assert_eq!((receipt.previous, receipt.score), (None, score(3)), "it is about the season");
    let view = board.view(&names);
    assert_eq!(view.all_time().rows_at(0).next().unwrap().place.score, score(5));
    let winter = view.season("winter").unwrap();
    assert_eq!((winter.from(), winter.until()), (Timestamp(5), Some(Timestamp(9))));
    assert!(!winter.is_open() && view.season("current").unwrap().is_open());
    assert_eq!(winter.scores().len(), 1);
    assert_eq!(
        board.change_rules(&mut names, &season("winter"), Version::V1, apply_context(6, 11)),
        Err(Refusal::SeasonNotOpen)
    );
}

/// The simulation found this: two seasons with the same name led to a snapshot that no node could
/// read.
#[test]
fn reenabling_daily_seasons_reopens_same_season() {
    let days = |windows| RulesChange { windows: Some(windows), ..RulesChange::default() };
    let (mut board, mut names) = new_board(&Rules::default());
    let day = Windows::NONE.and(Window::Day);
    board.change_rules(&mut names, &days(day), Version::V1, apply_context(2, HOUR)).unwrap();
    board.submit(&mut names, &submission("a", 5), None, apply_context(3, 2 * HOUR)).unwrap();
    board
        .change_rules(&mut names, &days(Windows::NONE), Version::V1, apply_context(4, 3 * HOUR))
        .unwrap();
    assert!(!board.view(&names).season("1970-01-01").unwrap().is_open());
    board.change_rules(&mut names, &days(day), Version::V1, apply_context(5, 4 * HOUR)).unwrap();
    board.submit(&mut names, &submission("b", 6), None, apply_context(6, 5 * HOUR)).unwrap();
    let seasons: Vec<_> = board.view(&names).seasons().collect();
    assert_eq!((seasons.len(), seasons[0].from(), seasons[0].scores().len()), (1, Timestamp(0), 2));
    assert_eq!(seasons[0].until(), Some(Timestamp(24 * HOUR)));
}

#[test]
fn ranking_rules_are_immutable_on_non_empty_board() {
    let (mut board, mut names) = new_board(&Rules::default());
    let dense = RulesChange { ranking: Some(Ranking::Dense), ..RulesChange::default() };
    board.change_rules(&mut names, &dense, Version::V1, apply_context(2, 0)).unwrap();
    board.submit(&mut names, &submission("a", 5), None, apply_context(3, 0)).unwrap();
    let digest = board.digest();
    let ordinal = RulesChange { ranking: Some(Ranking::Ordinal), ..dense.clone() };
    assert_eq!(
        board.change_rules(&mut names, &ordinal, Version::V1, apply_context(4, 0)),
        Err(Refusal::BoardNotEmpty)
    );
    assert_eq!(
        board.change_rules(&mut names, &dense, Version::V1, apply_context(5, 0)),
        Ok(Vec::new())
    );
    assert_eq!(board.digest(), digest);
    let mut of_votes = BoardState::default_board();
    let few = RulesChange { capacity: Some(NonZeroU64::new(9)), ..RulesChange::default() };
    for change in [dense, few] {
        assert_eq!(
            of_votes.change_rules(&mut names, &change, Version::V1, apply_context(6, 0)),
            Err(Refusal::BoardOfVotes)
        );
    }
}

/// A client with the list of the previous season must not apply the changes of this season to it.
#[test]
fn ranking_has_no_history_before_its_creation() {
    let rules = Rules { windows: Windows::NONE.and(Window::Day), ..Rules::default() };
    let (mut board, mut names) = new_board(&rules);
    let players = |board: &BoardState, names: &Names, index| {
        let day = board.view(names).season("day").unwrap().scores();
        Some(day.top_at(LogIndex(index), 10)?.iter().map(|(name, _)| name.len()).sum::<usize>())
    };
    assert_eq!([0, 1, 5].map(|index| players(&board, &names, index)), [None, Some(0), Some(0)]);
    board.submit(&mut names, &submission("a", 1), None, apply_context(5, 0)).unwrap();
    let next_day = apply_context(9, 24 * HOUR);
    board.roll_over_seasons(next_day);
    board.submit(&mut names, &submission("b", 1), None, next_day).unwrap();
    assert_eq!([5, 8, 9].map(|index| players(&board, &names, index)), [None, None, Some(1)]);

    let ranks = RulesChange { ranking: Some(Ranking::Dense), ..RulesChange::default() };
    let (mut board, mut names) = self::new_board(&rules);
    board.change_rules(&mut names, &ranks, Version::V1, apply_context(7, 0)).unwrap();
    let all_time = board.view(&names).all_time();
    assert!(all_time.top_at(LogIndex(6), 1).is_none(), "it was ranked in another way");
    assert!(all_time.top_at(LogIndex(7), 1).is_some());
}

#[test]
fn capacity_reduction_respects_eviction_limit() {
    let rules = Rules { windows: Windows::NONE.and(Window::Day), ..Rules::default() };
    let (mut board, mut names) = new_board(&rules);
    let half = Version::V1.evictions_max() / 2;
    let others = (0..half).map(|number| number.to_string());
    for player in ["a", "b", "c"].map(str::to_owned).into_iter().chain(others) {
        board.submit(&mut names, &submission(&player, 1), None, apply_context(2, 0)).unwrap();
    }
    // Each player goes from two rankings: that of all time, and that of today.
    let mut keep = |players, version| {
        let capacity = Some(NonZeroU64::new(players));
        let change = RulesChange { capacity, ..RulesChange::default() };
        board.change_rules(&mut names, &change, version, apply_context(3, 0))
    };
    assert_eq!(keep(2, Version::V1), Err(Refusal::TooManyEvictions));
    assert_eq!(keep(2, Version::V2), Ok(Vec::new()));
    let left = scores_by_player(board.view(&names).all_time());
    assert_eq!(left.into_keys().collect::<Vec<_>>(), ["a", "b"]);
}
