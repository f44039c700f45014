"""Apache Kafka in KRaft mode: without fsync, and then with it on the same warm cluster."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import install
from cluster import REPLICAS, Cluster

from . import Contender, Paths, System, install_java_clients, java_client

CONTROLLER = 1
CLUSTER_ID = "c2lkZS1ieS1zaWRlLTAwMQ"
# As in kafka-server-start.sh.
JVM_FLAGS = (
    "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35"
)


def _install(work: Path) -> None:
    install.build("kafka", work)
    install_java_clients(work)


def _start(cluster: Cluster, paths: Paths) -> Iterator[Contender]:
    for node in REPLICAS:
        name = f"node{node}"
        java = cluster.java(name, install.class_path("kafka", paths.work))
        file = cluster.properties(f"{name}.properties", _broker(cluster, node))
        storage = [*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file]
        subprocess.run([str(word) for word in storage], check=True, capture_output=True)
        cluster.start_replica(name, [*java, *JVM_FLAGS.split(), "kafka.Kafka", file])
    client = java_client(cluster, paths, "KafkaLoop", ",".join(map(cluster.address, REPLICAS)))
    yield Contender("kafka", "all in-sync replicas have it in the page cache", client)
    client.configure("fsync")
    yield Contender("kafka-fsync", "all in-sync replicas have fsynced", client)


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
        # These only shorten the waits between loads.
        "offsets.topic.num.partitions": 3,
        "share.coordinator.state.topic.num.partitions": 8,
        "log.segment.delete.delay.ms": 100,
        "log.initial.task.delay.ms": 1000,
        "group.initial.rebalance.delay.ms": 0,
        "group.share.heartbeat.interval.ms": 500,
        "group.share.min.heartbeat.interval.ms": 500,
    }


SYSTEM = System(("kafka", "kafka-fsync"), _install, _start)
