//! All that can happen in a run. A campaign counts each kind, and fails if one never happened.

macro_rules! kinds {
    ($($group:ident: { $($(#[doc = $doc:literal])+ $kind:ident,)+ })+) => {
        /// A kind of fault, of an operator's action, or of a check.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Kind {
            $($($(#[doc = $doc])+ $kind,)+)+
        }

        impl Kind {
            $(/// One group of kinds.
            pub const $group: &[Self] = &[$(Self::$kind),+];)+

            /// All kinds.
            pub const ALL: &[Self] = &[$($(Self::$kind),+),+];
        }
    };
}

kinds! {
    FAULTS: {
        /// A process is killed.
        Kill,
        /// A machine loses its power.
        PowerCut,
        /// A machine loses its power between two operations of its disk.
        PowerCutInWrite,
        /// Several machines lose their power, and return one by one.
        Blackout,
        /// All nodes lose their power in the millisecond in which a client gets an acknowledgement.
        PowerCutAtAnswer,
        /// The leader alone is cut off from its peers at such a moment, and all nodes get reads.
        LeaderCutAtAnswer,
        /// The leader stops hearing its peers, while a client waits there and the log moves on.
        DeafLeader,
        /// All that the nodes send to the balancers and to one follower is late, and all get reads.
        SlowReceivers,
        /// The leader dies, and a node loses its power right after its vote, and is back at once.
        RestartInElection,
        /// A fault strikes when the leader appends or commits an entry.
        StrikeInWrite,
        /// A fault strikes at a start, an election, a change of the members, or a rare branch.
        Ambush,
        /// One new leader after the other is cut off before it commits.
        ElectionStorm,
        /// Writes hang between a balancer and the leader, until their keys may have been dropped.
        LateCopies,
        /// A process is stopped, and its sockets go on receiving.
        Pause,
        /// A machine is suspended.
        Suspend,
        /// A disk is full.
        DiskFull,
        /// A disk is slow, or hangs.
        DiskSlow,
        /// Links, syncs, `apply` or snapshots are slow by some degree, at one node or at all.
        Slowness,
        /// An operation of a disk fails.
        DiskError,
        /// A state machine is slow, or hangs.
        StateMachineStall,
        /// A wall clock jumps.
        ClockJump,
        /// The machines are split into two sides.
        Partition,
        /// A node is cut off from the other nodes, but not from clients and balancers.
        CutFromPeers,
        /// A machine can only send, or only receive.
        OneWayPartition,
        /// Some links are cut.
        PartialPartition,
        /// Packets are delayed.
        Delay,
        /// Links have little bandwidth.
        LowBandwidth,
        /// Large packets are lost.
        LargePacketsLost,
        /// DNS is slow.
        SlowDns,
        /// DNS fails.
        FailingDns,
        /// A name leads to another node, of any cluster.
        NamePasses,
        /// A node of another cluster gets the address of a member.
        AddressPasses,
        /// A node goes, and another web server gets its address.
        WebServerAnswers,
        /// A retired machine boots with its old disk.
        RetiredBoots,
        /// A balancer gets hundreds of reads and writes at once.
        Burst,
    }
    PROCEDURES: {
        /// A node is added.
        Add,
        /// A node is removed.
        Remove,
        /// A node is removed, and later added again with its disk.
        AddAgain,
        /// A learner is added, which may never start. It stays until the faults end.
        ForgottenLearner,
        /// Nodes move to new machines, one by one: one is added, and another removed right after.
        Migrate,
        /// A machine dies, and keeps its disk.
        LoseMachine,
        /// A node starts again with an empty disk.
        Wipe,
        /// The directory of a running node is deleted.
        DeleteDirectory,
        /// A file of a node is damaged.
        DamageDisk,
        /// A node gets a new address under its name.
        Move,
        /// The nodes are restarted in turn.
        RollingRestart,
        /// A backup is restored into a new cluster, which replaces the old one.
        Restore,
    }
    ERRANDS: {
        /// Leadership is transferred.
        Transfer,
        /// A snapshot is requested.
        Snapshot,
        /// `leaderboard import` is run until it succeeds.
        Import,
    }
    OUTAGE_DRILLS: {
        /// The leader's process ends.
        LeaderKilled,
        /// The leader's machine loses its power.
        LeaderPoweredOff,
        /// The leader is stopped.
        LeaderPaused,
        /// The leader, a minority and a learner miss the election of its successor, and all get reads.
        LeaderDeposed,
        /// The target of a transfer of leadership is lost before it has won, and returns later.
        SuccessorLost,
        /// The leader is cut off from the other nodes.
        LeaderCutOff,
        /// The leader's disk hangs.
        LeaderDiskHangs,
        /// The leader's state machine hangs.
        LeaderHangs,
        /// The leader's large packets are lost.
        LeaderLosesLargePackets,
    }
    CONDITION_DRILLS: {
        /// Most nodes are down.
        MajorityDown,
        /// A balancer is down.
        BalancerDown,
        /// Two followers cannot reach each other.
        LinkDown,
        /// The disks of all followers hang.
        FollowerDisksHang,
        /// The disk of one follower hangs.
        FollowerLags,
        /// The leader's disk is full.
        LeaderDiskFull,
        /// A follower's disk is full.
        FollowerDiskFull,
        /// A clock is wrong.
        ClockApart,
        /// All clocks are days ahead for a while, and the operator sets the boards' time back.
        ClocksAhead,
        /// A node has lost its volume.
        NodeEmpty,
        /// The directory of a running node is deleted.
        LogMissing,
        /// A voter has little memory, which fills. Then it dies.
        SmallVoter,
        /// A removed node keeps running, and has a stream.
        RemovedNodeStreams,
        /// A node finds a damaged snapshot.
        SnapshotDamaged,
        /// A node starts with damage in its log.
        LogDamaged,
        /// A node of another cluster runs, and then gets the address of a member.
        StrangerAnswers,
        /// An API key that has a stream is revoked.
        KeyRevoked,
    }
    SLOWNESS_DRILLS: {
        /// All nodes are equally slow.
        AllSlow,
        /// The same, and they have to elect a leader.
        AllSlowAndLeaderLost,
        /// The leader is slow.
        LeaderSlow,
        /// All state machines hang, and only those of the followers recover.
        LeaderHangsLongest,
        /// A follower is slow.
        FollowerSlow,
        /// The leader keeps its connections but gets no new ones, and a balancer restarts.
        LeaderLosesName,
    }
    BURST_DRILLS: {
        /// All nodes are stopped until their probes fail, and a balancer gets hundreds of reads.
        ReadBurst,
        /// The same with reads and writes, of which some cannot be multiplexed.
        MixedBurst,
    }
    OTHERS: {
        /// The limits inside the product are lowered, and rare branches taken on purpose.
        Buggify,
        /// Requests need API keys or player tokens.
        ApiKeys,
        /// All nodes have little memory.
        LittleMemory,
        /// A node has other options than the rest.
        OddOptions,
        /// The operator interrupts a command.
        Interrupted,
        /// `members reconcile` changes the members.
        Reconcile,
        /// The scores of a day that has ended are checked.
        MidnightCheck,
        /// A state from a continuous backup is compared with that of the nodes.
        ArchiveCheck,
        /// A restore to a time was compared with the writes that were acknowledged by then.
        ArchiveTimeCheck,
        /// A deleted board is restored while clients write to it.
        UndoDeletion,
        /// Another change is undone while clients write to its board.
        UndoChange,
        /// A cluster of one node has grown.
        GrowFromOne,
        /// The node that began alone loses its disk.
        InitialMemberWiped,
        /// After a change of the members, a bare majority runs, with a member that has missed it.
        MajorityAfterChange,
        /// After a change of the members, only a minority and the retired machines run.
        MinorityAfterChange,
        /// A fault strikes a change of the members that needs every running voter.
        ChangeInterrupted,
        /// The leader is lost at a commit, and the others lose their directories before the backup.
        BackupFromMemory,
        /// A second cluster has the same name.
        SecondCluster,
        /// The cluster keeps so few idempotency keys that copies of requests outlive them.
        FewKeys,
        /// A node is replaced under the same number.
        ReplaceSameNumber,
        /// A node is added again after the disks of all others were replaced.
        AddAgainAmongNewDisks,
        /// A removed node is not stopped.
        RemovedKeepsRunning,
        /// One node is restored from another backup, or from none.
        RestoreFromOtherBackup,
        /// Only a minority and the retired machines run.
        MinorityAlone,
        /// A fault is aimed at the leader.
        LeaderHit,
        /// Writes must succeed while a minority stays faulty.
        LivenessCheck,
        /// `status` must fail because a voter is gone.
        GoneVoterCheck,
        /// The voter with the highest priority must lead, and stay.
        PriorityCheck,
    }
}
