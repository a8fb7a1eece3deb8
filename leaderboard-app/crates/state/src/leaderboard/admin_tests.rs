//! Tests of extra rules, the end of seasons, and bans.

use std::assert_matches;

use proptest::prelude::*;
use raft_state_machine::{LogPosition, Term};

use super::*;
use crate::board::{Effects, Seal, SeasonAction, Submission};
use crate::calendar::{WeekStart, Window};
use crate::log::codec::Logged;
use crate::log::codec::tests::keyed;
use crate::log::command::{Command, Presence};
use crate::outcome::{Applied, Outcome, Refusal};
use crate::rules::{Bounds, Operator, RANKINGS, RulesChange, SeasonName, Windows};
use crate::types::Score;

const HOUR: u64 = 3_600_000;
/// A Saturday, 0:00 UTC.
const START: u64 = 1_798_243_200_000;
/// The newest version of a cluster, and the first one with these features.
const VERSIONS: [Version; 2] = [Version::NEWEST, Version::V5];

/// A state with the board `b`, and a twin that is restored from its snapshot before each entry.
struct Game {
    state: Leaderboard,
    index: u64,
    now: u64,
}

impl Game {
    fn new(version: Version, rules: RulesChange) -> Self {
        let mut game = Self { state: Leaderboard::default(), index: 0, now: START };
        if version == Version::NEWEST {
            game.state = game.state.in_newest_version();
        }
        assert_eq!(game.set_rules(rules), Ok(Applied::BoardCreated));
        game
    }

    fn apply(&mut self, command: bytes::Bytes) -> bytes::Bytes {
        self.index += 1;
        let position = LogPosition::new(Term(1), LogIndex(self.index));
        let entry = AppliedEntry::new(position, Timestamp(self.now), command);
        let mut twin = Leaderboard::from_snapshot(&self.state.to_snapshot()).unwrap();
        let reply = self.state.apply(&entry);
        assert_eq!(twin.apply(&entry), reply);
        assert!(self.state.boards.values().all(|board| !board.has_reopened));
        assert_eq!(twin.to_snapshot(), self.state.to_snapshot());
        reply
    }

    fn send(&mut self, command: &Command<'_>) -> Response {
        let bytes = command.encode_in_cluster(self.state.command_version());
        assert_eq!(Logged::decode(&bytes).unwrap().command, *command);
        Response::decode(&self.apply(bytes.clone()), &bytes, &command.action).unwrap()
    }

    fn run(&mut self, action: Action<'_>) -> Outcome {
        self.send(&action.into()).outcome()
    }

    fn set_rules(&mut self, rules: RulesChange) -> Outcome {
        self.run(set_board(rules))
    }

    fn apply_season_action(&mut self, action: SeasonAction, season: &str) -> Outcome {
        self.run(Action::ChangeSeason { board: "b", season, action })
    }

    fn submit(&mut self, player: &str, score: i64) -> Outcome {
        self.run(Action::Submit {
            board: "b",
            season: None,
            scores: vec![submission(player, score)],
        })
    }

    /// Lets time pass, and proposes what a leader would.
    fn advance_clock(&mut self, ms: u64) {
        self.now += ms;
        let state = self.state.clone();
        if let Some(due) = state.due_action(Timestamp(self.now)) {
            self.run(due).unwrap();
        }
    }

    fn board(&self) -> Board<'_> {
        self.state.board(&BoardId::new("b").unwrap()).unwrap()
    }

    /// The names of the seasons: `*` marks an open one, `!` a sealed one.
    fn describe_seasons(&self) -> String {
        let mark = |open, sealed| {
            if open {
                "*"
            } else if sealed {
                "!"
            } else {
                ""
            }
        };
        let seasons = self.board().seasons();
        let seasons =
            seasons.map(|it| it.name().to_owned() + mark(it.is_open(), it.seal().is_some()));
        seasons.collect::<Vec<_>>().join(" ")
    }

    fn rows(&self, season: &str) -> Vec<(u64, Option<&str>, i64)> {
        let rows = self.board().season(season).unwrap().scores().rows_at(0);
        rows.map(|row| (row.rank, row.name(), row.place.score.get())).collect()
    }
}

fn set_board(rules: RulesChange) -> Action<'static> {
    Action::SetBoard { board: "b", presence: Presence::Either, rules }
}

