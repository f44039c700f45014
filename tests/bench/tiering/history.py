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
# Of the shorter history, and of the messages that stay local after either.
MESSAGES = 150_000
# Small beside the local messages, as the default is in production.
SEGMENT_BYTES = 9 * 2**20
READY_INTERVAL_SECONDS = 0.02
LOCAL_TIME = ("updateBrokerConfig", *BROKER, "-k", "tier.local_time")


def run(setup: Setup) -> Iterator[Row]:
    group = setup.tiered_group(f"log.segment_size={SEGMENT_BYTES}", "raft.auto_replace=true")
    group.create_topics(TOPIC)
    messages = setup.scaled(MESSAGES)
    short, long = _measure(group, messages, messages), _measure(group, 10 * messages, messages)
    for name in short:
        yield row(f"ten times the history: {name}", long[name], short[name])


def _measure(group: Group, history: int, recent: int) -> dict[str, float]:
    def purged() -> None:
        if group.metric("raftmq_log_retained_bytes") > 3 * SEGMENT_BYTES:
            raise Failed("the segments of offloaded messages were not removed")

    group.fill(TOPIC, history - group.acknowledged)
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
        "replacing a replica, s": median(_replace(group, follower) for _ in ROUNDS),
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
