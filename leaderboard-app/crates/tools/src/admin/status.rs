//! `leaderboard status`: a line for each node, with its own view of the cluster.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use leaderboard_app_ops::duration::parse_duration;
use leaderboard_app_ops::health::{Cause, Finding, Severity, diagnose};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::survey;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::request_error::RequestError;
use crate::client::view::ClusterView;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, cluster_options, console, print_line, print_progress};

pub(crate) const STATUS_HELP: &str = "\
Without --endpoints, shows all members of the cluster; with it, exactly these nodes.
It looks for problems at all members, also if it is given only one, or a balancer.
MEMBERS counts voters+learners. Two nodes with the same APPLIED index must have the
same digest. -o json also shows each node's queues and latest events.

Examples:
  leaderboard status
  leaderboard status --watch
  leaderboard status --wait 1m && systemctl restart leaderboard-node
  leaderboard status --endpoints 10.0.0.1:8081,10.0.0.2:8081 -o json
  leaderboard status -o json | jq -c '.[] | .endpoint, .cluster.events[]'

Exit codes: 0 there is no problem, at most a note; 1 there is a problem, and the
output shows what to do; 2 bad usage.";

/// Options of `leaderboard status`.
#[derive(Clone, Debug, Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    endpoints: EndpointArgs,
    /// Refresh every second until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Wait until the cluster is healthy and no node lags behind, for at most this long (e.g. 30s, 5m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "watch")]
    wait: Option<Duration>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// The interval of `--watch`.
const INTERVAL: Duration = Duration::from_secs(1);

/// The pause before the nodes are asked again, for `--wait` and for temporary problems.
const PAUSE: Duration = Duration::from_millis(100);

/// How long a temporary problem, such as an election, may last before it is reported.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

const HEAD: [&str; 13] = [
    "ENDPOINT", "ID", "ROLE", "LEADER", "TERM", "MEMBERS", "LAST", "COMMIT", "APPLIED", "SNAPSHOT",
    "DIGEST", "VERSION", "PRIORITY",
];

/// The default of `--leader-priority`.
const DEFAULT_PRIORITY: u8 = 1;

/// How many characters of a digest are shown, which is enough to distinguish two.
const DIGEST_SHOWN: usize = 12;

const NO_NODE: &str = "are balancers that reach no node: start the nodes, or check the network";

/// The answer of one address.
struct EndpointReport {
    endpoint: String,
    said: Result<(ClusterView, Value), EndpointError>,
}

/// Why an address gave no view.
struct EndpointError {
    cause: Cause,
    /// The words after "2 of 3".
    summary: &'static str,
    reason: String,
}

impl From<RequestError> for EndpointError {
    fn from(error: RequestError) -> Self {
        let code = error.refusal_of_service().map(|refusal| refusal.code.as_str());
        let summary = match code {
            None => "do not answer",
            Some("key_required" | "scope_required") => "refuse the key",
            Some("too_many_requests") => "refuse the request at their rate limit: try again later",
            Some("no_node_reachable") => NO_NODE,
            Some("loading") => "still load their data: wait",
            Some(_) => "refuse the request",
        };
        let cause = if code.is_some() { Cause::RequestRefused } else { Cause::NoAnswer };
        Self { cause, summary, reason: error.reason() }
    }
}

/// The result of asking everybody once.
#[derive(Default)]
struct StatusPoll {
    /// The answers of the given addresses.
    lines: Vec<EndpointReport>,
    /// The views of these nodes and of the other members.
    views: Vec<ClusterView>,
    /// Why other members gave no view, by their addresses.
    member_errors: BTreeMap<String, String>,
    /// The findings about the balancers among the given addresses.
    of_balancers: Vec<Finding>,
}

/// Shows the status once, now or after `--wait`, or repeatedly with `--watch`.
pub(crate) async fn run(args: &StatusArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    if let Some(wait) = args.wait {
        return wait_until_healthy(&client, wait, args.output).await;
    }
    if !args.watch {
        let (round, found) = poll_until_stable(&client, &discover_endpoints(&client).await?).await;
        return print_status(&round.lines, &found, args.output, "");
    }
    // A terminal shows only the last status; in a file, they follow each other.
    let before = if console::is_terminal(&io::stdout()) { "\u{1b}[H\u{1b}[2J" } else { "" };
    let mut interrupted = std::pin::pin!(console::ctrl_c());
    let (mut last, mut was_unsettled) = (StatusPoll::default(), false);
    loop {
        let round = async {
            let shown = match discover_endpoints(&client).await {
                Ok(endpoints) => {
                    let round = StatusPoll::fetch(&client, &endpoints).await;
                    let mut found = round.diagnose_since(&last);
                    // A temporary problem counts in the second round in a row.
                    if !std::mem::replace(&mut was_unsettled, has_transient_problem(&found)) {
                        found.retain(|it| it.kind != Severity::Temporary);
                    }
                    last = round;
                    print_status(&last.lines, &found, args.output, before)
                }
                Err(nobody) => Err(nobody),
            };
            if let Err(Failure { message, .. }) = shown {
                print_line(&cluster_options::add_to_advice(&message));
            }
            tokio::time::sleep(INTERVAL).await;
        };
        tokio::select! {
            () = round => {}
            () = &mut interrupted => return Ok(()),
        }
    }
}

