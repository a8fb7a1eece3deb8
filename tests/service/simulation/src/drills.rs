//! Drills: quiet phases in which a healthy cluster has exactly one fault. It is held until writes
//! succeed within the time that docs/guarantees.md promises, and until `status` prints what
//! docs/trouble.md says.

mod bursts;
mod conditions;
mod outages;
mod promise;
mod slow;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use raft_testkit::Task;

use crate::cluster::{Cluster, Servers, endpoints};
use crate::kinds::Kind;
use crate::leadership::hasten_handover;
use crate::operator::Operator;
use crate::oracles::{LONG_TIMEOUT, check_status};
use crate::pauses::{OUTAGE_MAX, pause_max};
use crate::server::Server;
use crate::site::{RunContext, Violation};

/// How soon `status` must name a condition. A stall takes up to twelve election timeouts to show.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(25);

/// How soon a stream must end, or say that it has no leader.
const STREAM_TIME: Duration = Duration::from_secs(12);

/// Nodes measure their memory, and tell each other their clocks, once a second.
const SETTLING_TIME: Duration = Duration::from_secs(3);

/// How often a run repeats a drill for whose outage the manual has a figure.
const TIMED_ROUNDS: usize = 3;

const FOR_EVER: Duration = Duration::from_secs(1 << 20);

pub(crate) struct Drill<'a> {
    site: &'a Rc<RunContext>,
    cluster: &'a Cluster,
    operator: &'a Operator,
    leader: Rc<Server>,
    followers: Servers,
    balancer: Rc<Server>,
}

/// The longest that writes may wait in most drills of this kind: about the manual's figure.
pub(crate) const fn usual_outage_max(kind: Kind) -> Duration {
    match kind {
        Kind::LeaderKilled => Duration::from_millis(300),
        Kind::LeaderPoweredOff | Kind::LeaderPaused | Kind::LeaderCutOff => {
            Duration::from_millis(750)
        }
        _ => OUTAGE_MAX,
    }
}

/// Runs the drills of this run, if the cluster can lose a node.
pub(crate) async fn run_drills(
    site: &Rc<RunContext>,
    cluster: &Cluster,
    operator: &Operator,
) -> Result<(), Violation> {
    hasten_handover(site, cluster).await?;
    // The slow failovers of a campaign must not be one split vote.
    let rounds = |kind| if usual_outage_max(kind) < OUTAGE_MAX { TIMED_ROUNDS } else { 1 };
    for kind in site.drills.iter().flat_map(|&kind| std::iter::repeat_n(kind, rounds(kind))) {
        let Some(drill) = Drill::new(site, cluster, operator) else { break };
        tracing::info!("drill: {kind:?}");
        site.count_event(kind);
        let ended = site.world.timeout(3 * LONG_TIMEOUT, drill.run(kind)).await;
        let ended = ended.unwrap_or_else(|| Err("liveness: the repair does not end".to_owned()));
        ended.map_err(|why| format!("{why}, in the drill {kind:?}"))?;
        drill.heal();
        site.world.sleep(SETTLING_TIME).await;
        check_status(site, &cluster.nodes()).await?;
        hasten_handover(site, cluster).await?;
    }
    Ok(())
}

impl<'a> Drill<'a> {
    fn new(site: &'a Rc<RunContext>, cluster: &'a Cluster, operator: &'a Operator) -> Option<Self> {
        let mut followers = site.shuffled(cluster.nodes());
        if followers.len() < 3 {
            return None;
        }
        let leader = site.last_leader(&followers)?;
        followers.retain(|it| *it != leader);
        let balancer = site.pick(&cluster.balancers.borrow())?;
        Some(Self { site, cluster, operator, leader, followers, balancer })
    }

    async fn run(&self, kind: Kind) -> Result<(), Violation> {
        self.expect_write(self.pause_max()).await?;
        match kind {
            _ if Kind::SLOWNESS_DRILLS.contains(&kind) => self.hold_slowness(kind).await,
            _ if Kind::BURST_DRILLS.contains(&kind) => self.burst_at_paused_nodes(kind).await,
            _ if Kind::OUTAGE_DRILLS.contains(&kind) => self.fail_leader_under_viewers(kind).await,
            Kind::LinkDown
            | Kind::FollowerLags
            | Kind::FollowerDiskFull
            | Kind::ClockApart
            | Kind::LogDamaged
            | Kind::SnapshotDamaged => self.expect_no_disturbance(self.hold_condition(kind)).await,
            Kind::LeaderDiskFull => {
                let callers = self.callers(&self.followers, Duration::ZERO);
                self.expect_bounded_pauses(&callers, self.hold_condition(kind)).await
            }
            _ => self.hold_condition(kind).await,
        }
    }

    fn all_but_first_follower(&self) -> Servers {
        [&[Rc::clone(&self.leader)], &self.followers[1..]].concat()
    }

    fn pause_max(&self) -> Duration {
        pause_max(self.cluster, self.promise(Duration::ZERO))
    }

