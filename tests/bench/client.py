"""The Java driver that generates load, and what it measures. Round.java describes the protocol."""

import functools
import json
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import batched
from typing import Any, NamedTuple

from cluster import Cluster, Failed
from usage import Snapshot, Usage, memory_samples

TOOL_TIMEOUT_SECONDS = 60
# The driver is killed when a command takes this much longer than it should. It may write a backlog first.
DRIVER_TIMEOUT_SECONDS = 360
# Followers finish their part of a load a little after the client.
FOLLOWER_LAG_SECONDS = 0.02

type Command = Mapping[str, Any]


class Response(NamedTuple):
    result: dict[str, Any]
    # Each measured interval has a snapshot at its beginning, and one at its end.
    snapshots: list[Snapshot]
    log_entries: int


@dataclass(frozen=True)
class Sample:
    """The measurements of one round."""

    messages: int
    seconds: float
    p50_ms: float
    p99_ms: float
    usage: Usage
    peak_mib: float
    log_entries: int

    @property
    def rate(self) -> float:
        return self.messages / self.seconds

    @property
    def server_us(self) -> float:
        return 1e6 * self.usage.server_cpu / self.messages

    @property
    def leader_us(self) -> float:
        return 1e6 * self.usage.leader.cpu / self.messages

    @property
    def client_us(self) -> float:
        return 1e6 * self.usage.client_cpu / self.messages


class Process:
    """A driver's JVM. It starts on first use, and again if it has ended."""

    def __init__(self, owner: Cluster, name: str, command: Sequence[object]) -> None:
        self._spawn = functools.partial(owner.spawn, name, command, piped=True)
        self._process: subprocess.Popen[str] | None = None

    def call(self, cluster: Cluster, command: Command, prepare: Callable[[], None] = lambda: None) -> Response:
        """Calls `prepare` before each measured interval."""
        if self._process is None or self._process.poll() is not None:
            self._process = self._spawn()
        process = self._process

        watchdog = threading.Timer(2 * command.get("seconds", 0) + DRIVER_TIMEOUT_SECONDS, process.kill)
        watchdog.start()
        try:
            print(*(f"{key}={value}" for key, value in command.items()), sep="\t", file=process.stdin, flush=True)
            response = _follow(process, cluster, prepare)
        except BaseException:
            # Its next output would be taken for the result of another command.
            process.kill()
            process.wait()
            raise
        finally:
            watchdog.cancel()

        if "error" in response.result:
            raise Failed(response.result["error"])
        return response


def _follow(process: subprocess.Popen[str], cluster: Cluster, prepare: Callable[[], None]) -> Response:
    assert process.stdout is not None
    snapshots: list[Snapshot] = []
    entries = 0
    for line in process.stdout:
        if line.startswith("@ {"):
            return Response(json.loads(line[2:]), snapshots, entries)

        # Entries are counted outside the interval, because that takes a server's CPU time.
        if line == "@ begin\n":
            prepare()
            entries -= cluster.log_entries()
            snapshots.append(Snapshot(cluster, process.pid))
        elif line == "@ end\n":
            time.sleep(FOLLOWER_LAG_SECONDS)
            snapshots.append(Snapshot(cluster, process.pid))
            entries += cluster.log_entries()
        else:
            continue
        print(file=process.stdin, flush=True)
    raise Failed("the driver ended or timed out")


@dataclass(frozen=True)
class Driver:
    """A driver's JVM as one cluster uses it."""

    cluster: Cluster
    process: Process
    # These settings of every command name the cluster, because the JVM serves several.
    addresses: Command

    def call(self, command: Command, prepare: Callable[[], None] = lambda: None) -> Response:
        return self.process.call(self.cluster, {**self.addresses, **command}, prepare)

    def measure(self, command: Command, prepare: Callable[[], None] = lambda: None) -> Sample:
        with memory_samples(self.cluster) as memory:
            result, snapshots, entries = self.call(command, prepare)
        if not result["messages"]:
            raise Failed("no message in the measured time")

        intervals = (end.since(begin) for begin, end in batched(snapshots, 2, strict=True))
        return Sample(
            messages=result["messages"],
            seconds=result["seconds"],
            p50_ms=result.get("p50_ms", 0),
            p99_ms=result.get("p99_ms", 0),
            usage=functools.reduce(Usage.plus, intervals),
            peak_mib=max(memory),
            log_entries=entries,
        )


def run_tool(cluster: Cluster, *words: object, seconds: float = 0) -> str:
    done = subprocess.run(
        [str(word) for word in words],
        cwd=cluster.directory,
        text=True,
        capture_output=True,
        timeout=seconds + TOOL_TIMEOUT_SECONDS,
        check=False,
    )
    if done.returncode:
        raise Failed(done.stderr.strip())
    return done.stdout
