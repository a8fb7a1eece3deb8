//! The identity of a directory: the file `IDENTITY`, two checksummed copies of the same 4096 bytes.

use raft_core::NodeId;

use crate::config::{CLUSTER_BYTES_MAX, WalConfig};
use crate::disk::{Disk, NamedFile, random_u128, remove, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::{
    BLOCK_BYTES, FORMAT_VERSION, is_supported_version, put_u32, put_u64, u32_at, u64_at,
};

pub(crate) const IDENTITY_FILE: &str = "IDENTITY";

/// The file that marks a directory of several groups.
pub(crate) const JOURNAL_FILE: &str = "JOURNAL";
const TEMPORARY_FILE: &str = "IDENTITY.tmp";

/// The journal of a shared disk, while it is created.
pub(crate) const TEMPORARY_JOURNAL_FILE: &str = "JOURNAL.tmp";

const MAGIC: &[u8; 8] = b"RAFTWALI";

const AT_VERSION: usize = 8;
const AT_CRC: usize = 12;
const AT_DIRECTORY_ID: usize = 16;
const AT_NODE: usize = 32;
const AT_STAGE: usize = 40;
const AT_CLUSTER_BYTES: usize = 41;
const AT_CLUSTER: usize = 48;
const AT_JOINED: usize = AT_CLUSTER + CLUSTER_BYTES_MAX;

const STAGE_FRESH: u8 = 1;
const STAGE_ESTABLISHED: u8 = 2;

/// The owner of the log in a directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The name of the cluster.
    pub cluster: String,
    /// The node.
    pub node: NodeId,
    /// Directory id: a random number drawn when the directory was created. A node that returns with
    /// another one has lost its vote and its log, and must not be treated as the old one. This is
    /// not the disk epoch, [`raft_core::DiskEpoch`].
    pub directory_id: u128,
}

/// The identity as stored on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredIdentity {
    pub(crate) identity: Identity,
    /// Whether the log was ever opened completely. From then on it always has a segment; before,
    /// the node promised nothing.
    pub(crate) established: bool,
    /// Whether the node joined a cluster, instead of being one of its first members.
    pub(crate) joined: bool,
    /// The version of the file; version 2 does not record who joined.
    pub(crate) version: u32,
}

impl StoredIdentity {
    /// Draws a new identity for a directory without one.
    pub(crate) fn generate(disk: &dyn Disk, config: &WalConfig) -> Result<Self, DiskError> {
        let directory_id = random_u128(disk)?;
        let identity =
            Identity { cluster: config.cluster.clone(), node: config.node, directory_id };
        Ok(Self { identity, established: false, joined: false, version: FORMAT_VERSION })
    }

    /// Loads the identity, and reports whether both copies are intact.
    pub(crate) fn load(disk: &dyn Disk) -> Result<(Self, bool), OpenError> {
        let (bytes, _) = NamedFile::read(disk, IDENTITY_FILE, 2 * BLOCK_BYTES as u64)?;
        let (first, second) = bytes.split_at(bytes.len().min(BLOCK_BYTES));
        match (Self::decode(first), Self::decode(second)) {
            (Ok(one), Ok(two)) if one == two => Ok((one, true)),
            (Ok(_), Ok(_)) => {
                Err(OpenError::corrupt(IDENTITY_FILE, 0, "its two copies contradict each other"))
            }
            (Ok(one), Err(CopyError::Damaged)) | (Err(CopyError::Damaged), Ok(one)) => {
                Ok((one, false))
            }
            (Err(CopyError::Version(found)), _) | (_, Err(CopyError::Version(found))) => {
                Err(OpenError::UnsupportedVersion { file: IDENTITY_FILE.to_owned(), found })
            }
            (Err(CopyError::Damaged), Err(CopyError::Damaged)) => {
                Err(OpenError::corrupt(IDENTITY_FILE, 0, "both of its copies are damaged"))
            }
        }
    }

    /// Replaces the identity on disk atomically.
    pub(crate) fn store(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        let mut file = NamedFile::create(disk, TEMPORARY_FILE.to_owned())?;
        let copy = self.encode();
        file.write(&[copy, copy].concat(), 0)?;
        file.sync()?;
        file.rename(disk, IDENTITY_FILE.to_owned())?;
        sync_directory(disk)
    }

    /// Records that the node of this directory joins a cluster.
    pub(crate) fn persist_joined_flag(disk: &dyn Disk) -> Result<(), DiskError> {
        let unreadable =
            |error| DiskError::context("read", IDENTITY_FILE)(std::io::Error::other(error));
        let (stored, _) = Self::load(disk).map_err(unreadable)?;
        Self { joined: true, version: FORMAT_VERSION, ..stored }.store(disk)
    }

    /// Refuses a directory with another owner.
    pub(crate) fn check_node_identity(&self, config: &WalConfig) -> Result<(), OpenError> {
        check_owner(&self.identity.cluster, self.identity.node, config)
    }

