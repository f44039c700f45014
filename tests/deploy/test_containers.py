"""The pauses of a rolling restart of compose.yaml.

Processes in network namespaces stand in for its containers, because a guest is too slow to measure
pauses. machines/test_docker.py runs everything else on a Docker engine.
"""

import json
import re
import unittest
from pathlib import Path

from image import shipped_image
from java_load import ON_HOST, Load, mqadmin
from network import Host, Names, forward
from processes import ARCHIVE, Process, eventually, run
from rolling_restart import unnoticed

DATA = "/var/lib/raftmq"
# The machine's disk usage must not matter.
ANY_DISK = {"RAFTMQ_LOG__DISK_HIGH": "100", "RAFTMQ_LOG__DISK_FULL": "100"}


class Container:
    """A service of compose.yaml."""

    def __init__(self, name, command, check, stop_grace_period):
        self.name, self.command, self.check = f"compose-{name}", command, check
        minutes, seconds = re.fullmatch(r"(?:(\d+)m)?(\d+)s", stop_grace_period).groups(0)
        self.grace_seconds = 60 * int(minutes) + int(seconds)
        self.process = Process(self.name, command)

    def restart(self):
        self.process.terminate()
        self.process.wait(self.grace_seconds)
        self.process = Process(self.name, self.command)
        eventually(f"{self.name} is ready", lambda: run(*self.check))

    def stop(self):
        self.process.stop()


class Containers(unittest.TestCase):
    def setUp(self):
        self.image = shipped_image()

    def compose_up(self):
        """Runs what Compose makes of the file."""
        command = ["docker-compose", "-f", ARCHIVE / "deploy/compose.yaml", "config", "--format=json"]
        services = json.loads(run(*command))["services"]
        names, volumes, health_checks, self.containers = Names("compose"), {}, [], {}
        hosts = {name: Host(names) for name in services}
        names.set((host.ip, name) for name, host in hosts.items())
        forward({
            (port["host_ip"], int(port["published"])): [(hosts[name].ip, port["target"])]
            for name, service in services.items() for port in service.get("ports", [])
        })
        for name, service in sorted(services.items(), key=lambda item: "depends_on" in item[1]):
            mounts = {
                mount["target"]: Path(mount["source"]) if mount["type"] == "bind"
                else volumes.setdefault(mount["source"], self.image.new_volume(mount["target"]))
                for mount in service["volumes"]
            }
            env = service.get("environment", {}) | (ANY_DISK if DATA in mounts else {})
            prefix = self.image.enter(hosts[name], mounts, env, service.get("user"), service.get("working_dir"))
            if name == "init":
                run(*prefix, *service["command"])
                continue
            check = ["curl", "-fsS", f"http://{hosts[name].ip}:{5557 if DATA in mounts else 5556}/ready"]
            if "healthcheck" in service:
                health_checks.append([*prefix, *service["healthcheck"]["test"][1:]])
            self.containers[name] = Container(name, [*prefix, *service["command"]], check, service["stop_grace_period"])
            self.addCleanup(self.containers[name].stop)
        for check in health_checks:
            eventually("the broker is healthy", lambda: run(*check))

    def test_compose_is_restarted_unnoticed(self):
        self.compose_up()
        security = ARCHIVE / "deploy/security"
        address = "127.0.0.1:9876;127.0.0.1:9877"
        loads = [Load(ON_HOST, address, topic, security) for topic in ["compose-java4", "compose-grpc"]]
        for load in loads:
            eventually("the topic is created", lambda: run(*mqadmin([], "localhost:9876", security), "updateTopic", "-t", load.topic))
            self.addCleanup(load.stop)
        loads[0].classic("4.9.8", "sync", "async", "selector", "push").settle()
        loads[1].grpc().settle().grpc_consumer().settle()
        self.assertEqual(unnoticed("compose", loads, [container.restart for container in self.containers.values()]), [])