fn submission(player: &str, score: i64) -> Submission<'_> {
    Submission { player, score: Score::new(score).unwrap(), metadata: Some("1") }
}

fn named_season_rules(season: &str) -> RulesChange {
    RulesChange { season: Some(SeasonName::new(season).ok()), ..RulesChange::default() }
}

fn calendar_season_rules(windows: &[Window]) -> RulesChange {
    RulesChange {
        windows: Some(windows.iter().copied().collect::<Windows>()),
        ..RulesChange::default()
    }
}

fn days(utc_offset_minutes: i16) -> RulesChange {
    RulesChange {
        utc_offset_minutes: Some(utc_offset_minutes),
        ..calendar_season_rules(&[Window::Day])
    }
}

#[test]
fn sealed_season_is_immutable_except_for_player_erasure() {
    for version in VERSIONS {
        let mut game = Game::new(version, named_season_rules("w1"));
        for (player, score) in [("gus", 9), ("hal", 8), ("ida", 7)] {
            game.submit(player, score).unwrap();
        }
        assert_eq!(
            game.apply_season_action(SeasonAction::Seal, "w1"),
            Err(Refusal::SeasonState),
            "it is open"
        );
        game.set_rules(named_season_rules("w2")).unwrap();
        assert!(game.apply_season_action(SeasonAction::Seal, "previous").is_err(), "no alias");
        assert_eq!(game.apply_season_action(SeasonAction::Seal, "w1"), Ok(Applied::SeasonChanged));
        let (seal, season) = (game.board().season("w1").unwrap().seal(), "w1");
        assert_eq!(seal.unwrap().index, LogIndex(game.index));
        let score = submission("new", 99);
        assert_eq!(
            game.run(Action::SetScore {
                board: "b",
                season: Some(season),
                score,
                keeps_metadata: false
            }),
            Err(Refusal::SeasonSealed)
        );
        assert_eq!(
            game.run(Action::RemoveFromSeason { board: "b", season, player: "hal" }),
            Err(Refusal::SeasonSealed)
        );
        assert_eq!(
            game.apply_season_action(SeasonAction::Reopen, season),
            Err(Refusal::SeasonState)
        );
        game.run(Action::RemovePlayer { board: None, player: "gus" }).unwrap();
        game.run(Action::plain_ban("hal")).unwrap();
        assert_eq!(
            game.apply_season_action(SeasonAction::Seal, season),
            Ok(Applied::SeasonChanged)
        );
        assert_eq!(game.rows(season), [(1, None, 9), (2, Some("hal"), 8), (3, Some("ida"), 7)]);
        assert_eq!(game.board().season(season).unwrap().seal(), seal);
        assert!(!game.state.to_snapshot().windows(3).any(|bytes| bytes == b"gus"));
    }
}

#[test]
fn weekly_season_ends_and_seals_in_local_time_zone() {
    for version in VERSIONS {
        let extra = RulesChange {
            utc_offset_minutes: Some(540),
            week_start: Some(WeekStart::Sunday),
            seal_after_seconds: Some(Some(3600)),
            ..calendar_season_rules(&[Window::Week])
        };
        let mut game = Game::new(version, extra);
        game.submit("ann", 1).unwrap();
        for (wait, seasons) in [
            (15 * HOUR - 1, "2026-W52*"),
            (1, "2026-W53* 2026-W52"),
            (HOUR - 1, "2026-W53* 2026-W52"),
            (1, "2026-W53* 2026-W52!"),
            (7 * 24 * HOUR, "2027-W01* 2026-W53! 2026-W52!"),
        ] {
            game.advance_clock(wait);
            assert_eq!(game.describe_seasons(), seasons);
        }
        assert_eq!(game.rows("previous"), [], "nobody raced last week");
    }
}

