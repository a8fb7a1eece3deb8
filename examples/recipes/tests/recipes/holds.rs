//! The guide's state with a version, deadlines and events.

use raft_grpc::LocalCluster;
use raft_grpc::typed::Typed;
use raft_testkit::{SimCluster, World};
use recipes::holds::{Change, Command, Hall};
use recipes::wait_for_seat::hold_when_free;
use recipes::watch_holds::{Update, watch};
use tokio::sync::mpsc;

use crate::{ms, n};

#[tokio::test]
async fn watcher_sees_holds_released_and_expired() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(dir.path(), 3, |_| Typed::<Hall>::default()).await.unwrap();
    let (writer, watched) = (cluster.node(n(1)), cluster.node(n(2)));
    let (show, mut updates) = mpsc::unbounded_channel();
    let watching = watch(&watched, |update| drop(show.send(update)));
    let writing = async {
        assert!(matches!(updates.recv().await, Some(Update::Whole(_))));
        writer.wait_for_version(2).await.unwrap();
        let hold = |seat, millis| Command::Hold { seat, time: ms(millis) };
        for command in [hold(1, 600_000), Command::Release { seat: 1 }, hold(2, 50)] {
            assert_eq!(writer.call(command).await, Ok(true));
        }
        for change in [Change::Held(1), Change::Free(1), Change::Held(2), Change::Free(2)] {
            assert!(matches!(updates.recv().await, Some(Update::Changes(it)) if it == [change]));
        }
        watched.shutdown().await;
    };
    let (end, ()) = tokio::join!(watching, writing);
    assert!(end.unwrap_err().to_string().contains("shutting down"));
    cluster.shutdown().await.unwrap();
}

#[test]
fn waiter_gets_seat_when_its_hold_expires() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Typed::<Hall>::default());
        let outcomes = cluster.with_handle(cluster.leader().await, async |node| {
            assert_eq!(node.call(Command::Hold { seat: 1, time: ms(500) }).await, Ok(true));
            // `spawn` needs a future that is `Send`, as a server's handler does.
            let wait = |time| {
                let node = node.clone();
                tokio::spawn(async move { hold_when_free(&node, 1, time).await.unwrap() })
            };
            let (impatient, patient) = tokio::join!(wait(ms(100)), wait(ms(5000)));
            (impatient.unwrap(), patient.unwrap())
        });
        assert_eq!(outcomes.await, Some((false, true)));
    });
}
