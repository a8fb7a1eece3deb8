//! `leaderboard snapshot`: takes a snapshot now.

use clap::Args;
use http::Method;

use super::status;
use crate::client::args::EndpointArgs;
use crate::exit::{FAILED, Failure};
use crate::output::{print_line, print_progress};

pub(crate) const SNAPSHOT_HELP: &str = "\
Without --endpoints, every member takes a snapshot; with it, exactly these nodes.
Nodes also take one after every --snapshot-after-bytes of writes. Use this command
before a restart, or to erase removed players from the log on disk at once.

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

/// Takes a snapshot on each given node, or on all members.
pub(crate) async fn run(args: &SnapshotArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let (endpoints, missing) = status::discover_endpoints(&client).await?;
    let mut failed = missing;
    for endpoint in &endpoints {
        let (method, path) = (&Method::POST, "/v1/snapshots");
        match client.request_json(endpoint, method, path, None, None, client.timeout).await {
            Ok(taken) => {
                let number = |name: &str| taken[name].as_u64().unwrap_or_default();
                let (node, index, bytes) = (number("node"), number("index"), number("bytes"));
                print_line(&format!(
                    "{endpoint}: node {node} has a snapshot at index {index}, {bytes} bytes"
                ));
                if taken["erased"] == false {
                    failed += 1;
                    print_progress(&format!(
                        "{endpoint}: removed players are still in its log. That needs a majority \
                         and free space. Look for the cause in the node's messages, and try again"
                    ));
                }
            }
            Err(request_error) => {
                failed += 1;
                print_progress(&format!("{endpoint}: {}", request_error.reason()));
            }
        }
    }
    if failed == 0 {
        return Ok(());
    }
    let message = format!("{failed} of {} nodes did not do all of it", endpoints.len() + missing);
    Err(Failure { exit_code: FAILED, message })
}
