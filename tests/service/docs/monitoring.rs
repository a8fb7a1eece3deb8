//! Checks that the alerts and the dashboard are valid, and use only metrics that nodes and
//! balancers have. Checks that the manual lists every alert, and that every problem has one.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::process::Command;
use std::time::{Duration, Instant};

use leaderboard_app_ops::health::Cause;
use libtest_mimic::Trial;
use regex::Regex;
use serde_json::Value;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::votes::Vote;
use yaml_rust2::{Yaml, YamlLoader};

use super::repo_root;

pub(super) const ALERTS: &str = "docs/files/leaderboard-alerts.yml";
const CASES: &str = "tests/service/docs/alerts.yml";
const PAGE: &str = "docs/monitor.md";
const DASHBOARD: &str = "docs/files/leaderboard-dashboard.json";

/// Prometheus itself provides the first one. The others need TLS, and
/// `tests/service/commands` checks them.
const ELSEWHERE: [&str; 3] = [
    "up",
    "raft_certificate_expires_timestamp_seconds",
    "http_certificate_expires_timestamp_seconds",
];

/// The timeout for nodes to compare their states, which some metrics need.
const METRICS_TIMEOUT: Duration = Duration::from_secs(30);

/// A rule of the file of alerts.
struct Alert {
    name: String,
    severity: String,
    expression: String,
    causes: String,
}

