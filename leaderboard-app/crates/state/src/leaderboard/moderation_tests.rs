use std::num::NonZeroU64;

use proptest::prelude::*;
use raft_state_machine::{LogIndex, Timestamp};

use super::Leaderboard;
use super::test_cluster::*;
use crate::bans::Ban;
use crate::board::{Board, Season, SeasonAction, Submission};
use crate::log::command::{ALL_TIME_ONLY, Action, Command, Presence, RestoreStep};
use crate::log::condition::Condition;
use crate::outcome::{Applied, Refusal};
use crate::ranking::standings::Scores;
use crate::rules::{Operator, RulesChange, SeasonName};
use crate::types::{Player, Score};
use crate::version::Version;
use crate::zone::Zone;

const HOUR: u64 = 3_600_000;

impl Cluster {
    fn board(&self) -> Board<'_> {
        self.state.board(&id("b")).unwrap()
    }

    fn scores(&self, season: &str) -> Scores<'_> {
        if season == "all" {
            self.board().all_time()
        } else {
            self.board().season(season).unwrap().scores()
        }
    }

    fn top(&self, season: &str) -> Vec<&str> {
        self.scores(season).rows_at(0).map(|row| row.player).collect()
    }
}

fn hide(player: &str) -> Action<'_> {
    Action::HidePlayer { player, reason: "too fast" }
}

fn name<'a>(player: &'a str, name: &'a str) -> Action<'a> {
    Action::SetDisplayName { player, name: Some(name), locks: false }
}

fn patch(change: impl FnOnce(&mut RulesChange)) -> Action<'static> {
    let mut rules = RulesChange::default();
    change(&mut rules);
    Action::SetBoard { board: "b", presence: Presence::Present, rules }
}

fn correct<'a>(season: &'a str, player: &'a str) -> Action<'a> {
    let score = Submission { player, score: Score::new(1).unwrap(), metadata: None };
    Action::SetScore { board: "b", season: Some(season), score, keeps_metadata: false }
}

#[test]
fn player_is_known_by_any_one_fact() {
    let mut cluster = Cluster::new();
    let is_known =
        |cluster: &Cluster, player| cluster.state.has_player(&Player::new(player).unwrap());
    assert!(is_known(&cluster, "ann") && !is_known(&cluster, "dan"));
    cluster.apply(Action::plain_ban("dan")).unwrap();
    cluster.apply(name("eve", "Eve")).unwrap();
    assert!(is_known(&cluster, "dan") && is_known(&cluster, "eve"));
    assert_eq!(cluster.state.display_name("eve"), Some("Eve"));

    cluster.apply(hide("eve")).unwrap();
    cluster.apply(Action::SetDisplayName { player: "eve", name: None, locks: false }).unwrap();
    assert!(is_known(&cluster, "eve"));
    assert_eq!(&*cluster.state.hiding_of("eve").unwrap().reason, "too fast");
    assert_eq!(Vec::from_iter(cluster.state.hidden_after("ann").map(|it| it.0)), ["eve"]);
    let erase = Action::RemovePlayer { board: None, player: "eve" };
    assert_eq!(cluster.apply(erase), Ok(Applied::PlayerRemoved(0)));
    assert_eq!(cluster.apply(Action::UnhidePlayer { player: "eve" }), Err(Refusal::NotHidden));
}

#[test]
fn display_name_follows_only_a_rename_that_has_happened() {
    let mut cluster = Cluster::new();
    cluster.apply(name("ann", "Ann")).unwrap();
    let mut rename = |to| {
        let _ = cluster.apply(Action::RenamePlayer { player: "ann", to });
        ["ann", "bea", "dan"].map(|it| cluster.state.display_name(it).is_some())
    };
    assert_eq!(rename("ann"), [true, false, false]);
    assert_eq!(rename("bea"), [true, false, false]);
    assert_eq!(rename("dan"), [false, false, true]);
}

#[test]
fn refused_score_claims_no_name() {
    let mut cluster = Cluster::new();
    let mut command = Command::from(submit("ann", 1, Some("spring")));
    command.claimed_name = Some("Ann");
    cluster.apply(command).unwrap_err();
    assert_eq!(cluster.state.display_name("ann"), None);
}

