//! Tests the Raft paper and the dissertation, rule by rule: one test for each sentence that demands
//! something of an implementation, named after the rule. `cargo test --test paper -- --list` shows
//! them all. `raft-core/README.md` lists where the code departs from the text.
//!
//! | text | subject | tests |
//! |---|---|---|
//! | paper §5.1, §5.2 | terms, roles, elections; RequestVote of Figure 2 | `s5_elections` |
//! | paper §5.3 | replication; AppendEntries of Figure 2 | `s5_replication` |
//! | paper §5.4 to §5.6, §8 | safety, the properties of Figure 3, crashes, timing | `s5_safety` |
//! | paper §6 | joint consensus | `s6_membership` |
//! | paper §7 | taking and sending snapshots | `s7_snapshots` |
//! | paper §7 | receiving a snapshot: InstallSnapshot of Figure 13 | `s7_install` |
//! | thesis §3.10 | leadership transfer | `thesis_3_10_transfer` |
//! | thesis §4 | membership changes by one server and by any number | `thesis_4_membership` |
//! | thesis §6.2, §6.4 | no majority, no leader; reads, leases | `thesis_6_4_reads` |
//! | thesis §9.6 | pre-votes | `thesis_9_6_prevote` |
//! | not in the texts | strangers, bounds, receipts of an earlier boot | `own_rules` |
//! | not in the texts | which directory and which cluster count | `own_identity` |
//! | not in the texts | disks that were rolled back | `own_rollback` |
//! | not in the texts | how much a leader sends to a slow follower | `own_sending` |
//! | not in the texts | the window for the chunks of a snapshot | `own_pipelining` |
//! | not in the texts | disks and links that are slower than the timeout | `own_slowness` |
//! | not in the texts | the snapshots of a node that was added later | `own_newcomers` |
//! | not in the texts | the outcomes of proposals and changes, and events | `own_outcomes` |
//! | not in the texts | state machines that lag behind the log | `own_apply_lag` |
//! | not in the texts | idle groups without heartbeats | `own_quiescence` |
//! | not in the texts | what counts as latency, and which waits it lengthens | `own_backoff` |
//! | not in the texts | which disk of a peer is current | `own_disk_epochs` |
//! | not in the texts | new clusters, their ids, and nodes that join | `own_bootstrap` |
//! | not in the texts | backpressure, at the very limit | `own_limits` |
//! | not in the texts | late and malformed messages and receipts | `own_stray_input` |
//! | not in the texts | when a membership change may begin, and what its commit ends | `own_changes` |
//! | not in the texts | the address book | `own_contacts` |
//! | not in the texts | leaders without a quorum, or with a hung disk | `own_stepping_down` |
//! | not in the texts | when snapshots are due, and which are kept and sent | `own_compaction` |
//! | not in the texts | downloads with a slow storage, or overtaken by the log | `own_downloads` |
//!
//! Where the design departs from the text, the test says so and why that is safe.
//!
//! Most tests use a single node (`TestNode`) and play all other nodes; some use a few nodes
//! (`Cluster`). The golden scripts (`golden/`) have whole traces, Figures 7 and 8 among them;
//! the simulation has chance and faults.

mod own_apply_lag;
mod own_backoff;
mod own_bootstrap;
mod own_changes;
mod own_compaction;
mod own_contacts;
mod own_disk_epochs;
mod own_downloads;
mod own_identity;
mod own_limits;
mod own_newcomers;
mod own_outcomes;
mod own_pipelining;
mod own_quiescence;
mod own_rollback;
mod own_rules;
mod own_sending;
mod own_slowness;
mod own_stepping_down;
mod own_stray_input;
mod s5_elections;
mod s5_replication;
mod s5_safety;
mod s6_membership;
mod s7_install;
mod s7_snapshots;
mod thesis_3_10_transfer;
mod thesis_4_membership;
mod thesis_6_4_reads;
mod thesis_9_6_prevote;
