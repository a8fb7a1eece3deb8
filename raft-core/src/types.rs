//! The basic types of the protocol: ids, terms, log positions and times.
//!
//! Each is a newtype, so that no signature holds two bare integers side by side. Logs, test
//! scripts, docs and panics all use their `Display` notation: `n1` is a node, `4@2` is the entry at
//! index 4 of term 2.

use core::fmt;
use core::num::{NonZeroU64, NonZeroU128};
use core::str::FromStr;
use core::time::Duration;

/// A member of the cluster. Never zero: zero is what a forgotten field decodes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NodeId(NonZeroU64);

impl NodeId {
    /// The node with this number, or `None` for zero.
    #[must_use]
    pub const fn new(id: u64) -> Option<Self> {
        match NonZeroU64::new(id) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// The number, at least 1.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// The error for a text that is not a [`NodeId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIdError;

impl fmt::Display for NodeIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the id of a node is a whole number from 1, as in 1 or n1")
    }
}

impl core::error::Error for NodeIdError {}

impl FromStr for NodeId {
    type Err = NodeIdError;

    /// Parses the number, or the `Display` notation.
    fn from_str(text: &str) -> Result<Self, NodeIdError> {
        let number = text.trim_prefix('n');
        number.parse().ok().and_then(Self::new).ok_or(NodeIdError)
    }
}

/// One of many Raft groups that may share nodes, connections and a disk. A cluster with a single
/// group uses `GroupId::default()`, which is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct GroupId(pub u64);

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

/// A number that a node raises when it finds that its disk may have lost acknowledged entries, as
/// in the repair of a damaged log. What it acknowledged in an earlier disk epoch does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "Incarnation"))]
pub struct DiskEpoch(pub u64);

impl fmt::Display for DiskEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "i{}", self.0)
    }
}

/// The id of a node's data directory: a random number, never zero, that is drawn when the directory
/// is created.
///
/// Together with the [`NodeId`] it identifies a member. A node that comes back with an empty
/// directory has lost its votes and its log, and is a new member under an old number.
///
/// The id of a cluster has this type too, because a new cluster takes the directory id of one of
/// its first leaders.
#[doc(alias = "ClusterId")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectoryId(NonZeroU128);

impl DirectoryId {
    /// The directory with this number, or `None` for zero.
    #[must_use]
    pub const fn new(id: u128) -> Option<Self> {
        match NonZeroU128::new(id) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// The id of a cluster that is restored from a backup with this digest. Like the version bits
    /// of a UUID, its last bytes distinguish it from the random id of a cluster that began empty.
    #[must_use]
    pub const fn of_restored_cluster(digest: u128) -> Self {
        match Self::new(digest & !Self::KIND | Self::RESTORED) {
            Some(id) => id,
            None => unreachable!(), // `RESTORED` is not zero.
        }
    }

    /// Whether this is the id of a cluster that was restored from a backup.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_restored(self) -> bool {
        self.get() & Self::KIND == Self::RESTORED
    }

    /// The mask of the last six bytes, which hold `RESTORED` in the id of a restored cluster.
    const KIND: u128 = 0xffff_ffff_ffff;
    const RESTORED: u128 = 0x6261_636b_7570; // "backup" in ASCII.

    /// The number, never 0.
    #[must_use]
    pub const fn get(self) -> u128 {
        self.0.get()
    }
}

impl fmt::Display for DirectoryId {
    /// Shows the first eight hexadecimal digits: enough to distinguish two directories in a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0.get() >> 96)
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for DirectoryId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::serialization::hex::serialize(&self.get(), serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for DirectoryId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(crate::serialization::hex::deserialize(deserializer)?)
            .ok_or_else(|| serde::de::Error::custom("a directory id is never zero"))
    }
}

/// A term, Raft's logical clock (§5.1). Term 0 is before the first election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term(pub u64);

impl Term {
    /// The term after this one. It saturates at the end of the range, which no correct cluster
    /// reaches, because nodes ignore a message whose term is absurdly high (see
    /// [`Ignored::AbsurdTerm`](crate::Ignored)).
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// No index is above this, so that the next one always exists.
pub(crate) const INDEX_MAX: LogIndex = LogIndex(1 << 63);

/// No term is above this, so that the next one always exists.
pub(crate) const TERM_MAX: Term = Term(1 << 63);

/// A place in the log. The first entry has index 1; index 0 is the place before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// The index after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The index before this one; 0 stays 0.
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The position of an entry, which identifies it: two logs with the same position agree up to there
/// (§5.3, Log Matching).
///
/// The order is term first, then index, so that "at least as up-to-date" of §5.4.1 is one `>=`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogPosition {
    /// The term in which a leader created the entry.
    pub term: Term,
    /// The entry's place.
    pub index: LogIndex,
}

impl LogPosition {
    /// The position before the first entry; every log contains it.
    pub const ZERO: Self = Self { term: Term(0), index: LogIndex(0) };

    /// The position `index@term`.
    #[must_use]
    pub const fn new(term: Term, index: LogIndex) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// A moment of the caller's monotonic clock, in nanoseconds from an origin that the caller chose.
///
/// Only differences matter. A node's clock never goes back: if it is given a moment earlier than
/// the latest that it has seen, it uses that latest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The moment that never comes: the deadline of a node that waits for nothing.
    pub const FAR_FUTURE: Self = Self(u64::MAX);

    /// The moment this many nanoseconds after the origin.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the origin.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The moment `later` after this one, at most [`Instant::FAR_FUTURE`].
    #[must_use]
    pub fn after(self, later: Duration) -> Self {
        let nanos = u64::try_from(later.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }

    /// The time since `earlier`, or zero if that is later than this moment.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// Wall-clock time in milliseconds since the Unix epoch, as the leader saw it.
///
/// The protocol never decides by it. It travels in entries so that state machines have a clock that
/// is the same on all nodes and never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Timestamp(pub u64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_position_orders_by_term_first() {
        let longer_but_older = LogPosition::new(Term(2), LogIndex(9));
        let shorter_but_newer = LogPosition::new(Term(3), LogIndex(4));
        assert!(shorter_but_newer > longer_but_older);
        assert!(LogPosition::new(Term(3), LogIndex(5)) > shorter_but_newer);
    }

    #[test]
    fn instant_arithmetic_saturates_at_both_ends() {
        let start = Instant::from_nanos(5);
        assert_eq!(start.since(Instant::from_nanos(9)), Duration::ZERO);
        assert_eq!(start.after(Duration::MAX), Instant::FAR_FUTURE);
        assert_eq!(NodeId::new(0), None);
    }

    #[test]
    fn node_id_parses_display_form_and_rejects_garbage() {
        use alloc::string::ToString as _;
        let n7 = NodeId::new(7).unwrap();
        assert_eq!((n7.to_string().parse(), "7".parse()), (Ok(n7), Ok(n7)));
        for text in ["", "n", "0", "n0", "-1", "nn1", "1 "] {
            assert_eq!(text.parse::<NodeId>(), Err(NodeIdError), "{text:?}");
        }
    }
}
