//! Snapshots: the whole replicated state as compact versioned bytes, which replace the log before
//! them.
//!
//! Equal states have equal snapshots, byte for byte, on every node. A restored state answers every
//! later command as the original would: the same ranks and tie-breaks, the same replies to repeated
//! keys, and it drops keys at the same entries. The snapshot has the idempotency keys because
//! without them a retry that is still under way could count twice.
//!
//! Nodes keep snapshots and send them to others, so every version of the format stays readable; a
//! change of the layout gets a new version. Integers are little-endian. A *text* is its length in
//! bytes (one byte) and as many bytes of UTF-8.
//!
//! | bytes | version 2 |
//! |---|---|
//! | 1 | version: 2 |
//! | 8, 8, 8, 8 | limits on idempotency keys: kept at least, kept at most, age in milliseconds, dropped at once |
//! | 8 | how many boards follow, ascending by name (compared as bytes) |
//! | text, 8, rules | *board*: its name, the index of the entry that made it, and its [rules](crate::rules) where they are not the default |
//! | ranking | *board*: the ranking of all time |
//! | 8, 8 | *board*: the number of open seasons, the number of ended ones; the seasons follow in this order |
//! | text, 1 | *season*: its name; 0 for a day, 1 for a week, 2 for a month, 3 for a named one |
//! | 8, 1, 8 | *season*: when it began; 0 if its end is not known, 1 if it will end, 2 if it has ended; when |
//! | ranking | *season* |
//! | 8, 8 | *ranking*: the number of its changes so far, the number of lines that follow, best first |
//! | text | *line*: the player |
//! | 8, 8 | *line*: the score, signed; the number of the change that set it |
//! | number and bytes | *line*: the length of the score's metadata (a varint), and the metadata |
//! | 8 | how many idempotency keys follow, oldest first |
//! | text, 16 | *key*: the key, the fingerprint of its request |
//! | 8 | *key*: the timestamp of the entry that decided it |
//! | 8, 8 | *key*: term and index of that entry |
//! | 1 to 34 | *key*: the outcome, from its kind on, as in a [`reply`](crate::reply) |
//! | 16 | the [`Digest`] of the state |
//! | 16 | XXH3 (128 bits, seed 0) of all bytes before |
//!
//! Version 3 has 8 more bytes after the first one: how many milliseconds the time of the boards is
//! behind that of the log. A node writes it only if an operator has set the time, so that nodes of
//! the previous release can read all other snapshots.
//!
//! Version 4 has these 8 bytes too, which may be 0, and the records of requests with several scores
//! after the keys. A node writes it only if there are any.
//!
//! | bytes | version 4 |
//! |---|---|
//! | 8 | how many records follow, oldest first |
//! | text, 16 | *record*: the idempotency key, the fingerprint of its request |
//! | 8, 8 | *record*: term and index of the entry that decided it |
//! | number and bytes | *record*: the length of the outcomes (a varint), and the [packed](crate::idempotency) outcomes of all scores |
//!
//! Version 5 is version 4, perhaps with no such records, and with the following. A node writes it
//! only if a command of version 5 has left its mark.
//!
//! | bytes | version 5 |
//! |---|---|
//! | 1 | *board*, after its rules: 1 if the next two rows follow, else 0 |
//! | extra rules, 8 | *board*: all its [extra rules](crate::rules::RulesChange); the last entry that ended or discarded seasons |
//! | 8, texts, 8, texts | *board*: the seasons that this entry ended, and those that it discarded |
//! | 1, 8, 16 | *season*, before its ranking: 1 if it is sealed, and then the index and digest of the seal |
//! | text | *line* of an erased player in a sealed season: a 0 byte, and the number of its change in decimal |
//! | 8, texts | after the records: the banned players, ascending |
//!
//! Version 6 is version 5, perhaps with none of that, and with the following after the bans. A node
//! writes it once the log has raised the version of commands.
//!
//! | bytes | version 6 |
//! |---|---|
//! | 1, 8 | the version of commands, and the entry that raised it to 6 |
//! | 8, 1 | three *watermarks*, for single keys, small batches and large ones: the last entry whose key may have been dropped, and how many pairs follow |
//! | 8, 8 | *watermark*, ascending: an entry that decided a key, and the last one that found it again |
//! | 8 | how many points of the timeline follow, ascending |
//! | 8, 8 | *point*: a timestamp, and an index up to which no entry is later |
//! | 8 | how many hidden players follow, ascending |
//! | text, text, 8 | *hidden player*: the player, the reason, the time |
//! | 8 | how many display names follow, ascending by player |
//! | text, text, 1 | *display name*: the player, the name, 1 if a token has claimed it |
//! | zone | also *board*, before its ranking: its time zone, as in a command |
//! | number, 1 | also *line*, at its end: the time of the score, or 0; the sum of 1 if its player is hidden, 2 if a ban hides it, 4 if the score is hidden |
//! | text, 8 | *line* of a hidden score: the reason, the time |
//!
//! Version 7 is version 6 with the following after the display names. A node writes it only while a board
//! is being restored.
//!
//! | bytes | version 7 |
//! |---|---|
//! | 8 | how many restores follow |
//! | text, 1, 1, 1 | *restore*: its board; whether it replaces, merges, forces |
//! | 8, 8, 8, 8, 8 | *restore*: its id, the time of its last step, the number of its parts, the ranking and the change of its last line |
//! | board | *restore*, if it has a part |
//! | 8 | *restore*: how many commands of its backlog follow |
//! | 8, 8, number and bytes | *command*: its index, its time, its length and its bytes |
//!
//! Version 8 is version 7, perhaps without restores, and with the following. A node writes it once the log has
//! raised the version of commands to 7 or 8.
//!
//! | bytes | version 8 |
//! |---|---|
//! | 1, text, 8 | after each banned player: 1 if the ban keeps the scores; its reason or an empty text; its time or 0 |
//! | 1 | *restore*, before its board: 1 if it began in version 7 of commands or later, and the next row follows |
//! | 8, bans, hidden players | *restore*: its reserved bytes; the bans and the hidden players at its first step, as above |
//!
//! Version 9 is version 8 with the following. A node writes it once the log has raised the version of commands to 9.
//!
//! | bytes | version 9 |
//! |---|---|
//! | 8, 8 | after the timeline: index and time of the [`ErasureMark`] |
//!
//! Version 10 is version 9 with the following. A node writes it once the log has raised the version of commands to 10.
//!
//! | bytes | version 10 |
//! |---|---|
//! | 1 | *season*: 2 in place of the 1 for its seal, if it has ordinal ranks and its board competition ranks, or the reverse |
//! | 8 | after the restores: how many slots of `revisions.rs` follow, ascending |
//! | number, 8 | *slot*: its number, and the index of the last entry about it |
//!
//! Version 11 is version 10 with the following. A node writes it once the log has raised the version of commands to 11.
//!
//! | bytes | version 11 |
//! |---|---|
//! | rules | *board*: they can have `named_seasons_kept`, if that differs from `seasons_kept` |
//! | 8 | *board*, after the discarded seasons: how many rankings have lost rows by that entry, ascending |
//! | text, 8 | *ranking*: the name of its season or `all`, and the number of these rows |
//! | 1 | *display name*: 2 in place of the 1 for a claim, if it is locked |
//! | 8, 8 | in place of the slots: the entry after which `staff_changes.rs` has all changes, and how many follow, ascending |
//! | 8, 8, 8 | *change*: the hash of its subject, its index, its time |
//!
//! Version 1 had no rules, no seasons and no metadata: a board had its name and one ranking.
//!
//! No bytes follow. The digest covers the records; the hash at the end also covers the limits, the
//! timeline, those pairs and the order of the keys, which the digest does not. Both guard against bugs and broken memory, not
//! against forged snapshots. A forged snapshot is refused, or it is a state that some log could
//! have led to, as far as later commands can tell. The decoder trusts no length until it has the
//! bytes.

