//! `leaderboard cluster`, which answers each command with a line of JSON.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::Deserialize;

use crate::Failure;
use crate::process::{Process, log_path};

/// The names of the processes in commands.
pub const NODES: [&str; 3] = ["1", "2", "3"];
pub const BALANCER: &str = "b";

/// Below the ports that the kernel chooses.
const BASE_PORTS: Range<u16> = 21_000..30_000;
const RAFT_BELOW_HTTP: u16 = 1000;

#[derive(Deserialize)]
struct Status {
    nodes: Vec<Member>,
    balancer: Member,
    refused: Option<String>,
}

#[derive(Deserialize)]
struct Member {
    http: SocketAddr,
    pid: Option<u32>,
}

/// Dropping it kills the cluster, and waits for its end.
pub struct Launcher {
    child: Child,
    answers: BufReader<ChildStdout>,
    log: PathBuf,
    /// The nodes, and then the balancer.
    pub addresses: Vec<SocketAddr>,
    /// In the same order.
    pub processes: Vec<Process>,
}

impl Launcher {
    /// `command` is the program, with any wrapper.
    pub fn start(mut command: Command, dir: &Path, options: &[String]) -> Result<Self, Failure> {
        let log = log_path("launcher", dir);
        command.args(["cluster", "--output=json", "--direct", "--no-backup"]).args(options);
        command.arg(format!("--base-port={}", free_base_port()?)).arg("--data-dir").arg(dir);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(&log)?);
        let child = command.spawn();
        let mut child =
            child.map_err(|error| format!("{}: {error}", command.get_program().display()))?;
        let answers = BufReader::new(child.stdout.take().expect("it is piped"));
        let (addresses, processes) = Default::default();
        let mut launcher = Self { child, answers, log, addresses, processes };
        let Status { nodes, balancer, .. } = launcher.read_status()?;
        let names = NODES.map(|id| format!("node-{id}")).into_iter().chain(["balancer".into()]);
        for (name, member) in names.zip(nodes.into_iter().chain([balancer])) {
            let id = member.pid.ok_or_else(|| format!("{name} does not run"))?;
            launcher.addresses.push(member.http);
            launcher.processes.push(Process::new(&name, id, dir));
        }
        Ok(launcher)
    }

    /// Gives the same command for all these processes at once.
    pub fn order(&mut self, verb: &str, members: &[&str]) -> Result<(), Failure> {
        let lines: String = members.iter().map(|member| format!("{verb} {member}\n")).collect();
        self.child.stdin.as_ref().expect("it is piped").write_all(lines.as_bytes())?;
        let mut refusal = None;
        for _ in members {
            let Status { nodes, balancer, refused } = self.read_status()?;
            let members = nodes.into_iter().chain([balancer]);
            for (process, member) in self.processes.iter_mut().zip(members) {
                process.id = member.pid.unwrap_or(process.id);
            }
            refusal = refusal.or(refused);
        }
        // A process that has ended by itself needs no kill.
        refusal.filter(|_| verb != "kill").map_or(Ok(()), |why| Err(why.into()))
    }

    fn read_status(&mut self) -> Result<Status, Failure> {
        let mut line = String::new();
        if self.answers.read_line(&mut line)? == 0 {
            return Err(format!("the cluster has ended: {}", fs::read_to_string(&self.log)?).into());
        }
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        // An orderly stop would wait for requests and snapshots.
        let _ = self.order("kill", &[&NODES[..], &[BALANCER]].concat());
        // This closes its input, which ends it.
        let _ = self.child.wait();
    }
}

fn free_base_port() -> Result<u16, Failure> {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let ports = |base| (base..).take(1 + NODES.len()).flat_map(|it| [it, it - RAFT_BELOW_HTTP]);
    let mut bases = (0..100).map(|_| fastrand::u16(BASE_PORTS));
    Ok(bases.find(|&base| ports(base).all(is_free)).ok_or("no ports are free")?)
}
