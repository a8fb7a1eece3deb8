//! Each test starts this program again, because the variables belong to the whole process.

use std::process::Command;

use super::*;

const PLANTED: &str = "seeds::tests::planted_bug_fails_every_tenth_seed";

/// Without it, the planted bug is absent.
const SWITCH: &str = "PLANTED_BUG";

#[test]
fn planted_bug_fails_every_tenth_seed() {
    let has_bug = std::env::var_os(SWITCH).is_some();
    run_seeds(3, |seed| {
        println!("ran {seed}, full: {}, default: {}", crate::is_full(), has_default_seeds());
        assert!(!(has_bug && seed.is_multiple_of(10)), "the bug of seed {seed}");
    });
}

struct Child {
    has_passed: bool,
    output: String,
}

impl Child {
    fn run(variables: &str, arguments: &str) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env_remove("SEED").env_remove("FIRST_SEED").env_remove("SEEDS").env(SWITCH, "1");
        command.env("RUST_BACKTRACE", "0");
        command.envs(variables.split_whitespace().map(|it| it.split_once('=').unwrap()));
        let output = command.args(arguments.split(' ')).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        Self { has_passed: output.status.success(), output: text }
    }

    fn of_planted(variables: &str) -> Self {
        Self::run(variables, &format!("{PLANTED} --nocapture"))
    }

    fn seeds(&self) -> Vec<u64> {
        let seed = |line: &str| line.split_once("ran ")?.1.split_once(", full")?.0.parse().ok();
        let mut seeds = Vec::from_iter(self.output.lines().filter_map(seed));
        seeds.sort_unstable();
        seeds
    }

    fn replays(&self) -> Vec<&str> {
        self.output.lines().filter_map(|line| line.strip_prefix("replay: ")).collect()
    }

    #[track_caller]
    fn assert_says(&self, text: &str) {
        assert!(self.output.contains(text), "no `{text}` in:\n{}", self.output);
    }
}

#[test]
fn variables_choose_count_start_or_one_seed() {
    for (variables, seeds) in [
        ("", &[1, 2, 3][..]),
        ("SEEDS=2", &[1, 2]),
        ("FIRST_SEED=1001", &[1001, 1002, 1003]),
        ("FIRST_SEED=1001 SEEDS=2", &[1001, 1002]),
        ("FIRST_SEED=18446744073709551615 SEEDS=1", &[u64::MAX]),
        ("SEED=7", &[7]),
    ] {
        let child = Child::of_planted(variables);
        assert!(child.has_passed && child.seeds() == seeds, "{variables}: {}", child.output);
        child.assert_says(&format!("seeds: {} ran from {}, 0 failed", seeds.len(), seeds[0]));
        child.assert_says(&format!("default: {}", variables.is_empty()));
    }
}

#[test]
fn empty_range_or_malformed_number_is_refused() {
    for (variables, reason) in [
        ("SEEDS=0", "SEEDS=0 would test nothing"),
        ("SEEDS=", "SEEDS=\"\" is not a whole number"),
        ("SEEDS=1e3", "SEEDS=\"1e3\" is not a whole number"),
        ("FIRST_SEED=-1", "FIRST_SEED=\"-1\" is not a whole number"),
        ("SEED=x", "SEED=\"x\" is not a whole number"),
        ("FIRST_SEED=18446744073709551615 SEEDS=2", "pass the highest"),
        ("SEED=1 SEEDS=2", "unset FIRST_SEED and SEEDS"),
    ] {
        let child = Child::of_planted(variables);
        assert!(!child.has_passed && child.seeds().is_empty(), "{variables}: {}", child.output);
        child.assert_says(reason);
    }
}

#[test]
fn count_of_chosen_seeds_shows_although_output_is_captured() {
    Child::run("SEEDS=2", PLANTED).assert_says("seeds: 2 ran from 1, 0 failed");
}

#[test]
fn run_with_failures_goes_on_and_names_each() {
    let child = Child::of_planted("SEEDS=225");
    assert!(!child.has_passed);
    assert_eq!(child.seeds(), Vec::from_iter(1..=225));
    child.assert_says("seeds: 225 ran from 1, 22 failed");
    assert_eq!(child.replays().len(), REPLAYS_SHOWN);
    child.assert_says("also failed: [210, 220]");
}

#[test]
fn printed_replay_fails_again_at_same_size() {
    for (size, cargo) in [("--test-threads=1", "test"), ("--include-ignored", "campaign")] {
        let child = Child::run("FIRST_SEED=15 SEEDS=10", &format!("every_tenth {size}"));
        let [command] = child.replays()[..] else { panic!("{}", child.output) };
        let (variables, arguments) =
            command.split_once(&format!(" cargo {cargo} --lib -- ")).expect(command);
        let replay = Child::run(variables, arguments);
        assert!(!replay.has_passed && replay.seeds() == [20], "{}", replay.output);
        replay.assert_says(&format!("full: {}", cargo == "campaign"));
        replay.assert_says("the bug of seed 20");
    }
}

#[test]
fn replay_command_within_a_seed_names_the_test() {
    let outside = replay_command(1);
    assert_eq!(failed_seeds(1..=64, &|_| assert_eq!(replay_command(1), outside)), []);
}

#[test]
fn replay_under_another_harness_repeats_the_arguments() {
    let given = ["power", "--nocapture", "--ignored"].into_iter().map(String::from);
    assert_eq!(harness_arguments(None, given, true), "power --ignored --nocapture");
}

#[test]
fn program_that_is_no_library_is_selected_by_name() {
    assert_eq!(target_of(Path::new("deps/real_disk-1c8623c249132014")), "--test real_disk");
}