use std::io;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use raft_state_machine::{LogIndex, RestoreError, Timestamp};
use xxhash_rust::xxh3::Xxh3;

use crate::bans::Bans;
use crate::board::{BoardState, SeasonEnd};
use crate::board_time::BoardTime;
use crate::encoding::codec::{self, DecodeError};
use crate::encoding::digest::Digest;
use crate::erasure_mark::ErasureMark;
use crate::hiding::HiddenPlayers;
use crate::idempotency::{BatchRecords, Limits, Records, Timeline, Watermark};
use crate::leaderboard::Leaderboard;
use crate::leaderboard::condition::revisions::{self, Revisions};
use crate::ranking::names::NameStore;
use crate::ranking::ordered_index::OrderedIndex;
use crate::ranking::standings::Standings;
use crate::rules::RulesChange;
use crate::staff_changes::{self, StaffChanges};
use crate::staging::Stagings;
use crate::version::Version;
use crate::zone::Zone;

mod outline;
pub mod read;
mod room;
mod source;
pub use read::{Contents, check};
use read::{Decoder, TooLarge};

const VERSION: u8 = 2;
/// The version with a separate time of the boards.
const VERSION_3: u8 = 3;
/// The version with records of requests with several scores.
const VERSION_4: u8 = 4;
/// The version with extra rules, seals and bans.
const VERSION_5: u8 = 5;
/// The version with the version of commands, and the watermarks of dropped keys.
const VERSION_6: u8 = 6;
/// The version with boards that are being restored.
const VERSION_7: u8 = 7;
/// The version with the terms of bans and of restores.
const VERSION_8: u8 = 8;
/// The version with the mark of the last erasure.
const VERSION_9: u8 = 9;
/// The version with revisions, and with a sealed season's own ranking.
const VERSION_10: u8 = 10;
/// The version with locked names, counts of dropped rows, a separate number of named seasons, and
/// the changes by staff.
const VERSION_11: u8 = 11;
/// The first version, which is still readable.
const VERSION_1: u8 = 1;
const HASH_BYTES: usize = size_of::<u128>();
/// How many bytes are collected before they are hashed and written.
const BUFFER_BYTES: usize = 128 << 10;

