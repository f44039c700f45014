"""Benchmarks RaftMQ beside its peers, one system at a time: three replicas, bodies of 1 KiB.

Installs the peers, then enters a network namespace that has only the loopback interface, because
RocketMQ binds to all interfaces. Needs unshare, ip, a JDK 17 or later, Maven, and Go for NATS.
"""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import loads
import report
from client import Sample
from cluster import Cluster, Failed
from systems import Contender, Paths, System, kafka, nats, raftmq, rocketmq

SYSTEMS = (*raftmq.SYSTEMS, *nats.SYSTEMS, kafka.SYSTEM, rocketmq.SYSTEM)
NAMES = [name for system in SYSTEMS for name in system.names]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binaries", type=Path, help="directory of the shipped binaries and bench_peers")
    add("work", type=Path, help="directory for peers, logs and up to 20 GiB of data; not a tmpfs")
    add("--systems", nargs="+", choices=NAMES, default=NAMES, help="what to run")
    add("--loads", nargs="+", choices=loads.LOADS, default=list(loads.LOADS), help="what to run")
    add("--baseline", type=Path, help="directory of another release's binaries, to compare with")
    add("--seconds", type=float, default=4, help="of each round, at most")
    add("--rounds", type=int, default=3, help="of each load; the median counts")
    add("--backlog", type=int, default=900_000, help="messages to drain")
    add("--warm", type=float, default=120, help="seconds after which no further warm-up begins")
    add("--limit", type=int, default=2400, help="seconds after which the run ends")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.baseline is None:
        args.systems = [name for name in args.systems if name != "baseline"]
    return args


class Run:
    def __init__(self, args: argparse.Namespace) -> None:
        self._args = args
        self.results: dict[tuple[str, str], list[Sample]] = {}
        self.durability: dict[str, str] = {}

    def system(self, system: System) -> None:
        args = self._args
        baseline = (args.baseline or args.binaries).resolve()
        paths = Paths(args.binaries.resolve(), baseline, args.work.resolve())
        left = set(system.names) & set(args.systems)
        with contextlib.closing(Cluster(system.names[0], paths.work)) as cluster:
            contenders = system.start(cluster, paths)
            while left:
                if (contender := next(contenders)).name in left:
                    left.remove(contender.name)
                    self._measure(contender)

    def _measure(self, contender: Contender) -> None:
        args, name = self._args, contender.name
        self.durability[name] = contender.durability
        chosen = [load for load in contender.loads if load in args.loads]
        plan = loads.Plan(chosen, args.seconds, args.rounds, args.backlog)
        if contender.needs_warm_up:
            loads.warm(contender.client, plan, args.warm)
        for load, sample in loads.measure(contender.client, plan):
            print(f"{name} {load}: {sample.rate:.0f} msg/s", file=sys.stderr, flush=True)
            self.results.setdefault((name, load), []).append(sample)


def main() -> int:
    args = arguments()
    systems = [system for system in SYSTEMS if set(system.names) & set(args.systems)]
    if not args.isolated:
        for system in systems:
            system.install(args.work.resolve())
        unshare = ["unshare", "-rn" if os.geteuid() else "-n"]
        os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--isolated"])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGALRM):
        signal.signal(number, signal.default_int_handler)
    signal.alarm(args.limit)
    run, status = Run(args), 0
    try:
        for system in systems:
            try:
                run.system(system)
            except Failed as error:
                logs = args.work / "logs" / system.names[0]
                print(f"failed: {error}; the logs are in {logs}", file=sys.stderr)
                status = 1
    except KeyboardInterrupt:
        print("interrupted, or --limit reached", file=sys.stderr)
        status = 1
    report.show(run.results, run.durability)
    return status


if __name__ == "__main__":
    sys.exit(main())
