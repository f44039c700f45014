"""Benchmarks many topics, each with a live classic consumer group, on three replicas.

Measures a steady phase, a kill of the leader and a restart of all consumers, in a network namespace
that has only the loopback interface. Needs unshare, ip, a JDK 25 or later and Maven.
Prints Markdown. See docs/testing/company-benchmark.md.
"""

import argparse
import contextlib
import itertools
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import isolation
import report
from client import Response
from cluster import REPLICAS, Cluster, Failed
from schedule import ERRORS
from systems import Context, install_driver, raftmq

PLACEMENTS = ("spread", "leader", "follower")
Results = dict[tuple[str, int], dict[str, float]]


class Company:
    """One size and placement, on a new cluster. The load is Company.java."""

    def __init__(self, args: argparse.Namespace, cluster: Cluster, placement: str) -> None:
        context = Context(args.binaries, args.work, cluster)
        raftmq.start_servers(cluster, context)
        self._args, self._cluster, self._placement = args, cluster, placement
        self._client = context.jvm("Company")
        self._pids = dict(zip(REPLICAS, cluster.replicas))

    def run(self, size: int) -> Iterator[tuple[str, float]]:
        leader, began = self._roles()[0], time.monotonic()
        self._call("topics", replicas=self._cluster.address(leader), topics=size)
        yield "topic creation, s", time.monotonic() - began
        self._call("start", replicas=self._targets())
        yield from self._steady()
        if self._roles()[0] != leader:
            raise Failed("leadership moved without a fault, so the roles are wrong")
        if not self._args.no_faults:
            self._cluster.kill_replica(self._pids.pop(leader))
            yield from self._fault("leader kill", "failover")
            yield from self._fault("consumer restart", "restart")
        counts = self._call("finish").result
        yield from ((f"messages {name}", count) for name, count in counts.items())
        if counts["missing"]:
            raise Failed(f"{counts['missing']} acknowledged messages were not delivered")
        if counts["acknowledged"] < counts["sent"]:
            raise Failed("some sends never succeeded")

    def _steady(self) -> Iterator[tuple[str, float]]:
        result, (begin, end), _ = self._call("steady", seconds=self._args.seconds)
        pids = [*(self._pids[node] for node in self._roles()), self._cluster.servers[0]]
        roles = ("leader", "follower 1", "follower 2", "NameServer")
        used = end.since(begin)
        for unit, values in (
            ("cores", [end.servers[it].since(begin.servers[it]).cpu / used.seconds for it in pids]),
            ("MiB", [end.servers[it].memory / 2**20 for it in pids]),
        ):
            yield f"servers, {unit}", sum(values)
            yield from ((f"{role}, {unit}", value) for role, value in zip(roles, values))
        yield "client, cores", (used.client_cpu + used.compiler_cpu) / used.seconds
        yield "other %", round(100 * used.other_share)
        yield "send to consumer, p50 ms", result["p50_ms"]
        yield "send to consumer, p99 ms", result["p99_ms"]
        yield "failed requests", result["failed"]

    def _fault(self, title: str, command: str) -> Iterator[tuple[str, float]]:
        result = self._call(command, replicas=self._targets()).result
        yield f"{title}: deliveries resumed, s", result["resumed"]
        yield f"{title}: slowest delivery, s", result["slowest"]

    def _roles(self) -> list[int]:
        """The live replicas, the leader first."""
        leader = raftmq.leader_node(self._cluster)
        return sorted(self._pids, key=lambda node: node != leader)

    def _targets(self) -> str:
        nodes = self._roles()
        chosen = {"spread": nodes, "leader": nodes[:1], "follower": nodes[1:2]}[self._placement]
        return ",".join(map(self._cluster.address, chosen))

    def _call(self, phase: str, **settings: object) -> Response:
        # Only --limit bounds a phase without a time of its own.
        return self._client.call(self._cluster, {"kind": phase, "seconds": self._args.limit, **settings})


def row(name: str, results: Results) -> dict[str, str]:
    cells = {"measure": name}
    for (placement, size), values in results.items():
        value = values.get(name)
        cells[f"{placement} {size:,}"] = cell(value)
        smallest = min(size for _, size in results)
        if size > smallest:
            base = results[placement, smallest].get(name)
            growth = value / base if value and base else None
            cells[f"{placement} {size:,} over {smallest:,}"] = cell(growth)
    return cells


def cell(value: float | None) -> str:
    return "" if value is None else f"{value:,}" if isinstance(value, int) else report.number(value)


def arguments() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binaries", type=path, help="directory of the shipped binaries")
    add("work", type=path, help="directory for the client, logs and data; not a tmpfs")
    add("--sizes", nargs="+", type=int, default=[500, 5000], help="topics, and as many groups")
    add("--placement", nargs="+", choices=PLACEMENTS, default=["spread"], help="of the clients")
    add("--seconds", type=int, default=30, help="of the steady phase")
    add("--no-faults", action="store_true", help="skip the leader kill and the consumer restart")
    add("--limit", type=int, default=1800, help="seconds after which the run ends")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if min(*args.sizes, args.seconds, args.limit) < 1:
        parser.error("--sizes, --seconds and --limit must be positive")
    return args


def main() -> int:
    args = arguments()
    if not args.isolated:
        install_driver(args.work)
        isolation.enter()
    isolation.set_up(args.limit)
    results: Results = {case: {} for case in itertools.product(args.placement, sorted(args.sizes))}
    failures = []
    for (placement, size), values in results.items():
        try:
            with contextlib.closing(Cluster(f"company/{placement}-{size}", args.work)) as cluster:
                for name, value in Company(args, cluster, placement).run(size):
                    values[name] = value
                    print(f"{placement} {size}: {name}: {cell(value)}", file=sys.stderr)
        except ERRORS as error:
            failures.append(f"{placement} {size}: {error}; the logs are in {args.work / 'logs'}")
        except KeyboardInterrupt:
            failures.append("interrupted, or --limit reached")
            break
    names = dict.fromkeys(name for values in results.values() for name in values)
    print(report.table(row(name, results) for name in names), end="")
    if failures:
        print("\n### Failures\n", *(f"- {line}" for line in failures), sep="\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
