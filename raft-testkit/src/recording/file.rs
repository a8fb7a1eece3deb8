//! The file of a recording, version 1. Users keep these files, so every later release reads them.
//!
//! It has [`MAGIC`], the items, and the XXH3-64 of all that. An item is a byte for its kind, its
//! length, and its content. Numbers have eight bytes, big-endian. Each command is followed by its
//! response, by up to two texts, and then perhaps by a snapshot. The last item is a snapshot.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use bytes::{Buf as _, BufMut as _, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use super::{RecordedCommand, Recording};

/// With a zero byte, so that git takes the file for binary, and changes no line ends in it.
const MAGIC: &[u8] = b"raft-testkit recording 1\0";

const COMMAND: u8 = b'C';
const RESPONSE: u8 = b'R';
const TEXT: u8 = b'T';
const SNAPSHOT: u8 = b'S';

impl Recording {
    /// Writes a new file.
    ///
    /// # Errors
    /// Also if the file exists: only the release that wrote it could write it again.
    pub fn save(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let path = path.as_ref();
        let written = File::create_new(path).and_then(|mut file| file.write_all(&self.to_bytes()));
        written.map_err(|error| with_path(path, &error))
    }

    /// Reads a file that [`save`](Self::save) has written, in this or an earlier release.
    ///
    /// # Errors
    /// If it cannot be read, or is no whole recording.
    pub fn load(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let why = "no whole recording: take the file from version control, as a binary file";
        let invalid = || io::Error::new(ErrorKind::InvalidData, why);
        let read = fs::read(path).and_then(|bytes| Self::from_bytes(&bytes).ok_or_else(invalid));
        read.map_err(|error| with_path(path, &error))
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        for (number, RecordedCommand { command, response, texts }) in (1..).zip(&self.steps) {
            put_item(&mut bytes, COMMAND, command);
            put_item(&mut bytes, RESPONSE, response);
            texts.iter().for_each(|text| put_item(&mut bytes, TEXT, text.as_bytes()));
            if let Some(snapshot) = self.snapshots.get(&number) {
                put_item(&mut bytes, SNAPSHOT, snapshot);
            }
        }
        bytes.put_u64(xxh3_64(&bytes));
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        if xxh3_64(content) != u64::from_be_bytes(*checksum) {
            return None;
        }
        let mut rest = content.strip_prefix(MAGIC)?;
        let (mut steps, mut snapshots) = (Vec::new(), BTreeMap::new());
        while !rest.is_empty() {
            let command = Bytes::copy_from_slice(take_item(&mut rest, COMMAND)?);
            let response = Bytes::copy_from_slice(take_item(&mut rest, RESPONSE)?);
            let mut texts = Vec::new();
            while rest.first() == Some(&TEXT) {
                texts.push(str::from_utf8(take_item(&mut rest, TEXT)?).ok()?.to_owned());
            }
            steps.push(RecordedCommand { command, response, texts });
            if rest.first() == Some(&SNAPSHOT) {
                snapshots.insert(steps.len(), take_item(&mut rest, SNAPSHOT)?.to_vec());
            }
        }
        snapshots.contains_key(&steps.len()).then_some(Self { steps, snapshots })
    }
}

fn put_item(to: &mut Vec<u8>, kind: u8, content: &[u8]) {
    to.put_u8(kind);
    to.put_u64(content.len() as u64);
    to.put_slice(content);
}

fn take_item<'a>(from: &mut &'a [u8], kind: u8) -> Option<&'a [u8]> {
    *from = from.strip_prefix(&[kind])?;
    let length = usize::try_from(from.try_get_u64().ok()?).ok()?;
    from.split_off(..length)
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
