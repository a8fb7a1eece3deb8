//! Drills in which the leader fails, or is replaced.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;
use raft_testkit::Link;

use super::{Drill, FOR_EVER, SETTLING_TIME, STREAM_TIME, usual_outage_max};
use crate::kinds::Kind;
use crate::oracles::can_write_within;
use crate::pauses::OUTAGE_MAX;
use crate::replicas::Moment;
use crate::site::Violation;

impl Drill<'_> {
    /// Viewers at the balancer must stay connected, whichever node their stream comes from.
    pub(super) async fn fail_leader_under_viewers(&self, kind: Kind) -> Result<(), Violation> {
        if usual_outage_max(kind) == OUTAGE_MAX {
            return self.fail_leader(kind).await;
        }
        let viewers = [1, 2, 3, 1, 2, 3].map(|rows| {
            let (history, endpoint) =
                (self.cluster.history.clone(), self.balancer.http_ip_address());
            let flags = Rc::<[Cell<bool>; 2]>::default();
            let own = Rc::clone(&flags);
            (
                self.site.observer.spawn(async move {
                    history.follow_through_outage(&endpoint, rows, &own).await
                }),
                flags,
            )
        });
        self.site.world.sleep(Duration::from_millis(500)).await;
        let were_open = viewers.each_ref().map(|(_, flags)| flags[0].get());
        self.fail_leader(kind).await?;
        viewers.iter().for_each(|(_, flags)| flags[1].set(true));
        for ((viewer, _), was_open) in viewers.into_iter().zip(were_open) {
            if was_open && self.site.world.timeout(STREAM_TIME, viewer).await != Some(Some(true)) {
                return Err("liveness: a viewer at the balancer has lost its stream".to_owned());
            }
        }
        Ok(())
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
                // The outage begins when a large write reaches the leader. A balancer that has not
                // heard of the election yet would lose it at a follower first.
                world.sleep(SETTLING_TIME).await;
                for follower in followers {
                    world.set_link(&leader.machine, &follower.machine, Link::with_mtu(1200));
                    world.set_link(&follower.machine, &leader.machine, Link::with_mtu(1200));
                }
                "the network loses large packets".to_owned()
            }
            _ => unreachable!("{kind:?} is no outage"),
        };
        let isolated = Vec::from_iter((kind == Kind::LeaderCutOff).then(|| Rc::clone(leader)));
        let drill = async {
            join(self.measure_outage(kind), self.cluster.check_isolated(&isolated)).await.0?;
            if let Some(stream) = stream {
                self.expect_stream_to_give_up(stream).await?;
            }
            self.expect_status(&[Rc::clone(&followers[1])], &symptom).await
        };
        self.expect_bounded_pauses(&self.callers(followers, Duration::ZERO), drill).await
    }

    async fn measure_outage(&self, kind: Kind) -> Result<(), Violation> {
        let waited = self.expect_service().await?;
        if !self.is_round_robin() {
            self.site.outages.borrow_mut().push((kind, waited.div_f64(self.cluster.time_scale())));
        }
        Ok(())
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
        let callers = self.callers(&self.all_but_first_follower(), Duration::ZERO);
        self.expect_bounded_pauses(&callers, self.measure_outage(Kind::SuccessorLost)).await?;
        self.fill(2).await?;
        if moment == Moment::Campaigned {
            // Its requests are gone for good, so only its term tells of the election.
            successor.machine.power_off();
        }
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
            let write = can_write_within(site, cluster, majority, self.pause_max());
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
}
