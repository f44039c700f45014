"""The rolling restart of upgrade.md on three machines, with each kind of address for classic clients."""

import shutil
import unittest
from functools import partial

from java_load import Load, mqadmin
from machine import FLOATING, NAMES, Machine
from manual_blocks import blocks
from network import Host, Names
from processes import ARCHIVE, Process, eventually, run
from rolling_restart import unnoticed

BALANCER = "mq.example.com"
# The ports of haproxy.cfg that prefer each machine.
LEADER_PORTS = [10921, 10931, 10941]
# The Go client has no TLS.
WITHOUT_TLS = 's/^mode = "required"/mode = "optional"/'


class Restarts(unittest.TestCase):
    def install(self, kind, floating, advertise=None):
        self.names = Names(kind)
        self.machines = [Machine(self.names, name, f"{kind}-{name}") for name in NAMES]
        self.balancer = Host(self.names)
        self.names.set([*((machine.ip, name) for machine, name in zip(self.machines, NAMES)), (self.balancer.ip, BALANCER)])
        once, install, check = blocks("docs/operations/deploy.md", "Three machines")[:3]
        self.machines[0].shell(once)
        self.security = self.machines[0].root / "root/security"
        for machine in self.machines[1:]:
            shutil.copytree(self.security, machine.root / "root/security")
        for machine, port in zip(self.machines, LEADER_PORTS):
            self.addCleanup(machine.remove)
            self.addCleanup(machine.kill_all)
            machine.shell(f"sed -i '{WITHOUT_TLS}' deploy/broker.toml deploy/namesrv.toml")
            if advertise:
                machine.shell(f"sed -i 's/{FLOATING}:8081/{advertise}/' deploy/broker.toml")
                machine.shell(f"sed -i 's/^# leader_advertise = .*/leader_advertise = \"{BALANCER}:{port}\"/' deploy/broker.toml")
            machine.shell(install if floating else install.replace(f" --floating {FLOATING}", ""))
        eventually("the group has formed", lambda: "leader" in self.machines[0].shell(check))

    def restart(self, machine, unit, port):
        machine.shell(f"systemctl restart {unit}")
        eventually(f"{unit} is ready", lambda: machine.get(port, "/ready"))

    def assert_unnoticed(self, what):
        clients = Host(self.names)
        address = ";".join(f"{machine.ip}:9876" for machine in self.machines)
        admin = mqadmin(clients.enter, f"{NAMES[0]}:9876", self.security)
        loads = {}
        for client in ["go", "java4", "java5", "grpc"]:
            run(*admin, "updateTopic", "-t", f"{what}-{client}", "-w", "4")
            loads[client] = Load(clients.enter, address, f"{what}-{client}", self.security)
            self.addCleanup(loads[client].stop)
        loads["go"].go("push", "sync").settle()
        loads["java4"].classic("4.9.8", "sync", "async", "selector").settle().classic("4.9.8", "push", "orderly").settle()
        loads["java5"].classic("5.5.0", "sync", "async", "selector", "push", "orderly").settle()
        loads["grpc"].grpc().settle().grpc_consumer().settle()
        units = [("raftmq-namesrv", 5556), ("raftmq-broker", 5557)]
        restarts = [partial(self.restart, machine, *unit) for unit in units for machine in self.machines]
        self.assertEqual(unnoticed(what, list(loads.values()), restarts), [])

    def test_behind_haproxy(self):
        self.install("haproxy", floating=False, advertise=f"{BALANCER}:10911")
        servers = [f"MQ{number}={machine.ip}:8081" for number, machine in enumerate(self.machines, 1)]
        command = [*self.balancer.enter, "env", *servers, "haproxy", "-db", "-f", ARCHIVE / "deploy/haproxy.cfg"]
        self.addCleanup(Process("haproxy", command).stop)
        self.assert_unnoticed("haproxy")

    def test_with_a_floating_address(self):
        self.install("floating", floating=True)
        eventually("one machine has the address", lambda: sum(map(Machine.holds_address, self.machines)) == 1)
        self.assert_unnoticed("floating")

    def test_without_a_shared_address(self):
        self.install("direct", floating=False)
        self.assert_unnoticed("direct")
