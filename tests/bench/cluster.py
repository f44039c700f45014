"""The processes and files of one system under test."""

import itertools
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

HOST = "127.0.0.1"
REPLICAS = range(3)
# In addresses, the node that is no replica.
NAME_SERVER = 3
FIRST_PORT = 21000
PORTS_PER_NODE = 20
PORTS_PER_CLUSTER = 100
START_TIMEOUT_SECONDS = 120

_first_ports = itertools.count(FIRST_PORT, PORTS_PER_CLUSTER)


class Failed(Exception):
    """A system or its client did not do what was asked."""


class Cluster:
    """Keeps data in a temporary directory under `work`, and logs in `work/logs/NAME`."""

    def __init__(self, name: str, work: Path) -> None:
        self.logs = work / "logs" / name
        shutil.rmtree(self.logs, ignore_errors=True)
        self.logs.mkdir(parents=True)
        self.directory = Path(tempfile.mkdtemp(prefix="data-", dir=work))
        self.hosts = self.file("hosts", f"{HOST} localhost {socket.gethostname()}\n")
        self.servers: list[int] = []
        self.replicas: list[int] = []
        # Raises `Failed` until the first leader leads again, where the client cannot see to that.
        self.restore_leader: Callable[[], None] = lambda: None
        # The entries in the replicated log so far, where the system tells.
        self.log_entries: Callable[[], int] = lambda: 0
        self._first_port = next(_first_ports)
        self._processes: list[subprocess.Popen[str]] = []
        self._latest: dict[str, tuple[subprocess.Popen[str], Sequence[object]]] = {}

    def pause(self) -> None:
        for process in self._processes:
            process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        for process in self._processes:
            process.send_signal(signal.SIGCONT)

    def kill_replica(self, pid: int) -> None:
        next(it for it in self._processes if it.pid == pid).kill()
        self.servers.remove(pid)
        self.replicas.remove(pid)

    def wipe_replica(self, name: str) -> None:
        """Kills it, removes the directory of that name, and starts it again."""
        process, command = self._latest[name]
        self.kill_replica(process.pid)
        process.wait()
        shutil.rmtree(self.directory / name)
        self.start_replica(name, command)

    def end_server(self, name: str, signal_number: int) -> None:
        """Sends the signal, and waits until the server has ended."""
        process, _ = self._latest[name]
        self.servers.remove(process.pid)
        process.send_signal(signal_number)
        process.wait(START_TIMEOUT_SECONDS)

    def stop(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()

    def close(self) -> None:
        self.stop()
        shutil.rmtree(self.directory)

    def port(self, node: int, use: int = 0) -> int:
        return self._first_port + PORTS_PER_NODE * node + use

    def address(self, node: int, use: int = 0) -> str:
        return f"{HOST}:{self.port(node, use)}"

    def file(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.write_text(text)
        return path

    def properties(self, name: str, settings: Mapping[str, object]) -> Path:
        return self.file(name, "".join(f"{key}={value}\n" for key, value in settings.items()))

    def java(self, name: str, class_path: str) -> list[object]:
        """The start of a JVM's command line."""
        opened = ("java.nio", "sun.nio.ch", "jdk.internal.ref")
        return [
            "java",
            *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in opened),
            # A compiler thread that ends takes its CPU time out of the measurement.
            "-XX:-UseDynamicNumberOfCompilerThreads",
            "-XX:-UsePerfData",
            f"-Duser.home={self.logs / name}",
            f"-Djava.io.tmpdir={self.directory}",
            f"-Djdk.net.hosts.file={self.hosts}",
            "-cp",
            class_path,
        ]

    def spawn(self, name: str, command: Sequence[object], *, piped: bool) -> subprocess.Popen[str]:
        with (self.logs / f"{name}.out").open("a") as log:
            process = subprocess.Popen(
                [str(word) for word in command],
                cwd=self.directory,
                text=True,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if piped else log,
                stderr=log,
            )
        self._processes.append(process)
        self._latest[name] = process, command
        return process

    def start_server(self, name: str, command: Sequence[object]) -> None:
        self.servers.append(self.spawn(name, command, piped=False).pid)

    def start_replica(self, name: str, command: Sequence[object]) -> None:
        self.start_server(name, command)
        self.replicas.append(self.servers[-1])

    def until(self, attempt: Callable[[], object], interval: float = 0.2) -> None:
        """Repeats `attempt` while it raises `Failed`."""
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while all(it.poll() is None for it in self._processes if it.pid in self.servers):
            try:
                attempt()
                return
            except Failed:
                if time.monotonic() > deadline:
                    raise
            time.sleep(interval)
        raise Failed("a server ended")

    def await_line(self, name: str, text: str) -> None:
        def logged() -> None:
            if text not in (self.logs / f"{name}.out").read_text():
                raise Failed(f"{name} did not log {text!r}")

        self.until(logged)
