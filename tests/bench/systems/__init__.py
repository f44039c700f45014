"""The systems under test, a module each: three replicas of one broker group on loopback."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import install
from client import Client
from cluster import NAME_SERVER, Cluster


@dataclass(frozen=True)
class Paths:
    binaries: Path
    work: Path


@dataclass(frozen=True)
class System:
    # What has happened when a send is acknowledged.
    durability: str
    # Runs while the network is still there.
    install: Callable[[Path], None]
    start: Callable[[Cluster, Paths], Client]
    # Its part of --warm: less where only the client is a JVM.
    warm_share: float


def install_remoting_client(work: Path) -> None:
    install.build("classic-load", work, "compile")


def remoting_client(cluster: Cluster, work: Path) -> Client:
    arguments = [
        # Binary headers, as in RocketMQ's own benchmark.
        "-Drocketmq.serialize.type=ROCKETMQ",
        f"-Drocketmq.namesrv.addr={cluster.address(NAME_SERVER)}",
        "RemotingLoop",
    ]
    return Client(cluster, install.class_path("classic-load", work), arguments)
