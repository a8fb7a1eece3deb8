//! The operator: does what the manual says, makes the mistakes of which it warns, and loses disks.
//!
//! Those losses are here and not among the other faults, because they must leave a majority.

use std::cell::{Cell, RefCell};
use std::fs;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use leaderboard_app::cli::Embedded;
use raft_wal::sim::Corruption;

use crate::cluster::{Cluster, Servers, endpoints, is_majority};
use crate::kinds::Kind;
use crate::server::Server;
use crate::site::{RunContext, Violation};

const VOTERS_MAX: usize = 5;

/// The number of the learner that is never promoted. No other node gets it.
const FORGOTTEN_LEARNER: u64 = 7;

/// The exit code of an import whose earlier run has counted every row.
const ALREADY_COUNTED: u8 = 5;

/// `TimeoutStopSec` of the systemd units.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Operator {
    site: Rc<RunContext>,
    kinds: Vec<Kind>,
    /// While this is set, no procedure and no step of one begins.
    pub(crate) is_frozen: Cell<bool>,
    /// The number of a removed node that is going to return.
    reserved_id: Cell<Option<u64>>,
    forgotten_learner: RefCell<Option<Rc<Server>>>,
}

impl Operator {
    pub(crate) fn new(site: &Rc<RunContext>) -> Self {
        let kinds = site.random_event_mix(Kind::PROCEDURES);
        let (is_frozen, reserved_id, forgotten_learner) = Default::default();
        Self { site: Rc::clone(site), kinds, is_frozen, reserved_id, forgotten_learner }
    }

    /// Whether this run restores a backup.
    pub(crate) fn will_restore(&self) -> bool {
        self.kinds.contains(&Kind::Restore) && self.site.one_in(3)
    }

    /// Does random procedures, and begins none after this time.
    pub(crate) async fn run_procedures(
        &self,
        cluster: &Cluster,
        until: Duration,
    ) -> Result<(), Violation> {
        let site = &self.site;
        let members = cluster.members.borrow().clone();
        if let [initial_member] = &members[..] {
            self.grow_from_one(cluster, initial_member).await?;
        }
        loop {
            self.pause(200..=8000).await;
            if site.world.now() >= until {
                self.remove_learner(cluster).await;
                return Ok(());
            }
            let members = cluster.members.borrow().clone();
            let (Some(kind), Some(node)) = (site.pick(&self.kinds), site.pick(&members)) else {
                continue;
            };
            if self.try_procedure(kind, cluster, &node).await? {
                site.count_event(kind);
            }
        }
    }

    /// Adds two nodes to a cluster of one, whose first node then mostly loses its disk.
    async fn grow_from_one(&self, cluster: &Cluster, first: &Rc<Server>) -> Result<(), Violation> {
        let site = &self.site;
        self.pause(100..=3000).await;
        self.provision_and_add_node(cluster, None).await;
        self.provision_and_add_node(cluster, None).await;
        site.count_event(Kind::GrowFromOne);

        self.pause(200..=8000).await;
        if site.one_in(3) {
            return Ok(());
        }
        // Any client of a second cluster would lose its writes, however soon a member ends that cluster.
        let begins_cluster = site.world.until(|| {
            first.is_empty.get() && site.replicas.borrow().leads_alone(first.machine.name())
        });
        let wipe = self.try_procedure(Kind::Wipe, cluster, first);
        match select(pin!(wipe), pin!(begins_cluster)).await {
            Either::Left((is_done, _)) => {
                if is_done? {
                    site.count_event(Kind::InitialMemberWiped);
                }
                Ok(())
            }
            Either::Right(_) => {
                Err(format!("quorum: {first} has lost its disk, and begins a second cluster"))
            }
        }
    }

    /// Runs commands that need not wait for a procedure to end, as a second operator would.
    pub(crate) async fn run_errands(&self, cluster: &Cluster, until: Duration) {
        let site = &self.site;
        let kinds = site.random_event_mix(Kind::ERRANDS);
        while let Some(kind) = site.pick(&kinds) {
            let left = until.saturating_sub(site.world.now());
            if site.world.timeout(left, self.pause(4000..=32_000)).await.is_none() {
                return;
            }
            let id = site.pick(&cluster.nodes()).map_or(0, |it| it.id);
            let is_done = match kind {
                Kind::Transfer => self.try_command(cluster, &format!("transfer {id}")).await,
                Kind::Snapshot => self.try_command(cluster, "snapshot").await,
                _ => self.import(cluster).await,
            };
            if is_done {
                site.count_event(kind);
            }
        }
    }

