//! The decoder for snapshots. It refuses any bytes that are not a valid state.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_state_machine::{LogIndex, LogPosition, Term, Timestamp};

use super::room::Room;
use super::source::Source;
use super::{
    VERSION_1, VERSION_3, VERSION_4, VERSION_5, VERSION_6, VERSION_7, VERSION_8, VERSION_9,
    VERSION_10, VERSION_11,
};
use crate::bans::{Ban, Bans};
use crate::board::{ApplyContext, BoardState, Effects, Seal, SeasonEnd, SeasonKind, SeasonState};
use crate::board_time::BoardTime;
use crate::boards::Boards;
use crate::calendar::Window;
use crate::encoding::codec::{DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::erasure_mark::ErasureMark;
use crate::hiding::{HiddenPlayers, Hiding};
use crate::idempotency::{
    Asked, Batch, Decision, IdempotencyKey, IdempotencyTable, Limits, Timeline, Watermark,
};
use crate::leaderboard::Leaderboard;
use crate::leaderboard::condition::revisions::{self, Revisions};
use crate::ranking::names::{DisplayName, DisplayNameLoader, Names};
use crate::ranking::standings::{RankingScope, Row, Standings, StandingsBuilder};
use crate::reply::Outcome;
use crate::rules::{Rules, RulesChange, SeasonName};
use crate::staff_changes::{self, StaffChanges};
use crate::staging::{Staging, Stagings, Terms};
use crate::types::{self, BoardId};
use crate::version::Version;
use crate::zone::Zone;

/// The contents of a snapshot that was only checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The number of boards.
    pub boards: usize,
    /// The number of scores in their rankings of all time.
    pub scores: u64,
    /// The digest of the state.
    pub digest: Digest,
}

/// The state in a snapshot needs more memory than the node may use for it.
#[derive(Debug, thiserror::Error)]
#[error(
    "its boards and keys need more than the {} KiB that this node has for them: raise --memory-max, \
     or give the node more memory",
    bytes_max >> 10
)]
#[non_exhaustive]
pub struct TooLarge {
    pub(super) bytes_max: u64,
}

/// Checks a snapshot, in memory that does not grow with the number of players: its hash and digest,
/// each record, and their order. Only a bug of a node could hide a player who is there twice.
///
/// # Errors
/// Those of `from`; [`io::ErrorKind::InvalidData`] if it is no whole snapshot.
pub fn check(from: &mut dyn io::Read) -> io::Result<Contents> {
    let mut decoder = Decoder::new(from, false);
    let state = decoder.decode_all();
    let state = decoder.source.prefer_io_error(state)?;
    let (boards, scores) = (state.boards().len(), decoder.scores);
    Ok(Contents { boards, scores, digest: state.digest() })
}

/// The extra rules of a board, the last entry that had effects on it, and these.
type Extension = (RulesChange, (LogIndex, Arc<Effects>));

