"""A broker group with its clients, which counts the messages that it has acknowledged."""

import json
import re
from typing import Any
from urllib.request import urlopen

from client import Client, Command, MqBench, Sample, run_tool
from cluster import NAME_SERVER, Cluster, Failed
from contender import UNLIMITED
from loads import BATCH, BODY_BYTES, LOADS
from systems import CLASSIC, FRAMES, Context, raftmq

BROKER = ("-b", "broker-a")
FILL_TIMEOUT_SECONDS = 300
HTTP_TIMEOUT_SECONDS = 10


class Group:
    def __init__(self, cluster: Cluster, context: Context, *settings: str) -> None:
        raftmq.start_servers(cluster, context, *(f"--set={it}" for it in settings))
        self.cluster, self.context = cluster, context
        self.acknowledged = 0
        self._classic = CLASSIC.connect(cluster, context).client
        cluster.until(self._classic.check_health)

    def admin(self, *words: object) -> Any:
        mqadmin = [self.context.binaries / "mqadmin", "-n", self.cluster.address(NAME_SERVER)]
        return json.loads(run_tool(self.cluster, *mqadmin, "--json", *words))

    def leader(self) -> int:
        return raftmq.leader_node(self.cluster)

    def make_leader(self, node: int) -> None:
        self.cluster.until(lambda: raftmq.make_leader(self.cluster, self.context, node))

    def get(self, node: int, path: str) -> str:
        url = f"http://{self.cluster.address(node, raftmq.METRICS)}{path}"
        try:
            with urlopen(url, timeout=HTTP_TIMEOUT_SECONDS) as response:
                return str(response.read(), "utf-8")
        except OSError as error:
            raise Failed(f"{url}: {error}") from error

    def metric(self, name: str) -> float:
        """The sum of the leader's series."""
        text = self.get(self.leader(), "/metrics")
        return sum(map(float, re.findall(rf"^{name}{{.*}} (\S+)$", text, re.MULTILINE)))

    def create_topics(self, *topics: str) -> None:
        for topic in topics:
            self.admin("updateTopic", "-t", topic)

    def fill(self, topic: str, messages: int, body_bytes: int = BODY_BYTES) -> int:
        """Returns the number sent, which is rounded up to whole batches."""
        shape = (body_bytes, BATCH.batch, BATCH.in_flight, FILL_TIMEOUT_SECONDS)
        return self._send(self._classic, Command("produce", topic, *shape, messages)).messages

    def fill_interleaved(self, topic: str, topics: int, each: int) -> None:
        """Sends to TOPIC, TOPIC-1 and so on in turn."""
        shape = (BODY_BYTES, 1, LOADS["single"].in_flight, FILL_TIMEOUT_SECONDS)
        command = Command("fill-topics", topic, *shape, each * topics, topics)
        self._send(FRAMES.connect(self.cluster, self.context).client, command)

    def send(self, topic: str, seconds: float, rate: int | None = None) -> Sample:
        """Async sends of the classic client, or with `rate` an open loop of mqbench."""
        address = self.cluster.address(self.leader())
        paced = MqBench(self.cluster, self.context.binaries, lambda: address, rate)
        shape = (BODY_BYTES, 1, LOADS["single"].in_flight, seconds, UNLIMITED)
        return self._send(paced if rate else self._classic, Command("produce", topic, *shape))

    def await_offload(self) -> None:
        """Until only the store holds messages, and exactly as many as were acknowledged."""

        def offloaded() -> None:
            (status,) = self.admin("tierStatus", *BROKER)["brokers"]
            count = sum(topic["offloaded_messages"] for topic in status["topics"])
            if count != self.acknowledged:
                raise Failed(f"{count} of {self.acknowledged} messages are offloaded")

        self.cluster.until(offloaded)

    def _send(self, client: Client, command: Command) -> Sample:
        sample = client.measure(command)
        self.acknowledged += sample.messages
        return sample