#[test]
fn season_end_time_is_not_inherited_by_next_season() {
    for version in VERSIONS {
        let until = |season, ms| RulesChange {
            season_until_ms: Some(Some(START + ms)),
            ..named_season_rules(season)
        };
        let mut game = Game::new(version, until("w1", HOUR));
        let invalid = Err(Refusal::InvalidRules);
        assert_eq!(game.set_rules(until("w1", 0)), invalid, "it is past");
        assert_eq!(game.set_rules(until("", HOUR)), invalid, "there is no season");
        game.advance_clock(2 * HOUR);
        assert_eq!((&*game.describe_seasons(), &game.board().rules().season), ("w1", &None));
        assert_eq!(game.board().season("w1").unwrap().until(), Some(Timestamp(START + HOUR)));
        assert_eq!(game.set_rules(until("w1", HOUR)), Err(Refusal::SeasonNotOpen));
        game.set_rules(until("w2", 3 * HOUR)).unwrap();
        game.set_rules(named_season_rules("w3")).unwrap();
        game.advance_clock(2 * HOUR);
        assert_eq!(game.describe_seasons(), "w3* w2 w1");
    }
}

#[test]
fn accidentally_ended_season_is_reported_and_can_reopen() {
    for version in VERSIONS {
        let mut game = Game::new(version, named_season_rules("w1"));
        game.submit("ann", 1).unwrap();
        game.set_rules(named_season_rules("w2")).unwrap();
        game.submit("bea", 2).unwrap();
        let accident = set_board(RulesChange { seasons_kept: Some(1), ..named_season_rules("") });
        let dropped = version.counts_dropped_rows().then(|| ("w1".into(), 1)).into_iter().collect();
        let effects =
            Some(Effects { ended: vec!["w2".into()], discarded: vec!["w1".into()], dropped });
        assert_eq!(game.send(&keyed(Some("k"), accident.clone())).effects, effects);
        assert_eq!(
            game.apply_season_action(SeasonAction::Reopen, "w2"),
            Ok(Applied::SeasonChanged)
        );
        let again = game.send(&keyed(Some("k"), accident.clone()));
        assert_eq!((again.replayed, again.effects), (true, effects));
        game.submit("cat", 3).unwrap();
        assert_eq!(game.rows("current"), [(1, Some("cat"), 3), (2, Some("bea"), 2)]);
    }
}

#[test]
fn v3_request_retried_in_later_version_is_deduplicated() {
    for version in VERSIONS {
        let mut game = Game::new(version, named_season_rules("w1"));
        let command = keyed(Some("k"), set_board(named_season_rules("w2")));
        game.apply(command.encode_old(Version::V3));
        assert!(game.send(&command).replayed);
    }
}

#[test]
fn empty_seasons_do_not_evict_populated_ones() {
    for version in VERSIONS {
        let mut game =
            Game::new(version, RulesChange { seasons_kept: Some(2), ..named_season_rules("a") });
        game.submit("ann", 1).unwrap();
        for season in ["b", "c", "d", "e"] {
            game.set_rules(named_season_rules(season)).unwrap();
        }
        assert_eq!(game.describe_seasons(), "e* d c a");
    }
}

#[test]
fn season_that_waits_for_its_seal_is_kept() {
    for version in VERSIONS {
        let mut game = Game::new(
            version,
            RulesChange {
                seasons_kept: Some(1),
                seal_after_seconds: Some(Some(3600)),
                ..named_season_rules("a")
            },
        );
        for season in ["b", "c"] {
            game.submit("ann", 1).unwrap();
            game.set_rules(named_season_rules(season)).unwrap();
        }
        game.advance_clock(HOUR);
        assert_eq!(game.describe_seasons(), "c* b! a!");
    }
}

#[test]
fn calendar_mistake_undone_reopens_season_with_all_scores() {
    for version in VERSIONS {
        let week = |day| RulesChange { week_start: Some(day), ..RulesChange::default() };
        let offset =
            |minutes| RulesChange { utc_offset_minutes: Some(minutes), ..RulesChange::default() };
        for (window, name, mistake, undo) in [
            (Window::Week, "2026-W52", week(WeekStart::Saturday), week(WeekStart::Monday)),
            (Window::Day, "2026-12-26", offset(840), offset(0)),
        ] {
            let operator = Some(Operator::Sum);
            let mut game = Game::new(
                version,
                RulesChange { operator, windows: Some(Windows::NONE.and(window)), ..undo.clone() },
            );
            game.advance_clock(15 * HOUR);
            game.submit("ann", 1).unwrap();
            game.submit("cheat", 9).unwrap();
            game.set_rules(mistake).unwrap();
            game.run(Action::plain_ban("cheat")).unwrap();
            game.submit("ann", 2).unwrap();
            game.submit("bea", 1).unwrap();
            game.set_rules(undo).unwrap();
            assert_eq!(game.describe_seasons(), format!("{name}*"));
            game.advance_clock(48 * HOUR);
            assert_eq!(game.rows(name), [(1, Some("ann"), 3), (2, Some("bea"), 1)]);
        }
    }
}