/// Reads a snapshot.
pub(super) struct Decoder<'a> {
    pub(super) source: Source<'a>,
    pub(super) version: u8,
    names: Names,
    /// Boards share the names of their seasons, so that a search among them reads little memory.
    season_names: HashSet<Arc<str>>,
    /// Whether to keep players and keys; otherwise they only count for the digest.
    keeps: bool,
    /// The number of lines in the rankings of all time.
    scores: u64,
    /// The memory of the boards and rankings that are complete.
    complete_bytes: usize,
    pub(super) bytes_max: u64,
    /// Whether the decoder has given up at `bytes_max`.
    pub(super) is_too_large: bool,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(from: &'a mut dyn io::Read, keeps: bool) -> Self {
        let (source, names) = (Source::new(from), Names::default());
        Self {
            source,
            version: 0,
            names,
            season_names: HashSet::new(),
            keeps,
            scores: 0,
            complete_bytes: 0,
            bytes_max: u64::MAX,
            is_too_large: false,
        }
    }

    /// Gives up if the state so far, with the part that is being read, takes too much memory.
    fn check_memory(&mut self, part: usize) -> Result<(), DecodeError> {
        let bytes = self.names.memory_bytes() + self.complete_bytes + part;
        self.is_too_large = bytes as u64 > self.bytes_max;
        if self.is_too_large { Err(DecodeError::Damaged("the state is too large")) } else { Ok(()) }
    }

    /// Reads the state and what guards it, up to the last byte.
    pub(super) fn decode_all(&mut self) -> Result<Leaderboard, DecodeError> {
        let state = self.decode_state()?;
        let digest = self.source.read_record(Reader::u128)?;
        // First, because broken bytes are more likely than a bug.
        self.source.verify_checksum()?;
        if state.digest().get() != digest {
            return Err(DecodeError::Damaged("the state has another digest than the one told"));
        }
        Ok(state)
    }

    /// Reads the state before the digest.
    pub(super) fn decode_state(&mut self) -> Result<Leaderboard, DecodeError> {
        self.version = match self.source.read_record(Reader::u8)? {
            version @ VERSION_1..=VERSION_11 => version,
            version => return Err(DecodeError::UnknownVersion(version)),
        };
        let has_time = self.version >= VERSION_3;
        let behind_ms = if has_time { self.source.read_record(Reader::u64)? } else { 0 };
        if self.version == VERSION_3 && behind_ms == 0 {
            return Err(DecodeError::Damaged("the time is set, to what it was"));
        }
        let limits = self.source.read_record(read_limits)?;
        let (mut boards, mut last) = (Boards::default(), None);
        for _ in 0..self.source.read_record(Reader::u64)? {
            let board = self.decode_board()?;
            if last.replace(board.id.clone()).is_some_and(|last| last >= board.id) {
                return Err(DecodeError::Damaged("the boards are not in order"));
            }
            boards.insert(board);
        }
        if !boards.contains_key(&BoardId::default()) {
            return Err(DecodeError::Damaged("the board that always exists does not"));
        }
        let mut keys = self.decode_keys(limits)?;
        if self.version >= VERSION_4 {
            self.decode_batches(&mut keys)?;
        }
        let mut bans = Bans::default();
        if self.version >= VERSION_5 {
            bans = self.decode_bans()?;
            if self.version == VERSION_5
                && bans.len() == 0
                && boards.values().all(|board| !board.version.extends_boards())
            {
                return Err(DecodeError::Damaged("nothing needs their version"));
            }
        }
        let commands = self.decode_key_history(&mut keys)?;
        if !boards.values().all(|board| board.rules.fit_version(commands.0)) {
            return Err(DecodeError::Damaged("a board has a rule of a later version"));
        }
        let erasure_mark = match self.version {
            VERSION_9.. => self.source.read_record(ErasureMark::read)?,
            _ => ErasureMark::default(),
        };
        let hidden = self.decode_players()?;
        let stagings = self.decode_stagings()?;
        let names = std::mem::take(&mut self.names);
        let mut state =
            Leaderboard::from_parts(names, boards, keys, BoardTime { behind_ms }, bans, commands);
        (state.stagings, state.hidden, state.erasure_mark) = (stagings, hidden, erasure_mark);
        state.revisions = self.decode_revisions()?;
        state.staff_changes = self.decode_staff_changes()?;
        Ok(state)
    }

    fn decode_staff_changes(&mut self) -> Result<StaffChanges, DecodeError> {
        if self.version < VERSION_11 {
            return Ok(StaffChanges::default());
        }
        let complete_after = LogIndex(self.source.read_record(Reader::u64)?);
        let mut changes = StaffChanges::beginning_after(complete_after);
        let mut last = None;
        for _ in 0..self.source.read_record(Reader::u64)? {
            let (subject, change) = self.source.read_record(staff_changes::read_change)?;
            if last.replace(subject) >= Some(subject) || change.index < complete_after {
                return Err(DecodeError::Damaged("the changes by staff are not in order"));
            }
            changes.insert(subject, change);
        }
        Ok(changes)
    }

    fn decode_revisions(&mut self) -> Result<Revisions, DecodeError> {
        let (mut revisions, mut last) = (Revisions::default(), None);
        if self.version != VERSION_10 {
            return Ok(revisions);
        }
        for _ in 0..self.source.read_record(Reader::u64)? {
            let (slot, index) = self.source.read_record(revisions::read_slot)?;
            if last.replace(slot) >= Some(slot) {
                return Err(DecodeError::Damaged("the revisions are not in order"));
            }
            revisions.insert(slot, index);
        }
        Ok(revisions)
    }

    fn decode_bans(&mut self) -> Result<Bans, DecodeError> {
        let (mut bans, mut last, has_terms) =
            (Bans::default(), String::new(), self.version >= VERSION_8);
        for _ in 0..self.source.read_record(Reader::u64)? {
            let (ban, player) = self.source.read_record(|it| {
                let player = read_next_name(it, &mut last)?;
                Ok((if has_terms { Ban::read(it)? } else { Ban::default() }, player))
            })?;
            if !bans.insert(player, ban) {
                return Err(DecodeError::Damaged("there are too many bans"));
            }
        }
        Ok(bans)
    }

    fn decode_hidden_players(&mut self) -> Result<HiddenPlayers, DecodeError> {
        let (mut hidden, mut last) = (HiddenPlayers::default(), String::new());
        for _ in 0..self.source.read_record(Reader::u64)? {
            let (player, hiding) = self
                .source
                .read_record(|it| Ok((read_next_name(it, &mut last)?, Hiding::read(it)?)))?;
            if !hidden.insert(player, hiding) {
                return Err(DecodeError::Damaged("there are too many hidden players"));
            }
        }
        Ok(hidden)
    }

    /// Reads the hidden players, and the display names.
    fn decode_players(&mut self) -> Result<HiddenPlayers, DecodeError> {
        if self.version < VERSION_6 {
            return Ok(HiddenPlayers::default());
        }
        let (hidden, mut last) = (self.decode_hidden_players()?, String::new());
        let mut left = self.source.read_record(Reader::u64)?;
        let mut loader = DisplayNameLoader::default();
        while left > 0 {
            let some = self.source.read_buffered_records(left, |it| {
                Ok((read_next_name(it, &mut last)?, DisplayName::read(it)?))
            })?;
            left -= some.len() as u64;
            if self.keeps {
                loader.add(&mut self.names, &some);
            } else {
                some.into_iter().for_each(|it| self.names.add_to_display_digest(it.0, it.1));
            }
            if left == 0 {
                loader.store(&mut self.names);
            }
            self.check_memory(0)?;
        }
        Ok(hidden)
    }

    fn decode_stagings(&mut self) -> Result<Stagings, DecodeError> {
        const INVALID: DecodeError = DecodeError::Damaged("the restores are not valid");
        let (mut stagings, scores) = (Stagings::new(), self.scores);
        if self.version < VERSION_7 {
            return Ok(stagings);
        }
        for _ in 0..self.source.read_record(Reader::u64)? {
            let (name, mut staging) = self.source.read_record(Staging::read_head)?;
            if self.version >= VERSION_8 && self.source.read_record(Reader::read_bool)? {
                staging.terms = Some(Terms {
                    reserved_bytes: self.source.read_record(Reader::u64)?,
                    bans: self.decode_bans()?,
                    hidden: self.decode_hidden_players()?,
                });
            }
            staging.board = (staging.parts > 0).then(|| self.decode_board()).transpose()?;
            for _ in 0..self.source.read_record(Reader::u64)? {
                self.source.read_record(|it| {
                    let by =
                        ApplyContext::new(LogIndex(it.u64()?), Timestamp(it.u64()?), Version::V6);
                    it.read_varint_bytes().map(|command| staging.defer(by, command))
                })?;
            }
            if staging.board.iter().any(|it| it.id != name)
                || stagings.insert(name, staging).is_some()
            {
                return Err(INVALID);
            }
        }
        self.scores = scores;
        if stagings.is_empty() && self.version == VERSION_7 { Err(INVALID) } else { Ok(stagings) }
    }

    fn decode_keys(&mut self, limits: Limits) -> Result<IdempotencyTable, DecodeError> {
        let mut keys = IdempotencyTable::with_limits(limits);
        let count = self.source.read_record(Reader::u64)?;
        let (mut left, mut room) = (count, Room::default());
        while left > 0 {
            let some = self.source.read_buffered_records(left, read_idempotency_record)?;
            left -= some.len() as u64;
            if !self.keeps {
                some.into_iter().for_each(|it| keys.add_to_digest(it.0, it.1, it.2));
            } else if keys.restore_records(&some) {
                room.grow(count - left, count, |room| keys.reserve(room));
            } else {
                return Err(DecodeError::Damaged("an idempotency key is there twice"));
            }
            self.check_memory(keys.memory_bytes())?;
        }
        Ok(keys)
    }

    /// Reads the part of version 6, and returns the version of commands and the entry that raised it.
    fn decode_key_history(
        &mut self,
        keys: &mut IdempotencyTable,
    ) -> Result<(Version, LogIndex), DecodeError> {
        if self.version < VERSION_6 {
            keys.derive_history(LogIndex(0)); // For the timeline; the watermarks do not count yet.
            return Ok((Version::BASE, LogIndex(0)));
        }
        let expected: &[Version] = match self.version {
            VERSION_11 => &[Version::V11],
            VERSION_10 => &[Version::V10],
            VERSION_9 => &[Version::V9],
            VERSION_8 => &[Version::V7, Version::V8],
            _ => &[Version::V6],
        };
        self.source.read_record(|reader| {
            let commands = Version::new(reader.u8()?);
            if !expected.contains(&commands) {
                return Err(DecodeError::UnknownVersion(commands.get()));
            }
            let raised_at = LogIndex(reader.u64()?);
            let watermarks =
                [Watermark::read(reader)?, Watermark::read(reader)?, Watermark::read(reader)?];
            const INVALID: DecodeError = DecodeError::Damaged("the timeline is not valid");
            let count =
                Some(reader.u64()?).filter(|it| *it <= Timeline::POINTS_MAX).ok_or(INVALID)?;
            let points =
                (0..count).map(|_| Ok((Timestamp(reader.u64()?), LogIndex(reader.u64()?))));
            let timeline = Timeline::from_points(points.collect::<Result<_, DecodeError>>()?);
            keys.restore_history(watermarks, timeline.ok_or(INVALID)?);
            Ok((commands, raised_at))
        })
    }

    /// A number, and as many names in ascending order.
    fn decode_names(&mut self) -> Result<Vec<Arc<str>>, DecodeError> {
        let (count, mut last) = (self.source.read_record(Reader::u64)?, String::new());
        (0..count)
            .map(|_| self.source.read_record(|it| read_next_name(it, &mut last)).map(Arc::from))
            .collect()
    }

    fn decode_board_extension(&mut self) -> Result<Option<Extension>, DecodeError> {
        if self.version < VERSION_5 || !self.source.read_record(Reader::read_bool)? {
            return Ok(None);
        }
        let rules = self.source.read_record(|it| RulesChange::default().read_extra(it))?;
        if rules != RulesChange::extra_of(&rules.applied_to(&Rules::default())) {
            return Err(DecodeError::Damaged("a board lacks a rule"));
        }
        let index = LogIndex(self.source.read_record(Reader::u64)?);
        let ended = self.decode_names()?;
        let discarded = self.decode_names()?;
        let effects = Effects { ended, discarded, dropped: self.decode_dropped_rows()? };
        Ok(Some((rules, (index, Arc::new(effects)))))
    }

    fn decode_dropped_rows(&mut self) -> Result<BTreeMap<Arc<str>, u64>, DecodeError> {
        let mut dropped = BTreeMap::new();
        if self.version < VERSION_11 {
            return Ok(dropped);
        }
        let mut last = String::new();
        for _ in 0..self.source.read_record(Reader::u64)? {
            let (ranking, rows) = self
                .source
                .read_record(|reader| Ok((read_next_name(reader, &mut last)?, reader.u64()?)))?;
            dropped.insert(ranking.into(), rows);
        }
        Ok(dropped)
    }

    fn decode_batches(&mut self, keys: &mut IdempotencyTable) -> Result<(), DecodeError> {
        let count = self.source.read_record(Reader::u64)?;
        for _ in 0..count {
            let batch = self.source.read_record(read_batch)?;
            if !self.keeps {
                keys.add_batch_to_digest(&batch);
            } else if !keys.restore_batch(batch) {
                return Err(DecodeError::Damaged("an idempotency key is there twice"));
            }
            self.check_memory(keys.memory_bytes())?;
        }
        if count == 0 && self.version == VERSION_4
            || self.keeps && keys.batches().len() as u64 != count
        {
            return Err(DecodeError::Damaged("there are more results of requests than are kept"));
        }
        Ok(())
    }

    pub(super) fn decode_board(&mut self) -> Result<BoardState, DecodeError> {
        let before = self.complete_bytes;
        let board = self.decode_rules_and_rankings()?;
        self.complete_bytes = before + board.memory_bytes();
        self.check_memory(0)?;
        Ok(board)
    }

    fn decode_rules_and_rankings(&mut self) -> Result<BoardState, DecodeError> {
        let id = self.source.read_record(|reader| {
            BoardId::new(reader.read_short_string()?)
                .map_err(|_| DecodeError::Damaged("a board has no valid name"))
        })?;
        let scope = RankingScope { board: id.clone(), season: None };
        if self.version == VERSION_1 {
            let rules = Rules::of_votes();
            let all_time = self.decode_all_time_ranking(scope, &rules)?;
            let created = LogIndex::default();
            return Ok(BoardState::from_parts(
                id,
                rules,
                created,
                all_time,
                Default::default(),
                None,
            ));
        }
        let (created, told) = self.source.read_record(|reader| {
            Ok((LogIndex(reader.u64()?), RulesChange::read_basic(reader)?))
        })?;
        let rules = told.applied_to(&Rules::default());
        let is_of_votes = id == BoardId::default();
        if !rules.are_valid()
            || told != RulesChange::basic_diff_from_default(&rules)
            || is_of_votes && !rules.has_same_ranking_rules(&Rules::of_votes())
        {
            return Err(DecodeError::Damaged("a board cannot have these rules"));
        }
        let (extra, effects) = self.decode_board_extension()?.unzip();
        let zone =
            if self.version >= VERSION_6 { self.source.read_record(Zone::read)? } else { None };
        let rules = Rules { zone, ..extra.unwrap_or_default().applied_to(&rules) };
        let all_time = self.decode_all_time_ranking(scope, &rules)?;
        let counts = self.source.read_record(|reader| Ok([reader.u64()?, reader.u64()?]))?;
        let mut seasons: [Vec<SeasonState>; 2] = [Vec::new(), Vec::new()];
        let mut names = BTreeSet::new();
        for (at, count) in counts.into_iter().enumerate() {
            for _ in 0..count {
                let season = self.decode_season(&id, &rules)?;
                if !names.insert(Arc::clone(&season.name)) {
                    return Err(DecodeError::Damaged("a board has a season twice"));
                }
                seasons[at].push(season);
            }
        }
        let [open, ended] = &seasons;
        let until = rules.season_until_ms.map(Timestamp);
        if !open_seasons_match_rules(open, &rules, until)
            || !ended.iter().all(has_ended)
            || effects.is_none() && ended.iter().any(|season| season.seal.is_some())
        {
            return Err(DecodeError::Damaged("a board has seasons that its rules do not allow"));
        }
        Ok(BoardState::from_parts(id, rules, created, all_time, seasons, effects))
    }

    fn decode_season(
        &mut self,
        board: &BoardId,
        rules: &Rules,
    ) -> Result<SeasonState, DecodeError> {
        let read =
            |reader: &mut Reader<'_>| read_season(reader, board, rules, &mut self.season_names);
        let mut season = self.source.read_record(read)?;
        let sealing =
            if self.version >= VERSION_5 { self.source.read_record(Reader::u8)? } else { 0 };
        let ranking = match (sealing, rules.ranking.counterpart()) {
            (0 | 1, _) => rules.ranking,
            (2, Some(other)) if self.version >= VERSION_10 => other,
            _ => return Err(DecodeError::Damaged("a season has no such seal")),
        };
        if sealing > 0 {
            let (index, digest) = self.source.read_record(|it| Ok((it.u64()?, it.u128()?)))?;
            season.seal = Some(Seal { index: LogIndex(index), digest: Digest::of(digest) });
        }
        let scope = RankingScope { board: board.clone(), season: Some(season.name.clone()) };
        (season.standings, _) = self.decode_ranking(scope, rules, season.seal.is_some())?;
        season.standings.switch_ranking(ranking);
        Ok(season)
    }

    fn decode_all_time_ranking(
        &mut self,
        scope: RankingScope,
        rules: &Rules,
    ) -> Result<Standings, DecodeError> {
        let (standings, lines) = self.decode_ranking(scope, rules, false)?;
        self.scores += lines;
        Ok(standings)
    }

    /// A ranking, and the number of its lines.
    fn decode_ranking(
        &mut self,
        scope: RankingScope,
        rules: &Rules,
        is_sealed: bool,
    ) -> Result<(Standings, u64), DecodeError> {
        let [changes, lines] = self.source.read_record(|it| Ok([it.u64()?, it.u64()?]))?;
        let mut ranking = StandingsBuilder::new(scope, rules, changes)?;
        let (mut left, mut room) = (lines, Room::default());
        while left > 0 {
            let Self { source, names, version, keeps, .. } = self;
            let rows = source.read_buffered_records(left, |reader| match *version {
                VERSION_6.. => Row::read(reader, is_sealed),
                version => Row::read_score(reader, version > VERSION_1, is_sealed),
            })?;
            left -= rows.len() as u64;
            if *keeps {
                room.grow(lines - left, lines, |room| names.reserve(room));
                let players: Vec<&str> = rows.iter().map(|row| row.player).collect();
                ranking.add_rows(&rows, &names.intern_many(&players))?;
            } else {
                rows.iter().try_for_each(|row| ranking.check_row(row))?;
            }
            self.check_memory(ranking.memory_bytes())?;
        }
        let standings = ranking.finish()?;
        self.complete_bytes += standings.memory_bytes();
        Ok((standings, lines))
    }
}

