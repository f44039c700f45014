"""RaftMQ with default settings, under each of its clients, and the echo server."""

from collections.abc import Iterator
from pathlib import Path

from client import Loop, MqBench
from cluster import NAME_SERVER, REPLICAS, Cluster, Failed
from loads import LOADS

from . import Contender, Paths, System, install_java_clients, remoting

RAFT = 1
DURABILITY = "two of three replicas have fsynced"


def _start(cluster: Cluster, binaries: Path, *settings: str) -> str:
    """Returns the NameServer's address."""
    name_server = cluster.address(NAME_SERVER)
    cluster.start_server("namesrv", [binaries / "namesrv", "--listen", name_server])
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
        cluster.start_replica(f"node{node}", [binaries / "broker", *arguments, *settings])
    cluster.until(lambda: _leader(cluster))
    return name_server


def _leader(cluster: Cluster) -> str:
    for node in REPLICAS:
        roles = (cluster.logs / f"node{node}.out").read_text().split(" role=")
        if roles[-1].startswith("leader"):
            return cluster.address(node)
    raise Failed("no leader")


def _unary(name: str, client: MqBench, durability: str = DURABILITY) -> Contender:
    return Contender(name, durability, client, ["single"], needs_warm_up=False)


def _sdk(cluster: Cluster, paths: Paths) -> Iterator[Contender]:
    name_server = _start(cluster, paths.binaries)
    client = Loop(cluster, "client", [paths.binaries / "bench_peers", name_server])
    yield Contender("raftmq-sdk", DURABILITY, client, list(LOADS), needs_warm_up=False)


def _grpc(cluster: Cluster, paths: Paths) -> Iterator[Contender]:
    name_server = _start(cluster, paths.binaries)
    yield _unary("raftmq-unary", MqBench(cluster, paths.binaries, _leader(cluster), name_server))
    yield _unary("raftmq-forwarded", MqBench(cluster, paths.binaries, name_server, name_server))


def _baseline(cluster: Cluster, paths: Paths) -> Iterator[Contender]:
    name_server = _start(cluster, paths.baseline)
    yield _unary("baseline", MqBench(cluster, paths.binaries, _leader(cluster), name_server))


def _echo(cluster: Cluster, paths: Paths) -> Iterator[Contender]:
    address = cluster.address(0)
    cluster.start_replica("echo", [paths.binaries / "mqbench", "echo", "--listen", address])
    cluster.await_line("echo", address)
    client = MqBench(cluster, paths.binaries, address, None)
    yield _unary("echo", client, "it was validated; nothing is stored")


def _remoting(cluster: Cluster, paths: Paths) -> Iterator[Contender]:
    # As for RocketMQ.
    _start(cluster, paths.binaries, "--set=remoting.max_pull_messages=256")
    yield remoting("raftmq-remoting", DURABILITY, cluster, paths)


def _nothing_to_install(_work: Path) -> None:
    pass


SYSTEMS = (
    System(("raftmq-unary", "raftmq-forwarded"), _nothing_to_install, _grpc),
    System(("baseline",), _nothing_to_install, _baseline),
    System(("echo",), _nothing_to_install, _echo),
    System(("raftmq-remoting",), install_java_clients, _remoting),
    System(("raftmq-sdk",), _nothing_to_install, _sdk),
)