#[test]
fn season_named_previous_wins_over_the_alias() {
    for version in VERSIONS {
        let mut game = Game::new(version, named_season_rules("w1"));
        game.set_rules(named_season_rules("previous")).unwrap();
        assert!(game.board().season("previous").unwrap().is_open());
    }
}

#[test]
fn calendar_moved_back_reopens_no_sealed_season() {
    for version in VERSIONS {
        let mut game = Game::new(version, days(540));
        game.submit("ann", 1).unwrap();
        game.advance_clock(15 * HOUR);
        game.apply_season_action(SeasonAction::Seal, "2026-12-26").unwrap();
        for minutes in [0, 540] {
            game.set_rules(RulesChange { windows: None, ..days(minutes) }).unwrap();
            assert_eq!(game.describe_seasons(), "2026-12-27* 2026-12-26!");
        }
    }
}

#[test]
fn day_that_the_calendar_reopens_has_no_banned_player() {
    for version in VERSIONS {
        let mut game = Game::new(version, days(540));
        game.advance_clock(16 * HOUR);
        game.submit("cheat", 1).unwrap();
        game.set_rules(calendar_season_rules(&[])).unwrap();
        game.run(Action::plain_ban("cheat")).unwrap();
        game.set_rules(days(0)).unwrap();
        game.advance_clock(8 * HOUR);
        assert_eq!(
            (&*game.describe_seasons(), game.rows("day")),
            ("2026-12-27* 2026-12-26", vec![])
        );
    }
}

#[test]
fn legacy_commands_keep_legacy_snapshot_format() {
    let mut game = Game { state: Leaderboard::default(), index: 0, now: START };
    for season in ["w1", "w2", "w1"] {
        game.apply(Command::from(set_board(named_season_rules(season))).encode_old(Version::V2));
    }
    assert_eq!((&*game.describe_seasons(), game.state.to_snapshot()[0]), ("w1*", 2));
}

#[test]
fn banned_player_is_removed_and_rejected_until_unbanned() {
    for version in VERSIONS {
        let mut game = Game::new(version, named_season_rules("w1"));
        game.submit("cheat", 9).unwrap();
        game.set_rules(named_season_rules("w2")).unwrap();
        game.submit("cheat", 9).unwrap();
        game.submit("ann", 1).unwrap();
        let banned = game.run(Action::plain_ban("cheat"));
        assert_eq!(banned, Ok(Applied::Banned(1)));
        assert_eq!((game.board().all_time().len(), game.rows("w2").len()), (1, 1));
        assert_eq!(game.rows("w1"), [(1, Some("cheat"), 9)]);
        game.apply_season_action(SeasonAction::Reopen, "w1").unwrap();
        assert_eq!(game.rows("w1"), []);
        let score = submission("cheat", 9);
        assert_eq!(game.submit("cheat", 9), Err(Refusal::PlayerBanned));
        assert_eq!(
            game.run(Action::SetScore { board: "b", season: None, score, keeps_metadata: false }),
            Err(Refusal::PlayerBanned)
        );
        assert!(game.run(Action::RenamePlayer { player: "ann", to: "cheat" }).is_err());
        game.run(Action::Unban { player: "cheat" }).unwrap();
        assert_matches!(game.submit("cheat", 9), Ok(Applied::Improved(_)));
    }
}

#[test]
fn score_bounds_apply_per_submission_not_to_total() {
    for version in VERSIONS {
        let bounds = Bounds { min: Score::new(0).unwrap(), max: Score::new(1000).unwrap() };
        let sum = RulesChange { operator: Some(Operator::Sum), ..named_season_rules("w1") };
        let mut game = Game::new(version, RulesChange { submission_bounds: Some(bounds), ..sum });
        for score in [900, 1001, -1, 200] {
            assert_eq!(game.submit("ann", score).is_err(), !(0..=1000).contains(&score));
        }
        assert_eq!(game.rows("w1"), [(1, Some("ann"), 1100)]);
    }
}

