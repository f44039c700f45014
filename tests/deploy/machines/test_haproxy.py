"""The shipped balancer file with a DNS server whose answers change."""

import signal
import unittest

from machine import NAMES
from network import GATEWAY, Host, Names
from processes import ARCHIVE, WORK, Process, eventually, run


class Haproxy(unittest.TestCase):
    def start(self, name, command):
        process = Process(name, command)
        self.addCleanup(process.stop)
        return process

    def broker(self, name):
        """A broker with a topic of this name, by which the test recognises it."""
        host = Host(Names(name))
        listeners = [f"--listen={host.ip}:8081", f"--metrics={host.ip}:5557", "--set=console="]
        self.start(name, [*host.enter, "broker", "--dev", *listeners, f"--data-dir={WORK / name}"])
        eventually("the topic is created", lambda: run("mqadmin", "-n", f"{host.ip}:8081", "updateTopic", "-t", name))
        return host

    def test_it_starts_without_addresses_and_follows_a_name(self):
        brokers = {name: self.broker(name) for name in ["before-the-move", "after-the-move"]}
        records = Names("haproxy-dns")
        dns = self.start("dnsmasq", [
            "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--user=root", "--pid-file=", "--no-resolv", "--no-hosts",
            "--local=/example.com/", f"--addn-hosts={records.path}", f"--listen-address={GATEWAY}", "--bind-interfaces",
        ])
        resolver = WORK / "haproxy-resolv.conf"
        resolver.write_text(f"nameserver {GATEWAY}\n")

        balancer = Host(Names("haproxy"))
        with_resolver = [*balancer.enter, "sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"', resolver]
        self.start("haproxy", [*with_resolver, "haproxy", "-db", "-f", ARCHIVE / "deploy/haproxy.cfg"])
        eventually("it listens", lambda: ":10911" in run("ss", "-N", balancer.namespace, "-tln"), 30)

        for name, host in brokers.items():
            records.set([(host.ip, NAMES[0])])
            dns.send_signal(signal.SIGHUP)
            for port in [10911, 10921, 10931, 10941]:
                eventually(f"port {port} leads to {name}", lambda: name in run("mqadmin", "-n", f"{balancer.ip}:{port}", "topicList"), 60)
