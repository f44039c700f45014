"""The clients that generate load, and what they measure."""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any, Protocol

from cluster import Cluster, Failed
from usage import Usage, anonymous_mib, usage


@dataclass(frozen=True)
class Command:
    """A load as Loop.java and bench_peers read it. It ends after `seconds` or `most` messages."""

    kind: str
    topic: str
    size: int
    batch: int
    in_flight: int
    seconds: float
    most: int


@dataclass(frozen=True)
class Sample:
    messages: int
    seconds: float
    p50_ms: float
    usage: Usage
    anonymous_mib: float

    @property
    def rate(self) -> float:
        return self.messages / self.seconds


class Client(Protocol):
    def create_topic(self, topic: str) -> None: ...

    def measure(self, command: Command) -> Sample: ...


class Loop:
    """A process that stays for the whole run, and takes a command a line."""

    def __init__(self, cluster: Cluster, name: str, command: Sequence[object]) -> None:
        self._cluster = cluster
        self._process = cluster.spawn(name, command, piped=True)

    def create_topic(self, topic: str) -> None:
        self.configure("create", topic)

    def configure(self, *words: str) -> None:
        self._cluster.until(lambda: self._call(*words))

    def measure(self, command: Command) -> Sample:
        result, (begin, end) = self._call(*astuple(command))
        return _sample(result, result.get("p50_ms", 0), end - begin, self._cluster)

    def _call(self, *words: object) -> tuple[dict[str, Any], list[Usage]]:
        assert self._process.stdout is not None
        print(*words, file=self._process.stdin, flush=True)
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


@dataclass(frozen=True)
class MqBench:
    """Unary gRPC sends to one address, as the official clients make them."""

    cluster: Cluster
    binaries: Path
    address: str
    # Where topics are created; the echo server needs none.
    name_server: str | None

    def create_topic(self, topic: str) -> None:
        if self.name_server:
            arguments = ["updateTopic", "-n", self.name_server, "-t", topic, "-r", 8, "-w", 8]
            self.cluster.until(lambda: self._run("mqadmin", *arguments))

    def measure(self, command: Command) -> Sample:
        flags = {
            "endpoint": self.address,
            "topic": command.topic,
            "size": command.size,
            "in-flight": command.in_flight,
            "duration": f"{command.seconds * 1000:.0f}ms",
            # So that the messages and the CPU time belong to the same interval.
            "warm-up": "0s",
        }
        begin = usage(self.cluster, None)
        arguments = [f"--{flag}={value}" for flag, value in flags.items()]
        figure = json.loads(self._run("mqbench", "--json", "produce", *arguments))["figures"][0]
        if any(figure["failures"].values()):
            raise Failed(f"sends failed: {figure['failures']}")
        used = usage(self.cluster, None) - begin
        return _sample(figure, figure["latency"]["p50_ms"], used, self.cluster)

    def _run(self, binary: str, *arguments: object) -> str:
        command = [str(word) for word in (self.binaries / binary, *arguments)]
        done = subprocess.run(command, cwd=self.cluster.directory, text=True, capture_output=True)
        if done.returncode:
            raise Failed(done.stderr.strip())
        return done.stdout


def _sample(result: dict[str, Any], p50_ms: float, used: Usage, cluster: Cluster) -> Sample:
    if not result["messages"]:
        raise Failed("no message in the measured time")
    return Sample(result["messages"], result["seconds"], p50_ms, used, anonymous_mib(cluster))
