"""A rolling restart under the load of every kind of client, which none of them may notice."""

import time
from collections.abc import Callable, Iterable, Sequence

from java_load import Load

# A request that is lost stalls its client for 30 s. Any lower bound would measure the machine.
MAX_PAUSE_SECONDS = 15


def unnoticed(what: str, loads: Sequence[Load], restarts: Iterable[Callable[[], object]]) -> list[str]:
    """Runs the restarts one after the other, and returns what the clients noticed."""
    for load in loads:
        load.settle()
        load.failures.clear()
    start = time.monotonic()
    for restart in restarts:
        restart()
    noticed = []
    for load in loads:
        load.settle()
        gaps = load.gaps(start)
        print(f"\n  {what}, {load.topic}: pauses {gaps}, {len(load.failures)} failed sends", end=" ", flush=True)
        noticed += load.failures
        noticed += [f"{client} of {load.topic} paused for {gap} s" for client, gap in gaps.items() if gap > MAX_PAUSE_SECONDS]
    return noticed
