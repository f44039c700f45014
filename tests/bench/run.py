"""Benchmarks RaftMQ beside its peers, in alternating rounds: three replicas, bodies of 1 KiB.

Installs the peers, then enters a network namespace that has only the loopback interface, because
RocketMQ binds to all interfaces. Needs unshare, ip, a JDK 25 or later, Maven, and Go for NATS.
Prints Markdown, and keeps the results so far in WORK/results.md. See docs/testing/benchmarks.md.
"""

import argparse
import sys
from pathlib import Path

import isolation
from loads import LOADS
from ratios import headline_cases
from schedule import ERRORS, Run
from stages import SYSTEMS, Case, select
from systems import raftmq


def arguments() -> tuple[argparse.Namespace, list[Case]]:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binaries", type=path, help="directory of the shipped binaries and bench_peers")
    add("work", type=path, help="directory for peers, logs and up to 100 GiB of data; not a tmpfs")
    add("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS), help="what to run")
    add("--loads", nargs="+", choices=LOADS, default=list(LOADS), help="what to run")
    add("--headline", action="store_true", help="run only the cases of the headline ratios")
    add("--baseline", type=path, help="directory of another release's binaries, to compare with")
    add("--seconds", type=float, default=10, help="of each round")
    add("--rounds", type=int, default=3, help="of each load; the median counts")
    add("--backlog", type=int, default=600_000, help="messages to drain")
    add("--warm", type=float, default=120, help="seconds after which a load's warm-up ends")
    add("--limit", type=int, default=9000, help="seconds after which the run ends; cuts warm-ups")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.baseline is None:
        args.systems = [name for name in args.systems if name not in raftmq.BASELINES.values()]
    cases = select(args.systems, args.loads)
    if args.headline:
        cases = [case for case in cases if case in headline_cases()]
    if not cases:
        parser.error("none of these systems runs any of these loads")
    return args, cases


def main() -> int:
    args, cases = arguments()
    if not args.isolated:
        for install in filter(None, dict.fromkeys(SYSTEMS[case.system].install for case in cases)):
            try:
                install(args.work)
            except ERRORS as error:
                print(f"failed to install a system; the others go on: {error}", file=sys.stderr)
        isolation.enter()
    isolation.set_up(args.limit)
    run = Run(args, cases)
    try:
        run.run()
    except KeyboardInterrupt:
        run.failures.append("interrupted, or --limit reached")
    finally:
        print(run.markdown(), end="")
    return 1 if run.failures else 0


if __name__ == "__main__":
    sys.exit(main())