/// The size of the longest line with any metadata, and of the results of a thousand scores, is
/// below this.
const PUT_BYTES_MAX: usize = 48 << 10;

/// A state at one moment. It does not change with the leaderboard, and shares the unchanged parts
/// with it.
#[derive(Debug)]
pub struct Captured {
    time: BoardTime,
    boards: Vec<Arc<BoardState>>,
    names: NameStore,
    limits: Limits,
    keys: Records,
    batches: BatchRecords,
    bans: Bans,
    hidden: HiddenPlayers,
    display_index: OrderedIndex,
    commands: Version,
    raised_at: LogIndex,
    watermarks: [Watermark; 3],
    timeline: Timeline,
    erasure_mark: Option<ErasureMark>,
    stagings: Stagings,
    revisions: Revisions,
    staff_changes: StaffChanges,
    digest: Digest,
}

impl Leaderboard {
    /// Captures the whole state. The time depends on the number of boards and of thousands of keys,
    /// not on the number of players or seasons.
    pub fn capture(&self) -> Captured {
        let (names, boards) = self.names_and_boards();
        Captured {
            time: self.board_time(),
            boards: boards.capture(),
            names: names.name_store().clone(),
            limits: self.keys().limits(),
            keys: self.keys().records().clone(),
            batches: self.keys().batches().clone(),
            bans: self.bans().clone(),
            hidden: self.hidden.clone(),
            display_index: names.display_index().clone(),
            commands: self.command_version(),
            raised_at: self.raised_at(),
            watermarks: self.keys().watermarks().map(Watermark::clone),
            timeline: self.keys().timeline().clone(),
            erasure_mark: self.erasure_mark(),
            stagings: self.stagings.clone(),
            revisions: self.revisions.clone(),
            staff_changes: self.staff_changes.clone(),
            digest: self.digest(),
        }
    }

