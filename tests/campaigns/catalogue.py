"""The campaigns, and which random tests belong to each."""

from collections.abc import Iterable
from dataclasses import dataclass

from sources import Kind, RandomTest


@dataclass(frozen=True)
class Campaign:
    name: str
    subject: str
    paths: tuple[str, ...]
    """It has the random tests whose paths begin like this, unless an earlier campaign has them."""
    weight: int = 1
    """Its share of the time, relative to the others."""
    needs_root: bool = False


def under(folder: str, *names: str) -> tuple[str, ...]:
    return tuple(f"{folder}/{name}" for name in names)


RAFT, NODES, INNER = "tests/raft", "tests/raft/nodes", "leaderboard-app/crates"

CAMPAIGNS = [
    Campaign("raft-sim", "the protocol and the log in simulated clusters", under(RAFT, "search/simulation"), 4),
    Campaign("short-reigns", "leaders that change quickly", under(RAFT, "search/short_reigns"), 2),
    Campaign("envelopes", "a node under arbitrary messages", under(RAFT, "search/envelopes")),
    Campaign("paper", "slow disks and links, and lost chunks of snapshots", under(RAFT, "paper/")),
    Campaign("safety", "Raft's safety properties", under(RAFT, "properties/safety")),
    Campaign("example-driver", "the example driver of raft-core", under(RAFT, "properties/example_driver")),
    Campaign("hosts", "hosts with many groups", under(NODES, "testkit/sim_hosts"), 3),
    Campaign("cluster", "the real driver with one group", under(NODES, "testkit/sim_cluster")),
    Campaign("typed-upgrades", "versions, deadlines and events in upgrades", under(NODES, "typed/random_upgrades")),
    Campaign("typed", "typed state machines", under(NODES, "typed/")),
    Campaign("drills", "availability under lasting faults", under(NODES, "testkit/availability")),
    Campaign("catching-up", "followers that catch up under load", under(NODES, "testkit/catch_up")),
    Campaign("shedding", "overload, and slowness that looks like it", under(NODES, "driver/overload")),
    Campaign("budget", "groups under one budget for their logs", under(NODES, "driver/budget")),
    Campaign("leadership", "priorities, and the loss of a site", under(NODES, "driver/leadership")),
    Campaign("disk-sweep", "two faults at any calls of the disk", under(RAFT, "wal/sweep"), 2),
    Campaign("power-cuts", "the logs on a real ext4", under(RAFT, "wal/real_disk/"), needs_root=True),
    Campaign("shared-log", "many groups in one log", under(RAFT, "wal/shared/one_log"), 3),
    Campaign("logs", "both logs under crashes and damage", (f"{RAFT}/wal/", "raft-wal/"), 2),
    Campaign("recipes", "the code of the library's guide", ("examples/recipes/",)),
    Campaign("mini", "mini-leaderboard", ("examples/mini-leaderboard/",)),
    Campaign("library-parts", "quorums, formats and checkers", (*under(RAFT, "properties/", "search/"), "raft-")),
    Campaign("service", "the whole service in a simulation", ("tests/service/simulation/src/main.rs",), 6),
    Campaign("undo", "undos of random logs against a plain replay", under(INNER, "tools/src/backup/undo")),
    Campaign("archive", "the retention of the continuous backup", under(INNER, "tools/src/backup/archive")),
    Campaign("erasure", "erased names on disks and in answers", ("tests/service/api/erasure",)),
    Campaign("ordered-index", "the B+tree of the rankings", under(INNER, "state/src/ranking/ordered_index")),
    Campaign("footprints", "the count of a state's memory", under(INNER, "state/src/leaderboard/footprint")),
    Campaign("service-parts", "state, HTTP, files and checkers", ("leaderboard-", "tests/service/"), 2),
]

# The search of the sources cannot find these: they have a harness or a loop of their own.
DECLARED = [
    RandomTest(f"{RAFT}/wal/real_disk/power_cuts.rs", "power_cuts_lose_nothing_acknowledged", Kind.SEEDED),
    RandomTest("examples/mini-leaderboard/tests/mini/simulation.rs", "votes_under_random_faults_count_once", Kind.MINI),
    RandomTest("tests/service/simulation/src/main.rs", "simulate-service", Kind.SERVICE),
]

# These check the tests themselves, and would try no new history of the product.
LEFT_OUT = ("tests/size/", "tests/fuzz/")
LEFT_OUT_TESTS = (
    "cases_reach_second_leaders_and_truncated_logs",
    "false_property_shrinks_to_script_that_replays",
    "same_seed_gives_same_report",
)


def campaign_of(path: str) -> Campaign | None:
    return next((campaign for campaign in CAMPAIGNS if path.startswith(campaign.paths)), None)


def wanted(found: Iterable[RandomTest]) -> list[RandomTest]:
    """The tests that campaigns must run. One that gives proptest the seeds of the runner counts as seeded."""
    tests = {(it.path, it.name): it for it in sorted((*found, *DECLARED), key=lambda it: it.kind is Kind.SEEDED)}
    return [it for _, it in sorted(tests.items()) if not it.path.startswith(LEFT_OUT) and it.name not in LEFT_OUT_TESTS]