fn has_transient_problem(found: &[Finding]) -> bool {
    found.iter().any(|finding| finding.kind == Severity::Temporary)
}

/// Asks all nodes, and repeats that while a problem may be temporary.
async fn poll_until_stable(client: &Client, endpoints: &[String]) -> (StatusPoll, Vec<Finding>) {
    let begun = Instant::now();
    let first = StatusPoll::fetch(client, endpoints).await;
    let mut found = first.diagnose_since(&StatusPoll::default());
    let mut last = None;
    // However long the first round took: one round cannot tell a standstill from a moment's lag.
    while has_transient_problem(&found) && (last.is_none() || begun.elapsed() < SETTLE_TIMEOUT) {
        tokio::time::sleep(PAUSE).await;
        found = last.insert(StatusPoll::fetch(client, endpoints).await).diagnose_since(&first);
    }
    (last.unwrap_or(first), found)
}

/// Waits until there is no problem and all members have the entries that existed at the start, then
/// shows the status. Also shows it if that takes too long.
async fn wait_until_healthy(
    client: &Client,
    wait: Duration,
    output: Output,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let endpoints = loop {
        match discover_endpoints(client).await {
            Err(_nobody_yet) if begun.elapsed() < wait => tokio::time::sleep(PAUSE).await,
            endpoints => break endpoints?,
        }
    };
    let (mut goal, mut last) = (None, StatusPoll::default());
    loop {
        let round = StatusPoll::fetch(client, &endpoints).await;
        let mut found = round.diagnose_since(&last);
        // Lasting problems are reported, but not waited for.
        let mut is_done =
            round.lines.iter().all(|it| it.said.is_ok()) && !has_transient_problem(&found);
        if is_done && found.iter().all(|it| it.kind != Severity::Lasting) {
            let behind = round.lag_reason(&mut goal);
            is_done = behind.is_none();
            found.extend(behind.map(|text| Cause::Behind.to_finding(text)));
        }
        if is_done || begun.elapsed() >= wait {
            for finding in found.iter_mut().filter(|it| it.kind == Severity::AllowsRestart) {
                finding.kind = Severity::Note;
            }
            return print_status(&round.lines, &found, output, "");
        }
        last = round;
        tokio::time::sleep(PAUSE).await;
    }
}

impl StatusPoll {
    async fn fetch(client: &Client, endpoints: &[String]) -> Self {
        let lines = join_all(endpoints.iter().map(|endpoint| async move {
            let said = client.request_view(endpoint, client.timeout).await.map_err(Into::into);
            EndpointReport { endpoint: endpoint.clone(), said }
        }));
        let lines = lines.await;
        let given = lines.iter().filter_map(|line| Some(line.said.as_ref().ok()?.0.clone()));
        let [answered, silent] = [true, false].map(|answers| {
            let lines = lines.iter().filter(|it| it.said.is_ok() == answers);
            lines.map(|it| it.endpoint.as_str()).collect::<Vec<_>>()
        });
        let (views, member_errors) = survey::collect_views(client, given, &answered, &silent).await;
        let is_only = lines.len() == 1;
        let is_member =
            |at| views.iter().flat_map(|it| &it.members).any(|it| it.http.as_deref() == Some(at));
        let balancers = answered.iter().copied().filter(|&at| is_only || !is_member(at));
        // One that reaches no node can still tell why.
        let stranded =
            lines.iter().filter(|it| it.said.as_ref().is_err_and(|it| it.summary == NO_NODE));
        let balancers = balancers.chain(stranded.map(|it| it.endpoint.as_str()));
        let checks =
            Vec::from_iter(balancers.map(|at| survey::check_balancer(client, at, is_only, &views)));
        let of_balancers = join_all(checks).await.concat();
        Self { lines, views, member_errors, of_balancers }
    }

    /// The findings in these answers. `before` has the answers from a moment ago.
    fn diagnose_since(&self, before: &Self) -> Vec<Finding> {
        let mut found = self.report_endpoint_errors();
        found.extend_from_slice(&self.of_balancers);
        found.extend(diagnose(&Vec::from_iter(&self.views), &Vec::from_iter(&before.views)));
        if found.iter().all(|it| matches!(it.kind, Severity::Note | Severity::AllowsRestart)) {
            found.extend(survey::members_without_view(&self.views).iter().map(|member| {
                let error =
                    member.http.as_ref().and_then(|at| self.member_errors.get_key_value(at));
                let why = error.map(|(at, why)| sanitize(&format!(" ({at}: {why})")));
                Finding::note(format!(
                    "node {} cannot be asked from here, so only the others' view of it counts: \
                     list it or a balancer in --endpoints{}",
                    member.id,
                    why.unwrap_or_default()
                ))
            }));
        }
        found
    }

