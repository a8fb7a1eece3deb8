//! A board that is being restored. It arrives in parts, and nothing shows it until it is whole.
//!
//! Part 0 is its *outline*: the board as in a [snapshot](crate::snapshot), without rows. Each later
//! part has the number of a ranking as a varint, and rows as in a snapshot. Rankings and their rows'
//! `seq` ascend, so that each row can be checked at once, and a staged board is always a valid one.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};
use raft_env::sim;
use raft_state_machine::{LogIndex, Timestamp};

use crate::bans::Bans;
use crate::board::{ApplyContext, BoardState};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::hiding::{HIDING_BYTES, HiddenPlayers};
use crate::ranking::names::Names;
use crate::ranking::standings::{Row, Standings};
use crate::types::BoardId;
use crate::version::Version;

/// The most restores at a time.
pub(crate) const STAGINGS_MAX: usize = 16;

/// A restore ends after so long without a step.
const IDLE_MS_MAX: usize = 10 * 60_000;

/// The most memory of a backlog. The last step applies all of it, and other writes wait for that.
pub const BACKLOG_BYTES_MAX: usize = 32 << 20;
/// For each command. None has more than one score, which may become a row.
const BACKLOG_OVERHEAD_BYTES: usize = 100;

/// A part of this size takes some milliseconds to apply.
const PART_BYTES: usize = 96 << 10;

/// The restores in progress, by their boards.
pub(crate) type Stagings = BTreeMap<BoardId, Staging>;

/// How a restore treats the live board.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mode {
    /// Whether a live board may exist.
    pub(crate) replaces: bool,
    /// Whether the scores that come during the upload also go to the restored board.
    pub(crate) merges: bool,
    /// Whether the restored board may have conflicts.
    pub(crate) forces: bool,
}

/// What the first step of a restore has fixed.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    /// The memory for the next two fields and the backlog. It counts as used from the start, so a
    /// backlog needs no admission as it grows.
    pub(crate) reserved_bytes: u64,
    /// The bans and the hidden players with which the backlog begins.
    pub(crate) bans: Bans,
    pub(crate) hidden: HiddenPlayers,
}

impl Terms {
    fn fits(&self, backlog_bytes: usize) -> bool {
        (sanctions_bytes(&self.bans, &self.hidden) + backlog_bytes) as u64 <= self.reserved_bytes
    }
}

/// The memory of these bans and hidden players.
pub(crate) fn sanctions_bytes(bans: &Bans, hidden: &HiddenPlayers) -> usize {
    bans.memory_bytes() + hidden.len() * HIDING_BYTES
}

/// A restore in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Staging {
    pub(crate) id: LogIndex,
    pub(crate) replaces: bool,
    pub(crate) merges: bool,
    pub(crate) forces: bool,
    /// `None` if it began in version 6 of commands.
    pub(crate) terms: Option<Terms>,
    pub(crate) last_step: Timestamp,
    pub(crate) parts: u64,
    /// The ranking and the `seq` of the last row.
    last_row: (u64, u64),
    /// `None` before the first part.
    pub(crate) board: Option<BoardState>,
    /// The commands since the first step that the whole board must get, such as erasures.
    backlog: Vec<(ApplyContext, Bytes)>,
    backlog_bytes: usize,
    backlog_digest: Digest,
}

impl Staging {
    pub(crate) fn new(mode: Mode, terms: Option<Terms>, by: ApplyContext) -> Self {
        let Mode { replaces, merges, forces } = mode;
        Self { id: by.index, replaces, merges, forces, terms, last_step: by.now, ..Self::default() }
    }

    pub(crate) fn rankings(&self) -> impl Iterator<Item = &Standings> {
        self.board.iter().flat_map(BoardState::all_rankings)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.terms
            .as_ref()
            .map_or(self.backlog_bytes, |it| it.reserved_bytes.min(u32::MAX.into()) as usize)
            + self.board.as_ref().map_or(0, BoardState::memory_bytes)
    }

    pub(crate) fn exceeds_limits(&self, now: Timestamp) -> bool {
        now.0.abs_diff(self.last_step.0)
            > sim::cluster_knob("pause of a restore", IDLE_MS_MAX, 10_000) as u64
            || self.backlog_bytes
                > sim::cluster_knob("backlog of a restore", BACKLOG_BYTES_MAX, 4096)
            || self.terms.as_ref().is_some_and(|it| !it.fits(self.backlog_bytes))
    }

    pub(crate) fn backlog(&self) -> &[(ApplyContext, Bytes)] {
        &self.backlog
    }

