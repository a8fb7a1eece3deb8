//! One cluster as its operator knows it: members, balancers, command lines and clients.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use raft_testkit::Task;

use crate::clients::{
    ADMIN_KEY, AddressList, Endpoints, History, READER_KEY, run_browser, run_client, run_desk,
    run_follower, run_leagues, run_tally,
};
use crate::credentials;
use crate::kinds::Kind;
use crate::server::{HTTP_PORT, RAFT_PORT, Server};
use crate::site::RunContext;

/// The election timeout for which the manual gives its times.
const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) type Servers = Vec<Rc<Server>>;

pub(crate) struct Cluster {
    this: Weak<Self>,
    site: Rc<RunContext>,
    pub(crate) name: String,
    /// Whether the nodes know each other by names instead of addresses.
    pub(crate) uses_dns: bool,
    /// Whether the names follow from the numbers, as in a `StatefulSet`.
    pub(crate) has_ordinal_names: bool,
    /// How many idempotency keys the nodes keep, if only a few.
    pub(crate) keys_max: Option<usize>,
    pub(crate) has_little_memory: bool,
    pub(crate) election_timeout: Duration,
    /// The nodes take these priorities in turn, by their numbers.
    priorities: [u64; 5],
    /// The options that all nodes have.
    options: String,
    /// The options that most nodes have.
    usual_options: String,
    /// The voters, as of the last change that is known to be committed.
    pub(crate) members: RefCell<Servers>,
    /// The voters after a change that is under way.
    pub(crate) next_members: RefCell<Option<Servers>>,
    /// The learners that run, and are known to be members.
    pub(crate) learners: RefCell<Servers>,
    pub(crate) balancers: RefCell<Servers>,
    /// The oldest `--nodes` with which a balancer may run.
    listed: RefCell<Servers>,
    pub(crate) history: History,
    clients: RefCell<Vec<Task<()>>>,
}

