"""The manual's standbys, by the chart and by the installer. Both regions are on one network."""

import shutil
import unittest
from contextlib import ExitStack

import control_plane
from image import shipped_image
from java_load import mqadmin
from kubelet import Kubelet
from machine import NAMES, Machine
from manual_blocks import blocks
from network import Host, Names
from processes import ARCHIVE, WORK, CommandError, eventually, run

STANDBY_NAMES = [f"dr{number}.example.com" for number in (1, 2, 3)]
CHART = ARCHIVE / "deploy/chart"


class Standby(unittest.TestCase):
    def assert_a_switch_keeps_a_message(self, first, standby):
        """Takes the mqadmin command of each region."""
        eventually("the topic is created", lambda: run(*first, "updateTopic", "-t", "kept", "-b", "broker-a"))
        run(*first, "sendMessage", "-t", "kept", "-p", "survivor")
        eventually("the standby is registered", lambda: "broker-a" in run(*standby, "standbyStatus"))
        run(*standby, "switchToStandby", "--yes")
        eventually("the message is there", lambda: "survivor" in run(*standby, "consumeMessage", "-t", "kept"))
        eventually("the standby takes sends", lambda: run(*standby, "sendMessage", "-t", "kept", "-p", "later"))

    def test_a_release_takes_over(self):
        cleanup = ExitStack()
        self.addCleanup(cleanup.close)
        shipped_image()
        control_plane.start(cleanup)
        kubelet = Kubelet()
        cleanup.callback(kubelet.stop)
        # Another test has its `security` in the archive.
        directory = WORK / "standby-chart"
        directory.mkdir()
        for part in ["bin", "deploy"]:
            (directory / part).symlink_to(ARCHIVE / part)
        # The machine's disk usage must not matter.
        own = """--set-json '{"minReadySeconds": 0, "broker": {"config": {"log.disk_high": 100, "log.disk_full": 100}}}'"""
        for heading in ["Installation", "Standby"]:
            install = blocks("docs/operations/kubernetes.md", heading)[0].strip()
            run("env", "-C", directory, "bash", "-e", stdin=f"{install} {own}")

        run("helm", "upgrade", "standby", CHART, "--reuse-values", "--dry-run=server", "--set=groups.broker-a.join={moved:40911}")
        for release, values, reason in [
            ("raftmq", "standby.of=standby-nodes.mq.svc.cluster.local", "cannot become a standby"),
            ("standby", "standby.of=", "or stop being one"),
            ("standby", "groups.broker-a.replicas=1", "replicas and clusterDomain are fixed"),
        ]:
            with self.subTest(values), self.assertRaisesRegex(CommandError, reason):
                run("helm", "upgrade", release, CHART, "--reuse-values", "--set", values)

        for name in ["standby-namesrv", "standby-broker-a"]:
            run("kubectl", "rollout", "status", f"statefulset/{name}")
        first, standby = ([*kubelet.pods[f"{release}-broker-a-1"].enter, "mqadmin"] for release in ["raftmq", "standby"])
        self.assert_a_switch_keeps_a_message(first, standby)

    def machine(self, names, name):
        machine = Machine(names, name, f"standby-{name}")
        self.addCleanup(machine.kill_all)
        return machine

    def test_three_machines_take_over(self):
        names = Names("standby")
        machines = [self.machine(names, name) for name in NAMES + STANDBY_NAMES]
        names.set((machine.ip, name) for machine, name in zip(machines, NAMES + STANDBY_NAMES))
        home = machines[0].root / "root"
        # Without the first region's floating address, which a machine of another test may still hold.
        for heading, security, flags, region in [
            ("Three machines", "security", "--floating ''", machines[:3]),
            ("A standby", "security-standby", "", machines[3:]),
        ]:
            once, install = blocks("docs/operations/deploy.md", heading)[:2]
            machines[0].shell(once)
            for machine in region:
                if machine is not machines[0]:
                    shutil.copytree(home / security, machine.root / "root" / security)
                machine.shell(f"{install.strip()} {flags}")
        for machine in machines:
            eventually("it is ready", lambda: machine.get(5557, "/ready"))
        client = Host(names)
        first, standby = (mqadmin(client.enter, f"{region[0]}:9876", home / "security") for region in [NAMES, STANDBY_NAMES])
        self.assert_a_switch_keeps_a_message(first, standby)

    def test_the_settings_of_a_single_machine(self):
        for name, flags, broker_name in [
            ("alone", "", "broker-a"),
            ("further", "--broker-name broker-b --namesrv alone:9876", "broker-b"),
        ]:
            machine = self.machine(Names("alone"), name)
            machine.shell(f"""
                bin/mqadmin initSecurity --dir security --hosts {name}
                deploy/install --security security --hosts {name} --self {name} --standby-of mq1.example.com,mq2:10912 {flags}
            """)
            settings = "".join(path.read_text() for path in machine.root.glob("etc/raftmq/*.toml"))
            for line in [
                f'join = "mq1.example.com:40911,mq2:10912,{name}:40911"', f'raft_advertise = "{name}:40911"', "standby = true",
                f'advertise = "{name}:8081"', f'broker_name = "{broker_name}"', 'namesrv = "alone:9876"',
                *([] if flags else ['addresses = "alone:9876"', 'console_hosts = "alone"']),
            ]:
                self.assertIn(line, settings.splitlines())
            self.assertNotIn("raft_peers", settings)
