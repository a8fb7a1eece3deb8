//! The output on the terminal: one table, then a line for each event.

use std::fmt::{self, Display};
use std::io::{self, IsTerminal, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use leaderboard_app_http::protection::LocalKeyFile;

use super::load::LoadStats;
use super::plan::{LaunchPlan, Member, display_path, web_ui_url};
use crate::client::view::ClusterView;
use crate::output::Output;

/// The status of a node at one moment.
#[derive(Debug)]
pub(crate) struct NodeRow {
    pub(crate) id: u16,
    pub(crate) pid: Option<u32>,
    pub(crate) up_for: Option<Duration>,
    pub(crate) http: SocketAddr,
    pub(crate) raft: SocketAddr,
    pub(crate) data: String,
    pub(crate) view: Option<ClusterView>,
    pub(crate) is_paused: bool,
    pub(crate) is_cut: bool,
}

/// Standard output, with colours if it is a terminal that wants them. Beside JSON, standard error.
#[derive(Debug)]
pub(crate) struct Screen {
    output: Output,
    colours: bool,
    started: Instant,
}

/// The style of a text.
#[derive(Clone, Copy, Debug)]
enum Style {
    Plain,
    Bold,
    Dim,
    Good,
    Bad,
    Busy,
}

impl Style {
    fn ansi_code(self) -> &'static str {
        match self {
            Self::Plain => "0",
            Self::Bold => "1",
            Self::Dim => "2",
            Self::Good => "32",
            Self::Bad => "31",
            Self::Busy => "33",
        }
    }
}

/// A text with a style.
struct Styled<'a, T> {
    text: T,
    look: Style,
    screen: &'a Screen,
}

impl<T: Display> Display for Styled<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.screen.colours {
            write!(f, "\x1b[{}m{}\x1b[0m", self.look.ansi_code(), self.text)
        } else {
            self.text.fmt(f)
        }
    }
}

impl Screen {
    /// Colours only on a terminal, and not if `NO_COLOR` is set.
    pub(crate) fn new(output: Output) -> Self {
        let wanted = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let able = std::env::var_os("TERM").is_some_and(|term| term != "dumb");
        let colours = wanted && able && output == Output::Text && io::stdout().is_terminal();
        Self { output, colours, started: Instant::now() }
    }

