use std::error::Error;

use raft_grpc::typed::{SubscriptionEnd, Typed};
use raft_grpc::{Consistency, RaftHandle};

use crate::holds::{Change, Hall};

pub enum Update {
    Whole(Hall),
    Changes(Vec<Change>),
}

/// Shows the hall and then its changes, until this node cannot go on.
pub async fn watch(
    node: &RaftHandle<Typed<Hall>>,
    mut show: impl FnMut(Update),
) -> Result<(), Box<dyn Error>> {
    let (hall, mut changes) = node.query_and_subscribe(Consistency::Stale, Hall::clone).await?;
    show(Update::Whole(hall));
    loop {
        match changes.recv().await {
            Ok(emitted) => show(Update::Changes(emitted.events)),
            Err(SubscriptionEnd::Missed) => {
                let hall;
                (hall, changes) = node.query_and_subscribe(Consistency::Stale, Hall::clone).await?;
                show(Update::Whole(hall));
            }
            Err(end) => return Err(end.into()),
        }
    }
}
