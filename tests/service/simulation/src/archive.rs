//! A continuous backup on a machine with faults of its own, and an operator who undoes mistakes
//! with it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future::select;
use leaderboard_app::cli::run_embedded;
use leaderboard_app::leaderboard::Leaderboard;
use leaderboard_app_state::backup::Head;
use raft_testkit::Machine;
use raft_wal::sim::Fault;
use serde_json::Value;

use crate::cluster::{Cluster, endpoints};
use crate::credentials::BACKUP_KEY;
use crate::kinds::Kind;
use crate::oracles::LIVENESS_BOUND;
use crate::site::{RunContext, Violation};

pub(crate) struct Archive<'a> {
    site: &'a RunContext,
    cluster: &'a Cluster,
    machine: Machine,
    keep: &'static str,
    undo: RefCell<Undo>,
}

/// The invariants of the board `undo`, on which each player scores once.
#[derive(Default)]
struct Undo {
    has_board: bool,
    /// The players with an acknowledged score, and whether they are hidden. Those of whom that is
    /// not known are left out.
    acknowledged: BTreeMap<String, bool>,
    /// A deletion may have counted that no restore is known to have undone.
    may_be_deleted: bool,
    /// A restore has warned of a gap, or was interrupted before it could.
    may_lack_scores: bool,
    is_import_undone: bool,
}

impl<'a> Archive<'a> {
    pub(crate) fn new(site: &'a RunContext, cluster: &'a Cluster) -> Self {
        let machine = site.world.machine(&format!("vault-{}", cluster.name));
        let keep = if site.one_in(3) { "10s" } else { "1d" };
        Self { site, cluster, machine, keep, undo: RefCell::default() }
    }

    /// With several endpoints, a command learns an index for its idempotency key before it writes.
    fn balancers(&self) -> String {
        format!("{0},{0}", endpoints(&self.cluster.balancers.borrow()))
    }

