//! Runs what a container would run: with its own network, host name, mounts and user, on a read-only
//! root. The files are this machine's, not an image's, and nothing limits memory.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use service_tests::Result;
use service_tests::cluster::Network;
use service_tests::polling::Polling;
use service_tests::program::PROGRAM;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::files::{HOST, Probe, Spec, repository_file};
use crate::networks::netns::{Bridge, run_command_line};

const PATH: &str = "/run/host/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Containers, by their positions in the list that [`Engine::new`] got.
pub(super) struct Engine {
    pub(super) specs: Vec<Spec>,
    networks: Vec<Network>,
    running: Vec<Option<Child>>,
    logs: PathBuf,
}

/// The reason why a machine with network namespaces cannot do the rest, if there is one.
pub(crate) fn skip_reason() -> Option<String> {
    let try_out = "--uts sh -ec"
        .split(' ')
        .chain(["hostname try; setpriv --reuid 10001 --regid 10001 --clear-groups curl --version"]);
    match std::process::Command::new("unshare").args(try_out).env("PATH", PATH).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Some(error.to_string()),
    }
}

/// Installs the program in [`HOST`], and runs `make-secrets` there.
pub(super) async fn prepare_host() -> Result<()> {
    run_command_line("mount -t tmpfs -o mode=755 tmpfs /run")?;
    let program = format!("{HOST}/bin/leaderboard");
    let script = format!(
        "umask 022; mkdir -p {HOST}/bin; touch {program}; mount --bind \"$0\" {program}; cd {HOST}; \"$1\""
    );
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).arg(&*PROGRAM);
    output_of(shell.arg(repository_file("deploy/make-secrets")).env_clear().env("PATH", PATH))
        .await?;
    Ok(())
}

/// Runs an operator's shell commands in [`HOST`]. Returns the output.
pub(super) async fn on_host(script: &str) -> Result<String> {
    let mut shell = Command::new("sh");
    output_of(shell.args(["-ec", script]).current_dir(HOST).env_clear().env("PATH", PATH)).await
}

async fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().await?;
    let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    if output.status.success() {
        return Ok(said.into_owned());
    }
    Err(format!("{}: {said}{errors}", output.status).into())
}

impl Engine {
    /// Creates the networks and the names, and starts nothing.
    pub(super) fn new(specs: Vec<Spec>, logs: &Path) -> Result<Self> {
        let networks = Bridge::new(specs.len())?.networks();
        let mut hosts = String::new();
        for (spec, network) in specs.iter().zip(&networks) {
            // Only the last name is published: a pod's bare host name is not.
            writeln!(hosts, "{} {}", network.ip, spec.names.last().ok_or("no name")?)?;
        }
        fs::write(format!("{HOST}/hosts"), hosts)?;
        run_command_line(&format!("chmod 644 {HOST}/hosts"))?;
        run_command_line(&format!("mount --bind {HOST}/hosts /etc/hosts"))?;
        let running = specs.iter().map(|_| None).collect();
        Ok(Self { specs, networks, running, logs: logs.to_owned() })
    }

    pub(super) fn ip(&self, at: usize) -> Ipv4Addr {
        self.networks[at].ip
    }

