"""CPU time, memory and disk writes, read from /proc."""

import contextlib
import os
from dataclasses import astuple, dataclass
from pathlib import Path
from statistics import mean

from cluster import Cluster


@dataclass(frozen=True)
class Usage:
    """CPU times are in seconds."""

    server_cpu: float
    client_cpu: float
    # The part of those two that JIT compilers took.
    compiler_cpu: float
    # Of the whole machine: what exceeds the servers' and the client's disturbed the measurement.
    machine_cpu: float
    bytes_per_replica: float

    def __sub__(self, earlier: "Usage") -> "Usage":
        return Usage(*(now - then for now, then in zip(astuple(self), astuple(earlier))))


def usage(cluster: Cluster, client: int | None) -> Usage:
    """Without a pid, the client is the child processes that have ended."""
    clients = [client] if client else []
    return Usage(
        server_cpu=sum(_cpu(_read(pid, "stat")) for pid in cluster.servers),
        compiler_cpu=sum(_compiler_cpu(pid) for pid in cluster.servers + clients),
        client_cpu=_cpu(_read(client, "stat")) if client else sum(os.times()[2:4]),
        machine_cpu=_machine_cpu(),
        bytes_per_replica=mean(_field(pid, "io", "write_bytes") for pid in cluster.replicas),
    )


def anonymous_mib(cluster: Cluster) -> float:
    """Of the replica that has most."""
    return max(_field(pid, "status", "RssAnon") for pid in cluster.replicas) / 1024


def _read(pid: int, name: str) -> str:
    return Path(f"/proc/{pid}/{name}").read_text()


def _seconds(*ticks: str) -> float:
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def _cpu(stat: str) -> float:
    return _seconds(*stat.rpartition(")")[2].split()[11:13])


def _compiler_cpu(pid: int) -> float:
    total = 0.0
    # They are among a JVM's first threads.
    for thread in os.listdir(f"/proc/{pid}/task")[:64]:
        with contextlib.suppress(OSError):
            if "CompilerThre" in (stat := _read(pid, f"task/{thread}/stat")):
                total += _cpu(stat)
    return total


def _machine_cpu() -> float:
    user, nice, system = Path("/proc/stat").read_text().split()[1:4]
    return _seconds(user, nice, system)


def _field(pid: int, file: str, name: str) -> int:
    return int(_read(pid, file).partition(f"\n{name}:")[2].split()[0])
