"""RaftMQ with default settings, and the places at which its clients connect."""

import re
import urllib.request
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from client import Driver, run_tool
from cluster import NAME_SERVER, REPLICAS, Cluster, Failed
from loads import LOADS
from security import SecurityFiles

from . import SECURE_LOADS, Context, System

RAFT = 1
METRICS = 2
# HAProxy's port that prefers a replica; with NAME_SERVER, the one for all replicas.
BALANCER = 6
HAPROXY_FILE = Path(__file__).resolve().parents[3] / "deploy/haproxy.cfg"
LAST_INDEX = re.compile(r"^raftmq_raft_last_index\S* (\d+)", re.MULTILINE)
SCRAPE_TIMEOUT_SECONDS = 10
ACCESS_POINT_ROUTES = "--set=remoting.route=access-point"
ELECTED = re.compile(r" role=leader term=(\d+)")


def replica_flags(cluster: Cluster, node: int, broker_name: str, name_server: str) -> list[str]:
    flags = {
        "broker-name": broker_name,
        "node-id": node + 1,
        "raft-peers": ",".join(f"{peer + 1}={cluster.address(peer, RAFT)}" for peer in REPLICAS),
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
    security: SecurityFiles | None = None,
    own_settings: Callable[[int], Sequence[str]] = lambda _node: (),
) -> None:
    binaries = context.binaries
    name_server = cluster.address(NAME_SERVER)
    secured = security.name_server_flags() if security else []
    cluster.start_server("namesrv", [binaries / "namesrv", "--listen", name_server, *secured])
    for node in REPLICAS:
        arguments = replica_flags(cluster, node, "broker-a", name_server)
        arguments += [*settings, *own_settings(node)]
        arguments += security.broker_flags() if security else []
        cluster.start_replica(f"node{node}", [binaries / "broker", *arguments])
    cluster.until(lambda: leader_node(cluster))
    leader = leader_node(cluster)
    tool_flags = security.tool_flags() if security else []
    cluster.restore_leader = partial(make_leader, cluster, context, leader, *tool_flags)


def make_leader(cluster: Cluster, context: Context, node: int, *tool_flags: str) -> None:
    """Raises `Failed` until this replica leads."""
    if leader_node(cluster) != node:
        arguments = ["-n", cluster.address(NAME_SERVER), "-b", "broker-a", "-i", node + 1]
        run_tool(cluster, context.binaries / "mqadmin", "transferLeader", *arguments, *tool_flags)
        raise Failed("leadership had moved")


def _last_index(cluster: Cluster) -> int:
    url = f"http://{cluster.address(leader_node(cluster), METRICS)}/metrics"
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(url, timeout=SCRAPE_TIMEOUT_SECONDS) as page:
        return int(LAST_INDEX.findall(page.read().decode())[0])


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


def _connect(
    cluster: Cluster,
    context: Context,
    security: SecurityFiles | None,
    *,
    classic: Sequence[str] = (),
    grpc: Sequence[str] = (),
) -> Driver:
    cluster.log_entries = partial(_last_index, cluster)

    mqadmin = [context.binaries / "mqadmin", "-n", classic[0] if classic else cluster.address(NAME_SERVER)]
    mqadmin += security.tool_flags() if security else []
    return context.connect(cluster, classic=classic, grpc=grpc, mqadmin=mqadmin, is_secure=security is not None)


def _plain(cluster: Cluster, context: Context) -> Driver:
    start_servers(cluster, context)
    return _connect(cluster, context, None, grpc=[cluster.address(leader_node(cluster))])


def _secure(cluster: Cluster, context: Context) -> Driver:
    security = SecurityFiles.create(cluster, context.binaries)
    start_servers(cluster, context, security=security)
    return _connect(cluster, context, security)


def _at_replicas(distances: Sequence[int], cluster: Cluster, context: Context) -> Driver:
    """Clients stay at the replica that they dial. The leader has the distance 0."""
    security = SecurityFiles.create(cluster, context.binaries)
    start_servers(cluster, context, ACCESS_POINT_ROUTES, security=security)

    leader = leader_node(cluster)
    addresses = [cluster.address((leader + distance) % len(REPLICAS)) for distance in distances]
    return _connect(cluster, context, security, classic=addresses, grpc=addresses)


def _haproxy(cluster: Cluster, context: Context) -> Driver:
    def leader_address(node: int) -> list[str]:
        return [f"--set=remoting.leader_advertise={cluster.address(node, BALANCER)}"]

    security = SecurityFiles.create(cluster, context.binaries)
    shared_address = f"--set=remoting.advertise={cluster.address(NAME_SERVER, BALANCER)}"
    start_servers(cluster, context, shared_address, security=security, own_settings=leader_address)
    start_haproxy(cluster)
    return _connect(cluster, context, security)


SYSTEMS = {
    "raftmq": System(_plain, LOADS),
    "raftmq-secure": System(_secure, SECURE_LOADS, is_secure=True),
    "raftmq-follower": System(partial(_at_replicas, [1]), SECURE_LOADS, is_secure=True),
    "raftmq-spread": System(partial(_at_replicas, REPLICAS), SECURE_LOADS, is_secure=True),
    "raftmq-haproxy": System(_haproxy, SECURE_LOADS, is_secure=True),
}
