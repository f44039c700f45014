"""RaftMQ with default settings."""

from client import Client
from cluster import NAME_SERVER, REPLICAS, Cluster

from . import Paths, System, install_remoting_client, remoting_client

RAFT = 1


def start(cluster: Cluster, paths: Paths) -> Client:
    name_server = cluster.address(NAME_SERVER)
    cluster.start_server("namesrv", [paths.binaries / "namesrv", "--listen", name_server])
    peers = ",".join(f"{node + 1}={cluster.address(node, RAFT)}" for node in REPLICAS)
    for node in REPLICAS:
        flags = {
            "broker-name": "broker-a",
            "node-id": node + 1,
            "raft-peers": peers,
            "namesrv": name_server,
            "listen": cluster.address(node),
            "data-dir": cluster.directory / f"node{node}",
        }
        arguments = [f"--{flag}={value}" for flag, value in flags.items()]
        cluster.start_replica(f"node{node}", [paths.binaries / "broker", *arguments])
    return remoting_client(cluster, paths.work)


SYSTEM = System("two of three replicas have fsynced", install_remoting_client, start, 0.4)
