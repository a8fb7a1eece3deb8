use std::{error::Error, io};

use raft_grpc::{Consistency, RaftHandle, StateMachine};

/// `begin` opens a read transaction, and must be quick. `run` may take as long as it likes.
pub async fn long_query<S: StateMachine, Transaction: Send + 'static, Rows: Send + 'static>(
    node: &RaftHandle<S>,
    begin: impl FnOnce(&S) -> io::Result<Transaction>,
    run: impl FnOnce(Transaction) -> io::Result<Rows> + Send + 'static,
) -> Result<Rows, Box<dyn Error + Send + Sync>> {
    let transaction = node.query(Consistency::Linearizable, begin).await??;
    // Like that of tokio, but it works in the simulator too.
    Ok(raft_env::task::spawn_blocking(move || run(transaction)).await??)
}