    /// Encodes the whole state as a snapshot: about 25 bytes and the name for each player, about 80
    /// bytes and the text for each known key.
    #[must_use]
    pub fn to_snapshot(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.capture().write(&mut bytes).expect("memory takes everything");
        bytes.into()
    }

    /// Decodes the bytes of [`Leaderboard::to_snapshot`], in this version or an earlier one. The
    /// limits on idempotency keys are those of the snapshot: they are part of the replicated
    /// behaviour.
    ///
    /// # Errors
    /// For bytes of a newer version, and for bytes that no version wrote, such as damaged ones.
    /// Never panics, and takes memory only in proportion to the bytes that are there.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Self, DecodeError> {
        Decoder::new(&mut &*bytes, true).decode_all()
    }

    /// Like [`Leaderboard::from_snapshot`], but never has all bytes in memory, and gives up with
    /// [`TooLarge`] as soon as the state takes more than `bytes_max`.
    pub(crate) fn read_snapshot(
        from: &mut dyn io::Read,
        bytes_max: u64,
    ) -> Result<Self, RestoreError> {
        let mut decoder = Decoder::new(from, true);
        decoder.bytes_max = bytes_max;
        let state = decoder.decode_all();
        if decoder.is_too_large {
            return Err(TooLarge { bytes_max }.into());
        }
        Ok(decoder.source.prefer_io_error(state)?)
    }
}

impl Captured {
    /// Writes the bytes of the snapshot.
    pub(crate) fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        let mut out = HashingWriter::new(to);
        let head = out.buffer()?;
        let version = self.min_format_version();
        head.push(version);
        if version >= VERSION_3 {
            head.put_u64_le(self.time.behind_ms);
        }
        put_limits(head, self.limits);
        put_element_count(head, self.boards.len());
        for board in &self.boards {
            write_board(board, &self.names, version, &mut out)?;
        }
        put_element_count(out.buffer()?, self.keys.len());
        for record in self.keys.iter() {
            record.encode_into(out.buffer()?);
        }
        if version >= VERSION_4 {
            put_element_count(out.buffer()?, self.batches.len());
            for batch in self.batches.iter() {
                batch.encode_into(out.buffer()?);
            }
        }
        if version >= VERSION_5 {
            write_bans(&self.bans, version, &mut out)?;
        }
        if version >= VERSION_6 {
            let tail = out.buffer()?;
            tail.put_u8(self.commands.get());
            tail.put_u64_le(self.raised_at.0);
            self.watermarks.iter().for_each(|watermark| watermark.encode_into(tail));
            self.timeline.encode_into(tail);
            if let Some(mark) = self.erasure_mark {
                mark.encode_into(tail);
            }
            self.write_players(&mut out)?;
        }
        if version >= VERSION_7 {
            self.write_stagings(version, &mut out)?;
        }
        if version >= VERSION_11 {
            self.write_staff_changes(&mut out)?;
        } else if version == VERSION_10 {
            put_element_count(out.buffer()?, self.revisions.iter().len());
            for (slot, index) in self.revisions.iter() {
                revisions::put_slot(out.buffer()?, slot, index);
            }
        }
        out.buffer()?.extend_from_slice(&self.digest.get().to_le_bytes());
        out.finish()
    }

    /// The oldest version that can hold the state, so that older releases read it if they can.
    fn min_format_version(&self) -> u8 {
        if self.commands >= Version::V11 {
            VERSION_11
        } else if self.commands >= Version::V10 {
            VERSION_10
        } else if self.commands.marks_erasures() {
            VERSION_9
        } else if self.commands.records_undos_and_bans() {
            VERSION_8
        } else if !self.stagings.is_empty() {
            VERSION_7
        } else if self.commands > Version::BASE {
            VERSION_6
        } else if self.bans.len() > 0
            || self.boards.iter().any(|board| board.version.extends_boards())
        {
            VERSION_5
        } else if self.batches.len() > 0 {
            VERSION_4
        } else if self.time.behind_ms > 0 {
            VERSION_3
        } else {
            VERSION
        }
    }

    fn write_players(&self, out: &mut HashingWriter<'_>) -> io::Result<()> {
        write_hidden_players(&self.hidden, out)?;
        let names = self.names.display_names(&self.display_index);
        put_element_count(out.buffer()?, names.len());
        for (player, name) in names {
            name.encode_into(player, out.buffer()?);
        }
        Ok(())
    }

    fn write_staff_changes(&self, out: &mut HashingWriter<'_>) -> io::Result<()> {
        out.buffer()?.put_u64_le(self.staff_changes.complete_after().0);
        put_element_count(out.buffer()?, self.staff_changes.iter().len());
        for (subject, change) in self.staff_changes.iter() {
            staff_changes::put_change(out.buffer()?, subject, change);
        }
        Ok(())
    }

    fn write_stagings(&self, version: u8, out: &mut HashingWriter<'_>) -> io::Result<()> {
        put_element_count(out.buffer()?, self.stagings.len());
        for (name, staging) in &self.stagings {
            staging.encode_head(name, out.buffer()?);
            if version >= VERSION_8 {
                out.buffer()?.put_u8(staging.terms.is_some().into());
            }
            if let Some(terms) = &staging.terms {
                out.buffer()?.put_u64_le(terms.reserved_bytes);
                write_bans(&terms.bans, version, out)?;
                write_hidden_players(&terms.hidden, out)?;
            }
            if let Some(board) = &staging.board {
                write_board(board, &self.names, version, out)?;
            }
            put_element_count(out.buffer()?, staging.backlog().len());
            for (by, command) in staging.backlog() {
                let record = out.buffer()?;
                record.put_u64_le(by.index.0);
                record.put_u64_le(by.now.0);
                codec::put_varint_bytes(record, command);
            }
        }
        Ok(())
    }
}

