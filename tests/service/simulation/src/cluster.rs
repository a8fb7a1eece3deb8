//! One cluster as its operator knows it: members, balancers, command lines and clients.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use raft_testkit::Task;

use crate::clients::{History, run_client};
use crate::server::{HTTP_PORT, RAFT_PORT, Server};
use crate::site::RunContext;

pub(crate) type Servers = Vec<Rc<Server>>;

pub(crate) struct Cluster {
    site: Rc<RunContext>,
    pub(crate) name: String,
    /// Whether the nodes know each other by names instead of addresses.
    pub(crate) uses_dns: bool,
    /// Whether the nodes keep only a few idempotency keys.
    pub(crate) has_few_keys: bool,
    /// The options that all nodes have.
    options: String,
    /// The voters, as of the last change that is known to be committed.
    pub(crate) members: RefCell<Servers>,
    /// The voters after a change that is under way.
    pub(crate) next_members: RefCell<Option<Servers>>,
    pub(crate) balancers: RefCell<Servers>,
    /// The oldest `--nodes` with which a balancer may run.
    listed: RefCell<Servers>,
    pub(crate) history: History,
    clients: RefCell<Vec<Task<()>>>,
    clients_stop: Rc<Cell<bool>>,
}

impl Cluster {
    /// A cluster of nodes with these numbers, which do not run yet.
    pub(crate) fn new(
        site: &Rc<RunContext>,
        name: &str,
        ids: &[u64],
        history: History,
    ) -> Rc<Self> {
        let snapshots = site.pick(&["4KiB", "32KiB", "32MiB", "32MiB"]).unwrap_or_default();
        let trailing = site.pick(&["1KiB", "16KiB", "16MiB"]).unwrap_or_default();
        let scrubs = site.pick(&["5s", "1m"]).unwrap_or_default();
        // Heartbeats are most of the work, so the default of 300 ms is rare.
        let election =
            site.pick(&[300, 600, 1000, 1000, 1000, 1000, 1000, 1000]).unwrap_or_default();
        let heartbeat = if election == 300 { 50 } else { election / 4 };
        let keys = site.pick(&[" --keys-max 3", " --keys-max 30", "", ""]).unwrap_or_default();
        let options = format!(
            "--http 0.0.0.0:{HTTP_PORT} --raft 0.0.0.0:{RAFT_PORT} --data-dir /data --no-api-keys \
             --insecure-peers --segment-bytes 64KiB --snapshot-after-bytes {snapshots} \
             --snapshot-after-bytes-max {snapshots} \
             --trailing-bytes-max {trailing} --scrub-interval {scrubs} \
             --election-timeout {election}ms --heartbeat-interval {heartbeat}ms{keys}"
        );
        let cluster = Rc::new(Self {
            site: Rc::clone(site),
            name: name.to_owned(),
            uses_dns: site.one_in(2),
            has_few_keys: !keys.is_empty(),
            options,
            members: RefCell::default(),
            next_members: RefCell::default(),
            balancers: RefCell::default(),
            listed: RefCell::default(),
            history,
            clients: RefCell::default(),
            clients_stop: Rc::default(),
        });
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
        let own = if self.uses_dns { name.clone() } else { ip.to_string() };
        let host = old.map_or(own, |old| old.host.clone());
        world.set_name(&host, ip);
        let has_it = |it: &&Rc<Server>| it.is_foreign.get() && it.machine.ip() == ip;
        servers.borrow().iter().filter(has_it).for_each(|it| it.retire());
        let server = Server::new(world.machine_at(&name, ip), id, host);
        servers.borrow_mut().push(Rc::clone(&server));
        server
    }

    /// Writes the command line of a node.
    pub(crate) fn set_command_line(&self, node: &Server, peers: &[Rc<Server>], joins: bool) {
        let Self { name, options, .. } = self;
        let (id, raft, http) = (node.id, node.raft_address(), node.http_address());
        let mut line = format!("node --id {id} --cluster {name} --peers {}", peer_list(peers));
        if joins || self.site.one_in(2) {
            line += &format!(" --advertise {raft} --advertise-http {http}");
        } else {
            let peers: Vec<_> =
                peers.iter().map(|it| format!("{}={}", it.id, it.http_address())).collect();
            line += &format!(" --http-peers {}", peers.join(","));
        }
        let join = if joins { " --join" } else { "" };
        node.command_line.replace(format!("{line}{join} {options}"));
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
            balancer.command_line.replace(format!(
                "balancer --listen 0.0.0.0:{HTTP_PORT} --no-api-keys --nodes {nodes} --writes {writes}"
            ));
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

    pub(crate) fn start_clients(self: &Rc<Self>) {
        let site = &self.site;
        for _ in 0..site.random_in(2..=4) {
            let (cluster, is_direct) = (Rc::downgrade(self), site.one_in(3));
            let endpoints = Rc::new(move || {
                let Some(cluster) = cluster.upgrade() else { return Vec::new() };
                let servers = if is_direct {
                    cluster.directly_queryable_members()
                } else {
                    cluster.balancers.borrow().clone()
                };
                // By address: a name may still be in a cache when it has passed to another.
                servers.iter().map(|it| format!("{}:{HTTP_PORT}", it.home.get())).collect()
            });
            let (history, stop) = (self.history.clone(), Rc::clone(&self.clients_stop));
            let client = run_client(
                history,
                site.world.random(),
                endpoints,
                site.random_duration(100..=1600),
                stop,
            );
            self.clients.borrow_mut().push(site.office.spawn(client));
        }
    }

    /// Waits until the clients have finished their operations.
    pub(crate) async fn stop_clients(&self) {
        self.clients_stop.set(true);
        for client in self.clients.take() {
            client.await;
        }
    }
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
