"""RaftMQ with default settings, under each of its clients, and the echo server."""

import re
import urllib.request
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from client import Loop, MqBench, Process, run_tool
from cluster import NAME_SERVER, REPLICAS, Cluster, Failed
from security import SecurityFiles

from . import (
    BINARY,
    CLASSIC,
    FRAMES,
    GRPC_LOADS,
    PEER_LOADS,
    SHIPPED,
    SHIPPED_GRPC,
    SHIPPED_LOADS,
    ZONE_LOADS,
    ZONES,
    Contender,
    Context,
    Remoting,
    System,
    connect_grpc,
    connect_securely,
    install_java_clients,
)

RAFT = 1
METRICS = 2
# HAProxy's port that prefers a replica; with NAME_SERVER, the one for all replicas.
BALANCER = 6
HAPROXY_FILE = Path(__file__).resolve().parents[3] / "deploy/haproxy.cfg"
LAST_INDEX = re.compile(r"^raftmq_raft_last_index\S* (\d+)", re.MULTILINE)
SCRAPE_TIMEOUT_SECONDS = 10
ACCESS_POINT_ROUTES = "--set=remoting.route=access-point"
ELECTED = re.compile(r" role=leader term=(\d+)")
# As for RocketMQ. A default consumer still asks for 32.
LARGE_PULLS = "--set=remoting.max_pull_messages=256"
DURABILITY = "two of three replicas have fsynced their one log"


def replica_flags(
    cluster: Cluster, node: int, broker_name: str, name_server: str, dialled: int = RAFT
) -> list[str]:
    flags = {
        "broker-name": broker_name,
        "node-id": node + 1,
        "raft-peers": ",".join(f"{peer + 1}={cluster.address(peer, dialled)}" for peer in REPLICAS),
        "raft-listen": cluster.address(node, RAFT),
        "namesrv": name_server,
        "listen": cluster.address(node),
        "data-dir": cluster.directory / f"node{node}",
        "metrics": cluster.address(node, METRICS),
    }
    return [f"--{flag}={value}" for flag, value in flags.items()]


def start_haproxy(cluster: Cluster, uses: Sequence[int] = (BALANCER,)) -> None:
    """Runs the shipped file. Each of its sections listens on the ports of `uses`."""

    def bind(node: int) -> str:
        return ",".join(cluster.address(node, use) for use in uses)

    environment = [f"BIND={bind(NAME_SERVER)}"]
    for node in REPLICAS:
        name = f"MQ{node + 1}"
        environment.append(f"{name}={cluster.address(node)}")
        environment.append(f"{name}_METRICS_PORT={cluster.port(node, METRICS)}")
        environment.append(f"BIND_{name}={bind(node)}")
    cluster.start_server("haproxy", ["env", *environment, "haproxy", "-db", "-f", HAPROXY_FILE])


def start_servers(
    cluster: Cluster,
    context: Context,
    *settings: str,
    dialled: int = RAFT,
    security: SecurityFiles | None = None,
    own_settings: Callable[[int], Sequence[str]] = lambda _node: (),
) -> None:
    binaries = context.servers
    name_server = cluster.address(NAME_SERVER)
    secured = security.name_server_flags() if security else []
    cluster.start_server("namesrv", [binaries / "namesrv", "--listen", name_server, *secured])
    for node in REPLICAS:
        arguments = replica_flags(cluster, node, "broker-a", name_server, dialled)
        arguments += [*settings, *own_settings(node)]
        arguments += security.broker_flags() if security else []
        cluster.start_replica(f"node{node}", [binaries / "broker", *arguments])
    cluster.until(lambda: _leader(cluster))
    leader = leader_node(cluster)
    tool_flags = security.tool_flags() if security else []
    cluster.restore_leader = partial(make_leader, cluster, context, leader, *tool_flags)


def make_leader(cluster: Cluster, context: Context, node: int, *tool_flags: str) -> None:
    """Raises `Failed` until this replica leads."""
    if leader_node(cluster) != node:
        arguments = ["-n", cluster.address(NAME_SERVER), "-b", "broker-a", "-i", node + 1]
        run_tool(cluster, context.binaries / "mqadmin", "transferLeader", *arguments, *tool_flags)
        raise Failed("leadership had moved")


