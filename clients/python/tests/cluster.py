"""The real cluster that all tests share. It starts when this module is imported."""

import atexit
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from leaderboard_client import Leaderboard
from servers import PORTS, until

PROGRAM = os.environ["LEADERBOARD_PROGRAM"]


def run(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, *args], capture_output=True, text=True, check=True)


def wait_until_ready(urls: list[str]) -> None:
    for url in urls:
        Leaderboard(url, timeout=60).request("GET", "/readyz")


class Cluster:
    """`leaderboard cluster`. Its three nodes and its balancer are known by their URLs."""

    def __init__(self) -> None:
        self._dir = Path(tempfile.mkdtemp())
        keys, self._secrets = self._dir / "keys", self._dir / "secrets"
        made = run("key", "new", "--name", "test", "--scope", "admin")
        self.admin_key = re.findall(r"lbk_\w+", made.stderr)[0]
        staff = run("key", "new", "--name", "staff", "--scope", "moderate")
        self.moderator_key = re.findall(r"lbk_\w+", staff.stderr)[0]
        keys.write_text(made.stdout + staff.stdout)
        self._secrets.write_text(run("key", "new-secret", "--name", "test").stdout)
        port, *_ = itertools.islice(PORTS, 4)
        command = [PROGRAM, "cluster", "--output=json", "--direct", "--no-backup", f"--base-port={port}"]
        command += [f"--api-keys={keys}", f"--api-key={self.admin_key}", f"--token-keys={self._secrets}"]
        command += [f"--data-dir={self._dir}", "--node-option=--log=error", "--balancer-option=--log=error"]
        self._launcher = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        atexit.register(self._stop)
        started = json.loads(self._launcher.stdout.readline())
        self.urls = [f"http://{it['http']}" for it in (started["balancer"], *started["nodes"])]
        self.balancer = self.urls[0]
        self.admin = Leaderboard(self.urls, token=self.admin_key)
        wait_until_ready(self.urls)

    def _command(self, verb: str, urls: list[str]) -> None:
        for url in urls:
            print(verb, self.urls.index(url) or "b", file=self._launcher.stdin, flush=True)
        for _ in urls:
            refused = json.loads(self._launcher.stdout.readline())["refused"]
            assert not refused, refused

    def kill(self, urls: list[str]) -> None:
        self._command("kill", urls)

    def restart(self, urls: list[str]) -> None:
        self._command("restart", urls)
        wait_until_ready(urls)

    def _stop(self) -> None:
        """Also prints the errors that the processes have logged."""
        self._launcher.communicate()
        sys.stderr.writelines(log.read_text() for log in self._dir.glob("*.log"))
        shutil.rmtree(self._dir)

    def leader(self) -> str:
        return self.urls[until(lambda: self.admin.request("GET", "/v1/cluster")["leader"])]

    def create_board(self, board: str, **rules: object) -> None:
        self.admin.request("PUT", "/v1/boards/{board}", {"board": board}, {"operator": "sum", **rules})

    def sign(self, player: str, board: str = "default") -> str:
        options = f"--token-keys={self._secrets}", f"--player={player}", f"--board={board}"
        return run("key", "sign", *options).stdout


CLUSTER = Cluster()