impl Cluster {
    /// A cluster of nodes with these numbers, which do not run yet.
    pub(crate) fn new(
        site: &Rc<RunContext>,
        name: &str,
        ids: &[u64],
        history: History,
    ) -> Rc<Self> {
        let election = random_election_timeout_ms(site);
        let heartbeat = if election == 300 { 50 } else { election / 4 };
        let keys_max = site.pick(&[Some(3), Some(30), None, None]).flatten();
        let keys = keys_max.map_or_default(|max| format!(" --keys-max {max}"));
        // A backup may be too large for that.
        let has_little_memory = site.one_in(5)
            && !site.has_happened(Kind::Restore)
            && !site.drills.contains(&Kind::SmallVoter);
        let memory = if has_little_memory { " --memory-max 1MiB" } else { "" };
        let options = format!(
            "--http 0.0.0.0:{HTTP_PORT} --raft 0.0.0.0:{RAFT_PORT} --data-dir /data {} \
             --insecure-peers --election-timeout {election}ms --heartbeat-interval {heartbeat}ms\
             {keys}{memory}",
            access_options(site)
        );
        let uses_dns = site.one_in(2) || site.drills.contains(&Kind::LeaderLosesName);
        let priorities =
            if site.one_in(2) { [1; 5] } else { [(); 5].map(|()| site.random_in(0..=2)) };
        let cluster = Rc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            site: Rc::clone(site),
            name: name.to_owned(),
            uses_dns,
            has_ordinal_names: uses_dns && site.one_in(2),
            has_little_memory,
            election_timeout: Duration::from_millis(election),
            priorities,
            usual_options: random_options(site),
            keys_max,
            options,
            members: RefCell::default(),
            next_members: RefCell::default(),
            learners: RefCell::default(),
            balancers: RefCell::default(),
            listed: RefCell::default(),
            history,
            clients: RefCell::default(),
        });
        if site.has_api_keys {
            cluster.history.use_api_key(ADMIN_KEY);
        }
        let members: Servers = ids.iter().map(|&id| cluster.new_server(id)).collect();
        for member in &members {
            cluster.set_command_line(member, &members, false);
        }
        cluster.listed.replace(members.clone());
        cluster.members.replace(members);
        cluster
    }

    /// A new machine for the node with this number, or for a balancer.
    pub(crate) fn new_server(&self, id: u64) -> Rc<Server> {
        self.create_server(id, None)
    }

    /// A new machine that has the name of `old`, or its address if the cluster uses no names.
    pub(crate) fn replacement_for(&self, id: u64, old: &Server) -> Rc<Server> {
        self.create_server(id, Some(old))
    }

    fn create_server(&self, id: u64, old: Option<&Server>) -> Rc<Server> {
        let RunContext { world, servers, .. } = &*self.site;
        // A letter for each machine, since numbers are reused.
        let count = servers.borrow().len();
        let letters = [b'a' + (count / 26) as u8, b'a' + (count % 26) as u8].map(char::from);
        let kind = if id == 0 { "lb".to_owned() } else { format!("n{id}") };
        let name = format!("{kind}-{}{}", letters[0], letters[1]);
        let ip = old
            .filter(|_| !self.uses_dns)
            .map_or_else(|| self.site.allocate_address(), |it| it.home.get());
        let host = match old {
            _ if self.has_ordinal_names && id != 0 => {
                format!("{}-{}", self.history.prefix(), id - 1)
            }
            Some(old) => old.host.clone(),
            None if self.uses_dns => name.clone(),
            None => ip.to_string(),
        };
        self.site.assign_address(&host, ip);
        let sync_time = Duration::from_millis(self.site.pick(&[2, 2, 2, 10, 40]).unwrap_or(2));
        let server = Server::new(world.machine_at(&name, ip), id, host, sync_time);
        if self.site.one_in(3) {
            server.machine.disk().copy_on_write();
        }
        servers.borrow_mut().push(Rc::clone(&server));
        server
    }

    /// Writes the command line of a node.
    pub(crate) fn set_command_line(&self, node: &Server, peers: &[Rc<Server>], joins: bool) {
        let Self { name, options, .. } = self;
        let (id, raft, http) = (node.id, node.raft_address(), node.http_address());
        let mut line = format!("node --id {id} --cluster {name} --peers {}", peer_list(peers));
        if joins || self.has_ordinal_names || self.site.one_in(2) {
            line += &format!(" --advertise {raft} --advertise-http {http}");
        } else {
            let peers: Vec<_> =
                peers.iter().map(|it| format!("{}={}", it.id, it.http_address())).collect();
            line += &format!(" --http-peers {}", peers.join(","));
        }
        line += &format!(" --leader-priority {}", self.priority_of(node));
        let join = if joins { " --join" } else { "" };
        let mut own = self.usual_options.clone();
        if self.site.one_in(6) {
            self.site.count_event(Kind::OddOptions);
            own = random_options(&self.site);
        }
        node.command_line.replace(format!("{line}{join} {options} {own}"));
    }

    /// The election timeout, as a multiple of the default.
    pub(crate) fn time_scale(&self) -> f64 {
        self.election_timeout.div_duration_f64(DEFAULT_ELECTION_TIMEOUT)
    }

    pub(crate) fn priority_of(&self, node: &Server) -> u64 {
        self.priorities[node.id as usize % self.priorities.len()]
    }

    pub(crate) fn add_balancer(&self) {
        let balancer = self.new_server(0);
        balancer.is_enabled.set(true);
        self.balancers.borrow_mut().push(balancer);
        self.configure_balancers();
    }

    /// Brings `--nodes` up to date, as the manual asks. A balancer follows the members by itself, so
    /// a restart may wait while its list has three nodes and lacks at most one.
    pub(crate) fn update_balancers(&self) {
        self.configure_balancers();
        let (members, mut listed) = (self.members.borrow(), self.listed.borrow_mut());
        let differences = |a: &Servers, b: &Servers| a.iter().filter(|it| !b.contains(it)).count();
        let is_outdated = differences(&members, &listed).max(differences(&listed, &members)) > 1;
        if is_outdated || listed.len() < 3 || self.site.one_in(3) {
            listed.clone_from(&members);
            self.balancers.borrow().iter().for_each(|it| it.terminate());
        }
    }

    fn configure_balancers(&self) {
        let nodes = endpoints(&self.members.borrow());
        for balancer in self.balancers.borrow().iter() {
            let writes = self.site.pick(&["leader", "leader", "round-robin"]).unwrap_or_default();
            let mut line = format!(
                "balancer --listen 0.0.0.0:{HTTP_PORT} {} --nodes {nodes} --writes {writes}",
                access_options(&self.site)
            );
            if let Some(timeout) = self.site.pick(&[Some("1s"), Some("3s"), None, None]).flatten() {
                line += &format!(" --try-timeout {timeout}");
            }
            if self.site.has_api_keys {
                line += &format!(" --nodes-key {READER_KEY}");
            }
            balancer.command_line.replace(line);
        }
    }

    /// The sets of voters of which one is in force, or both.
    pub(crate) fn voter_sets(&self) -> Vec<Servers> {
        let next = self.next_members.borrow().clone();
        std::iter::once(self.members.borrow().clone()).chain(next).collect()
    }

    /// The members, and a node that is becoming one.
    pub(crate) fn nodes(&self) -> Servers {
        let mut nodes = self.members.borrow().clone();
        let next = self.next_members.borrow().clone().unwrap_or_default();
        let new: Servers = next.into_iter().filter(|it| !nodes.contains(it)).collect();
        nodes.extend(new);
        nodes
    }

    /// The nodes and the balancers.
    pub(crate) fn servers(&self) -> Servers {
        [self.nodes(), self.balancers.borrow().clone()].concat()
    }

    /// The members that one may ask directly. Unlike a balancer, a client cannot tell when a node of
    /// another cluster answers.
    pub(crate) fn directly_queryable_members(&self) -> Servers {
        let is_trusted = |it: &&Rc<Server>| !it.is_lost.get() && it.impostors.get() == 0;
        self.members.borrow().iter().filter(is_trusted).cloned().collect()
    }

    pub(crate) fn start_clients(&self) {
        let (site, mut clients) = (&self.site, self.clients.borrow_mut());
        let (history, seed) = (|| self.history.clone(), || site.world.random());
        for _ in 0..site.random_in(2..=4) {
            let pause = site.random_duration(100..=1600);
            clients.push(site.office.spawn(run_client(history(), seed(), self.endpoints(), pause)));
        }
        clients.push(site.office.spawn(run_tally(history(), seed(), self.endpoints())));
        clients.push(site.office.spawn(run_desk(history(), seed(), self.endpoints())));
        clients.push(site.office.spawn(run_browser(history(), seed(), self.endpoints())));
        let balancers = self.addresses(|it| it.balancers.borrow().clone());
        let backup = site.arguments(&format!("$FILES/leagues-{}", self.name)).remove(0);
        clients.push(site.office.spawn(run_leagues(history(), seed(), balancers, backup)));
        for _ in 0..site.random_in(0..=2) {
            clients.push(site.office.spawn(run_follower(history(), seed(), self.endpoints())));
        }
    }

    /// Sends overlapping reads to all members and balancers for a few seconds.
    pub(crate) fn start_pollers(&self) {
        let (history, endpoints) = (self.history.clone(), self.addresses(Self::queryable_servers));
        let (seed, time) = (self.site.world.random(), 3 * self.election_timeout);
        let pollers = async move { history.poll_everywhere(endpoints, time, seed).await };
        self.clients.borrow_mut().push(self.site.office.spawn(pollers));
    }

    /// Checks that these nodes, which are cut off from a majority, answer no linearizable read.
    pub(crate) async fn check_isolated(&self, nodes: &[Rc<Server>]) {
        let checks = nodes.iter().map(|node| {
            let (history, endpoint) = (self.history.clone(), node.http_ip_address());
            let seed = self.site.world.random();
            self.site.observer.spawn(async move { history.check_isolated(&endpoint, seed).await })
        });
        join_all(checks).await;
    }

    /// After this delay, sends up to so many large writes to the server, with a long timeout.
    pub(crate) fn start_writer(&self, server: &Server, delay: Duration, writes: u32) {
        let (history, endpoint) = (self.history.clone(), server.http_ip_address());
        let (servers, is_balancer) = (self.addresses(Self::queryable_servers), server.id == 0);
        self.clients.borrow_mut().push(self.site.observer.spawn(async move {
            tokio::time::sleep(delay).await;
            let is_queryable = || servers().contains(&endpoint);
            for _ in 0..writes {
                if !is_queryable()
                    || !history.probe_with_long_timeout(&endpoint, is_balancer, is_queryable).await
                {
                    break;
                }
            }
        }));
    }

    /// The endpoints of a client that mostly asks either the nodes or the balancers.
    fn endpoints(&self) -> Endpoints {
        let are_balancers = !self.site.one_in(3);
        let usual = match are_balancers {
            true => self.addresses(|it| it.balancers.borrow().clone()),
            false => self.addresses(Self::directly_queryable_members),
        };
        Endpoints { usual, are_balancers, all: self.addresses(Self::queryable_servers) }
    }

    /// The addresses that these servers have at the time of each call.
    fn addresses(&self, servers: fn(&Self) -> Servers) -> AddressList {
        let cluster = Weak::clone(&self.this);
        Rc::new(move || {
            let servers = cluster.upgrade().map_or_default(|it| servers(&it));
            servers.iter().map(|it| it.http_ip_address()).collect()
        })
    }

    /// The balancers, and the voters and learners that one may ask directly.
    pub(crate) fn queryable_servers(&self) -> Servers {
        let (learners, balancers) = (self.learners.borrow(), self.balancers.borrow());
        [&self.directly_queryable_members()[..], &learners, &balancers].concat()
    }

    /// Waits until the clients have finished their operations.
    pub(crate) async fn stop_clients(&self) {
        self.history.stop();
        for client in self.clients.take() {
            client.await;
        }
    }
}

