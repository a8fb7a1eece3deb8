use std::assert_matches;

use serde_json::{Value, json};

use super::*;

fn view(node: u64, other: &Value) -> ClusterView {
    let member = |id| json!({ "id": id, "kind": "voter", "healthy": true });
    let mut view = json!({
        "cluster": "c", "node": node, "role": if node == 1 { "leader" } else { "follower" },
        "leader": 1, "term": 3, "members": [member(1), member(2), member(3)], "last_index": 9, "commit_index": 9,
        "applied_index": 9, "snapshot_index": 0, "digest": "d",
    });
    for (name, value) in other.as_object().unwrap() {
        view[name] = value.clone();
    }
    serde_json::from_value(view).unwrap()
}

/// The problems of three nodes with these differences.
fn problem_texts(differences: &[Value; 3]) -> Vec<String> {
    let views: Vec<_> = (1..).zip(differences).map(|(node, it)| view(node, it)).collect();
    let views: Vec<_> = views.iter().collect();
    diagnose(&views, &views).into_iter().map(|problem| problem.text).collect()
}

fn clock(id: u64, ahead: i64) -> Value {
    json!({ "id": id, "address": "a:1", "connected": true, "clock_ahead_seconds": ahead })
}

#[test]
fn harmless_difference_yields_no_diagnosis() {
    let none = || json!({});
    assert_eq!(
        problem_texts(&[none(), none(), json!({ "cluster_id": "a" })]),
        Vec::<String>::new()
    );
    let of_former_member = json!({ "links": [clock(2, 0), clock(4, 60)] });
    assert_eq!(problem_texts(&[of_former_member, none(), none()]), Vec::<String>::new());
}

#[test]
fn each_fault_yields_one_matching_diagnosis() {
    let none = || json!({});
    let voter = |id, healthy: bool| json!({ "id": id, "kind": "voter", "healthy": healthy });
    let members = |members: &[Value]| json!({ "members": members });
    for (differences, words) in [
        ([none(), none(), json!({ "cluster": "d" })], "belongs to the cluster \"c\", and node 3"),
        (
            [none(), json!({ "cluster_id": "a" }), json!({ "cluster_id": "b" })],
            "nodes 2 and 3 have different cluster ids",
        ),
        (
            [none(), json!({ "applied_index": 12 }), none()],
            "node 2 has applied 12 entries, but the log of its leader, node 1, has only 9",
        ),
        (
            [none(), none(), json!({ "role": "leader", "leader": 3, "term": 1 })],
            "nodes 1 and 3 both lead",
        ),
        ([none(), none(), members(&[voter(3, true)])], "node 3 knows other members than node 1"),
        (
            [members(&[voter(1, true)]), none(), none()],
            "node 2 is not a member, according to node 1",
        ),
        ([none(), json!({ "diverged": {} }), none()], "the state of node 2 differs"),
        ([none(), none(), json!({ "digest": "e" })], "the state of node 3 differs"),
        ([none(), json!({ "leader": null }), none()], "node 2 has no leader, although"),
        ([json!({ "stall": "commit" }), none(), none()], "the commit index stands still at 9"),
        (
            [none(), json!({ "log": { "space": "ample", "limping": true } }), none()],
            "restart no node",
        ),
        (
            [none(), json!({ "applied_index": 4 }), none()],
            "node 2 does not catch up: it has applied 4 of 9",
        ),
        ([none(), json!({ "log": { "space": "low" } }), none()], "the disk of node 2 is full"),
        (
            [none(), json!({ "log": { "space": "low" }, "disk": { "free_inodes": 0 } }), none()],
            "the disk of node 2 is out of inodes",
        ),
        (
            [members(&[voter(1, true), voter(2, false)]), none(), none()],
            "node 2 does not answer its leader",
        ),
        (
            [none(), json!({ "disk": { "free_bytes": 9 << 20, "total_bytes": 99 << 20 } }), none()],
            "the disk of node 2 is nearly full: 9 MiB are left",
        ),
        (
            [json!({ "links": [clock(2, -3_456_000), clock(3, -3_456_000)] }), none(), none()],
            "the clock of node 1 is 40 days ahead of that of most nodes",
        ),
        (
            [json!({ "links": [clock(2, 0), clock(3, -60)] }), none(), none()],
            "the clock of node 3 is 60 s behind that of most nodes",
        ),
        (
            [json!({ "links": [clock(2, 60)] }), none(), none()],
            "the clocks of nodes 2 and 1 are 60 s apart",
        ),
        (
            [json!({ "boards_ahead_seconds": 3_456_000 }), none(), none()],
            "leaderboard boards reset-time",
        ),
    ] {
        let said = problem_texts(&differences);
        assert!(said.iter().any(|text| text.contains(words)), "{words}: {said:?}");
    }
}

