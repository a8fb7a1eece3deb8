//! Networks of the Linux kernel: each node has its own, and a bridge connects them with links that
//! can be cut, even in one direction. All of it is in namespaces of this process and ends with it.

use std::net::Ipv4Addr;
use std::process::Command;

use service_tests::Result;
use service_tests::cluster::Network;

/// This variable is set for the process that runs in its own namespaces.
const INSIDE: &str = "NETWORKS_INSIDE";

/// A link-layer address that does not exist.
const NOBODY: &str = "02:00:00:00:00:99";

/// The reason why this machine cannot have such networks, if there is one.
pub(crate) fn skip_reason() -> Option<String> {
    if !cfg!(target_os = "linux") {
        return Some("namespaces are Linux's".to_owned());
    }
    // Try all operations of a test once.
    let try_out = "mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns && ip netns add try \
                   && ip link add bridge0 type bridge \
                   && ip link add wire0 type veth peer name eth0 netns try";
    let tried = Command::new("unshare").args(UNSHARE).args(["sh", "-c", try_out]).output();
    match tried {
        Ok(output) if output.status.success() => None,
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.stderr);
            let said = said.lines().next().unwrap_or("it failed").to_owned();
            Some(format!("no network namespaces with bridges here (they need root): {said}"))
        }
        Err(error) => Some(format!("there is no `unshare`: {error}")),
    }
}

const UNSHARE: [&str; 4] = ["--net", "--mount", "--propagation", "private"];

pub(crate) fn is_in_namespace() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// This program in its own namespaces.
pub(crate) fn namespaced_command() -> Result<Command> {
    let mut command = Command::new("unshare");
    command.args(UNSHARE).arg(std::env::current_exe()?).env(INSIDE, "1");
    Ok(command)
}

/// A bridge that connects this process and the nodes.
pub(crate) struct Bridge {
    nodes: usize,
}

/// The address of the bridge and of this process.
pub(crate) const HERE: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);

impl Bridge {
    /// Creates the networks. The namespaces that `ip` names on this machine stay hidden and whole.
    pub(crate) fn new(nodes: usize) -> Result<Self> {
        run_command_line("mkdir -p /run/netns")?;
        run_command_line("mount -t tmpfs tmpfs /run/netns")?;
        run_command_line("ip link set lo up")?;
        run_command_line("ip link add bridge0 type bridge")?;
        run_command_line(&format!("ip addr add {HERE}/24 dev bridge0"))?;
        run_command_line("ip link set bridge0 up")?;
        let wires = Self { nodes };
        for id in 1..=nodes {
            let ip = wires.ip(id);
            run_command_line(&format!("ip netns add n{id}"))?;
            run_command_line(&format!(
                "ip link add wire{id} type veth peer name eth0 netns n{id}"
            ))?;
            run_command_line(&format!("ip link set wire{id} master bridge0 up"))?;
            run_command_line(&format!("ip -n n{id} link set lo up"))?;
            run_command_line(&format!("ip -n n{id} addr add {ip}/24 dev eth0"))?;
            run_command_line(&format!("ip -n n{id} link set eth0 up"))?;
        }
        Ok(wires)
    }

    fn ip(&self, id: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, u8::try_from(id).expect("a few nodes"))
    }

    /// The places of the nodes.
    pub(crate) fn networks(&self) -> Vec<Network> {
        let under = |id| ["ip", "netns", "exec", &format!("n{id}")].map(str::to_owned).to_vec();
        (1..=self.nodes).map(|id| Network { ip: self.ip(id), under: under(id) }).collect()
    }

    /// Drops everything that `from` sends to `to`. Neither of them gets an error, as if a switch
    /// had lost it.
    pub(crate) fn cut(&self, from: usize, to: usize) -> Result<()> {
        let ip = self.ip(to);
        run_command_line(&format!(
            "ip -n n{from} neigh replace {ip} lladdr {NOBODY} dev eth0 nud permanent"
        ))
    }

    pub(crate) fn heal(&self, from: usize, to: usize) -> Result<()> {
        run_command_line(&format!(
            "ip -n n{from} neigh flush to {} dev eth0 nud permanent",
            self.ip(to)
        ))
    }

    /// Cuts a node off from all other nodes and from clients.
    pub(crate) fn unplug(&self, id: usize) -> Result<()> {
        run_command_line(&format!("ip link set wire{id} down"))
    }

    pub(crate) fn plug_in(&self, id: usize) -> Result<()> {
        run_command_line(&format!("ip link set wire{id} up"))
    }
}

pub(super) fn run_command_line(line: &str) -> Result<()> {
    let mut words = line.split(' ');
    let program = words.next().expect("a program");
    let output = Command::new(program).args(words).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("`{line}`: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
}
