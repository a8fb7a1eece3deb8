//! The plan of the cluster: addresses, ports and directories, checked before anything starts.

use std::ffi::OsString;
use std::fmt;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use clap::Args;
use leaderboard_app_http::listen::ListenAddress;
use leaderboard_app_http::protection::{Origin, ProtectionError};
use leaderboard_app_ops::data_home::data_path;
use raft_core::NodeId;
use raft_env::durable::{self, Draft};

use super::extra_option::ExtraOption;
use super::relays::RelayRoute;
use crate::client::ApiKey;
use crate::offline::certs;
use crate::offline::certs::CertsArgs;
use crate::output::Output;

/// The default port of the balancer; node *i* answers HTTP *i* ports above it.
const BASE_PORT: u16 = 8080;

/// Raft ports are this far below the HTTP ports.
const RAFT_BELOW_HTTP: u16 = 1000;

/// The name of the cluster, which is also in the certificates; it is the program's default.
const CLUSTER: &str = "leaderboard";

/// How long certificates are valid; there are new ones at every start.
const CERTIFICATE_DAYS: u32 = 365;

const NODES_MAX: u16 = 9;

/// The file with the number of nodes that the data belongs to.
const NODES_FILE: &str = "nodes";

/// The socket on which the launcher receives requests from the balancer.
const SOCKET_FILE: &str = "launcher.socket";

/// The loopback address at which nodes listen behind their relays.
const BEHIND_RELAYS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The lock file of a running launcher, which has the address of its page.
const LAUNCHER_FILE: &str = "launcher";

/// Options of `leaderboard cluster`.
#[derive(Clone, Debug, Args)]
pub struct ClusterArgs {
    /// Number of nodes, from 1 to 9
    #[arg(long, value_name = "COUNT", default_value_t = 3,
          value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: u16,
    /// Directory for data and logs, which stay between runs [default: leaderboard/cluster in $XDG_DATA_HOME or
    /// ~/.local/share]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Where the balancer serves the page and the API [default: port --base-port of 127.0.0.1]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<ListenAddress>,
    /// First port. The balancer listens at BASE; node 1 has the HTTP port BASE+1 and the Raft port
    /// BASE+1-1000, and so on
    #[arg(long, value_name = "BASE", default_value_t = BASE_PORT,
          value_parser = clap::value_parser!(u16).range(1024..=65_000))]
    base_port: u16,
    /// Encrypt the connections between nodes, with certificates that are created at every start
    #[arg(long)]
    tls: bool,
    /// Connect the nodes directly, not through this program: a little faster, but no node can be cut off
    #[arg(long)]
    direct: bool,
    /// Run no continuous backup into the folder `archive` of --data-dir
    #[arg(long)]
    no_backup: bool,
    /// File with the API keys that clients need; `leaderboard key new` creates keys
    #[arg(long, value_name = "FILE", requires = "api_key")]
    api_keys: Option<PathBuf>,
    /// Require no key, not even for administration, and at any --listen. Anyone who can connect may
    /// then read, submit and administer the cluster
    #[arg(long, conflicts_with = "api_keys")]
    no_api_keys: bool,
    /// Allow --api-keys when other machines can reach --listen. Anyone on that network can then read
    /// the keys, because the balancer has no TLS
    #[arg(long, env = "LEADERBOARD_INSECURE_CLIENTS")]
    insecure_clients: bool,
    /// API key for this command's own requests. Showing the status needs the scope read, and the backup the scope backup; writing
    /// and checking scores needs admin
    #[arg(long, env = "LEADERBOARD_API_KEY", hide_env_values = true, value_name = "KEY")]
    api_key: Option<ApiKey>,
    /// File with the keys that sign player tokens; `leaderboard key new-secret` creates one. Needs
    /// --api-keys or --no-api-keys
    #[arg(long, value_name = "FILE")]
    token_keys: Option<PathBuf>,
    /// Let everyone read rankings, although there are --api-keys
    #[arg(long)]
    public_rankings: bool,
    /// Sites whose pages may call the API from a browser (CORS) and show the ranking in a frame, such
    /// as `http://localhost:3000`, or * for all
    #[arg(long = "cors-origin", value_name = "ORIGIN,…", value_delimiter = ',')]
    cors_origins: Vec<Origin>,
    /// Pass an option of `leaderboard node` on to every node, as in --node-option=--threads=2; may be
    /// repeated
    #[arg(long = "node-option", value_name = "OPTION", allow_hyphen_values = true)]
    node_options: Vec<ExtraOption>,
    /// Pass an option of `leaderboard balancer` on to the balancer; may be repeated
    #[arg(long = "balancer-option", value_name = "OPTION", allow_hyphen_values = true)]
    balancer_options: Vec<ExtraOption>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

