//! Runs the transcripts of a page, in order, in one shell and against one cluster.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use similar::TextDiff;

use super::UPDATE;
use super::compare::{corrected_lines, lines_about_cluster, matches_output};
use super::shell::{CommandOutput, Shell};
use super::transcript::{Command, parse_blocks};

/// The last line of the output of a command that runs until Ctrl-C.
const INTERRUPT: &str = "^C";

/// The timeout for the election of a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// The ports of this cluster. Pages show those of `leaderboard cluster`: 8080 to 8089 for HTTP, 7080
/// to 7089 for Raft. These have as many digits, so that tables look the same.
struct Ports {
    http: u16,
    raft: u16,
}

/// Tests a page, or corrects it.
pub(crate) fn check_page(path: &Path) -> Result<()> {
    let page = std::fs::read_to_string(path)?;
    let home = tempfile::tempdir()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (_cluster, ports) = runtime.block_on(start_cluster(home.path()))?;
    let nodes = ports.to_real("127.0.0.1:8081,127.0.0.1:8082,127.0.0.1:8083");
    let work = home.path().join("work");
    std::fs::create_dir(&work)?;
    let mut shell = Shell::start(&work, &nodes)?;

    let lines: Vec<&str> = page.lines().collect();
    let mut new: Vec<String> = Vec::new();
    let mut copied = 0;
    for block in parse_blocks(&page).iter().filter(|block| block.not_run.is_none()) {
        for (at, command) in block.commands.iter().enumerate() {
            let old = &lines[command.output.clone()];
            let done = run_transcript_command(&mut shell, &ports, command, old)?;
            let next = block.commands.get(at + 1).map(|next| next.text.as_str());
            if done.exit_code != 0 && next != Some("echo $?") && old.last() != Some(&INTERRUPT) {
                let (line, CommandOutput { printed, exit_code }) = (command.line, done);
                return Err(format!(
                    "{}:{line}: it ends with {exit_code}; if that is right, let `$ echo $?` follow\n{printed}",
                    path.display()
                )
                .into());
            }
            new.extend(lines[copied..command.output.start].iter().copied().map(str::to_owned));
            new.extend(corrected_lines(old, &lines_about_cluster(&done.printed)));
            copied = command.output.end;
        }
    }
    new.extend(lines[copied..].iter().copied().map(str::to_owned));
    let new = new.join("\n") + "\n";
    if new == page {
        return Ok(());
    }
    if std::env::var_os(UPDATE).is_some() {
        return Ok(std::fs::write(path, new)?);
    }
    let difference = TextDiff::from_lines(&page, &new);
    Err(format!(
        "the commands print something else (`{UPDATE}=1 cargo test --test service docs::` corrects the page):\n{}",
        difference.unified_diff().header(&path.display().to_string(), "as it is")
    )
    .into())
}

/// Runs a command. Returns its output with the ports that pages show.
fn run_transcript_command(
    shell: &mut Shell,
    ports: &Ports,
    command: &Command,
    old: &[&str],
) -> Result<CommandOutput> {
    let text = ports.to_real(&command.text);
    let Some((&INTERRUPT, until)) = old.split_last() else {
        let done = shell.run(&text, None)?;
        return Ok(CommandOutput { printed: ports.to_documented(&done.printed), ..done });
    };
    let is_enough = |printed: &str| {
        // If the page has no output yet, the first output is enough.
        if until.is_empty() {
            return !printed.is_empty();
        }
        matching_prefix(until, &ports.to_documented(printed)).is_some()
    };
    let done = shell.run(&text, Some(&is_enough))?;
    let printed = ports.to_documented(&done.printed);
    let printed = matching_prefix(until, &printed).unwrap_or_else(|| printed.trim_end().to_owned());
    Ok(CommandOutput { printed: format!("{printed}\n{INTERRUPT}"), ..done })
}

/// Returns the first lines of the output that match the whole page. More may come before Ctrl-C
/// takes effect.
fn matching_prefix(page: &[&str], printed: &str) -> Option<String> {
    let printed: Vec<&str> = printed.trim_end().lines().collect();
    let count = (1..=printed.len()).find(|&count| matches_output(page, &printed[..count]))?;
    Some(printed[..count].join("\n"))
}

/// Starts a cluster on two ranges of ten free ports.
async fn start_cluster(keep: &Path) -> Result<(Cluster, Ports)> {
    let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let are_free = |ten: u16| (0..10).all(|one| TcpListener::bind(address(ten + one)).is_ok());
    // Below the ports that the system assigns, and those of the pages, which would be replaced twice.
    // Pages that run at once never get the same range, because a page uses some ports only later.
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let next_ten =
        |_| 2000 + ((std::process::id() * 50 + TAKEN.fetch_add(1, Relaxed)) % 500) as u16 * 10;
    let mut tens = (0..500).map(next_ten).filter(|&ten| are_free(ten));
    while let (Some(http), Some(raft)) = (tens.next(), tens.next()) {
        let nodes = |ten: u16| [ten + 1, ten + 2, ten + 3].map(address);
        let balancer = address(http);
        let started = Cluster::try_start_at(keep, &nodes(http), &nodes(raft), balancer).await?;
        let Some(cluster) = started else { continue };
        // Transcripts begin when all nodes know a leader.
        let (client, deadline) = (Client::new(), Instant::now() + LEADER_TIMEOUT);
        for id in cluster.ids() {
            while let Err(why) = client.get(cluster.address_of(id), "/readyz").await {
                if Instant::now() > deadline {
                    return Err(why);
                }
            }
        }
        return Ok((cluster, Ports { http, raft }));
    }
    Err("there are no free ports".into())
}

impl Ports {
    /// Replaces the ports of the page by the real ones.
    fn to_real(&self, text: &str) -> String {
        self.address_prefix_pairs()
            .fold(text.to_owned(), |text, (told, real)| text.replace(&told, &real))
    }

    /// Replaces the real ports by those of the page.
    fn to_documented(&self, text: &str) -> String {
        self.address_prefix_pairs()
            .fold(text.to_owned(), |text, (told, real)| text.replace(&real, &told))
    }

    /// The beginnings of addresses, on the page and in reality.
    fn address_prefix_pairs(&self) -> impl Iterator<Item = (String, String)> {
        let hosts = ["127.0.0.1", "localhost"].into_iter();
        let tens = [(808, self.http / 10), (708, self.raft / 10)];
        hosts.flat_map(move |host| {
            tens.map(|(told, real)| (format!("{host}:{told}"), format!("{host}:{real}")))
        })
    }
}
