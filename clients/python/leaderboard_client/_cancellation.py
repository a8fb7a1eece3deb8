"""Lets a cancelled task end the blocking call that works for it."""

import threading
import time
from concurrent.futures import CancelledError
from contextvars import ContextVar

cancelled: ContextVar[threading.Event | None] = ContextVar("cancelled", default=None)


def raise_if_cancelled() -> None:
    if (event := cancelled.get()) is not None and event.is_set():
        raise CancelledError


def pause(seconds: float) -> None:
    """Sleeps, and raises as soon as the call is cancelled."""
    if (event := cancelled.get()) is None:
        time.sleep(seconds)
    elif event.wait(seconds):
        raise CancelledError
