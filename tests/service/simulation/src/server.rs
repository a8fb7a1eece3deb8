//! A machine that runs a node or a balancer, under a supervisor like the systemd units of the manual.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leaderboard_app::cli::{Embedded, run_embedded};
use raft_testkit::{Machine, Task, World};
use tokio::sync::oneshot;

/// `RestartSec` of the units.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The exit codes after which the units do not restart.
const BAD_USAGE: u8 = 2;
const REFUSED_FOR_SAFETY: u8 = 3;
const DISK_FAILURE: u8 = 4;

pub(crate) const HTTP_PORT: u16 = 8081;
pub(crate) const RAFT_PORT: u16 = 7081;

struct Process {
    ended: Task<Embedded>,
    terminate: Option<oneshot::Sender<()>>,
}

pub(crate) struct Server {
    pub(crate) machine: Machine,
    /// The number of the node; 0 for a balancer.
    pub(crate) id: u64,
    /// The name or the address by which others know it.
    pub(crate) host: String,
    /// Its address, unless it has borrowed another one.
    pub(crate) home: Cell<IpAddr>,
    pub(crate) command_line: RefCell<String>,
    /// Whether the supervisor starts it.
    pub(crate) is_enabled: Cell<bool>,
    /// How many faults keep it down.
    pub(crate) holds: Cell<u32>,
    /// The operator believes that it is gone.
    pub(crate) is_retired: Cell<bool>,
    /// Its directory is the one with which it became a member, and undamaged.
    pub(crate) is_sound: Cell<bool>,
    /// Its directory is not that one at all.
    pub(crate) is_lost: Cell<bool>,
    /// It belongs to another cluster than the one that is in use.
    pub(crate) is_foreign: Cell<bool>,
    /// It has lost its directory, and starts with a new one.
    pub(crate) is_empty: Cell<bool>,
    /// A process may still run on a directory that was deleted.
    pub(crate) is_deleted: Cell<bool>,
    /// The state may outgrow its memory.
    pub(crate) is_small: Cell<bool>,
    /// The longest sync of its disk without a fault.
    pub(crate) sync_time: Duration,
    /// How many faults its disk has.
    pub(crate) disk_faults: Cell<u32>,
    /// Its disk has had one since the process started.
    pub(crate) has_disk_trouble: Cell<bool>,
    /// How many faults have given its name or address to another.
    pub(crate) impostors: Cell<u32>,
    /// The `--try-timeout` with which a balancer runs, if it has that flag.
    pub(crate) try_timeout: Cell<Option<Duration>>,
    /// Whether a balancer runs with `--writes round-robin`.
    pub(crate) is_round_robin: Cell<bool>,
    process: RefCell<Option<Process>>,
    not_before: Cell<Duration>,
}

impl Server {
    pub(crate) fn new(machine: Machine, id: u64, host: String, sync_time: Duration) -> Rc<Self> {
        machine.set_sync_time(Some(sync_time));
        Rc::new(Self {
            home: Cell::new(machine.ip()),
            machine,
            id,
            host,
            command_line: RefCell::default(),
            is_enabled: Cell::new(false),
            holds: Cell::new(0),
            is_retired: Cell::new(false),
            is_sound: Cell::new(true),
            is_lost: Cell::new(false),
            is_foreign: Cell::new(false),
            is_empty: Cell::new(false),
            is_deleted: Cell::new(false),
            is_small: Cell::new(false),
            sync_time,
            disk_faults: Cell::new(0),
            has_disk_trouble: Cell::new(false),
            impostors: Cell::new(0),
            try_timeout: Cell::default(),
            is_round_robin: Cell::default(),
            process: RefCell::default(),
            not_before: Cell::default(),
        })
    }

    pub(crate) fn http_address(&self) -> String {
        format!("{}:{HTTP_PORT}", self.host)
    }

    /// By address: a name may still be in a cache when it has passed to another.
    pub(crate) fn http_ip_address(&self) -> String {
        format!("{}:{HTTP_PORT}", self.home.get())
    }

    pub(crate) fn raft_address(&self) -> String {
        format!("{}:{RAFT_PORT}", self.host)
    }

    /// Changes the value of an option that the command line has.
    pub(crate) fn set_option(&self, name: &str, value: &str) {
        self.command_line.replace_with(|line| {
            let mut words: Vec<_> = line.split(' ').collect();
            let at = words.iter().position(|it| *it == name).expect("the option is there");
            words[at + 1] = value;
            words.join(" ")
        });
    }

    pub(crate) fn end_slowness(&self) {
        self.machine.end_slowness();
        self.machine.set_sync_time(Some(self.sync_time));
    }

