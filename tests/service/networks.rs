//! Tests real processes in their own network namespaces: cables are pulled, links are cut in one
//! direction, nodes are paused. One order of votes and reads must explain all answers to clients
//! (linearizability).
//!
//! These tests need Linux, root, and the programs `unshare`, `mount` and `ip`; where that is
//! missing they are skipped with one line.
//! `cargo test --test service networks:: -- --nocapture`

use libtest_mimic::{Failed, Trial};

use crate::Running;
use crate::real::cluster::ELECTION_TIMEOUT_VARIABLE;
use faults::World;

mod faults;
pub(crate) mod load;
mod wires;

pub(crate) fn trials() -> Vec<Trial> {
    let missing = if wires::is_inside() { None } else { wires::missing() };
    if let Some(missing) = &missing {
        eprintln!("tests with networks skipped: {missing}");
    }
    let trials = [
        trial("the_leader_is_unplugged", |it| Box::pin(faults::the_leader_is_unplugged(it))),
        trial("the_leader_is_mute", |it| Box::pin(faults::the_leader_is_mute(it))),
        trial("the_leader_is_deaf", |it| Box::pin(faults::the_leader_is_deaf(it))),
        trial("one_link_is_cut", |it| Box::pin(faults::one_link_is_cut(it))),
        trial("a_link_flaps", |it| Box::pin(faults::a_link_flaps(it))),
        trial("a_follower_has_a_slow_link", |it| Box::pin(faults::a_follower_has_a_slow_link(it))),
        trial("nodes_are_killed_and_restarted", |it| {
            Box::pin(faults::nodes_are_killed_and_restarted(it))
        }),
        trial("the_leader_stands_still", |it| Box::pin(faults::the_leader_stands_still(it))),
    ];
    trials.into_iter().map(|trial| trial.with_ignored_flag(missing.is_some())).collect()
}

type Trouble = for<'a> fn(&'a mut World) -> Running<'a>;

/// A test in namespaces of its own, for which this program starts itself again.
fn trial(name: &'static str, trouble: Trouble) -> Trial {
    if wires::is_inside() {
        return crate::trial("networks", name, move |keep| {
            Box::pin(faults::under_load(keep, async move |world| trouble(world).await))
        });
    }
    // Here the two other nodes must never miss each other, and a busy machine delays them too.
    let patience =
        (name == "a_follower_has_a_slow_link").then_some((ELECTION_TIMEOUT_VARIABLE, "1s"));
    let name = format!("networks::{name}");
    Trial::test(name.clone(), move || {
        let run = wires::inside()
            .and_then(|mut it| Ok(it.args([&name, "--exact"]).envs(patience).output()?));
        let output = run.map_err(Failed::from)?;
        let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        if output.status.success() {
            println!("{said}");
            return Ok(());
        }
        Err(format!("{said}{errors}").into())
    })
}