#[test]
fn held_version_yields_step_for_each_member_that_holds_it() {
    let said = |version, outdated: &[u64]| {
        let view = json!({
            "command_version": version, "command_version_max": 10, "outdated_members": outdated,
            "held_members": [2], "links": [clock(1, 0)],
        });
        problem_texts(&[json!({}), view, json!({})]).concat()
    };
    let steps = "until you upgrade node 1, and upgrade or remove node 3, which is unreachable, and \
        restart node 2 without --version-max";
    assert!(said(9, &[1, 3]).contains(steps), "{}", said(9, &[1, 3]));
    assert!(said(10, &[]).contains("the --version-max of node 2 keeps no way back open"));
}

#[test]
fn lost_node_yields_advice_to_remove_it_only_while_a_node_leads() {
    let down = |id| json!({ "id": id, "address": "a:1", "connected": false });
    for (leader, links, advice, futile) in [
        (json!(1), json!([down(3)]), "members remove 3", "recovery.md"),
        (json!(null), json!([down(2), down(3)]), "recovery.md", "members remove"),
    ] {
        let survivor = view(1, &json!({ "leader": leader, "links": links }));
        let said = Vec::from_iter(diagnose(&[&survivor], &[]).into_iter().map(|it| it.text));
        let said = said.join("\n");
        assert!(said.contains(advice) && !said.contains(futile), "{said}");
    }
}

#[test]
fn no_free_inodes_is_a_problem_only_with_low_space() {
    for (space, kind) in [("ample", Severity::Note), ("low", Severity::Lasting)] {
        let view = view(1, &json!({ "log": { "space": space }, "disk": { "free_inodes": 0 } }));
        assert_eq!(Vec::from_iter(diagnose(&[&view], &[]).iter().map(|it| it.kind)), [kind]);
    }
}

#[test]
fn full_memory_is_blamed_on_limiting_node() {
    let memory = json!({ "full": true, "limiting_node": 3 });
    let said = problem_texts(&[json!({}), json!({ "memory": memory }), json!({})]);
    let words = "the memory of node 3 is full";
    assert_matches!(&said[..], [text] if text.starts_with(words));
}

#[test]
fn joining_node_diagnosis_is_member_add_hint() {
    let own = json!({ "id": 3, "kind": "voter", "healthy": true, "raft": "a:1", "http": "a:2" });
    for (why, members, words) in [
        ("new_member", json!([]), "added: run `leaderboard members add 3 RAFT HTTP`"),
        ("replacement", json!([own]), "remove 3`, then `leaderboard members add 3 a:1 a:2`"),
    ] {
        let empty =
            json!({ "joining": why, "members": members, "leader": null, "applied_index": 0 });
        let said = problem_texts(&[json!({}), json!({}), empty]);
        assert_matches!(&said[..], [text] if text.ends_with(words));
    }
}

#[test]
fn follower_ahead_due_to_poll_order_is_not_flagged() {
    let (leader, earlier) = (view(1, &json!({})), view(2, &json!({})));
    let later = view(2, &json!({ "applied_index": 12 }));
    assert_eq!(diagnose(&[&leader, &later], &[&leader, &earlier]), []);
}

#[test]
fn busy_leader_with_uncommitted_entries_is_not_reported() {
    let busy = view(1, &json!({ "last_index": 20 }));
    assert_eq!(diagnose(&[&busy], &[&busy]), []);
}

#[test]
fn progressing_node_is_not_reported_as_stalled() {
    let (leader, then) = (view(1, &json!({})), view(2, &json!({ "applied_index": 4 })));
    let now = view(2, &json!({ "applied_index": 5 }));
    assert_eq!(diagnose(&[&leader, &now], &[&leader, &then]), []);
    assert_eq!(diagnose(&[&leader, &now], &[&leader, &now]).len(), 1);
    let later = view(1, &json!({ "commit_index": 99, "applied_index": 99, "digest": "later" }));
    let done = view(2, &json!({}));
    assert_eq!(diagnose(&[&later, &done], &[&leader, &done]), [], "it had all there was then");
}