impl ClusterArgs {
    /// The address of the balancer and the page.
    pub(crate) async fn resolve_listen(&self) -> Result<SocketAddr, String> {
        match &self.listen {
            Some(listen) => listen.resolve("--listen").await,
            None => Ok(loopback(self.base_port)),
        }
    }

    /// The options about browsers and players, which all processes get.
    fn player_arguments(&self) -> Vec<OsString> {
        let mut arguments =
            Vec::from_iter(self.public_rankings.then(|| "--public-rankings".into()));
        if let Some(file) = &self.token_keys {
            arguments.extend(["--token-keys".into(), file.into()]);
        }
        let origins = self.cors_origins.iter();
        arguments.extend(origins.map(|origin| format!("--cors-origin={origin}").into()));
        arguments
    }
}

/// One of the processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Member {
    Node(u16),
    Balancer,
    Backup,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "node {id}"),
            Self::Balancer => f.write_str("balancer"),
            Self::Backup => f.write_str("backup"),
        }
    }
}

impl Member {
    /// The name of the process in commands.
    pub(crate) fn command_name(self) -> String {
        match self {
            Self::Node(id) => id.to_string(),
            Self::Balancer => "b".to_owned(),
            Self::Backup => "backup".to_owned(),
        }
    }
}

/// The settings for the whole run.
#[derive(Debug)]
pub(crate) struct LaunchPlan {
    nodes: u16,
    base_port: u16,
    listen: SocketAddr,
    data_dir: PathBuf,
    tls: bool,
    direct: bool,
    no_backup: bool,
    api_keys: Option<PathBuf>,
    no_api_keys: bool,
    insecure_clients: bool,
    api_key: Option<ApiKey>,
    player_arguments: Vec<OsString>,
    node_options: Vec<ExtraOption>,
    balancer_options: Vec<ExtraOption>,
    output: Output,
}

/// Relays need a second loopback address, and Linux, whose kernel shows who has connected.
fn can_relay() -> bool {
    cfg!(target_os = "linux") && TcpListener::bind((BEHIND_RELAYS, 0)).is_ok()
}

impl ClusterArgs {
    fn check_peers_option(&self) -> Result<(), String> {
        let has_peers = |options: &[ExtraOption]| options.iter().any(ExtraOption::is_peers);
        if has_peers(&self.balancer_options) || self.nodes != 1 && has_peers(&self.node_options) {
            return Err(
                "`leaderboard cluster` decides --peers, except for the node of --nodes 1".into()
            );
        }
        Ok(())
    }
}

