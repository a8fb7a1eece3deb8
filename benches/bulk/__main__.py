"""The command."""

import argparse
import asyncio
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from availability import CannotRun
from availability.network import Network
from availability.options import at_least, some_of
from availability.programs import check_machine
from availability.worker import cancel_on_signals

from . import table
from .measure import measure
from .rig import Rig, configure_tcp, prepare
from .rows import ROWS

DESCRIPTION = """\
Measures how much of a link or volume the library uses for bulk data, and prints a table in Markdown.
Exits with 1 if a goal is missed, and with 2 if a row gave no result."""
BUILD = ["cargo", "build", "--release", "--manifest-path", str(Path(__file__).with_name("node") / "Cargo.toml")]
GET_NODE = f"Run `{' '.join(BUILD)}`, and name its bulk-node with --program."


def main() -> int:
    options = parse()
    try:
        # First, because cargo may need the machine's network.
        program = options.program or build_node()
        check_machine()
        return asyncio.run(run(program, options.rows, options.slower, options.allocate))
    except (CannotRun, OSError) as error:
        print(error, file=sys.stderr)
        return 2
    except (asyncio.CancelledError, KeyboardInterrupt):
        return 130


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="benches/bulk/run",
        description=DESCRIPTION,
        epilog="rows:\n" + "\n".join(f"  {name:14}{row.words}" for name, row in ROWS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--rows", metavar="A,B", type=some_of(ROWS), default=list(ROWS), help="default: all")
    add("--program", help="a build of benches/bulk/node (default: build it with cargo)")
    add("--slower", metavar="N", type=at_least(1), default=1, help="on a busy machine: slow all rows at least N times")
    add("--allocate", action="store_true", help="turn on NodeConfig::allocate_segments")
    return parser.parse_args()


def build_node() -> str:
    if not shutil.which("cargo"):
        raise CannotRun(f"cargo is not in the PATH. {GET_NODE}")
    done = subprocess.run([*BUILD, "--message-format=json-render-diagnostics"], stdout=subprocess.PIPE, check=False)
    if done.returncode != 0:
        raise CannotRun("The node cannot be built.")
    messages = map(json.loads, done.stdout.splitlines())
    return next(str(message["executable"]) for message in messages if message.get("executable"))


async def run(program: str, names: list[str], slower: int, allocates: bool) -> int:
    cancel_on_signals()
    os.umask(0o022)  # The machines' users read our files.
    network = Network()
    configure_tcp()
    code = 0
    with tempfile.TemporaryDirectory(prefix="bulk-") as directory:
        programs = prepare(program, Path(directory), GET_NODE)
        print(table.HEAD, flush=True)
        for name in names:
            row = ROWS[name]
            try:
                result = await measure(Rig(network, programs, max(slower, row.slower), allocates), row)
            except CannotRun as error:
                print(f"{name}: {error}", file=sys.stderr)
                code = code or 2
                continue
            print(table.line(row, result), flush=True)
            if table.misses(row, result):
                code = 1
    return code


if __name__ == "__main__":
    sys.exit(main())