    fn styled<T>(&self, look: Style, text: T) -> Styled<'_, T> {
        Styled { text, look, screen: self }
    }

    /// Prints a line. If the output is closed, the cluster runs on.
    fn print_line(&self, text: impl Display) {
        let _ = match self.output {
            Output::Text => writeln!(io::stdout(), "{text}"),
            Output::Json => writeln!(io::stderr(), "{text}"),
        };
    }

    /// Prints an event with its time.
    fn print_event(&self, look: Style, mark: &str, text: impl Display) {
        let since = self.started.elapsed().as_secs_f64();
        let time = self.styled(Style::Dim, format!("{since:>8.1} s"));
        self.print_line(format_args!("{time}  {}  {text}", self.styled(look, mark)));
    }

    pub(crate) fn print_banner(
        &self,
        rows: &[NodeRow],
        plan: &LaunchPlan,
        balancer: Option<u32>,
        backup: Option<(u32, String)>,
    ) {
        let (listen, data_dir) = (plan.balancer_address(), display_path(plan.data_dir()));
        let title = ["node", "pid", "HTTP", "Raft", "data"].map(str::to_owned);
        let mut table = vec![title.to_vec()];
        for row in rows {
            let (http, raft) = (row.http.to_string(), row.raft.to_string());
            table.push(vec![row.id.to_string(), format_pid(row.pid), http, raft, row.data.clone()]);
        }
        let (none, logs) = ("–".to_owned(), format!("logs in {data_dir}"));
        table.push(vec!["balancer".into(), format_pid(balancer), listen.to_string(), none, logs]);
        table.extend(
            backup.map(|(pid, dir)| {
                vec!["backup".into(), pid.to_string(), "–".into(), "–".into(), dir]
            }),
        );
        self.print_line("");
        self.print_table(&table);
        self.print_links(plan);
        self.print_help();
        self.print_line("");
    }

    fn print_links(&self, plan: &LaunchPlan) {
        let url = web_ui_url(plan.balancer_address());
        self.print_line(format_args!("\n  Page  {}", self.styled(Style::Bold, &url)));
        let file = plan.uses_local_key().then(LocalKeyFile::of_user);
        let fragment = file.as_ref().and_then(LocalKeyFile::fragment_for_terminal);
        for (page, purpose) in
            [("cluster", "shows the nodes at work"), ("support", "moderates players")]
        {
            let link = format!("{url}{page}{}", fragment.as_deref().unwrap_or_default());
            self.print_line(format_args!("        {} {purpose}", self.styled(Style::Bold, link)));
        }
        if let (Some(file), None) = (file, fragment) {
            let note = match file.read_or_create() {
                Ok(_) => "`leaderboard key show` prints the key that they ask for".to_owned(),
                Err(why) => file.explain(why),
            };
            self.print_line(format_args!("        {note}"));
        }
    }

    pub(crate) fn print_help(&self) {
        let keys = [
            &[("k 2", "kill node 2"), ("p 2", "pause it"), ("c 2", "cut it off")][..],
            &[("r 2", "restart it"), ("l", "write scores, and count them")][..],
            &[("s", "status"), ("h", "help"), ("q", "quit")][..],
        ];
        let separator = self.styled(Style::Dim, " · ").to_string();
        for (at, keys) in keys.iter().enumerate() {
            let keys: Vec<String> = keys
                .iter()
                .map(|(key, what)| format!("{} {what}", self.styled(Style::Bold, key)))
                .collect();
            let title = if at == 0 { "Keys" } else { "" };
            self.print_line(format_args!("  {title:4}  {}", keys.join(&separator)));
        }
        let note = "each with Enter; p, c and l again undo it; b is the balancer";
        self.print_line(format_args!("        {}", self.styled(Style::Dim, note)));
    }

    pub(crate) fn print_status(&self, rows: &[NodeRow]) {
        let title = ["node", "pid", "up", "role", "term", "leader", "commit", "applied"];
        let mut table = vec![title.map(str::to_owned).to_vec()];
        for row in rows {
            let mut cells =
                vec![row.id.to_string(), format_pid(row.pid), format_uptime(row.up_for)];
            match (&row.view, row.pid) {
                (Some(view), _) => cells.extend([
                    view.role.to_ascii_lowercase(),
                    view.term.to_string(),
                    view.leader.map_or_else(|| "–".to_owned(), |leader| leader.to_string()),
                    view.commit_index.to_string(),
                    view.applied_index.to_string(),
                ]),
                (None, Some(_)) if row.is_paused => cells.push("paused".to_owned()),
                (None, Some(_)) => cells.push("silent".to_owned()),
                (None, None) => cells.push("down".to_owned()),
            }
            if row.is_cut {
                cells.push("cut off".to_owned());
            }
            table.push(cells);
        }
        self.print_line("");
        self.print_table(&table);
        self.print_line("");
    }

    /// Prints rows in columns; the first is the title.
    fn print_table(&self, rows: &[Vec<String>]) {
        let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
        };
        let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
        for (index, row) in rows.iter().enumerate() {
            let cells: Vec<String> = row
                .iter()
                .zip(&widths)
                .map(|(cell, width)| format!("{cell:<width$}", width = *width))
                .collect();
            let look = if index == 0 { Style::Dim } else { Style::Plain };
            self.print_line(format_args!("  {}", self.styled(look, cells.join("   ").trim_end())));
        }
    }

    pub(crate) fn print_elected(&self, node: u16, term: u64, gap: Option<Duration>) {
        let gap =
            gap.map(|gap| format!(", {} after the last leader was lost", format_seconds(gap)));
        let text = format!("node {node} leads in term {term}{}", gap.unwrap_or_default());
        self.print_event(Style::Good, "★", text);
    }

    pub(crate) fn print_caught_up(&self, node: u16, applied: u64, took: Duration) {
        let text =
            format!("node {node} has recovered: entry {applied} applied, {}", format_seconds(took));
        self.print_event(Style::Good, "✓", format_args!("{text} after its start"));
    }

    pub(crate) fn print_restarted(&self, member: Member, pid: u32) {
        self.print_event(Style::Busy, "↻", format_args!("{member} restarted as pid {pid}"));
    }

    /// Prints that a process has refused to run. Its own message follows and says what to do.
    pub(crate) fn print_refused_start(&self, words: &str) {
        self.print_event(Style::Bad, "✗", words);
    }

    /// Prints that a process has ended, and how to restart it if it does not restart on its own.
    pub(crate) fn print_exited(&self, words: &str, key: Option<&str>) {
        match key {
            Some(key) => self.print_with_undo_hint(words, "restart it", &format!("r {key}")),
            None => self.print_event(Style::Busy, "■", words),
        }
    }

    /// Prints that a node was killed, paused or cut off, whether it was the leader, and how to undo
    /// it.
    pub(crate) fn print_fault(&self, words: &str, led: bool, key: &str) {
        let leader = if led { "; it was the leader" } else { "" };
        self.print_with_undo_hint(&format!("{words}{leader}"), "undo it", key);
    }

    fn print_with_undo_hint(&self, words: &str, advice: &str, key: &str) {
        let key = self.styled(Style::Bold, key);
        self.print_event(Style::Bad, "✗", format_args!("{words} – {advice}: {key} + Enter"));
    }

    pub(crate) fn print_healed(&self, words: &str) {
        self.print_event(Style::Busy, "↻", words);
    }

    /// Prints the counts of the load generator.
    pub(crate) fn print_load_stats(&self, score: &LoadStats) {
        let LoadStats { acknowledged, lost, doubled, longest_gap_ms, .. } = *score;
        if score.is_on && acknowledged == 0 {
            return self.print_event(
                Style::Busy,
                "✎",
                "scores are written; s tells what became of them",
            );
        }
        let look = if lost + doubled == 0 { Style::Good } else { Style::Bad };
        let words = format!("{acknowledged} scores acknowledged, {lost} lost, {doubled} doubled");
        self.print_event(look, "✎", format_args!("{words}; longest gap {longest_gap_ms} ms"));
    }

    /// Prints that a node runs but finds no leader.
    pub(crate) fn print_leaderless(&self, node: u16) {
        let text = format!("node {node} runs, but finds no leader: the others may refuse it");
        self.print_event(Style::Bad, "✗", text);
    }

    /// Prints the reason from the log of a process, if there is one.
    pub(crate) fn print_log_excerpt(&self, last_line: Option<&str>, log: &str) {
        let line = last_line.unwrap_or("its log does not say why");
        self.print_line(format_args!("               {line}"));
        self.print_line(format_args!(
            "               {}",
            self.styled(Style::Dim, format!("more in {log}"))
        ));
    }

    pub(crate) fn print_hint(&self, text: &str) {
        self.print_event(Style::Dim, "·", text);
    }

    pub(crate) fn print_stopping(&self) {
        // A terminal has just echoed ^C without a line break.
        self.print_line("");
        self.print_event(Style::Busy, "■", "stopping");
    }

    pub(crate) fn print_stopped(&self, data_dir: &str) {
        self.print_event(
            Style::Good,
            "✓",
            format_args!("all stopped; the data stays in {data_dir}"),
        );
    }
}

fn format_pid(pid: Option<u32>) -> String {
    pid.map_or_else(|| "–".to_owned(), |pid| pid.to_string())
}

fn format_uptime(up_for: Option<Duration>) -> String {
    up_for.map_or_else(|| "–".to_owned(), |up_for| format!("{} s", up_for.as_secs()))
}

fn format_seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}
