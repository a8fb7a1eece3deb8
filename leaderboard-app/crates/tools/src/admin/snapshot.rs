//! `leaderboard snapshot`: lets every member take a snapshot, and purge erased players from its disk.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use http::Method;
use leaderboard_app_http::address::NodeAddress;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::survey;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::request_error::RequestError;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_line, print_progress};

pub(crate) const SNAPSHOT_HELP: &str = "\
Every member in turn takes a snapshot, and erases from its disk the players who
were removed before the command. The command waits for that, however long it
takes, and fails if a member has not done it. If it is interrupted, the node
goes on, and you can repeat the command.

It asks the given endpoints, and then the other members at the addresses that
they advertise. Nodes also take a snapshot after every --snapshot-after-bytes of
writes.

Examples:
  leaderboard snapshot
  leaderboard snapshot --endpoints 127.0.0.1:8081";

/// The wait before a node is asked again that has failed to answer during its job.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How often a node may vanish during its job. If the snapshot itself makes it crash, as for lack of
/// memory, each new request would crash it again.
const OUTAGES_MAX: u32 = 3;

/// Options of `leaderboard snapshot`.
#[derive(Clone, Debug, Args)]
// It is also the time that a node has for a restart during its job.
#[command(mut_arg("timeout", |timeout| timeout.default_value("60s")))]
pub(crate) struct SnapshotArgs {
    #[command(flatten)]
    endpoints: EndpointArgs,
}

/// For each node that has answered, whether its disk is free of removed players.
type Answers = BTreeMap<u64, bool>;

pub(crate) async fn run(args: &SnapshotArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let (view, _) = client.fetch_any_view().await?;
    let given = client.endpoints.iter().filter(|_| !client.guessing).map(NodeAddress::as_str);
    let (given, mut answers) = (Vec::from_iter(given), Answers::new());
    for endpoint in &given {
        take_snapshot(&client, endpoint, &mut answers).await;
    }
    // A node that lags may not know a new member.
    let mut members = client.fetch_leader_view().await.map_or(view, |it| it.0).members;
    for member in &members {
        match member.http.as_deref() {
            _ if answers.contains_key(&member.id) => {}
            Some(address) if given.contains(&address) => {}
            Some(address) if survey::may_get_key(address, &given) => {
                take_snapshot(&client, address, &mut answers).await;
            }
            Some(address) => {
                print_progress(&format!("{address}: not asked, because it has no TLS"));
            }
            None => print_progress(&format!("where node {} answers HTTP is unknown", member.id)),
        }
    }
    let is_erased = |id| answers.get(&id) == Some(&true);
    // A node that has joined meanwhile may have got a snapshot from before the purge.
    if members.iter().all(|it| is_erased(it.id))
        && let Ok((view, _)) = client.fetch_leader_view().await
    {
        members.extend(view.members.into_iter().filter(|it| !is_erased(it.id)));
    }
    let missed = members.iter().filter(|it| !is_erased(it.id));
    let missed = Vec::from_iter(missed.map(|it| format!("node {}", it.id)));
    if missed.is_empty() && !members.is_empty() {
        return Ok(());
    }
    let message = match missed.is_empty() {
        true => "that node knows no members: name a member in --endpoints".to_owned(),
        false => format!(
            "removed players may still be on the disk of {}. Run the command again when all members \
             run, with addresses in --endpoints at which this machine reaches them",
            missed.join(" and ")
        ),
    };
    Err(Failure { exit_code: FAILED, message })
}

async fn take_snapshot(client: &Client, endpoint: &str, answers: &mut Answers) {
    let taken = match wait_for_job(client, endpoint).await {
        Ok(taken) => taken,
        Err(error) => return print_progress(&format!("{endpoint}: {}", error.reason())),
    };
    let number = |name: &str| taken[name].as_u64().unwrap_or_default();
    let (node, index, bytes) = (number("node"), number("index"), number("bytes"));
    print_line(&format!("{endpoint}: node {node} has a snapshot at index {index}, {bytes} bytes"));
    let is_erased = taken["erased"] == true;
    if !is_erased {
        let reason =
            taken["reason"].as_str().unwrap_or("look for the cause in the node's messages");
        print_progress(&format!(
            "{endpoint}: removed players may still be there: {}",
            sanitize(reason)
        ));
    }
    *answers.entry(node).or_default() |= is_erased;
}

/// Starts the job at this address, prints its steps, and returns the answer at its end.
async fn wait_for_job(client: &Client, endpoint: &str) -> Result<Value, RequestError> {
    let (client, method, path) = (client.respond_async(), &Method::POST, "/v1/snapshots");
    let (mut job, mut shown, mut outages) = (None, String::new(), 0);
    // Not from the last answer: after a power loss, the first failure alone takes the whole timeout.
    let (mut failing_since, mut has_vanished) = (None, false);
    loop {
        let asking =
            client.request_json(endpoint, method, path, job.as_ref(), None, client.timeout);
        let said = match asking.await {
            Ok(said) => said,
            Err(error) if job.is_none() || !may_pass(&error) => return Err(error),
            Err(error) => {
                has_vanished |= error.refusal_of_service().is_none_or(|it| it.unknown);
                let waited = failing_since.get_or_insert_with(Instant::now).elapsed();
                if waited >= client.timeout || has_vanished && outages == OUTAGES_MAX {
                    return Err(error);
                }
                sleep(RETRY_PAUSE).await;
                continue;
            }
        };
        outages += u32::from(std::mem::take(&mut has_vanished));
        let Some(step) = said["step"].as_str().map(sanitize) else { return Ok(said) };
        let line =
            format!("{endpoint}: node {} is {step}", said["node"].as_u64().unwrap_or_default());
        if line != shown {
            print_progress(&line);
        }
        (job, shown, failing_since) = (Some(json!({ "as_of": said["as_of"] })), line, None);
    }
}

/// Whether only this request has failed, and not the job.
fn may_pass(error: &RequestError) -> bool {
    !error.is_rejection() && error.refusal_of_service().is_none_or(|it| it.code != "no_snapshot")
}