fn write_bans(bans: &Bans, version: u8, out: &mut HashingWriter<'_>) -> io::Result<()> {
    put_element_count(out.buffer()?, bans.len());
    for (player, ban) in bans.iter() {
        codec::put_short_string(out.buffer()?, player);
        if version >= VERSION_8 {
            ban.encode_into(out.buffer()?);
        }
    }
    Ok(())
}

fn write_hidden_players(hidden: &HiddenPlayers, out: &mut HashingWriter<'_>) -> io::Result<()> {
    put_element_count(out.buffer()?, hidden.len());
    for (player, hiding) in hidden.iter_after("") {
        codec::put_short_string(out.buffer()?, player);
        hiding.encode_into(out.buffer()?);
    }
    Ok(())
}

fn write_board(
    board: &BoardState,
    players: &NameStore,
    version: u8,
    out: &mut HashingWriter<'_>,
) -> io::Result<()> {
    let head = out.buffer()?;
    codec::put_short_string(head, board.id.as_str());
    head.put_u64_le(board.created.0);
    RulesChange::basic_diff_from_default(&board.rules).encode_basic_into(head);
    if version >= VERSION_5 {
        head.put_u8(board.version.extends_boards().into());
    }
    if board.version.extends_boards() {
        board.encode_extension(head);
        for names in [&board.effects.1.ended, &board.effects.1.discarded] {
            out.write_strings(names.len(), names.iter().map(|name| &**name))?;
        }
        if version >= VERSION_11 {
            let dropped = &board.effects.1.dropped;
            put_element_count(out.buffer()?, dropped.len());
            for (ranking, rows) in dropped {
                codec::put_short_string(out.buffer()?, ranking);
                out.buffer()?.put_u64_le(*rows);
            }
        }
    }
    if version >= VERSION_6 {
        Zone::encode_into(board.rules.zone.as_ref(), out.buffer()?);
    }
    write_ranking(&board.all_time, players, version, out)?;
    put_element_count(out.buffer()?, board.open.len());
    put_element_count(out.buffer()?, board.ended.len());
    for season in board.seasons() {
        let head = out.buffer()?;
        codec::put_short_string(head, &season.name);
        head.put_u8(season.kind.number());
        head.put_u64_le(season.from.0);
        let (kind, until) = match season.until {
            SeasonEnd::Open => (0, Timestamp::default()),
            SeasonEnd::Planned(end) => (1, end),
            SeasonEnd::Ended(end) => (2, end),
        };
        head.put_u8(kind);
        head.put_u64_le(until.0);
        if version >= VERSION_5 {
            head.put_u8(u8::from(season.seal.is_some()) + u8::from(board.has_own_ranking(season)));
        }
        if let Some(seal) = season.seal {
            head.put_u64_le(seal.index.0);
            head.put_u128_le(seal.digest.get());
        }
        write_ranking(&season.standings, players, version, out)?;
    }
    Ok(())
}

