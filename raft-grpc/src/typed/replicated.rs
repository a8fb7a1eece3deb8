//! The trait that a user implements.

use std::fmt::Debug;
use std::time::Duration;

use raft_core::{LogPosition, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A state in memory, and the commands that change it. [`Typed`](super::Typed) replicates it.
///
/// Derive all the required traits. A new cluster begins with [`Default`]. Writes wait while
/// [`Clone`] copies the state for a snapshot or a comparison. [`PartialEq`] tells whether a
/// value reads back as it was written.
///
/// # Values that are refused
///
/// - In a command or a response: `Some(None)`, `Some(())` and `Some(Value::Null)`, which read back as
///   `None`. Use an enum. The state [may have them](crate::guide::typed#some-around-a-null).
/// - A skipped field that is not a `Cache`, unless it has its default value.
/// - A variant of an untagged enum that reads back as another variant.
/// - Under `flatten`, `tag` or `untagged`: `u128`, `i128`, `()`, a unit struct, or a type with a
///   compact form, such as `IpAddr`.
/// - A flattened map whose keys are numbers.
/// - More than 64 levels of nesting in a command, or 120 in the state.
///
/// A list, a map, a struct and a variant with content each count as one level of nesting. A chain of
/// many thousand boxes can overflow the stack in `clone`, before its depth is refused.
///
/// A NaN equals nothing, so for a value with one the [`Debug`] text decides. The guide has the
/// [types that need care](crate::guide::typed#types).
pub trait Replicated:
    Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// A request to change the state. Make it an enum, so that a later release can add a variant.
    type Command: Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The answer to a command, also to one that [`apply`](Self::apply) refuses.
    ///
    /// It is read as strictly as a command. If the leader's response has a part that this release
    /// would drop, the caller gets the response that its own node has computed. A new field needs
    /// `#[serde(default)]`, because the response of an old leader, or a stored one, lacks it.
    type Response: Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The version of this release. Raise it by one in each release that has new commands or new
    /// effects. A cluster begins at 1, and its version rises when all members run a later one.
    ///
    /// The first calls of a new cluster wait up to 2 s for the version of its release.
    ///
    /// [`version_max`](crate::NodeConfig::version_max) holds the version back. A new cluster rises
    /// to its lowest hold. A hold at or above the release's version has no effect. A hold below the
    /// cluster's version stops further rises, and the node logs a warning.
    const VERSION: u32 = 1;

    /// Fields and variants that earlier releases have stored under another name, as `(old, new)`.
    /// Each also needs `#[serde(alias = "old")]`. To change a name only in Rust, you need neither:
    /// `#[serde(rename = "old")]` keeps the stored one.
    ///
    /// If a release has already written a new name by mistake, read both names in this way.
    const RENAMED: &'static [(&'static str, &'static str)] = &[];

    /// Fields that earlier releases have stored, and that this release drops on purpose.
    ///
    /// Each is a path from the state or from a command, as the error shows it: `"total"` or
    /// `"Add.bonus"`. Lists, and keys that are no text, are not part of it. `*` stands for any key,
    /// as in `"scores.*.bonus"`. `"**.bonus"` means every field of that name, for a recursive type.
    ///
    /// Under `#[serde(tag)]` the variant is not part of a path. Don't use a removed path for a
    /// field again, because nothing checks it any more.
    const REMOVED: &'static [&'static str] = &[];

    /// Fields whose value this release stores in another form than an earlier one, such as a struct
    /// in place of a number. Their `Deserialize` must read both forms, and nothing checks that it
    /// keeps all of the old one. The paths are as in [`REMOVED`](Self::REMOVED).
    ///
    /// To read both forms, use `#[serde(from = "…")]` with an untagged enum of the two.
    const CONVERTED: &'static [&'static str] = &[];

    /// Whether each value reads back in the very form that it had. Set it to `false` for a type that
    /// only reads back equal, such as a decimal whose `-0.00` becomes `0.00`, or a type whose
    /// [`Debug`] text shows a capacity that is not stored.
    ///
    /// In production `==` decides either way. While this is `true`, tests also compare the [`Debug`]
    /// texts, which shows a skipped field that a hand-written `==` ignores. With `false`, the
    /// comparisons of a [large state](crate::guide::typed#a-large-state) read it back, and so cost more.
    ///
    /// Set `false` before such a state is large. Otherwise a node that has restarted with `0.00`
    /// seems to differ from those that still have `-0.00`, and after a crash its replay may differ.
    const READS_BACK_EXACTLY: bool = true;

    /// Carries out a command. Every node calls this with the same commands in the same order, and
    /// again after a restart, so:
    ///
    /// - **A released command never changes its effect**, except from a new [`Context::version`] on.
    /// - Depend only on the state and the arguments: no clock, no random numbers, and not on the
    ///   order of a `HashMap`.
    /// - Refuse a command with a response, never with a panic, which would stop every node.
    fn apply(&mut self, command: Self::Command, context: Context) -> Self::Response;

    /// The first [version](Self::VERSION) that can read and apply this command. Until the cluster has
    /// it, the command is refused as not applied, so it stops no node of an older release. It is
    /// at most [`VERSION`](Self::VERSION).
    fn version_needed(command: &Self::Command) -> u32 {
        let _ = command;
        1
    }

    /// The earliest time at which [`on_deadline`](Self::on_deadline) has work. The nodes ask at each
    /// command, so this must be quick, and depend only on the state.
    fn next_deadline(&self) -> Option<Timestamp> {
        None
    }

    /// Does all that is due at `context.timestamp`, so that the next deadline is later. All nodes call
    /// this at the same entry: before the first command whose time has reached the deadline, or, if
    /// none comes, at an entry that the leader adds. The rules of [`apply`](Self::apply) hold here too.
    ///
    /// The leader adds that entry also in an idle group, and after a failover or a restore. Without
    /// a deadline, nothing is written.
    ///
    /// This runs once for an entry. A deadline that it leaves in the past costs an entry each
    /// second for each member, and each node warns of that once. That lasts throughout an upgrade
    /// if this waits for a new [`Context::version`] and [`next_deadline`](Self::next_deadline) does
    /// not. So store a new kind of deadline only once the cluster has the version that handles it.
    fn on_deadline(&mut self, context: Context) {
        let _ = context;
    }
}

/// The place and the time of a command in the log. They are the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// Its term and index. Indexes rise, though not by one, so they serve as fencing tokens and as
    /// unique numbers.
    pub position: LogPosition,
    /// When the leader accepted it, in milliseconds since the Unix epoch. It never decreases.
    ///
    /// A leader whose clock is more than a second from the median of the clocks uses that median. With
    /// only two clocks, the median is the earlier one. So timestamps stand still if one of two survivors
    /// is slow, and jump ahead when a returning node outvotes the slow clock.
    pub timestamp: Timestamp,
    /// The cluster's [version](Replicated::VERSION) at this entry, also when a later release replays it.
    pub version: u32,
}

impl Context {
    /// Creates a context of version 1, for a unit test of [`Replicated::apply`].
    #[must_use]
    pub const fn new(position: LogPosition, timestamp: Timestamp) -> Self {
        Self { position, timestamp, version: 1 }
    }

    /// The time so long after this entry, for a deadline.
    #[must_use]
    pub fn after(&self, time: Duration) -> Timestamp {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Timestamp(self.timestamp.0.saturating_add(millis))
    }
}

impl Default for Context {
    fn default() -> Self {
        Self::new(LogPosition::default(), Timestamp::default())
    }
}