#[test]
fn ban_has_its_time_unless_that_is_zero() {
    let mut cluster = Cluster::new();
    cluster.apply(Action::plain_ban("ann")).unwrap();
    assert_eq!(cluster.state.ban_of("ann").unwrap().time, Some(Timestamp(cluster.now)));
    cluster.apply(Action::SetTime { now: Timestamp(0), back: true }).unwrap();
    cluster.now -= 1000;
    cluster.apply(Action::plain_ban("bea")).unwrap();
    assert_eq!(cluster.state.ban_of("bea").unwrap().time, None);
}

#[test]
fn unhiding_scores_lifts_only_a_ban_that_does_not_keep_them() {
    let hide = |player| Action::HideScores { board: "b", season: None, player, reason: "why" };
    let unhide = |player| Action::UnhideScores { board: "b", season: None, player };
    let mut cluster = Cluster::new();
    assert_eq!(cluster.apply(hide("dan")), Err(Refusal::UnknownPlayer));
    cluster.apply(patch(|it| it.seal_after_seconds = Some(Some(3600)))).unwrap();
    cluster.apply(patch(|it| it.season = Some(SeasonName::new("autumn").ok()))).unwrap();
    cluster.apply(Action::plain_ban("ann")).unwrap();
    cluster.apply(Action::Ban { player: "bea", reason: None, keeps_scores: true }).unwrap();
    assert_eq!(cluster.top("summer"), ["cat"]);
    assert_eq!(cluster.apply(unhide("ann")), Ok(Applied::HidingChanged(1)));
    assert_eq!(cluster.apply(unhide("bea")), Err(Refusal::NotHidden));
    assert_eq!(cluster.top("summer"), ["cat", "ann"]);
}

#[test]
fn conditional_correction_by_alias_fails_from_the_end_of_its_season() {
    let correct_at = |now: u64, by_alias: bool| {
        let mut cluster = Cluster::new();
        let day = cluster.board().season("day").unwrap().name().to_owned();
        let mut command = Command::from(correct(if by_alias { "day" } else { &day }, "ann"));
        command.condition = Condition::OneOf(vec![cluster.scores("day").score_digest("ann")]);
        cluster.now = now - 1000;
        cluster.apply(command).err()
    };
    assert_eq!(correct_at(24 * HOUR - 1, true), None);
    assert_eq!(correct_at(24 * HOUR, true), Some(Refusal::ConditionFailed));
    assert_eq!(correct_at(24 * HOUR, false), None);
}

#[test]
fn cluster_at_an_older_version_refuses_what_its_snapshots_cannot_hold() {
    let mut cluster = Cluster { state: Leaderboard::default(), index: 0, now: 0 };
    assert_eq!(cluster.apply(name("ann", "Ann")), Err(Refusal::Unreadable));
    assert_eq!(
        cluster.step("b", RestoreStep::Cancel { id: LogIndex(1) }),
        Err(Refusal::RestoreEnded)
    );
}

#[test]
fn hidden_player_leaves_unsealed_seasons_and_is_not_sealed() {
    let mut cluster = Cluster::new();
    cluster.apply(set_season("autumn")).unwrap();
    assert_eq!(cluster.apply(hide("nobody")), Err(Refusal::UnknownPlayer));
    assert_eq!(cluster.apply(hide("ann")), Ok(Applied::HidingChanged(1)));
    cluster.apply(submit("ann", 7, None)).unwrap();
    assert_eq!(["spring", "summer", "autumn", "all"].map(|it| cluster.top(it).len()), [3, 2, 0, 2]);
    cluster.apply(change_season("summer", SeasonAction::Seal)).unwrap();
    cluster.apply(Action::UnhidePlayer { player: "ann" }).unwrap();
    assert_eq!(
        ["summer", "autumn", "all"].map(|it| cluster.top(it).join(" ")),
        ["cat bea", "ann", "ann cat bea"]
    );
    let seal = cluster.board().season("summer").unwrap().seal().unwrap();
    assert_eq!(seal.digest, cluster.scores("summer").digest());
}

