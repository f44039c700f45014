"""Hosts in network namespaces on one bridge, their names, and address translation between them."""

import itertools
import os
import signal
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache

from processes import WORK, Command, run

SUBNET = "192.0.2"
# The test's own address.
GATEWAY = f"{SUBNET}.254"
PREFIX_V6 = "2001:db8::"
# Addresses from 100 on are free for other uses.
NUMBERS = itertools.cycle(range(1, 100))
HOSTS_FILE_BYTES = 4096

Address = tuple[str, int]


def with_port(ip: str, port: int) -> str:
    return f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}"


@cache
def create_bridge() -> None:
    run("sh", "-e", stdin=f"""
        mount -t tmpfs tmpfs /run
        ip link set lo up
        ip link add name switch address 02:00:00:00:00:01 up type bridge
        ip address add {GATEWAY}/24 dev switch
        ip route add default dev switch
        ip address add {PREFIX_V6}254/64 dev switch nodad
        sysctl net.ipv6.conf.all.forwarding=1 net.ipv4.ip_forward=1 net.ipv4.conf.all.route_localnet=1
    """)


class Names:
    """A hosts file in place of DNS."""

    def __init__(self, name: str, entries: Iterable[tuple[str, str]] = ()) -> None:
        self.path = WORK / f"{name}.hosts"
        self.path.touch()
        self.set(entries)

    def set(self, entries: Iterable[tuple[str, str]]) -> None:
        text = "".join(f"{ip} {name}\n" for ip, name in [("127.0.0.1", "localhost"), *entries])
        # In place, because it is mounted; padded, because readers must not see it truncated.
        with self.path.open("r+") as file:
            file.write(text.ljust(HOSTS_FILE_BYTES, "\n"))


class Host:
    """Has an address of one family. With IPv4, IPv6 is disabled even on loopback."""

    def __init__(self, names: Names, hostname: str = "localhost", ipv6: bool = False) -> None:
        create_bridge()
        # The hosts of earlier tests keep their numbers.
        number = next(free for free in NUMBERS if not os.path.exists(f"/run/netns/host{free}"))
        prefix, mask = (PREFIX_V6, "64 nodad") if ipv6 else (f"{SUBNET}.", "24")
        self.names, self.ip, self.namespace = names, f"{prefix}{number}", f"host{number}"
        run("sh", "-e", stdin=f"""
            ip netns add {self.namespace}
            ip link add name {self.namespace} master switch up type veth peer name lan0 netns {self.namespace}
            ip netns exec {self.namespace} sysctl net.ipv6.conf.all.disable_ipv6={int(not ipv6)}
            ip -n {self.namespace} address add {self.ip}/{mask} dev lan0
            ip -n {self.namespace} link set lo up
            ip -n {self.namespace} link set lan0 up
            ip -n {self.namespace} route add default via {prefix}254
        """)
        # The prefix that runs a command on this host.
        self.enter: Command = [
            "nsenter", f"--net=/run/netns/{self.namespace}", "unshare", "--mount", "--uts", "sh", "-ec",
            f'hostname {hostname}; mount --bind "$0" /etc/hosts; exec "$@"', names.path,
        ]

    def set_connected(self, connected: bool) -> None:
        """The link stays up, so neither side notices more than silence."""
        run("ip", "link", "set", self.namespace, *(["master", "switch"] if connected else ["nomaster"]))

    def kill_all(self) -> None:
        for pid in run("ip", "netns", "pids", self.namespace).split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    def remove(self) -> None:
        run("ip", "link", "delete", self.namespace)
        run("ip", "netns", "delete", self.namespace)


def forward(targets: Mapping[Address, list[Address]]) -> None:
    """Sends each new connection to a random target, as kube-proxy and published ports do."""
    rules = "\n".join(
        f"{'ip6' if ':' in ip else 'ip'} daddr {ip} tcp dport {port} numgen random mod {len(choices) - index} 0 "
        f"dnat to {with_port(*target)}"
        for (ip, port), choices in targets.items()
        for index, target in enumerate(choices)
    )
    run("nft", "-f", "-", stdin=f"""
        table inet services
        flush table inet services
        table inet services {{
            chain arriving {{ type nat hook prerouting priority -100; {rules}
            }}
            chain own {{ type nat hook output priority -100; {rules}
            }}
            chain leaving {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
        }}
    """)
