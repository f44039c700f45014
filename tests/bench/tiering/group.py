"""A broker group with its clients, which counts the messages that it has acknowledged."""

import json
import re
from typing import Any
from urllib.request import urlopen

from client import Sample, run_tool
from cluster import NAME_SERVER, Cluster, Failed
from loads import ASYNC, KIB
from systems import Context, raftmq

BODY_BYTES = KIB
BATCHES = {"how": "batches", "batch": 64, "in_flight": 32}
BROKER = ("-b", "broker-a")
FILL_TIMEOUT_SECONDS = 300
HTTP_TIMEOUT_SECONDS = 10


class Group:
    def __init__(self, cluster: Cluster, context: Context, *settings: str) -> None:
        raftmq.start_servers(cluster, context, *(f"--set={it}" for it in settings))
        self.cluster, self.context = cluster, context
        self.acknowledged = 0
        self.driver = context.connect(cluster)
        cluster.until(lambda: self.driver.call({"kind": "check"}))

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
        return self._send(topic, FILL_TIMEOUT_SECONDS, **BATCHES, size=body_bytes, most=messages).messages

    def fill_interleaved(self, topic: str, topics: int, each: int) -> None:
        """Sends to TOPIC, TOPIC-1 and so on in turn."""
        self._send(topic, FILL_TIMEOUT_SECONDS, **ASYNC, topics=topics, most=each * topics)

    def send(self, topic: str, seconds: float) -> Sample:
        return self._send(topic, seconds, **ASYNC)

    def paced_p99_ms(self, topic: str, seconds: float, rate: int) -> float:
        """Runs an open loop of mqbench, because the driver may be busy with a replay."""
        flags = {
            "endpoint": self.cluster.address(self.leader()),
            "topic": topic,
            "size": BODY_BYTES,
            "rate": rate,
            "in-flight": ASYNC["in_flight"],
            "duration": f"{seconds * 1000:.0f}ms",
            # Sends of a warm-up would not be counted.
            "warm-up": "0s",
        }
        words = [self.context.binaries / "mqbench", "--json", "produce"]
        words += [f"--{flag}={value}" for flag, value in flags.items()]
        result = json.loads(run_tool(self.cluster, *words, seconds=seconds))["figures"][0]
        if any(result["failures"].values()) or not result["latency"]:
            raise Failed(f"sends failed: {result['failures']}")

        # This includes the sends that were due in the measured time, and ended after it.
        self.acknowledged += result["latency"]["samples"]
        return float(result["latency"]["p99_ms"])

    def await_offload(self) -> None:
        """Until only the store holds messages, and exactly as many as were acknowledged."""

        def offloaded() -> None:
            (status,) = self.admin("tierStatus", *BROKER)["brokers"]
            count = sum(topic["offloaded_messages"] for topic in status["topics"])
            if count != self.acknowledged:
                raise Failed(f"{count} of {self.acknowledged} messages are offloaded")

        self.cluster.until(offloaded)

    def _send(self, topic: str, seconds: float, **settings: object) -> Sample:
        command = {"kind": "send-unchecked", "topic": topic, "seconds": seconds, "random": True}
        sample = self.driver.measure({**command, **settings})
        self.acknowledged += sample.messages
        return sample
