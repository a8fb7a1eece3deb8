use proptest::prelude::*;
use raft_state_machine::{AppliedEntry, LogPosition, Term, Timestamp};

use super::*;
use crate::board::{Seal, SeasonAction, Submission};
use crate::calendar::Window;
use crate::log::model::{ALL_TIME_ONLY, Presence};
use crate::rules::{Operator, Ranking, Rules, RulesChange, SeasonName};
use crate::types::Score;

const PLAYERS: [&str; 5] = ["ann", "bea", "cat", "dan", "eve"];
const SEASONS: [&str; 3] = ["spring", "summer", "autumn"];

#[derive(Clone)]
struct Cluster {
    state: Leaderboard,
    index: u64,
    now: u64,
}

type Listing = Vec<(String, Option<Seal>, Vec<String>)>;

impl Cluster {
    /// The board `b` has the sealed season spring and the open one summer, each with ties.
    fn new() -> Self {
        // The first day ends after a few entries more.
        let mut this = Self { state: Leaderboard::default(), index: 0, now: 86_400_000 - 25_000 };
        this.apply(Action::RaiseVersion).unwrap();
        for season in &SEASONS[..2] {
            this.apply(set_season(season)).unwrap();
            for player in ["cat", "ann", "bea"] {
                this.apply(submit(player, 5, None)).unwrap();
            }
        }
        this.apply(change_season("spring", SeasonAction::Seal)).unwrap();
        this
    }

    /// A node that has just restored a snapshot must agree.
    fn apply(&mut self, action: Action<'_>) -> Outcome {
        (self.index, self.now) = (self.index + 1, self.now + 1000);
        let position = LogPosition::new(Term(1), LogIndex(self.index));
        let command = Command::from(action).encode(Version::NEWEST);
        let entry = AppliedEntry::new(position, Timestamp(self.now), command);
        let snapshot = self.state.to_snapshot();
        assert_eq!(crate::snapshot::check(&mut &*snapshot).unwrap().digest, self.state.digest());
        let mut restored = Leaderboard::from_snapshot(&snapshot).unwrap();
        let response = self.state.apply_entry(&entry);
        assert_eq!(
            (&restored.apply_entry(&entry), restored.digest()),
            (&response, self.state.digest())
        );
        response.outcome()
    }

    fn parts(&self, name: &str) -> Vec<Vec<u8>> {
        DetachedBoard::copy(&self.state, &id("b"), false).unwrap().parts(&id(name))
    }

    fn step(&mut self, board: &str, step: RestoreStep<'_>) -> Outcome {
        self.apply(Action::Restore { board, step })
    }

    /// Returns the last step.
    fn stage(
        &mut self,
        board: &str,
        parts: &[Vec<u8>],
        merges: bool,
    ) -> Result<RestoreStep<'static>, Refusal> {
        self.step(board, RestoreStep::Begin { replaces: merges, merges, forces: false })?;
        let id = LogIndex(self.index);
        for (number, bytes) in (0..).zip(parts) {
            self.step(board, RestoreStep::Part { id, number, bytes })?;
        }
        Ok(RestoreStep::Finish { id, parts: parts.len() as u64 })
    }

    fn list(&self, board: &str) -> Option<Listing> {
        let board = self.state.board(&id(board))?;
        let seasons = board.seasons().map(|it| (it.name().to_owned(), it.seal(), it.scores()));
        let all =
            [(format!("{:?}", board.rules()), None, board.all_time())].into_iter().chain(seasons);
        Some(
            all.map(|(name, seal, it)| {
                (name, seal, it.rows_at(0).map(|row| format!("{row:?}")).collect())
            })
            .collect(),
        )
    }
}

fn id(name: &str) -> BoardId {
    BoardId::new(name).unwrap()
}

fn set_season(name: &str) -> Action<'static> {
    let rules = Rules {
        operator: Operator::Sum,
        ranking: Ranking::Dense,
        windows: [Window::Day].into_iter().collect(),
        season: SeasonName::new(name).ok(),
        ..Rules::default()
    };
    Action::SetBoard {
        board: "b",
        presence: Presence::Either,
        rules: RulesChange::from(&rules).into(),
    }
}

fn change_season(season: &str, action: SeasonAction) -> Action<'_> {
    Action::ChangeSeason { board: "b", season, action }
}

fn submit<'a>(player: &'a str, score: i64, season: Option<&'a str>) -> Action<'a> {
    let score = Submission { player, score: Score::new(score).unwrap(), metadata: Some("1") };
    Action::Submit { board: "b", season, scores: vec![score] }
}

#[test]
fn restored_board_appears_at_last_step_with_seals_and_ties() {
    let mut cluster = Cluster::new();
    let (parts, before) = (cluster.parts("copy"), cluster.list("b"));
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    let finish = cluster.stage("copy", &parts, false).unwrap();
    cluster.apply(Action::Turn).unwrap(); // Collects unused names.
    assert_eq!(cluster.list("copy"), None);
    assert_eq!(cluster.step("copy", finish), Ok(Applied::BoardCreated));
    assert_eq!(cluster.step("copy", finish), Err(Refusal::RestoreEnded));
    assert_eq!(cluster.list("copy"), before);
}