    /// A command in the surroundings of a container.
    fn command(&self, at: usize, line: &[impl AsRef<str>]) -> Result<Command> {
        let Spec { names, user, env, volume, working_dir, has_tmp, files, .. } = &self.specs[at];
        let (uid, gid) = user.split_once(':').ok_or("no group")?;
        assert_ne!(uid, "0", "a container runs as root");
        let mut script = format!("umask 022; hostname {}\n", names[0]);
        // No mount point is created on this machine's disk.
        script += "mount -t tmpfs -o mode=755 tmpfs /var/lib; mount -o remount,bind,ro /\n";
        script += "mkdir -p /run/secrets; mount -t tmpfs -o mode=755 tmpfs /run/secrets\n";
        writeln!(script, "mount -t tmpfs -o {} tmpfs /tmp", if *has_tmp { "rw" } else { "ro" })?;
        if let Some((source, target)) = volume {
            let source = source.display();
            writeln!(script, "install -d -o {uid} -g {gid} {source}; mkdir -p {target}")?;
            writeln!(script, "mount --bind {source} {target}")?;
        }
        for (source, target) in files {
            let create = if source.is_dir() { "mkdir -p" } else { "install -D /dev/null" };
            writeln!(
                script,
                "{create} {target}; mount --bind -o ro {} {target}",
                source.display()
            )?;
        }
        writeln!(script, "cd {}", working_dir.as_deref().unwrap_or("/"))?;
        write!(script, "exec setpriv --reuid {uid} --regid {gid} --clear-groups --no-new-privs")?;
        // It must not outlive a test that is killed.
        script += " --pdeathsig KILL \"$@\"";
        let under = &self.networks[at].under;
        let mut command = Command::new(&under[0]);
        command.args(&under[1..]).args(["unshare", "--uts", "--mount", "sh", "-ec", &script, "sh"]);
        command.args(line.iter().map(AsRef::as_ref)).current_dir("/").kill_on_drop(true);
        command.env_clear().env("PATH", PATH).envs(env.iter().cloned());
        Ok(command)
    }

    pub(super) fn start(&mut self, at: usize) -> Result<()> {
        let log = self.logs.join(format!("{}.log", self.specs[at].names[0]));
        let mut command = self.command(at, &self.specs[at].command)?;
        let log = File::options().create(true).append(true).open(log)?;
        self.running[at] = Some(command.stdin(Stdio::null()).stderr(log).spawn()?);
        Ok(())
    }

    /// Stops a container with SIGTERM, and keeps its volume.
    pub(super) async fn stop(&mut self, at: usize) -> Result<()> {
        let mut child = self.running[at].take().ok_or("it does not run")?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        kill_process(pid.ok_or("it has ended")?, Signal::TERM)?;
        let status = child.wait().await?;
        status.success().ok_or_else(|| format!("container {at}: {status}").into())
    }

    /// Kills a container, and starts it on an empty volume.
    pub(super) async fn lose_volume(&mut self, at: usize) -> Result<()> {
        self.running[at].take().ok_or("it does not run")?.kill().await?;
        fs::remove_dir_all(&self.specs[at].volume.as_ref().ok_or("no volume")?.0)?;
        self.start(at)
    }

    /// Like `kubectl exec` with a shell. Returns the output.
    pub(super) async fn exec(&self, at: usize, line: &str) -> Result<String> {
        let output = output_of(&mut self.command(at, &["sh", "-ec", line])?).await;
        output.map_err(|error| format!("`{line}`: {error}").into())
    }

    pub(super) async fn check_ready(&self, at: usize) -> Result<()> {
        self.check(at, &self.specs[at].readiness).await
    }

    async fn check(&self, at: usize, probes: &[Probe]) -> Result<()> {
        let address = |port: &u16| SocketAddr::from((self.ip(at), *port));
        for probe in probes {
            match probe {
                Probe::Tcp(port) => drop(TcpStream::connect(address(port)).await?),
                Probe::Exec(line) => drop(output_of(&mut self.command(at, line)?).await?),
            }
        }
        Ok(())
    }

    pub(super) async fn wait_until_alive(&mut self, at: usize) -> Result<()> {
        self.wait_for(at, &self.specs[at].liveness.clone()).await
    }

    pub(super) async fn wait_until_ready(&mut self, at: usize) -> Result<()> {
        self.wait_until_alive(at).await?;
        self.wait_for(at, &self.specs[at].readiness.clone()).await
    }

    async fn wait_for(&mut self, at: usize, probes: &[Probe]) -> Result<()> {
        let polling = Polling::start();
        while let Err(why) = self.check(at, probes).await {
            if let Some(status) = self.running[at].as_mut().ok_or("it does not run")?.try_wait()? {
                return Err(format!("container {at} has ended: {status}").into());
            }
            polling.sleep_or_fail(format!("container {at}: {why}")).await?;
        }
        Ok(())
    }
}
