"""NATS JetStream, with its default fsync interval and with an fsync for each write."""

import functools
import json
from collections.abc import Iterator
from pathlib import Path

import install
from cluster import REPLICAS, Cluster

from . import Contender, Paths, System, install_java_clients, java_client

PACKAGE = "github.com/nats-io/nats-server/v2@v2.15.3"
ROUTES = 1


def _install(work: Path) -> None:
    install.go_install(PACKAGE, work / "nats")
    install_java_clients(work)


def _start(cluster: Cluster, paths: Paths, *, fsync: bool) -> Iterator[Contender]:
    routes = [f"nats://{cluster.address(node, ROUTES)}" for node in REPLICAS]
    for node in REPLICAS:
        store = {"store_dir": str(cluster.directory / f"node{node}")}
        config = {
            "server_name": f"n{node}",
            "listen": cluster.address(node),
            "jetstream": {**store, "sync_interval": "always"} if fsync else store,
            "cluster": {"name": "bench", "listen": cluster.address(node, ROUTES), "routes": routes},
        }
        file = cluster.file(f"node{node}.conf", json.dumps(config, indent=1))
        cluster.start_replica(f"node{node}", [paths.work / "nats" / "nats-server", "-c", file])
    cluster.await_line("node0", "metadata leader")
    urls = [f"nats://{cluster.address(node)}" for node in REPLICAS]
    client = java_client(cluster, paths, "NatsLoop", *urls)
    if fsync:
        yield Contender("nats-fsync", "two of three have fsynced their Raft log", client)
    else:
        yield Contender("nats", "two of three have it in the page cache", client)


SYSTEMS = (
    System(("nats-fsync",), _install, functools.partial(_start, fsync=True)),
    System(("nats",), _install, functools.partial(_start, fsync=False)),
)