pub(crate) fn check_alerts_and_dashboard() -> Result<()> {
    let alerts = read_alerts()?;
    let mut asked = BTreeSet::new();
    for question in alerts.iter().map(|alert| &alert.expression).chain(&panel_expressions()?) {
        asked.extend(metrics_of(question)?);
    }
    asked.retain(|name| !ELSEWHERE.contains(&name.as_str()));
    if asked.len() < 20 {
        return Err(format!("so few are asked for? {asked:?}").into());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let keep = tempfile::tempdir()?;
        let cluster = Cluster::start(keep.path()).await?;
        let client = Client::new();
        let vote = Vote { player: "alice".to_owned(), score: 1, key: None };
        client.add_score(cluster.balancer_address(), &vote).await?;
        client.score(cluster.balancer_address(), "alice", "10s").await?;
        let deadline = Instant::now() + METRICS_TIMEOUT;
        loop {
            let mut told = client.get_text(cluster.balancer_address(), "/lb/metrics").await?;
            for id in cluster.ids() {
                told += &client.get_text(cluster.address_of(id), "/metrics").await?;
            }
            let names: BTreeSet<&str> =
                told.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
            let missing: Vec<_> =
                asked.iter().filter(|name| !names.contains(name.as_str())).collect();
            if missing.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("nobody tells {missing:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
}

/// Runs the alerts on made-up metrics. Ignored without `promtool`, which comes with Prometheus.
pub(crate) fn promtool_trial() -> Trial {
    let promtool = || Command::new("promtool");
    let trial = Trial::test("docs::alerts_fire_on_simulated_faults", move || {
        let cases = repo_root().join(CASES);
        let output = promtool().args(["test", "rules"]).arg(cases).output()?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        output.status.success().ok_or_else(|| said.into())
    });
    crate::skip_if(!crate::must_not_skip() && promtool().arg("--version").output().is_err(), trial)
}

/// Checks that the page has a row for every alert and for no other, under the heading of its
/// severity.
pub(crate) fn check_page_lists_alerts() -> Result<()> {
    let alerts = &read_alerts()?;
    let page = read_to_string(repo_root().join(PAGE))?;
    let row = Regex::new(r"(?m)^\| `(Leaderboard\w+)` \|")?;
    let mut listed = BTreeSet::new();
    for section in page.split("### Severity `").skip(1) {
        let (severity, table) = section.split_once('`').ok_or("a heading without a severity")?;
        listed.extend(row.captures_iter(table).map(|row| format!("{} ({severity})", &row[1])));
    }
    let defined: BTreeSet<_> =
        alerts.iter().map(|alert| format!("{} ({})", alert.name, alert.severity)).collect();
    if listed == defined {
        return Ok(());
    }
    let (missing, unknown) = (&defined - &listed, &listed - &defined);
    Err(format!("{PAGE} lacks the alerts {missing:?}, and has the unknown ones {unknown:?}").into())
}

/// Checks that each cause of `status` has an alert, which fires in a case for `promtool`.
pub(crate) fn check_causes_have_alerts() -> Result<()> {
    let (alerts, cases) = (read_alerts()?, read_to_string(repo_root().join(CASES))?);
    let selector = Regex::new(r#"leaderboard_finding\{cause=~?"(.*?)""#)?;
    let (mut listed, mut selected) = (BTreeSet::new(), BTreeSet::new());
    for Alert { name, expression, causes, .. } in alerts.iter().filter(|it| !it.causes.is_empty()) {
        assert!(cases.contains(&format!("alertname=\"{name}\"")), "{CASES} lacks {name}");
        listed.extend(causes.split(' '));
        if let Some(found) = selector.captures(expression) {
            assert_eq!(found[1].replace('|', " "), *causes, "{name}");
            selected.extend(causes.split(' '));
        }
    }
    let names = |causes: &[Cause]| BTreeSet::from_iter(causes.iter().map(|it| it.name()));
    assert_eq!(listed, names(Cause::ALL));
    assert_eq!(selected, names(Cause::EXPORTED));
    Ok(())
}

fn read_alerts() -> Result<Vec<Alert>> {
    let file = YamlLoader::load_from_str(&read_to_string(repo_root().join(ALERTS))?)?;
    let groups = file.first().and_then(|file| file["groups"].as_vec()).ok_or("no groups")?;
    let rules = groups.iter().filter_map(|group| group["rules"].as_vec()).flatten();
    rules
        .map(|rule| {
            let has = |value: &Yaml| value.as_str().is_some_and(|text| !text.is_empty());
            let notes = &rule["annotations"];
            let severity = rule["labels"]["severity"].as_str();
            let is_whole = has(&rule["alert"]) && has(&notes["summary"]) && has(&notes["action"]);
            if !is_whole || !matches!(severity, Some("page" | "ticket")) {
                return Err(format!("an alert lacks something: {rule:?}").into());
            }
            let text = |value: &Yaml| value.as_str().map(str::to_owned);
            Ok(Alert {
                name: text(&rule["alert"]).unwrap_or_default(),
                causes: text(&notes["causes"]).unwrap_or_default(),
                severity: severity.unwrap_or_default().to_owned(),
                expression: text(&rule["expr"]).ok_or("an alert without a condition")?,
            })
        })
        .collect()
}

/// The expressions of the panels.
fn panel_expressions() -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&read_to_string(repo_root().join(DASHBOARD))?)?;
    let panels = dashboard["panels"].as_array().ok_or("no panels")?;
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    targets.map(|target| Ok(target["expr"].as_str().ok_or("no question")?.to_owned())).collect()
}

/// The metrics in an expression of PromQL.
fn metrics_of(expression: &str) -> Result<Vec<String>> {
    for pair in ["()", "{}", "[]"] {
        let count = |at| expression.matches(&pair[at..=at]).count();
        if count(0) != count(1) {
            return Err(format!("{pair} do not fit each other in {expression}").into());
        }
    }
    let labels = Regex::new(r#"\{[^}]*\}|\[[^\]]*\]|\b(by|without|on) *\([^)]*\)"#)?;
    let rest = labels.replace_all(expression, " ");
    // A name before a parenthesis is a function.
    let words = Regex::new(r"([a-z_][a-z0-9_]*) *(\(?)")?;
    let names = words.captures_iter(&rest).filter(|word| word[2].is_empty());
    let is_operator = |name: &str| matches!(name, "and" | "or" | "unless");
    Ok(names.map(|word| word[1].to_owned()).filter(|name| !is_operator(name)).collect())
}
