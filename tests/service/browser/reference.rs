//! The page `/docs`: its examples run as printed, and its links lead somewhere.

use std::path::Path;
use std::process::Stdio;

use serde_json::json;
use service_tests::Result;
use service_tests::access::DATA_HOME;
use service_tests::cluster::{Cluster, free_address_array};
use service_tests::polling::{Polling, with_timeout};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use super::Test;
use super::page::Page;

pub(super) const TESTS: &[(&str, Test)] = tests![
    Cluster reference_examples_run_and_links_have_targets,
];

/// The address of the new node in the examples. The test gives that node a free one.
const NEW_NODE: &str = "127.0.0.1:7084";

/// Fetches each link of the page, and lists those without a target.
const DEAD_LINKS: &str = "(async () => {
    const dead = [];
    const links = new Set([...document.links].map((link) => link.href));
    for (const [address, alike] of Map.groupBy(links, (link) => link.split('#')[0])) {
        const answer = await fetch(address, { headers: { Accept: 'text/html' } });
        const target = address === location.href ? document
            : new DOMParser().parseFromString(await answer.text(), 'text/html');
        const anchors = alike.map((link) => link.split('#')[1]).filter(Boolean);
        if (!answer.ok) dead.push(address);
        dead.push(...anchors.filter((anchor) => !target.getElementById(anchor)));
    }
    return dead;
})()";

async fn reference_examples_run_and_links_have_targets(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    run_quick_start(page, cluster).await?;
    page.open(&format!("{}docs", cluster.url())).await?;
    page.wait_for(".sub a[href$='guarantees.md#idempotency-keys']").await?;
    let copied = copy(page, "#top").await?;
    assert!(copied.starts_with("curl ") && !copied.contains("rows"), "{copied}");
    page.check_screen_sizes("reference").await?;
    assert_eq!(page.evaluate(DEAD_LINKS).await?, json!([]));

    let printed = "[...document.querySelectorAll('article')]\
                   .map((it) => [it.id, it.querySelector('.command').textContent])";
    let examples: Vec<(String, String)> = serde_json::from_value(page.evaluate(printed).await?)?;
    assert!(examples[0].1.contains("-H 'Idempotency-Key: "), "{:?}", examples[0]);
    let ([http, raft], directory) = (free_address_array(), tempfile::tempdir()?);
    for (id, example) in examples {
        if id == "addMember" {
            cluster.start_joining_node(http, raft)?;
            cluster.wait_for_view(4, "a start", |view| view["node"] == 4).await?;
        }
        let example = example.replace(NEW_NODE, &raft.to_string());
        let ran = run(&example, directory.path()).await;
        ran.map_err(|error| format!("the example of {id} fails: {example}\n{error}"))?;
    }

    page.open(&format!("{}docs/", cluster.url())).await?;
    page.emulate_screen(360, 780, "light").await?;
    page.expect_invisible("#contents a").await?;
    page.click("#contents summary").await?;
    page.click("#contents a[href='deploy.md']").await?;
    page.wait_for("#manual img").await?;
    page.check_screen_sizes("manual").await
}

/// Copies and runs the requests of the manual's first page. A reader tries the reference after them.
async fn run_quick_start(page: &Page, cluster: &Cluster) -> Result<()> {
    page.open(&format!("{}docs/", cluster.url())).await?;
    let mut commands = Vec::new();
    for at in 1..=4 {
        let example = format!(".example:has(.reply) > :nth-child({at} of .copyable)");
        commands.push(copy(page, &example).await?);
    }
    let script = commands.join("\n");
    assert!(script.contains(&cluster.url()) && !script.contains("localhost:8080"), "{script}");
    page.wait_for_text_containing("#address", "--endpoints").await?;
    run(&script, page.keep()).await?;
    page.check_screen_sizes("quick-start").await
}

/// The text that the button of this example gives to the clipboard.
async fn copy(page: &Page, example: &str) -> Result<String> {
    // A test must leave the real clipboard alone.
    page.evaluate("(navigator.clipboard.writeText = (text) => { window.copied = text; }, 0)")
        .await?;
    page.activate(&format!("{example} copy-button button")).await?;
    Ok(serde_json::from_value(page.evaluate("window.copied").await?)?)
}

/// Runs the commands in a shell, without the program on the PATH, as after `cargo run`.
/// Each must get a success, and a stream must begin.
async fn run(example: &str, directory: &Path) -> Result<()> {
    let curl = "curl --silent --show-error --fail-with-body --noproxy '*'";
    let is_endless = example.starts_with("curl -N ");
    // With `exec`, killing the shell ends the stream.
    let launch = if is_endless { "exec" } else { "command" };
    let mut shell = Command::new("sh");
    shell.arg("-ec").arg(format!("curl() {{ {launch} {curl} \"$@\"; }}\n{example}"));
    shell.env("XDG_DATA_HOME", &*DATA_HOME);
    shell.current_dir(directory).stdout(Stdio::piped()).kill_on_drop(true);
    if is_endless {
        let mut stream = shell.spawn()?;
        let first = stream.stdout.as_mut().ok_or("no output")?.read_u8();
        let is_problem = with_timeout("an event", first).await? == b'{';
        return if is_problem { Err("it got no stream".into()) } else { Ok(()) };
    }
    // A leader abandons a transfer after one election timeout, which a busy machine can exceed. An
    // answer that asks for another attempt is no fault of the example.
    let polling = Polling::start();
    loop {
        let output = shell.output().await?;
        if output.status.success() {
            return Ok(());
        }
        let told = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if told.contains(r#""retry":"never""#) {
            return Err(told.into());
        }
        polling.sleep_or_fail(told).await?;
    }
}