/// Heartbeats are most of the work, so the default of 300 ms is rare, unless slowness should exceed it.
fn random_election_timeout_ms(site: &RunContext) -> u64 {
    let shared = [Kind::AllSlow, Kind::AllSlowAndLeaderLost];
    if site.drills.iter().any(|it| shared.contains(it)) && site.one_in(2) {
        return 300;
    }
    site.pick(&[300, 600, 1000, 1000, 1000, 1000, 1000, 1000]).unwrap_or_default()
}

const fn access_options(site: &RunContext) -> &'static str {
    if site.has_api_keys { credentials::OPTIONS } else { "--no-api-keys" }
}

/// Values for the options in which the nodes of a cluster may differ.
fn random_options(site: &RunContext) -> String {
    let pick = |values: &[&'static str]| site.pick(values).unwrap_or_default();
    let snapshots = pick(&["4KiB", "32KiB", "32MiB", "32MiB"]);
    format!(
        "--segment-bytes {} --snapshot-after-bytes {snapshots} --snapshot-after-bytes-max {snapshots} \
         --trailing-bytes-max {} --scrub-interval {} --request-timeout {} --idle-timeout {} \
         --snapshot-bytes-per-second-max {}",
        pick(&["64KiB", "64KiB", "128KiB"]),
        pick(&["1KiB", "16KiB", "16MiB"]),
        pick(&["5s", "1m"]),
        pick(&["1s", "5s", "5s"]),
        pick(&["2s", "30s", "30s"]),
        pick(&["128KiB", "64MiB", "64MiB"]),
    )
}

/// The value of `--peers`.
pub(crate) fn peer_list(peers: &[Rc<Server>]) -> String {
    peers.iter().map(|it| format!("{}={}", it.id, it.raft_address())).collect::<Vec<_>>().join(",")
}

/// The value of `--nodes` and `--endpoints`.
pub(crate) fn endpoints(servers: &[Rc<Server>]) -> String {
    servers.iter().map(|it| it.http_address()).collect::<Vec<_>>().join(",")
}

/// Whether these servers are a majority of the voters.
pub(crate) fn is_majority(servers: &[Rc<Server>], voters: &[Rc<Server>]) -> bool {
    2 * voters.iter().filter(|it| servers.contains(it)).count() > voters.len()
}