/// A name of an ascending list, which replaces the `last` one.
fn read_next_name<'a>(reader: &mut Reader<'a>, last: &mut String) -> Result<&'a str, DecodeError> {
    let name = types::checked(reader.read_short_string()?).ok().filter(|name| **last < **name);
    name.inspect(|name| (*name).clone_into(last))
        .ok_or(DecodeError::Damaged("a list of names is not valid"))
}

fn read_limits(reader: &mut Reader<'_>) -> Result<Limits, DecodeError> {
    Ok(Limits {
        kept_at_least: read_limit(reader)?,
        kept_at_most: read_limit(reader)?,
        age: Duration::from_millis(reader.u64()?),
        dropped_at_once: read_limit(reader)?,
    })
}

fn read_limit(reader: &mut Reader<'_>) -> Result<usize, DecodeError> {
    usize::try_from(reader.u64()?)
        .map_err(|_| DecodeError::Damaged("a limit is beyond what this machine can count"))
}

fn has_ended(season: &SeasonState) -> bool {
    matches!(season.until, SeasonEnd::Ended(_))
}

/// Whether these open seasons are exactly one of each kind that the rules ask for.
fn open_seasons_match_rules(
    open: &[SeasonState],
    rules: &Rules,
    named_until: Option<Timestamp>,
) -> bool {
    let wanted = rules.windows.iter().count() + usize::from(rules.season.is_some());
    let is_wanted = |(at, season): (usize, &SeasonState)| {
        let is_first = !open[..at].iter().any(|other| other.kind == season.kind);
        is_first
            && season.seal.is_none()
            && match season.kind {
                SeasonKind::Calendar(window) => {
                    rules.windows.has(window) && matches!(season.until, SeasonEnd::Planned(_))
                }
                SeasonKind::Named => {
                    rules.season.as_ref().map(SeasonName::as_str) == Some(&season.name)
                        && season.until == named_until.map_or(SeasonEnd::Open, SeasonEnd::Planned)
                }
            }
    };
    open.len() == wanted
        && (named_until.is_none() || rules.season.is_some())
        && open.iter().enumerate().all(is_wanted)
}