#[test]
fn hidden_score_stays_hidden_when_its_player_is_unhidden() {
    let mut cluster = Cluster::new();
    let hide_in = |season| Action::HideScores {
        board: "b",
        season: Some(season),
        player: "ann",
        reason: "x",
    };
    assert_eq!(cluster.apply(hide_in("spring")), Err(Refusal::SeasonSealed));
    for action in [hide_in("summer"), hide("ann"), Action::UnhidePlayer { player: "ann" }] {
        cluster.apply(action).unwrap();
    }
    assert_eq!(["summer", "all"].map(|it| cluster.top(it).join(" ")), ["cat bea", "cat ann bea"]);
}

#[test]
fn board_with_only_hidden_rows_is_not_empty() {
    let mut cluster = Cluster::new();
    cluster.apply(patch(|it| it.seasons_kept = Some(0))).unwrap();
    for player in ["ann", "bea", "cat"] {
        cluster.apply(hide(player)).unwrap();
    }
    assert_eq!(
        cluster.apply(patch(|it| it.operator = Some(Operator::Max))),
        Err(Refusal::BoardNotEmpty)
    );
}

#[test]
fn unhiding_beyond_capacity_evicts_only_from_open_rankings() {
    let mut cluster = Cluster::new();
    let capacity = patch(|it| it.capacity = Some(NonZeroU64::new(3)));
    let end = change_season("summer", SeasonAction::End);
    for action in [
        capacity,
        hide("ann"),
        submit("dan", 2, None),
        end,
        Action::UnhidePlayer { player: "ann" },
        correct("summer", "cat"),
    ] {
        cluster.apply(action).unwrap();
    }
    assert_eq!(
        ["summer", "all"].map(|it| cluster.top(it).join(" ")),
        ["ann bea dan cat", "cat ann bea"]
    );
}

#[test]
fn ban_hides_winner_only_where_the_seal_is_automatic() {
    let mut cluster = Cluster::new();
    cluster.apply(set_season("autumn")).unwrap();
    cluster.apply(Action::plain_ban("bea")).unwrap();
    assert_eq!(cluster.state.banned_winners(cluster.scores("summer")), ["bea"]);
    cluster.apply(patch(|it| it.seal_after_seconds = Some(Some(60)))).unwrap();
    for action in
        [Action::plain_ban("cat"), Action::plain_ban("ann"), Action::Unban { player: "ann" }]
    {
        cluster.apply(action).unwrap();
    }
    cluster.now += HOUR;
    cluster.apply(Action::Unban { player: "cat" }).unwrap(); // Too late.
    assert_eq!(cluster.top("summer"), ["ann", "bea"]);
}

#[test]
fn erasure_leaves_no_display_name_reason_or_hidden_row() {
    let mut cluster = Cluster::new();
    let seal = change_season("summer", SeasonAction::Seal);
    for action in
        [name("ann", "Secret"), name("eve", "Secret"), hide("ann"), set_season("autumn"), seal]
    {
        cluster.apply(action).unwrap();
    }
    for (player, boards) in [("ann", 1), ("eve", 0)] {
        assert_eq!(
            cluster.apply(Action::RemovePlayer { board: None, player }),
            Ok(Applied::PlayerRemoved(boards))
        );
    }
    let snapshot = String::from_utf8_lossy(&cluster.state.to_snapshot()).into_owned();
    assert!(["Secret", "too fast", "ann", "eve"].iter().all(|it| !snapshot.contains(it)));
}

#[test]
fn claim_replaces_claims_but_no_name_that_was_set() {
    let mut cluster = Cluster::new();
    let claim = |key, name| Command {
        key: Some(key),
        claimed_name: Some(name),
        ..submit("ann", 1, None).into()
    };
    for (command, shown) in [
        (claim("1", "Ann"), "Ann"),
        (claim("1", "Retry"), "Ann"),
        (claim("2", "Rude"), "Rude"),
        (name("ann", "Kind").into(), "Kind"),
        (claim("3", "Rude"), "Kind"),
    ] {
        cluster.apply(command).unwrap();
        assert_eq!(cluster.scores("spring").any_row_of("ann").unwrap().display_name, Some(shown));
    }
}