    /// Runs the backup as a supervisor does.
    fn start(&self, endpoints: &str) {
        let line = format!(
            "backup follow /archive --keep {} --base-interval 8s --api-key {BACKUP_KEY} --endpoints {endpoints}",
            self.keep
        );
        let arguments = self.site.arguments(&line);
        drop(self.machine.spawn(async move {
            loop {
                let ended = run_embedded(arguments.clone(), std::future::pending()).await;
                tracing::info!("the backup ends with {}: {}", ended.exit_code, ended.output);
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }));
    }

    /// Under faults, few runs would get as far as a base and a board to undo a mistake on.
    pub(crate) async fn prepare(&self) {
        self.start(&self.balancers());
        self.site.world.sleep(Duration::from_secs(1)).await;
        let line = "boards create undo --operator sum --season one";
        let created = self.try_command(&self.site.office, line).await;
        self.undo.borrow_mut().has_board = created.is_some();
    }

    pub(crate) async fn run_with_faults(&self, until: Duration) -> Result<(), Violation> {
        let (site, disk) = (self.site, self.machine.disk());
        self.make_and_undo_mistake().await;
        while site.world.now() < until {
            match site.random_in(0..=3) {
                0 => disk.inject(Fault::Full, site.random_in(0..=20)),
                1 => disk.inject(Fault::Error, site.random_in(0..=20)),
                2 => self.machine.power_off_after(site.random_in(1..=20) as u32),
                _ => {}
            }
            site.sleep_random(1000..=4000).await;
            disk.clear_faults();
            site.sleep_random(1000..=8000).await;
            self.machine.power_off();
            let has_cluster = self.check_random_state().await?.is_some();
            site.sleep_random(100..=8000).await;
            // A node of another cluster may answer at the address of a member.
            self.start(&if has_cluster {
                endpoints(&self.cluster.servers())
            } else {
                self.balancers()
            });
        }
        Ok(())
    }

    /// The output of a command that succeeds in time.
    async fn try_command(&self, machine: &Machine, line: &str) -> Option<String> {
        let line = format!("{line} --endpoints {}", self.balancers());
        let ended = self.site.run_command_for(machine, &line, Duration::from_secs(15)).await?;
        (ended.exit_code == 0).then_some(ended.output)
    }

    async fn make_and_undo_mistake(&self) {
        let office = &self.site.office;
        if !self.undo.borrow().has_board {
            return;
        }
        let play = async {
            for player in (0..).map(|number| format!("{}{number}", self.cluster.name)) {
                if self.try_command(office, &format!("submit undo {player} 1")).await.is_some() {
                    self.undo.borrow_mut().acknowledged.insert(player, false);
                }
                self.toggle_hiding().await;
                self.site.sleep_random(20..=320).await;
            }
        };
        let operate = async {
            self.site.sleep_random(500..=2000).await;
            if self.site.one_in(3) { self.undo_deletion().await } else { self.undo_import().await }
        };
        select(Box::pin(play), Box::pin(operate)).await;
    }

    /// Hides a player or a score, or shows it again.
    async fn toggle_hiding(&self) -> Option<()> {
        // The same few, so that some return. The others show a lost score.
        let player = format!("{}{}", self.cluster.name, self.site.random_in(0..=3));
        let scope = if player.ends_with(['0', '2']) { "" } else { "/boards/undo" };
        let path = format!("/v1{scope}/hidden/{player}");
        let endpoint = self.site.pick(&self.cluster.balancers.borrow())?.http_ip_address();
        let was_hidden = self.undo.borrow_mut().acknowledged.remove(&player)?;
        let (method, body) =
            if was_hidden { ("DELETE", "") } else { ("PUT", r#"{"reason":"odd"}"#) };
        let history = self.cluster.history.clone();
        let request =
            async move { history.try_request(method, &endpoint, &path, body.to_owned()).await };
        if self.site.office.spawn(request).await? {
            self.undo.borrow_mut().acknowledged.insert(player, !was_hidden);
        }
        Some(())
    }

    async fn undo_deletion(&self) -> Option<()> {
        self.undo.borrow_mut().may_be_deleted = true;
        self.try_command(&self.site.office, "boards delete undo").await?;
        self.site.sleep_random(100..=3200).await;
        let output = self.try_command(&self.machine, "backup restore-board /archive undo").await;
        let mut undo = self.undo.borrow_mut();
        undo.may_lack_scores = output.as_ref().is_none_or(|it| it.contains("is missing"));
        undo.may_be_deleted = output.is_none();
        output.map(|_| self.site.count_event(Kind::UndoDeletion))
    }

    async fn undo_import(&self) -> Option<()> {
        let file = format!("wrong-{}.csv", self.cluster.name);
        fs::write(self.site.files.path().join(&file), "player,score\nwrong,1\n").ok()?;
        self.try_command(&self.site.office, &format!("import undo $FILES/{file} --all-time-only"))
            .await?;
        self.site.sleep_random(800..=3200).await;
        let history = self
            .site
            .run_command(&self.machine, "backup history /archive --board undo -o json")
            .await;
        let lines: Vec<Value> = serde_json::from_str(&history.output).ok()?;
        let index =
            &lines.iter().find(|it| it["change"] == "imported 1 score for all time only")?["index"];
        self.try_command(
            &self.machine,
            &format!("backup restore-board /archive undo --undo {index} --replace"),
        )
        .await?;
        self.undo.borrow_mut().is_import_undone = true;
        self.site.count_event(Kind::UndoImport);
        Some(())
    }

    /// The indexes that the archive claims to have.
    async fn ranges(&self) -> Vec<RangeInclusive<u64>> {
        let line = format!("backup save $FILES/never --archive /archive --at {}", u64::MAX);
        let refusal = self.site.run_command(&self.machine, &line).await.output;
        let range = |line: &str| {
            let mut indexes =
                line.strip_prefix("it reaches")?.split([' ', ')']).filter_map(|it| it.parse().ok());
            Some(indexes.next()?..=indexes.next()?)
        };
        refusal.lines().filter_map(range).collect()
    }

    /// Compares a state in the stopped archive with that of the nodes. Returns its last index.
    async fn check_random_state(&self) -> Result<Option<u64>, Violation> {
        let (site, ranges) = (self.site, self.ranges().await);
        let Some(range) = site.pick(&ranges) else { return Ok(None) };
        let index = site.random_in(range);
        let saved = site
            .run_command(
                &self.machine,
                &format!("backup save $FILES/past --archive /archive --at {index}"),
            )
            .await;
        let file = site.files.path().join("past");
        let read = || {
            let bytes = &mut &*fs::read(&file).ok()?;
            fs::remove_file(&file).ok()?;
            Some((Head::read(bytes).ok()?.position, Leaderboard::from_snapshot(bytes).ok()?))
        };
        let (position, state) = read()
            .filter(|it| it.0.index.0 == index)
            .ok_or(format!("archive: no state at {index}: {}", saved.output))?;
        let digests = site.replicas.borrow().digests_at(position);
        if digests.contains(&state.digest()) {
            site.count_event(Kind::ArchiveCheck);
        } else if !digests.is_empty() {
            return Err(format!("archive: its state at {position} is not that of the nodes"));
        }
        Ok(ranges.last().map(|it| *it.end()))
    }

    /// Without faults the backup catches up, and no undo has lost or doubled a score.
    pub(crate) async fn check_after_faults(&self) -> Result<(), Violation> {
        let (site, deadline) = (self.site, self.site.world.now() + LIVENESS_BOUND);
        let leader = site.last_leader(&self.cluster.nodes());
        let goal = leader.and_then(|it| site.replicas.borrow().commit_of(it.machine.name()));
        loop {
            self.machine.kill();
            let last = self.check_random_state().await?;
            self.start(&self.balancers());
            if last >= goal && self.check_undo().await? {
                return Ok(());
            }
            if site.world.now() > deadline {
                return Err(format!(
                    "liveness: the archive has {last:?} of {goal:?} entries, or an export fails"
                ));
            }
            site.world.sleep(Duration::from_secs(3)).await;
        }
    }

    /// False if the cluster does not answer.
    async fn check_undo(&self) -> Result<bool, Violation> {
        let line = format!("export undo --endpoints {}", self.balancers());
        let export = self.site.run_command(&self.site.observer, &line).await;
        let Undo { acknowledged, may_be_deleted, may_lack_scores, is_import_undone, .. } =
            &*self.undo.borrow();
        let is_absent = export.output.contains("There is no board");
        if export.exit_code != 0 && (!is_absent || *may_be_deleted || acknowledged.is_empty()) {
            return Ok(is_absent);
        }
        let scores: BTreeMap<_, _> =
            export.output.lines().skip(1).filter_map(|it| it.split_once(',')).collect();
        for (player, is_hidden) in acknowledged.iter().filter(|_| !may_lack_scores) {
            match (is_hidden, scores.contains_key(player.as_str())) {
                (false, false) => {
                    return Err(format!("undo: the acknowledged score of {player} is lost"));
                }
                (true, true) => return Err(format!("undo: {player} is no longer hidden")),
                (true, false)
                    if *is_import_undone || self.site.has_happened(Kind::UndoDeletion) =>
                {
                    self.site.count_event(Kind::UndoKeepsHiding);
                }
                _ => {}
            }
        }
        match scores.into_iter().find(|it| it.1 != "1" || *is_import_undone && it.0 == "wrong") {
            Some((player, score)) => Err(format!("undo: {player} has {score} which is too much")),
            None => Ok(true),
        }
    }
}
