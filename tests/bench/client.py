"""Drives a JVM that runs a subclass of Loop.java."""

import json
from collections.abc import Sequence
from dataclasses import dataclass

from cluster import Cluster, Failed
from usage import Usage, usage


@dataclass(frozen=True)
class Sample:
    messages: int
    seconds: float
    usage: Usage

    @property
    def rate(self) -> float:
        return self.messages / self.seconds


class Client:
    def __init__(self, cluster: Cluster, class_path: str, arguments: Sequence[str]) -> None:
        java = [*cluster.java("client", class_path), "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC"]
        self._cluster = cluster
        self._process = cluster.spawn("client", [*java, *arguments], piped=True)

    def create_topic(self, topic: str) -> None:
        self._cluster.until(lambda: self._call("create", topic))

    def measure(self, *command: object) -> Sample:
        result, (begin, end) = self._call(*command)
        return Sample(int(result["messages"]), result["seconds"], end - begin)

    def _call(self, *command: object) -> tuple[dict[str, float], list[Usage]]:
        assert self._process.stdout is not None
        print(*command, file=self._process.stdin, flush=True)
        marks: list[Usage] = []
        for line in self._process.stdout:
            if line.startswith("@ {"):
                result = json.loads(line[2:])
                if "error" in result:
                    raise Failed(result["error"])
                return result, marks
            if line.startswith("@ "):
                marks.append(usage(self._cluster, self._process.pid))
        raise Failed("the client ended")
