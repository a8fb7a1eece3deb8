//! Tests of the driver of `raft-grpc` on virtual time. `SEED=7` runs them in another world.

mod budget;
mod damage;
mod failover;
mod forwarding;
mod group_life;
mod groups;
mod host_faults;
mod leadership;
mod loading;
mod members;
mod network;
mod new_connections;
mod non_members;
mod overload;
mod quiescence;
mod refounding;
mod removal;
mod requests;
mod safety;
mod shutdown;
mod slow_disks;
mod slow_links;
mod slow_nodes;
mod snapshots;
mod stalls;
mod turns;
