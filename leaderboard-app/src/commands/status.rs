//! `leaderboard status`: a line for each node, with its own view of the cluster.

use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::client::Client;
use super::table::{or_dash, table};
use super::view::ClusterView;
use super::{Output, StatusArgs, say};
use crate::exit::{FAILED, Failure};

mod problems;
use problems::{Finding, problems};

/// The interval of `--watch`.
const INTERVAL: Duration = Duration::from_secs(1);

/// The pause before the nodes are asked again, for `--wait` and for temporary problems.
const PAUSE: Duration = Duration::from_millis(100);

/// How long a temporary problem, such as an election, may last before it is reported.
const PATIENCE: Duration = Duration::from_secs(3);

const HEAD: [&str; 11] = [
    "ENDPOINT", "ID", "ROLE", "LEADER", "TERM", "MEMBERS", "LAST", "COMMIT", "APPLIED", "SNAPSHOT",
    "DIGEST",
];

/// How many characters of a digest are shown, which is enough to distinguish two.
const DIGEST_SHOWN: usize = 12;

/// The answer of one address.
struct Report {
    endpoint: String,
    said: Result<(ClusterView, Value), String>,
}

/// Shows the status once, now or after `--wait`, or repeatedly with `--watch`.
pub(super) async fn run(args: &StatusArgs) -> Result<(), Failure> {
    let client = Arc::new(args.endpoints.client()?);
    if let Some(wait) = args.wait {
        return wait_until_well(&client, wait, args.output).await;
    }
    if !args.watch {
        let (lines, problems) = look(&client, endpoints(&client).await?.0).await;
        return show(&lines, &problems, args.output, "");
    }
    // A terminal shows only the last status; in a file, they follow each other.
    let before = if io::stdout().is_terminal() { "\u{1b}[H\u{1b}[2J" } else { "" };
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let mut last = Vec::new();
    loop {
        let round = async {
            let shown = match endpoints(&client).await {
                Ok((endpoints, _)) => {
                    let lines = ask(&client, endpoints).await;
                    let found = of(&lines, &last);
                    last = lines;
                    show(&last, &found, args.output, before)
                }
                Err(nobody) => Err(nobody),
            };
            if let Err(Failure { message, .. }) = shown {
                say(&message);
            }
            tokio::time::sleep(INTERVAL).await;
        };
        tokio::select! {
            () = round => {}
            _ = &mut interrupted => return Ok(()),
        }
    }
}

/// Asks all nodes, and repeats that while a problem may be temporary.
async fn look(client: &Arc<Client>, endpoints: Vec<String>) -> (Vec<Report>, Vec<Finding>) {
    let begun = Instant::now();
    let before = ask(client, endpoints.clone()).await;
    let mut found = of(&before, &[]);
    let mut lines = None;
    while found.iter().any(|problem| problem.may_pass) && begun.elapsed() < PATIENCE {
        tokio::time::sleep(PAUSE).await;
        let now = ask(client, endpoints.clone()).await;
        found = of(&now, &before);
        lines = Some(now);
    }
    (lines.unwrap_or(before), found)
}