    pub(crate) fn defer(&mut self, by: ApplyContext, command: &[u8]) {
        let mut bytes =
            [self.backlog.len() as u64, by.index.0, by.now.0].map(u64::to_le_bytes).concat();
        bytes.extend(command);
        self.backlog_digest.add(&bytes);
        self.backlog_bytes += command.len() + BACKLOG_OVERHEAD_BYTES;
        // As a snapshot gives it back.
        let by = ApplyContext::new(by.index, by.now, Version::V6);
        self.backlog.push((by, Bytes::copy_from_slice(command)));
    }

    /// Adds the next part. After an error, the restore must end.
    pub(crate) fn add_part(
        &mut self,
        name: &str,
        part: &[u8],
        names: &mut Names,
        cluster: Version,
    ) -> Result<(), DecodeError> {
        const MISMATCH: DecodeError = DecodeError::Damaged("the part does not fit the board");
        self.parts += 1;
        let Some(board) = &mut self.board else {
            let board = self.board.insert(BoardState::decode_outline(part, cluster)?);
            // It stays if it can be of this log: the keys of an import derive from it, and the board has its rows.
            board.created = board.created.min(self.id);
            return if board.id.as_str() == name { Ok(()) } else { Err(MISMATCH) };
        };
        let reader = &mut Reader(part);
        let number = reader.varint()?;
        let ranking = usize::try_from(number).ok().and_then(|it| board.rankings_mut().nth(it));
        let (standings, is_sealed) = ranking.ok_or(MISMATCH)?;
        while !reader.0.is_empty() {
            let record = Row::read(reader, is_sealed)?;
            let (player, row) = (names.intern(record.player), (number, record.place.seq));
            if std::mem::replace(&mut self.last_row, row) >= row
                || !(1..=standings.change_count()).contains(&record.place.seq)
                || standings.player_place(player).is_some()
            {
                return Err(MISMATCH);
            }
            standings.insert(player, record);
        }
        Ok(())
    }

    /// Appends all but the terms, the board and the backlog.
    pub(crate) fn encode_head(&self, name: &BoardId, bytes: &mut Vec<u8>) {
        codec::put_short_string(bytes, name.as_str());
        bytes.put_slice(&[self.replaces.into(), self.merges.into(), self.forces.into()]);
        for number in [self.id.0, self.last_step.0, self.parts, self.last_row.0, self.last_row.1] {
            bytes.put_u64_le(number);
        }
    }

    pub(crate) fn read_head(reader: &mut Reader<'_>) -> Result<(BoardId, Self), DecodeError> {
        let name = BoardId::new(reader.read_short_string()?);
        let staging = Self {
            replaces: reader.read_bool()?,
            merges: reader.read_bool()?,
            forces: reader.read_bool()?,
            id: LogIndex(reader.u64()?),
            last_step: Timestamp(reader.u64()?),
            parts: reader.u64()?,
            last_row: (reader.u64()?, reader.u64()?),
            ..Self::default()
        };
        Ok((name.map_err(|_| DecodeError::Damaged("a board has no valid name"))?, staging))
    }

    pub(crate) fn add_to_digest(&self, name: &BoardId, digest: &mut Digest) {
        let mut bytes = vec![b'R'];
        self.encode_head(name, &mut bytes);
        bytes.put_u128_le(self.board.as_ref().map_or_default(BoardState::digest).get());
        bytes.put_u128_le(self.backlog_digest.get());
        if let Some(Terms { reserved_bytes, bans, hidden }) = &self.terms {
            bytes.put_u64_le(*reserved_bytes);
            bytes.put_u128_le(bans.digest().and(hidden.digest()).get());
        }
        digest.add(&bytes);
    }
}

/// The parts of a board, for a restore under this name.
pub(crate) fn parts(board: &BoardState, names: &Names, name: &BoardId) -> Vec<Vec<u8>> {
    let mut parts = vec![board.encode_outline(name)];
    let bytes_max = sim::knob("bytes in a part of a board", PART_BYTES, 30);
    for (number, standings) in (0..).zip(board.all_rankings()) {
        let mut rows = standings.stored_rows_by_seq(names.name_store()).flatten().peekable();
        while rows.peek().is_some() {
            let mut part = Vec::new();
            codec::put_varint(&mut part, number);
            while let Some(row) = rows.next_if(|_| part.len() < bytes_max) {
                row.encode_into(&mut part);
            }
            parts.push(part);
        }
    }
    parts
}

/// The metadata in a part with rows, up to any damage. The state does not check that it is JSON.
pub fn part_metadata(part: &[u8]) -> impl Iterator<Item = &str> {
    let mut reader = Reader(part);
    let _ranking = reader.varint();
    std::iter::from_fn(move || Row::read(&mut reader, true).ok()).filter_map(|row| row.metadata)
}