    pub(crate) fn has_process(&self) -> bool {
        self.process.borrow().is_some()
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.process.borrow().as_ref().is_some_and(|it| it.terminate.is_none())
    }

    /// Notes that its present directory is that of a member, or is going to be.
    pub(crate) fn mark_sound(&self) {
        self.is_sound.set(true);
        for flag in [&self.is_lost, &self.is_empty, &self.is_foreign, &self.is_deleted] {
            flag.set(false);
        }
    }

    /// Sends `SIGTERM`.
    pub(crate) fn terminate(&self) {
        let terminate = self.process.borrow_mut().as_mut().and_then(|it| it.terminate.take());
        drop(terminate);
    }

    /// Turns the machine off for good, as the operator believes.
    pub(crate) fn retire(&self) {
        self.is_retired.set(true);
        self.is_enabled.set(false);
        self.machine.power_off();
    }

    /// Notes the end of the process, and starts one if that is due. `others` may have its address,
    /// and `split` makes the arguments of a command line.
    ///
    /// # Errors
    /// If the process has ended without a reason.
    pub(crate) fn supervise(
        &self,
        world: &World,
        others: &[Rc<Self>],
        split: impl FnOnce(&str) -> Vec<String>,
    ) -> Result<(), String> {
        self.reap(world)?;
        let is_due = self.holds.get() == 0 && world.now() >= self.not_before.get();
        if self.is_enabled.get() && is_due && !self.has_process() && self.claim_address(others) {
            self.start(split(&self.command_line.borrow()));
        }
        Ok(())
    }

    /// Notes the end of the process, if it has ended.
    ///
    /// # Errors
    /// If it has ended without a reason.
    pub(crate) fn reap(&self, world: &World) -> Result<(), String> {
        let ended =
            self.process.borrow_mut().as_mut().and_then(|it| (&mut it.ended).now_or_never());
        if let Some(ended) = ended {
            let was_terminated = self.is_terminating();
            self.process.take();
            if let Some(ended) = ended {
                self.machine.kill();
                self.on_exit(world, &ended, was_terminated)?;
            }
        }
        Ok(())
    }

    fn on_exit(&self, world: &World, ended: &Embedded, was_terminated: bool) -> Result<(), String> {
        let (code, output) = (ended.exit_code, ended.output.trim_end());
        tracing::info!("{self} exits with {code}: {output}");
        if code != 0 {
            self.not_before.set(world.now() + RESTART_DELAY);
        }
        if matches!(code, BAD_USAGE | REFUSED_FOR_SAFETY) {
            self.is_enabled.set(false);
        }
        let is_excused = match code {
            0 => was_terminated,
            DISK_FAILURE if self.has_disk_trouble.get() => true,
            REFUSED_FOR_SAFETY if self.is_small.get() && output.contains("--memory-max") => true,
            REFUSED_FOR_SAFETY | DISK_FAILURE => !self.is_sound.get() || self.is_retired.get(),
            _ => false,
        };
        is_excused.ok_or_else(|| format!("{self} exits with {code}: {output}"))
    }

    /// Turns off a retired machine that has the address. Returns whether the address is free.
    pub(crate) fn claim_address(&self, others: &[Rc<Self>]) -> bool {
        let has_it = |other: &&Rc<Self>| {
            other.machine != self.machine
                && other.machine.is_on()
                && other.machine.ip() == self.machine.ip()
        };
        // Clients that ask a node directly cannot tell when another cluster answers.
        let owns_it =
            |other: &Rc<Self>| !other.is_retired.get() && other.home.get() == self.home.get();
        if self.is_retired.get() && self.is_foreign.get() && others.iter().any(owns_it) {
            return false;
        }
        match others.iter().find(has_it) {
            Some(other) if other.is_retired.get() && !self.is_retired.get() => {
                other.retire();
                true
            }
            other => other.is_none(),
        }
    }

    fn start(&self, args: Vec<String>) {
        let line = self.command_line.borrow();
        tracing::info!("{self} starts at {}: {line}", self.machine.ip());
        self.has_disk_trouble.set(self.disk_faults.get() > 0);
        let try_timeout = args.iter().skip_while(|it| *it != "--try-timeout").nth(1);
        let seconds = try_timeout.and_then(|it| it.strip_suffix('s')?.parse().ok());
        self.try_timeout.set(seconds.map(Duration::from_secs));
        self.is_round_robin.set(line.contains("round-robin"));
        let (terminate, terminated) = oneshot::channel();
        let ended = self.machine.spawn(run_embedded(args, terminated.map(drop)));
        self.process.replace(Some(Process { ended, terminate: Some(terminate) }));
    }
}

impl PartialEq for Server {
    fn eq(&self, other: &Self) -> bool {
        self.machine == other.machine
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.machine.name())
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
