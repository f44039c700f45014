"""The loads, their order and their warm-up: the same for every system."""

import itertools
import os
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from client import Client, Command, Sample

BODY_BYTES = 1024
# Warming with full bodies would fill the disk.
WARM_BODY_BYTES = 100
WARM_SECONDS_PER_LOAD = 3
# Warm-up ends when JIT compilers take less than this part of the CPU time in every load.
WARM_COMPILER_SHARE = 0.1
FILL_TIMEOUT_SECONDS = 60
UNLIMITED = 2**62


@dataclass(frozen=True)
class Load:
    title: str
    kind: str
    # Messages in a request. Java consumers have settings of their own.
    batch: int
    in_flight: int


# In the order in which they run: `batch` fills the backlog.
LOADS = {
    "single": Load("single sends, 256 in flight", "produce", 1, 256),
    "latency": Load("one send at a time, p50", "produce", 1, 1),
    "round-trip": Load("send, receive and ack at once", "round-trip", 1, 256),
    "batch": Load("batches of 64, 32 in flight", "produce", 64, 32),
    "receive-32": Load("backlog, each acknowledged, 32 a call", "receive", 32, 64),
    "receive": Load("backlog, each acknowledged", "receive", 1024, 8),
    "pull": Load("backlog, pulled", "pull", 1024, 8),
}
DRAINS = ("receive", "pull")

_topic_numbers = itertools.count()


@dataclass(frozen=True)
class Plan:
    loads: Sequence[str]
    seconds: float
    rounds: int
    backlog: int
    size: int = BODY_BYTES


def warm(client: Client, plan: Plan, limit_seconds: float) -> None:
    """Repeats the loads until the JVMs have compiled them, at least once."""
    deadline = time.monotonic() + limit_seconds
    short = Plan(plan.loads, WARM_SECONDS_PER_LOAD, 1, plan.backlog // 2, WARM_BODY_BYTES)
    while short.loads:
        samples = [(name, it) for name, it in measure(client, short) if name in short.loads]
        cold = [name for name, it in samples if compiler_share(it) >= WARM_COMPILER_SHARE]
        short = replace(short, loads=cold if time.monotonic() < deadline else [])


def compiler_share(sample: Sample) -> float:
    return sample.usage.compiler_cpu / (sample.usage.server_cpu + sample.usage.client_cpu)


def measure(client: Client, plan: Plan) -> Iterator[tuple[str, Sample]]:
    drains = any(LOADS[name].kind in DRAINS for name in plan.loads)
    topic, backlog = "", 0
    for name, load in LOADS.items():
        if name not in plan.loads and not (name == "batch" and drains):
            continue
        for number in range(plan.rounds):
            if load.kind == "round-trip" or (load.kind == "produce" and number == 0):
                topic, backlog = f"topic-{next(_topic_numbers)}", 0
                client.create_topic(topic)
            seconds, most = plan.seconds, UNLIMITED
            if name == "batch":
                seconds, most = FILL_TIMEOUT_SECONDS, plan.backlog // plan.rounds
            elif load.kind in DRAINS:
                # The last tenth is left: by then some queues are empty.
                most = backlog * 9 // 10
            # What one load left unwritten is not the next one's work.
            os.sync()
            sample = client.measure(
                Command(load.kind, topic, plan.size, load.batch, load.in_flight, seconds, most)
            )
            backlog += sample.messages if name == "batch" else 0
            yield name, sample
