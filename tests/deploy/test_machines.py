"""The manual's three machines, each a Debian system in a network namespace."""

import shutil
import time
import unittest

from java_load import Load, mqadmin
from machine import NAMES, Machine
from manual_blocks import blocks
from network import Host, Names
from processes import CommandError, eventually, run

NO_IPV6 = """
#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
int socket(int family, int type, int protocol) {
    if (family != AF_INET6) return syscall(SYS_socket, family, type, protocol);
    errno = EAFNOSUPPORT;
    return -1;
}
"""


class Machines(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        names = cls.names = Names("machines")
        cls.machines = [Machine(names, name) for name in NAMES]
        names.set((machine.ip, name) for machine, name in zip(cls.machines, NAMES))
        once, cls.install, check = blocks("docs/operations/deploy.md", "Three machines")[:3]
        cls.machines[0].shell(once)
        security = cls.machines[0].root / "root/security"
        for machine in cls.machines[1:]:
            shutil.copytree(security, machine.root / "root/security", ignore=shutil.ignore_patterns("ca.key"))
        for machine in cls.machines:
            cls.addClassCleanup(machine.kill_all)
            machine.shell(cls.install)
        eventually("the group has formed", lambda: "leader" in cls.machines[0].shell(check))
        cls.holder()

        clients, address = Host(names), ";".join(f"{name}:9876" for name in NAMES)
        cls.admin, cls.loads = mqadmin(clients.enter, address, security), []
        for topic, version in [("java4", "4.9.8"), ("java5", "5.5.0")]:
            run(*cls.admin, "updateTopic", "-t", topic, "-w", "4")
            cls.loads.append(load := Load(clients.enter, address, topic, security))
            cls.addClassCleanup(load.stop)
            # In processes of their own, so that no send makes a consumer notice a dead connection.
            load.classic(version, "sync", "async", "selector").settle()
            load.classic(version, "push", "orderly").settle()

    @classmethod
    def holder(cls):
        """The machine with the floating address, once all are ready."""
        eventually("all brokers are ready", lambda: all(machine.get(5557, "/ready") for machine in cls.machines))
        eventually("one machine has the address", lambda: sum(map(Machine.holds_address, cls.machines)) == 1)
        return next(filter(Machine.holds_address, cls.machines))

    def assert_clients_resume(self, what, fault):
        for load in self.loads:
            load.settle()
        start = time.monotonic()
        fault()
        for load in self.loads:
            load.settle()
            print(f"\n  {what}, {load.topic}: pauses {load.gaps(start)}", end=" ", flush=True)

    def test_the_installer_refuses_mistakes_and_a_second_run(self):
        for flags, reason in [
            ("", "broker.toml exists; nothing was changed"),
            ("--hosts a,b", "three different names"),
            ("--self mq4", "mq4 is not in --hosts"),
            ("--namesrv mq1:9876", "needs --broker-name"),
            ("--broker-name b --namesrv mq1", "list of HOST:PORT"),
            ("--broker-name a/b", "1 to 127 letters"),
            ("--hosts mq1.example.com", "three different names"),
            ("--standby-of a --hosts b,c", "one or three different names"),
            ("--standby-of ''", "--standby-of needs"),
            ("--standby-of a,mq2.example.com:1", "mq2.example.com is in both"),
            ("--security /tmp", "cluster.secret is missing"),
        ]:
            with self.subTest(flags), self.assertRaisesRegex(CommandError, reason):
                self.machines[0].shell(f"{self.install.strip()} {flags}")

    def test_clients_resume_while_any_one_machine_is_cut_off(self):
        for holds, leads in [(True, True), (True, False), (False, True), (False, False)]:
            holder = self.holder()
            other = next(machine for machine in self.machines if machine is not holder)
            victim, rest = (holder, other) if holds else (other, holder)
            leader = str((victim if leads else rest).status()["node_id"])
            eventually("leadership moves", lambda: run(*self.admin, "transferLeader", "-b", "broker-a", "-i", leader))
            self.addCleanup(victim.set_connected, True)
            self.assert_clients_resume(f"{holds=} {leads=}", lambda: victim.set_connected(False))
            self.assertTrue(any(machine.holds_address() for machine in self.machines if machine is not victim))
            eventually("the machine knows that it is cut off", lambda: not victim.holds_address())
            victim.set_connected(True)

    def test_three_more_machines_add_a_broker_group(self):
        # The last test by its name: the others expect one broker group.
        names = [f"mq{number}.example.com" for number in (4, 5, 6)]
        added = [Machine(self.names, name) for name in names]
        self.names.set((machine.ip, name) for machine, name in zip(self.machines + added, NAMES + names))
        once, install = blocks("docs/operations/deploy.md", "A further broker group")
        self.machines[0].shell(once)
        # The first has a kernel without IPv6.
        run("cc", "-shared", "-fPIC", "-xc", "-", "-o", added[0].root / "no_ipv6.so", stdin=NO_IPV6)
        (added[0].root / "etc/ld.so.preload").write_text("/no_ipv6.so\n")
        for machine in added:
            self.addCleanup(machine.kill_all)
            shutil.copytree(self.machines[0].root / "root/security-b", machine.root / "root/security-b")
            machine.shell(install)
            self.assertEqual(list(machine.root.glob("etc/**/*namesrv*")), [])
        for machine in added:
            eventually("it is ready", lambda: machine.get(5557, "/ready"))
        self.assertIn("has no IPv6", (added[0].root / "var/log/raftmq-broker.log").read_text())
        for machine in self.machines:
            eventually("it knows both leaders", lambda: "raftmq_namesrv_leaders 2\n" in machine.get(5556, "/metrics"))
        eventually("the topic is created", lambda: run(*self.admin, "updateTopic", "-t", "more", "-b", "broker-b"))
        run(*self.admin, "sendMessage", "-t", "more", "-p", "hello")
        self.assertIn("hello", run(*self.admin, "consumeMessage", "-t", "more"))