fn write_ranking(
    standings: &Standings,
    players: &NameStore,
    version: u8,
    out: &mut HashingWriter<'_>,
) -> io::Result<()> {
    let head = out.buffer()?;
    head.put_u64_le(standings.change_count());
    head.put_u64_le(standings.row_count());
    for rows in standings.stored_rows(players) {
        for row in &rows {
            match version {
                VERSION_6.. => row.encode_into(out.buffer()?),
                _ => row.encode_score_into(out.buffer()?),
            }
        }
    }
    Ok(())
}

/// A writer that hashes its output.
struct HashingWriter<'a> {
    to: &'a mut dyn io::Write,
    hash: Xxh3,
    /// Bytes that were neither hashed nor written yet.
    gathered: Vec<u8>,
}

impl<'a> HashingWriter<'a> {
    fn new(to: &'a mut dyn io::Write) -> Self {
        Self { to, hash: Xxh3::new(), gathered: Vec::with_capacity(BUFFER_BYTES) }
    }

    /// The buffer for the next few bytes.
    fn buffer(&mut self) -> io::Result<&mut Vec<u8>> {
        // No single call puts more bytes than this.
        if self.gathered.len() + PUT_BYTES_MAX > BUFFER_BYTES {
            self.flush_buffer()?;
        }
        Ok(&mut self.gathered)
    }

    fn write_strings<'t>(
        &mut self,
        count: usize,
        mut texts: impl Iterator<Item = &'t str>,
    ) -> io::Result<()> {
        put_element_count(self.buffer()?, count);
        texts.try_for_each(|text| self.buffer().map(|bytes| codec::put_short_string(bytes, text)))
    }

    fn flush_buffer(&mut self) -> io::Result<()> {
        self.hash.update(&self.gathered);
        self.to.write_all(&self.gathered)?;
        self.gathered.clear();
        Ok(())
    }

    /// Writes the rest, and the hash of all bytes.
    fn finish(mut self) -> io::Result<()> {
        self.flush_buffer()?;
        self.to.write_all(&self.hash.digest128().to_le_bytes())
    }
}

fn put_limits(bytes: &mut Vec<u8>, limits: Limits) {
    let Limits { kept_at_least, kept_at_most, age, dropped_at_once } = limits;
    put_element_count(bytes, kept_at_least);
    put_element_count(bytes, kept_at_most);
    // Ages are whole milliseconds, so the fraction of a limit never matters.
    let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    bytes.extend_from_slice(&age.to_le_bytes());
    put_element_count(bytes, dropped_at_once);
}

fn put_element_count(bytes: &mut Vec<u8>, count: usize) {
    bytes.extend_from_slice(&(count as u64).to_le_bytes());
}

#[cfg(test)]
mod tests;
