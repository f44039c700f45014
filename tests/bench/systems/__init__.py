"""The systems under test, a module each: three replicas on loopback."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from itertools import cycle, islice
from pathlib import Path

import install
from client import Driver, Process
from cluster import NAME_SERVER, Cluster
from loads import LOADS
from security import CLIENT_FLAGS

# Bare requests have neither TLS nor a signature.
SECURE_LOADS = [name for name, load in LOADS.items() if load.kind not in ("scan", "connections", "idle-pulls")]


@dataclass(frozen=True)
class Context:
    """The directories and the drivers' JVMs that the systems of a run share."""

    binaries: Path
    work: Path
    # This cluster owns the JVMs.
    owner: Cluster
    clients: int = 1
    jvms: dict[Sequence[str], Process] = field(default_factory=dict)

    def jvm(self, main: str = "Driver", *flags: str) -> Process:
        java = self.owner.java(main, install.class_path("bench-load", self.work))
        command = [*java, "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", *flags, main]
        return self.jvms.setdefault((main, *flags), Process(self.owner, main, command))

    def connect(
        self,
        cluster: Cluster,
        *,
        classic: Sequence[str] = (),
        grpc: Sequence[str] = (),
        mqadmin: Sequence[object] = (),
        is_secure: bool = False,
    ) -> Driver:
        """RocketMQ's clients take the addresses of their protocol in turn, or else dial the NameServer."""
        name_server = cluster.address(NAME_SERVER)

        def for_each_client(addresses: Sequence[str]) -> str:
            return ",".join(islice(cycle(addresses or [name_server]), self.clients))

        settings = {"name_server": name_server, "classic": for_each_client(classic), "grpc": for_each_client(grpc)}
        if mqadmin:
            settings["mqadmin"] = ",".join(map(str, mqadmin))
        return Driver(cluster, self.jvm("Driver", *(CLIENT_FLAGS if is_secure else ())), settings)


@dataclass(frozen=True)
class System:
    start: Callable[[Cluster, Context], Driver]
    loads: Collection[str]
    # This runs while the network is still there. Our own systems need no installation.
    install: Callable[[Path], None] | None = None
    is_secure: bool = False
    is_baseline: bool = False

    @property
    def is_ours(self) -> bool:
        return self.install is None


def baseline_name(system: str) -> str:
    """Names one of our systems when it runs the binaries of --baseline."""
    return system.replace("raftmq", "baseline")


def install_driver(work: Path) -> None:
    install.build("bench-load", work, "compile")
