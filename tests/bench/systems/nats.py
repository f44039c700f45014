"""NATS JetStream, with its default fsync interval and with an fsync for each write."""

import functools
import json
from pathlib import Path

import install
from cluster import REPLICAS, Cluster

from . import PEER_LOADS, ZONE_LOADS, ZONES, Contender, Context, System, install_java_clients

PACKAGE = "github.com/nats-io/nats-server/v2@v2.15.3"
ROUTES = 1


def _install(work: Path) -> None:
    install.go_install(PACKAGE, work / "nats")
    install_java_clients(work)


def _start(cluster: Cluster, context: Context, *, fsync: bool, zones: bool = False) -> Contender:
    dialled = context.start_relays(cluster, ROUTES) if zones else ROUTES
    routes = [f"nats://{cluster.address(node, dialled)}" for node in REPLICAS]
    for node in REPLICAS:
        store = {"store_dir": str(cluster.directory / f"node{node}")}
        config = {
            "server_name": f"n{node}",
            "listen": cluster.address(node),
            "jetstream": {**store, "sync_interval": "always"} if fsync else store,
            "cluster": {
                "name": "bench",
                "listen": cluster.address(node, ROUTES),
                "advertise": cluster.address(node, dialled),
                "routes": routes,
            },
        }
        file = cluster.file(f"node{node}.conf", json.dumps(config, indent=1))
        cluster.start_replica(f"node{node}", [context.work / "nats" / "nats-server", "-c", file])
    cluster.await_line("node0", "metadata leader")
    urls = [f"nats://{cluster.address(node)}" for node in REPLICAS]
    return context.java(cluster, ",".join(urls), "NatsLoop")


SYSTEMS = {
    name: System(
        f"NATS's Java client; two of three have {stored}",
        PEER_LOADS,
        functools.partial(_start, fsync=fsync),
        _install,
    )
    for name, fsync, stored in (
        ("nats-fsync", True, "fsynced their Raft log"),
        ("nats", False, "it in the page cache"),
    )
}
SYSTEMS["nats-zones"] = System(
    f"NATS's Java client, {ZONES}; two of three have fsynced their Raft log",
    ZONE_LOADS,
    functools.partial(_start, fsync=True, zones=True),
    _install,
)