/// Waits until there is no problem and all nodes have applied the entries that existed at the
/// start, then shows the status. Also shows it if that takes too long.
async fn wait_until_well(
    client: &Arc<Client>,
    wait: Duration,
    output: Output,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let endpoints = loop {
        match endpoints(client).await {
            Err(_nobody_yet) if begun.elapsed() < wait => tokio::time::sleep(PAUSE).await,
            endpoints => break endpoints?.0,
        }
    };
    let mut goal = None;
    let mut last = Vec::new();
    loop {
        let lines = ask(client, endpoints.clone()).await;
        let found = of(&lines, &last);
        // Lasting problems are reported, but not waited for.
        let agree = views(&lines).count() == lines.len() && !found.iter().any(|it| it.may_pass);
        if agree && goal.is_none() {
            // A node that has just started does not know yet what is committed. The leader has all
            // of it.
            let leader = views(&lines).find(|view| view.leader == Some(view.node));
            let committed = views(&lines).map(|view| view.commit_index).max();
            goal = leader.map(|leader| leader.last_index).or(committed);
        }
        let behind = views(&lines).find(|view| Some(view.applied_index) < goal);
        let behind = behind.map(|view| {
            let (node, applied) = (view.node, view.applied_index);
            format!("node {node} has applied {applied} of {} entries", goal.unwrap_or_default())
        });
        if (agree && behind.is_none()) || begun.elapsed() >= wait {
            show(&lines, &found, output, "")?;
            return behind.map_or(Ok(()), |message| Err(Failure { exit_code: FAILED, message }));
        }
        last = lines;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn ask(client: &Arc<Client>, endpoints: Vec<String>) -> Vec<Report> {
    let mut asked = JoinSet::new();
    for (place, endpoint) in endpoints.into_iter().enumerate() {
        let client = Arc::clone(client);
        asked.spawn(async move {
            let said = client.describe(&endpoint, client.timeout).await;
            (place, Report { endpoint, said })
        });
    }
    let mut lines = asked.join_all().await;
    lines.sort_by_key(|(place, _)| *place);
    lines.into_iter().map(|(_, line)| line).collect()
}

/// Shows the status and the problems.
fn show(
    lines: &[Report],
    problems: &[Finding],
    output: Output,
    before: &str,
) -> Result<(), Failure> {
    let text = match output {
        Output::Text => table(&HEAD, &lines.iter().map(row).collect::<Vec<_>>()),
        Output::Json => Value::Array(lines.iter().map(object).collect()).to_string(),
    };
    // One write, so that the screen does not flicker.
    say(&format!("{before}{text}"));
    if problems.is_empty() {
        return Ok(());
    }
    let message: Vec<&str> = problems.iter().map(|problem| &*problem.text).collect();
    Err(Failure { exit_code: FAILED, message: message.join("\n") })
}

/// The given addresses, or those of all known members, and how many members have no known address.
pub(super) async fn endpoints(client: &Client) -> Result<(Vec<String>, usize), Failure> {
    if !client.guessing {
        return Ok((client.endpoints.iter().map(ToString::to_string).collect(), 0));
    }
    let (view, _) = client.describe_any().await?;
    let known: Vec<String> = view.members.iter().filter_map(|member| member.http.clone()).collect();
    for member in view.members.iter().filter(|member| member.http.is_none()) {
        super::progress(&format!(
            "where node {} answers HTTP is unknown: start it if it does not run, or else start it \
             with --advertise, or list it in --endpoints",
            member.id
        ));
    }
    let missing = view.members.len() - known.len();
    Ok((known, missing))
}

fn row(Report { endpoint, said }: &Report) -> Vec<String> {
    let (view, _) = match said {
        Ok(said) => said,
        Err(why) => return vec![endpoint.clone(), "-".to_owned(), why.clone()],
    };
    let learners = view.members.iter().filter(|member| !member.votes()).count();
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
    ]
}

fn object(Report { endpoint, said }: &Report) -> Value {
    match said {
        Ok((_, said)) => json!({ "endpoint": endpoint, "cluster": said }),
        Err(why) => json!({ "endpoint": endpoint, "error": why }),
    }
}

/// The views of the nodes that answered.
fn views(lines: &[Report]) -> impl Iterator<Item = &ClusterView> {
    lines.iter().filter_map(|line| line.said.as_ref().ok().map(|(view, _)| view))
}

/// The problems that these answers reveal. `before` has the answers from a moment ago.
fn of(lines: &[Report], before: &[Report]) -> Vec<Finding> {
    let silent = lines.iter().filter(|line| line.said.is_err()).count();
    let text = format!("{silent} of {} do not answer", lines.len());
    let silent = (silent > 0).then_some(Finding { text, may_pass: false });
    let (now, before): (Vec<_>, Vec<_>) = (views(lines).collect(), views(before).collect());
    silent.into_iter().chain(problems(&now, &before)).collect()
}
