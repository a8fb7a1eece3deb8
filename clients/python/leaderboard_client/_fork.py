"""Keeps a forked process from the locks of its parent, whose other threads do not exist in it."""

import os
from collections.abc import Callable
from typing import Generic, TypeVar

_T = TypeVar("_T")


class PerProcess(Generic[_T]):
    """A value that each process creates for itself.

    The process id tells them apart, because a server that forks in C may skip `os.register_at_fork`.
    """

    def __init__(self, create: Callable[[], _T]) -> None:
        self._create = create
        self._values: dict[int, _T] = {}

    def get(self) -> _T:
        process = os.getpid()
        if process not in self._values:
            # `setdefault` is atomic, so threads that race here get the same value.
            self._values.setdefault(process, self._create())
        return self._values[process]
