//! A state with seasons for tests, which goes through a snapshot at each entry.

use bytes::Bytes;
use proptest::prelude::*;
use raft_state_machine::{AppliedEntry, LogIndex, LogPosition, Term, Timestamp};

use super::Leaderboard;
use crate::board::{Seal, SeasonAction, Submission};
use crate::calendar::Window;
use crate::encoding::digest::Digest;
use crate::log::batch::EntryId;
use crate::log::command::{ALL_TIME_ONLY, Action, Command, Presence, RestoreStep};
use crate::outcome::{Outcome, Refusal};
use crate::rules::{Operator, Ranking, Rules, RulesChange, SeasonName};
use crate::types::{BoardId, Score};
use crate::version::Version;

pub(super) const PLAYERS: [&str; 5] = ["ann", "bea", "cat", "dan", "eve"];
pub(super) const SEASONS: [&str; 3] = ["spring", "summer", "autumn"];

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) state: Leaderboard,
    pub(super) index: u64,
    pub(super) now: u64,
}

type Listing = Vec<(String, Option<Seal>, Vec<String>)>;

impl Cluster {
    /// The board `b` has the sealed season spring and the open one summer, each with ties.
    pub(super) fn new() -> Self {
        Self::in_version(Version::NEWEST)
    }

    pub(super) fn in_version(version: Version) -> Self {
        // The first day ends after a few entries more.
        let mut this = Self { state: Leaderboard::default(), index: 0, now: 86_400_000 - 25_000 };
        this.apply_in(version, Action::RaiseVersion).unwrap();
        for season in &SEASONS[..2] {
            this.apply(set_season(season)).unwrap();
            for player in ["cat", "ann", "bea"] {
                this.apply(submit(player, 5, None)).unwrap();
            }
        }
        this.apply(change_season("spring", SeasonAction::Seal)).unwrap();
        this
    }

    pub(super) fn apply<'a>(&mut self, command: impl Into<Command<'a>>) -> Outcome {
        self.apply_in(Version::NEWEST, command)
    }

    pub(super) fn apply_all(&mut self, actions: &[Action<'_>]) {
        for action in actions {
            self.apply(action.clone()).unwrap();
        }
    }

    pub(super) fn apply_in<'a>(
        &mut self,
        version: Version,
        command: impl Into<Command<'a>>,
    ) -> Outcome {
        self.apply_bytes(command.into().encode(version))
    }

    /// A node that has just restored a snapshot must agree.
    pub(super) fn apply_bytes(&mut self, command: Bytes) -> Outcome {
        (self.index, self.now) = (self.index + 1, self.now + 1000);
        let position = LogPosition::new(Term(1), LogIndex(self.index));
        let entry = AppliedEntry::new(position, Timestamp(self.now), command);
        let snapshot = self.state.to_snapshot();
        assert_eq!(crate::snapshot::check(&mut &*snapshot).unwrap().digest, self.state.digest());
        let mut restored = Leaderboard::from_snapshot(&snapshot).unwrap();
        let response = self.state.apply_entry(&entry);
        assert_eq!(
            (&restored.apply_entry(&entry), restored.digest()),
            (&response, self.state.digest())
        );
        assert_eq!(restored.to_snapshot(), self.state.to_snapshot());
        self.state.boards.assert_matches_visit();
        restored.boards.assert_matches_visit();
        response.outcome()
    }

    pub(super) fn parts(&self, name: &str) -> Vec<Vec<u8>> {
        self.state.board_at(&id("b"), EntryId::default()).unwrap().parts(&id(name))
    }

    pub(super) fn step(&mut self, board: &str, step: RestoreStep<'_>) -> Outcome {
        self.apply(Action::Restore { board, step })
    }

    /// Returns the last step.
    pub(super) fn stage(
        &mut self,
        board: &str,
        parts: &[Vec<u8>],
        merges: bool,
    ) -> Result<RestoreStep<'static>, Refusal> {
        self.step(
            board,
            RestoreStep::Begin {
                replaces: merges,
                merges,
                forces: false,
                reserved_bytes: Some(1 << 20),
            },
        )?;
        let id = LogIndex(self.index);
        for (number, bytes) in (0..).zip(parts) {
            self.step(board, RestoreStep::Part { id, number, bytes })?;
        }
        Ok(RestoreStep::Finish { id, parts: parts.len() as u64, undo: None })
    }

    pub(super) fn list(&self, board: &str) -> Option<Listing> {
        let board = self.state.board(&id(board))?;
        let seasons = board.seasons().map(|it| (it.name().to_owned(), it.seal(), it.scores()));
        let all =
            [(format!("{:?}", board.rules()), None, board.all_time())].into_iter().chain(seasons);
        Some(
            all.map(|(name, seal, it)| {
                (
                    name,
                    seal,
                    it.rows_at(0).chain(it.hidden_rows()).map(|row| format!("{row:?}")).collect(),
                )
            })
            .collect(),
        )
    }
}

pub(super) fn id(name: &str) -> BoardId {
    BoardId::new(name).unwrap()
}

pub(super) fn set_season(name: &str) -> Action<'static> {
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
        rules: RulesChange::basic_of(&rules),
    }
}

pub(super) const fn patch_rules(rules: RulesChange) -> Action<'static> {
    Action::SetBoard { board: "b", presence: Presence::Present, rules }
}

pub(super) fn change_season(season: &str, action: SeasonAction) -> Action<'_> {
    Action::ChangeSeason { board: "b", season, action }
}

pub(super) fn submit<'a>(player: &'a str, score: i64, season: Option<&'a str>) -> Action<'a> {
    let score = Submission { player, score: Score::new(score).unwrap(), metadata: Some("1") };
    Action::Submit { board: "b", season, scores: vec![score] }
}

pub(super) fn any_action() -> impl Strategy<Value = Action<'static>> {
    (0..22, 0..PLAYERS.len(), 0..3_usize).prop_map(|(kind, player, other)| {
        let (player, season) = (PLAYERS[player], SEASONS[other]);
        match kind {
            0 => Action::Ban {
                player,
                reason: (other < 2).then_some("why"),
                keeps_scores: other == 0,
            },
            1 => Action::Unban { player },
            2 => Action::RemovePlayer { board: None, player },
            3 => Action::RenamePlayer { player, to: PLAYERS[other + 2] },
            4 => Action::RemoveFromSeason { board: "b", season, player },
            5 => set_season(season),
            6 => change_season("summer", SeasonAction::ALL[other]),
            7 => submit(player, 1, Some(season)),
            8 => submit(player, 1, Some(ALL_TIME_ONLY)),
            9 | 10 => Action::HidePlayer { player, reason: "why" },
            11 => Action::UnhidePlayer { player },
            12 => Action::HideScores {
                board: "b",
                season: (other > 0).then_some(season),
                player,
                reason: "why",
            },
            13 => Action::UnhideScores { board: "b", season: None, player },
            14 => Action::SetDisplayName {
                player,
                name: (other > 0).then_some(season),
                locks: other == 2,
            },
            15 => {
                let rules = RulesChange {
                    capacity: Some(std::num::NonZeroU64::new(2 * other as u64)),
                    seal_after_seconds: Some(Some(8)),
                    ..RulesChange::default()
                };
                patch_rules(rules)
            }
            _ => submit(player, other as i64, None),
        }
    })
}

impl Leaderboard {
    /// A change by staff that is taken back leaves a trace only in their table.
    pub(super) fn digest_without_staff_changes(&self) -> Digest {
        Self { staff_changes: Default::default(), ..self.clone() }.digest()
    }
}
