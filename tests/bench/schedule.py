"""Runs the stages: warm-up, then rounds in which the systems alternate. Idle ones are paused."""

import argparse
import contextlib
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

import report
from client import Sample
from cluster import Cluster, Failed
from contender import Contender
from loads import LOADS
from stages import STAGES, SYSTEMS, Case
from systems import Context, raftmq
from usage import WARM_COMPILER_SHARE, machine_cpu

ERRORS = (Failed, OSError, subprocess.SubprocessError)
# A case is given up after this many failures.
MAX_FAILURES = 2
# Bounds the disk space that the warm-up of one case takes.
MAX_WARM_SENDS = 1_000_000
WARM_STEP_SECONDS = 4
# One case may warm up for this part of the time that --limit has to spare.
WARM_SHARE = 1 / 3
# An estimate of the time between two rounds, with their part of a switch of systems.
ROUND_OVERHEAD_SECONDS = 2
# A round begins when the machine uses fewer cores than this, or after that many intervals.
QUIET_CORES = 0.5
QUIET_INTERVALS = 8
QUIET_INTERVAL_SECONDS = 0.1
# For a second, a broker does not verify again the log entries that a scan has read.
SCAN_INTERVAL_SECONDS = 1.1


class Run:
    def __init__(self, args: argparse.Namespace, cases: Sequence[Case]) -> None:
        self.failures: list[str] = []
        self._args = args
        self._began = time.monotonic()
        self._results: dict[Case, list[Sample]] = {case: [] for case in cases}
        self._failed = Counter[Case]()
        self._ended: dict[Case, float] = {}
        self._running: Contender | None = None

    def markdown(self) -> str:
        return report.markdown(self._results, self.failures)

    def run(self) -> None:
        for stage in STAGES:
            if cases := [case for case in self._results if case.stage == stage]:
                with contextlib.ExitStack() as stack:
                    contenders = self._start(stage, cases, stack)
                    # Cold loads evict the backlogs of the others.
                    self._compare([it for it in cases if not LOADS[it.load].cold], contenders)
                    self._compare([it for it in cases if LOADS[it.load].cold], contenders)
                self._running = None

    def _start(
        self, stage: str, cases: Sequence[Case], stack: contextlib.ExitStack
    ) -> dict[str, Contender]:
        def new_cluster(name: str) -> Cluster:
            return stack.enter_context(contextlib.closing(Cluster(f"{stage}/{name}", args.work)))

        args, contenders = self._args, {}
        context = Context(args.binaries, args.binaries, args.work, new_cluster("clients"))
        for name in dict.fromkeys(case.system for case in cases):
            servers = args.baseline if name in raftmq.BASELINES.values() else args.binaries
            cluster = new_cluster(name)
            try:
                self._pause()
                contenders[name] = SYSTEMS[name].start(cluster, replace(context, servers=servers))
                cluster.until(contenders[name].check_health)
                self._running = contenders[name]
                self._log(f"{stage} {name}: replica pids {','.join(map(str, cluster.replicas))}")
            except ERRORS as error:
                cluster.stop()
                self._fail(f"{stage} {name}", error)
                self._failed.update({case: MAX_FAILURES for case in cases if case.system == name})
        return contenders

    def _compare(self, cases: Sequence[Case], contenders: dict[str, Contender]) -> None:
        systems = [case.system for case in cases]
        cases = sorted(cases, key=lambda case: systems.index(case.system))
        for case in filter(self._rounds_left, cases):
            with self._attempt(case):
                self._warm(case, contenders[case.system])
        for number in range(self._args.rounds):
            # Every other round runs backwards, so that drift favours no system.
            for case in filter(self._rounds_left, cases[::-1] if number % 2 else cases):
                with self._attempt(case):
                    self._measure(case, contenders[case.system])

    def _pause(self) -> None:
        running, self._running = self._running, None
        if running:
            running.pause()

    def _switch(self, case: Case, contender: Contender) -> None:
        if contender is self._running:
            contender.cluster.until(contender.check_health)
            return
        self._pause()
        began = time.monotonic()
        try:
            contender.resume()
        except ERRORS:
            contender.pause()
            raise
        self._running = contender
        self._log(f"{case.stage} {case.system}: resumed in {time.monotonic() - began:.1f} s")

    def _warm(self, case: Case, contender: Contender) -> None:
        args, load = self._args, LOADS[case.load]
        if load.cold or load.kind == "idle":
            return
        self._switch(case, contender)
        seconds = min(args.seconds, WARM_STEP_SECONDS)
        command = contender.prepare(load, seconds, args.backlog)
        deadline = time.monotonic() + min(args.warm, WARM_SHARE * self._spare_seconds(case.stage))
        sent = 0
        while args.warm and sent < MAX_WARM_SENDS:
            sample = contender.measure(load, command)
            sent += 0 if load.backlog else sample.messages
            if sample.usage.compiler_share < WARM_COMPILER_SHARE or time.monotonic() > deadline:
                self._log(f"{' '.join(case)}: warmed up, JIT {sample.usage.compiler_share:.0%}")
                return
            command = contender.prepare(load, seconds, args.backlog)

    def _measure(self, case: Case, contender: Contender) -> None:
        self._switch(case, contender)
        load = LOADS[case.load]
        command = contender.prepare(load, self._args.seconds, self._args.backlog)
        if load.kind.startswith("scan"):
            same_log = (at for it, at in self._ended.items() if it[:2] == case[:2])
            time.sleep(max(max(same_log, default=0) + SCAN_INTERVAL_SECONDS - time.monotonic(), 0))
        _await_quiet()
        sample = contender.measure(load, command)
        self._results[case].append(sample)
        self._log(f"{' '.join(case)}: {report.progress(case, sample)}")

    def _rounds_left(self, case: Case) -> int:
        # Idle pulls would reuse the memory of an earlier round.
        rounds: int = 1 if case.load == "idle" else self._args.rounds
        left = rounds - len(self._results[case])
        return left if self._failed[case] < MAX_FAILURES else 0

    def _spare_seconds(self, stage: str) -> float:
        """Until --limit, less the rounds that remain and the reserves of later stages."""
        left = list(filter(self._rounds_left, self._results))
        new = [case for case in left if case not in self._ended]
        rounds = sum(map(self._rounds_left, left)) + len(new)
        needed = rounds * (self._args.seconds + ROUND_OVERHEAD_SECONDS)
        later = {case.stage for case in new} - {stage}
        needed += sum(STAGES[name].reserve_seconds for name in later)
        return float(self._began + self._args.limit - time.monotonic() - needed)

    @contextlib.contextmanager
    def _attempt(self, case: Case) -> Iterator[None]:
        try:
            yield
        except ERRORS as error:
            self._failed[case] += 1
            self._fail(" ".join(case), error)
        self._ended[case] = time.monotonic()
        (self._args.work / "results.md").write_text(self.markdown())

    def _fail(self, subject: str, error: Exception) -> None:
        self.failures.append(f"{subject}: {' '.join(str(error).split())}")
        self._log(f"failed: {self.failures[-1]}; the logs are in {self._args.work / 'logs'}")

    def _log(self, line: str) -> None:
        print(f"{time.monotonic() - self._began:4.0f} s {line}", file=sys.stderr, flush=True)


def _await_quiet() -> None:
    """The writes and compilations that one round leaves behind are not the next one's work."""
    os.sync()
    for _ in range(QUIET_INTERVALS):
        before = machine_cpu()
        time.sleep(QUIET_INTERVAL_SECONDS)
        if machine_cpu() - before < QUIET_CORES * QUIET_INTERVAL_SECONDS:
            return
