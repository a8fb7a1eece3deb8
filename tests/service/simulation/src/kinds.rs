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
        /// A process is stopped, and its sockets go on receiving.
        Pause,
        /// A machine is suspended.
        Suspend,
        /// A disk is full.
        DiskFull,
        /// A disk is slow, or hangs.
        DiskSlow,
        /// An operation of a disk fails.
        DiskError,
        /// A state machine is slow, or hangs.
        StateMachineStall,
        /// A wall clock jumps.
        ClockJump,
        /// The machines are split into two sides.
        Partition,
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
        /// A retired machine boots with its old disk.
        RetiredBoots,
    }
    PROCEDURES: {
        /// A node is added.
        Add,
        /// A node is removed.
        Remove,
        /// A node is removed, and later added again with its disk.
        AddAgain,
        /// A learner is added that never starts. It stays until the faults end.
        AbsentLearner,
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
        /// Leadership is transferred.
        Transfer,
        /// A snapshot is requested.
        Snapshot,
        /// A backup is restored into a new cluster, which replaces the old one.
        Restore,
    }
    OTHERS: {
        /// A cluster of one node has grown.
        GrowFromOne,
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
        /// `status` must fail because no write succeeds.
        OutageCheck,
    }
}
