"""Checks the machine, and prepares the programs once for all runs."""

import hashlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from . import CannotRun, etcd, network
from .cluster import System
from .options import Options
from .tunnel import TUN

PACKAGES = {"cc": "gcc libc6-dev", "ip": "iproute2", "nft": "nftables", "tc": "iproute2"}
OLDEST_ETCD = (3, 5, 16)
GET_ETCD = (
    "Install etcd 3.5.16 or later, such as `etcd-server` of Debian 13; unpacked with `dpkg -x`, it also runs on "
    "Debian 12. Name it with --etcd, or measure without it: --systems ours."
)
GET_OURS = "Run `cargo build --release`, or name the leaderboard with --program."
GET_BASELINE = "Name the program `leaderboard` of an earlier release with --baseline."


def check_machine() -> None:
    if sys.platform != "linux" or os.geteuid() != 0:
        raise CannotRun("Run this as root, on Linux: it makes network namespaces, and gives each node a user.")
    if missing := sorted({package for tool, package in PACKAGES.items() if not shutil.which(tool)}):
        raise CannotRun(f"Tools are missing. On Debian, run: apt-get install {' '.join(missing)}")
    if not os.path.exists(TUN):
        raise CannotRun(f"{TUN} is missing. Run `modprobe tun`, or give the container this device.")
    network.Network()  # If the kernel refuses, say so once, and not for each run.


def prepare(options: Options, directory: Path) -> list[System]:
    directory.chmod(0o755)
    systems = []
    for name in options.systems:
        if name in etcd.TIMEOUTS:
            program = install(options.etcd, directory / "etcd", GET_ETCD)
            slow_sync = compile_slow_sync(directory / "slow_sync", "-pthread")
            version = etcd_version(output_of([slow_sync, program, "--version"]))
            election, heartbeat = etcd.TIMEOUTS[name]
            words = f"etcd {version}, with pre-vote, an election timeout of {election:,} ms"
            words += f" and a heartbeat every {heartbeat} ms"
        else:
            given, advice = (options.program, GET_OURS) if name == "ours" else (str(options.baseline), GET_BASELINE)
            program = install(given, directory / name, advice)
            slow_sync = compile_slow_sync(directory / "slow_sync.so", "-DPRELOAD", "-shared", "-fPIC")
            version = output_of([program, "--version"]).partition("\n")[0]
            if not version.startswith("leaderboard"):
                raise CannotRun(f"{given} is not the leaderboard. {advice}")
            words = f"{version}, with default options"
        with open(program, "rb") as file:
            build = hashlib.file_digest(file, "sha256").hexdigest()[:12]
        systems.append(System(name, words, build, program, slow_sync))
    return systems


def etcd_version(output: str) -> str:
    found = re.search(r"etcd Version: (\d+\.\d+\.\d+)", output)
    if not found:
        raise CannotRun(f"The program given as etcd names no version of etcd. {GET_ETCD}")
    if tuple(map(int, found[1].split("."))) < OLDEST_ETCD:
        raise CannotRun(f"etcd {found[1]} is too old for a fair comparison. {GET_ETCD}")
    return found[1]


def install(program: str, copy: Path, advice: str) -> str:
    """Copies it, since the machines' users may not enter its folder, and a build may replace it meanwhile."""
    found = shutil.which(program)
    if not found:
        raise CannotRun(f"There is no program {program}. {advice}")
    if not copy.exists():
        shutil.copyfile(found, copy)
        copy.chmod(0o755)
    return str(copy)


def compile_slow_sync(output: Path, *flags: str) -> str:
    if not output.exists():
        output_of(["cc", *flags, "-o", str(output), str(Path(__file__).with_name("slow_sync.c"))])
    return str(output)


def output_of(command: list[str]) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CannotRun(f"`{' '.join(command)}` failed: {done.stderr.strip()}")
    return done.stdout
