//! The trait that a user implements.

use std::fmt::Debug;

use raft_core::{LogPosition, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A state in memory, and the commands that change it. [`Typed`](super::Typed) replicates it.
///
/// Derive all the required traits. A new cluster begins with [`Default`]. Writes wait while
/// [`Clone`] copies the state for a snapshot or a comparison. [`PartialEq`] tells whether a value
/// reads back as it was written, and [`Debug`] does that for a value with a NaN, which equals nothing.
pub trait Replicated:
    Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// A request to change the state. Make it an enum, so that a later release can add a variant.
    type Command: Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The answer to a command, also to one that [`apply`](Self::apply) refuses.
    type Response: Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// Fields and variants that earlier releases have stored under another name, as `(old, new)`.
    /// Each also needs `#[serde(alias = "old")]`. To change a name only in Rust, you need neither:
    /// `#[serde(rename = "old")]` keeps the stored one.
    const RENAMED: &'static [(&'static str, &'static str)] = &[];

    /// Fields that earlier releases have stored, and that this release drops on purpose.
    ///
    /// Each is a path from the state or from a command, as the error shows it: `"total"` or
    /// `"Add.bonus"`. Lists, and keys that are no text, are not part of it. `*` stands for any key,
    /// as in `"scores.*.bonus"`. `"**.bonus"` means every field of that name, for a recursive type.
    const REMOVED: &'static [&'static str] = &[];

    /// Fields whose value this release stores in another form than an earlier one, such as a struct
    /// in place of a number. Their `Deserialize` must read both forms, and nothing checks that it
    /// keeps all of the old one. The paths are as in [`REMOVED`](Self::REMOVED).
    const CONVERTED: &'static [&'static str] = &[];

    /// Carries out a command. Every node calls this with the same commands in the same order, and
    /// again after a restart, so:
    ///
    /// - **A released command never changes its effect.** Add a variant for new behaviour.
    /// - Depend only on the state and the arguments: no clock, no random numbers, and not on the
    ///   order of a `HashMap`.
    /// - Refuse a command with a response, never with a panic, which would stop every node.
    fn apply(&mut self, command: Self::Command, context: Context) -> Self::Response;
}

/// The place and the time of a command in the log. They are the same on all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// Its term and index. Indexes rise, though not by one, so they serve as fencing tokens and as
    /// unique numbers.
    pub position: LogPosition,
    /// When the leader accepted it, in milliseconds since the Unix epoch. It never decreases.
    pub timestamp: Timestamp,
}

impl Context {
    /// Creates a context, for a unit test of [`Replicated::apply`].
    #[must_use]
    pub const fn new(position: LogPosition, timestamp: Timestamp) -> Self {
        Self { position, timestamp }
    }
}
