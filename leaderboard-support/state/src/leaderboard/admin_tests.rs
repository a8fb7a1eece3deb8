//! Tests of extra rules, the end of seasons, and bans.

use proptest::prelude::*;
use raft_state_machine::{LogPosition, Term};

use super::*;
use crate::board::{Board, Effects, Seal, SeasonAction, Submission};
use crate::calendar::{WeekStart, Window};
use crate::extra_rules::ExtraRulesChange;
use crate::idempotency::IdempotencyKey;
use crate::log::admin::{AdminChange, AdminCommand, AdminReply};
use crate::log::change::{Change, Presence};
use crate::log::condition::Condition;
use crate::reply::{Outcome, Refusal, Replies};
use crate::rules::{Bounds, RANKINGS, RulesChange, SeasonName, Windows};
use crate::types::{BoardId, Score};

const HOUR: u64 = 3_600_000;
/// A Saturday, 0:00 UTC.
const START: u64 = 1_798_243_200_000;
const OVER: Outcome = Outcome::Refused(Refusal::SeasonOver);

/// A state with the board `b`, and a twin that is restored from its snapshot before each entry.
struct Game {
    state: Leaderboard,
    index: u64,
    now: u64,
}

impl Game {
    fn new(rules: RulesChange, extra: ExtraRulesChange) -> Self {
        let mut game = Self { state: Leaderboard::default(), index: 0, now: START };
        assert_eq!(game.set_rules(rules, extra).replies.single(), Some(Outcome::BoardCreated));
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

    fn apply_admin(&mut self, change: &AdminChange<'_>, key: Option<&str>) -> AdminReply {
        let key = key.map(|key| IdempotencyKey::new(key).unwrap());
        let command = change.encode(key.as_ref(), &Condition::Always, None);
        assert_eq!(AdminCommand::decode(&command).unwrap().change, *change);
        AdminReply::decode(&self.apply(command)).unwrap()
    }

    fn set_rules(&mut self, rules: RulesChange, extra: ExtraRulesChange) -> AdminReply {
        self.apply_admin(&set_board_change(rules, extra), None)
    }

    fn apply_season_action(&mut self, action: SeasonAction, season: &str) -> Outcome {
        self.apply_admin(&AdminChange::Season { board: "b", season, action }, None)
            .replies
            .single()
            .unwrap()
    }

    fn apply_change(&mut self, change: &Change<'_>) -> Outcome {
        let replies =
            Replies::decode(&self.apply(change.encode_v2(None, &Condition::Always))).unwrap();
        replies.single().unwrap_or_else(|| replies.per_score()[0])
    }

    fn submit(&mut self, player: &str, score: i64) -> Outcome {
        self.apply_change(&Change::Submit {
            board: "b",
            season: None,
            scores: vec![submission(player, score)],
        })
    }

    /// Lets time pass, and proposes what a leader would.
    fn advance_clock(&mut self, ms: u64) {
        self.now += ms;
        if let Some(due) = self.state.due(Timestamp(self.now)) {
            self.apply_change(&due);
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

fn set_board_change(rules: RulesChange, extra: ExtraRulesChange) -> AdminChange<'static> {
    AdminChange::SetBoard { board: "b", presence: Presence::Either, rules, extra, replaces: false }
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

fn unchanged_extra_rules() -> ExtraRulesChange {
    ExtraRulesChange::default()
}

#[test]
fn sealed_season_is_immutable_except_for_player_erasure() {
    let mut game = Game::new(named_season_rules("w1"), unchanged_extra_rules());
    for (player, score) in [("gus", 9), ("hal", 8), ("ida", 7)] {
        game.submit(player, score);
    }
    assert_eq!(game.apply_season_action(SeasonAction::Seal, "w1"), OVER, "it is open");
    game.set_rules(named_season_rules("w2"), unchanged_extra_rules());
    assert!(game.apply_season_action(SeasonAction::Seal, "previous").is_refusal(), "no alias");
    assert_eq!(game.apply_season_action(SeasonAction::Seal, "w1"), Outcome::BoardChanged);
    let (seal, season) = (game.board().season("w1").unwrap().seal(), "w1");
    assert_eq!(seal.unwrap().index, LogIndex(game.index));
    let score = submission("new", 99);
    assert_eq!(
        game.apply_change(&Change::SetScore { board: "b", season: Some(season), score }),
        OVER
    );
    assert_eq!(
        game.apply_change(&Change::RemoveFromSeason { board: "b", season, player: "hal" }),
        OVER
    );
    assert_eq!(game.apply_season_action(SeasonAction::Reopen, season), OVER);
    game.apply_change(&Change::RemovePlayer { board: None, player: "gus" });
    game.apply_admin(&AdminChange::Ban { player: "hal" }, None);
    assert_eq!(game.apply_season_action(SeasonAction::Seal, season), Outcome::BoardChanged);
    assert_eq!(game.rows(season), [(1, None, 9), (2, Some("hal"), 8), (3, Some("ida"), 7)]);
    assert_eq!(game.board().season(season).unwrap().seal(), seal);
    assert!(!game.state.to_snapshot().windows(3).any(|bytes| bytes == b"gus"));
}

#[test]
fn weekly_season_ends_and_seals_in_local_time_zone() {
    let extra = ExtraRulesChange {
        utc_offset_minutes: Some(540),
        week_start: Some(WeekStart::Sunday),
        seal_after_seconds: Some(Some(3600)),
        ..unchanged_extra_rules()
    };
    let mut game = Game::new(calendar_season_rules(&[Window::Week]), extra);
    game.submit("ann", 1);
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

#[test]
fn season_end_time_is_not_inherited_by_next_season() {
    let until = |ms| ExtraRulesChange {
        season_until_ms: Some(Some(START + ms)),
        ..unchanged_extra_rules()
    };
    let mut game = Game::new(named_season_rules("w1"), until(HOUR));
    let invalid = Some(Outcome::Refused(Refusal::InvalidRules));
    assert_eq!(
        game.set_rules(named_season_rules("w1"), until(0)).replies.single(),
        invalid,
        "it is past"
    );
    assert_eq!(
        game.set_rules(named_season_rules(""), until(HOUR)).replies.single(),
        invalid,
        "there is no season"
    );
    game.advance_clock(2 * HOUR);
    assert_eq!((&*game.describe_seasons(), &game.board().rules().season), ("w1", &None));
    assert_eq!(game.board().season("w1").unwrap().until(), Some(Timestamp(START + HOUR)));
    assert_eq!(game.set_rules(named_season_rules("w1"), until(HOUR)).replies.single(), Some(OVER));
    game.set_rules(named_season_rules("w2"), until(3 * HOUR));
    game.set_rules(named_season_rules("w3"), unchanged_extra_rules());
    game.advance_clock(2 * HOUR);
    assert_eq!(game.describe_seasons(), "w3* w2 w1");
}

#[test]
fn accidentally_ended_season_is_reported_and_can_reopen() {
    let mut game = Game::new(named_season_rules("w1"), unchanged_extra_rules());
    game.submit("ann", 1);
    game.set_rules(named_season_rules("w2"), unchanged_extra_rules());
    game.submit("bea", 2);
    let accident = set_board_change(
        RulesChange { seasons_kept: Some(1), ..named_season_rules("") },
        unchanged_extra_rules(),
    );
    let effects = Some(Effects { ended: vec!["w2".into()], discarded: vec!["w1".into()] });
    assert_eq!(game.apply_admin(&accident, Some("k")).effects, effects);
    assert_eq!(game.apply_season_action(SeasonAction::Reopen, "w2"), Outcome::BoardChanged);
    let again = game.apply_admin(&accident, Some("k"));
    assert_eq!((again.replies.replayed, again.effects), (true, effects));
    game.submit("cat", 3);
    assert_eq!(game.rows("current"), [(1, Some("cat"), 3), (2, Some("bea"), 2)]);
}

#[test]
fn v3_request_retried_as_v5_is_deduplicated() {
    let mut game = Game::new(named_season_rules("w1"), unchanged_extra_rules());
    let change = Change::SetBoard {
        board: "b",
        presence: Presence::Either,
        rules: named_season_rules("w2"),
    };
    game.apply(change.encode_v3(IdempotencyKey::new("k").ok().as_ref(), &Condition::Always, None));
    assert!(
        game.apply_admin(
            &set_board_change(named_season_rules("w2"), unchanged_extra_rules()),
            Some("k")
        )
        .replies
        .replayed
    );
}

#[test]
fn empty_seasons_do_not_evict_populated_ones() {
    let mut game = Game::new(
        RulesChange { seasons_kept: Some(2), ..named_season_rules("a") },
        unchanged_extra_rules(),
    );
    game.submit("ann", 1);
    for season in ["b", "c", "d", "e"] {
        game.set_rules(named_season_rules(season), unchanged_extra_rules());
    }
    assert_eq!(game.describe_seasons(), "e* d c a");
}

#[test]
fn season_that_waits_for_its_seal_is_kept() {
    let extra =
        ExtraRulesChange { seal_after_seconds: Some(Some(3600)), ..unchanged_extra_rules() };
    let mut game =
        Game::new(RulesChange { seasons_kept: Some(1), ..named_season_rules("a") }, extra);
    for season in ["b", "c"] {
        game.submit("ann", 1);
        game.set_rules(named_season_rules(season), unchanged_extra_rules());
    }
    game.advance_clock(HOUR);
    assert_eq!(game.describe_seasons(), "c* b! a!");
}

#[test]
fn calendar_mistake_undone_reopens_season_with_all_scores() {
    let week = |day| ExtraRulesChange { week_start: Some(day), ..unchanged_extra_rules() };
    let offset =
        |minutes| ExtraRulesChange { utc_offset_minutes: Some(minutes), ..unchanged_extra_rules() };
    for (window, name, mistake, undo) in [
        (Window::Week, "2026-W52", week(WeekStart::Saturday), week(WeekStart::Monday)),
        (Window::Day, "2026-12-26", offset(840), offset(0)),
    ] {
        let operator = Some(crate::rules::Operator::Sum);
        let mut game =
            Game::new(RulesChange { operator, ..calendar_season_rules(&[window]) }, undo);
        game.advance_clock(15 * HOUR);
        game.submit("ann", 1);
        game.submit("cheat", 9);
        game.set_rules(RulesChange::default(), mistake);
        game.apply_admin(&AdminChange::Ban { player: "cheat" }, None);
        game.submit("ann", 2);
        game.submit("bea", 1);
        game.set_rules(RulesChange::default(), undo);
        assert_eq!(game.describe_seasons(), format!("{name}*"));
        game.advance_clock(48 * HOUR);
        assert_eq!(game.rows(name), [(1, Some("ann"), 3), (2, Some("bea"), 1)]);
    }
}

#[test]
fn season_named_previous_wins_over_the_alias() {
    let mut game = Game::new(named_season_rules("w1"), unchanged_extra_rules());
    game.set_rules(named_season_rules("previous"), unchanged_extra_rules());
    assert!(game.board().season("previous").unwrap().is_open());
}

#[test]
fn calendar_moved_back_reopens_no_sealed_season() {
    let offset =
        |minutes| ExtraRulesChange { utc_offset_minutes: Some(minutes), ..unchanged_extra_rules() };
    let mut game = Game::new(calendar_season_rules(&[Window::Day]), offset(540));
    game.submit("ann", 1);
    game.advance_clock(15 * HOUR);
    game.apply_season_action(SeasonAction::Seal, "2026-12-26");
    for minutes in [0, 540] {
        game.set_rules(RulesChange::default(), offset(minutes));
        assert_eq!(game.describe_seasons(), "2026-12-27* 2026-12-26!");
    }
}

#[test]
fn day_that_the_calendar_reopens_has_no_banned_player() {
    let offset =
        |minutes| ExtraRulesChange { utc_offset_minutes: Some(minutes), ..unchanged_extra_rules() };
    let mut game = Game::new(calendar_season_rules(&[Window::Day]), offset(540));
    game.advance_clock(16 * HOUR);
    game.submit("cheat", 1);
    game.set_rules(calendar_season_rules(&[]), unchanged_extra_rules());
    game.apply_admin(&AdminChange::Ban { player: "cheat" }, None);
    game.set_rules(calendar_season_rules(&[Window::Day]), offset(0));
    game.advance_clock(8 * HOUR);
    assert_eq!((&*game.describe_seasons(), game.rows("day")), ("2026-12-27* 2026-12-26", vec![]));
}

#[test]
fn legacy_commands_keep_legacy_snapshot_format() {
    let mut game = Game { state: Leaderboard::default(), index: 0, now: START };
    for season in ["w1", "w2", "w1"] {
        game.apply_change(&Change::SetBoard {
            board: "b",
            presence: Presence::Either,
            rules: named_season_rules(season),
        });
    }
    assert_eq!((&*game.describe_seasons(), game.state.to_snapshot()[0]), ("w1*", 2));
}

#[test]
fn banned_player_is_removed_and_rejected_until_unbanned() {
    let mut game = Game::new(named_season_rules("w1"), unchanged_extra_rules());
    game.submit("cheat", 9);
    game.set_rules(named_season_rules("w2"), unchanged_extra_rules());
    game.submit("cheat", 9);
    game.submit("ann", 1);
    let banned = game.apply_admin(&AdminChange::Ban { player: "cheat" }, None).replies.single();
    assert_eq!(banned, Some(Outcome::PlayerRemoved { boards: 1 }));
    assert_eq!((game.board().all_time().len(), game.rows("w2").len()), (1, 1));
    assert_eq!(game.rows("w1"), [(1, Some("cheat"), 9)]);
    game.apply_season_action(SeasonAction::Reopen, "w1");
    assert_eq!(game.rows("w1"), []);
    let score = submission("cheat", 9);
    assert_eq!(game.submit("cheat", 9), Outcome::Refused(Refusal::UnknownPlayer));
    assert_eq!(
        game.apply_change(&Change::SetScore { board: "b", season: None, score }),
        Outcome::Refused(Refusal::UnknownPlayer)
    );
    assert!(game.apply_change(&Change::RenamePlayer { player: "ann", to: "cheat" }).is_refusal());
    game.apply_admin(&AdminChange::Unban { player: "cheat" }, None);
    assert!(matches!(game.submit("cheat", 9), Outcome::Added(_)));
}

#[test]
fn score_bounds_apply_per_submission_not_to_total() {
    let bounds = Bounds { min: Score::new(0).unwrap(), max: Score::new(1000).unwrap() };
    let sum =
        RulesChange { operator: Some(crate::rules::Operator::Sum), ..named_season_rules("w1") };
    let mut game = Game::new(
        sum,
        ExtraRulesChange { submission_bounds: Some(bounds), ..unchanged_extra_rules() },
    );
    for score in [900, 1001, -1, 200] {
        assert_eq!(game.submit("ann", score).is_refusal(), !(0..=1000).contains(&score));
    }
    assert_eq!(game.rows("w1"), [(1, Some("ann"), 1100)]);
}

/// Makes one of all kinds of changes.
fn apply_random_change(game: &mut Game, kind: u8, pick: u8) {
    let player = ["ann", "bea", "cat", "dan"][usize::from(pick % 4)];
    let seasons: Vec<String> = game.board().seasons().map(|it| it.name().to_owned()).collect();
    let season = seasons.get(usize::from(pick) % (seasons.len() + 1)).map_or("previous", |it| it);
    let (board, score) = ("b", submission(player, i64::from(pick % 3)));
    let extra = ExtraRulesChange {
        utc_offset_minutes: Some([0, 840, -720][usize::from(pick % 3)]),
        week_start: Some(WeekStart::ALL[usize::from(pick % 7)]),
        seal_after_seconds: Some([None, Some(0), Some(7200)][usize::from(pick / 3 % 3)]),
        ..unchanged_extra_rules()
    };
    let until = ExtraRulesChange {
        season_until_ms: Some(Some(game.now + 5 * HOUR)),
        ..unchanged_extra_rules()
    };
    let capacity = Some(std::num::NonZeroU64::new((pick % 3).into()));
    match kind {
        0 => drop(game.set_rules(
            named_season_rules(["", "a", "b", "c"][usize::from(pick % 4)]),
            unchanged_extra_rules(),
        )),
        1 => drop(game.set_rules(
            calendar_season_rules(&Window::ALL[..usize::from(pick % 4)]),
            unchanged_extra_rules(),
        )),
        2 => drop(game.set_rules(RulesChange::default(), if pick < 200 { extra } else { until })),
        3 => drop(game.set_rules(
            RulesChange { capacity, ..RulesChange::default() },
            unchanged_extra_rules(),
        )),
        4..7 => drop(game.apply_season_action(SeasonAction::ALL[usize::from(kind - 4)], season)),
        7 => drop(game.apply_change(&Change::SetScore { board, season: Some(season), score })),
        8 => drop(game.apply_change(&Change::RemoveFromSeason { board, season, player })),
        9 => drop(game.apply_change(&Change::RemovePlayer { board: None, player })),
        10 => drop(game.apply_change(&Change::RenamePlayer { player, to: "eve" })),
        11 => drop(game.apply_admin(&AdminChange::Ban { player }, None)),
        12 => drop(game.apply_admin(&AdminChange::Unban { player }, None)),
        13 => {
            let now = Timestamp(game.now - u64::from(pick) * HOUR);
            game.apply_change(&Change::SetTime { now, back: true });
        }
        14 | 15 => game.advance_clock(u64::from(pick) * HOUR / 4),
        _ => drop(game.submit(player, i64::from(pick % 3))),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn sealed_season_ranks_never_change(
        ranking in prop::sample::select(&RANKINGS[..]),
        changes in prop::collection::vec((0_u8..22, any::<u8>()), 0..60),
    ) {
        let rules = RulesChange { ranking: Some(ranking), seasons_kept: Some(400), ..calendar_season_rules(&Window::ALL) };
        let mut game = Game::new(rules, unchanged_extra_rules());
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
        let mut game = Game::new(named_season_rules("b"), unchanged_extra_rules());
        let reply = game.apply([&[5, kind, 0, 0, 0], &rest[..]].concat().into());
        prop_assert!(AdminReply::decode(&reply).is_ok());
    }
}
