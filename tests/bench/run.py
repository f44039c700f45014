"""Benchmarks the features of RaftMQ beside RocketMQ or other peers, on three replicas each.

Installs the peers, then enters a network namespace that has only the loopback interface, because
RocketMQ binds to all interfaces. Needs unshare, ip, a JDK 25 or later, Maven, and Go for NATS.
Prints Markdown, and keeps the results so far in WORK/results.md. See docs/testing/benchmarks.md.
"""

import argparse
import sys
from dataclasses import replace
from pathlib import Path

import isolation
from loads import FEATURES, LOADS
from report import Case
from schedule import ERRORS, Run
from systems import System, baseline_name, install_driver, kafka, nats, raftmq, rocketmq

SYSTEMS = raftmq.SYSTEMS | rocketmq.SYSTEMS | kafka.SYSTEMS | nats.SYSTEMS


def arguments() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog=f"Further loads: {' '.join(name for name in LOADS if name not in FEATURES)}",
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    add = parser.add_argument
    add("binaries", type=path, help="directory of the shipped binaries")
    add("work", type=path, help="directory for peers, logs and about 30 GiB of data; not a tmpfs")
    add("--systems", nargs="+", choices=SYSTEMS, default=["raftmq", "rocketmq"], help="to compare")
    add("--loads", nargs="+", choices=LOADS, default=FEATURES, metavar="LOAD", help="to run")
    add("--baseline", type=path, help="directory of other RaftMQ binaries, to compare with")
    add("--clients", type=int, default=1, help="producers of a send load, and consumers of a drain")
    add("--queues", type=int, default=8, help="of a topic")
    add("--cold", action="store_true", help="evict the page cache before a backlog is read")
    add("--scale", type=float, default=1, help="factor on the size of backlogs")
    add("--seconds", type=float, default=2, help="of each round")
    add("--rounds", type=int, default=3, help="of each load; the median counts")
    add("--warm", type=float, default=60, help="seconds of RocketMQ's first warm-up")
    add("--warm-rounds", type=int, default=2, help="the most unmeasured rounds of each load")
    add("--limit", type=int, default=3600, help="seconds after which the run ends")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()

    if min(args.clients, args.scale, args.seconds, args.rounds, args.limit) <= 0:
        parser.error("--clients, --scale, --seconds, --rounds and --limit must be positive")
    if args.queues < args.clients:
        parser.error("--queues must be at least --clients, so that each consumer has a queue")
    for directory in filter(None, (args.binaries, args.baseline)):
        if not (directory / "broker").exists():
            parser.error(f"{directory} has no broker")
    for name in args.systems:
        if not set(args.loads) & set(SYSTEMS[name].loads):
            parser.error(f"{name} runs none of these loads")
    return args


def select_systems(args: argparse.Namespace) -> dict[str, System]:
    systems = {name: SYSTEMS[name] for name in args.systems}
    if args.baseline:
        ours = (name for name in args.systems if SYSTEMS[name].is_ours)
        systems |= {baseline_name(name): replace(SYSTEMS[name], is_baseline=True) for name in ours}
    return systems


def main() -> int:
    args = arguments()
    systems = select_systems(args)
    if not args.isolated:
        install_driver(args.work)
        for install in filter(None, dict.fromkeys(system.install for system in systems.values())):
            try:
                install(args.work)
            except ERRORS as error:
                print(f"failed to install a system; the others go on: {error}", file=sys.stderr)
        isolation.enter()

    isolation.set_up(args.limit)
    loads = [load for load in LOADS if load in args.loads]
    cases = [Case(name, load) for load in loads for name, system in systems.items() if load in system.loads]
    run = Run(args, systems, cases)
    try:
        run.run()
    except KeyboardInterrupt:
        run.failures.append("interrupted, or --limit reached")
    finally:
        print(run.markdown(), end="")
    return 1 if run.failures else 0


if __name__ == "__main__":
    sys.exit(main())
