//! The kinds of faults, the moments at which a fault is worth most, and their counts.

use std::collections::BTreeMap;

/// Declares an enum with a list of its kinds, their names and their descriptions.
macro_rules! kinds {
    ($(#[$about:meta])* $name:ident { $($(#[doc = $what:literal])* $kind:ident => $called:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $(
                #[doc = concat!("The kind that is called \"", $called, "\".")]
                $(#[doc = $what])*
                $kind,
            )*
        }

        impl $name {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The name of this kind.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $called,)*
                }
            }

            /// The description of this kind; empty if the name is clear.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self {
                    $(Self::$kind => concat!($($what),*),)*
                }
            }
        }
    };
}

kinds! {
/// A kind of fault.
Kind {
    /// A node does nothing for 1 to 20 election timeouts; messages wait.
    Pause => "pauses of 1 to 20 election timeouts",
    /// A node's timer expired long ago when the node continues.
    OverdueTimer => "timers overdue after a pause",
    /// The timer is called many times at once.
    TimerBurst => "bursts of timers",
    /// Nodes are told that another node has ended, although it runs.
    FalseAlarm => "false alarms",
    /// All nodes crash and restart, over and over.
    Storm => "restart storms",
    /// Two sides that can't reach each other.
    Halves => "partitions into two",
    /// One node, the leader if there is one, and all others.
    Isolation => "isolated leaders",
    /// The leader is cut off until the others have compacted its last requests.
    LeftBehind => "leaders left behind",
    /// Messages pass in one direction only.
    OneWay => "one-way partitions",
    /// Two sides that share one node.
    Bridge => "bridges",
    /// Each node has only two neighbours, or one.
    Chain => "chains",
    /// Each node reaches a different majority.
    Majorities => "rings of majorities",
    /// Any links.
    Links => "cuts of any links",
    /// A link is up and down, each for 50 to 500 ms.
    Flap => "flapping links",
    /// No client writes for a while; when all logs are equal, links are cut.
    Lull => "lulls",
    /// A link is slow for a while.
    SlowLink => "slow links",
    /// A message arrives seconds later, after others that were sent later.
    Late => "late messages",
    /// A late message arrives after its sender or receiver has restarted.
    LateAcrossRestart => "late messages across a restart",
    /// A clock jumps ahead.
    ClockJump => "clock jumps",
    /// A clock jumps ahead, several times in a row.
    ClockBurst => "bursts of clock jumps",
    /// A clock changes its speed.
    ClockRate => "clocks that change their pace",
    /// A clock runs at less than 0.8 or more than 1.25 times the correct speed.
    ClockWrong => "clocks that are wrong by a lot",
    /// One wall clock leaps ahead by 40 days, for a while.
    ClockLeap => "leaps of wall clocks",
    /// Several full disks refuse writes at the same time.
    FullDisks => "several full disks at once",
    /// A leader waits for a sync longer than an election timeout.
    SlowLeaderDisk => "slow disks of leaders",
    SectorStale => "stale sectors",
    SectorMisplaced => "misplaced sectors",
    SectorUnreadable => "unreadable sectors",
    SectorBad => "bits, bytes and sectors changed",
    FileMissing => "files missing",
    FileRenamed => "files renamed",
    FileTruncated => "files truncated",
    FileEmpty => "files emptied",
    /// A copy of a file under another name.
    FileExtra => "extra files",
    /// A file that an earlier process may have left.
    FileLeftover => "leftover files",
    /// An older copy of a file in its place.
    FileOlder => "older files put back",
    /// After a failed start, the disk is reset to its state before.
    ImageRestored => "disk images put back",
    /// The cluster has seven voters.
    Grown => "clusters grown to seven voters",
    /// The cluster has one voter.
    Shrunk => "clusters shrunk to one voter",
    ReplacedWhileDown => "voters replaced while another is down",
    LeaderRemoved => "leaders removed",
    /// A node came back under a new number.
    ReAdded => "nodes back under a new number",
    /// A new node starts under a number that another one had.
    NumberReused => "numbers used again",
    /// A voter lost its disk, and a new node is a voter under its number.
    BackUnderItsNumber => "nodes back under their number",
    /// Nodes that were to join are told to bootstrap a cluster, so many that they could.
    BootstrappedBeside => "founders beside a cluster",
    /// An initial member notices that a cluster exists, and stops.
    BootstrapAborted => "founders that stopped",
    /// All nodes are restarted at other addresses.
    Moved => "clusters moved",
    /// A leader records the members' directories in the log.
    Named => "members named",
    /// A hello is refused.
    NotAdmitted => "hellos refused",
    /// A membership change is accepted while a node fetches a snapshot.
    ChangeDuringSnapshot => "changes while a snapshot is fetched",
    /// Many requests for a snapshot at once.
    SnapshotStorm => "storms of snapshot requests",
    /// A crashed node returns unnoticed, and gets its last request again.
    BackAtOnce => "crashes of nodes that are back at once",
    WrongGroup => "messages of another group",
    UnknownSender => "messages of unknown senders",
    /// The sender is gone, or is in no configuration of the receiver.
    RemovedSender => "messages of removed nodes",
    StaleDiskEpoch => "messages of a stale disk epoch",
    AbsurdTerm => "messages of an absurd term",
    /// Entries that leave out an index, or fall in term.
    EntryGaps => "entries with gaps",
    /// A leader's message for a term in which the receiver knows another leader.
    SecondLeader => "messages of a second leader",
    /// An old message is sent again.
    Replay => "replays",
    /// Broken for ever, while the others must make progress.
    DownForEver => "down for ever",
    PausedForEver => "paused for ever",
    DeafForEver => "deaf for ever",
    MuteForEver => "mute for ever",
    FlappingForEver => "flapping for ever",
    FullForEver => "with a full disk for ever",
    SlowForEver => "with a slow disk for ever",
    StaleForEver => "replaying for ever",
}
}

