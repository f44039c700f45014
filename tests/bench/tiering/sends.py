"""The send rate with tiering on and off, and the CPU time of the brokers and of MinIO."""

import time
from collections.abc import Iterator
from statistics import median
from typing import NamedTuple

from usage import Snapshot

from .group import Group
from .scenario import ROUNDS, Row, Setup, row

TOPIC = "orders"


class Round(NamedTuple):
    rate: float
    # CPU seconds for a million messages, until the last one is offloaded.
    brokers: float
    minio: float
    offload_seconds: float


def run(setup: Setup) -> Iterator[Row]:
    tiered, local = setup.tiered_group(), setup.local_group()

    def measure(group: Group) -> Round:
        before = {it: Snapshot(it, None) for it in (group.cluster, setup.store.cluster)}
        sample = group.send(TOPIC, setup.seconds)
        ended = time.monotonic()
        if group is tiered:
            group.await_offload()
        used = (Snapshot(it, None).since(then) for it, then in before.items())
        brokers, minio = (1e6 * it.server_cpu / sample.messages for it in used)
        return Round(sample.rate, brokers, minio, time.monotonic() - ended)

    rounds: dict[Group, list[Round]] = {tiered: [], local: []}
    for group in rounds:
        group.create_topics(TOPIC)
        # Warms the JVM.
        measure(group)
    for number in ROUNDS:
        for group in (local, tiered) if number % 2 else (tiered, local):
            rounds[group].append(measure(group))
    on, off = (Round(*map(median, zip(*it))) for it in rounds.values())
    yield row("sends: messages/s, tiering on, over off", on.rate, off.rate)
    yield row("sends: brokers' CPU s for a million, on, over off", on.brokers, off.brokers)
    yield row("sends: MinIO's CPU s for a million, over the brokers'", on.minio, on.brokers)
    yield row("sends: from the last one to its offload, s", on.offload_seconds)
    yield row("sends: messages offloaded, all that were acknowledged", tiered.acknowledged)
