use super::*;
use crate::Capture;

const POSITION: LogPosition = LogPosition { term: Term(7), index: LogIndex(1000) };
const LOST: LogPosition = LogPosition { term: Term(8), index: LogIndex(1002) };

fn backup_of(state: impl Into<Capture>) -> Backup {
    let (cluster, timestamp) = ("zoë".to_owned(), Timestamp(5));
    Backup {
        cluster,
        position: POSITION,
        timestamp,
        state: state.into(),
        lost: Some(LOST),
        replay_differs: None,
    }
}

fn file_of(state: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    backup_of(state.to_vec()).write_to(&mut file).unwrap();
    file
}

fn state_of_length(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

/// Also checks that all that a reader gets before the error is right, and that the error stays.
#[track_caller]
fn assert_refused(file: &[u8], state: &[u8]) {
    let error = BackupReader::new(file).map_or_else(
        |error| error,
        |mut reader| {
            let mut read = Vec::new();
            let error = reader.read_to_end(&mut read).unwrap_err();
            assert!(state.starts_with(&read) && reader.read(&mut [0]).is_err());
            error
        },
    );
    assert_eq!(error.kind(), ErrorKind::InvalidData);
}

#[test]
fn backup_of_any_length_is_read_as_written() {
    for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES] {
        let (state, mut read) = (state_of_length(length), Vec::new());
        let file = file_of(&state);
        let mut reader = BackupReader::new(&file[..]).unwrap();
        reader.read_to_end(&mut read).unwrap();
        assert!(read == state && reader.has_checksums(), "{length}");
        let head = (reader.cluster.as_str(), reader.position, reader.timestamp, reader.lost);
        assert_eq!(head, ("zoë", POSITION, Timestamp(5), Some(LOST)));
    }
}

#[test]
fn backup_with_any_cut_or_flipped_bit_is_refused() {
    let state = b"123";
    let file = file_of(state);
    for at in 0..file.len() {
        assert_refused(&file[..at], state);
        assert_refused(&file[at + 1..], state);
        for bit in 0..8 {
            let mut flipped = file.clone();
            flipped[at] ^= 1 << bit;
            assert_refused(&flipped, state);
        }
    }
    assert_refused(&[&file[..], &[0]].concat(), state);
}

#[test]
fn backup_with_missing_or_swapped_chunks_is_refused() {
    let state = state_of_length(2 * CHUNK_BYTES);
    let file = file_of(&state);
    let frame_bytes = |content| 4 + content + 16;
    let (rest, end) = file.split_at(file.len() - frame_bytes(0) - frame_bytes(8));
    let (rest, second) = rest.split_at(rest.len() - frame_bytes(CHUNK_BYTES));
    let (head, first) = rest.split_at(rest.len() - frame_bytes(CHUNK_BYTES));
    assert_refused(&[head, first].concat(), &state);
    assert_refused(&[head, first, second].concat(), &state);
    assert_refused(&[head, first, end].concat(), &state);
    assert_refused(&[head, second, first, end].concat(), &state);
}

#[test]
fn backup_whose_capture_fails_is_refused() {
    let (state, mut file) = (state_of_length(CHUNK_BYTES), Vec::new());
    let written = state.clone();
    let capture = Capture::new(move |to| to.write_all(&written).and(Err(ErrorKind::Other.into())));
    backup_of(capture).write_to(&mut file).unwrap_err();
    assert_refused(&file, &state);
}

/// A buffered writer swallows the error if only its drop flushes it.
#[test]
fn backup_to_buffered_writer_without_room_fails() {
    let mut room = vec![0_u8; file_of(b"123").len() - 1];
    let mut to = io::BufWriter::new(&mut room[..]);
    let error = backup_of(b"123".to_vec()).write_to(&mut to).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::WriteZero);
}

#[test]
fn legacy_file_with_damaged_head_is_refused() {
    let whole = b"[{\"term\":7,\"index\":1000},5]\nstate";
    assert_eq!(BackupReader::new(&whole[..]).unwrap().position, POSITION);
    for end in 0..=whole.len() - "\nstate".len() {
        assert_refused(&whole[..end], b"");
    }
    assert_refused(&[&LEGACY_MAGIC[..], &[b'1'; 1000]].concat(), b"");
}

#[test]
fn format_of_version_1_is_pinned() {
    let hex: String = file_of(b"123").iter().map(|byte| format!("{byte:02x}")).collect();
    let pinned = [
        "524146544241434b01000000",
        "2c0000000700000000000000e80300000000000005000000000000000800000000000000ea030000000000007a6fc3ab",
        "d61f7409748461ee17f1468054d5766a",
        "030000003132331af8b2f25a60330646e76dd29bbbc9e1",
        "0800000003000000000000000415cdc9f0aba334393cf9f8a1427847",
    ];
    assert_eq!(hex, pinned.concat());
}
