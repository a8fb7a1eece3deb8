//! Drills: quiet phases in which a healthy cluster has exactly one fault. It is held until writes
//! succeed within the time that docs/guarantees.md promises, and until `status` prints what
//! docs/trouble.md says.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;
use raft_testkit::{Link, Task};
use raft_wal::sim::Damage;

use crate::clients::History;
use crate::cluster::{Cluster, Servers, endpoints};
use crate::credentials::{self, VISITOR_KEY};
use crate::kinds::Kind;
use crate::operator::Operator;
use crate::oracles::{LIVENESS_BOUND, can_write_within, check_commands, check_status};
use crate::replicas::Moment;
use crate::server::Server;
use crate::site::{RunContext, Violation};

/// The election timeout for which the manual gives its times.
const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

/// The longest that writes may wait for a new leader, with that timeout.
const OUTAGE_MAX: Duration = Duration::from_secs(5);

/// How soon `status` must name a condition. A stall takes up to twelve election timeouts to show.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(25);

/// How soon a stream must end, or say that it has no leader.
const STREAM_TIME: Duration = Duration::from_secs(12);

/// Nodes measure their memory, and tell each other their clocks, once a second.
const SETTLING_TIME: Duration = Duration::from_secs(3);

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
    for kind in site.drills {
        let Some(drill) = Drill::new(site, cluster, operator) else { break };
        tracing::info!("drill: {kind:?}");
        let ended = site.world.timeout(3 * LIVENESS_BOUND, drill.run(kind)).await;
        let ended = ended.unwrap_or_else(|| Err("liveness: the repair does not end".to_owned()));
        ended.map_err(|why| format!("{why}, in the drill {kind:?}"))?;
        site.count_event(kind);
        drill.heal();
        site.world.sleep(SETTLING_TIME).await;
        check_status(site, &cluster.nodes()).await?;
    }
    Ok(())
}

impl<'a> Drill<'a> {
    fn new(site: &'a Rc<RunContext>, cluster: &'a Cluster, operator: &'a Operator) -> Option<Self> {
        let mut followers = site.shuffled(cluster.nodes());
        let leader = site.last_leader(&followers).filter(|_| followers.len() >= 3)?;
        followers.retain(|it| *it != leader);
        let balancer = site.pick(&cluster.balancers.borrow())?;
        Some(Self { site, cluster, operator, leader, followers, balancer })
    }

    async fn run(&self, kind: Kind) -> Result<(), Violation> {
        self.expect_write(LIVENESS_BOUND).await?;
        match Kind::OUTAGE_DRILLS.contains(&kind) {
            true => self.fail_leader(kind).await,
            false => self.hold_condition(kind).await,
        }
    }

    async fn fail_leader(&self, kind: Kind) -> Result<(), Violation> {
        let Self { site, leader, followers, .. } = self;
        let (world, old) = (&site.world, leader.id);
        let mut stream = None;
        let symptom = match kind {
            Kind::LeaderKilled | Kind::LeaderPoweredOff | Kind::LeaderPaused => {
                match kind {
                    Kind::LeaderKilled => leader.machine.kill(),
                    Kind::LeaderPoweredOff => leader.machine.power_off(),
                    _ => leader.machine.pause(),
                }
                leader.is_enabled.set(false);
                format!("node {old} is down or cut off")
            }
            Kind::LeaderDeposed => return self.depose_leader().await,
            Kind::SuccessorLost => return self.lose_successor().await,
            Kind::LeaderCutOff => {
                stream = Some(self.open_stream(leader, None).await);
                followers.iter().for_each(|it| world.cut(&leader.machine, &it.machine));
                "the network fails".to_owned()
            }
            Kind::LeaderDiskHangs => {
                leader.machine.set_sync_time(Some(FOR_EVER));
                format!("node {old} does not answer its leader|node {old} does not catch up")
            }
            Kind::LeaderHangs => {
                leader.machine.stall_threads(Some("apply"));
                format!("the state machine of node {old} hangs")
            }
            Kind::LeaderLosesLargePackets => {
                for follower in followers {
                    world.set_link(&leader.machine, &follower.machine, Link::with_mtu(1200));
                    world.set_link(&follower.machine, &leader.machine, Link::with_mtu(1200));
                }
                "the network loses large packets".to_owned()
            }
            _ => unreachable!("{kind:?} is no outage"),
        };
        let isolated = Vec::from_iter((kind == Kind::LeaderCutOff).then(|| Rc::clone(leader)));
        join(self.measure_outage(kind), self.cluster.check_isolated(&isolated)).await.0?;
        if let Some(stream) = stream {
            self.expect_stream_to_give_up(stream).await?;
        }
        self.expect_status(&[Rc::clone(&followers[1])], &symptom).await
    }