def _count_entries(cluster: Cluster) -> None:
    """Lets the loads report their sends in an entry."""

    def last_index() -> int:
        url = f"http://{cluster.address(leader_node(cluster), METRICS)}/metrics"
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(url, timeout=SCRAPE_TIMEOUT_SECONDS) as page:
            return int(LAST_INDEX.findall(page.read().decode())[0])

    cluster.log_entries = last_index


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
        _count_entries(cluster)
        return client.connect(cluster, context)

    return System(f"{client.title}; {DURABILITY}", client.loads, start, install_java_clients)


def _spread(cluster: Cluster, context: Context) -> Contender:
    start_servers(cluster, context, LARGE_PULLS, ACCESS_POINT_ROUTES)
    _count_entries(cluster)
    nodes = ",".join(map(cluster.address, (NAME_SERVER, *REPLICAS)))
    return context.java(cluster, nodes, CLASSIC.main, CLASSIC.encoding_flag)


def _secure(cluster: Cluster, context: Context, *, at_follower: bool = False) -> Contender:
    security = SecurityFiles.create(cluster, context.binaries)
    start_servers(cluster, context, LARGE_PULLS, ACCESS_POINT_ROUTES, security=security)
    _count_entries(cluster)
    follower = (leader_node(cluster) + 1) % len(REPLICAS)
    return connect_securely(cluster, context, *([follower] if at_follower else REPLICAS))


def _grpc(nodes: Sequence[int], cluster: Cluster, context: Context) -> Contender:
    start_servers(cluster, context, security=SecurityFiles.create(cluster, context.binaries))
    _count_entries(cluster)
    return connect_grpc(cluster, context, [cluster.address(node) for node in nodes])


def _haproxy(cluster: Cluster, context: Context) -> Contender:
    # A baseline may be older than the setting.
    settings = run_tool(cluster, context.servers / "broker", "--dev", "--print-config")

    def leader_address(node: int) -> list[str]:
        flag = f"--set=remoting.leader_advertise={cluster.address(node, BALANCER)}"
        return [flag] if "leader_advertise" in settings else []

    shared = cluster.address(NAME_SERVER, BALANCER)
    start_servers(
        cluster,
        context,
        LARGE_PULLS,
        f"--set=remoting.advertise={shared}",
        security=SecurityFiles.create(cluster, context.binaries),
        own_settings=leader_address,
    )
    _count_entries(cluster)
    start_haproxy(cluster)
    return connect_securely(cluster, context, *(NAME_SERVER for _ in REPLICAS))


def _zones(cluster: Cluster, context: Context) -> Contender:
    start_servers(cluster, context, dialled=context.start_relays(cluster, RAFT))
    return CLASSIC.connect(cluster, context)


SYSTEMS = {
    "raftmq-haproxy": System(
        f"{SHIPPED}, behind the shipped HAProxy file; {DURABILITY}",
        SHIPPED_LOADS,
        _haproxy,
        install_java_clients,
    ),
    "raftmq-service": System(
        f"{SHIPPED}, one at each replica; {DURABILITY}",
        SHIPPED_LOADS,
        _secure,
        install_java_clients,
    ),
    "raftmq-grpc": System(
        f"{SHIPPED_GRPC}, at the NameServer; {DURABILITY}",
        GRPC_LOADS,
        partial(_grpc, [NAME_SERVER for _ in REPLICAS]),
        install_java_clients,
    ),
    "raftmq-grpc-spread": System(
        f"{SHIPPED_GRPC}, one at each replica; {DURABILITY}",
        GRPC_LOADS,
        partial(_grpc, REPLICAS),
        install_java_clients,
    ),
    "raftmq-follower": System(
        f"a classic Java client with TLS and a user, at a follower; {DURABILITY}",
        ("single", "sync", "trickle"),
        partial(_secure, at_follower=True),
        install_java_clients,
    ),
    "raftmq-zones": System(
        f"{CLASSIC.title}, {ZONES}; {DURABILITY}", ZONE_LOADS, _zones, install_java_clients
    ),
    "raftmq-remoting": _remoting(CLASSIC),
    "raftmq-spread": System(
        f"{CLASSIC.title}, one at each replica; {DURABILITY}",
        SHIPPED_LOADS,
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