#[test]
fn non_member_leader_is_reported() {
    let said = problem_texts(&[(); 3].map(|()| json!({ "role": "follower", "leader": 4 })));
    assert!(said.iter().any(|text| text.contains("node 4 leads, but is no member")), "{said:?}");
}

/// `states` has a digest for each member from node 1, the leader, on: `-` if it does not answer, a
/// capital if it has applied more and has raised the alarm.
#[test]
fn divergence_is_blamed_only_against_a_majority_in_any_order() {
    for (states, words) in [
        ("aba", "node 2 differs from that of the majority, node 1 and node 3: remove node 2 "),
        ("abaa", "remove node 2 "),
        ("baa", "remove node 1 "),
        ("abcaa", "remove node 2 and node 3 "),
        ("ab-", "cannot tell"),
        ("abc", "cannot tell"),
        ("aabb", "cannot tell"),
        ("aab--", "cannot tell"),
        ("aBB", "node 2 and node 3 differs from that of the leader at the last comparison, and"),
    ] {
        let members =
            (1..=states.len()).map(|id| json!({ "id": id, "kind": "voter", "healthy": true }));
        let members: Vec<_> = members.collect();
        let answers = (1..).zip(states.chars()).filter(|(_, digest)| *digest != '-');
        let views = answers.map(|(node, digest)| {
            let alarm = digest.is_uppercase().then(|| json!({}));
            let applied = 8 + u64::from(alarm.is_some());
            let fields = json!({ "members": members, "digest": digest, "diverged": alarm, "applied_index": applied });
            view(node, &fields)
        });
        let views: Vec<_> = views.collect();
        let mut order: Vec<_> = views.iter().collect();
        for _ in &views {
            order.rotate_left(1);
            let said = report_divergence(&order, &views[0]).unwrap();
            assert!(said.contains(words), "{states}: {said}");
        }
    }
}

#[test]
fn newest_report_of_backup_decides() {
    let current = |age: u64| json!({ "backup_age_seconds": age });
    let trouble = |age: u64| json!({ "backup_trouble": { "kind": "damaged", "age_seconds": age } });
    for (reports, words) in [
        ([current(5), trouble(0), json!({})], Some("is damaged")),
        ([current(0), trouble(5), json!({})], None),
        ([current(0), trouble(1), json!({})], Some("is damaged")),
        ([current(90), trouble(40), json!({})], Some("has stopped")),
        ([json!({}), trouble(40), json!({})], Some("has stopped")),
    ] {
        let found = problem_texts(&reports);
        assert_eq!(found.len(), words.iter().len(), "{found:?}");
        assert!(words.is_none_or(|it| found[0].contains(it)), "{found:?}");
    }
}

#[test]
fn eligibility_and_credentials_have_their_severity() {
    let certificate = |state| json!({ "credential_troubles": [{ "credential": "node_certificate", "state": state, "seconds": 9 }] });
    let lagging = |priority| {
        let other = json!({ "id": 2, "leader_priority": priority, "unfit": "lagging", "unfit_detail": "it lags" });
        json!({ "leader_priority": 1, "voters": [other] })
    };
    let blocked = json!({ "id": 2, "connected": true, "new_connection_error": "timeout" });
    assert_eq!(diagnose(&[&view(1, &lagging(1))], &[]), []);
    for (fields, kind, words) in [
        (lagging(2), Severity::Note, "is not fit: it lags"),
        (certificate("expiring"), Severity::Note, "expires in 9 seconds"),
        (certificate("expired"), Severity::Lasting, "expired 9 seconds ago"),
        (certificate("refused"), Severity::Lasting, "would not survive a restart"),
        (json!({ "links": [blocked] }), Severity::Temporary, "new connections fail"),
        (json!({ "unfit": "forwarding", "unfit_detail": "x" }), Severity::Temporary, "not fit: x"),
        (json!({ "unfit": "forwarding", "unfit_detail": "x" }), Severity::Temporary, "transfer"),
        (json!({ "unfit": "disk_full", "unfit_detail": "x" }), Severity::Lasting, "is full"),
    ] {
        let found = diagnose(&[&view(1, &fields)], &[]);
        assert_matches!(&found[..], [it] if it.kind == kind && it.text.contains(words));
    }
}

