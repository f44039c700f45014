"""Benchmarks RaftMQ beside its peers, one system at a time: three replicas, bodies of 1 KiB.

Installs the peers, then enters a network namespace that has only the loopback interface, because
RocketMQ binds to all interfaces. Needs unshare, ip, a JDK 17 or later, and Maven.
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
from systems import Paths, raftmq, rocketmq

SYSTEMS = {"raftmq": raftmq.SYSTEM, "rocketmq": rocketmq.SYSTEM}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binaries", type=Path, help="directory of broker and namesrv")
    add("work", type=Path, help="directory for peers, logs and up to 8 GiB of data; not a tmpfs")
    add("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS), help="what to run")
    add("--seconds", type=float, default=5, help="of each round of sends")
    add("--rounds", type=int, default=3, help="of each load; the median counts")
    add("--backlog", type=int, default=500_000, help="messages to drain")
    add("--warm", type=float, default=100, help="seconds of warm-up for servers that are JVMs")
    add("--limit", type=int, default=900, help="seconds after which the run ends")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def run(name: str, args: argparse.Namespace, results: dict[tuple[str, str], list[Sample]]) -> None:
    system, paths = SYSTEMS[name], Paths(args.binaries.resolve(), args.work.resolve())
    plan = loads.Plan(args.seconds, args.rounds, args.backlog)
    print(f"{name}: a send is acknowledged when {system.durability}", flush=True)
    with contextlib.closing(Cluster(name, paths.work)) as cluster:
        client = system.start(cluster, paths)
        loads.warm(client, plan, args.warm * system.warm_share)
        for load, sample in loads.measure(client, plan):
            print(f"  {load}: {sample.rate:.0f} msg/s", flush=True)
            results.setdefault((name, load), []).append(sample)


def main() -> int:
    args = arguments()
    if not args.isolated:
        for name in args.systems:
            SYSTEMS[name].install(args.work.resolve())
        unshare = ["unshare", "-rn" if os.geteuid() else "-n"]
        os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--isolated"])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGALRM):
        signal.signal(number, signal.default_int_handler)
    signal.alarm(args.limit)
    results: dict[tuple[str, str], list[Sample]] = {}
    try:
        for name in args.systems:
            run(name, args, results)
    except Failed as error:
        print(f"failed: {error}; the logs are in {args.work / 'logs'}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("interrupted, or --limit reached", file=sys.stderr)
        return 1
    finally:
        report.show(results)
    return 0


if __name__ == "__main__":
    sys.exit(main())
