"""RaftMQ with default settings. Classic clients reach each broker group through the shipped HAProxy file."""

import http.client
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from client import run_tool
from cluster import HOST, NAME_SERVER, REPLICAS, Failed
from systems.raftmq import BALANCER, METRICS, leader_node, replica_flags, start_haproxy

from ..drivers import Addresses
from ..script import Topic
from . import FIRST, FURTHER, Servers, topic_flags

# The VIP channel is two ports below the advertised one.
VIP = BALANCER - 2
READY_TIMEOUT_SECONDS = 5
SETTINGS = (
    # As deploy/broker.toml has it for a balancer.
    "shutdown.forward_for=5s",
    # The machine's disk usage must not matter.
    "log.disk_high=100",
    "log.disk_full=100",
)


class RaftMq(Servers):
    def __init__(self, directory: Path, binaries: Path) -> None:
        super().__init__(directory)
        self.addresses = Addresses(self.name_server, grpc=self.name_server)
        self._binaries = binaries

    def start(self) -> None:
        self.groups[FIRST].start_server("namesrv", [self._binaries / "namesrv", "--listen", self.name_server])
        self._start_group(FIRST)

    def add_broker_group(self) -> None:
        self._start_group(FURTHER)

    def start_replica(self, group: str, node: int) -> None:
        cluster = self.groups[group]
        settings = [
            *SETTINGS,
            f"remoting.advertise={cluster.address(NAME_SERVER, BALANCER)}",
            f"remoting.leader_advertise={cluster.address(node, BALANCER)}",
        ]
        flags = [*replica_flags(cluster, node, group, self.name_server), *(f"--set={setting}" for setting in settings)]
        cluster.start_server(f"node{node}", [self._binaries / "broker", *flags])

    def await_replica(self, group: str, node: int) -> None:
        cluster = self.groups[group]
        cluster.until(lambda: _check_ready(cluster.port(node, METRICS)))

    def leader(self, group: str) -> int:
        return leader_node(self.groups[group])

    def update_topic(self, topic: Topic, group: str, queues: int) -> None:
        # A new broker group can be ready before it has registered.
        self.groups[group].until(lambda: self._mqadmin("updateTopic", *topic_flags(topic, group, queues)))

    def delete_topic(self, topic: Topic) -> None:
        self._mqadmin("deleteTopic", "-t", topic.name, "--yes")

    def move_topic(self, topic: Topic) -> None:
        self._mqadmin("reassignTopic", "-t", topic.name, "-b", FURTHER, "--yes")

    def create_consumer_groups(self, ordered: Mapping[str, bool]) -> None:
        for name, is_ordered in ordered.items():
            self._mqadmin("updateSubGroup", "-g", name, "-o", str(is_ordered).lower())

    def create_lane(self, lane: str, base: str, expression: str, fallback: str) -> None:
        flags = ("--laneOf", base, "--laneFilter", expression, "--laneFallback", fallback)
        self._mqadmin("updateSubGroup", "-g", lane, *flags)

    def _start_group(self, group: str) -> None:
        self.replicas[group] = REPLICAS
        for node in REPLICAS:
            self.start_replica(group, node)
        for node in REPLICAS:
            self.await_replica(group, node)
        start_haproxy(self.groups[group], (BALANCER, VIP))

    def _mqadmin(self, command: str, *arguments: object) -> None:
        run_tool(self.groups[FIRST], self._binaries / "mqadmin", command, "-n", self.name_server, *arguments)


def _check_ready(port: int) -> None:
    try:
        with closing(http.client.HTTPConnection(HOST, port, timeout=READY_TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/ready")
            status = connection.getresponse().status
    except OSError as error:
        raise Failed(f"port {port} does not respond: {error}") from error

    if status != http.HTTPStatus.OK:
        raise Failed(f"the replica at port {port} is not ready")
