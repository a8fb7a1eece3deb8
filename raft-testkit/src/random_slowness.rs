//! The slowness that the random runs draw.

use std::time::Duration;

use fastrand::Rng;

use crate::{Link, Machine, Work, World};

/// Slows the links or one kind of work, by a millisecond to two seconds, at the victim or at all.
pub(crate) fn slow_down_at_random(world: &World, victim: &Machine, all: &[Machine]) {
    const KINDS: [Work; 5] = [Work::Sync, Work::Sync, Work::Apply, Work::Snapshot, Work::Restore];
    let mut rng = Rng::with_seed(world.random());
    let least_ms = 1 << rng.u32(..11);
    let time = Duration::from_millis(rng.u64(least_ms..2 * least_ms));
    let victims = if rng.u8(..3) == 0 { all } else { std::slice::from_ref(victim) };
    if let Some(&work) = KINDS.get(rng.usize(..=KINDS.len())) {
        let range = if rng.bool() { time * 9 / 10..=time } else { Duration::ZERO..=time };
        tracing::info!("{work:?} takes {range:?} on {victims:?}");
        return victims.iter().for_each(|it| it.slow_down(work, range.clone()));
    }
    tracing::info!("round trips take up to {time:?} for {victims:?}");
    for victim in victims {
        for other in all.iter().filter(|&it| it != victim && !world.is_partitioned(victim, it)) {
            world.set_link(victim, other, Link::delayed(time / 2));
            world.set_link(other, victim, Link::delayed(time / 2));
        }
    }
}