    /// Returns whether the procedure was done.
    pub(crate) async fn try_procedure(
        &self,
        kind: Kind,
        cluster: &Cluster,
        node: &Rc<Server>,
    ) -> Result<bool, Violation> {
        let (site, members) = (&self.site, cluster.members.borrow().clone());
        let is_whole = members.iter().all(|it| it.is_sound.get() && it.impostors.get() == 0);
        let may_change = is_whole && site.has_free_addresses();
        match kind {
            Kind::Add if may_change && members.len() < VOTERS_MAX => {
                self.provision_and_add_node(cluster, None).await;
            }
            Kind::Migrate if may_change && members.len() < VOTERS_MAX => {
                let count = site.random_in(1..=3) as usize;
                for node in site.shuffled(members).iter().take(count) {
                    self.migrate_node(cluster, node).await;
                }
            }
            Kind::Remove if may_change && members.len() >= 3 => {
                self.remove_member(cluster, node).await;
                self.decommission(node);
                if members.len() == 3 {
                    self.pause(100..=5000).await;
                    self.provision_and_add_node(cluster, None).await;
                }
            }
            // In a restored cluster, the manual asks for an empty directory.
            Kind::AddAgain
                if may_change && members.len() >= 3 && !site.has_happened(Kind::Restore) =>
            {
                self.remove_and_add_again(cluster, node).await;
            }
            Kind::ForgottenLearner if may_change && self.forgotten_learner.borrow().is_none() => {
                return Ok(self.add_learner(cluster, site.one_in(2)).await);
            }
            Kind::LoseMachine | Kind::Wipe | Kind::DeleteDirectory | Kind::DamageDisk
                if may_change && members.len() >= 3 =>
            {
                self.inject_data_loss(kind, node);
                self.pause(100..=12_000).await;
                self.replace_node(cluster, node).await;
            }
            Kind::Move if may_change && cluster.uses_dns => {
                let ip = site.allocate_address();
                tracing::info!("{node} moves to {ip}");
                site.assign_address(&node.host, ip);
                node.machine.move_to(ip);
                node.home.set(ip);
            }
            Kind::RollingRestart => {
                for server in site.shuffled(cluster.servers()) {
                    self.restart(&server).await?;
                    self.try_command(cluster, "status --wait 3s").await;
                    self.pause(10..=500).await;
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Imports a file, and repeats the command a few times if it fails.
    async fn import(&self, cluster: &Cluster) -> bool {
        let (site, name) = (&self.site, format!("scores-{}.csv", cluster.history.tick()));
        let import = async |board: &str, content| {
            fs::write(site.files.path().join(&name), content).expect("the directory exists");
            for _ in 0..4 {
                let line = format!("import {board} $FILES/{name} --add");
                if let Some(0 | ALREADY_COUNTED) = self.exit_code_of(cluster, &line).await {
                    return true;
                }
                // Without its checkpoint, only the key keeps the first batch from counting twice.
                let has_checkpoint = site.files.path().join(format!("{name}.import")).exists();
                if !has_checkpoint
                    && (cluster.keys_max.is_some() || site.has_happened(Kind::Buggify))
                {
                    break;
                }
                site.sleep_random(100..=2000).await;
            }
            false
        };
        cluster.history.import_with(&site.observer, site.random_in(1..=40) as usize, import).await
    }

    pub(crate) fn inject_data_loss(&self, kind: Kind, node: &Server) {
        tracing::info!("loss: {kind:?} {node}");
        node.is_sound.set(false);
        node.is_lost.set(kind != Kind::DamageDisk);
        node.is_empty.set(matches!(kind, Kind::Wipe | Kind::DeleteDirectory));
        match kind {
            Kind::LoseMachine => node.retire(),
            Kind::Wipe => node.machine.wipe(),
            Kind::DeleteDirectory => {
                node.is_deleted.set(true);
                node.machine.delete_directory();
            }
            _ => {
                let disk = node.machine.disk();
                let Some(name) = self.site.pick(&disk.names()) else { return };
                let bytes = disk.read(&name).map_or(0, |it| it.len() as u64);
                let damage = Corruption::random(bytes.max(1), self.site.world.random());
                tracing::info!("{name}: {damage:?}");
                disk.corrupt(&name, &damage);
                if self.site.one_in(2) {
                    node.machine.power_off();
                }
            }
        }
    }

    /// "Replace a node" of the manual.
    pub(crate) async fn replace_node(&self, cluster: &Cluster, old: &Rc<Server>) {
        let members = cluster.members.borrow().clone();
        // It waits to be added, at the address of the member that it has been.
        let is_waiting = old.is_empty.get()
            && old.is_enabled.get()
            && !(old.is_deleted.get() || old.is_foreign.get());
        if let Some(line) = self.reconcile_line(cluster, &members).filter(|_| is_waiting) {
            let rest = members.iter().filter(|it| *it != old).cloned().collect();
            self.repeat_change(cluster, rest, &line).await;
            cluster.next_members.take();
            return old.mark_sound();
        }
        self.remove_member(cluster, old).await;
        if !old.is_empty.get() || self.site.one_in(2) {
            self.decommission(old);
            self.pause(10..=3000).await;
            return self.provision_and_add_node(cluster, Some(old)).await;
        }
        // An exit before the repair is judged by the state before the repair.
        old.reap(&self.site.world).unwrap_or_else(|violation| panic!("{violation}"));
        // The same machine. It may be waiting already, unless it has stopped.
        let all = [cluster.members.borrow().clone(), vec![Rc::clone(old)]].concat();
        if !old.is_enabled.get() || old.is_deleted.get() {
            old.machine.wipe();
            cluster.set_command_line(old, &all, true);
        }
        old.mark_sound();
        self.site.count_event(Kind::ReplaceSameNumber);
        self.add_member(cluster, old, all).await;
    }

    /// Shrinks the cluster, replaces some or all of the other disks, and grows it with the kept one.
    async fn remove_and_add_again(&self, cluster: &Cluster, node: &Rc<Server>) {
        let site = &self.site;
        self.reserved_id.set(Some(node.id));
        self.remove_member(cluster, node).await;
        if !site.one_in(3) {
            node.is_enabled.set(false);
            node.machine.power_off();
        }
        let others = site.shuffled(cluster.members.borrow().clone());
        let all = others.len() as u64;
        let count = if site.one_in(2) { all } else { site.random_in(0..=all) };
        let mut replaced = 0;
        for other in others.iter().take(count as usize) {
            if !self.may_continue(cluster).await {
                break;
            }
            if all < 3 || site.one_in(2) {
                self.migrate_node(cluster, other).await;
            } else {
                self.inject_data_loss(Kind::Wipe, other);
                self.replace_node(cluster, other).await;
            }
            replaced += 1;
        }
        self.pause(10..=3000).await;
        let members = [cluster.members.borrow().clone(), vec![Rc::clone(node)]].concat();
        if site.one_in(2) {
            cluster.set_command_line(node, &members, site.one_in(2));
        }
        self.add_member(cluster, node, members).await;
        self.reserved_id.set(None);
        if replaced == all {
            site.count_event(Kind::AddAgainAmongNewDisks);
        }
    }

    /// Returns whether the command has succeeded. It may have had its effect even if not.
    pub(crate) async fn add_learner(&self, cluster: &Cluster, starts: bool) -> bool {
        let node = cluster.new_server(FORGOTTEN_LEARNER);
        if starts {
            cluster.set_command_line(&node, &cluster.members.borrow(), true);
            node.is_enabled.set(true);
        } else {
            node.is_empty.set(true);
        }
        let (raft, http) = (node.raft_address(), node.http_address());
        self.forgotten_learner.replace(Some(Rc::clone(&node)));
        let line = format!("members add {FORGOTTEN_LEARNER} {raft} {http} --learner");
        let is_added = self.try_command(cluster, &line).await;
        cluster.learners.replace(Vec::from_iter((is_added && starts).then_some(node)));
        is_added
    }

    /// `status` fails while that learner is a member and does not run.
    pub(crate) async fn remove_learner(&self, cluster: &Cluster) {
        cluster.learners.take();
        if let Some(node) = self.forgotten_learner.take() {
            self.remove_member(cluster, &node).await;
            node.retire();
        }
    }

    /// Waits until the next step of a procedure may begin. Returns whether it may replace a node.
    async fn may_continue(&self, cluster: &Cluster) -> bool {
        self.wait_while_frozen().await;
        let is_whole = cluster.members.borrow().iter().all(|it| it.impostors.get() == 0);
        is_whole && self.site.has_free_addresses()
    }

    pub(crate) async fn migrate_node(&self, cluster: &Cluster, old: &Rc<Server>) {
        if self.may_continue(cluster).await {
            self.provision_and_add_node(cluster, None).await;
            self.remove_member(cluster, old).await;
            self.decommission(old);
        }
    }

    pub(crate) async fn remove_member(&self, cluster: &Cluster, node: &Rc<Server>) {
        let rest: Servers =
            cluster.members.borrow().iter().filter(|it| *it != node).cloned().collect();
        // A balancer cannot know its cluster if strangers have half of its addresses.
        let impostors = || rest.iter().filter(|it| it.impostors.get() > 0).count();
        self.site.world.until(|| !self.is_frozen.get() && 2 * impostors() < rest.len()).await;
        self.change_voters(cluster, rest, &format!("members remove {}", node.id)).await;
    }

    /// Stops a node that was removed, or forgets to.
    fn decommission(&self, node: &Server) {
        if node.is_retired.get() || node.is_empty.get() || !self.site.one_in(3) {
            return node.retire();
        }
        self.site.count_event(Kind::RemovedKeepsRunning);
        node.is_retired.set(true);
    }

    pub(crate) async fn provision_and_add_node(&self, cluster: &Cluster, old: Option<&Rc<Server>>) {
        let (site, members) = (&self.site, cluster.members.borrow().clone());
        let is_free =
            |id| members.iter().all(|it| it.id != id) && self.reserved_id.get() != Some(id);
        let unused: Vec<u64> = (1..FORGOTTEN_LEARNER).filter(|&id| is_free(id)).collect();
        let same = old.map(|old| old.id).filter(|_| !site.one_in(4));
        let next = unused.first().copied().filter(|_| cluster.has_ordinal_names);
        let id = same
            .or(next)
            .or_else(|| site.pick(&unused))
            .expect("there are more numbers than voters");
        same.inspect(|_| site.count_event(Kind::ReplaceSameNumber));
        let node = match old.filter(|old| old.impostors.get() == 0 && site.one_in(2)) {
            Some(old) => cluster.replacement_for(id, old),
            None => cluster.new_server(id),
        };
        let all = [members, vec![Rc::clone(&node)]].concat();
        cluster.set_command_line(&node, &all, !site.one_in(3));
        self.add_member(cluster, &node, all).await;
    }

    async fn add_member(&self, cluster: &Cluster, node: &Server, all: Servers) {
        // The command means whichever node answers there with this number.
        let mut doubles = self.site.retired_servers();
        doubles.retain(|it| {
            it.id == node.id && (it.machine.ip() == node.home.get() || it.host == node.host)
        });
        for double in &doubles {
            double.retire();
            double.holds.update(|holds| holds + 1);
        }
        node.is_enabled.set(true);
        let line =
            format!("members add {} {} {}", node.id, node.raft_address(), node.http_address());
        self.change_voters(cluster, all, &line).await;
        doubles.iter().for_each(|it| it.holds.update(|holds| holds - 1));
    }

    /// Changes the voters with this command, or with `members reconcile`.
    async fn change_voters(&self, cluster: &Cluster, next: Servers, line: &str) {
        // That command waits for all of them.
        let are_there = next.iter().all(|it| it.is_sound.get() && it.holds.get() == 0);
        let reconcile = self.reconcile_line(cluster, &next).filter(|_| are_there);
        self.repeat_change(cluster, next, reconcile.as_deref().unwrap_or(line)).await;
        cluster.members.replace(cluster.next_members.take().unwrap_or_default());
        cluster.update_balancers();
    }

    /// The command that makes these nodes the voters, if they are the first pods of a `StatefulSet`.
    fn reconcile_line(&self, cluster: &Cluster, voters: &[Rc<Server>]) -> Option<String> {
        let count = voters.len() as u64;
        let fits =
            cluster.has_ordinal_names && count >= 3 && voters.iter().all(|it| it.id <= count);
        (fits && !self.site.one_in(4)).then(|| format!("members reconcile {count} --wait 10s"))
    }

    /// Repeats a command until it succeeds. Meanwhile the voters may be the `next` ones.
    async fn repeat_change(&self, cluster: &Cluster, next: Servers, line: &str) {
        let sound: Servers = next.iter().filter(|it| it.is_sound.get()).cloned().collect();
        assert!(is_majority(&sound, &next), "the operator never gives up the majority");
        // The checks choose their majorities and minorities by the voters as they are.
        self.wait_while_frozen().await;
        cluster.next_members.replace(Some(next));
        loop {
            match self.run_command(cluster, line).await {
                Some(Embedded { exit_code: 0, .. }) => break,
                Some(refused) => follow_advice_on_peers(cluster, &refused.output),
                None => {}
            }
            self.site.sleep_random(100..=2000).await;
        }
        if line.contains("reconcile") {
            self.site.count_event(Kind::Reconcile);
        }
    }

    /// Runs a command against a balancer or the nodes, perhaps only halfway. Returns whether it has
    /// succeeded.
    async fn try_command(&self, cluster: &Cluster, line: &str) -> bool {
        self.exit_code_of(cluster, line).await == Some(0)
    }

    /// `None` if the operator has interrupted the command.
    async fn exit_code_of(&self, cluster: &Cluster, line: &str) -> Option<u8> {
        self.run_command(cluster, line).await.map(|ended| ended.exit_code)
    }

    /// `None` if the operator has interrupted the command.
    async fn run_command(&self, cluster: &Cluster, line: &str) -> Option<Embedded> {
        let site = &self.site;
        let servers = if site.one_in(2) {
            cluster.balancers.borrow().clone()
        } else {
            cluster.directly_queryable_members()
        };
        let line = format!("{line} --endpoints {}", endpoints(&site.shuffled(servers)));
        let time = if site.one_in(6) { site.random_duration(1..=500) } else { Duration::MAX };
        let ended = site.run_command_for(&site.office, &line, time).await;
        if ended.is_none() {
            site.count_event(Kind::Interrupted);
        }
        ended
    }

    /// Stops a process as systemd does. The supervisor starts the next one.
    async fn restart(&self, server: &Server) -> Result<(), Violation> {
        tracing::info!("{server} gets SIGTERM");
        server.terminate();
        let mut left = STOP_TIMEOUT;
        while server.is_terminating() {
            const STEP: Duration = Duration::from_millis(50);
            self.site.world.sleep(STEP).await;
            if server.machine.is_running() {
                left = left.checked_sub(STEP).ok_or_else(|| format!("{server} does not stop"))?;
            }
        }
        Ok(())
    }

    async fn pause(&self, millis: std::ops::RangeInclusive<u64>) {
        self.site.sleep_random(millis).await;
        self.wait_while_frozen().await;
    }

    async fn wait_while_frozen(&self) {
        self.site.world.until(|| !self.is_frozen.get()).await;
    }
}

/// Restarts the only initial member with the options that its refusal prints. The operator does that
/// only when told, so the product alone keeps that node from beginning a second cluster.
fn follow_advice_on_peers(cluster: &Cluster, output: &str) {
    for node in cluster.members.borrow().iter() {
        let Some((_, rest)) = output.split_once(&format!("`--id {} --peers ", node.id)) else {
            continue;
        };
        let (peers, _) = rest.split_once('`').expect("a backtick ends the options");
        tracing::info!("{node} is restarted with --peers {peers}");
        node.set_option("--peers", peers);
        node.terminate();
    }
}
