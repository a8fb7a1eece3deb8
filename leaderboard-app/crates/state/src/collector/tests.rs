//! Tests of the collection of names, through commands.

use std::num::NonZeroU64;

use proptest::prelude::*;
use raft_state_machine::{AppliedEntry, LogIndex, StateMachine as _, Timestamp};

use super::*;
use crate::board::Submission;
use crate::leaderboard::Leaderboard;
use crate::leaderboard::tests::log_position;
use crate::log::command::{Action, Command, Presence};
use crate::rules::{Rules, RulesChange, SeasonName};
use crate::types::Score;
use crate::version::Version;

fn apply(state: &mut Leaderboard, index: u64, action: &Action<'_>) -> bytes::Bytes {
    let command = Command::from(action.clone()).encode(Version::NEWEST);
    state.apply(&AppliedEntry::new(log_position(index), Timestamp(index), command))
}

fn set_board_action(board: &str, capacity: u64, season: Option<String>) -> Action<'_> {
    let season = season.map(|name| SeasonName::new(&name).unwrap());
    let capacity = NonZeroU64::new(capacity);
    let rules = Rules { capacity, season, seasons_kept: 1, ..Rules::default() };
    Action::SetBoard { board, presence: Presence::Either, rules: RulesChange::basic_of(&rules) }
}

fn submit_action<'a>(board: &'a str, players: &'a [String], score: u64) -> Action<'a> {
    let score = Score::new(score.cast_signed()).unwrap();
    let scores = players.iter().map(|player| Submission { player, score, metadata: None });
    Action::Submit { board, season: None, scores: scores.collect() }
}

/// Every other name is long.
fn player_name(number: u64) -> String {
    format!("{number:0width$}", width = (number % 2 * 30) as usize)
}

/// A thousand players for each round.
fn players_for_round(round: u64) -> Vec<String> {
    (round * 1000..(round + 1) * 1000).map(player_name).collect()
}

#[test]
#[ignore = "slow: left to the gate"]
fn unused_player_names_are_freed_unless_in_history() {
    let mut state = Leaderboard::default().in_newest_version();
    apply(&mut state, 1, &set_board_action("b", 1000, None));
    for round in 2..150 {
        apply(&mut state, round, &submit_action("b", &players_for_round(round), round));
        // The latest changes have 33,000 of them.
        assert!(state.names_and_boards().0.len() < 60_000, "in round {round}");
        if round > 30 {
            let scores = state.board(&BoardId::new("b").unwrap()).unwrap().all_time();
            let top = scores.top_at(LogIndex(round - 28), 1000).unwrap();
            assert!(top.iter().map(|(name, _)| *name).eq(&players_for_round(round - 28)));
        }
    }
}

#[test]
fn deleting_board_or_season_frees_player_names() {
    let mut state = Leaderboard::default().in_newest_version();
    apply(&mut state, 1, &set_board_action("b", 0, None));
    apply(&mut state, 2, &submit_action("b", &players_for_round(0), 1));
    apply(&mut state, 3, &set_board_action("c", 1, Some("s".to_owned())));
    apply(&mut state, 4, &submit_action("c", &[player_name(5000)], 1));
    apply(&mut state, 5, &set_board_action("c", 1, Some("t".to_owned())));
    apply(&mut state, 6, &submit_action("c", &[player_name(5001)], 2));
    // A restored state has no latest changes, which would keep the names.
    let mut state = Leaderboard::from_snapshot(&state.to_snapshot()).unwrap();
    apply(&mut state, 7, &Action::DeleteBoard { board: "b" });
    assert_eq!(state.names_and_boards().0.len(), 2);
    apply(&mut state, 8, &set_board_action("c", 1, Some("u".to_owned())));
    assert_eq!(state.names_and_boards().0.len(), 1);
}

#[test]
fn deleting_small_board_beside_large_one_works_in_proportion_to_its_rows() {
    let mut state = Leaderboard::default().in_newest_version();
    apply(&mut state, 1, &set_board_action("large", 0, None));
    for round in 2..6 {
        apply(&mut state, round, &submit_action("large", &players_for_round(round), 1));
    }
    apply(&mut state, 6, &set_board_action("empty", 0, None));
    apply(&mut state, 7, &set_board_action("small", 0, None));
    apply(&mut state, 8, &submit_action("small", &[player_name(0)], 1));

    apply(&mut state, 9, &Action::DeleteBoard { board: "empty" });
    assert!(matches!(state.name_gc_parts().0.phase, Phase::Idle));
    // The walk over the large board is left to later entries.
    apply(&mut state, 10, &Action::DeleteBoard { board: "small" });
    assert!(matches!(state.name_gc_parts().0.phase, Phase::Marking(_)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// One state collects all the time, in small steps, and restarts; the other never does.
    #[test]
    fn garbage_collection_timing_does_not_affect_state(
        steps in prop::collection::vec((0..12_u8, "[a-f]", 0..150_u64, 0..4_u64), 0..120),
    ) {
        let (mut state, mut twin) = (Leaderboard::default().in_newest_version(), Leaderboard::default().in_newest_version());
        for (index, (kind, board, player, small)) in (1..).zip(&steps) {
            let players: Vec<_> = (*player..player + 2 + small * 10).map(player_name).collect();
            let action = match kind {
                0..3 => set_board_action(board, small * 5, Some(format!("s{index}"))),
                3 => Action::DeleteBoard { board },
                4 => Action::RemovePlayer { board: None, player: &players[0] },
                5 => Action::RenamePlayer { player: &players[0], to: &players[1] },
                _ => submit_action(board, &players, index / 8),
            };
            let command = Command::from(action).encode(Version::NEWEST);
            // Without `apply_entry`, which would collect.
            let expected = twin.respond(log_position(index), Timestamp(index), &command);
            prop_assert_eq!(state.respond(log_position(index), Timestamp(index), &command), expected);
            let (collector, names, boards) = state.name_gc_parts();
            (collector.turnover_left, collector.extra_work, collector.added) = (0, 0, names.total_added());
            collector.run_gc_step(names, boards, &Stagings::new(), &RecentChanges::default());
            if index % 50 == 0 {
                state = Leaderboard::from_snapshot(&state.to_snapshot()).unwrap();
            }
            prop_assert_eq!(state.digest(), twin.digest());
        }
        prop_assert_eq!(state.to_snapshot(), twin.to_snapshot());
    }
}
