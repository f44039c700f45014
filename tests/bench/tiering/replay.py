"""Replays of one topic among 100 from a distant store, and the latency of sends beside them."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import NamedTuple

from cluster import REPLICAS, Failed
from usage import Snapshot

from .group import BODY_BYTES, Group
from .scenario import Row, Setup, row

TOPICS = 100
LARGE, SMALL, LIVE = "history", "history-1", "live"
LARGE_MESSAGES = 300_000
SMALL_MESSAGES = 1000
CACHE_MIB = 64
MIN_CACHE_MIB = 16
# The large topic and the small ones are written in turn.
FILL_STEPS = 5
WARM_UP_REPLAYS = 3
SENDS_PER_SECOND = 1000
TIMEOUT_SECONDS = 120
DELIVERED = "rocketmq_messages_out_total"
FETCHED = "raftmq_tier_fetched_bytes_total"


class Replay(NamedTuple):
    rate: float
    first_seconds: float
    # The client waits a second before its first rebalance.
    first_since_rebalance: float
    fetched_mib: float
    delivered_mib: float


def run(setup: Setup) -> Iterator[Row]:
    cache = f"tier.cache_size={max(setup.scaled(CACHE_MIB), MIN_CACHE_MIB)}MiB"
    tiered, local = setup.tiered_group(cache, delayed=True), setup.local_group()
    large, small = _fill(setup, tiered)
    _fill(setup, local)
    tiered.await_offload()
    for _ in range(WARM_UP_REPLAYS):
        _replay(local, LARGE, large)
    yield from _compare(tiered, local, large)
    one = _replay(tiered, SMALL, small)
    yield row("small replay: MiB fetched, over delivered", one.fetched_mib, one.delivered_mib)
    yield from _latencies(setup, tiered, local, large)
    tiered.await_offload()
    yield row("replay: messages offloaded, all that were acknowledged", tiered.acknowledged)


def _fill(setup: Setup, group: Group) -> tuple[int, int]:
    """Returns the messages of the large topic, and of a small one."""
    group.create_topics(LARGE, LIVE, *(f"{LARGE}-{number}" for number in range(1, TOPICS)))
    each, large = setup.scaled(SMALL_MESSAGES) // FILL_STEPS, 0
    for _ in range(FILL_STEPS):
        group.fill_interleaved(LARGE, TOPICS, each)
        large += each + group.fill(LARGE, setup.scaled(LARGE_MESSAGES) // FILL_STEPS)
    return large, each * FILL_STEPS


def _compare(tiered: Group, local: Group, messages: int) -> Iterator[Row]:
    replays: dict[Group, list[Replay]] = {tiered: [], local: []}
    # Each replica serves one round, so that each round begins with an empty cache.
    for node in REPLICAS:
        for group in replays:
            group.make_leader(node)
        if tiered.metric(FETCHED):
            raise Failed("the cache is not cold")
        for group in (local, tiered) if node % 2 else (tiered, local):
            replays[group].append(_replay(group, LARGE, messages))
    if any(it.fetched_mib < it.delivered_mib for it in replays[tiered]):
        raise Failed("a replay did not come from the store")
    cold, base = (Replay(*map(median, zip(*rounds))) for rounds in replays.values())
    yield row("replay: messages in each", messages)
    yield row("replay: MiB fetched, over delivered", cold.fetched_mib, cold.delivered_mib)
    yield row("replay: messages/s, over local", cold.rate, base.rate)
    yield row("replay: first message, s, over local", cold.first_seconds, base.first_seconds)
    since_rebalance = (it.first_since_rebalance for it in (cold, base))
    yield row("replay: the same since the rebalance, s, over local", *since_rebalance)


def _latencies(setup: Setup, tiered: Group, local: Group, messages: int) -> Iterator[Row]:
    def p99(group: Group) -> float:
        return group.paced_p99_ms(LIVE, setup.seconds, SENDS_PER_SECOND)

    with ThreadPoolExecutor() as background:

        def during_replays(group: Group) -> float:
            sends = background.submit(p99, group)
            while not sends.done():
                _replay(group, LARGE, messages)
            return sends.result()

        local_quiet, local_busy = p99(local), during_replays(local)
        quiet, busy = p99(tiered), during_replays(tiered)
        yield row("send p99, ms: tiering on, over off", quiet, local_quiet)
        yield row("send p99, ms: during tiered replays, over none", busy, quiet)
        yield row("send p99, ms: during tiered replays, over local ones", busy, local_busy)
        with setup.relay.outage():
            blocked = background.submit(_replay, tiered, LARGE, messages)
            outage = p99(tiered)
        blocked.result()
        yield row("send p99, ms: during an outage, over none", outage, quiet)


def _replay(group: Group, topic: str, messages: int) -> Replay:
    """A new default push consumer reads the topic. Both it and the leader count the messages."""
    command = {"kind": "replay", "topic": topic, "seconds": TIMEOUT_SECONDS, "most": messages}
    delivered, fetched = group.metric(DELIVERED), group.metric(FETCHED)
    start = Snapshot(group.cluster, None)
    result, (first, _), _ = group.driver.call(command)
    delivered, fetched = group.metric(DELIVERED) - delivered, group.metric(FETCHED) - fetched
    if result["seconds"] >= TIMEOUT_SECONDS:
        raise Failed(f"the consumer did not receive all {messages} messages of {topic}")
    if delivered != messages:
        raise Failed(f"{topic} has {messages} messages, and the leader delivered {delivered:.0f}")
    rate = result["messages"] / result["seconds"]
    waits = first.since(start).seconds, result["first_seconds"]
    return Replay(rate, *waits, fetched / 2**20, messages * BODY_BYTES / 2**20)
