"""CPU time, memory and I/O of the servers and the client, from the kernel's counters."""

import contextlib
import functools
import os
import re
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import mean
from typing import NamedTuple

from cluster import Cluster

MEMORY_INTERVAL_SECONDS = 0.05
# A load is warm when JIT compilers take less than this part of its CPU time.
WARM_COMPILER_SHARE = 0.1
COMPILER_THREAD = "CompilerThre"
# After transactions, this thread of RocketMQ's master can spin. Its time does not count.
SPINNING_THREAD = "TransactionalOp"


class Counters(NamedTuple):
    """Of one process, in seconds and bytes."""

    # Without the JIT compilers.
    cpu: float
    compiler_cpu: float = 0
    # By system calls, not through memory maps.
    read: float = 0
    read_from_disk: float = 0
    written: float = 0
    memory: float = 0

    def since(self, earlier: Counters) -> Counters:
        return Counters(*(now - then for now, then in zip(self, earlier)))


@dataclass(frozen=True)
class Usage:
    """CPU times are in seconds; those of the servers and the client exclude JIT compilers."""

    server_cpu: float
    client_cpu: float
    compiler_cpu: float
    other_cpu: float
    seconds: float
    bytes_per_replica: float
    # The replica that took most CPU time.
    leader: Counters

    @property
    def compiler_share(self) -> float:
        return self.compiler_cpu / (self.compiler_cpu + self.server_cpu + self.client_cpu)

    @property
    def other_share(self) -> float:
        """The part of the machine that all other processes took."""
        return max(self.other_cpu, 0) / self.seconds / (os.cpu_count() or 1)

    def plus(self, other: Usage) -> Usage:
        return Usage(
            self.server_cpu + other.server_cpu,
            self.client_cpu + other.client_cpu,
            self.compiler_cpu + other.compiler_cpu,
            self.other_cpu + other.other_cpu,
            self.seconds + other.seconds,
            self.bytes_per_replica + other.bytes_per_replica,
            Counters(*(a + b for a, b in zip(self.leader, other.leader))),
        )


class Snapshot:
    def __init__(self, cluster: Cluster, client: int | None) -> None:
        self._replicas = cluster.replicas
        self.servers = {pid: _counters(pid) for pid in cluster.servers}
        self._client = _counters(client) if client else Counters(0)
        self._machine = machine_cpu()
        self._time = time.monotonic()

    def since(self, earlier: Snapshot) -> Usage:
        servers = {pid: now.since(earlier.servers[pid]) for pid, now in self.servers.items()}
        replicas = [servers[pid] for pid in self._replicas]
        client = self._client.since(earlier._client)
        server_cpu = sum(it.cpu for it in servers.values())
        compiler_cpu = sum(it.compiler_cpu for it in (client, *servers.values()))
        other_cpu = self._machine - earlier._machine - server_cpu - client.cpu - compiler_cpu
        return Usage(
            server_cpu=server_cpu,
            client_cpu=client.cpu,
            compiler_cpu=compiler_cpu,
            other_cpu=other_cpu,
            seconds=self._time - earlier._time,
            bytes_per_replica=mean(it.written for it in replicas),
            leader=max(replicas, key=lambda it: it.cpu),
        )


@contextlib.contextmanager
def memory_samples(cluster: Cluster) -> Iterator[list[float]]:
    """Anonymous memory of the replicas in MiB. The kernel's own peak includes mapped files."""
    samples: list[float] = []
    stop = threading.Event()

    def sample() -> None:
        samples.extend(_memory(pid) / 2**20 for pid in cluster.replicas)

    def watch() -> None:
        # A replica that has ended fails the load's own snapshot.
        with contextlib.suppress(OSError):
            while not stop.wait(MEMORY_INTERVAL_SECONDS):
                sample()

    sample()
    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield samples
    finally:
        stop.set()
        thread.join()


def machine_cpu() -> float:
    user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
    return (user + nice + system) / os.sysconf("SC_CLK_TCK")


@functools.cache
def threads(pid: int, name: str) -> list[int]:
    """Finds threads that begin with their process, and never end."""
    found = []
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(OSError):
            if name in _read(pid, f"task/{thread}/comm"):
                found.append(int(thread))
    return found


def _counters(pid: int) -> Counters:
    # The clock id that clock_getcpuclockid(3) returns. /proc counts in ticks of 10 ms.
    cpu = time.clock_gettime(~pid << 3 | 2) + _children_cpu(pid) - _thread_cpu(pid, SPINNING_THREAD)
    compiler = _thread_cpu(pid, COMPILER_THREAD)

    read, read_from_disk, written = _fields(pid, "io", "rchar", "read_bytes", "write_bytes")
    return Counters(cpu - compiler, compiler, read, read_from_disk, written, _memory(pid))


def _memory(pid: int) -> int:
    return 1024 * _fields(pid, "status", "RssAnon")[0]


def _children_cpu(pid: int) -> float:
    """Counts the child processes that have ended, such as a driver's mqadmin."""
    user, system = _read(pid, "stat").rpartition(")")[2].split()[13:15]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def _thread_cpu(pid: int, name: str) -> float:
    nanoseconds = (_read(pid, f"task/{thread}/schedstat").split()[0] for thread in threads(pid, name))
    return sum(map(int, nanoseconds)) / 1e9


def _read(pid: int, name: str) -> str:
    return Path(f"/proc/{pid}/{name}").read_text()


def _fields(pid: int, file: str, *names: str) -> list[int]:
    fields = dict(re.findall(r"(\w+):\s+(\d+)", _read(pid, file)))
    if not fields.keys() >= set(names):
        raise ProcessLookupError(f"process {pid} has ended")
    return [int(fields[name]) for name in names]
