//! A cluster of one state machine, whose log is drawn from all actions, and its archive.

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use leaderboard_app_state::board::{Board, RankingOf, Replacement, SeasonAction, Submission};
use leaderboard_app_state::calendar::Window;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::{ALL_TIME_ONLY, Action, Command, Presence, RestoreStep};
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::outcome::{Applied, Outcome, Refusal};
use leaderboard_app_state::rules::{Bounds, Operator, Order, RulesChange, SeasonName};
use leaderboard_app_state::types::{BoardId, Score};
use leaderboard_app_state::version::Version;
use leaderboard_app_state::zone::Zone;
use raft_grpc::{AppliedEntry, LogIndex, Timestamp};
use raft_wal::sim::SimDisk;

use super::oracle::{Listing, Seals, list};
use crate::backup::archive::source::Source;
use crate::backup::archive::tests::{open, source, store_at, write_base};
use crate::backup::undo::plan::{Site, StepError};
use crate::backup::undo::rebuild::failure;
use crate::exit::Failure;

const PLAYERS: [&str; 5] = ["ann", "bea", "cat", "dan", "eve"];
const SEASONS: [&str; 3] = ["spring", "summer", "autumn"];
pub(super) const DAY: u64 = 86_400_000;
const KINDS: u8 = 24;

pub(super) fn board() -> BoardId {
    BoardId::new("b").unwrap()
}

pub(super) fn apply(state: &mut Leaderboard, id: EntryId, command: Bytes) -> Response {
    state.apply_entry(&AppliedEntry::new(id.position(), Timestamp(id.time_ms), command))
}

/// An entry, and what the cluster has made of it.
pub(super) struct Decided {
    pub(super) id: EntryId,
    bytes: Bytes,
    pub(super) response: Response,
    /// Whether a season of the board is over, and still waits for an entry that ends it.
    pub(super) is_rollover_due: bool,
    /// The board after an entry that has sealed a season.
    pub(super) sealed: Option<Listing>,
    /// The board before an entry that has deleted it.
    pub(super) deleted: Option<Listing>,
    /// The board after an entry that has restored it.
    pub(super) restored: Option<Listing>,
    /// The board's decimals after the entry, and whether it had rows then.
    pub(super) unit: Option<(u8, bool)>,
}

impl Decided {
    pub(super) const fn index(&self) -> u64 {
        self.id.index
    }

    pub(super) fn logged(&self) -> Logged<'_> {
        Logged::decode(&self.bytes).unwrap()
    }

    pub(super) fn outcome(&self) -> Outcome {
        if self.response.replayed { Err(Refusal::KeyReused) } else { self.response.outcome() }
    }

    pub(super) fn outcome_counts(&self) -> bool {
        !self.response.replayed && self.response.outcomes.as_slice().iter().any(Result::is_ok)
    }

    /// A removal holds even if it was refused because the board was gone.
    pub(super) fn has_effect(&self) -> bool {
        let is_removal = matches!(self.logged().command.action, Action::RemovePlayer { .. });
        self.outcome_counts() || is_removal && self.outcome() == Err(Refusal::UnknownBoard)
    }

    pub(super) fn is_own(&self) -> bool {
        self.logged().command.action.board() == Some("b")
    }

    pub(super) fn has_scores(&self) -> bool {
        self.is_own()
            && matches!(self.logged().command.action, Action::Vote { .. } | Action::Submit { .. })
    }

    pub(super) fn can_be_undone(&self) -> bool {
        match self.logged().command.action {
            Action::Restore { .. } => self.outcome() == Ok(Applied::BoardCreated),
            Action::Ban { .. } | Action::HidePlayer { .. } => self.outcome_counts(),
            _ => self.is_own() && !self.response.replayed,
        }
    }
}

/// An undo that has counted.
pub(super) struct Undo {
    pub(super) index: u64,
    pub(super) undone: BTreeSet<u64>,
    /// It had no reason to look at the board as it was before this entry.
    pub(super) earliest: u64,
}

