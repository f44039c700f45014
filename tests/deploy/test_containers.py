"""The image and compose.yaml, reached from the host through published ports."""

import json
import re
import unittest
from pathlib import Path

from image import BUILDAH, shipped_image
from java_load import Load, mqadmin
from network import Host, Names, forward
from processes import ARCHIVE, WORK, CommandError, Process, eventually, run
from rolling_restart import unnoticed

DATA = "/var/lib/raftmq"
# Java looks up the machine's name.
ON_HOST = ["unshare", "--uts", "sh", "-ec", 'hostname localhost; exec "$@"', "sh"]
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

    def assert_serves(self, address, topic, security=None):
        admin = mqadmin([], address, security)
        eventually("the topic is created", lambda: run(*admin, "updateTopic", "-t", topic, "-w", "2"))
        run(*admin, "sendMessage", "-t", topic, "-p", "hello")
        run(*admin, "brokerStatus")
        load = Load(ON_HOST, address, topic, security)
        self.addCleanup(load.stop)
        load.classic("5.5.0", "sync", "push").settle()
        load.grpc().settle()

    def publish(self, ports):
        host = Host(Names("container"))
        forward({("127.0.0.1", outer): [(host.ip, inner)] for outer, inner in ports.items()})
        return host

    def start(self, name, host, mounts, env):
        prefix = self.image.enter(host, {DATA: self.image.new_volume(DATA), **mounts}, ANY_DISK | env)
        self.addCleanup(Process(name, [*prefix, *self.image.config["Cmd"]]).stop)

    def test_a_bare_run_is_a_development_broker(self):
        self.assertRegex(self.image.config["User"], r"^[1-9]\d*:\d+$")
        host = self.publish({8081: 8081, 9880: 9880})
        flags = ["--isolation=chroot", *(f"--env={name}={value}" for name, value in ANY_DISK.items())]
        buildah = Process("bare", [*host.enter, *BUILDAH, "run", *flags, self.image.container, *self.image.config["Cmd"]])
        self.addCleanup(buildah.stop)
        self.addCleanup(host.kill_all)
        self.assert_serves("localhost:8081", "bare-topic")
        self.assertIn("broker-a", run("curl", "-fsS", "http://localhost:9880/"))
        self.assertIn("any client that reaches this port", buildah.log.read_text())

    def test_the_image_lists_its_components(self):
        notices = self.image.root / "usr/share/doc/raftmq"
        self.assertIn("RocksDB", (notices / "THIRD-PARTY-NOTICES.txt").read_text())
        self.assertEqual(json.loads((notices / "raftmq.cdx.json").read_text())["bomFormat"], "CycloneDX")

    def test_another_published_port_needs_one_setting(self):
        self.start("mapped", self.publish({9876: 8081}), {}, {"RAFTMQ_ADVERTISE": "localhost:9876"})
        self.assert_serves("localhost:9876", "mapped-topic")

    def test_mounted_secrets_turn_security_on(self):
        security = WORK / "image-security"
        run("mqadmin", "initSecurity", "--dir", security, "--hosts", "localhost")
        run("chown", "-R", self.image.config["User"], security)
        self.start("secured", self.publish({8081: 8081}), {"/run/secrets": security}, {})
        eventually("it serves", lambda: run(*mqadmin([], "localhost:8081", security), "updateTopic", "-t", "secured"))
        with self.assertRaisesRegex(CommandError, "refused"):
            run(*mqadmin([], "localhost:8081", None), f"--tls-ca-file={security}/ca.pem", "topicList")

    def compose_up(self, *variables):
        """Runs what Compose makes of the file."""
        command = ["env", *variables, "docker-compose", "-f", ARCHIVE / "deploy/compose.yaml", "config", "--format=json"]
        services = json.loads(run(*command))["services"]
        self.assertEqual(services["init"]["build"], {"context": str(ARCHIVE), "dockerfile": "deploy/Containerfile"})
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

    def test_compose_gives_a_secured_cluster_and_the_console(self):
        self.compose_up()
        security = ARCHIVE / "deploy/security"
        self.assert_serves("localhost:9876", "compose", security)
        run(*mqadmin([], "localhost:9877", security), "verifyReplicas")
        self.assertIn("password", run("curl", "-fsS", "--cacert", security / "ca.pem", "https://localhost:9880/login"))

    def test_compose_can_let_in_clients_without_credentials(self):
        self.compose_up("AUTH_MODE=audit", "TLS_MODE=optional")
        self.assert_serves("localhost:9876", "compose-open")