/// Makes one of all kinds of changes.
fn apply_random_change(game: &mut Game, kind: u8, pick: u8) {
    let player = ["ann", "bea", "cat", "dan"][usize::from(pick % 4)];
    let seasons: Vec<String> = game.board().seasons().map(|it| it.name().to_owned()).collect();
    let season = seasons.get(usize::from(pick) % (seasons.len() + 1)).map_or("previous", |it| it);
    let (board, score) = ("b", submission(player, i64::from(pick % 3)));
    let extra = RulesChange {
        utc_offset_minutes: Some([0, 840, -720][usize::from(pick % 3)]),
        week_start: Some(WeekStart::ALL[usize::from(pick % 7)]),
        seal_after_seconds: Some([None, Some(0), Some(7200)][usize::from(pick / 3 % 3)]),
        ..RulesChange::default()
    };
    let until =
        RulesChange { season_until_ms: Some(Some(game.now + 5 * HOUR)), ..RulesChange::default() };
    let capacity = Some(std::num::NonZeroU64::new((pick % 3).into()));
    match kind {
        0 => _ = game.set_rules(named_season_rules(["", "a", "b", "c"][usize::from(pick % 4)])),
        1 => _ = game.set_rules(calendar_season_rules(&Window::ALL[..usize::from(pick % 4)])),
        2 => _ = game.set_rules(if pick < 200 { extra } else { until }),
        3 => _ = game.set_rules(RulesChange { capacity, ..RulesChange::default() }),
        4..7 => _ = game.apply_season_action(SeasonAction::ALL[usize::from(kind - 4)], season),
        7 => {
            let keeps_metadata = false;
            _ = game.run(Action::SetScore { board, season: Some(season), score, keeps_metadata });
        }
        8 => _ = game.run(Action::RemoveFromSeason { board, season, player }),
        9 => _ = game.run(Action::RemovePlayer { board: None, player }),
        10 => _ = game.run(Action::RenamePlayer { player, to: "eve" }),
        11 => _ = game.run(Action::plain_ban(player)),
        12 => _ = game.run(Action::Unban { player }),
        13 => {
            let now = Timestamp(game.now - u64::from(pick) * HOUR);
            game.run(Action::SetTime { now, back: true }).unwrap();
        }
        14 | 15 => game.advance_clock(u64::from(pick) * HOUR / 4),
        _ => _ = game.submit(player, i64::from(pick % 3)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn sealed_season_ranks_never_change(
        version in prop::sample::select(&VERSIONS),
        ranking in prop::sample::select(&RANKINGS[..]),
        changes in prop::collection::vec((0_u8..22, any::<u8>()), 0..60),
    ) {
        let rules = RulesChange { ranking: Some(ranking), seasons_kept: Some(400), ..calendar_season_rules(&Window::ALL) };
        let mut game = Game::new(version, rules);
        let mut sealed: Vec<(String, Seal, Vec<_>)> = Vec::new();
        for (kind, pick) in changes {
            apply_random_change(&mut game, kind, pick);
            let now: Vec<_> = game.board().seasons().filter_map(|season| {
                let rows = season.scores().rows_at(0).map(|row| (row.rank, row.place)).collect();
                Some((season.name().to_owned(), season.seal().filter(|_| !season.is_open())?, rows))
            }).collect();
            prop_assert!(sealed.iter().all(|it| now.contains(it)), "{sealed:?} became {now:?}");
            sealed = now;
            for season in game.board().seasons().filter(|season| season.is_open()) {
                prop_assert!(season.scores().rows_at(0).all(|row| !game.state.bans.contains(row.player)));
            }
            let scores = game.board().all_time();
            for rank in 0..6 {
                let before = scores.rows_at(0).filter(|row| row.rank < rank).count();
                prop_assert_eq!(scores.count_before_rank(rank), before as u64);
            }
        }
    }

    #[test]
    fn arbitrary_v5_command_bytes_never_panic(
        kind in prop::sample::select(&[3_u8, 13, 14, 15, 16, 17][..]),
        rest in prop::collection::vec(prop_oneof![0_u8..3, Just(b'b'), any::<u8>()], 0..30),
    ) {
        let mut game = Game::new(Version::V5, named_season_rules("b"));
        let command = Bytes::from([&[5, kind, 0, 0, 0], &rest[..]].concat());
        let reply = game.apply(command.clone());
        prop_assert!(Response::decode(&reply, &command, &Action::RollOver).is_ok());
    }
}
