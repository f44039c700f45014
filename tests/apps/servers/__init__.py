"""The servers of a system, and what an operator does to them. Each system has a module."""

import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path

from cluster import NAME_SERVER, REPLICAS, Cluster

from ..drivers import Addresses
from ..script import Topic

FIRST = "broker-a"
FURTHER = "broker-b"
QUEUES = 4
# A supervisor starts a killed leader again after this time.
LEADER_DOWN_SECONDS = 10


class Servers(ABC):
    """One NameServer and one broker group of three replicas at first."""

    addresses: Addresses

    def __init__(self, directory: Path) -> None:
        # The processes of each broker group. The first also holds the NameServer.
        self.groups = {name: Cluster(name, directory) for name in (FIRST, FURTHER)}
        self.name_server = self.groups[FIRST].address(NAME_SERVER)
        # The replicas of each broker group that was started.
        self.replicas: dict[str, Sequence[int]] = {}

    @abstractmethod
    def start(self) -> None:
        """Starts everything but the further broker group."""

    @abstractmethod
    def add_broker_group(self) -> None: ...

    @abstractmethod
    def start_replica(self, group: str, node: int) -> None: ...

    @abstractmethod
    def await_replica(self, group: str, node: int) -> None:
        """Waits until a replica that was started is ready, and its broker group has a leader."""

    @abstractmethod
    def leader(self, group: str) -> int: ...

    @abstractmethod
    def update_topic(self, topic: Topic, group: str, queues: int) -> None: ...

    @abstractmethod
    def delete_topic(self, topic: Topic) -> None: ...

    @abstractmethod
    def move_topic(self, topic: Topic) -> None:
        """Directs the topic's sends to the further broker group. Its old messages stay readable."""

    @abstractmethod
    def create_consumer_groups(self, ordered: Mapping[str, bool]) -> None:
        """Takes their names, and whether each is ordered."""

    def start_brokers(self) -> None:
        replicas = [(group, node) for group, nodes in self.replicas.items() for node in nodes]
        for group, node in replicas:
            self.start_replica(group, node)
        for group, node in replicas:
            self.await_replica(group, node)

    def kill_brokers(self) -> None:
        for group, nodes in self.replicas.items():
            for node in nodes:
                self.groups[group].end_server(f"node{node}", signal.SIGKILL)

    def kill_leader(self) -> None:
        self._restart(self.leader(FIRST), signal.SIGKILL, LEADER_DOWN_SECONDS)

    def restart_in_turn(self) -> None:
        for node in REPLICAS:
            self._restart(node, signal.SIGTERM, 0)

    def _restart(self, node: int, signal_number: int, down_seconds: float) -> None:
        self.groups[FIRST].end_server(f"node{node}", signal_number)
        time.sleep(down_seconds)
        self.start_replica(FIRST, node)
        self.await_replica(FIRST, node)


def topic_flags(topic: Topic, broker: str, queues: int) -> list[object]:
    """The flags of `updateTopic`, which both systems' tools share."""
    return ["-t", topic.name, "-b", broker, "-r", queues, "-w", queues, "-a", f"+message.type={topic.type}"]
