"""The command."""

import argparse
import importlib.util
import os
import random
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

from availability import CannotRun
from availability.options import at_least, some_of
from availability.programs import GET_OURS

from . import background, calls, table
from .commands import Commands
from .job import Job, Side, measure
from .leagues import Calendar, Leagues
from .servers import PORTS, Cluster, Valkey, check_ports
from .stalls import Stall

DESCRIPTION = """\
Times whole jobs through the command line and the clients, beside Valkey, and how long other calls wait during
background jobs. Prints tables in Markdown. Exits with 2 if a job gave no result."""
REPOSITORY = Path(__file__).parents[2]
PARTS = ["commands", "python", "javascript", "restart", "snapshot", "background", "leagues"]
GET_VALKEY = "Install Valkey 8 or later, such as `valkey-server` of Debian 13 or of conda-forge."


def main() -> int:
    options = parse()
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # As under `nohup`.
            signal.signal(number, signal.default_int_handler)
    try:
        check_machine(options)
        print(table.HEAD, flush=True)
        stalls = []
        for rows in (large_board, old_leagues):
            with ExitStack() as stack:
                for row in rows(options, stack):
                    if isinstance(row, Job):
                        print(table.line(row.words, measure(row, options.passes)), flush=True)
                    else:
                        stalls.append(row)
        if stalls:
            print("", table.STALLS_HEAD, *map(table.stall_line, stalls), sep="\n")
    except (CannotRun, OSError) as error:
        print(error, file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    return 0


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benches/jobs/run", description=DESCRIPTION)
    add = parser.add_argument
    add("--program", default=str(REPOSITORY / "target/release/leaderboard"), help="default: the release build")
    add("--parts", metavar="A,B", type=some_of(PARTS), default=PARTS, help=f"default: {','.join(PARTS)}")
    add("--baseline-clients", metavar="DIR", type=Path, help="the folder `clients` of another release, to compare with")
    add("--players", metavar="N", type=at_least(1000), default=1_000_000, help="default: a million")
    add("--boards", metavar="N", type=at_least(100), default=19_990, help="for `leagues` (default: %(default)s)")
    add("--passes", metavar="N", type=at_least(1), default=sys.maxsize, help="run each job at most N times")
    ports = f"the first of {PORTS} free ports; Raft's are 1,000 below (default: %(default)s)"
    add("--port", type=at_least(1), default=18080, help=ports)
    return parser.parse_args()


def check_machine(options: argparse.Namespace) -> None:
    if "python" in options.parts and not importlib.util.find_spec("valkey"):
        raise CannotRun("Valkey's Python client is missing. Run `pip install valkey` in an active virtual environment.")
    if "javascript" in options.parts:
        find("node", "Install Node.js 26 or later.")
    if "leagues" in options.parts:
        Calendar.library()
    check_ports(options.port)


def find(program: str, advice: str) -> str:
    if found := shutil.which(program):
        return os.path.abspath(found)
    raise CannotRun(f"There is no program {program}. {advice}")


def large_board(options: argparse.Namespace, stack: ExitStack) -> Iterator[Job | Stall]:
    """Each job must have run before the next is taken. `stack` ends the processes."""
    if set(options.parts) == {"leagues"}:
        return
    server, cli, check_rdb = (find(f"valkey-{name}", GET_VALKEY) for name in ("server", "cli", "check-rdb"))
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="jobs-")))
    cluster = stack.enter_context(closing(Cluster(find(options.program, GET_OURS), directory, options.port, {})))
    valkey = stack.enter_context(closing(Valkey(server, cli, directory, options.port)))
    cluster.wait_until_started()
    valkey.start()
    players = [f"p{number:015x}" for number in random.Random(0).sample(range(1 << 60), options.players)]
    commands = Commands(cluster, valkey, check_rdb, directory, players)
    yield commands.load()
    valkey.wait_for(len(players))

    clients = {Side.OURS: REPOSITORY / "clients"}
    if options.baseline_clients:
        clients[Side.BASELINE] = options.baseline_clients.resolve()

    def own(caller: calls.Caller) -> calls.Caller:
        return stack.enter_context(closing(caller))

    if "restart" in options.parts:
        yield from commands.restarts()
    if "commands" in options.parts:
        yield from commands.jobs()
    if "python" in options.parts:
        callers = {side: own(calls.python_caller(path, cluster)) for side, path in clients.items()}
        yield from calls.jobs("Python", {**callers, Side.VALKEY: own(calls.valkey_caller(valkey))}, players)
    if "javascript" in options.parts:
        callers = {side: own(calls.javascript_caller(path, cluster)) for side, path in clients.items()}
        yield from calls.jobs("JavaScript", callers, players)
    if "snapshot" in options.parts:
        yield commands.snapshot()
    if "background" in options.parts:
        valkey.close()
        yield from background.stalls(cluster, len(players))


def old_leagues(options: argparse.Namespace, stack: ExitStack) -> Iterator[Job | Stall]:
    if "leagues" not in options.parts:
        return
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="jobs-")))
    calendar = Calendar(directory)
    program = find(options.program, GET_OURS)
    cluster = stack.enter_context(closing(Cluster(program, directory, options.port, calendar.environment())))
    cluster.wait_until_started()
    yield from Leagues(cluster, calendar, options.boards).rows()


if __name__ == "__main__":
    sys.exit(main())
