"""Programs that make the calls of one client, and time them.

Each line of their input is an order in JSON: a `call`, and `groups` with the players of each repetition.
They answer with a line that has the seconds of all repetitions, and their own processor seconds.
"""

import json
import sys
import time
from collections.abc import Callable, Mapping


def serve(calls: Mapping[str, Callable[[list[str]], object]]) -> None:
    for order in map(json.loads, sys.stdin):
        call = calls[order["call"]]
        start, used = time.perf_counter(), time.process_time()
        for players in order["groups"]:
            call(players)
        print(json.dumps([time.perf_counter() - start, time.process_time() - used]), flush=True)
