"""NATS JetStream, with an fsync for each write."""

import json
from pathlib import Path

import install
from client import Driver
from cluster import REPLICAS, Cluster

from . import Context, System

PACKAGE = "github.com/nats-io/nats-server/v2@v2.15.3"
ROUTES = 1


def _install(work: Path) -> None:
    install.go_install(PACKAGE, work / "nats")


def _start(cluster: Cluster, context: Context) -> Driver:
    routes = [f"nats://{cluster.address(node, ROUTES)}" for node in REPLICAS]
    for node in REPLICAS:
        config = {
            "server_name": f"n{node}",
            "listen": cluster.address(node),
            "jetstream": {"store_dir": str(cluster.directory / f"node{node}"), "sync_interval": "always"},
            "cluster": {"name": "bench", "listen": cluster.address(node, ROUTES), "routes": routes},
        }
        file = cluster.file(f"node{node}.conf", json.dumps(config, indent=1))
        cluster.start_replica(f"node{node}", [context.work / "nats" / "nats-server", "-c", file])
    cluster.await_line("node0", "metadata leader")

    servers = ",".join(f"nats://{cluster.address(node)}" for node in REPLICAS)
    return Driver(cluster, context.jvm(), {"library": "nats", "servers": servers})


SYSTEMS = {"nats": System(_start, ("send-1k", "send-100"), _install)}