#[test]
fn restore_without_replace_never_overwrites() {
    let mut cluster = Cluster::new();
    let parts = cluster.parts("b");
    assert_eq!(cluster.stage("b", &parts, false), Err(Refusal::BoardExists));
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    let finish = cluster.stage("b", &parts, false).unwrap();
    cluster.apply(set_season("autumn")).unwrap();
    assert_eq!(cluster.step("b", finish), Err(Refusal::BoardExists));
}

#[test]
fn incomplete_superseded_or_abandoned_restore_shows_nothing() {
    let mut cluster = Cluster::new();
    let (parts, id) = (cluster.parts("copy"), LogIndex(cluster.index + 1));
    let first = cluster.stage("copy", &parts[..2], false).unwrap();
    let part = |number| RestoreStep::Part { id, number, bytes: &parts[number as usize] };
    assert_eq!(cluster.step("copy", part(1)), Ok(Applied::Done), "a repetition");
    assert_eq!(cluster.step("copy", part(3)), Err(Refusal::RestoreEnded));
    assert_eq!(
        cluster.step("copy", RestoreStep::Finish { id, parts: 5 }),
        Err(Refusal::RestoreEnded)
    );
    cluster.stage("copy", &parts[..2], false).unwrap();
    assert_eq!(cluster.step("copy", first), Err(Refusal::RestoreEnded));
    cluster.now += 600_000;
    cluster.apply(Action::Turn).unwrap();
    assert!(cluster.state.stagings.is_empty() && cluster.list("copy").is_none());
}

#[test]
fn players_erased_or_banned_during_restore_do_not_come_back() {
    let mut cluster = Cluster::new();
    let (parts, before) = (cluster.parts("b"), cluster.list("b").unwrap());
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    let finish = cluster.stage("b", &parts, false).unwrap();
    cluster.apply(Action::RemovePlayer { board: None, player: "ann" }).unwrap_err();
    cluster.apply(Action::Ban { player: "bea" }).unwrap();
    cluster.step("b", finish).unwrap();
    for ((_, seal, rows), before) in cluster.list("b").unwrap().into_iter().zip(before) {
        assert_eq!((seal, rows.len()), (before.1, if seal.is_some() { 3 } else { 1 }));
        assert!(!rows.concat().contains("ann"), "{rows:?}");
    }
}

#[test]
fn new_name_neither_lifts_ban_nor_merges_two_players() {
    let mut cluster = Cluster::new();
    let parts = cluster.parts("copy");
    cluster.apply(Action::RemovePlayer { board: Some("b"), player: "cat" }).unwrap();
    let finish = cluster.stage("copy", &parts, false).unwrap();
    let mut other = cluster.clone();
    other.apply(Action::RenamePlayer { player: "ann", to: "cat" }).unwrap();
    assert_eq!(other.step("copy", finish), Err(Refusal::RestoreEnded));

    cluster.apply(Action::Ban { player: "ann" }).unwrap();
    cluster.apply(Action::RenamePlayer { player: "ann", to: "eve" }).unwrap();
    cluster.step("copy", finish).unwrap();
    assert_eq!(cluster.list("copy").unwrap()[0].2.len(), 2);
}

#[test]
fn score_for_all_time_only_leaves_seasons_alone() {
    let mut cluster = Cluster::new();
    let before = cluster.list("b").unwrap();
    cluster.apply(submit("veteran", 99, Some(ALL_TIME_ONLY))).unwrap();
    let after = cluster.list("b").unwrap();
    assert!(after[0].2[0].contains("veteran") && after[1..] == before[1..]);
}

fn any_action() -> impl Strategy<Value = Action<'static>> {
    (0..12, 0..PLAYERS.len(), 0..3_usize).prop_map(|(kind, player, other)| {
        let (player, season) = (PLAYERS[player], SEASONS[other]);
        match kind {
            0 => Action::Ban { player },
            1 => Action::Unban { player },
            2 => Action::RemovePlayer { board: None, player },
            3 => Action::RenamePlayer { player, to: PLAYERS[other + 2] },
            4 => Action::RemoveFromSeason { board: "b", season, player },
            5 => set_season(season),
            6 => change_season("summer", SeasonAction::ALL[other]),
            7 => submit(player, 1, Some(season)),
            8 => submit(player, 1, Some(ALL_TIME_ONLY)),
            _ => submit(player, other as i64, None),
        }
    })
}

proptest! {
    #[test]
    fn board_merged_with_its_own_copy_stays_the_same(meanwhile in prop::collection::vec(any_action(), 0..25)) {
        let mut cluster = Cluster::new();
        let finish = cluster.stage("b", &cluster.parts("b"), true).unwrap();
        for action in meanwhile {
            let _ = cluster.apply(action);
        }
        let mut untouched = cluster.clone();
        untouched.apply(Action::Turn).unwrap();
        cluster.step("b", finish).unwrap();
        prop_assert_eq!(cluster.list("b"), untouched.list("b"));
    }

    #[test]
    fn forged_part_leaves_valid_state(part in 0..5_usize, at: prop::sample::Index, byte in 0..8_u8) {
        let mut cluster = Cluster::new();
        let mut parts = cluster.parts("copy");
        *at.get_mut(&mut parts[part]) = byte;
        let restored = cluster.stage("copy", &parts, false).and_then(|it| cluster.step("copy", it));
        cluster.apply(Action::Turn).unwrap();
        prop_assert_eq!(restored.is_ok(), cluster.list("copy").is_some());
        prop_assert!(cluster.state.stagings.is_empty());
    }
}
