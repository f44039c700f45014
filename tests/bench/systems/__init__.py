"""The systems under test, a module each: three replicas on loopback."""

import functools
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import install
from client import Client, Loop
from cluster import NAME_SERVER, Cluster
from loads import LOADS

# Only the SDK lets the benchmark choose the messages per call.
JAVA_LOADS = tuple(load for load in LOADS if load != "receive-32")


@dataclass(frozen=True)
class Paths:
    binaries: Path
    baseline: Path
    work: Path


@dataclass(frozen=True)
class Contender:
    """A running cluster with one client."""

    name: str
    # What has happened when a send is acknowledged.
    durability: str
    client: Client
    loads: Sequence[str] = JAVA_LOADS
    needs_warm_up: bool = True


@dataclass(frozen=True)
class System:
    # Of the contenders that `start` yields, one after the other.
    names: Sequence[str]
    # Runs while the network is still there.
    install: Callable[[Path], None]
    start: Callable[[Cluster, Paths], Iterator[Contender]]


@functools.cache
def install_java_clients(work: Path) -> None:
    install.build("bench-load", work, "compile")


def java_client(cluster: Cluster, paths: Paths, *arguments: str) -> Loop:
    java = cluster.java("client", install.class_path("bench-load", paths.work))
    return Loop(cluster, "client", [*java, "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", *arguments])


def remoting(name: str, durability: str, cluster: Cluster, paths: Paths) -> Contender:
    arguments = [
        # Binary headers, as in RocketMQ's own benchmark.
        "-Drocketmq.serialize.type=ROCKETMQ",
        f"-Drocketmq.namesrv.addr={cluster.address(NAME_SERVER)}",
        "RemotingLoop",
    ]
    loads = [load for load in JAVA_LOADS if load != "receive"]
    return Contender(name, durability, java_client(cluster, paths, *arguments), loads)
