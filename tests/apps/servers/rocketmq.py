"""Apache RocketMQ in controller mode, with a separate proxy for gRPC clients."""

import json
import re
import time
from collections.abc import Mapping
from pathlib import Path

from cluster import HOST, NAME_SERVER, REPLICAS, Cluster, Failed
from systems.rocketmq import GRPC, PROXY_MAIN, PROXY_STARTED, REMOTING, Launcher

from ..drivers import SMALL_JVM, Addresses, Drivers
from ..script import Library, Topic
from . import FIRST, FURTHER, QUEUES, Servers, topic_flags

CLUSTER_NAME = "DefaultCluster"
BOOTED = "boot success"
READ_ONLY = 4
# As long as RaftMQ's `reassignTopic` waits.
ROUTE_REFRESH_SECONDS = 35
SMALL_MACHINE = {
    "mappedFileSizeCommitLog": str(64 << 20),
    "mappedFileSizeTimerLog": str(16 << 20),
    # Each flush compares the whole timer wheel, which is half of a quiet broker's CPU time.
    "timerFlushIntervalMs": "15000",
}
# The further broker group is a single master, which saves two JVMs.
SINGLE_MASTER = {
    "enableControllerMode": "false",
    "brokerId": "0",
    "brokerRole": "ASYNC_MASTER",
    "totalReplicas": "1",
    "inSyncReplicas": "1",
    "minInSyncReplicas": "1",
}


class RocketMq(Servers):
    def __init__(self, directory: Path, work: Path) -> None:
        super().__init__(directory)
        first = self.groups[FIRST]
        self.addresses = Addresses(self.name_server, grpc=first.address(NAME_SERVER, GRPC))

        # Failures are detected after the default times.
        self._launchers = {name: Launcher(cluster, work, [], timeouts={}) for name, cluster in self.groups.items()}
        self._tool = Drivers(first, work, self.addresses).start(Library.JAVA_5, "mqadmin")
        self._consumer_groups: list[dict[str, object]] = []
        self._starts: dict[tuple[str, int], int] = {}

    def start(self) -> None:
        self._launchers[FIRST].start_name_server()
        self.replicas[FIRST] = REPLICAS
        self.start_brokers()

        cluster = self.groups[FIRST]
        arguments = ["-pm", "cluster", "-pc", _proxy_file(cluster)]
        cluster.start_server("proxy", self._launchers[FIRST].command("proxy", PROXY_MAIN, arguments, SMALL_JVM))
        cluster.await_line("proxy", PROXY_STARTED)

    def add_broker_group(self) -> None:
        self.replicas[FURTHER] = [0]
        self.start_replica(FURTHER, 0)
        self.await_replica(FURTHER, 0)

        # A new broker does not copy them.
        self._update_consumer_groups(FURTHER)

    def start_replica(self, group: str, node: int) -> None:
        launcher = self._launchers[group]
        settings = {"brokerName": group, "namesrvAddr": self.name_server, **SMALL_MACHINE}
        if group == FURTHER:
            settings |= SINGLE_MASTER

        name = f"node{node}"
        arguments = ["-c", launcher.broker_file(node, settings)]
        self.groups[group].start_server(name, launcher.command(name, "broker.BrokerStartup", arguments, SMALL_JVM))
        self._starts[group, node] = self._starts.get((group, node), 0) + 1

    def await_replica(self, group: str, node: int) -> None:
        cluster = self.groups[group]

        def check_ready() -> None:
            if (cluster.logs / f"node{node}.out").read_text().count(BOOTED) < self._starts[group, node]:
                raise Failed(f"replica {node} of {group} has not booted")
            self.leader(group)

        cluster.until(check_ready, interval=1)

    def leader(self, group: str) -> int:
        # Every broker has a topic with its own name.
        route = self._mqadmin("topicRoute", "-t", group, expected="brokerAddrs")
        for node in self.replicas[group]:
            if re.search(rf'\b0"?: ?"{self.groups[group].address(node)}"', route):
                return node
        raise Failed(f"{group} has no master")

    def update_topic(self, topic: Topic, group: str, queues: int) -> None:
        self._mqadmin("updateTopic", *topic_flags(topic, self._master(group), queues))

    def delete_topic(self, topic: Topic) -> None:
        self._mqadmin("deleteTopic", "-t", topic.name, "-c", CLUSTER_NAME)

    def move_topic(self, topic: Topic) -> None:
        """RocketMQ has no such command, so this is an operator's procedure."""
        self._mqadmin("updateTopic", *topic_flags(topic, self._master(FURTHER), QUEUES), "-p", READ_ONLY)
        time.sleep(ROUTE_REFRESH_SECONDS)

        self.update_topic(topic, FURTHER, QUEUES)
        self._mqadmin("updateTopic", *topic_flags(topic, self._master(FIRST), QUEUES), "-p", READ_ONLY)

    def create_consumer_groups(self, ordered: Mapping[str, bool]) -> None:
        for name, is_ordered in ordered.items():
            self._consumer_groups.append({"groupName": name, "consumeMessageOrderly": is_ordered})
        self._update_consumer_groups(FIRST)

    def _update_consumer_groups(self, group: str) -> None:
        if self._consumer_groups:
            file = self.groups[group].file("consumer-groups.json", json.dumps(self._consumer_groups))
            self._mqadmin("updateSubGroupList", "-b", self._master(group), "-f", file)

    def _master(self, group: str) -> str:
        return self.groups[group].address(self.leader(group))

    def _mqadmin(self, *arguments: object, expected: str = "success") -> str:
        output: str = self._tool.call("mqadmin", arguments=[str(word) for word in arguments])["output"]
        if expected not in output:
            raise Failed(f"mqadmin {arguments[0]}: {output}")
        return output


def _proxy_file(cluster: Cluster) -> Path:
    settings = {
        "rocketMQClusterName": CLUSTER_NAME,
        "namesrvAddr": cluster.address(NAME_SERVER),
        "localServeAddr": HOST,
        "remotingAccessAddr": HOST,
        "grpcServerPort": cluster.port(NAME_SERVER, GRPC),
        "remotingListenPort": cluster.port(NAME_SERVER, REMOTING),
    }
    return cluster.file("proxy.json", json.dumps(settings))
