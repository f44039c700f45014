"""The clients that generate load, and what they measure."""

import functools
import json
import subprocess
import threading
from collections.abc import Callable, Sequence
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any, Protocol

from cluster import Cluster, Failed
from usage import Snapshot, Usage, heap_mib, memory_samples

# A client is killed when a command takes this much longer than it should.
TIMEOUT_SECONDS = 60
# These loads ignore `seconds`, and handle all `most` messages at this rate or faster.
COUNTED_KINDS = ("fill-numbered", "push")
MIN_COUNTED_RATE = 200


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
    # For FrameLoop.java: the number of connections, groups, topics or tags.
    spread: int | None = None

    @property
    def longest_seconds(self) -> float:
        return self.most / MIN_COUNTED_RATE if self.kind in COUNTED_KINDS else self.seconds


@dataclass(frozen=True)
class Sample:
    messages: int
    seconds: float
    p50_ms: float
    p99_ms: float
    usage: Usage
    peak_mib: float
    heap_mib: int | None
    log_entries: int = 0


class Client(Protocol):
    def measure(self, command: Command) -> Sample: ...

    def check_health(self) -> None:
        """Raises `Failed` unless the client sees all replicas, and the same leaders as before."""

    def disconnect(self) -> None:
        """The next command connects anew, and fetches its routes again."""


class Process:
    """A client that takes a command a line. It starts on first use, and again if it has ended."""

    def __init__(self, owner: Cluster, name: str, command: Sequence[object]) -> None:
        self._spawn = functools.partial(owner.spawn, name, command, piped=True)
        self._process: subprocess.Popen[str] | None = None

    def call(
        self, cluster: Cluster, words: Sequence[object], seconds: float = 0
    ) -> tuple[dict[str, Any], list[Snapshot]]:
        if self._process is None or self._process.poll() is not None:
            self._process = self._spawn()
        process = self._process
        assert process.stdout is not None
        watchdog = threading.Timer(2 * seconds + TIMEOUT_SECONDS, process.kill)
        watchdog.start()
        result, marks = None, list[Snapshot]()
        try:
            print(*(word for word in words if word is not None), file=process.stdin, flush=True)
            for line in process.stdout:
                if line.startswith("@ {"):
                    result = json.loads(line[2:])
                    if "error" in result:
                        raise Failed(result["error"])
                    return result, marks
                if line.startswith("@ "):
                    marks.append(Snapshot(cluster, process.pid))
            raise Failed("the client ended or timed out")
        finally:
            watchdog.cancel()
            if result is None:
                # Its next output would be taken for the result of another command.
                process.kill()
                process.wait()


@dataclass(frozen=True)
class Loop:
    """A client process as one cluster uses it."""

    cluster: Cluster
    process: Process
    # Names the cluster to a Java client, which serves several.
    address: str | None = None

    def create_topic(self, topic: str, queues: int) -> None:
        self.process.call(self.cluster, [self.address, "create", topic, queues])

    def check_health(self) -> None:
        self._tell_java("check")

    def check_access(self) -> None:
        self._tell_java("check-access")

    def disconnect(self) -> None:
        self._tell_java("disconnect")

    def _tell_java(self, word: str) -> None:
        # bench_peers keeps nothing between loads.
        if self.address:
            self.process.call(self.cluster, [self.address, word])

    def measure(self, command: Command) -> Sample:
        words = [self.address, *astuple(command)]
        with memory_samples(self.cluster) as memory:
            result, (begin, end) = self.process.call(self.cluster, words, command.longest_seconds)
        return _sample(result, end.since(begin), max(memory), self.cluster)


@dataclass(frozen=True)
class MqBench:
    """Unary gRPC sends to one address, as the official clients make them."""

    cluster: Cluster
    binaries: Path
    address: Callable[[], str]
    # Sends per second of an open loop.
    rate: int | None = None

    def check_health(self) -> None:
        pass

    def disconnect(self) -> None:
        pass

    def measure(self, command: Command) -> Sample:
        flags = {
            "endpoint": self.address(),
            "topic": command.topic,
            "size": command.size,
            "in-flight": command.in_flight,
            "duration": f"{command.seconds * 1000:.0f}ms",
            # So that the messages and the CPU time belong to the same interval.
            "warm-up": "0s",
        }
        if self.rate:
            flags["rate"] = self.rate
        words = [self.binaries / "mqbench", "--json", "produce"]
        words += [f"--{flag}={value}" for flag, value in flags.items()]
        begin = Snapshot(self.cluster, None)
        with memory_samples(self.cluster) as memory:
            output = run_tool(self.cluster, *words, seconds=command.seconds)
        used = Snapshot(self.cluster, None).since(begin)
        result = json.loads(output)["figures"][0]
        if any(result["failures"].values()):
            raise Failed(f"sends failed: {result['failures']}")
        if self.rate and result["latency"]:
            # Includes the sends that were due in the measured time, and ended after it.
            result["messages"] = result["latency"]["samples"]
        return _sample((result["latency"] or {}) | result, used, max(memory), self.cluster)


def run_tool(cluster: Cluster, *words: object, seconds: float = 0) -> str:
    done = subprocess.run(
        [str(word) for word in words],
        cwd=cluster.directory,
        text=True,
        capture_output=True,
        timeout=seconds + TIMEOUT_SECONDS,
        check=False,
    )
    if done.returncode:
        raise Failed(done.stderr.strip())
    return done.stdout


def _sample(result: dict[str, Any], used: Usage, peak_mib: float, cluster: Cluster) -> Sample:
    if not result["messages"]:
        raise Failed("no message in the measured time")
    p50_ms, p99_ms = result.get("p50_ms", 0), result.get("p99_ms", 0)
    heap = heap_mib(cluster)
    return Sample(result["messages"], result["seconds"], p50_ms, p99_ms, used, peak_mib, heap)
