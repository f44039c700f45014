"""Prints the median sample of each load as Markdown, and RaftMQ's ratios beside their targets."""

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from client import Sample
from loads import BODY_BYTES, LOADS, compiler_share

# The samples of each contender and load.
Results = Mapping[tuple[str, str], Sequence[Sample]]


@dataclass(frozen=True)
class Target:
    """The least ratio of our rate to a peer's; for latency, the largest ratio of the p50s."""

    ours: tuple[str, str]
    peer: tuple[str, str]
    ratio: float


def _target(load: str, ours: str, peer: str, ratio: float) -> Target:
    return Target((ours, load), (peer, load), ratio)


TARGETS = (
    _target("single", "raftmq-sdk", "nats-fsync", 1.3),
    _target("single", "raftmq-remoting", "nats-fsync", 1.3),
    _target("single", "raftmq-remoting", "rocketmq", 3),
    _target("single", "raftmq-unary", "baseline", 1.5),
    _target("single", "raftmq-unary", "echo", 0.7),
    _target("single", "raftmq-forwarded", "raftmq-unary", 0.85),
    _target("latency", "raftmq-sdk", "nats-fsync", 0.8),
    _target("round-trip", "raftmq-sdk", "nats-fsync", 1.5),
    _target("batch", "raftmq-sdk", "kafka", 1.5),
    Target(("raftmq-sdk", "receive-32"), ("kafka-fsync", "receive"), 0.6),
    _target("receive", "raftmq-sdk", "kafka-fsync", 1),
    _target("pull", "raftmq-sdk", "kafka-fsync", 0.8),
    _target("pull", "raftmq-remoting", "rocketmq", 1),
)

LEGEND = """\
server us, client us: CPU time per message. JIT %: the compilers' part of both; above 10, raise
--warm. other %: what other processes took of the machine. written: bytes that a replica wrote to
disk per body byte. MiB: anonymous memory of the largest replica; a JVM's follows its heap flags.
"""


def show(results: Results, durability: Mapping[str, str]) -> None:
    titles = ["msg/s", "lowest", "highest", "p50 ms", "server us", "client us"]
    titles += ["JIT %", "other %", "written", "MiB"]
    rows = (
        [load, name, *_cells(load, results[name, load])]
        for load in LOADS
        for name in durability
        if (name, load) in results
    )
    _table(["load", "system", *titles], rows)
    print(LEGEND)
    _table(["system", "a send is acknowledged when"], durability.items())
    targets = [it for it in TARGETS if it.ours in results and it.peer in results]
    _table(["load", "ours", "peer", "ratio", "target"], (_verdict(it, results) for it in targets))


def _table(titles: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    lines = [titles, *rows]
    widths = [max(map(len, column)) for column in zip(*lines)]
    lines.insert(1, ["-" * width for width in widths])
    for line in lines:
        print("|", " | ".join(cell.ljust(width) for cell, width in zip(line, widths)), "|")
    print()


def _cells(load: str, samples: Sequence[Sample]) -> list[str]:
    sample, rates = _median(load, samples), [sample.rate for sample in samples]
    used, sends = sample.usage, LOADS[load].kind == "produce"
    other = max(used.machine_cpu - used.server_cpu - used.client_cpu, 0)
    bodies = BODY_BYTES * sum(sample.messages for sample in samples)
    written = sum(sample.usage.bytes_per_replica for sample in samples) / bodies
    return [
        *(f"{rate:.0f}" for rate in (sample.rate, min(rates), max(rates))),
        f"{sample.p50_ms:.2f}" if sends else "",
        *(f"{1e6 * cpu / sample.messages:.1f}" for cpu in (used.server_cpu, used.client_cpu)),
        f"{100 * compiler_share(sample):.0f}",
        f"{100 * other / sample.seconds / (os.cpu_count() or 1):.0f}",
        f"{written:.2f}" if sends else "",
        f"{max(sample.anonymous_mib for sample in samples):.0f}",
    ]


def _value(load: str, sample: Sample) -> float:
    return sample.p50_ms if load == "latency" else sample.rate


def _median(load: str, samples: Sequence[Sample]) -> Sample:
    return sorted(samples, key=lambda sample: _value(load, sample))[len(samples) // 2]


def _verdict(target: Target, results: Results) -> list[str]:
    (name, load), (peer, _) = target.ours, target.peer
    ours, theirs = (_value(load, _median(load, results[it])) for it in (target.ours, target.peer))
    ratio = ours / theirs
    reached = ratio <= target.ratio if load == "latency" else ratio >= target.ratio
    verdict = f"{target.ratio:g}" if reached else f"{target.ratio:g}: missed"
    return [LOADS[load].title, name, peer, f"{ratio:.2f}", verdict]