    fn encode(&self) -> [u8; BLOCK_BYTES] {
        let Identity { cluster, node, directory_id } = &self.identity;
        let mut copy = [0; BLOCK_BYTES];
        copy[..8].copy_from_slice(MAGIC);
        put_u32(&mut copy, AT_VERSION, self.version);
        copy[AT_DIRECTORY_ID..AT_NODE].copy_from_slice(&directory_id.to_le_bytes());
        put_u64(&mut copy, AT_NODE, node.get());
        copy[AT_JOINED] = self.joined.into();
        copy[AT_STAGE] = if self.established { STAGE_ESTABLISHED } else { STAGE_FRESH };
        let bytes = u8::try_from(cluster.len()).expect("the configuration bounds the name");
        copy[AT_CLUSTER_BYTES] = bytes;
        copy[AT_CLUSTER..AT_CLUSTER + cluster.len()].copy_from_slice(cluster.as_bytes());
        let crc = checksum(&copy);
        put_u32(&mut copy, AT_CRC, crc);
        copy
    }

    fn decode(copy: &[u8]) -> Result<Self, CopyError> {
        let sound = copy.len() == BLOCK_BYTES
            && &copy[..8] == MAGIC
            && checksum(copy) == u32_at(copy, AT_CRC);
        if !sound {
            return Err(CopyError::Damaged);
        }
        let version = u32_at(copy, AT_VERSION);
        if !is_supported_version(version) {
            return Err(CopyError::Version(version));
        }
        Self::parse_fields(copy).ok_or(CopyError::Damaged)
    }

    fn parse_fields(copy: &[u8]) -> Option<Self> {
        let bytes = usize::from(copy[AT_CLUSTER_BYTES]);
        let cluster = copy[AT_CLUSTER..].get(..bytes).filter(|_| bytes <= CLUSTER_BYTES_MAX)?;
        let mut directory_id = [0; 16];
        directory_id.copy_from_slice(&copy[AT_DIRECTORY_ID..AT_NODE]);
        let identity = Identity {
            cluster: String::from_utf8(cluster.to_vec()).ok()?,
            node: NodeId::new(u64_at(copy, AT_NODE))?,
            directory_id: u128::from_le_bytes(directory_id),
        };
        let established = match copy[AT_STAGE] {
            STAGE_FRESH => false,
            STAGE_ESTABLISHED => true,
            _ => return None,
        };
        let joined = match copy[AT_JOINED] {
            0 => false,
            1 => true,
            _ => return None,
        };
        Some(Self { identity, established, joined, version: u32_at(copy, AT_VERSION) })
    }
}

/// Refuses a directory of this cluster and node, unless the configuration names both.
pub(crate) fn check_owner(
    cluster: &str,
    node: NodeId,
    config: &WalConfig,
) -> Result<(), OpenError> {
    if cluster == config.cluster && node == config.node {
        return Ok(());
    }
    Err(OpenError::ForeignDirectory {
        dir: config.dir.clone(),
        found_cluster: cluster.to_owned(),
        found_node: node,
        cluster: config.cluster.clone(),
        node: config.node,
    })
}

/// Why a copy is not valid.
enum CopyError {
    Damaged,
    Version(u32),
}

fn checksum(copy: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&copy[..AT_CRC]);
    let crc = crc32c::crc32c_append(crc, &[0; 4]);
    crc32c::crc32c_append(crc, &copy[AT_CRC + 4..])
}

/// Whether this is a temporary name of one of our files.
pub(crate) fn is_temp_file_name(name: &str) -> bool {
    let numbered = ["spare-", "incomplete-snapshot-"].iter().find_map(|prefix| {
        let number = name.strip_prefix(prefix)?.strip_suffix(".tmp")?;
        number.parse::<u64>().ok()
    });
    [TEMPORARY_FILE, TEMPORARY_JOURNAL_FILE].contains(&name) || numbered.is_some()
}

/// Removes temporary files of an interrupted run, and nothing else: the directory may hold files of
/// other programs.
pub(crate) fn remove_temporary_files(disk: &dyn Disk, names: &[String]) -> Result<(), DiskError> {
    let mut temporary = names.iter().filter(|name| is_temp_file_name(name)).peekable();
    if temporary.peek().is_none() {
        return Ok(());
    }
    for name in temporary {
        remove(disk, name)?;
    }
    sync_directory(disk)
}

#[cfg(test)]
mod tests {
    use raft_core::Membership;

    use super::*;
    use crate::sim::SimDisk;

    #[test]
    fn directory_id_combines_two_random_numbers() {
        let node = NodeId::new(1).unwrap();
        let config = WalConfig::new("d", "c", node, Membership::new([node]).unwrap());
        let (disk, same) = (SimDisk::new(5), SimDisk::new(5));
        let drawn = StoredIdentity::generate(&disk, &config).unwrap().identity.directory_id;
        let [high, low] = [(); 2].map(|()| same.random().unwrap());
        assert!(high != 0 && low != 0);
        assert_eq!(drawn.to_be_bytes(), [high.to_be_bytes(), low.to_be_bytes()].concat()[..]);
    }
}
