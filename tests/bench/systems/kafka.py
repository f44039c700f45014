"""Apache Kafka in KRaft mode: without fsync, and with an fsync for each write."""

import functools
import subprocess
from pathlib import Path

import install
from cluster import REPLICAS, Cluster

from . import PEER_LOADS, Contender, Context, System, install_java_clients

CONTROLLER = 1
DAY_MS = 86_400_000
CLUSTER_ID = "c2lkZS1ieS1zaWRlLTAwMQ"
# As in kafka-server-start.sh.
JVM_FLAGS = (
    "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35"
)


def _install(work: Path) -> None:
    install.build("kafka", work)
    install_java_clients(work)


def _start(cluster: Cluster, context: Context, *, fsync: bool) -> Contender:
    flush = {"log.flush.interval.messages": 1} if fsync else {}
    for node in REPLICAS:
        name = f"node{node}"
        java = cluster.java(name, install.class_path("kafka", context.work))
        file = cluster.properties(f"{name}.properties", {**_broker(cluster, node), **flush})
        storage = [*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file]
        subprocess.run([str(word) for word in storage], check=True, capture_output=True)
        cluster.start_replica(name, [*java, *JVM_FLAGS.split(), "kafka.Kafka", file])
    return context.java(cluster, ",".join(map(cluster.address, REPLICAS)), "KafkaLoop")


def _broker(cluster: Cluster, node: int) -> dict[str, object]:
    voters = (f"{voter}@{cluster.address(voter, CONTROLLER)}" for voter in REPLICAS)
    client, controller = cluster.address(node), cluster.address(node, CONTROLLER)
    return {
        "process.roles": "broker,controller",
        "node.id": node,
        "log.dirs": cluster.directory / f"node{node}",
        "controller.quorum.voters": ",".join(voters),
        "listeners": f"PLAINTEXT://{client},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER",
        "min.insync.replicas": 2,
        "auto.create.topics.enable": "false",
        # A pause must not look like a failure.
        "broker.session.timeout.ms": DAY_MS,
        "replica.lag.time.max.ms": DAY_MS,
        "connections.max.idle.ms": DAY_MS,
        # These only shorten the waits between loads.
        "offsets.topic.num.partitions": 3,
        "share.coordinator.state.topic.num.partitions": 8,
        "group.initial.rebalance.delay.ms": 0,
        "group.share.heartbeat.interval.ms": 500,
        "group.share.min.heartbeat.interval.ms": 500,
    }


SYSTEMS = {
    name: System(
        f"Kafka's Java client; all three replicas have {stored}",
        (*PEER_LOADS, "single-queue"),
        functools.partial(_start, fsync=fsync),
        _install,
    )
    for name, fsync, stored in (
        ("kafka-fsync", True, "fsynced the partition's own file"),
        ("kafka", False, "it in the page cache"),
    )
}
