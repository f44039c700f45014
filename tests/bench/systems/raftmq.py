"""RaftMQ with default settings, under each of its clients, and the echo server."""

import re
from dataclasses import replace
from functools import partial

from client import Loop, MqBench, Process, run_tool
from cluster import NAME_SERVER, REPLICAS, Cluster, Failed

from . import (
    BINARY,
    CLASSIC,
    FRAMES,
    PEER_LOADS,
    ZONE_LOADS,
    ZONES,
    Contender,
    Context,
    Remoting,
    System,
    install_java_clients,
)

RAFT = 1
METRICS = 2
ELECTED = re.compile(r" role=leader term=(\d+)")
# As for RocketMQ. A default consumer still asks for 32.
LARGE_PULLS = "--set=remoting.max_pull_messages=256"
DURABILITY = "two of three replicas have fsynced their one log"


def start_servers(
    cluster: Cluster, context: Context, *settings: str, dialled: int = RAFT, metrics: bool = False
) -> None:
    binaries = context.servers
    name_server = cluster.address(NAME_SERVER)
    cluster.start_server("namesrv", [binaries / "namesrv", "--listen", name_server])
    peers = ",".join(f"{node + 1}={cluster.address(node, dialled)}" for node in REPLICAS)
    for node in REPLICAS:
        flags = {
            "broker-name": "broker-a",
            "node-id": node + 1,
            "raft-peers": peers,
            "raft-listen": cluster.address(node, RAFT),
            "namesrv": name_server,
            "listen": cluster.address(node),
            "data-dir": cluster.directory / f"node{node}",
        }
        if metrics:
            flags["metrics"] = cluster.address(node, METRICS)
        arguments = [f"--{flag}={value}" for flag, value in flags.items()]
        cluster.start_replica(f"node{node}", [binaries / "broker", *arguments, *settings])
    cluster.until(lambda: _leader(cluster))
    cluster.restore_leader = partial(make_leader, cluster, context, leader_node(cluster))


def make_leader(cluster: Cluster, context: Context, node: int) -> None:
    """Raises `Failed` until this replica leads."""
    if leader_node(cluster) != node:
        arguments = ["-n", cluster.address(NAME_SERVER), "-b", "broker-a", "-i", node + 1]
        run_tool(cluster, context.binaries / "mqadmin", "transferLeader", *arguments)
        raise Failed("leadership had moved")


def _leader(cluster: Cluster) -> str:
    return cluster.address(leader_node(cluster))


def leader_node(cluster: Cluster) -> int:
    """The replica that logged its election in the latest term."""
    elected = {
        int(term): node
        for node in REPLICAS
        for term in ELECTED.findall((cluster.logs / f"node{node}.out").read_text())
    }
    if not elected:
        raise Failed("no leader")
    return elected[max(elected)]


def _create_topic(cluster: Cluster, context: Context, topic: str, queues: int) -> None:
    arguments = ["-n", cluster.address(NAME_SERVER), "-t", topic, "-r", queues, "-w", queues]
    run_tool(cluster, context.binaries / "mqadmin", "updateTopic", *arguments)


def _sdk(cluster: Cluster, context: Context) -> Contender:
    start_servers(cluster, context)
    binary = context.servers / "bench_peers"
    if not binary.exists():
        binary = context.binaries / "bench_peers"
    client = Loop(cluster, Process(cluster, "client", [binary, cluster.address(NAME_SERVER)]))
    return Contender(cluster, client, partial(_create_topic, cluster, context))


def _java(cluster: Cluster, context: Context) -> Contender:
    sdk = _sdk(cluster, context)
    java = context.java(cluster, _leader(cluster), "GrpcLoop")
    return replace(sdk, client=java.client, filler=sdk.client)


def _unary(cluster: Cluster, context: Context, *, forwarded: bool = False) -> Contender:
    start_servers(cluster, context)
    address = partial(cluster.address, NAME_SERVER) if forwarded else partial(_leader, cluster)
    client = MqBench(cluster, context.binaries, address)
    return Contender(cluster, client, partial(_create_topic, cluster, context))


def _echo(cluster: Cluster, context: Context) -> Contender:
    address = cluster.address(0)
    cluster.start_replica("echo", [context.binaries / "mqbench", "echo", "--listen", address])
    cluster.await_line("echo", address)
    client = MqBench(cluster, context.binaries, lambda: address)
    return Contender(cluster, client, lambda _topic, _queues: None)


def _remoting(client: Remoting) -> System:
    def start(cluster: Cluster, context: Context) -> Contender:
        start_servers(cluster, context, LARGE_PULLS)
        return client.connect(cluster, context)

    return System(f"{client.title}; {DURABILITY}", client.loads, start, install_java_clients)


def _spread(cluster: Cluster, context: Context) -> Contender:
    start_servers(cluster, context, LARGE_PULLS, "--set=remoting.route=access-point")
    nodes = ",".join(map(cluster.address, (NAME_SERVER, *REPLICAS)))
    return context.java(cluster, nodes, CLASSIC.main, CLASSIC.encoding_flag)


def _zones(cluster: Cluster, context: Context) -> Contender:
    start_servers(cluster, context, dialled=context.start_relays(cluster, RAFT))
    return CLASSIC.connect(cluster, context)


SYSTEMS = {
    "raftmq-zones": System(
        f"{CLASSIC.title}, {ZONES}; {DURABILITY}", ZONE_LOADS, _zones, install_java_clients
    ),
    "raftmq-remoting": _remoting(CLASSIC),
    "raftmq-spread": System(
        f"{CLASSIC.title}, one at each replica; {DURABILITY}",
        ("single", "sync", "pull-default", "pull"),
        _spread,
        install_java_clients,
    ),
    "raftmq-binary": _remoting(BINARY),
    "raftmq-frames": _remoting(FRAMES),
    "raftmq-java": System(
        f"official Java gRPC client; {DURABILITY}",
        ("single", "sync", "latency", "receive-32"),
        _java,
        install_java_clients,
    ),
    "raftmq-unary": System(f"mqbench, unary gRPC; {DURABILITY}", ("single",), _unary),
    "raftmq-forwarded": System(
        f"mqbench through a NameServer; {DURABILITY}", ("single",), partial(_unary, forwarded=True)
    ),
    "raftmq-sdk": System(
        f"our Rust SDK, which batches; {DURABILITY}",
        (*PEER_LOADS, "single-queue", "receive-32"),
        _sdk,
    ),
    "echo": System("mqbench, unary gRPC; it was validated, and is not stored", ("single",), _echo),
}
# The name of each of our systems when it runs the binaries of --baseline.
BASELINES = {
    name: name.replace("raftmq", "baseline").removesuffix("-unary")
    for name in SYSTEMS
    if name != "echo"
}
SYSTEMS |= {older: SYSTEMS[name] for name, older in BASELINES.items()}