    /// A problem for each kind of error at the given addresses.
    fn report_endpoint_errors(&self) -> Vec<Finding> {
        let mut counts = BTreeMap::new();
        for error in self.lines.iter().filter_map(|line| line.said.as_ref().err()) {
            counts.entry(error.summary).or_insert((error.cause, 0)).1 += 1;
        }
        let found = counts.iter().map(|(summary, (cause, count))| {
            cause.to_finding(format!("{count} of {} {summary}", self.lines.len()))
        });
        found.collect()
    }

    /// Why it is not certain that all members have the entries up to `goal`. The first call sets that.
    fn lag_reason(&self, goal: &mut Option<u64>) -> Option<String> {
        // A node that has just started does not know yet what is committed. The leader has all of it.
        let Some(leader) =
            survey::most_authoritative_view(&self.views).filter(|view| view.is_leader())
        else {
            let text = "only the leader knows whether all have caught up: list it in --endpoints";
            return Some(text.to_owned());
        };
        if leader.bootstrapping {
            return Some("the log does not name the data directories of all voters yet".to_owned());
        }
        let goal = *goal.get_or_insert(leader.last_index);
        leader.members.iter().find_map(|member| {
            let (verb, index) = match self.views.iter().find(|view| view.node == member.id) {
                Some(view) => ("applied", view.applied_index),
                None => ("stored", member.match_index.unwrap_or_default()),
            };
            (index < goal)
                .then(|| format!("node {} has {verb} {index} of {goal} entries", member.id))
        })
    }
}

/// Shows the status, the notes and the problems.
fn print_status(
    lines: &[EndpointReport],
    found: &[Finding],
    output: Output,
    before: &str,
) -> Result<(), Failure> {
    let text = match output {
        Output::Text => status_table(lines),
        Output::Json => Value::Array(lines.iter().map(json_row).collect()).to_string(),
    };
    // One write, so that the screen does not flicker.
    print_line(&format!("{before}{text}"));
    let (notes, problems): (Vec<_>, Vec<_>) =
        found.iter().partition(|it| it.kind == Severity::Note);
    for note in notes {
        print_progress(&format!("note: {}", note.text));
    }
    if problems.is_empty() {
        return Ok(());
    }
    let message: Vec<&str> = problems.iter().map(|problem| &*problem.text).collect();
    Err(Failure { exit_code: FAILED, message: message.join("\n") })
}

/// The given addresses, or those of all known members.
async fn discover_endpoints(client: &Client) -> Result<Vec<String>, Failure> {
    if !client.guessing {
        return Ok(client.endpoints.iter().map(ToString::to_string).collect());
    }
    let (view, _) = client.fetch_any_view().await?;
    let known: Vec<String> = view.members.iter().filter_map(|member| member.http.clone()).collect();
    for member in view.members.iter().filter(|member| member.http.is_none()) {
        print_progress(&format!(
            "where node {} answers HTTP is unknown: start it if it does not run, or else start it \
             with --advertise, or list it in --endpoints",
            member.id
        ));
    }
    Ok(known)
}

/// The table has priorities only for a cluster that uses them.
fn status_table(lines: &[EndpointReport]) -> String {
    let mut priorities =
        lines.iter().flat_map(|line| &line.said).flat_map(|(view, _)| view.priorities());
    let has_priorities = priorities.any(|(_, priority)| priority != DEFAULT_PRIORITY);
    let head = &HEAD[..HEAD.len() - usize::from(!has_priorities)];
    let row = |line| table_row(line).into_iter().take(head.len()).collect();
    format_table(head, &lines.iter().map(row).collect::<Vec<Vec<_>>>())
}

fn table_row(EndpointReport { endpoint, said, .. }: &EndpointReport) -> Vec<String> {
    let (view, _) = match said {
        Ok(said) => said,
        Err(why) => return vec![endpoint.clone(), "-".to_owned(), why.reason.clone()],
    };
    let learners = view.members.iter().filter(|member| !member.is_voter()).count();
    let members = match (view.members.len() - learners, learners) {
        (voters, 0) => voters.to_string(),
        (voters, learners) => format!("{voters}+{learners}"),
    };
    vec![
        endpoint.clone(),
        view.node.to_string(),
        view.role.clone(),
        or_dash(view.leader),
        view.term.to_string(),
        members,
        view.last_index.to_string(),
        view.commit_index.to_string(),
        view.applied_index.to_string(),
        view.snapshot_index.to_string(),
        view.digest.chars().take(DIGEST_SHOWN).collect(),
        or_dash(view.build.as_ref()),
        or_dash(view.leader_priority),
    ]
}

fn json_row(EndpointReport { endpoint, said, .. }: &EndpointReport) -> Value {
    match said {
        Ok((_, said)) => json!({ "endpoint": endpoint, "cluster": said }),
        Err(why) => json!({ "endpoint": endpoint, "error": why.reason }),
    }
}
