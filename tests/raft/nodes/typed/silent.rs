//! Mistakes that no comparison of bytes would show.

use std::assert_matches;

use node_tests::simulated::{Cluster, TEST_TIMEOUT, simulate};
use raft_grpc::NotApplied;
use raft_grpc::typed::{CallError, Context, Replicated};
use serde::{Deserialize, Serialize};

use super::board::{Board, Command};

/// A lock that answers with its previous holder, in a field of this name.
macro_rules! lock {
    ($lock:ident, $answer:ident, $field:ident) => {
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        struct $lock(Option<String>);

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct $answer {
            #[serde(skip_serializing_if = "Option::is_none")]
            $field: Option<String>,
        }

        impl Replicated for $lock {
            type Command = Option<String>;
            type Response = $answer;

            fn apply(&mut self, holder: Option<String>, _: Context) -> $answer {
                $answer { $field: std::mem::replace(&mut self.0, holder) }
            }
        }
    };
}

lock!(Lock, Answer, taken_by);
lock!(RenamedLock, RenamedAnswer, held_by);

#[test]
fn response_with_renamed_field_is_right_or_lost() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [old, _second, third] = cluster.start_all_typed::<Lock>();
        old.call(Some("ann".into())).unwrap();
        let id = old.new_id();
        old.call_with_id(id, Some("bob".into())).unwrap();
        third.snapshot().unwrap();
        let new = cluster.start_typed::<RenamedLock>(3);
        assert_eq!(new.call(None).unwrap().held_by.as_deref(), Some("bob"));
        assert_matches!(new.call_with_id(id, None), Err(CallError::ResponseLost(_)));
    });
}

#[test]
fn forget_leaves_no_response_with_secret() {
    const SECRET: &str = "correct-horse";
    let has_secret = |bytes: &[u8]| bytes.windows(SECRET.len()).any(|it| it == SECRET.as_bytes());
    simulate(move || {
        let nodes = Cluster::typed().start_all_typed::<Lock>();
        let node = &nodes[1];
        node.call(Some(SECRET.into())).unwrap();
        let id = node.new_id();
        node.call_with_id(id, None).unwrap();
        assert!(has_secret(&node.backup().unwrap()));
        node.run(async |node| node.forget(TEST_TIMEOUT).await).unwrap();
        assert!(nodes.iter().all(|node| !has_secret(&node.backup().unwrap())));
        let disk = node.machine.disk();
        assert_eq!(
            disk.names().into_iter().find(|name| has_secret(&disk.read(name).unwrap())),
            None
        );
        let again = node.call_with_id(id, Some("eve".into()));
        assert!(matches!(again, Err(CallError::ResponseLost(_))) && node.state().0.is_none());
    });
}

#[test]
fn field_that_eq_ignores_is_found_by_tests() {
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    struct User {
        id: u64,
        #[serde(skip_serializing, default)]
        hash: String,
    }

    impl PartialEq for User {
        fn eq(&self, other: &Self) -> bool {
            self.id == other.id
        }
    }

    impl Replicated for User {
        type Command = Self;
        type Response = ();

        fn apply(&mut self, _: Self, _: Context) {
            self.hash = format!("hash of {}", self.hash);
        }
    }

    simulate(|| {
        let [node, _second, _third] = Cluster::typed().start_all_typed::<User>();
        let refused = node.call(User { id: 1, hash: "abc".into() }).unwrap_err();
        assert!(refused.to_string().contains("the field `hash`"), "{refused}");
        node.call(User::default()).unwrap();
        assert!(node.backup().unwrap_err().to_string().contains("the field `hash`"));
    });
    let in_state = raft_testkit::Recording::record_typed::<User>([User::default()]).unwrap_err();
    assert!(in_state.to_string().contains("the field `hash`"), "{in_state}");
}

#[test]
fn too_large_command_with_id_is_not_applied() {
    simulate(|| {
        let nodes = Cluster::typed()
            .with_config(|it| it.command_bytes_max = 1 << 10)
            .start_all_typed::<Board>();
        let large = Command::SetTree("x".repeat(2 << 10).into());
        let error = nodes[1].call_with_id(nodes[1].new_id(), large).unwrap_err();
        assert_matches!(error, CallError::NotApplied(NotApplied::TooLarge { .. }));
    });
}
