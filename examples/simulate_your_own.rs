//! Runs your own state machine in the simulator: here a counter, with clients that add to it and
//! read it.
//!
//! ```text
//! cargo run --profile test --config .cargo/campaign.toml --example simulate_your_own                100 seeds on all cores
//! SEED=17 cargo run --profile test --config .cargo/campaign.toml --example simulate_your_own        one of them, with its story
//! ```
//!
//! The state machine is replicated on clusters whose nodes crash, whose links are cut and whose
//! disks fail. Every answer is compared with a replay of the log. A failing seed is shrunk, and its
//! story printed.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use raft_sim::campaign::Campaign;
use raft_sim::fastrand::Rng;
use raft_sim::machine::{
    Bytes, LogPosition, Operation, RestoreError, StateMachine, Timestamp, Words, Workload,
    digest_of,
};
use raft_sim::shrink::shrink;
use raft_sim::simulation::{Plan, Watch, simulate};

/// The replicated state: a sum, and the last command of each client with the answer to it. Without
/// these, a command that a client repeats after a lost answer would be added twice.
#[derive(Default)]
struct Counter {
    sum: u64,
    last: BTreeMap<u64, (u64, u64)>,
}

/// Parses exactly `N` numbers. A command is `CLIENT NUMBER AMOUNT`, a response the sum, and `new` or `known`.
fn parse_numbers<const N: usize>(text: &[u8]) -> Result<[u64; N], RestoreError> {
    let numbers: Vec<u64> =
        str::from_utf8(text)?.split(' ').map(str::parse).collect::<Result<_, _>>()?;
    Ok(numbers[..].try_into()?)
}

impl StateMachine for Counter {
    fn apply(&mut self, _at: LogPosition, _time: Timestamp, command: &Bytes) -> Bytes {
        // To skip a command would lose it. On a real node, `knows` refuses what cannot be read.
        let [client, number, amount] = parse_numbers(command).expect("the workload has written it");
        if let Some((_, sum)) = self.last.get(&client).filter(|(last, _)| *last >= number) {
            return format!("{sum} known").into();
        }
        self.sum += amount;
        self.last.insert(client, (number, self.sum));
        format!("{} new", self.sum).into()
    }

    fn query(&self, _query: &Bytes) -> Bytes {
        self.sum.to_string().into()
    }

    fn snapshot(&self) -> Bytes {
        let last =
            self.last.iter().map(|(client, (number, sum))| format!("{client} {number} {sum}"));
        let lines: Vec<String> = std::iter::once(self.sum.to_string()).chain(last).collect();
        lines.join("\n").into()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let mut lines = snapshot.split(|&byte| byte == b'\n');
        [self.sum] = parse_numbers(lines.next().unwrap_or_default())?;
        self.last.clear();
        for line in lines {
            let [client, number, sum] = parse_numbers(line)?;
            self.last.insert(client, (number, sum));
        }
        Ok(())
    }

    /// Covers all fields, so that it detects a snapshot that omits one.
    fn digest(&self) -> u128 {
        digest_of(&(self.sum, &self.last))
    }
}

struct CounterWorkload;

impl Workload for CounterWorkload {
    type Machine = Counter;

    fn machine(&self) -> Counter {
        Counter::default()
    }

    fn next(&self, client: u64, number: u64, random: &mut Rng) -> Operation {
        match random.u64(..3) {
            0 => Operation::Query(Bytes::from_static(b"sum")),
            // Client and number identify a command: the machine recognizes a repetition, so the
            // client may send it again.
            amount => Operation::Write {
                command: format!("{client} {number} {amount}").into(),
                repeatable: true,
            },
        }
    }

    fn decides(&self, _command: &Bytes, response: &Bytes) -> bool {
        response.ends_with(b"new")
    }

    fn describe(&self, words: Words<'_>) -> String {
        String::from_utf8_lossy(words.bytes()).into_owned()
    }
}

const EVENTS: u64 = 5_000;

/// Prints a line on standard output. A closed pipe, as with `head`, is not a failure of any seed.
fn print_line(line: impl Display) {
    let _nobody_reads_it = writeln!(std::io::stdout(), "{line}");
}

fn main() -> ExitCode {
    let run = |plan: &Plan, watch| simulate(plan, CounterWorkload, watch);
    if let Ok(seed) = std::env::var("SEED") {
        let Ok(seed) = seed.parse() else {
            print_line(format_args!("SEED={seed}: a seed is a whole number"));
            return ExitCode::from(2);
        };
        let lines = Some(Box::new(print_line) as _);
        let report = run(&Plan::new(seed, EVENTS), Watch { lines, ..Watch::default() });
        print_line(format_args!("{report:#?}"));
        return ExitCode::SUCCESS;
    }
    let outcome = Campaign::new(1, 100, EVENTS).run(run, |_| {});
    for (what, count) in outcome.report.counts() {
        print_line(format_args!("{count:>12} {what}"));
    }
    for failure in &outcome.failures {
        print_line(failure);
        print_line(format_args!(
            "  SEED={} cargo run --profile test --config .cargo/campaign.toml --example simulate_your_own",
            failure.seed
        ));
    }
    let Some(first) = outcome.failures.first() else { return ExitCode::SUCCESS };
    print_line(format_args!("\nseed {}, as small as it gets:\n", first.seed));
    print_line(shrink(&run, &Plan::new(first.seed, EVENTS), Some(&first.broken), 500));
    ExitCode::FAILURE
}