#[test]
fn search_finds_id_then_equal_then_longer_names_in_any_case() {
    let mut cluster = Cluster::new();
    for (player, text) in [
        ("bea", "Annika"),
        ("cat", "ANN"),
        ("dan", "Große Unbekannte 1"),
        ("eve", "Große Unbekannte 12"),
    ] {
        cluster.apply(name(player, text)).unwrap();
    }
    cluster.apply(Action::RollOver).unwrap(); // Collects unused names.
    cluster.apply(hide("cat")).unwrap();
    assert_eq!(cluster.state.find_players("ann").players, ["ann", "cat", "bea"]);
    assert_eq!(cluster.scores("all").find_players("ann").players, ["ann", "bea"]);
    assert_eq!(cluster.state.find_players("GROSSE unbekannte 1").players, ["dan", "eve"]);
    assert_eq!(cluster.state.find_players("große unbekannte 12").players, ["eve"]);
}

#[test]
fn conditional_correction_fails_only_if_its_own_score_has_changed() {
    for (player, is_applied) in [("bea", true), ("ann", false)] {
        let mut cluster = Cluster::new();
        let condition = Condition::OneOf(vec![cluster.scores("summer").score_digest("ann")]);
        for action in [submit(player, 1, None), submit(player, -1, None), name("ann", "Ann")] {
            cluster.apply(action).unwrap();
        }
        assert_eq!(
            cluster.apply(Command { condition, ..correct("summer", "ann").into() }).is_ok(),
            is_applied
        );
    }
}

#[test]
fn row_has_the_time_at_which_its_score_was_reached() {
    let mut cluster = Cluster::new();
    cluster.now += 999;
    cluster.apply(submit("dan", Score::MIN.get(), None)).unwrap();
    let reached = Some(Timestamp(cluster.now));
    cluster.apply(submit("dan", 0, None)).unwrap();
    cluster.apply(submit("eve", Score::MAX.get(), Some(ALL_TIME_ONLY))).unwrap();
    let rows = ["dan", "eve"].map(|it| {
        cluster.scores("all").any_row_of(it).map(|it| (it.place.score, it.time)).unwrap()
    });
    assert_eq!(rows, [(Score::MIN, reached), (Score::MAX, None)]);
}

#[test]
fn renewed_zone_moves_scores_back_with_times_and_hidings_and_discards_nothing() {
    let zone = |minutes| Zone::new("Somewhere", &[(Timestamp(0), minutes)]).unwrap();
    let set = |minutes| Command {
        key: Some("k"),
        ..patch(|it| it.zone = Some(Some(zone(minutes)))).into()
    };
    for back in [Action::RenewZone { zone: zone(0) }, patch(|it| it.utc_offset_minutes = Some(0))] {
        let mut cluster = Cluster::new();
        cluster.apply(set(60)).unwrap();
        cluster.apply(set(-60)).expect("a retry at a node with other zone data");
        assert_eq!(cluster.board().season("day").unwrap().name(), "1970-01-02");
        cluster.apply(submit("dan", 99, None)).unwrap();
        cluster.apply(hide("dan")).unwrap();
        let dan = |cluster: &Cluster| {
            cluster.scores("day").any_row_of("dan").map(|it| (it.time, it.hidden_by))
        };
        let before = dan(&cluster);
        cluster.apply(back).unwrap();
        assert_eq!((dan(&cluster), cluster.top("day")), (before, vec!["cat", "ann", "bea"]));
        assert_eq!(cluster.state.boards.get("b").unwrap().effects.1.discarded, []);
    }
}

