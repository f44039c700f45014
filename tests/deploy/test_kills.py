"""Brokers are killed or frozen behind each kind of shared address, under consumers with default settings."""

import os
import re
import shutil
import time
import unittest

from java_load import Load, mqadmin
from machine import NAMES, Machine
from manual_blocks import blocks
from network import Host, Names
from processes import ARCHIVE, WORK, Process, eventually, run
from queue_history import QueueHistory
from rolling_restart import MAX_PAUSE_SECONDS
from test_restarts import LEADER_PORTS, WITHOUT_TLS

KILLS = int(os.environ["KILLS"])
FREEZES = int(os.environ["FREEZES"])
BROKER_NAMES = [NAMES, [f"mq{number}.example.com" for number in (4, 5, 6)]]
BALANCERS = ["mq-a.example.com", "mq-b.example.com"]
QUEUES = 4


class Kills(unittest.TestCase):
    def install(self, kind, floating):
        """Two broker groups, as in the manual."""
        self.kind, self.floating = kind, floating
        self.names = Names(kind)
        self.groups = [[Machine(self.names, name, f"{kind}-{name}") for name in names] for names in BROKER_NAMES]
        self.balancers = [Host(self.names) for _ in BALANCERS]
        hosts = [*self.groups[0], *self.groups[1], *self.balancers]
        self.names.set(zip((host.ip for host in hosts), [*BROKER_NAMES[0], *BROKER_NAMES[1], *BALANCERS]))

        first = self.groups[0][0]
        for index, (heading, directory) in enumerate([("Three machines", "security"), ("A further broker group", "security-b")]):
            once, install = blocks("docs/operations/deploy.md", heading)[:2]
            first.shell(once)
            for machine, port in zip(self.groups[index], LEADER_PORTS):
                self.addCleanup(machine.remove)
                self.addCleanup(machine.kill_all)
                if machine is not first:
                    shutil.copytree(first.root / "root" / directory, machine.root / "root" / directory)
                machine.shell(f"sed -i '{WITHOUT_TLS}' deploy/broker.toml deploy/namesrv.toml")
                if not floating:
                    machine.shell(f"sed -i 's/192.0.2.100:8081/{BALANCERS[index]}:10911/' deploy/broker.toml")
                    machine.shell(f"sed -i 's/^# leader_advertise = .*/leader_advertise = \"{BALANCERS[index]}:{port}\"/' deploy/broker.toml")
                machine.shell(install if floating else re.sub(r" --floating \S+", "", install))
        self.security = first.root / "root/security"
        self.until_ready()

    def until_ready(self):
        for group in self.groups:
            eventually("all brokers are ready", lambda: all(machine.get(5557, "/ready") for machine in group))
            if self.floating:
                eventually("one machine has the address", lambda: sum(map(has_floating_address, group)) == 1)

    def start_clients(self):
        clients = Host(self.names)
        address = ";".join(f"{machine.ip}:9876" for machine in self.groups[0])
        admin = mqadmin(clients.enter, f"{NAMES[0]}:9876", self.security)
        self.topic = self.kind
        eventually("both leaders are known", lambda: "raftmq_namesrv_leaders 2\n" in self.groups[0][0].get(5556, "/metrics"))
        eventually("the topic is created", lambda: run(*admin, "updateTopic", "-t", self.topic, "-w", str(QUEUES)))

        loads = {name: Load(clients.enter, address, self.topic, self.security, name) for name in ["sends", "java4", "java5", "go"]}
        for load in loads.values():
            self.addCleanup(load.stop)

        # In processes of their own, so that no send makes a consumer notice a dead connection.
        self.sends = loads["sends"].classic("5.5.0", "async").settle()
        loads["java4"].classic("4.9.8", "push", "orderly").settle()
        loads["java5"].classic("5.5.0", "push", "orderly").settle()
        loads["go"].go("push").settle()
        self.consumers = {f"{name} {client}": (loads[name], client) for name in ["java4", "java5", "go"] for client in sorted(loads[name].clients)}

    def histories(self):
        return {name: QueueHistory(load.queued[client]) for name, (load, client) in self.consumers.items()}

    def settle(self):
        """Waits until every queue has got new messages, and every consumer has all that were acknowledged."""
        start = time.monotonic()
        sent = lambda: QueueHistory(self.sends.queued["async"])
        eventually("all queues get messages", lambda: len(sent().queues_since(start)) == 2 * QUEUES)
        wanted = sent().positions()
        for name in self.consumers:
            eventually(f"{name} has everything", lambda: wanted <= self.histories()[name].positions())

    def victim(self, number):
        """In three rounds of four, a broker that clients reach at the shared address."""
        group = self.groups[number % 2]
        if number % 8 >= 6:
            return group[number // 8 % 3]
        if self.floating:
            return next(filter(has_floating_address, group))
        return max(group, key=lambda machine: connections_from(machine, self.balancers[number % 2]))

    def measure(self, what, rounds, signal, heal):
        """Returns each consumer's longest pause in any queue."""
        longest = dict.fromkeys(self.consumers, 0.0)
        for number in range(rounds):
            self.settle()
            victim = self.victim(number)
            role = victim.status()["role"]
            start = time.monotonic()
            victim.shell(f"kill -{signal} $(cat /run/raftmq-broker.main)")
            time.sleep(1)
            self.settle()

            pauses = {name: history.longest_pause(start) for name, history in self.histories().items()}
            longest = {name: max(longest[name], pause) for name, pause in pauses.items()}
            send_pause = QueueHistory(self.sends.queued["async"]).longest_pause(start)
            with (WORK / f"{self.topic}.pauses").open("a") as log:
                print(time.strftime("%T"), what, victim.root.name, role, "sends", send_pause, pauses, file=log)

            victim.shell(heal)
            self.until_ready()
        print(f"\n  {self.kind}, {rounds} {what}: longest pauses {longest}", end=" ", flush=True)
        return longest

    def assert_consumers_resume(self):
        self.start_clients()
        killed = self.measure("kills", KILLS, "KILL", "systemctl enable --now raftmq-broker")
        frozen = self.measure("freezes", FREEZES, "STOP", "kill -CONT $(cat /run/raftmq-broker.main)")

        self.settle()
        histories = self.histories()
        print(f"\n  duplicates: { {name: history.duplicates() for name, history in histories.items()} }", end=" ", flush=True)
        for name, history in histories.items():
            self.assertLess(killed[name], MAX_PAUSE_SECONDS, name)
            self.assertLess(frozen[name], 25, name)
            if name.endswith("orderly"):
                self.assertEqual(history.jumps(), [], name)

    def test_behind_haproxy(self):
        self.install("kills-haproxy", floating=False)
        for balancer, group in zip(self.balancers, self.groups):
            servers = [f"MQ{number}={machine.ip}:8081" for number, machine in enumerate(group, 1)]
            command = [*balancer.enter, "env", *servers, "haproxy", "-db", "-f", ARCHIVE / "deploy/haproxy.cfg"]
            self.addCleanup(Process("kills-haproxy", command).stop)
        self.assert_consumers_resume()

    def test_with_a_floating_address(self):
        self.install("kills-floating", floating=True)
        self.assert_consumers_resume()


def has_floating_address(machine):
    return bool(re.search(r" 192\.0\.2\.10[01]/", run("ip", "-n", machine.namespace, "address")))


def connections_from(machine, host):
    return len(run("ss", "-N", machine.namespace, "-tnH", f"sport = :8081 and dst {host.ip}").splitlines())
