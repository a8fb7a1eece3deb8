use raft_grpc::{GroupConfig, GroupId, Host, NodeId, RaftHandle, StateMachine};
use std::{error::Error, time::Duration};

pub async fn on_each_new_host<S: StateMachine + Default>(
    host: &Host,
) -> Result<(), Box<dyn Error>> {
    let (_shard, _task) =
        host.start_group_with(GroupId(7), GroupConfig::join(), S::default()).await?;
    Ok(())
}

pub async fn then_on_one_member<S: StateMachine>(
    shard: &RaftHandle<S>,
    voters: &[NodeId],
    old_hosts: &[NodeId],
) -> Result<(), Box<dyn Error>> {
    Ok(shard.move_to_removing(voters, old_hosts, Duration::from_mins(1)).await?)
}

pub async fn then_on_each_old_host(host: &Host) -> Result<(), Box<dyn Error>> {
    Ok(host.delete_group(GroupId(7)).await?)
}
