"""CPU time and disk writes, read from /proc."""

import contextlib
import os
from dataclasses import astuple, dataclass
from pathlib import Path

from cluster import Cluster


@dataclass(frozen=True)
class Usage:
    """CPU times are in seconds."""

    server_cpu: float
    # The part of `server_cpu` that JIT compilers took.
    compiler_cpu: float
    client_cpu: float
    # Of the whole machine: what exceeds the servers' and the client's disturbed the measurement.
    machine_cpu: float
    bytes_per_replica: float

    def __sub__(self, earlier: "Usage") -> "Usage":
        return Usage(*(now - then for now, then in zip(astuple(self), astuple(earlier))))


def usage(cluster: Cluster, client: int) -> Usage:
    return Usage(
        server_cpu=sum(_cpu(_read(pid, "stat")) for pid in cluster.servers),
        compiler_cpu=sum(_compiler_cpu(pid) for pid in cluster.servers),
        client_cpu=_cpu(_read(client, "stat")),
        machine_cpu=_machine_cpu(),
        bytes_per_replica=sum(map(_written, cluster.replicas)) / len(cluster.replicas),
    )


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


def _written(pid: int) -> int:
    return int(dict(line.split(": ") for line in _read(pid, "io").splitlines())["write_bytes"])
