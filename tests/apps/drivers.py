"""The client processes. Each holds many instances, and speaks the serve mode of tests/clients."""

import itertools
import json
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import install
from cluster import Cluster, Failed

from .script import Library

Report = dict[str, Any]

CLASSIC_VERSIONS = {Library.JAVA_4: "4.9.8", Library.JAVA_5: "5.5.0"}
GO_PACKAGES = {Library.GO: "classic-go/serve", Library.GRPC_GO: "go"}
# Many JVMs share the machine, and none has much to do.
SMALL_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms32m", "-Xmx768m")
CALL_TIMEOUT_SECONDS = 120


def install_clients(work: Path) -> None:
    for library, version in CLASSIC_VERSIONS.items():
        install.build("classic-load", work / library, "compile", f"-Drocketmq.version={version}")
    for library, package in GO_PACKAGES.items():
        install.go_build(package, work / library / "client")
    install.build("java", work / Library.GRPC_JAVA, "compile")
    install.python_environment("python", work / Library.GRPC_PYTHON)


class Driver:
    """One client process. Any thread may call it."""

    def __init__(self, owner: Cluster, name: str, command: list[object]) -> None:
        self.name = name
        self.killed = False
        # For each instance, the function that takes its reports.
        self.listeners: dict[str, Callable[[Report], None]] = {}
        self._process = owner.spawn(name, command, piped=True)
        self._numbers = itertools.count()
        self._calls: dict[int, Future[Report]] = {}
        self._lock = threading.Lock()
        threading.Thread(target=self._read, daemon=True).start()

    @property
    def has_crashed(self) -> bool:
        return not self.killed and self._process.poll() is not None

    def call(self, operation: str, **fields: object) -> Report:
        """Raises `Failed` if the library returns an error, or does not return."""
        response = Future[Report]()
        given = {key: value for key, value in fields.items() if value is not None}
        try:
            with self._lock:
                number = next(self._numbers)
                self._calls[number] = response
                print(json.dumps({"n": number, "do": operation, **given}), file=self._process.stdin, flush=True)
            answer = response.result(CALL_TIMEOUT_SECONDS)
        except OSError as error:
            raise Failed(f"{self.name} did not respond to {operation}: {error!r}") from error

        if "error" in answer:
            raise Failed(answer["error"])
        return answer

    def kill(self) -> None:
        self.killed = True
        self._process.kill()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            # Some libraries log to standard output.
            report = json.loads(line) if line.startswith("{") and line.endswith("}\n") else {}
            if report.get("event") == "answer":
                self._calls.pop(report["n"]).set_result(report)
            elif report.get("client") in self.listeners:
                self.listeners[report["client"]](report)

        with self._lock:
            for response in self._calls.values():
                response.set_result({"error": f"{self.name} has ended"})


@dataclass(frozen=True)
class Addresses:
    name_server: str
    grpc: str


class Drivers:
    """Starts the client processes of one run."""

    def __init__(self, owner: Cluster, work: Path, addresses: Addresses) -> None:
        self.started: list[Driver] = []
        self._owner = owner
        self._work = work
        self._addresses = addresses
        self._shared: dict[Library, Driver] = {}
        self._lock = threading.Lock()

    def shared(self, library: Library) -> Driver:
        """The process of all applications with this library that are never killed."""
        with self._lock:
            if library not in self._shared:
                self._shared[library] = self.start(library, library)
            return self._shared[library]

    def start(self, library: Library, name: str) -> Driver:
        home = self._owner.logs / name
        environment = ["env", f"HOME={home}", f"rocketmq.client.logRoot={home}"]
        driver = Driver(self._owner, name, [*environment, *self._command(library, name)])
        self.started.append(driver)
        return driver

    def _command(self, library: Library, name: str) -> list[object]:
        installed = self._work / library
        serve_grpc = ["serve", "--endpoints", self._addresses.grpc]

        def java(project: str, main: str) -> list[object]:
            return [*self._owner.java(name, install.class_path(project, installed)), *SMALL_JVM, main]

        match library:
            case Library.JAVA_4 | Library.JAVA_5:
                return [*java("classic-load", "Serve"), self._addresses.name_server]
            case Library.GO:
                return [installed / "client", self._addresses.name_server]
            case Library.GRPC_JAVA:
                return [*java("java", "Client"), *serve_grpc]
            case Library.GRPC_GO:
                return [installed / "client", *serve_grpc]
            case Library.GRPC_PYTHON:
                return [installed / "bin/python", "-B", install.PROJECTS / "python/client.py", *serve_grpc]
