"""Load from Apache's Java and Go clients with default settings, and an account of its messages."""

import json
import subprocess
import threading
import time
from collections import defaultdict
from itertools import pairwise
from pathlib import Path

from processes import CACHE, WORK, Command, eventually
from queue_history import Event

CONSUMERS = {"push", "orderly", "grpc-push"}
# The prefix for clients on the tests' own host. Java looks up the machine's name.
ON_HOST = ["unshare", "--uts", "sh", "-ec", 'hostname localhost; exec "$@"', "sh"]


def mqadmin(prefix: Command, address: str, security: Path | None) -> Command:
    flags = [f"--credentials-file={security}/admin.yml", f"--tls-ca-file={security}/ca.pem"] if security else []
    return [*prefix, "mqadmin", "-n", address, *flags]


class Load:
    """The clients of one topic. `prefix` runs a command on their host. Loads with different names can share a topic."""

    def __init__(self, prefix: Command, address: str, topic: str, security: Path | None, name: str = "") -> None:
        self.prefix, self.address, self.topic = prefix, address, topic
        # The start of the names of its classic groups.
        self.name = f"{topic}-{name}" if name else topic
        self.keys: list[str] = []
        self.java = [*prefix, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-Duser.home={WORK / self.name}"]
        if security:
            self.keys = (security / "admin.yml").read_text().replace(": ", "=").split()
            self.java += ["-Dtls.enable=true", *(f"-D{key}" for key in self.keys)]
        self.processes: list[subprocess.Popen[str]] = []
        self.clients: set[str] = set()
        # The time and the body of each message that a client sent or received.
        self.done: dict[str, list[tuple[float, str]]] = defaultdict(list)
        # The same for classic clients, with the queue and the offset.
        self.queued: dict[str, list[Event]] = defaultdict(list)
        self.failures: list[str] = []

    def classic(self, version: str, *clients: str) -> Load:
        self.clients.update(clients)
        return self._start(version, [f"-Dclients={','.join(clients)}", f"-Dgroup={self.name}", "FaultLoad", self.address, self.topic])

    def grpc(self) -> Load:
        self.clients.add("grpc")
        return self._start("grpc", ["Client", "produce", "--endpoints", self.address, "--topic", self.topic, "--interval-ms", "25"])

    def grpc_consumer(self) -> Load:
        self.clients.add("grpc-push")
        return self._start("grpc", ["Client", "push", "--endpoints", self.address, "--topic", self.topic, "--group", self.topic])

    def go(self, *clients: str) -> Load:
        self.clients.update(clients)
        user = [key.split("=", 1)[1] for key in self.keys]
        return self._run([*self.prefix, CACHE / "clients/go-load", self.address, *user, self.topic, self.name, *clients])

    def _start(self, build: str, arguments: list[str]) -> Load:
        built = CACHE / "clients" / build
        return self._run([*self.java, "-cp", f"{built}/classes:{built}/dependency/*", *arguments])

    def _run(self, command: Command) -> Load:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.processes.append(process)
        threading.Thread(target=self._read, args=[process], daemon=True).start()
        return self

    def _read(self, process: subprocess.Popen[str]) -> None:
        with process, (WORK / f"{self.name}.log").open("a", buffering=1) as log:
            for line in process.stdout or []:
                log.write(f"{time.strftime('%T')} {line}")
                match json.loads(line) if line.startswith('{"event"') else line.split():
                    case {"event": "sent", "body": body}:
                        self.done["grpc"].append((time.monotonic(), body))
                    case {"event": "received", "body": body}:
                        self.done["grpc-push"].append((time.monotonic(), body))
                    case [_, client, "ok", body, broker, queue, offset]:
                        self.done[client].append((time.monotonic(), body))
                        self.queued[client].append((time.monotonic(), (broker, int(queue)), int(offset)))
                    case {"event": "failed"} | [_, _, "failed", *_]:
                        self.failures.append(f"{time.strftime('%T')} {line}")

    def settle(self) -> Load:
        """Waits until every client makes progress, and each consumer has all acknowledged messages."""
        wanted = {client: len(self.done[client]) + 40 for client in self.clients}
        for client, count in wanted.items():
            eventually(f"{client} of {self.topic} makes progress", lambda: len(self.done[client]) >= count)
        sent = {body for client in self.clients - CONSUMERS for _, body in self.done[client]}
        for client in self.clients & CONSUMERS:
            eventually(f"{client} of {self.topic} has everything", lambda: sent <= {body for _, body in self.done[client]})
        return self

    def gaps(self, since: float) -> dict[str, float]:
        """Each client's longest pause, in seconds."""
        times = {client: [since, *(at for at, _ in self.done[client] if at > since)] for client in sorted(self.clients)}
        return {client: round(max(b - a for a, b in pairwise(ats)), 2) for client, ats in times.items()}

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
