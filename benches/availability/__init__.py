"""Availability under lasting faults, beside etcd. README.md describes the method.

The command reads its `options`, lets `programs` check the machine, and has `schedule` start a `worker` for each run.
A worker starts a `cluster` of the `leaderboard` or of `etcd` in a `network` of its own. There, `measure` holds one of
the `faults` under a `load`. The `figures` and the verdict of the `ledger` become one of the `results`, and `table`
prints their `summary`.
"""


class CannotRun(Exception):
    """There is no measurement. The text is for the user."""