    async fn hold_condition(&self, kind: Kind) -> Result<(), Violation> {
        let Self { site, cluster, operator, leader, followers, .. } = self;
        let (world, follower) = (&site.world, &followers[0]);
        let other = follower.id;
        let symptom = match kind {
            Kind::MajorityDown => {
                followers.iter().for_each(|it| stop(it));
                cluster.check_isolated(&[Rc::clone(leader)]).await;
                "there is no leader".to_owned()
            }
            Kind::BalancerDown => {
                stop(&self.balancer);
                return self
                    .expect_status(&[Rc::clone(&self.balancer)], "1 of 1 do not answer")
                    .await;
            }
            Kind::LinkDown => {
                world.cut(&follower.machine, &followers[1].machine);
                format!("cannot reach node {other}")
            }
            Kind::FollowerDisksHang => {
                followers.iter().for_each(|it| it.machine.set_sync_time(Some(FOR_EVER)));
                "the commit index stands still".to_owned()
            }
            Kind::FollowerLags => {
                follower.machine.set_sync_time(Some(FOR_EVER));
                format!("node {other} does not answer its leader|node {other} does not catch up")
            }
            Kind::LeaderDiskFull | Kind::FollowerDiskFull => {
                let full = if kind == Kind::LeaderDiskFull { leader } else { follower };
                full.machine.disk().set_capacity(Some(0));
                self.fill(70).await;
                format!("the disk of node {} is full", full.id)
            }
            Kind::ClockApart => {
                follower.machine.set_clock_offset_ms(if site.one_in(2) { 5000 } else { -5000 });
                format!("the clock of node {other} is")
            }
            Kind::NodeEmpty | Kind::LogMissing => {
                let (loss, symptom) = match kind {
                    Kind::NodeEmpty => (Kind::Wipe, format!("node {other} is empty")),
                    _ => (Kind::DeleteDirectory, format!("the log of node {other} is missing")),
                };
                operator.inject_data_loss(loss, follower);
                self.expect_status(&[Rc::clone(leader)], &symptom).await?;
                operator.replace_node(cluster, follower).await;
                return Ok(());
            }
            Kind::SmallVoter => return self.lose_small_voter().await,
            Kind::RemovedNodeStreams => {
                let stream = self.open_stream(follower, None).await;
                if site.one_in(2) {
                    cluster.nodes().iter().for_each(|it| world.cut(&it.machine, &follower.machine));
                }
                operator.remove_member(cluster, follower).await;
                world.heal();
                self.expect_stream_to_give_up(stream).await?;
                follower.is_retired.set(true);
                check_commands(site, &cluster.nodes()).await?;
                follower.retire();
                operator.provision_and_add_node(cluster, None).await;
                return Ok(());
            }
            Kind::SnapshotDamaged => {
                self.damage_snapshot(follower).await;
                format!("note: node {other} has found damage on its disk")
            }
            Kind::LogDamaged => {
                self.damage_log(follower).await;
                format!("note: node {other} has found damage on its disk")
            }
            Kind::StrangerAnswers => return self.meet_stranger(follower).await,
            Kind::KeyRevoked => return self.revoke_key().await,
            _ => unreachable!("{kind:?} is no condition"),
        };
        let asked = if kind == Kind::MajorityDown { leader } else { &followers[1] };
        self.expect_status(&[Rc::clone(asked)], &symptom).await
    }