#[test]
fn restore_to_before_a_hiding_keeps_the_score_hidden() {
    let mut cluster = Cluster::new();
    let parts = cluster.parts("b");
    cluster
        .step(
            "b",
            RestoreStep::Begin {
                replaces: true,
                merges: false,
                forces: false,
                reserved_bytes: Some(1 << 20),
            },
        )
        .unwrap();
    let id = LogIndex(cluster.index);
    for (number, bytes) in (0..).zip(&parts) {
        cluster.step("b", RestoreStep::Part { id, number, bytes }).unwrap();
    }
    let hide_in = |season| Action::HideScores {
        board: "b",
        season: Some(season),
        player: "cat",
        reason: "x",
    };
    for action in
        [set_season("autumn"), submit("cat", 1, None), hide_in("summer"), hide_in("autumn")]
    {
        cluster.apply(action).unwrap();
    }
    let hidden_by = cluster.scores("summer").any_row_of("cat").unwrap().hidden_by;
    cluster.step("b", RestoreStep::Finish { id, parts: parts.len() as u64, undo: None }).unwrap();
    assert_eq!(cluster.scores("summer").any_row_of("cat").unwrap().hidden_by, hidden_by);
}

#[test]
fn restore_into_another_cluster_unhides_nobody() {
    let (mut source, mut target) = (Cluster::new(), Cluster::new());
    source.apply(hide("cat")).unwrap();
    for outcome in [Err(Refusal::RestoreEnded), Ok(Applied::BoardCreated)] {
        let finish = target.stage("copy", &source.parts("copy"), false).unwrap();
        assert_eq!(target.step("copy", finish), outcome);
        target.apply(hide("cat")).unwrap();
    }
}

/// The log alone decides, so it does not matter what the proposer of the rename has seen.
#[test]
fn rename_after_ban_is_refused_only_from_version_8_of_cluster() {
    for (version, expected) in
        [(Version::V7, Ok(Applied::PlayerRenamed(1))), (Version::V8, Err(Refusal::RenameOfBanned))]
    {
        let mut cluster = Cluster::in_version(version);
        cluster.apply(Action::plain_ban("ann")).unwrap();
        let rename = Action::RenamePlayer { player: "ann", to: "eve" };
        assert_eq!(cluster.apply_in(Version::V7, rename), expected);
    }
}

#[test]
fn restore_does_not_hide_next_owner_of_a_renamed_id() {
    let mut cluster = Cluster::new();
    let finish = cluster.stage("b", &cluster.parts("b"), true).unwrap();
    let elsewhere = Action::Vote { board: "default", player: "dan", delta: Score::MAX };
    let (rename, seal) = (
        Action::RenamePlayer { player: "dan", to: "eve" },
        change_season("summer", SeasonAction::Seal),
    );
    for action in
        [elsewhere, hide("dan"), rename, submit("dan", 9, None), set_season("autumn"), seal]
    {
        cluster.apply(action).unwrap();
    }
    cluster.step("b", finish).unwrap();
    assert_eq!(cluster.top("summer")[0], "dan");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn hiding_and_unhiding_around_any_scores_leaves_no_trace(
        scores in prop::collection::vec((0..PLAYERS.len(), -2..3_i64), 0..30),
    ) {
        let hiding = [hide("ann"), Action::UnhidePlayer { player: "ann" }];
        let [one, other] = [hiding, [Action::RollOver, Action::RollOver]].map(|[first, last]| {
            let mut cluster = Cluster::new();
            let scores = scores.iter().map(|&(player, score)| submit(PLAYERS[player], score, None));
            for action in [first].into_iter().chain(scores).chain([last]) {
                cluster.apply(action).unwrap();
            }
            (cluster.list("b"), cluster.state.digest_without_staff_changes())
        });
        prop_assert_eq!(one, other);
    }

    #[test]
    fn unsealed_rows_agree_with_hidden_players_also_after_a_restore(
        actions in prop::collection::vec(any_action(), 1..30),
        copied: prop::sample::Index,
    ) {
        let (mut cluster, mut parts) = (Cluster::new(), Vec::new());
        for action in actions {
            let _ = cluster.apply(action);
            parts.push(cluster.parts("copy"));
        }
        let finish = cluster.stage("copy", &parts[copied.index(parts.len())], false).unwrap();
        cluster.state.stagings.get_mut("copy").unwrap().forces = true;
        cluster.step("copy", finish).unwrap();
        for board in cluster.state.boards() {
            let seasons = board.seasons().filter(|it| it.seal().is_none()).map(Season::scores);
            for scores in seasons.chain([board.all_time()]) {
                for row in scores.rows_at(0).chain(scores.hidden_rows()) {
                    prop_assert_eq!(row.hidden_by.player, cluster.state.hidden.contains(row.player));
                }
            }
        }
    }
}

