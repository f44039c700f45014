"""Compares the drain rate of a consumer group that has a lane with that of one that has none.

Runs in a network namespace that has only the loopback interface. Needs unshare, ip, a JDK 25 or later
and Maven. Prints Markdown. See docs/performance.md.
"""

import argparse
import json
import statistics
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import isolation
import report
from client import Driver, run_tool
from cluster import Cluster, Failed
from loads import KIB, RICH
from systems import Context, install_driver
from systems.raftmq import SYSTEMS

TOPIC = "topic-lanes"
QUEUES = 8
BACKLOG = 200_000
ROUND_SECONDS = 1.5
LIMIT_SECONDS = 1200
# Each lane takes about one message in twenty. It has no member, and stays open for the whole run.
LANES = {
    "percent": ("--lanePercent", "5"),
    "filter": ("--laneFilter", "amount BETWEEN 0 AND 4"),
}
NO_LANE = "plain"

# Returns the messages per second of a consumer group.
type Reader = Callable[[str], float]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("binaries", type=lambda text: Path(text).resolve(), help="directory of the shipped binaries")
    add("work", type=lambda text: Path(text).resolve(), help="directory for the client, logs and data")
    add("--rounds", type=int, default=5, help="after one to warm up")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


class Bench:
    def __init__(self, binaries: Path, driver: Driver) -> None:
        self._binaries = binaries
        self._driver = driver
        self._address = str(driver.addresses["grpc"])

    def mqadmin(self, *words: object) -> str:
        return run_tool(self._driver.cluster, self._binaries / "mqadmin", *words, "-n", self._address)

    def open_lane(self, base: str, flags: tuple[str, str]) -> None:
        lane = f"{base}-lane"
        self.mqadmin("updateSubGroup", "-g", base)
        self.mqadmin("updateSubGroup", "-g", lane, "--laneOf", base, "--laneFallback", "1h", *flags)

        # The tool fails because the topic is still empty, but its call has opened the lane.
        with suppress(Failed):
            self.receive(lane, seconds=0.1)
        if f"open in {TOPIC}" not in self.mqadmin("consumerProgress", "-g", base):
            raise Failed(f"{lane} has not opened")

    def pull(self, group: str) -> float:
        """The first call writes the backlog."""
        load = {**RICH, "kind": "drain", "topic": TOPIC, "size": KIB, "backlog": BACKLOG, "most": BACKLOG}
        return self._driver.measure({**load, "queues": QUEUES, "seconds": ROUND_SECONDS, "group": group}).rate

    def receive(self, group: str, ack: str = "each", seconds: float = ROUND_SECONDS) -> float:
        times = ("--duration", f"{round(1000 * seconds)}ms", "--warm-up", "0s", "--long-poll", "1s")
        flags = ("-e", self._address, "-t", TOPIC, "-g", group, "--ack", ack, "--json", *times)
        output = run_tool(self._driver.cluster, self._binaries / "mqbench", "consume", *flags)
        return float(json.loads(output)["figures"][0]["messages_per_second"])


def compare(bench: Bench, rounds: int) -> list[dict[str, str]]:
    readers: dict[str, Reader] = {
        "classic push consumer": bench.pull,
        "gRPC, an ack for each message": bench.receive,
        "gRPC, an ack for each batch": partial(bench.receive, ack="together"),
    }

    # A lane divides only the messages that follow its opening.
    bench.mqadmin("updateTopic", "-t", TOPIC, "-w", QUEUES, "-r", QUEUES)
    for number in range(len(readers) * (rounds + 1)):
        for name, flags in LANES.items():
            bench.open_lane(f"{name}-{number}", flags)

    rows = []
    for index, (title, read) in enumerate(readers.items()):
        numbers = range(index * (rounds + 1), (index + 1) * (rounds + 1))
        rates = [{name: read(f"{name}-{number}") for name in (NO_LANE, *LANES)} for number in numbers][1:]

        row = {"consumer": title, "without a lane": f"{statistics.median(rate[NO_LANE] for rate in rates):,.0f}/s"}
        for name in LANES:
            row[f"lane by {name}"] = f"{statistics.median(rate[name] / rate[NO_LANE] for rate in rates):.2f}"
        rows.append(row)
    return rows


def main() -> None:
    args = arguments()
    if not args.isolated:
        install_driver(args.work)
        isolation.enter()
    isolation.set_up(LIMIT_SECONDS)

    with ExitStack() as stack:
        clients = stack.enter_context(closing(Cluster("lanes/clients", args.work)))
        servers = stack.enter_context(closing(Cluster("lanes/servers", args.work)))
        driver = SYSTEMS["raftmq"].start(servers, Context(args.binaries, args.work, clients))
        print(report.table(compare(Bench(args.binaries, driver), args.rounds)), end="")


if __name__ == "__main__":
    main()