#[test]
fn slow_or_hanging_disk_is_a_note_with_its_time() {
    for (recent, pending, words) in [
        (199, 1, None),
        (700, 0, Some("is slow: a sync takes 700 ms")),
        (3000, 3, Some("is slow: a sync takes 3000 ms")),
        (700, 9, Some("hangs: a sync has been running for 9 s")),
    ] {
        let log = json!({ "log": { "recent_sync_ms": recent, "pending_sync_seconds": pending } });
        let found = diagnose(&[&view(1, &log)], &[]);
        assert_eq!(found.len(), words.iter().len(), "{found:?}");
        let is_right = |it| found[0].kind == Severity::Note && found[0].text.contains(it);
        assert!(words.is_none_or(is_right), "{found:?}");
    }
}

#[test]
fn node_behind_with_hanging_disk_is_a_problem_that_names_the_disk() {
    let hangs = json!({ "applied_index": 4, "log": { "pending_sync_seconds": 9 } });
    for is_healthy in [true, false] {
        let mut leader = view(1, &json!({}));
        leader.members[1].healthy = is_healthy;
        let found = diagnose(&[&leader, &view(2, &hangs)], &[]);
        assert_eq!(found[0].kind, Severity::Temporary);
        assert!(found[0].text.contains("waits for its disk"), "{found:?}");
    }
}

#[test]
fn each_exported_cause_is_raised_by_one_view_alone() {
    let authority = |state| json!({ "credential_troubles": [{ "credential": "node_authority", "state": state, "seconds": 9 }] });
    for &cause in Cause::EXPORTED {
        let (node, fields) = match cause {
            Cause::BalancerUnconfirmed | Cause::ClusterReplaced => continue,
            Cause::FilesRefused => (2, authority("refused")),
            Cause::CertificateInvalid => (2, authority("not_yet_valid")),
            Cause::AuthorityExpiring => (2, authority("expiring")),
            Cause::Joining => (4, json!({ "joining": "new_member" })),
            Cause::NotAMember => (4, json!({})),
            Cause::NoLeader => (2, json!({ "leader": null })),
            Cause::LeaderNotAMember => (2, json!({ "leader": 4 })),
            Cause::FollowerSilent => {
                (1, json!({ "members": [{ "id": 1, "healthy": true }, { "id": 2 }] }))
            }
            Cause::EntriesLost => (2, json!({ "log": { "limping": true } })),
            Cause::DiskHangs => (2, json!({ "log": { "pending_sync_seconds": 9 } })),
            _ => panic!("{cause:?} needs a case"),
        };
        let mut text = String::new();
        crate::health::append_finding_metric(&mut text, &diagnose(&[&view(node, &fields)], &[]));
        let raised = Vec::from_iter(text.lines().filter(|line| line.ends_with("} 1")));
        assert_eq!(raised, [format!("leaderboard_finding{{cause=\"{}\"}} 1", cause.name())]);
    }
}

#[test]
fn empty_nodes_name_missing_member_and_what_to_do_after_earlier_run() {
    let waiting = json!({ "leader": null, "role": "follower", "missing_members": [3] });
    let found = diagnose(&[&view(1, &waiting), &view(2, &waiting)], &[]);
    let text = String::from_iter(found.into_iter().map(|it| it.text));
    assert!(text.contains("start node 3. If this cluster has run before"), "{text}");
    assert!(text.contains("missing at node 1 and node 2") && !text.contains("majority"), "{text}");
}

fn waiting_for(missing: &[u64], links: &[Value]) -> Value {
    json!({ "leader": null, "role": "follower", "missing_members": missing, "links": links })
}

#[test]
fn initial_member_with_join_is_told_to_drop_it() {
    let members = json!([{ "id": 1, "kind": "voter" }]);
    let joins = || json!({ "leader": null, "joining": "new_member", "members": members });
    let text = problem_texts(&[waiting_for(&[2, 3], &[]), joins(), joins()]).join("\n");
    assert!(text.contains("node 3 has --join, but is an initial member"), "{text}");
    assert!(!text.contains("members add") && !text.contains("so start"), "{text}");
    let text = problem_texts(&[json!({}), json!({}), joins()]).join("\n");
    assert!(text.contains("members add") && !text.contains("--join"), "{text}");
}

