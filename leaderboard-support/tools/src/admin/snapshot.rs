//! `leaderboard snapshot`: lets every member take a snapshot, and purge erased players from its disk.

use std::collections::BTreeMap;

use clap::Args;
use http::Method;
use leaderboard_app_http::address::NodeAddress;

use super::survey;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::exit::{FAILED, Failure};
use crate::output::{print_line, print_progress};

pub(crate) const SNAPSHOT_HELP: &str = "\
Every member takes a snapshot, and erases removed players from its disk. The command
fails if one has not, and names it. It asks the given endpoints, and then the other
members at the addresses that they advertise. Nodes also take a snapshot after every
--snapshot-after-bytes of writes.

Examples:
  leaderboard snapshot
  leaderboard snapshot --endpoints 127.0.0.1:8081";

/// Options of `leaderboard snapshot`.
#[derive(Clone, Debug, Args)]
// A node answers only when its whole state is on disk.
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
    let members = client.fetch_leader_view().await.map_or(view, |it| it.0).members;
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
    let missed = members.iter().filter(|it| answers.get(&it.id) != Some(&true));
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
    let (method, path) = (&Method::POST, "/v1/snapshots");
    let taken = match client.request_json(endpoint, method, path, None, None, client.timeout).await
    {
        Ok(taken) => taken,
        Err(error) => return print_progress(&format!("{endpoint}: {}", error.reason())),
    };
    let number = |name: &str| taken[name].as_u64().unwrap_or_default();
    let (node, index, bytes) = (number("node"), number("index"), number("bytes"));
    print_line(&format!("{endpoint}: node {node} has a snapshot at index {index}, {bytes} bytes"));
    let is_erased = taken["erased"] == true;
    if !is_erased {
        print_progress(&format!(
            "{endpoint}: it could not erase removed players. That needs a majority and free space: \
             look for the cause in the node's messages"
        ));
    }
    *answers.entry(node).or_default() |= is_erased;
}
