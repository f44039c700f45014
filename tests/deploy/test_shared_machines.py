"""Three broker groups on the manual's three machines."""

import shutil
import unittest

from java_load import Load, mqadmin
from machine import NAMES, Machine
from manual_blocks import blocks
from network import Host, Names
from processes import ARCHIVE, CommandError, eventually, run

# The metrics port and the floating address of each broker group. Other tests may still hold the manual's first address.
GROUPS = {"broker-a": (5557, "192.0.2.105"), "broker-b": (5567, "192.0.2.103"), "broker-c": (5577, "192.0.2.104")}
UNITS = ["raftmq-broker", "raftmq-broker@broker-b", "raftmq-broker@broker-c"]
FILES = "find /etc/raftmq /etc/keepalived /etc/sysctl.d /etc/systemd/system -type f -exec md5sum {} +"


class SharedMachines(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        names = cls.names = Names("shared")
        cls.machines = [Machine(names, name, f"shared-{name}") for name in NAMES]
        names.set((machine.ip, name) for machine, name in zip(cls.machines, NAMES))
        once, install = blocks("docs/operations/deploy.md", "Three machines")[:2]
        certificate, cls.add, cls.remove = blocks("docs/operations/deploy.md", "Several broker groups on the same machines")
        cls.machines[0].shell(once + certificate)
        cls.security = cls.machines[0].root / "root/security"
        for machine in cls.machines[1:]:
            shutil.copytree(cls.security, machine.root / "root/security", ignore=shutil.ignore_patterns("ca.key"))
        for machine in cls.machines:
            cls.addClassCleanup(machine.kill_all)
            machine.shell(f"{install.strip()} --floating {GROUPS['broker-a'][1]}")

        cls.clients = Host(names)
        cls.address = ";".join(f"{name}:9876" for name in NAMES)
        cls.admin = mqadmin(cls.clients.enter, cls.address, cls.security)
        cls.holder_before = eventually("a machine has the address", lambda: cls.holders("broker-a"))
        for machine in cls.machines:
            machine.shell(cls.add)

    def setUp(self):
        self.wait_until_ready()

    def wait_until_ready(self):
        for port, _ in GROUPS.values():
            eventually("all brokers are ready", lambda: all(machine.get(port, "/ready") for machine in self.machines))

    @classmethod
    def holders(cls, group):
        return [machine for machine in cls.machines if machine.holds_address(GROUPS[group][1])]

    def leader_counts(self, machines):
        return [sum(machine.status(port)["role"] == "leader" for port, _ in GROUPS.values()) for machine in machines]

    def test_each_broker_group_has_an_address_and_the_first_has_not_moved(self):
        for group in GROUPS:
            eventually(f"one machine has the address of {group}", lambda: len(self.holders(group)) == 1)

        self.assertEqual(self.holders("broker-a"), self.holder_before)
        log = (self.holder_before[0].root / "var/log/keepalived.log").read_text()
        self.assertNotIn("(broker_a) Entering", log.split("(broker_a) Entering MASTER", 1)[1])

    def test_leaders_spread_again_after_a_machine_was_down(self):
        eventually("each machine leads one broker group", lambda: self.leader_counts(self.machines) == [1, 1, 1])
        run(*self.admin, "updateTopic", "-t", "spread", "-w", "2")
        load = Load(self.clients.enter, self.address, "spread", self.security)
        self.addCleanup(load.stop)
        load.classic("5.5.0", "sync", "push").settle()
        self.assertEqual({queue[0] for _, queue, _ in load.queued["sync"]}, set(GROUPS))

        victim, *others = self.machines
        victim.shell(f"for unit in {' '.join(UNITS)}; do kill -9 $(cat /run/$unit.main); done")
        eventually("the others lead all broker groups", lambda: sum(self.leader_counts(others)) == len(GROUPS))
        load.settle()
        victim.shell(f"systemctl enable --now {' '.join(UNITS)}")
        self.wait_until_ready()

        eventually("each machine leads one again", lambda: self.leader_counts(self.machines) == [1, 1, 1])
        load.settle()

    def test_mistakes_and_a_second_run_change_nothing(self):
        machine = self.machines[0]
        # A stopped broker keeps its ports, and a port that no settings name is taken too.
        machine.shell("systemctl disable --now raftmq-broker@broker-c")
        self.addCleanup(machine.shell, "systemctl enable --now raftmq-broker@broker-c")
        machine.shell("bin/namesrv --listen 127.0.0.1:8121 --metrics [::]:5597 </dev/null &>/dev/null &")
        eventually("the ports are in use", lambda: machine.get(5597, "/health"))
        machine.shell("cp -r /etc/raftmq/security other; echo >>other/node.pem; cp -r /root /new; echo >>/new/bin/broker")
        files = machine.shell(FILES)

        further = "deploy/install --broker-name broker-d --port-offset"
        for command, reason in [
            (self.add, "broker-b.toml exists; nothing was changed"),
            ("deploy/install --port-offset 30", "needs --broker-name"),
            ("deploy/install --port-offset 30 --broker-name broker-a", "has a replica of broker-a already"),
            ("deploy/install --port-offset 30 --broker-name ../b", "1 to 127 letters"),
            *((f"{further} {offset}", "a multiple of 10") for offset in ["''", "0", "1", "010", "1O", "1000", "-10"]),
            (f"{further} 20", "broker-c.toml has port 8101"),
            (f"{further} 40", "port 8121 is in use"),
            (f"{further} 30 --floating {GROUPS['broker-b'][1]}", "same number|not a free address"),
            (f"{further} 30 --security other", "node.pem differs"),
            (f"{further} 30 --namesrv ''", "list of HOST:PORT"),
            (f"{further} 30 --hosts a,b,c", "mq1.example.com is not in --hosts"),
            (f"{further} 30 --standby-of a", "has no raft.region_peers"),
            (f"/new/{further} 30", "has another release"),
        ]:
            with self.subTest(command), self.assertRaisesRegex(CommandError, reason):
                machine.shell(command)
        self.assertEqual(machine.shell(FILES), files)

    def test_with_a_mistyped_offset_on_one_machine_the_manual_repairs_it(self):
        # The last test by its name: the others expect three broker groups.
        install = "deploy/install --broker-name broker-d --port-offset"
        for machine, offset in zip(self.machines, [50, 50, 60]):
            machine.shell(f"{install} {offset}")
        eventually("the mistyped broker runs", lambda: self.machines[2].get(5617, "/health"))

        self.machines[2].shell(self.remove.replace("broker-c", "broker-d") + f"{install} 50")

        for machine in self.machines:
            eventually("it is ready", lambda: machine.get(5607, "/ready"))

    def test_a_further_standby_and_the_settings_that_it_inherits(self):
        machine = Machine(Names("shared-standby"), "dr1", "shared-dr1")
        self.addCleanup(machine.kill_all)
        further = "deploy/install --broker-name broker-b --port-offset 10 --standby-of mq1,mq2:10912 --floating 192.0.2.106"
        with self.assertRaisesRegex(CommandError, "without --port-offset first"):
            machine.shell(further)

        output = machine.shell(f"""
            bin/mqadmin initSecurity --dir security --hosts dr1
            deploy/install --security security --hosts dr1 --self dr1 --standby-of mq1,mq2
            sed -i -e '1a cluster = "East"' -e '$a [log]\\nretention_time = "30days"' /etc/raftmq/broker.toml
            /opt/raftmq/{further} 2>&1
        """)

        settings = (machine.root / "etc/raftmq/brokers/broker-b.toml").read_text().splitlines()
        for line in [
            'cluster = "East"', 'namesrv = "dr1:9876"', 'join = "mq1:40921,mq2:10912,dr1:40921"', 'region_peers = "dr1:40921"',
            'raft_advertise = "dr1:40921"', 'advertise = "dr1:8091"', 'advertise = "192.0.2.106:8091"', "standby = true",
        ]:
            self.assertIn(line, settings)
        self.assertIn("for: log.retention_time. Copy", output)
        self.assertIn("/var/lib/raftmq-broker-b is on the file system of /var/lib/raftmq;", output)
        # The machine had no floating address before.
        log = machine.root / "var/log/keepalived.log"
        eventually("keepalived checks the broker", lambda: "(broker_runs_10) succeeded" in log.read_text())

    def test_the_template_has_every_line_of_the_first_brokers_unit(self):
        first, template = (
            {line for line in (ARCHIVE / "deploy" / name).read_text().splitlines() if not line.startswith("#")}
            for name in ["raftmq-broker.service", "raftmq-broker@.service"]
        )

        self.assertEqual({line.split("=")[0] for line in first - template}, {"Description", "RuntimeDirectory", "Environment", "ExecStart", "StateDirectory"})
        self.assertIn("Environment=RUNTIME_DIRECTORY=/run/raftmq-broker@%i", template)
        self.assertEqual({line for line in template - first if "%i" not in line}, {"Slice=system.slice"})
