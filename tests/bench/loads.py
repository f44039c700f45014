"""The loads, their order and their warm-up: the same for every system."""

import os
import time
from collections.abc import Iterator
from dataclasses import dataclass

from client import Client, Sample

BODY_BYTES = 1024
# Warming with full bodies would fill the disk.
WARM_BODY_BYTES = 100
WARM_SECONDS_PER_TURN = 5
IN_FLIGHT = 256
BATCH, BATCHES_IN_FLIGHT = 64, 32
BACKLOG_TIMEOUT_SECONDS = 120
UNLIMITED = 2**62

SEND, BACKLOG, DRAIN = "async sends", "batch sends", "drain"


@dataclass(frozen=True)
class Plan:
    seconds: float
    rounds: int
    backlog: int


def warm(client: Client, plan: Plan, seconds: float) -> None:
    for topic in ("warm-send", "warm-backlog"):
        client.create_topic(topic)
    deadline = time.monotonic() + seconds
    backlog = _fill(client, "warm-backlog", WARM_BODY_BYTES, plan.backlog // 2).messages
    while time.monotonic() < deadline:
        _drain(client, "warm-backlog", backlog)
        _send(client, "warm-send", WARM_BODY_BYTES, WARM_SECONDS_PER_TURN)


def measure(client: Client, plan: Plan) -> Iterator[tuple[str, Sample]]:
    for topic in ("send", "backlog"):
        client.create_topic(topic)
    for _ in range(plan.rounds):
        # What one load left unwritten is not the next one's work.
        os.sync()
        yield SEND, _send(client, "send", BODY_BYTES, plan.seconds)
    os.sync()
    backlog = _fill(client, "backlog", BODY_BYTES, plan.backlog)
    yield BACKLOG, backlog
    for _ in range(plan.rounds):
        os.sync()
        yield DRAIN, _drain(client, "backlog", backlog.messages)


def _send(client: Client, topic: str, size: int, seconds: float) -> Sample:
    return client.measure("produce", topic, size, 1, IN_FLIGHT, seconds, UNLIMITED)


def _fill(client: Client, topic: str, size: int, messages: int) -> Sample:
    return client.measure(
        "produce", topic, size, BATCH, BATCHES_IN_FLIGHT, BACKLOG_TIMEOUT_SECONDS, messages
    )


def _drain(client: Client, topic: str, backlog: int) -> Sample:
    # The last tenth is left: by then some queues are empty.
    return client.measure("drain", topic, backlog * 9 // 10)