pub(super) struct World {
    pub(super) rng: Rng,
    /// The kinds of actions that this case draws, so that some cases are calm.
    kinds: Vec<u8>,
    first_rules: RulesChange,
    version: Version,
    pub(super) state: Leaderboard,
    pub(super) log: Vec<Decided>,
    pub(super) now: u64,
    disk: SimDisk,
    pub(super) undos: Vec<Undo>,
    pub(super) seals: Seals,
    pub(super) seals_before_restore: Seals,
    /// The board before the last restore.
    pub(super) replaced: Option<Listing>,
    pub(super) begins: u64,
    pub(super) has_played_during_upload: bool,
    /// These come right before the last step of a restore.
    pub(super) late_requests: Vec<Action<'static>>,
    /// Whether the log cannot be read after the last step.
    pub(super) loses_log: bool,
}

/// The last version of commands in which a banned player can be renamed. Archives have such logs.
pub(super) const VERSION_7: Version = Version::new(7);

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let share = rng.u8(1..=5);
        let mut kinds: Vec<_> = (0..KINDS).filter(|_| rng.u8(..6) < share).collect();
        kinds.extend(std::iter::repeat_n(0, 2 + kinds.len() / 3));
        let mut first_rules = RulesChange::default();
        (0..rng.usize(..5)).for_each(|_| change_rule(&mut rng, &mut first_rules, DAY));
        let operators = [
            Operator::Sum,
            Operator::Sum,
            Operator::Best,
            Operator::Latest,
            Operator::First,
            Operator::Min,
        ];
        first_rules.operator = rng.choice(operators);
        first_rules.order = rng.choice([Order::Desc, Order::Asc]);
        first_rules.season_until_ms = None;
        // The oracle replays in version 7, whose default for named seasons is another.
        first_rules.seasons_kept.get_or_insert(10);
        let version = [Version::NEWEST, Version::new(9), VERSION_7, VERSION_7][seed as usize % 4];
        Self::with_rules(seed, rng, kinds, first_rules, version)
    }

    /// A world that draws no requests.
    pub(super) fn scripted(rules: RulesChange) -> Self {
        Self::scripted_in(Version::NEWEST, rules)
    }

    pub(super) fn scripted_in(version: Version, rules: RulesChange) -> Self {
        Self::with_rules(0, Rng::with_seed(0), Vec::new(), rules, version)
    }

    fn with_rules(
        seed: u64,
        rng: Rng,
        kinds: Vec<u8>,
        first_rules: RulesChange,
        version: Version,
    ) -> Self {
        let mut world = Self {
            rng,
            kinds,
            first_rules: first_rules.clone(),
            version,
            state: Leaderboard::default(),
            log: Vec::new(),
            now: 9 * DAY - 20_000,
            disk: SimDisk::new(seed),
            undos: Vec::new(),
            seals: Seals::default(),
            seals_before_restore: Seals::default(),
            replaced: None,
            begins: 0,
            has_played_during_upload: false,
            late_requests: Vec::new(),
            loses_log: false,
        };
        world.propose(Action::RaiseVersion).unwrap();
        world
            .propose(Action::SetBoard {
                board: "b",
                presence: Presence::Absent,
                rules: first_rules,
            })
            .unwrap();
        world
            .propose(Action::SetBoard {
                board: "other",
                presence: Presence::Absent,
                rules: RulesChange::default(),
            })
            .unwrap();
        world
    }

    pub(super) fn propose<'a>(&mut self, command: impl Into<Command<'a>>) -> Outcome {
        self.append(command.into().encode(self.version))
    }

    fn append(&mut self, bytes: Bytes) -> Outcome {
        let id = EntryId { index: self.log.len() as u64 + 1, term: 1, time_ms: self.now };
        let action = Logged::decode(&bytes).unwrap().command.action;
        let deletes = matches!(action, Action::DeleteBoard { .. });
        let before = deletes.then(|| list(&self.rolled_over())).flatten();
        let response = apply(&mut self.state, id, bytes.clone());
        let deleted = before.filter(|_| self.state.board(&board()).is_none());
        if let Some(deleted) = &deleted {
            self.seals.note_deletion(id.index, deleted);
        }
        self.seals.note(
            id.index,
            self.state
                .board(&board())
                .into_iter()
                .flat_map(Board::seasons)
                .map(|it| (it.name(), it.seal().map(|it| it.digest.get()))),
        );
        let is_rollover_due = self.is_rollover_due();
        let restored =
            (response.outcome() == Ok(Applied::BoardCreated)).then(|| list(&self.state)).flatten();
        let has_sealed =
            self.state.new_seals(&Action::RollOver, LogIndex(id.index)).next().is_some();
        let sealed = if has_sealed { list(&self.state) } else { None };
        let unit = self.state.board(&board()).map(|it| (it.rules().decimals, it.has_rows()));
        self.log.push(Decided {
            id,
            bytes,
            response,
            is_rollover_due,
            sealed,
            deleted,
            restored,
            unit,
        });
        self.log[self.log.len() - 1].response.outcome()
    }

    /// The state after an entry that ends the seasons which are over.
    fn rolled_over(&self) -> Leaderboard {
        let mut state = self.state.clone();
        let id = EntryId { index: self.log.len() as u64 + 1, term: 1, time_ms: self.now };
        apply(&mut state, id, Command::from(Action::RollOver).encode(self.version));
        state
    }

    fn is_rollover_due(&self) -> bool {
        self.state.next_rollover().is_some_and(|it| it.0 <= self.now)
            && self.rolled_over().next_rollover() != self.state.next_rollover()
    }

    /// Appends up to so many requests. At the end, the leader has ended the seasons that are over.
    pub(super) fn play(&mut self, most: usize) {
        for _ in 0..self.rng.usize(..=most) {
            self.now += if self.rng.u8(..30) == 0 { DAY } else { self.rng.u64(..2500) };
            if self.rng.u8(..4) > 0 {
                self.roll_over_if_due();
            }
            self.request();
        }
        self.roll_over_if_due();
    }

    fn roll_over_if_due(&mut self) {
        if self.is_rollover_due() {
            let action = match self.version {
                Version::NEWEST => Action::RollOverBoards { boards: vec!["b"] },
                _ => Action::RollOver,
            };
            self.propose(action).unwrap();
        }
    }

    fn request(&mut self) {
        let kind = *self.rng.choice(&self.kinds).unwrap();
        let keyed = self.log.iter().filter(|it| it.logged().command.key.is_some());
        if let (22, Some(earlier)) = (kind, self.rng.choice(Vec::from_iter(keyed))) {
            let _ = self.append(earlier.bytes.clone());
            return;
        }
        let (key, import) =
            (format!("k{}", self.log.len()), NonZeroU64::new(self.log.len() as u64));
        let mut command = Command::from(self.draw_action(kind));
        if kind == 23 {
            let mut offset = 0;
            for _ in 0..2 {
                command.action = self.draw_action(1);
                (command.provenance.import, command.provenance.import_offset) =
                    (import, Some(offset));
                let _ = self.propose(command.clone());
                offset += self.log[self.log.len() - 1]
                    .response
                    .outcomes
                    .as_slice()
                    .iter()
                    .flatten()
                    .count() as u64;
            }
            return;
        }
        command.overrides.reinterprets_scores = true;
        command.key = self.rng.bool().then_some(&*key);
        if let Some(live) = self.state.board(&board()).filter(|_| self.kinds.contains(&21)) {
            command.condition = match (self.rng.u8(..12), &command.action) {
                (_, Action::SetTime { .. }) => Condition::Always, // Its route takes none.
                (0, _) => Condition::OneOf(Vec::new()),
                (1, action) if action.board() == Some("b") => Condition::OneOf(vec![live.digest()]),
                (2..8, Action::SetScore { score, .. }) => {
                    Condition::OneOf(vec![live.all_time().score_digest(score.player)])
                }
                _ => Condition::Always,
            };
        }
        let _ = self.propose(command);
    }

    fn draw_action(&mut self, kind: u8) -> Action<'static> {
        let (rng, board) = (&mut self.rng, "b");
        let [player, to] = [(); 2].map(|()| rng.choice(PLAYERS).unwrap());
        let name = rng.choice(SEASONS).unwrap();
        let season = rng.choice([name, name, "current", "day"]).unwrap();
        let some_season = rng.bool().then_some(season);
        let mut draw = |player| Submission {
            player,
            score: Score::new(rng.i64(1..30)).unwrap(),
            metadata: rng.choice([None, None, Some("1"), Some("[1,2]")]).unwrap(),
        };
        let (score, second) = (draw(player), draw(to));
        match kind {
            1 => Action::Submit { board, season: None, scores: vec![score, second] },
            2 => Action::Submit {
                board,
                season: rng.choice([name, ALL_TIME_ONLY]),
                scores: vec![score],
            },
            3 => Action::Submit { board: "other", season: None, scores: vec![score] },
            4 => Action::Vote { board, player, delta: score.score },
            5 | 6 => {
                let mut rules = RulesChange::default();
                change_rule(rng, &mut rules, self.now);
                Action::SetBoard { board, presence: Presence::Present, rules }
            }
            7 if self.state.board(&self::board()).is_none() => Action::SetBoard {
                board,
                presence: Presence::Either,
                rules: self.first_rules.clone(),
            },
            7 if rng.u8(..3) == 0 => Action::DeleteBoard { board },
            8 | 9 => {
                let action = rng
                    .choice([SeasonAction::End, SeasonAction::Seal, SeasonAction::Reopen])
                    .unwrap();
                Action::ChangeSeason { board, season: name, action }
            }
            10 if self.version == Version::NEWEST && score.score.get() % 2 == 1 => {
                self.overwrite(some_season.map_or(ALL_TIME_ONLY, |_| name), [score, second])
            }
            10 => Action::SetScore { board, season: some_season, score, keeps_metadata: false },
            11 => Action::RemovePlayer { board: rng.bool().then_some(board), player },
            12 => Action::RemoveFromSeason { board, season, player },
            13 => Action::RenamePlayer { player, to },
            14 | 15 if rng.u8(..3) > 0 => Action::Unban { player },
            14 | 15 => Action::Ban { player, reason: None, keeps_scores: kind == 14 },
            16 if rng.bool() => Action::HidePlayer { player, reason: "why" },
            16 => Action::UnhidePlayer { player },
            17 => Action::HideScores { board, season: some_season, player, reason: "why" },
            18 => Action::UnhideScores { board, season: some_season, player },
            19 => {
                Action::SetTime { now: Timestamp(self.now - rng.u64(..2 * DAY)), back: rng.bool() }
            }
            20 => rng
                .choice([
                    Action::RollOver,
                    Action::Compare { before: None },
                    Action::Note { text: "note" },
                    Action::SetDisplayName { player, name: Some(name), locks: false },
                    Action::TrimKeys { through: LogIndex(self.log.len() as u64 / 2), count: 9 },
                    Action::RenewZone { zone: zone(120) },
                ])
                .unwrap(),
            _ => Action::Submit { board, season: None, scores: vec![score] },
        }
    }

    /// An overwrite of the scores as they are now. A player's second row finds another, and is refused.
    fn overwrite(&self, season: &'static str, scores: [Submission<'static>; 2]) -> Action<'static> {
        let ranking = self.state.board(&board()).and_then(|board| RankingOf::find(board, season));
        let row = |score: Submission<'static>| Replacement {
            // The oracle replays in version 7, in which a score that is set cannot keep its metadata.
            score: Submission { metadata: score.metadata.or(Some("2")), ..score },
            previous: ranking.and_then(|ranking| ranking.scores().score_of(score.player)),
        };
        Action::Overwrite { board: "b", season, rows: scores.map(row).to_vec() }
    }

    /// Writes an archive with two bases, which ends anywhere.
    pub(super) fn archive(&mut self) {
        let end = self.rng.usize(2..=self.log.len());
        let end = if self.rng.bool() { end } else { self.log.len() };
        let (second_base, mut state) = (self.rng.usize(2..=end), Leaderboard::default());
        self.disk = SimDisk::new(1);
        let mut writer = open(&self.disk, u64::from(u32::MAX)).unwrap();
        for (from, to) in [(0, 1), (1, second_base), (second_base, end)] {
            let batch = self.batch(from, to);
            store_at(&mut writer, &batch, self.now).unwrap();
            if to < end || from < second_base {
                for (id, command) in &batch.entries {
                    apply(&mut state, *id, command.clone());
                }
                write_base(&mut writer, batch.last(), &state).unwrap();
            }
        }
        self.has_played_during_upload = false;
        self.seals_before_restore = self.seals.clone();
    }

    fn batch(&self, after: usize, through: usize) -> LogBatch {
        LogBatch {
            cluster: 7,
            previous: after.checked_sub(1).map_or_default(|it| self.log[it].id),
            entries: self.log[after..through].iter().map(|it| (it.id, it.bytes.clone())).collect(),
            complete_at_ms: (through == self.log.len()).then_some(self.now),
        }
    }
}