kinds! {
/// Fault point: a moment in the protocol at which a fault is most likely to find a bug.
#[doc(alias = "failpoint")]
Moment {
    /// A vote is durable, and its message not yet sent.
    VoteUnsent => "a vote is durable and unsent",
    JointBegun => "a joint phase begins",
    JointEnded => "a joint phase ends",
    JointCommitted => "something is committed in a joint phase",
    TransferStarted => "a transfer starts",
    TimeoutNowSent => "TimeoutNow is sent",
    ReadRoundOpen => "a read round is open",
    Committed => "something is committed",
    /// A snapshot is durable, and the log not yet compacted.
    SnapshotCut => "a snapshot is durable and the log not compacted",
    Compacted => "the log is to be compacted",
    SnapshotFetched => "a snapshot is being fetched",
    SnapshotInstalled => "a snapshot was installed",
    Promoting => "a learner is promoted",
    VoteRefused => "a vote is refused for a leader's sake",
    DiskEpochChanged => "a peer is back with another disk",
}
}

impl Moment {
    /// The weight of a moment. Frequent moments cause a fault less often than rare ones.
    pub(crate) const fn weight(self) -> f64 {
        match self {
            Self::Committed | Self::ReadRoundOpen => 0.1,
            Self::VoteUnsent => 0.2,
            Self::VoteRefused | Self::SnapshotFetched | Self::SnapshotCut | Self::Compacted => 1.0,
            Self::DiskEpochChanged => 12.0,
            _ => 3.0,
        }
    }
}

/// How often each kind happened.
pub type Counts<K> = BTreeMap<K, u64>;

/// Adds the second counts to the first.
pub(crate) fn merge_counts<K: Ord + Copy>(counts: &mut Counts<K>, others: &Counts<K>) {
    for (&kind, count) in others {
        *counts.entry(kind).or_default() += count;
    }
}