impl LaunchPlan {
    /// Creates the plan, with defaults for missing options.
    pub(crate) fn new(options: &ClusterArgs, listen: SocketAddr) -> Result<Self, String> {
        let data_dir = match &options.data_dir {
            Some(data_dir) => data_dir.clone(),
            None => std::env::current_exe()
                .ok()
                .and_then(|exe| data_dir_of_example(&exe))
                .or_else(|| data_path("cluster"))
                .ok_or("you have no home directory for the data: give --data-dir DIR")?,
        };
        let ClusterArgs { nodes, base_port, tls, no_api_keys, insecure_clients, .. } = *options;
        let direct = options.direct || !can_relay();
        let api_keys = options.api_keys.clone();
        // The environment may have the key of another cluster, which nodes without keys would refuse.
        let api_key = options.api_key.clone().filter(|_| api_keys.is_some());
        if !listen.ip().is_loopback() && api_keys.is_none() && !no_api_keys {
            return Err(format!(
                "other machines can reach --listen {listen}, and each of them could read and submit scores: give \
                 --api-keys FILE, or --no-api-keys if that is what you want"
            ));
        }
        if !listen.ip().is_loopback() && api_keys.is_some() && !insecure_clients {
            return Err(format!(
                "other machines can reach --listen {listen}, and anyone on that network could read the API \
                 keys: give --insecure-clients if you trust them, or put a proxy with TLS before a loopback address"
            ));
        }
        if options.public_rankings && api_keys.is_none() {
            return Err(
                "--public-rankings needs --api-keys: without keys, writes are public too".into()
            );
        }
        if options.token_keys.is_some() && api_keys.is_none() && !no_api_keys {
            return Err(ProtectionError::TokensWithoutKeys.to_string());
        }
        options.check_peers_option()?;
        let plan = Self {
            nodes,
            base_port,
            listen,
            data_dir,
            tls,
            direct,
            api_keys,
            no_api_keys,
            insecure_clients,
            api_key,
            no_backup: options.no_backup,
            player_arguments: options.player_arguments(),
            node_options: options.node_options.clone(),
            balancer_options: options.balancer_options.clone(),
            output: options.output,
        };
        match plan.node_ids().find(|&id| listen.port() == plan.http_address(id).port()) {
            Some(id) => Err(format!(
                "--listen {listen} takes the HTTP port of node {id}: choose another, or move the \
                 nodes with --base-port"
            )),
            None => Ok(plan),
        }
    }

    /// Checks that the ports are free and that the data belongs to this cluster and is not in use,
    /// because a child process could report this only in its log. The data directory stays locked
    /// as long as the returned file is open.
    pub(crate) fn validate_and_lock_data_dir(&self) -> Result<File, String> {
        // This comes first: otherwise a second launcher would only get the advice to use other
        // ports.
        let claim = self.lock_data_dir()?;
        self.check_ports()?;
        self.make_certificates()?;
        Ok(claim)
    }

    fn check_ports(&self) -> Result<(), String> {
        let below_listen = "choose another with --listen HOST:PORT";
        let below_base = "choose others with --base-port BASE";
        let mut ports = vec![(self.listen, "the balancer".to_owned(), below_listen)];
        for id in self.node_ids() {
            ports.push((self.http_address(id), format!("HTTP of node {id}"), below_base));
            ports.push((self.raft_address(id), format!("Raft of node {id}"), below_base));
            if !self.direct {
                ports.push((
                    self.raft_listen_address(id),
                    format!("Raft of node {id}"),
                    below_base,
                ));
            }
        }
        for (address, purpose, advice) in ports {
            TcpListener::bind(address).map_err(|error| match error.kind() {
                ErrorKind::AddrInUse => format!(
                    "port {} ({purpose}) is in use: stop what uses it (another cluster, perhaps), \
                     or {advice}",
                    address.port()
                ),
                ErrorKind::PermissionDenied if address.port() < 1024 => format!(
                    "cannot listen on {address} ({purpose}): a port below 1024 needs the privilege \
                     CAP_NET_BIND_SERVICE; {advice}"
                ),
                _ => format!("cannot listen on {address} ({purpose}): {error}; {advice}"),
            })?;
        }
        Ok(())
    }

    /// Makes new certificates for all nodes if TLS is on; the authority stays.
    fn make_certificates(&self) -> Result<(), String> {
        if !self.tls {
            return Ok(());
        }
        let certs = CertsArgs {
            out: self.certs_dir(),
            cluster: CLUSTER.to_owned(),
            nodes: self.node_ids().filter_map(node_id).collect(),
            http: Vec::new(),
            days: CERTIFICATE_DAYS,
            renew: true,
        };
        certs::make(&certs)
            .map(|_| ())
            .map_err(|error| format!("cannot make certificates: {error}"))
    }