pub(super) fn zone(minutes: i16) -> Zone {
    Zone::new("Test/Zone", &[(Timestamp(0), minutes)]).unwrap()
}

fn change_rule(rng: &mut Rng, rules: &mut RulesChange, now: u64) {
    match rng.u8(..14) {
        0 => rules.capacity = Some(NonZeroU64::new(rng.u64(..4))),
        1 => {
            let max = Score::new(rng.choice([25, 60, 1000]).unwrap()).unwrap();
            rules.bounds = Some(Bounds { min: Score::default(), max });
        }
        2 => rules.metadata_bytes_max = rng.choice([1, 100]),
        3 | 4 => rules.windows = Some([Window::Day].into_iter().take(rng.usize(..3)).collect()),
        5..9 => rules.season = Some(SeasonName::new(rng.choice(SEASONS).unwrap()).ok()),
        9 => rules.seasons_kept = Some(rng.u16(1..4)),
        10 | 11 => rules.seal_after_seconds = rng.choice([None, Some(3), Some(20)]),
        12 => rules.season_until_ms = Some(Some(now + 5000)),
        _ => match rng.u8(..3) {
            0 => rules.decimals = Some(rng.u8(..3)),
            1 => rules.operator = Some(Operator::Best),
            _ => rules.zone = Some(Some(zone(60))),
        },
    }
}