#[test]
fn refused_handshake_is_named_in_place_of_the_network() {
    let diagnosis = |error: &str| {
        let link = json!({ "id": 2, "address": "a:3", "error": error });
        let waiting = view(1, &waiting_for(&[2], &[link]));
        String::from_iter(diagnose(&[&waiting], &[]).into_iter().map(|it| it.text))
    };
    let text = diagnosis("refused: the lists of peers differ");
    assert!(text.contains("from node 1 to node 2 at a:3: the lists of peers differ"), "{text}");
    assert!(!text.contains("network") && !text.contains("so start"), "{text}");
    let text = diagnosis("connection refused");
    assert!(text.contains("node 2 is down or cut off") && text.contains("so start"), "{text}");
}

#[test]
fn node_missing_from_list_of_empty_peer_is_not_told_to_be_added() {
    let mut short = waiting_for(&[2], &[]);
    short["members"] = json!([{ "id": 1, "kind": "voter" }, { "id": 2, "kind": "voter" }]);
    let refused = json!({ "leader": null, "joining": "new_member" });
    let text = problem_texts(&[short, waiting_for(&[1], &[]), refused]).join("\n");
    assert!(text.contains("node 3 is not in the --peers of node 1."), "{text}");
    assert!(!text.contains("members add"), "{text}");
}

#[test]
fn initial_member_refused_by_unseen_peer_is_not_told_to_be_added() {
    let diagnosis = |joining: &str| {
        let waiting = view(1, &waiting_for(&[3], &[]));
        let refused = view(2, &json!({ "leader": null, "joining": joining }));
        String::from_iter(diagnose(&[&waiting, &refused], &[]).into_iter().map(|it| it.text))
    };
    let text = diagnosis("new_member");
    assert!(text.contains("another peer refuses it") && !text.contains("members add"), "{text}");
    let text = diagnosis("replacement");
    assert!(text.contains("member 2 has another data directory"), "{text}");
}

#[test]
fn follower_with_wrong_address_of_leader_gets_only_that_diagnosis() {
    let voter = |id, healthy: bool| json!({ "id": id, "kind": "voter", "healthy": healthy });
    let leader = json!({ "members": [voter(1, true), voter(2, false), voter(3, true)] });
    let link = json!({ "id": 1, "address": "a:3", "error": "refused: the address is that of n3" });
    let texts = problem_texts(&[leader, json!({ "links": [link] }), json!({})]);
    assert_matches!(&texts[..], [only] if only.ends_with("that of n3"));
}

#[test]
fn lost_majority_is_first_problem_and_names_its_nodes() {
    let link = |id, connected: bool| json!({ "id": id, "address": "a:1", "connected": connected });
    let first_problem = |links: Value| {
        let survivor = view(2, &json!({ "leader": null, "links": links }));
        diagnose(&[&survivor], &[]).remove(0).text
    };

    let text = first_problem(json!([link(1, false), link(3, false)]));
    assert!(
        text.contains("majority is down or cut off. Start or resume node 1 and node 3"),
        "{text}"
    );

    let text = first_problem(json!([link(1, false), link(3, true)]));
    assert!(text.starts_with("there is no leader: an election is in progress"), "{text}");
}

#[test]
fn empty_node_beside_restored_one_is_told_to_restore() {
    let empty = || json!({ "leader": null, "joining": "replacement" });
    let texts = problem_texts(&[json!({ "leader": null, "role": "follower" }), empty(), empty()]);
    assert!(texts[0].contains("restore the same backup on this node"), "{texts:?}");
}

#[test]
fn new_node_at_address_of_dead_member_is_told_to_remove_that_first() {
    let error = "refused: the address is that of n4, not of n3";
    let mut leader = view(1, &json!({ "links": [{ "id": 3, "address": "a:1", "error": error }] }));
    leader.members[2].raft = Some("a:1".to_owned());
    let joiner = view(4, &json!({ "leader": null, "joining": "new_member" }));

    let found = diagnose(&[&leader, &joiner], &[]);
    let steps = "`leaderboard members remove 3`, then `leaderboard members add 4 a:1 HTTP`";
    assert!(found[0].text.ends_with(steps), "{found:?}");
    assert!(found[1].text.ends_with("run `leaderboard members remove 3`"), "{found:?}");
}
