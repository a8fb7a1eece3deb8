//! Tests real processes in their own network namespaces: cables are pulled, links are cut in one
//! direction, nodes are paused. One order of votes and reads must explain all answers to clients
//! (linearizability).
//!
//! These tests need Linux, root, and the programs `unshare`, `mount` and `ip`; where that is
//! missing they are skipped with one line.
//! `cargo test --test service networks:: -- --nocapture`

use std::path::Path;

use faults::World;
use libtest_mimic::{Failed, Trial};

use crate::TestFuture;

mod containers;
mod faults;
mod netns;

pub(crate) fn trials() -> Vec<Trial> {
    let missing = if netns::is_in_namespace() { None } else { netns::skip_reason() };
    if let Some(missing) = &missing {
        eprintln!("tests with networks skipped: {missing}");
    }
    let trials = [
        trial("isolated_leader_is_replaced", |it| {
            Box::pin(faults::isolated_leader_is_replaced(it))
        }),
        trial("leader_unable_to_send_is_replaced", |it| {
            Box::pin(faults::leader_unable_to_send_is_replaced(it))
        }),
        trial("leader_unable_to_receive_is_replaced", |it| {
            Box::pin(faults::leader_unable_to_receive_is_replaced(it))
        }),
        trial("one_cut_link_causes_at_most_one_election", |it| {
            Box::pin(faults::one_cut_link_causes_at_most_one_election(it))
        }),
        trial("rapid_kills_and_restarts_stay_linearizable", |it| {
            Box::pin(faults::rapid_kills_and_restarts_stay_linearizable(it))
        }),
        trial("paused_leader_serves_no_stale_reads", |it| {
            Box::pin(faults::paused_leader_serves_no_stale_reads(it))
        }),
    ];
    let containers = [
        namespaced("statefulset_life_keeps_exact_sums", |keep| {
            Box::pin(containers::statefulset_life_keeps_exact_sums(keep))
        }),
        namespaced("compose_lost_volume_keeps_exact_sums", |keep| {
            Box::pin(containers::compose_lost_volume_keeps_exact_sums(keep))
        }),
        namespaced("compose_with_tls_follows_replaced_keys", |keep| {
            Box::pin(containers::compose_with_tls_follows_replaced_keys(keep))
        }),
        namespaced("statefulset_with_tls_passes_probes_and_imports", |keep| {
            Box::pin(containers::statefulset_with_tls_passes_probes_and_imports(keep))
        }),
    ];
    let no_containers = missing.is_some()
        || !netns::is_in_namespace() && {
            let reason = containers::skip_reason();
            reason
                .inspect(|reason| eprintln!("tests of container files skipped: {reason}"))
                .is_some()
        };
    let containers = containers.map(|trial| crate::skip_if(no_containers, trial));
    // The containers take longest, so they begin.
    let trials = trials.map(|trial| crate::skip_if(missing.is_some(), trial));
    containers.into_iter().chain(trials).collect()
}

type FaultScenario = for<'a> fn(&'a mut World) -> TestFuture<'a>;

fn trial(name: &'static str, trouble: FaultScenario) -> Trial {
    namespaced(name, move |keep| {
        Box::pin(faults::run_under_load(keep, async move |world| trouble(world).await))
    })
}

/// A test in namespaces of its own, for which this program starts itself again.
fn namespaced(
    name: &'static str,
    test: impl for<'a> Fn(&'a Path) -> TestFuture<'a> + Send + 'static,
) -> Trial {
    if netns::is_in_namespace() {
        return crate::trial("networks", name, test);
    }
    let name = format!("networks::{name}");
    Trial::test(name.clone(), move || {
        let run = netns::namespaced_command()
            .and_then(|mut it| Ok(it.args([&name, "--exact", "--include-ignored"]).output()?));
        let output = run.map_err(Failed::from)?;
        let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        if output.status.success() {
            println!("{said}");
            return Ok(());
        }
        Err(format!("{said}{errors}").into())
    })
}