    fn heal(&self) {
        self.site.world.heal();
        self.cluster.history.hold_writes(false);
        for server in self.cluster.servers() {
            let machine = &server.machine;
            machine.resume();
            machine.stall_threads(None);
            server.end_slowness();
            self.site.world.set_name(&server.host, server.home.get());
            machine.set_clock_offset_ms(0);
            machine.disk().set_capacity(None);
            server.is_enabled.set(true);
        }
    }

    /// Returns how long a large write through the balancer has taken, with its retries.
    async fn expect_write(&self, within: Duration) -> Result<Duration, Violation> {
        let (world, begin) = (&self.site.world, self.site.world.now());
        let writes = async {
            while !self.write(within).await {
                world.sleep(Duration::from_millis(20)).await;
            }
        };
        let written = world.timeout(within, writes).await;
        written.ok_or_else(|| format!("liveness: no write succeeds within {within:?}"))?;
        Ok(world.now().saturating_sub(begin))
    }

    async fn write(&self, timeout: Duration) -> bool {
        let (history, endpoint) = (self.cluster.history.clone(), self.balancer.http_ip_address());
        let probe = async move { history.probe_large_write(&endpoint, timeout).await };
        self.site.observer.spawn(probe).await == Some(true)
    }

    /// While a healthy majority exists, a write must succeed within the time of the manual.
    async fn expect_service(&self) -> Result<Duration, Violation> {
        let within = if self.is_round_robin() {
            self.pause_max()
        } else {
            OUTAGE_MAX.mul_f64(self.cluster.time_scale())
        };
        self.expect_write(within).await
    }

    /// The manual's times are for the default. Such a balancer may try each follower first.
    fn is_round_robin(&self) -> bool {
        self.balancer.is_round_robin.get()
    }

    /// Lets the log grow by so many large writes.
    async fn fill(&self, writes: u32) -> Result<(), Violation> {
        for _ in 0..writes {
            self.expect_service().await?;
        }
        Ok(())
    }

    /// `status` must print this symptom, and the service must go on in spite of it.
    async fn expect_status(&self, at: &[Rc<Server>], symptom: &str) -> Result<(), Violation> {
        self.expect_diagnosis(at, symptom).await?;
        self.fill(2).await?;
        let nodes = self.cluster.directly_queryable_members();
        try_join_all(nodes.iter().map(|it| self.expect_write_or_reason(it))).await.map(drop)
    }

    /// A node at which writes fail must not be ready, or else must report its full disk.
    async fn expect_write_or_reason(&self, node: &Server) -> Result<(), Violation> {
        let (site, deadline) = (self.site, self.site.world.now() + self.pause_max());
        while site.world.now() < deadline {
            let (history, at) = (self.cluster.history.clone(), node.http_ip_address());
            let status = format!("status --endpoints {at}");
            let is_honest = async move {
                !history.try_request("GET", &at, "/readyz", String::new()).await
                    || history.probe_large_write(&at, Duration::from_secs(2)).await
            };
            let full = format!("the disk of node {} is full", node.id);
            if site.observer.spawn(is_honest).await == Some(true)
                || site.run_command(&site.observer, &status).await.output.contains(&full)
            {
                return Ok(());
            }
            site.world.sleep(Duration::from_secs(1)).await;
        }
        Err(format!("honesty: {node} is ready, but no write succeeds there"))
    }

    /// `status` must print this, and fail unless it is a note, while clients write. `|` separates alternatives.
    async fn expect_diagnosis(&self, at: &[Rc<Server>], symptom: &str) -> Result<(), Violation> {
        let (site, line) = (self.site, format!("status --endpoints {}", endpoints(at)));
        let deadline = site.world.now() + DIAGNOSIS_TIME;
        loop {
            self.write(Duration::from_millis(500)).await;
            let ended = site.run_command(&site.observer, &line).await;
            let has_right_code = ended.exit_code != 0 || symptom.starts_with("note:");
            if has_right_code && symptom.split('|').any(|it| ended.output.contains(it)) {
                return Ok(());
            }
            if site.world.now() > deadline {
                return Err(format!(
                    "honesty: `status` does not say `{symptom}`:\n{}",
                    ended.output
                ));
            }
            site.world.sleep(Duration::from_secs(1)).await;
        }
    }

    /// Opens a stream. The task ends when that no longer looks live.
    async fn open_stream(&self, at: &Server, api_key: Option<&'static str>) -> Task<()> {
        let is_open = Rc::new(Cell::new(false));
        loop {
            let (history, endpoint) = (self.cluster.history.clone(), at.http_ip_address());
            let flag = Rc::clone(&is_open);
            let stream = async move { history.follow_while_live(&endpoint, api_key, &flag).await };
            let stream = self.site.observer.spawn(stream);
            self.site.world.sleep(Duration::from_millis(500)).await;
            if is_open.get() {
                return stream;
            }
        }
    }

    async fn expect_stream_to_give_up(&self, stream: Task<()>) -> Result<(), Violation> {
        let ended = self.site.world.timeout(STREAM_TIME, stream).await;
        ended.map(drop).ok_or_else(|| "honesty: the stream still looks live".to_owned())
    }
}
