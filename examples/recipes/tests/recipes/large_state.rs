//! The guide's state in persistent collections.

use std::collections::BTreeMap;

use raft_grpc::typed::{Context, Replicated};
use raft_testkit::Recording;
use recipes::large_state::{Command, Store};
use serde::{Deserialize, Serialize};

fn put(number: u64, value: &str) -> Command {
    Command::Put { key: format!("key-{number}"), value: value.into() }
}

#[test]
fn clone_shares_all_and_sees_no_later_write() {
    let mut store = Store::default();
    for number in 0..1000 {
        store.apply(put(number, "old"), Context::default());
    }
    let clone = store.clone();
    assert!(clone.items.ptr_eq(&store.items));
    assert_eq!(store.apply(put(0, "new"), Context::default()).as_deref(), Some("old"));
    assert_eq!([&clone, &store].map(|it| it.items["key-0"].as_str()), ["old", "new"]);
    assert!(std::ptr::eq(&clone.items["key-999"], &store.items["key-999"]));
}

/// The same store before its move.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Before {
    items: BTreeMap<String, String>,
}

impl Replicated for Before {
    type Command = Command;
    type Response = Option<String>;

    fn apply(&mut self, command: Command, _: Context) -> Option<String> {
        match command {
            Command::Put { key, value } => self.items.insert(key, value),
            Command::Delete { key } => self.items.remove(&key),
        }
    }
}

#[test]
fn move_from_standard_map_is_rolling_upgrade() {
    let puts = (0..100).map(|number| put(number % 70, &number.to_string()));
    let commands = puts.chain([Command::Delete { key: "key-7".into() }]);
    let recording = Recording::record_typed::<Before>(commands).unwrap();
    recording.replay_typed::<Store>().unwrap();
    recording.check_rolling_upgrade::<Store>().unwrap();
}
