//! Two recordings show a new field or variant that `version_needed` has forgotten.

use std::collections::BTreeMap;

use raft_grpc::typed::{Context, Replicated};
use raft_testkit::{Recording, UpgradeError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

macro_rules! data {
    ($($item:item)*) => { $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

data! {
    enum Command {
        Enqueue { job: Job },
        Update { job: Job },
        Clear,
        Limit { most: Option<u8> },
        Renew { most: Option<u8> },
        Set(Mode, Level, #[serde(default, skip_serializing_if = "std::ops::Not::not")] bool),
        Range(Option<u8>, Option<u8>),
        Levels(BTreeMap<Mode, Level>),
        Data(BTreeMap<String, String>),
        Flat(Flat),
        Tagged(Tagged),
        Adjacent(Adjacent),
        Untagged(Untagged),
    }
    #[derive(Eq, PartialOrd, Ord)]
    enum Mode { Off }
    enum Level { Off, Low }
    struct Job {
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        urgent: bool,
    }
    struct Flat {
        #[serde(flatten)]
        job: Job,
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }
    #[serde(tag = "type", rename_all = "snake_case")]
    enum Tagged { Start(Job), Stop(Job), Pause }
    #[serde(tag = "type", content = "job")]
    enum Adjacent { Start(Job), Stop(Job) }
    #[serde(untagged)]
    enum Untagged { Number(u8), Name(String) }
}

/// A release with this version, which says that an urgent `Enqueue` needs the version `URGENT`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Queue<const VERSION: u32, const URGENT: u32>;

impl<const VERSION: u32, const URGENT: u32> Replicated for Queue<VERSION, URGENT> {
    type Command = Command;
    type Response = ();

    const VERSION: u32 = VERSION;

    fn version_needed(command: &Command) -> u32 {
        if matches!(command, Command::Enqueue { job } if job.urgent) { URGENT } else { 1 }
    }

    fn apply(&mut self, _: Command, _: Context) {}
}

type First = Queue<1, 1>;
type Forgetful = Queue<2, 1>;
type Careful = Queue<2, 2>;

fn record<A: Replicated<Command = Command>>(commands: &Value) -> Recording {
    Recording::record_typed::<A>(Vec::<Command>::deserialize(commands).unwrap()).unwrap()
}

fn forgotten(outcome: Result<(), UpgradeError>) -> Vec<String> {
    match outcome {
        Ok(()) => Vec::new(),
        Err(UpgradeError::ForgottenVersion { names, .. }) => names,
        Err(other) => panic!("{other}"),
    }
}

fn plain() -> Value {
    json!([{ "Enqueue": { "job": {} } }])
}

fn urgent() -> Value {
    json!([{ "Enqueue": { "job": {} } }, { "Enqueue": { "job": { "urgent": true } } }])
}

#[test]
fn new_field_is_found_unless_it_names_its_version_or_is_known() {
    let old = record::<First>(&plain());
    let new = record::<Forgetful>(&urgent());

    let error = old.check_versions::<Forgetful>(&new, &[]).unwrap_err().to_string();
    assert!(error.contains("command 3: it passes in version 1"), "{error}");
    assert!(error.contains(r#"lacks ["Enqueue.job.urgent"]"#), "{error}");

    old.check_versions::<Careful>(&new, &[]).unwrap();
    old.check_versions::<Forgetful>(&new, &["Enqueue.job.urgent"]).unwrap();
    old.check_versions::<Forgetful>(&new, &["Enqueue"])
        .expect_err("a name covers nothing below it");
}

#[test]
fn version_that_the_old_release_has_already_is_no_excuse() {
    let new = record::<Careful>(&urgent());
    let outcome = record::<Careful>(&plain()).check_versions::<Careful>(&new, &[]);
    assert_eq!(forgotten(outcome), ["Enqueue.job.urgent"]);
}

#[test]
fn new_name_is_found_in_each_form_and_data_is_no_name() {
    let job = json!({ "urgent": true });
    let old = record::<First>(&json!([
        { "Enqueue": { "job": job } },
        { "Update": { "job": {} } },
        { "Limit": { "most": 1 } },
        { "Renew": { "most": null } },
        { "Set": ["Off", "Low"] },
        { "Range": [null, 1] },
        { "Levels": { "Off": "Low" } },
        { "Data": { "a": "b" } },
        { "Flat": { "a": 1 } },
        { "Tagged": { "type": "start", "urgent": true } },
        { "Tagged": { "type": "stop" } },
        { "Adjacent": { "type": "Start", "job": job } },
        { "Adjacent": { "type": "Stop", "job": {} } },
        { "Untagged": 1 },
    ]));

    for (command, expected) in [
        (json!("Clear"), &["Clear"][..]),
        (json!({ "Update": { "job": job } }), &["Update.job.urgent"]),
        (json!({ "Limit": { "most": null } }), &["Limit.most.None"]),
        (json!({ "Range": [1, null] }), &["Range.1.None"]),
        (json!({ "Set": ["Off", "Low", true] }), &["Set.2"]),
        (json!({ "Set": ["Off", "Off"] }), &["Set.1.Off"]),
        (json!({ "Levels": { "Off": "Off" } }), &["Levels.Off"]),
        (json!({ "Flat": job }), &["Flat.urgent"]),
        (json!({ "Tagged": { "type": "pause" } }), &["Tagged.0.Pause", "Tagged.pause"]),
        (json!({ "Tagged": { "type": "stop", "urgent": true } }), &["Tagged.stop.urgent"]),
        (json!({ "Adjacent": { "type": "Stop", "job": job } }), &["Adjacent.Stop.job.urgent"]),
        (json!({ "Untagged": "ann" }), &["Untagged.0.Name"]),
        (json!({ "Limit": { "most": 2 } }), &[]),
        (json!({ "Data": { "Other": "Text" } }), &[]),
        (json!({ "Flat": { "other": 2 } }), &[]),
    ] {
        let new = record::<First>(&json!([command]));
        assert_eq!(forgotten(old.check_versions::<First>(&new, &[])), expected, "{command}");
    }
}