/// A season, still without its scores.
fn read_season(
    reader: &mut Reader<'_>,
    board: &BoardId,
    rules: &Rules,
    known_names: &mut HashSet<Arc<str>>,
) -> Result<SeasonState, DecodeError> {
    let name = types::checked(reader.read_short_string()?)
        .map_err(|_| DecodeError::Damaged("a season has no valid name"))?;
    let kind = match reader.u8()? {
        0 => SeasonKind::Calendar(Window::Day),
        1 => SeasonKind::Calendar(Window::Week),
        2 => SeasonKind::Calendar(Window::Month),
        3 => SeasonKind::Named,
        _ => return Err(DecodeError::Damaged("a season has no such kind")),
    };
    let from = Timestamp(reader.u64()?);
    let until = match (reader.u8()?, Timestamp(reader.u64()?)) {
        (0, Timestamp(0)) => SeasonEnd::Open,
        (1, end) => SeasonEnd::Planned(end),
        (2, end) => SeasonEnd::Ended(end),
        _ => return Err(DecodeError::Damaged("a season has no such end")),
    };
    let name = known_names.get(name).cloned().unwrap_or_else(|| {
        let name: Arc<str> = name.into();
        known_names.insert(Arc::clone(&name));
        name
    });
    Ok(SeasonState::new(board, rules, kind, name, from, until))
}

fn read_idempotency_record<'a>(
    reader: &mut Reader<'a>,
) -> Result<(Asked<'a>, Timestamp, Decision), DecodeError> {
    let key = reader.read_short_string()?;
    IdempotencyKey::validate(key)
        .map_err(|_| DecodeError::Damaged("an idempotency key is not valid"))?;
    let asked = Asked { key, fingerprint: reader.u128()? };
    let timestamp = Timestamp(reader.u64()?);
    let term = Term(reader.u64()?);
    let position = LogPosition::new(term, LogIndex(reader.u64()?));
    Ok((asked, timestamp, Decision { position, outcome: Outcome::read(reader)? }))
}

fn read_batch(reader: &mut Reader<'_>) -> Result<Batch, DecodeError> {
    let key = reader.read_short_string()?;
    IdempotencyKey::validate(key)
        .map_err(|_| DecodeError::Damaged("an idempotency key is not valid"))?;
    let fingerprint = reader.u128()?;
    let term = Term(reader.u64()?);
    let position = LogPosition::new(term, LogIndex(reader.u64()?));
    Batch::from_packed(key, fingerprint, position, reader.read_varint_bytes()?)
}