#[test]
fn ban_that_keeps_scores_hides_them_until_it_is_lifted() {
    let mut cluster = Cluster::new();
    let before = cluster.list("b");
    let ban = Action::Ban { player: "ann", reason: Some("why"), keeps_scores: true };
    assert_eq!(cluster.apply(ban), Ok(Applied::Banned(1)));
    assert_eq!(cluster.apply(submit("ann", 1, None)), Err(Refusal::PlayerBanned));
    let unhide = Action::UnhideScores { board: "b", season: None, player: "ann" };
    assert_eq!(cluster.apply(unhide), Err(Refusal::NotHidden));
    let board = cluster.state.board(&id("b")).unwrap();
    let ranked = board
        .rankings()
        .filter(|it| it.1.ranks("ann"))
        .map(|it| it.0.map(crate::board::Season::name));
    assert_eq!(Vec::from_iter(ranked), [Some("spring")], "only the sealed season");
    cluster.apply(Action::Unban { player: "ann" }).unwrap();
    assert_eq!(cluster.list("b"), before);
}

#[test]
fn ban_that_keeps_scores_outlasts_reopening_and_follows_new_id() {
    let mut cluster = Cluster::new();
    cluster.apply(change_season("summer", SeasonAction::End)).unwrap();
    cluster.apply(Action::Ban { player: "ann", reason: None, keeps_scores: true }).unwrap();
    cluster.apply(change_season("summer", SeasonAction::Reopen)).unwrap();
    cluster.apply(Action::RenamePlayer { player: "ann", to: "eve" }).unwrap();
    assert_eq!(cluster.apply(submit("eve", 1, None)), Err(Refusal::PlayerBanned));
    let is_ranked = |cluster: &Cluster| {
        cluster.state.board(&id("b")).unwrap().season("summer").unwrap().scores().ranks("eve")
    };
    assert!(!is_ranked(&cluster));
    cluster.apply(Action::Unban { player: "eve" }).unwrap();
    assert!(is_ranked(&cluster));
}

#[test]
fn erasure_keeps_ban_and_clears_its_reason_from_version_10_on() {
    let (old, new) = (Version::V9, Version::V10);
    for (raised, written, reason) in
        [(old, old, Some("why")), (old, new, None), (new, old, None), (new, new, None)]
    {
        let mut cluster = Cluster::in_version(raised);
        cluster
            .apply(Action::Ban { player: "eve", reason: Some("why"), keeps_scores: true })
            .unwrap();
        let ban = cluster.state.ban_of("eve").unwrap().clone();
        let mut remove =
            |board| cluster.apply_in(written, Action::RemovePlayer { board, player: "eve" });
        assert_eq!(remove(Some("b")), Err(Refusal::UnknownPlayer));
        assert_eq!(remove(None).is_ok(), reason.is_none(), "{raised:?} {written:?}");
        assert_eq!(remove(None), Err(Refusal::UnknownPlayer));
        assert_eq!(
            cluster.state.ban_of("eve"),
            Some(&Ban { reason: reason.map(Into::into), ..ban })
        );
    }
}

#[test]
fn erasure_leaves_no_reason_in_snapshot() {
    let (mut cluster, player, reason) = (Cluster::new(), "ann", "told on the phone");
    cluster.apply(Action::HideScores { board: "b", season: None, player, reason }).unwrap();
    cluster.apply(change_season("summer", SeasonAction::ALL[0])).unwrap();
    cluster.apply(change_season("summer", SeasonAction::Seal)).unwrap();
    cluster.apply(Action::HidePlayer { player, reason }).unwrap();
    cluster.apply(Action::Ban { player, reason: Some(reason), keeps_scores: true }).unwrap();
    let has_reason =
        |it: &Cluster| String::from_utf8_lossy(&it.state.to_snapshot()).contains(reason);
    assert!(has_reason(&cluster));
    cluster.apply(Action::RemovePlayer { board: None, player }).unwrap();
    assert!(!has_reason(&cluster));
}