    fn heal(&self) {
        self.site.world.heal();
        for server in self.cluster.servers() {
            let machine = &server.machine;
            machine.resume();
            machine.stall_threads(None);
            machine.set_sync_time(Some(server.sync_time));
            machine.set_clock_offset_ms(0);
            machine.disk().set_capacity(None);
            server.is_enabled.set(true);
        }
    }

    async fn measure_outage(&self, kind: Kind) -> Result<(), Violation> {
        if self.balancer.command_line.borrow().contains("round-robin") {
            // The manual's times are for the default. This balancer may try each follower first.
            return self.expect_write(LIVENESS_BOUND).await.map(drop);
        }
        let scale = self.cluster.election_timeout.div_duration_f64(DEFAULT_ELECTION_TIMEOUT);
        let waited = self.expect_write(OUTAGE_MAX.mul_f64(scale)).await?;
        self.site.outages.borrow_mut().push((kind, waited.div_f64(scale)));
        Ok(())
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

    /// Lets the log grow by about so many large writes.
    async fn fill(&self, writes: u32) {
        for _ in 0..writes {
            self.write(Duration::from_secs(1)).await;
        }
    }

    /// `status` must print this, and fail unless it is a note, while clients write. `|` separates alternatives.
    async fn expect_status(&self, at: &[Rc<Server>], symptom: &str) -> Result<(), Violation> {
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

    async fn damage_snapshot(&self, node: &Rc<Server>) {
        let Self { site, cluster, .. } = self;
        // The scrub must come before the next snapshot.
        node.set_option("--scrub-interval", "5s");
        node.set_option("--snapshot-after-bytes", "32MiB");
        node.set_option("--snapshot-after-bytes-max", "32MiB");
        node.machine.kill();
        site.world.sleep(SETTLING_TIME).await;
        let line = format!("snapshot --endpoints {}", endpoints(&cluster.nodes()));
        site.run_command(&site.observer, &line).await;
        let disk = node.machine.disk();
        for name in disk.names().iter().filter(|it| it.starts_with("snapshot-")) {
            let bytes = disk.read(name).map_or(1, |it| it.len() as u64);
            disk.damage(name, &Damage::FlipBit { at: site.random_in(0..=bytes - 1), bit: 0 });
        }
    }

    /// Damages the newest segment of a stopped node, before its last entries.
    async fn damage_log(&self, node: &Server) {
        self.fill(2).await;
        node.machine.kill();
        let disk = node.machine.disk();
        let newest = disk.names().into_iter().filter(|it| it.starts_with("segment-")).max();
        let name = newest.expect("a member has a log");
        let end = disk.read(&name).and_then(|it| it.iter().rposition(|byte| *byte != 0));
        let at = self.site.random_in(0..=end.unwrap_or(0) as u64);
        tracing::info!("loss: {name} of {node} is damaged at {at} of {end:?}");
        disk.damage(&name, &Damage::FlipBit { at, bit: 0 });
    }

    async fn lose_successor(&self) -> Result<(), Violation> {
        let Self { site, cluster, leader, followers, .. } = self;
        let successor = &followers[0];
        let moment = if site.one_in(2) { Moment::Transferring } else { Moment::Campaigned };
        let cut = async {
            let next = site.next_moment(cluster.nodes(), move |it| it == moment);
            site.world.timeout(SETTLING_TIME, next).await;
            if moment == Moment::Transferring && !site.one_in(3) {
                // The order to campaign waits in its socket.
                return successor.machine.pause();
            }
            cluster.nodes().iter().for_each(|it| site.world.cut(&it.machine, &successor.machine));
        };
        let line = format!("transfer {} --endpoints {}", successor.id, leader.http_address());
        let transfer = site.run_command_for(&site.observer, &line, Duration::from_millis(100));
        join(cut, transfer).await;
        self.measure_outage(Kind::SuccessorLost).await?;
        self.fill(2).await;
        Ok(())
    }

    /// A transfer needs no timeout, so the old leader goes on leading its company for a while.
    async fn depose_leader(&self) -> Result<(), Violation> {
        let Self { site, cluster, operator, leader, followers, .. } = self;
        operator.add_learner(cluster, true).await;
        site.world.sleep(SETTLING_TIME).await;
        let (minority, majority) = followers.split_at((followers.len() - 2) / 2);
        let company = [&[Rc::clone(leader)], minority, &cluster.learners.borrow()].concat();
        let line = format!("transfer {} --endpoints {}", majority[0].id, leader.http_address());
        let cut = async {
            let campaign = site.next_moment(majority.to_vec(), |it| it == Moment::Campaigned);
            site.world.timeout(SETTLING_TIME, campaign).await;
            for inside in &company {
                majority.iter().for_each(|it| site.world.cut(&inside.machine, &it.machine));
            }
            let write = can_write_within(site, cluster, majority, LIVENESS_BOUND);
            join(write, cluster.check_isolated(&company)).await.0
        };
        let transfer = site.run_command_for(&site.observer, &line, SETTLING_TIME);
        if !join(cut, transfer).await.0 {
            return Err(format!("liveness: no write succeeds at {majority:?}"));
        }
        site.world.heal();
        operator.remove_learner(cluster).await;
        Ok(())
    }

    async fn meet_stranger(&self, member: &Rc<Server>) -> Result<(), Violation> {
        let Self { site, cluster, leader, .. } = self;
        let stranger = Cluster::new(site, &cluster.name, &[6], History::new("y")).nodes().remove(0);
        stranger.is_enabled.set(true);
        let both = [Rc::clone(leader), Rc::clone(&stranger)];
        self.expect_status(&both, "these are two clusters").await?;
        member.impostors.set(1);
        member.is_enabled.set(false);
        member.machine.power_off();
        stranger.machine.move_to(member.home.get());
        self.expect_status(&[Rc::clone(leader)], "(refused: ").await?;
        stranger.machine.move_to(stranger.home.get());
        stranger.is_foreign.set(true);
        stranger.is_empty.set(true); // So it never boots again.
        stranger.retire();
        member.impostors.set(0);
        Ok(())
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

    async fn revoke_key(&self) -> Result<(), Violation> {
        let Self { site, cluster, .. } = self;
        let server = site.pick(&cluster.servers()).expect("there are nodes");
        let stream = self.open_stream(&server, Some(VISITOR_KEY)).await;
        // A rotation, as the manual describes it.
        credentials::write_files(site.files.path(), &[VISITOR_KEY, "lbk_successor"]);
        site.world.sleep(SETTLING_TIME).await;
        credentials::write_files(site.files.path(), &["lbk_successor"]);
        self.expect_stream_to_give_up(stream).await
    }

    /// The smallest voter limits the cluster, but only while it runs.
    async fn lose_small_voter(&self) -> Result<(), Violation> {
        let Self { site, cluster, leader, followers, .. } = self;
        let small = &followers[0];
        let usual = small.command_line.replace_with(|line| format!("{line} --memory-max 1MiB"));
        small.is_small.set(true);
        small.machine.kill();
        site.world.sleep(SETTLING_TIME).await;
        check_status(site, &cluster.nodes()).await?;
        let add_players = async |count| {
            let (history, endpoint) = (cluster.history.clone(), leader.http_ip_address());
            let add = async move { history.add_ballast(&endpoint, count).await };
            site.observer.spawn(add).await == Some(true)
        };
        if add_players(100).await {
            return Err(format!("memory: the cluster ignores the limit of {small}"));
        }
        let symptom = format!("the memory of node {} is full", small.id);
        self.expect_status(&[Rc::clone(leader)], &symptom).await?;
        stop(small);
        site.world.sleep(SETTLING_TIME).await;
        if !add_players(10).await {
            return Err(format!("liveness: {small} is down, and still limits the cluster"));
        }
        add_players(0).await;
        small.command_line.replace(usual);
        small.is_small.set(false);
        Ok(())
    }
}

fn stop(server: &Server) {
    server.is_enabled.set(false);
    server.machine.kill();
}
