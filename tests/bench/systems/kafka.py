"""Apache Kafka in KRaft mode, with an fsync for each write."""

from pathlib import Path

import install
from client import Driver, run_tool
from cluster import REPLICAS, Cluster

from . import Context, System

CONTROLLER = 1
DAY_MS = 86_400_000
CLUSTER_ID = "c2lkZS1ieS1zaWRlLTAwMQ"
# As in kafka-server-start.sh.
JVM_FLAGS = (
    "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35"
)


def _install(work: Path) -> None:
    install.build("kafka", work)


def _start(cluster: Cluster, context: Context) -> Driver:
    for node in REPLICAS:
        name = f"node{node}"
        java = cluster.java(name, install.class_path("kafka", context.work))
        file = cluster.properties(f"{name}.properties", _broker(cluster, node))
        run_tool(cluster, *java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file)
        cluster.start_replica(name, [*java, *JVM_FLAGS.split(), "kafka.Kafka", file])

    servers = ",".join(map(cluster.address, REPLICAS))
    return Driver(cluster, context.jvm(), {"library": "kafka", "servers": servers})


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
        "log.flush.interval.messages": 1,
        "auto.create.topics.enable": "false",
        # A pause must not look like a failure.
        "broker.session.timeout.ms": DAY_MS,
        "replica.lag.time.max.ms": DAY_MS,
        "connections.max.idle.ms": DAY_MS,
        # These only shorten the waits between loads.
        "offsets.topic.num.partitions": 3,
        "group.initial.rebalance.delay.ms": 0,
    }


SYSTEMS = {"kafka": System(_start, ("send-1k", "send-100", "drain-batched"), _install)}