    /// Locks the data directory: only one launcher at a time may use it.
    fn lock_data_dir(&self) -> Result<File, String> {
        let shown = self.data_dir.display();
        durable::create_directory(&self.data_dir, 0o700).map_err(|error| {
            format!("cannot create {shown}: {error}; choose another --data-dir")
        })?;
        let path = self.data_dir.join(LAUNCHER_FILE);
        let failed = |error| format!("cannot use {}: {error}", path.display());
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let mut file = options.open(&path).map_err(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut page = String::new();
                // The address is only for the message; another launcher may be writing it now.
                let _ = file.read_to_string(&mut page);
                let page = page.trim();
                return Err(format!(
                    "another launcher runs the cluster in {shown} already: its page is {page}\n\
                     Use that one, or stop it first (q or Ctrl-C where it runs). For a second cluster give \
                     another --data-dir and another --base-port."
                ));
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        let page = web_ui_url(self.listen);
        file.set_len(0).and_then(|()| writeln!(file, "{page}")).map_err(failed)?;
        self.check_cluster_size()?;
        Ok(file)
    }

    /// Checks the number of nodes, which is fixed with the data: nodes that believe in clusters of
    /// different sizes could elect two leaders.
    fn check_cluster_size(&self) -> Result<(), String> {
        let shown = self.data_dir.display();
        let file = self.data_dir.join(NODES_FILE);
        let (noted, has_file) = match std::fs::read_to_string(&file) {
            Ok(text) => (text.trim().parse().ok(), true),
            Err(error) if error.kind() == ErrorKind::NotFound => (None, false),
            Err(error) => return Err(format!("cannot read {}: {error}", file.display())),
        };
        // A power cut can have emptied the file of an earlier release.
        let has_run =
            |&id: &u16| self.node_dir(id).exists() || self.log_path(Member::Node(id)).exists();
        let size = noted.or_else(|| (1..=NODES_MAX).rfind(has_run).filter(|_| has_file));
        if let Some(size) = size.filter(|&it| it != self.nodes) {
            return Err(format!(
                "{shown} holds a cluster of {size} nodes: give --nodes {size}, or another --data-dir"
            ));
        }
        if noted.is_some() {
            return Ok(());
        }
        Draft::create(&file.with_extension("new"), &file, 0o666)
            .and_then(|it| it.publish_with(format!("{}\n", self.nodes).as_bytes()))
            .map_err(|error| format!("cannot write {}: {error}", file.display()))
    }

    pub(crate) fn node_ids(&self) -> impl Iterator<Item = u16> + use<> {
        1..=self.nodes
    }

    /// All processes, in the order of their start.
    pub(crate) fn processes(&self) -> impl Iterator<Item = Member> + use<> {
        self.node_ids()
            .map(Member::Node)
            .chain([Member::Balancer])
            .chain((!self.no_backup).then_some(Member::Backup))
    }

    pub(crate) fn balancer_address(&self) -> SocketAddr {
        self.listen
    }

    pub(crate) fn output(&self) -> Output {
        self.output
    }

    /// The key for requests to the nodes, if they require one.
    pub(crate) fn api_key(&self) -> Option<&ApiKey> {
        self.api_key.as_ref()
    }

    /// Whether administration needs the local admin key.
    pub(crate) fn uses_local_key(&self) -> bool {
        self.api_keys.is_none() && !self.no_api_keys
    }

    pub(crate) fn http_address(&self, id: u16) -> SocketAddr {
        loopback(self.base_port + id)
    }

    /// The address at which the other nodes reach this one.
    pub(crate) fn raft_address(&self, id: u16) -> SocketAddr {
        loopback(self.base_port + id - RAFT_BELOW_HTTP)
    }

    /// The address at which a node listens: behind its relay, if there is one.
    fn raft_listen_address(&self, id: u16) -> SocketAddr {
        let address = self.raft_address(id);
        if self.direct { address } else { SocketAddr::from((BEHIND_RELAYS, address.port())) }
    }

    /// The ends of the relays, unless the nodes connect directly.
    pub(crate) fn relay_routes(&self) -> Option<Vec<RelayRoute>> {
        let end = |node| RelayRoute {
            node,
            relay: self.raft_address(node),
            listens: self.raft_listen_address(node),
        };
        (!self.direct).then(|| self.node_ids().map(end).collect())
    }

    /// The socket for requests from the page, which the balancer forwards.
    pub(crate) fn socket_path(&self) -> PathBuf {
        self.data_dir.join(SOCKET_FILE)
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    pub(crate) fn node_dir(&self, id: u16) -> PathBuf {
        self.data_dir.join(format!("node-{id}"))
    }

    pub(crate) fn archive_dir(&self) -> PathBuf {
        self.data_dir.join("archive")
    }

    fn certs_dir(&self) -> PathBuf {
        self.data_dir.join("certs")
    }

    /// The log file for the standard output and error of a process.
    pub(crate) fn log_path(&self, member: Member) -> PathBuf {
        self.data_dir.join(match member {
            Member::Node(id) => format!("node-{id}.log"),
            Member::Balancer => "balancer.log".to_owned(),
            Member::Backup => "backup.log".to_owned(),
        })
    }

    /// The arguments that make this program run as one of the processes.
    pub(crate) fn process_arguments(&self, member: Member) -> Vec<OsString> {
        let list = |item: &dyn Fn(u16) -> String| {
            OsString::from(self.node_ids().map(item).collect::<Vec<_>>().join(","))
        };
        let mut arguments: Vec<OsString> = vec!["--exit-with-stdin".into()];
        arguments.extend_from_slice(&self.player_arguments);
        arguments.extend(self.no_api_keys.then(|| "--no-api-keys".into()));
        let mut option = |name: &str, value: OsString| arguments.extend([name.into(), value]);
        if let Some(file) = &self.api_keys {
            option("--api-keys", file.into());
        }
        match member {
            Member::Node(id) => {
                option("--id", id.to_string().into());
                option("--data-dir", self.node_dir(id).into());
                option("--http", self.http_address(id).to_string().into());
                option("--raft", self.raft_listen_address(id).to_string().into());
                // A cluster of one node needs a longer list before it can grow.
                if !self.node_options.iter().any(ExtraOption::is_peers) {
                    option("--peers", list(&|id| format!("{id}={}", self.raft_address(id))));
                }
                option("--http-peers", list(&|id| format!("{id}={}", self.http_address(id))));
                // Nodes that join later learn the addresses of the others from this.
                option("--advertise", self.raft_address(id).to_string().into());
                if let Some(node) = node_id(id).filter(|_| self.tls) {
                    let files = certs::files(&self.certs_dir(), node);
                    option("--cluster", CLUSTER.into());
                    option("--tls-ca", files.ca.into());
                    option("--tls-cert", files.certificate.into());
                    option("--tls-key", files.key.into());
                }
                arguments.extend(self.node_options.iter().map(ExtraOption::argument));
                arguments.insert(0, "node".into());
            }
            Member::Backup => {
                arguments =
                    ["backup", "follow", "--exit-with-stdin", "--endpoints"].map(Into::into).into();
                arguments.extend([
                    list(&|id| self.http_address(id).to_string()),
                    self.archive_dir().into(),
                ]);
            }
            Member::Balancer => {
                option("--listen", self.listen.to_string().into());
                option("--nodes", list(&|id| self.http_address(id).to_string()));
                option("--launcher", self.socket_path().into());
                arguments.extend(self.insecure_clients.then(|| "--insecure-clients".into()));
                arguments.extend(self.balancer_options.iter().map(ExtraOption::argument));
                arguments.insert(0, "balancer".into());
            }
        }
        arguments
    }
}

/// The id as a [`NodeId`]; node numbers begin at 1.
fn node_id(id: u16) -> Option<NodeId> {
    NodeId::new(id.into())
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// `target/<profile>/examples/cluster` → `target/cluster-data`: all profiles share the data.
fn data_dir_of_example(exe: &Path) -> Option<PathBuf> {
    let examples = exe.parent().filter(|dir| dir.ends_with("examples"))?;
    Some(examples.parent()?.parent()?.join("cluster-data"))
}

/// The shortest readable form of a path: relative to the current directory, if it is below.
pub(crate) fn display_path(path: &Path) -> String {
    let here = std::env::current_dir().ok();
    let below = here.as_deref().and_then(|here| path.strip_prefix(here).ok());
    below.unwrap_or(path).display().to_string()
}

/// The address of the page for a browser on this machine.
pub(crate) fn web_ui_url(listen: SocketAddr) -> String {
    match listen.ip().is_unspecified() {
        true => format!("http://localhost:{}/", listen.port()),
        false => format!("http://{listen}/"),
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;
    use futures_util::FutureExt as _;

    use super::*;

    fn parse_plan(arguments: &[&str]) -> Result<LaunchPlan, String> {
        parse_plan_in(Path::new("d"), arguments)
    }

    fn parse_plan_in(dir: &Path, arguments: &[&str]) -> Result<LaunchPlan, String> {
        let command = ClusterArgs::augment_args(clap::Command::new("cluster"));
        let dir = dir.to_str().expect("UTF-8");
        let arguments = [&["cluster", "--data-dir", dir], arguments].concat();
        let matches = command.try_get_matches_from(arguments).expect("options are valid");
        let options = ClusterArgs::from_arg_matches(&matches).expect("options are valid");
        LaunchPlan::new(&options, options.resolve_listen().now_or_never().expect("it is numeric")?)
    }

    fn flag_value(plan: &LaunchPlan, member: Member, name: &str) -> String {
        let arguments = plan.process_arguments(member);
        let at = arguments.iter().position(|argument| argument == name).expect("it is given");
        arguments[at + 1].to_str().expect("ASCII").to_owned()
    }

    #[test]
    fn default_addresses_match_documentation() {
        let plan = parse_plan(&[]).expect("it can run");
        assert_eq!(flag_value(&plan, Member::Balancer, "--listen"), "127.0.0.1:8080");
        let nodes = "127.0.0.1:8081,127.0.0.1:8082,127.0.0.1:8083";
        assert_eq!(flag_value(&plan, Member::Balancer, "--nodes"), nodes);
        let peers = "1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083";
        assert_eq!(flag_value(&plan, Member::Node(2), "--peers"), peers);
        assert_eq!(flag_value(&plan, Member::Node(2), "--advertise"), "127.0.0.1:7082");
        assert_eq!(flag_value(&plan, Member::Node(2), "--http"), "127.0.0.1:8082");
        assert_eq!(flag_value(&plan, Member::Node(2), "--data-dir"), "d/node-2");
    }

    #[test]
    fn peer_traffic_is_proxied_unless_direct_flag_is_set() {
        let direct = parse_plan(&["--direct"]).expect("it can run");
        assert_eq!(flag_value(&direct, Member::Node(2), "--raft"), "127.0.0.1:7082");
        assert!(direct.relay_routes().is_none());
        if can_relay() {
            let relayed = parse_plan(&[]).expect("it can run");
            assert_eq!(flag_value(&relayed, Member::Node(2), "--raft"), "127.0.0.2:7082");
            let relays = relayed.relay_routes().expect("there are relays");
            assert_eq!(relays[1].relay.to_string(), "127.0.0.1:7082");
        }
    }

    #[test]
    fn base_port_shifts_all_ports() {
        let plan = parse_plan(&["--base-port", "9500", "--nodes", "1"]).expect("it can run");
        assert_eq!(flag_value(&plan, Member::Balancer, "--listen"), "127.0.0.1:9500");
        assert_eq!(flag_value(&plan, Member::Node(1), "--http"), "127.0.0.1:9501");
        assert_eq!(flag_value(&plan, Member::Node(1), "--advertise"), "127.0.0.1:8501");
    }

    #[test]
    fn origins_and_token_keys_apply_to_all_servers() {
        let origins = "http://localhost:3000,capacitor://localhost";
        let plan = parse_plan(&["--cors-origin", origins, "--token-keys", "t", "--no-api-keys"])
            .expect("it can run");
        for member in plan.processes().filter(|it| *it != Member::Backup) {
            assert_eq!(flag_value(&plan, member, "--token-keys"), "t", "{member}");
            for origin in origins.split(',') {
                assert!(
                    plan.process_arguments(member)
                        .contains(&format!("--cors-origin={origin}").into())
                );
            }
        }
        assert!(parse_plan(&["--token-keys", "t"]).is_err_and(|why| why.contains("--api-keys")));
        assert!(parse_plan(&["--public-rankings"]).is_err_and(|why| why.contains("--api-keys")));
    }

    #[test]
    fn api_keys_apply_to_all_servers_or_none() {
        let on_network = ["--api-keys", "k", "--api-key", "s", "--listen", "0.0.0.0:8080"];
        assert!(parse_plan(&on_network).is_err_and(|why| why.contains("--insecure-clients")));
        let keys = parse_plan(&[&on_network[..], &["--insecure-clients"]].concat());
        let keys = keys.expect("it can run");
        assert!(keys.process_arguments(Member::Balancer).contains(&"--insecure-clients".into()));
        for member in keys.processes().filter(|it| *it != Member::Backup) {
            assert_eq!(flag_value(&keys, member, "--api-keys"), "k", "{member}");
        }
        assert_eq!(keys.api_key().map(ApiKey::reveal), Some("s"));
        assert!(parse_plan(&["--api-key", "s"]).expect("it can run").api_key().is_none());
        let error = parse_plan(&["--listen", "0.0.0.0:8080"]).expect_err("open to others");
        assert!(error.contains("--no-api-keys"), "{error}");
        let open = parse_plan(&["--listen", "0.0.0.0:8080", "--no-api-keys"]).expect("it can run");
        let is_open = |argument: &OsString| argument == "--no-api-keys";
        assert!(open.process_arguments(Member::Balancer).iter().any(is_open));
        assert!(open.process_arguments(Member::Node(1)).iter().any(is_open));
    }

    #[test]
    fn extra_option_reaches_only_its_kind_of_process() {
        let plan = parse_plan(&["--node-option", "--threads=2", "--balancer-option=--no-tls12"]);
        let plan = plan.expect("it can run");
        for member in plan.processes() {
            let has = |word: &str| plan.process_arguments(member).contains(&word.into());
            assert_eq!(has("--threads=2"), matches!(member, Member::Node(_)), "{member}");
            assert_eq!(has("--no-tls12"), member == Member::Balancer, "{member}");
        }
    }

    #[test]
    fn extra_option_that_launcher_sets_is_refused() {
        let with_keys =
            "--api-keys=k --api-key=s --token-keys=t --public-rankings --insecure-clients";
        for options in [with_keys, "--no-api-keys --tls --cors-origin=*"] {
            let plan = parse_plan(&Vec::from_iter(options.split(' '))).expect("it can run");
            let words = [Member::Node(1), Member::Balancer].map(|it| plan.process_arguments(it));
            let words = words.iter().flatten().filter_map(|word| word.to_str());
            for flag in words.filter(|word| word.starts_with("--")) {
                let why = flag.parse::<ExtraOption>().expect_err(flag);
                assert!(why.contains("`leaderboard cluster`"), "{why}");
            }
        }
    }

    #[test]
    fn list_of_peers_is_taken_only_for_single_node() {
        let plan =
            parse_plan(&["--nodes=1", "--node-option=--peers=1=a:1,2=b:1"]).expect("it can run");
        let words = plan.process_arguments(Member::Node(1));
        let lists = words.iter().filter(|word| word.to_string_lossy().starts_with("--peers"));
        assert_eq!(Vec::from_iter(lists), ["--peers=1=a:1,2=b:1"]);
        for options in [
            ["--nodes=3", "--node-option=--peers=1=a:1"],
            ["--nodes=1", "--balancer-option=--peers=1=a:1"],
        ] {
            assert!(parse_plan(&options).is_err_and(|why| why.contains("decides --peers")));
        }
    }

    #[test]
    fn tls_flag_creates_and_passes_node_certificates() {
        let plain = parse_plan(&[]).expect("it can run");
        assert!(
            !plain.process_arguments(Member::Node(1)).iter().any(|argument| argument == "--tls-ca")
        );
        assert_eq!(plain.make_certificates(), Ok(()));
        assert!(!plain.certs_dir().exists());
        let dir = tempfile::tempdir().expect("a directory");
        let plan = parse_plan_in(dir.path(), &["--tls"]).expect("it can run");
        for _start in 1..=2 {
            assert_eq!(plan.make_certificates(), Ok(()));
            for option in ["--tls-ca", "--tls-cert", "--tls-key"] {
                let file = flag_value(&plan, Member::Node(3), option);
                assert!(Path::new(&file).exists(), "{file}");
            }
        }
    }

    #[test]
    fn balancer_on_node_port_is_rejected() {
        let error = parse_plan(&["--listen", "127.0.0.1:8083"]).expect_err("a clash");
        assert!(error.contains("node 3") && error.contains("--base-port"), "{error}");
    }

    #[test]
    fn example_data_dir_is_under_target() {
        let exe = Path::new("/repo/target/release/examples/cluster");
        assert_eq!(data_dir_of_example(exe), Some("/repo/target/cluster-data".into()));
        assert_eq!(data_dir_of_example(Path::new("/usr/bin/cluster")), None);
    }

    #[test]
    fn data_dir_of_different_cluster_size_is_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let plan = |nodes| parse_plan_in(dir.path(), &["--nodes", nodes]).expect("it can run");
        for _start in 1..=2 {
            plan("3").lock_data_dir().expect("it can run");
        }
        let error = plan("5").lock_data_dir().expect_err("another size");
        assert!(error.contains("--nodes 3"), "{error}");
    }

    #[test]
    fn empty_nodes_file_gets_size_from_node_directories() {
        let dir = tempfile::tempdir().expect("a directory");
        let plan = |nodes| parse_plan_in(dir.path(), &["--nodes", nodes]).expect("it can run");
        let file = dir.path().join(NODES_FILE);
        std::fs::write(&file, "").unwrap();
        plan("5").lock_data_dir().expect("no node has run");
        std::fs::write(&file, "").unwrap();
        (1..=3).for_each(|id| std::fs::create_dir(plan("3").node_dir(id)).unwrap());
        for other in ["1", "5"] {
            let error = plan(other).lock_data_dir().expect_err("another size");
            assert!(error.contains("--nodes 3"), "{error}");
        }
        plan("3").lock_data_dir().expect("it can run");
        assert_eq!(std::fs::read_to_string(file).unwrap(), "3\n");
    }

    #[test]
    fn locked_data_dir_error_shows_running_cluster_url() {
        let dir = tempfile::tempdir().expect("a directory");
        let plan = |port| parse_plan_in(dir.path(), &["--base-port", port]).expect("it can run");
        let first = plan("9500").lock_data_dir().expect("nobody is there");
        for base_port in ["9500", "9600"] {
            let error = plan(base_port).validate_and_lock_data_dir().expect_err("it is in use");
            assert!(error.contains("http://127.0.0.1:9500/"), "{error}");
        }
        drop(first);
        plan("9600").lock_data_dir().expect("the first one has ended");
    }

    #[test]
    fn port_in_use_error_names_process_and_flag() {
        let taken = TcpListener::bind(loopback(0)).expect("a port");
        let address = taken.local_addr().expect("an address").to_string();
        let error = parse_plan(&["--listen", &address]).and_then(|plan| plan.check_ports());
        let error = error.expect_err("the port is taken");
        assert!(error.contains("the balancer") && error.contains("--listen"), "{error}");
    }
}
