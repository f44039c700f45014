"""Prints the median sample of each load, and RaftMQ's results beside their targets."""

import os
from collections.abc import Mapping, Sequence

from client import Sample
from loads import BACKLOG, BODY_BYTES, DRAIN, SEND

# The samples of each system and load.
Results = Mapping[tuple[str, str], Sequence[Sample]]

OURS = "raftmq"
# The least ratio of our rate to a peer's.
RATE_TARGETS = {("rocketmq", SEND): 3.0, ("rocketmq", DRAIN): 1.0}
WRITE_TARGET = 1.25

LEGEND = """
server us, client us: CPU time per message. JIT %: the compilers' part of the servers' CPU time;
above 10, raise --warm. other %: what other processes took of the machine. written: bytes that a
replica wrote to disk per body byte."""


def show(results: Results) -> None:
    titles = ("msg/s", "lowest", "highest", "server us", "client us", "JIT %", "other %", "written")
    print(f"{'system':10}{'load':12}", *(f"{title:>9}" for title in titles))
    for (system, load), samples in results.items():
        print(f"{system:10}{load:12}", *(f"{cell:>9}" for cell in _cells(load, samples)))
    print(LEGEND, end="\n\n")
    for (peer, load), target in RATE_TARGETS.items():
        if (OURS, load) in results and (peer, load) in results:
            ratio = _median(results[OURS, load]).rate / _median(results[peer, load]).rate
            _verdict(f"{load}: {ratio:.2f}x {peer}, target at least {target}x", ratio >= target)
    for load in (SEND, BACKLOG):
        if (OURS, load) in results:
            ratio = _written(results[OURS, load])
            text = f"{load}: {ratio:.2f} bytes written per body byte, target at most {WRITE_TARGET}"
            _verdict(text, ratio <= WRITE_TARGET)


def _cells(load: str, samples: Sequence[Sample]) -> list[str]:
    sample, rates = _median(samples), [sample.rate for sample in samples]
    used = sample.usage
    other = max(used.machine_cpu - used.server_cpu - used.client_cpu, 0)
    numbers = (
        sample.rate,
        min(rates),
        max(rates),
        1e6 * used.server_cpu / sample.messages,
        1e6 * used.client_cpu / sample.messages,
        100 * used.compiler_cpu / used.server_cpu if used.server_cpu else 0,
        100 * other / sample.seconds / (os.cpu_count() or 1),
    )
    cells = [f"{number:.0f}" if number >= 100 else f"{number:.1f}" for number in numbers]
    return [*cells, "-" if load == DRAIN else f"{_written(samples):.2f}"]


def _median(samples: Sequence[Sample]) -> Sample:
    return sorted(samples, key=lambda sample: sample.rate)[len(samples) // 2]


def _written(samples: Sequence[Sample]) -> float:
    bodies = BODY_BYTES * sum(sample.messages for sample in samples)
    return sum(sample.usage.bytes_per_replica for sample in samples) / bodies


def _verdict(text: str, reached: bool) -> None:
    print(text if reached else f"{text}: MISSED")
