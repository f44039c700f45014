"""Local disk, snapshot size and the time to replace a replica, at ten times the history."""

import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from client import run_tool
from cluster import REPLICAS, Failed

from .group import BROKER, Group
from .scenario import ROUNDS, Row, Setup, row

TOPIC = "orders"
# The state also remembers the last 2**20 sends, for deduplication. Both histories fill that window.
SHORT_HISTORY = 1_100_000
# The state depends on the number of messages, not on their size.
HISTORY_BODY_BYTES = 64
LOCAL_MESSAGES = 150_000
# Small beside the local messages, as the default is in production.
SEGMENT_BYTES = 9 * 2**20
READY_INTERVAL_SECONDS = 0.02
LOCAL_TIME = ("updateBrokerConfig", *BROKER, "-k", "tier.local_time")


def run(setup: Setup) -> Iterator[Row]:
    group = setup.tiered_group(f"log.segment_size={SEGMENT_BYTES}", "raft.auto_replace=true")
    group.create_topics(TOPIC)
    history, recent = setup.scaled(SHORT_HISTORY), setup.scaled(LOCAL_MESSAGES)

    def rounds_at(messages: int) -> list[dict[str, float]]:
        # Each round adds its local messages to the history, so the middle one has `messages`.
        group.fill(TOPIC, messages - recent - group.acknowledged, HISTORY_BODY_BYTES)
        return [_measure(group, recent) for _ in ROUNDS]

    short, long = rounds_at(history), rounds_at(10 * history)
    for name in short[0]:
        medians = (median(it[name] for it in rounds) for rounds in (long, short))
        yield row(f"ten times the history: {name}", *medians)


def _measure(group: Group, recent: int) -> dict[str, float]:
    def purged() -> None:
        if group.metric("raftmq_log_retained_bytes") > 3 * SEGMENT_BYTES:
            raise Failed("the segments of offloaded messages were not removed")

    group.await_offload()
    group.cluster.until(purged)
    offloaded = group.acknowledged
    group.admin(*LOCAL_TIME, "-v", "1h")
    group.fill(TOPIC, recent)
    leader = group.leader()
    data, backup = (group.cluster.directory / it for it in (f"node{leader}", "backup"))
    # Makes the leader take a snapshot.
    group.admin("backup", *BROKER, "-i", leader + 1, "--to", backup, "--rate", "1GiB")
    shutil.rmtree(backup)
    follower = (leader + 1) % len(REPLICAS)
    values = {
        "messages offloaded": offloaded,
        "local disk, MiB": _disk_mib(group, data),
        "state on that disk, MiB": _disk_mib(group, data / "state"),
        "snapshot, MiB": _disk_mib(group, next(data.rglob("snapshot"))),
        "replacing a replica, s": _replace(group, follower),
    }
    group.admin(*LOCAL_TIME, "--own")
    group.await_offload()
    return values


def _disk_mib(group: Group, path: Path) -> float:
    outputs: list[str] = []
    # du fails if a compaction removes a file meanwhile.
    group.cluster.until(lambda: outputs.append(run_tool(group.cluster, "du", "-sk", path)))
    return int(outputs[0].split()[0]) / 1024


def _replace(group: Group, node: int) -> float:
    group.cluster.wipe_replica(f"node{node}")
    began = time.monotonic()
    group.cluster.until(lambda: group.get(node, "/ready"), READY_INTERVAL_SECONDS)
    return time.monotonic() - began
