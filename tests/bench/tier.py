"""Benchmarks tiered storage on three replicas against MinIO.

Runs in a network namespace that has only the loopback interface. Needs unshare, ip, curl, a JDK 25
or later and Maven. Prints Markdown. See docs/testing/scale.md.
"""

import argparse
import contextlib
import sys
from pathlib import Path

import isolation
import report
from schedule import ERRORS
from systems import install_driver
from tiering import cleanup, history, replay, sends, store
from tiering.scenario import Row, Setup

SCENARIOS = {
    "replay": replay.run,
    "sends": sends.run,
    "history": history.run,
    "cleanup": cleanup.run,
}


def arguments() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binaries", type=path, help="directory of the shipped binaries")
    add("work", type=path, help="directory for the client, logs and data; not a tmpfs")
    add("minio", type=path, help="MinIO's binary")
    add("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), help="to run")
    add("--scale", type=float, default=1, help="factor on messages, times and the cache")
    add("--limit", type=int, default=1800, help="seconds after which the run ends")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not 0.01 <= args.scale <= 2 or args.limit < 1:
        parser.error("--scale must be from 0.01 to 2, and --limit positive")
    return args


def main() -> int:
    args = arguments()
    if not args.isolated:
        install_driver(args.work)
        isolation.enter()
    isolation.set_up(args.limit)
    store.set_environment()
    rows, failures = list[Row](), []
    for name in args.scenarios:
        try:
            with contextlib.ExitStack() as stack:
                for row in SCENARIOS[name](Setup(name, args, stack)):
                    rows.append(row)
                    print(*filter(None, row.values()), sep="; ", file=sys.stderr)
        except ERRORS as error:
            failures.append(f"{name}: {error}; the logs are in {args.work / 'logs/tier' / name}")
        except KeyboardInterrupt:
            failures.append("interrupted, or --limit reached")
            break
    print(report.table(rows), end="")
    if failures:
        print("\n### Failures\n", *(f"- {line}" for line in failures), sep="\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
