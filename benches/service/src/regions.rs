//! Three regions with a node each: the round trips between regions that a read takes through a
//! balancer in the region of a follower.

use std::path::Path;
use std::time::Duration;

use crate::Options;
use crate::load::{Client, Failure, Work, run};
use crate::ours::{self, Connection, Setup};
use crate::relay::Link;
use crate::report::{in_turn, median};

const ROUND_TRIP: Duration = Duration::from_millis(50);

/// The node in the balancer's region.
const NEAR: usize = 3;

/// The time that the balancer gets to probe the nodes.
const PROBING: Duration = Duration::from_secs(5);

const READS: [&str; 2] = ["/v1/boards/default/top?consistency=stale", "/v1/boards/default/top"];

pub async fn compare(options: &Options) -> Result<(), Failure> {
    println!("\nthree regions; the mean time of a read in round trips of {ROUND_TRIP:?}:");
    let programs = &options.leaderboard;
    let measured =
        in_turn(options.passes, programs.len(), async |at| measure(options, &programs[at]).await)
            .await?;
    println!("{:>6} {:>12}", "stale", "linearizable");
    for (program, passes) in programs.iter().zip(measured) {
        let [stale, linearizable] = [0, 1].map(|at| median(passes.iter().map(|it| it[at])));
        println!("{stale:6.2} {linearizable:12.2}  {}", program.display());
    }
    Ok(())
}

/// The round trips of each of [`READS`], for one client.
async fn measure(options: &Options, program: &Path) -> Result<Vec<f64>, Failure> {
    let (dir, link) = (tempfile::tempdir_in(&options.dir)?, Some(Link::Delay(ROUND_TRIP / 2)));
    let setup = Setup { between_nodes: link, to_far_nodes: link, ..Setup::default() };
    let (servers, doors) = ours::start(program, dir.path(), &setup).await?;
    let near = doors.nodes[NEAR - 1];
    if ours::leader(near).await? == NEAR {
        Connection::open(near).await?.transfer_leadership(1).await?;
    }
    tokio::time::sleep(PROBING).await;
    let (term, time) = (ours::term(near).await?, Duration::from_secs(options.seconds));
    let mut round_trips = Vec::new();
    for path in READS {
        let reader = Reader(Connection::open(doors.balancer).await?, path);
        let outcome = run(vec![reader], Work::Read, time, usize::MAX).await;
        if outcome.errors() > 0 {
            return Err(format!("{} reads of {path} failed", outcome.errors()).into());
        }
        round_trips.push(outcome.mean() / 1e3 / ROUND_TRIP.as_secs_f64());
    }
    if ours::leader(near).await? == NEAR || ours::term(near).await? != term {
        return Err("the near node was not a follower of one leader throughout".into());
    }
    if servers.logged("using a member of the cluster")? > 0 {
        return Err("the balancer has found an address without the delay".into());
    }
    Ok(round_trips)
}

struct Reader(Connection, &'static str);

impl Client for Reader {
    async fn run_load(&mut self, _: Work, _: &str) -> Result<(), Failure> {
        self.0.get(self.1).await.map(drop)
    }
}
