//! The state of most tests, in three releases. They share them, because each type takes time to build.

use std::time::UNIX_EPOCH;

use node_tests::simulated::TypedNode;
use raft_grpc::typed::{Context, Replicated};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(super) const DAY_MS: i64 = 24 * 3600 * 1000;

/// The first release.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Board {
    pub(super) total: u64,
    pub(super) day: u64,
    /// `Some(None)` reads back as `None`.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "lose_some")]
    pub(super) limit: Option<Option<u64>>,
    pub(super) tree: Value,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Command {
    Add {
        amount: u64,
    },
    /// Makes a mistake: reads the node's clock.
    StampDay,
    SetLimit(Option<u64>),
    ClearLimit,
    SetTree(Value),
    /// Makes the tree deeper by so many levels.
    Nest(usize),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Receipt {
    pub(super) total: u64,
}

impl Replicated for Board {
    type Command = Command;
    type Response = Receipt;

    fn apply(&mut self, command: Command, _: Context) -> Receipt {
        match command {
            Command::Add { amount } => self.total += amount,
            Command::StampDay => self.day = today(),
            Command::SetLimit(limit) => self.limit = Some(limit),
            Command::ClearLimit => self.limit = None,
            Command::SetTree(tree) => self.tree = tree,
            Command::Nest(levels) => self.tree = nest(self.tree.take(), levels),
        }
        Receipt { total: self.total }
    }
}

fn today() -> u64 {
    raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64 / DAY_MS as u64
}

pub(super) fn nest(tree: Value, levels: usize) -> Value {
    (0..levels).fold(tree, |inner, _| Value::Array(vec![inner]))
}

pub(super) trait Add {
    /// Returns the total.
    fn add(&self, amount: u64) -> u64;
}

impl<A: Replicated<Command = Command, Response = Receipt>> Add for TypedNode<A> {
    #[track_caller]
    fn add(&self, amount: u64) -> u64 {
        self.call(Command::Add { amount }).unwrap().total
    }
}

/// A release with two mistakes: it writes its new field also while that has its default, and it gives
/// `Add` a new effect.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Counting {
    #[serde(flatten)]
    pub(super) board: Board,
    #[serde(default)]
    pub(super) votes: u64,
}

impl Replicated for Counting {
    type Command = Command;
    type Response = Receipt;

    fn apply(&mut self, command: Command, context: Context) -> Receipt {
        self.votes += u64::from(matches!(command, Command::Add { .. }));
        self.board.apply(command, context)
    }
}

/// A release that follows the guide. It has new variants and fields, longer responses, and a form for
/// the values that [`Board`] cannot write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Next {
    pub(super) total: u64,
    pub(super) day: u64,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "read_some")]
    pub(super) limit: Option<Option<u64>>,
    #[serde(with = "text_if_deep")]
    pub(super) tree: Value,
    /// `None` until a command switches the count on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) votes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum NextCommand {
    Reset,
    Add {
        amount: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bonus: Option<u64>,
    },
    StampDay,
    SetLimit(Option<u64>),
    ClearLimit,
    SetTree(Value),
    Nest(usize),
    CountVotes,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct LongReceipt {
    pub(super) total: u64,
    /// One star for each point that was added.
    #[serde(default)]
    pub(super) bar: String,
}

impl Replicated for Next {
    type Command = NextCommand;
    type Response = LongReceipt;

    fn apply(&mut self, command: NextCommand, _: Context) -> LongReceipt {
        let mut bar = String::new();
        match command {
            NextCommand::Reset => self.total = 0,
            NextCommand::Add { amount, bonus } => {
                self.total += amount + bonus.unwrap_or(0);
                self.votes = self.votes.map(|votes| votes + 1);
                bar = "*".repeat(amount as usize);
            }
            NextCommand::StampDay => self.day = today(),
            NextCommand::SetLimit(limit) => self.limit = Some(limit),
            NextCommand::ClearLimit => self.limit = None,
            NextCommand::SetTree(tree) => self.tree = tree,
            NextCommand::Nest(levels) => self.tree = nest(self.tree.take(), levels),
            NextCommand::CountVotes => self.votes = self.votes.or(Some(0)),
        }
        LongReceipt { total: self.total, bar }
    }
}

impl NextCommand {
    /// The command that [`Board`] knows too.
    pub(super) const fn add(amount: u64) -> Self {
        Self::Add { amount, bonus: None }
    }
}

/// Writes the bytes of a derived `Serialize`, but hides the outer `Some` from the library. That is
/// how release 0.3.0 treats each such field.
pub(super) fn lose_some<S: serde::Serializer>(
    limit: &Option<Option<u64>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    limit.flatten().serialize(to)
}

fn read_some<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Option<u64>>, D::Error> {
    Option::deserialize(from).map(Some)
}

/// A shallow tree keeps the form that old snapshots have.
mod text_if_deep {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use serde_json::Value;

    pub(super) fn serialize<S: Serializer>(tree: &Value, to: S) -> Result<S::Ok, S::Error> {
        let depth = std::iter::successors(Some(tree), |tree| tree.get(0)).count();
        if depth < 120 { tree.serialize(to) } else { tree.to_string().serialize(to) }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
        match Value::deserialize(from)? {
            Value::String(text) => serde_json::from_str(&text).map_err(D::Error::custom),
            tree => Ok(tree),
        }
    }
}
