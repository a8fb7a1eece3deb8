//! `leaderboard cluster`: a whole cluster on this machine. Nodes and balancer are real processes, which can be killed,
//! paused and cut off from each other, by commands from the terminal or from the page `/cluster`.
//!
//! The program starts itself again for every process. In the order of use:
//!
//! - `plan`: addresses, directories and each `extra_option`, checked before anything starts;
//! - `relays`: relays the connections between the nodes, so that one can be cut off;
//! - `process`: one child process, from its start to its end;
//! - `supervisor`: the loop that reacts to children, signals, `commands` and, from the page, the `control_socket`;
//! - `load`: writes scores and counts them;
//! - `observer`: polls the status of the nodes, and reports changes;
//! - `screen`: prints the output.

use crate::exit::{BAD_USAGE, FAILED, Failure};

mod commands;
mod control_socket;
mod extra_option;
mod load;
mod observer;
mod plan;
mod process;
mod relays;
mod screen;
mod supervisor;

pub use plan::ClusterArgs;
use plan::LaunchPlan;

/// The end of its `--help`.
pub const CLUSTER_HELP: &str = "\
While it runs, these commands are read from standard input:
  k 2  kill node 2 with SIGKILL
  r 2  restart node 2, in an orderly way if it runs
  p 2  pause node 2 with SIGSTOP, or let it go on
  c 2  cut node 2 off from the other nodes, or reconnect it
  l    write scores to a board of their own and count them, or stop that
  s    show the status of all nodes
  h    show the commands
  q    stop everything (as Ctrl-C does)
Instead of a number, `b` means the balancer, and `backup` the continuous backup.
The page /cluster has buttons for all this.

With --output json, a line of JSON with the addresses and process ids follows the
start and each command, and the end of the input stops everything.";

/// Runs the cluster until it is told to stop. The data stays for the next start.
pub async fn run(args: &ClusterArgs) -> Result<(), Failure> {
    let failure = |exit_code| move |message| Failure { exit_code, message };
    let listen = args.resolve_listen().await.map_err(failure(FAILED))?;
    let plan = LaunchPlan::new(args, listen).map_err(failure(BAD_USAGE))?;
    let _claim = plan.validate_and_lock_data_dir().map_err(failure(FAILED))?;
    supervisor::run(&plan).await
}
