//! Which nodes have links, and for how long.

use super::*;
use crate::fuzz::test_identity;

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn members<const N: usize>(ids: [u64; N]) -> Membership {
    Membership::new(ids.map(id)).unwrap()
}

/// The links of node 1, which begins with the members 1 to 3.
fn start_links() -> Arc<Links> {
    let identity = Arc::new(test_identity("c", 1, &[1, 2, 3], 0));
    let (groups, tasks, stop) = (Arc::default(), TaskTracker::new(), CancellationToken::new());
    let links = Links::start(&identity, &groups, &tasks, &stop);
    links.set_members(GroupId(0), &members([1, 2, 3]));
    links
}

fn linked_ids(links: &Links) -> Vec<u64> {
    links.statuses().iter().map(|link| link.id.get()).collect()
}

#[tokio::test(start_paused = true)]
async fn link_to_former_member_expires_unless_frames_arrive() {
    let links = start_links();
    links.set_members(GroupId(0), &members([1, 3]));
    for _ in 0..5 {
        links.on_frame(id(2), 0);
        tokio::time::advance(FORMER_MEMBER_KEPT).await;
        links.set_members(GroupId(0), &members([1, 3]));
        assert_eq!(linked_ids(&links), [2, 3]);
    }
    tokio::time::advance(FORMER_MEMBER_KEPT).await;
    links.set_members(GroupId(0), &members([1, 3]));
    assert_eq!(linked_ids(&links), [3]);
    links.on_frame(id(2), 0);
    assert_eq!(linked_ids(&links), [2, 3], "it may lead now, by entries that this log lacks");
}

#[tokio::test(start_paused = true)]
async fn stopping_group_drops_only_unshared_links() {
    let links = start_links();
    links.set_members(GroupId(1), &members([1, 3, 4]));
    // This node is not a member of that group, so it needs no links for it.
    links.set_members(GroupId(2), &members([5, 6]));
    assert_eq!(linked_ids(&links), [2, 3, 4]);
    links.leave_group(GroupId(0));
    assert_eq!(linked_ids(&links), [3, 4]);
    links.connect_now(id(7));
    assert_eq!(linked_ids(&links), [3, 4, 7], "it was let in, and may be about to become a member");
    links.leave_group(GroupId(1));
    assert_eq!(linked_ids(&links), [7]);
    links.leave_group(GroupId(2));
    assert!(linked_ids(&links).is_empty());
}

/// A new member may be asked to lead at once, and then needs the votes of the nodes that refused
/// it.
#[tokio::test(start_paused = true)]
async fn membership_change_resets_backoff() {
    let links = start_links();
    // The clock is paused. This lets the tasks run, and is shorter than any backoff.
    let run_tasks = || tokio::time::sleep(Duration::from_millis(1));
    run_tasks().await;
    let refused = RefusalReason::NonMember.with("who are you");
    *links.read_links()[&id(2)].state.lock_refusal() = Some(refused);

    links.set_members(GroupId(0), &members([1, 2, 3]));
    run_tasks().await;
    assert!(links.any_refusal().is_some(), "the same members are no reason for another attempt");
    links.set_members(GroupId(0), &members([1, 2, 3, 4]));
    run_tasks().await;
    assert_eq!(links.any_refusal(), None, "another attempt has replaced the refusal");
}

/// A simulation has one thread, and cannot show this.
#[tokio::test]
async fn status_reads_during_link_changes_do_not_deadlock() {
    let (links, (done, ended)) = (start_links(), std::sync::mpsc::channel());
    let state = Arc::clone(&links.read_links()[&id(2)].state);
    let reader = std::thread::spawn(move || {
        (0..20_000).for_each(|_| drop(links.statuses()));
        done.send(())
    });
    std::thread::spawn(move || {
        while !reader.is_finished() {
            state.connected.send_replace(true);
        }
    });
    ended.recv_timeout(Duration::from_mins(1)).expect("the statuses are read");
}