impl Site for World {
    async fn source(&mut self, _: Duration) -> Result<Source, Failure> {
        Ok(source(&self.disk).unwrap())
    }

    fn is_own(&self) -> bool {
        true
    }

    async fn read_log(&mut self, after: EntryId) -> Result<LogBatch, Failure> {
        if self.loses_log && self.replaced.is_some() {
            return Err(failure("no node answers".to_owned()));
        }
        let after = after.index as usize;
        let through = self.log.len().min(after + self.rng.usize(1..40));
        Ok(self.batch(after, through))
    }

    async fn download(&mut self) -> Result<(Leaderboard, EntryId), Failure> {
        unreachable!("the cluster keeps its whole log")
    }

    /// Other requests come before any step. Only a last step that counts may change the board.
    async fn step(&mut self, mut step: RestoreStep<'_>) -> Result<u64, StepError> {
        let is_calm = self.kinds.is_empty() || matches!(step, RestoreStep::Cancel { .. });
        if !is_calm && self.rng.u8(..3) == 0 {
            self.has_played_during_upload = true;
            // Not for a whole day, after which the nodes would drop the parts.
            self.now += self.rng.u64(..2500);
            (0..self.rng.usize(1..4)).for_each(|_| self.request());
            self.roll_over_if_due();
        }
        if let RestoreStep::Begin { reserved_bytes, .. } = &mut step {
            (*reserved_bytes, self.begins) = (Some(1 << 20), self.begins + 1);
        }
        if let RestoreStep::Finish { .. } = step {
            for action in std::mem::take(&mut self.late_requests) {
                self.propose(action).unwrap();
            }
            (self.replaced, self.seals_before_restore) = (list(&self.state), self.seals.clone());
        }
        let before = self.state.boards_digest();
        let outcome = self.propose(Action::Restore { board: "b", step });
        assert!(
            outcome == Ok(Applied::BoardCreated) || self.state.boards_digest() == before,
            "{self}"
        );
        match outcome {
            Ok(_) => Ok(self.log.len() as u64),
            Err(Refusal::RestoreEnded) => {
                Err(StepError::Ended(failure("a node has ended the restore".to_owned())))
            }
            Err(Refusal::BoardExists) => Err(failure("it exists".to_owned()).into()),
            Err(refusal) => panic!("{refusal:?}\n{self}"),
        }
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.log.iter().try_for_each(|it| {
            let Command { action, condition, .. } = it.logged().command;
            let action = format!("{action:?}");
            let words =
                Vec::from_iter(action.split(", ").filter(|it| !it.ends_with(": None")).take(14));
            let (time, outcomes) = (it.id.time_ms, it.response.outcomes.as_slice());
            let said = Vec::from_iter(outcomes.iter().map(|it| it.map(drop)));
            let replay = if it.response.replayed { " again" } else { "" };
            writeln!(
                f,
                "{} at {time}: {} if {condition:?}: {said:?}{replay}",
                it.index(),
                words.join(", ")
            )
        })
    }
}
