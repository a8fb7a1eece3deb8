//! Drills with a lasting condition of docs/trouble.md.

use std::rc::Rc;

use raft_wal::sim::Corruption;

use super::{Drill, FOR_EVER, SETTLING_TIME};
use crate::clients::History;
use crate::cluster::{Cluster, endpoints};
use crate::credentials::{self, VISITOR_KEY};
use crate::kinds::Kind;
use crate::oracles::{check_commands, check_status};
use crate::server::Server;
use crate::site::Violation;

impl Drill<'_> {
    pub(super) async fn hold_condition(&self, kind: Kind) -> Result<(), Violation> {
        let Self { site, cluster, operator, leader, followers, .. } = self;
        let (world, follower) = (&site.world, &followers[0]);
        let other = follower.id;
        let symptom = match kind {
            Kind::MajorityDown => {
                followers.iter().for_each(|it| stop(it));
                cluster.check_isolated(&[Rc::clone(leader)]).await;
                return self.expect_diagnosis(&[Rc::clone(leader)], "there is no leader").await;
            }
            Kind::BalancerDown => {
                stop(&self.balancer);
                return self
                    .expect_diagnosis(&[Rc::clone(&self.balancer)], "1 of 1 do not answer")
                    .await;
            }
            Kind::LinkDown => {
                world.cut(&follower.machine, &followers[1].machine);
                format!("cannot reach node {other}")
            }
            Kind::FollowerDisksHang => {
                followers.iter().for_each(|it| it.machine.set_sync_time(Some(FOR_EVER)));
                let asked = [Rc::clone(&followers[1])];
                return self.expect_diagnosis(&asked, "the commit index stands still").await;
            }
            Kind::FollowerLags => {
                follower.machine.set_sync_time(Some(FOR_EVER));
                format!("node {other} does not answer its leader|node {other} does not catch up")
            }
            Kind::LeaderDiskFull | Kind::FollowerDiskFull => {
                let full = if kind == Kind::LeaderDiskFull { leader } else { follower };
                full.machine.disk().set_capacity(Some(0));
                self.fill(70).await?;
                format!("the disk of node {} is full", full.id)
            }
            Kind::ClockApart => {
                follower.machine.set_clock_offset_ms(if site.one_in(2) { 5000 } else { -5000 });
                format!("the clock of node {other} is")
            }
            Kind::ClocksAhead => return self.reset_time().await,
            Kind::NodeEmpty | Kind::LogMissing => {
                let (loss, symptom) = match kind {
                    Kind::NodeEmpty => (Kind::Wipe, format!("node {other} is empty")),
                    _ => (Kind::DeleteDirectory, format!("the log of node {other} is missing")),
                };
                operator.inject_data_loss(loss, follower);
                self.expect_no_disturbance(self.expect_status(&[Rc::clone(leader)], &symptom))
                    .await?;
                operator.replace_node(cluster, follower).await;
                return Ok(());
            }
            Kind::SmallVoter => return self.lose_small_voter().await,
            Kind::RemovedNodeStreams => return self.remove_running_node(follower).await,
            Kind::SnapshotDamaged => {
                self.damage_snapshot(follower).await;
                format!("note: node {other} has found damage on its disk")
            }
            Kind::LogDamaged => {
                self.fill(2).await?;
                self.damage_log(follower);
                format!("note: node {other} has found damage on its disk")
            }
            Kind::StrangerAnswers => return self.meet_stranger(follower).await,
            Kind::KeyRevoked => return self.revoke_key().await,
            _ => unreachable!("{kind:?} is no condition"),
        };
        self.expect_status(&[Rc::clone(&followers[1])], &symptom).await
    }

    /// The node may miss its removal. It keeps running, and has a stream.
    async fn remove_running_node(&self, node: &Rc<Server>) -> Result<(), Violation> {
        let Self { site, cluster, operator, .. } = self;
        let stream = self.open_stream(node, None).await;
        if site.one_in(2) {
            cluster.nodes().iter().for_each(|it| site.world.cut(&it.machine, &node.machine));
        }
        operator.remove_member(cluster, node).await;
        site.world.heal();
        self.expect_stream_to_give_up(stream).await?;
        self.expect_service().await?;
        node.is_retired.set(true);
        check_commands(site, &cluster.nodes()).await?;
        node.retire();
        operator.provision_and_add_node(cluster, None).await;
        Ok(())
    }

    /// "Days stand still" of the manual. The tally checks later that no score has got lost.
    async fn reset_time(&self) -> Result<(), Violation> {
        let Self { site, cluster, .. } = self;
        for days in [site.random_in(1..=40) as i64, 0] {
            cluster.nodes().iter().for_each(|it| it.machine.set_clock_offset_ms(days * 86_400_000));
            site.world.sleep(2 * SETTLING_TIME).await;
            self.fill(1).await?;
        }
        let line = format!("boards reset-time --endpoints {}", endpoints(&cluster.nodes()));
        let ended = site.run_command(&site.observer, &line).await;
        if ended.exit_code != 0 {
            return Err(format!("recovery: `{line}` fails: {}", ended.output));
        }
        self.fill(1).await
    }

    async fn damage_snapshot(&self, node: &Rc<Server>) {
        let Self { site, cluster, .. } = self;
        // The scrub checks one file at a time, and must get there before the next snapshot.
        node.set_option("--scrub-interval", "1s");
        node.set_option("--snapshot-after-bytes", "32MiB");
        node.set_option("--snapshot-after-bytes-max", "32MiB");
        node.machine.kill();
        site.world.sleep(SETTLING_TIME).await;
        let line = format!("snapshot --endpoints {}", endpoints(&cluster.nodes()));
        site.run_command(&site.observer, &line).await;
        let disk = node.machine.disk();
        for name in disk.names().iter().filter(|it| it.starts_with("snapshot-")) {
            let bytes = disk.read(name).map_or(1, |it| it.len() as u64);
            disk.corrupt(name, &Corruption::FlipBit { at: site.random_in(0..=bytes - 1), bit: 0 });
        }
    }

    /// Damages the newest segment of a stopped node, before its last entries.
    fn damage_log(&self, node: &Server) {
        node.machine.kill();
        let disk = node.machine.disk();
        let newest = disk.names().into_iter().filter(|it| it.starts_with("segment-")).max();
        let name = newest.expect("a member has a log");
        let end = disk.read(&name).and_then(|it| it.iter().rposition(|byte| *byte != 0));
        let at = self.site.random_in(0..=end.unwrap_or(0) as u64);
        tracing::info!("loss: {name} of {node} is damaged at {at} of {end:?}");
        disk.corrupt(&name, &Corruption::FlipBit { at, bit: 0 });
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
        self.expect_status(&[Rc::clone(leader)], "a handshake is refused").await?;
        stranger.machine.move_to(stranger.home.get());
        stranger.is_foreign.set(true);
        stranger.is_empty.set(true); // So it never boots again.
        stranger.retire();
        member.impostors.set(0);
        Ok(())
    }

    async fn revoke_key(&self) -> Result<(), Violation> {
        let Self { site, cluster, .. } = self;
        let server = site.pick(&cluster.servers()).expect("there are nodes");
        let stream = self.open_stream(&server, Some(VISITOR_KEY)).await;
        // A rotation, as the manual describes it.
        credentials::write_files(site.files.path(), &[VISITOR_KEY, "lbk_successor"]);
        site.world.sleep(SETTLING_TIME).await;
        credentials::write_files(site.files.path(), &["lbk_successor"]);
        self.expect_stream_to_give_up(stream).await?;
        self.fill(1).await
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
