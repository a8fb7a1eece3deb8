//! The faults that a drill draws.

use std::time::Duration;

use raft_grpc::{NodeId, StateMachine};
use raft_testkit::{Link, Promise, Work, World};

use crate::eligibility::{Group, Trouble};

pub(super) const FOR_EVER: Duration = Duration::from_hours(1);

pub(super) fn pick<T: Copy>(world: &World, items: &[T]) -> T {
    items[world.random() as usize % items.len()]
}

/// From a millisecond to `max`. The longer times are more common, because the timeouts lie there.
pub(super) fn draw_time(world: &World, max: Duration) -> Duration {
    let halvings = world.random() % pick(world, &[3, 3, 11]);
    let longest_ms = (max.as_millis() as u64 >> halvings).max(1);
    Duration::from_millis(longest_ms - world.random() % longest_ms.div_ceil(2))
}

/// The longest time of each kind of work; zero where it is healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Slowness {
    pub(super) sync: Duration,
    pub(super) round_trip: Duration,
    pub(super) apply: Duration,
    pub(super) snapshot: Duration,
    /// By so much the work may be quicker.
    spread_percent: u32,
}

impl Slowness {
    pub(super) fn of(work: Work, time: Duration) -> Self {
        match work {
            Work::Sync => Self { sync: time, ..Self::default() },
            Work::Apply => Self { apply: time, ..Self::default() },
            _ => Self { snapshot: time, ..Self::default() },
        }
    }

    pub(super) fn of_links(round_trip: Duration) -> Self {
        Self { round_trip, ..Self::default() }
    }

    /// Slowness for which the promise holds even if all nodes have it.
    pub(super) fn draw(world: &World) -> Self {
        let time = |parts: u32| draw_time(world, Promise::LATENCY_MAX / parts);
        let none = Self { spread_percent: pick(world, &[10, 10, 80]), ..Self::default() };
        match world.random() % 8 {
            0..3 => Self { sync: time(1), ..none },
            3 | 4 => Self { round_trip: time(1), ..none },
            5 => Self { apply: time(1), ..none },
            _ => Self {
                sync: time(3),
                round_trip: time(3),
                apply: time(3),
                snapshot: time(1),
                ..none
            },
        }
    }

    /// The *d* of the promise.
    pub(super) fn latency(self) -> Duration {
        self.sync + self.round_trip + self.apply
    }

    pub(super) fn inject<S: StateMachine>(self, world: &World, group: &Group<'_, S>, id: NodeId) {
        let Self { sync, round_trip, apply, snapshot, spread_percent } = self;
        let machine = group.machine(id);
        let times = [
            (Work::Sync, sync),
            (Work::Apply, apply),
            (Work::Snapshot, snapshot),
            (Work::Restore, snapshot),
        ];
        for (work, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
            machine.slow_down(work, time * (100 - spread_percent) / 100..=time);
        }
        if !round_trip.is_zero() {
            set_links(world, group, id, Link::delayed(round_trip / 2));
        }
    }

    /// At least as slow as `shared`. A node that became quicker would rightly get the leader's role.
    fn beside(self, shared: Self) -> Self {
        let slower = |own, shared| if own > shared { own } else { Duration::ZERO };
        Self {
            sync: slower(self.sync, shared.sync),
            round_trip: slower(self.round_trip, shared.round_trip),
            apply: slower(self.apply, shared.apply),
            snapshot: slower(self.snapshot, shared.snapshot),
            spread_percent: if shared == Self::default() {
                self.spread_percent
            } else {
                shared.spread_percent
            },
        }
    }
}

/// A fault of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Killed,
    PowerCut,
    Paused,
    CutOff,
    NoNewConnections,
    /// The node is cut off, and its next restore does not end.
    Loading,
    Ineligible(Trouble),
    Slow(Slowness),
}

impl Fault {
    pub(super) fn draw(world: &World) -> Self {
        match world.random() % 4 {
            0 => pick(
                world,
                &[Self::Killed, Self::PowerCut, Self::Paused, Self::CutOff, Self::NoNewConnections],
            ),
            1 => Self::Ineligible(pick(world, &Trouble::ALL)),
            2 => Self::Slow(Slowness::draw(world)),
            _ => {
                let work = pick(world, &[Work::Sync, Work::Apply, Work::Apply, Work::Snapshot]);
                Self::Slow(Slowness::of(work, draw_time(world, 3 * Promise::LATENCY_MAX)))
            }
        }
    }

    /// The node answers heartbeats, and stores no entries.
    pub(super) fn draw_stuck(world: &World) -> Self {
        let hung_disk = Self::Slow(Slowness::of(Work::Sync, FOR_EVER));
        pick(
            world,
            &[
                hung_disk,
                hung_disk,
                Self::Ineligible(Trouble::FullDisk),
                Self::Ineligible(Trouble::LargePackets),
            ],
        )
    }

    pub(super) fn inject<S: StateMachine>(
        self,
        world: &World,
        group: &Group<'_, S>,
        id: NodeId,
        shared: Slowness,
    ) {
        let machine = group.machine(id);
        match self {
            Self::Killed => machine.kill(),
            Self::PowerCut => machine.power_off(),
            Self::Paused => machine.pause(),
            Self::CutOff => set_links(world, group, id, Link::CUT),
            Self::NoNewConnections => world.set_name(machine.name(), world.unused_address()),
            Self::Loading => {
                machine.slow_down(Work::Restore, FOR_EVER..=FOR_EVER);
                set_links(world, group, id, Link::CUT);
            }
            Self::Ineligible(trouble) => group.inject(world, id, trouble),
            Self::Slow(slowness) => slowness.beside(shared).inject(world, group, id),
        }
    }
}

pub(super) fn set_links<S: StateMachine>(
    world: &World,
    group: &Group<'_, S>,
    id: NodeId,
    link: Link,
) {
    for other in group.voters().into_iter().filter(|&other| other != id) {
        world.set_link(&group.machine(id), &group.machine(other), link);
        world.set_link(&group.machine(other), &group.machine(id), link);
    }
}
