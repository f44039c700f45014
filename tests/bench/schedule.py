"""Runs each section of loads: a warm-up, then rounds in which the systems alternate. Idle ones are paused."""

import argparse
import contextlib
import itertools
import math
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

import page_cache
import report
from client import Command, Driver, Sample
from cluster import Cluster, Failed
from loads import LOADS, MIB, SECTIONS
from report import Case
from systems import Context, System, rocketmq
from usage import WARM_COMPILER_SHARE, machine_cpu

ERRORS = (Failed, OSError, subprocess.SubprocessError)
# A case is given up after this many failures.
MAX_FAILURES = 2
# Large messages would fill the disk, so their rounds end early.
MAX_BYTES_PER_SECOND = 64 * MIB
# These loads warm the common paths of RocketMQ, and write little.
WARM_UP_LOADS = ("send-100", "send-sync", "tail")
WARM_UP_STEP_SECONDS = 2
# Timers that expired during a pause have fired after this time.
RESUME_SECONDS = 0.3
# A round begins when the machine uses fewer cores than this, or after that many intervals.
QUIET_CORES = 0.9
QUIET_INTERVALS = 6
QUIET_INTERVAL_SECONDS = 0.05


class Run:
    def __init__(self, args: argparse.Namespace, systems: Mapping[str, System], cases: Sequence[Case]) -> None:
        self.failures: list[str] = []
        self._args = args
        self._systems = systems
        self._began = time.monotonic()
        self._results: dict[Case, list[Sample]] = {case: [] for case in cases}
        self._failed = Counter[Case]()
        self._drivers: dict[str, Driver] = {}
        # All other systems are paused.
        self._running: str | None = None

    def markdown(self) -> str:
        return report.markdown(self._results, self._systems, self.failures)

    def run(self) -> None:
        with contextlib.ExitStack() as stack:

            def new_cluster(name: str) -> Cluster:
                return stack.enter_context(contextlib.closing(Cluster(name, self._args.work)))

            context = Context(self._args.binaries, self._args.work, new_cluster("clients"), self._args.clients)
            for name in self._systems:
                self._start(name, new_cluster(name), context)

            for section in SECTIONS:
                cases = [case for case in self._results if case.load in section and case.system in self._drivers]
                self._compare(cases)

    def _start(self, name: str, cluster: Cluster, context: Context) -> None:
        system = self._systems[name]
        has_grpc = any(LOADS[case.load].is_grpc for case in self._results)
        if system.is_baseline:
            context = replace(context, binaries=self._args.baseline)

        self._pause()
        try:
            self._drivers[name] = system.start(cluster, context)
            self._switch(name)
            self._log(f"{name}: replica pids {','.join(map(str, cluster.replicas))}")

            if system.is_secure and has_grpc:
                cluster.until(lambda: self._drivers[name].call({"kind": "check-access"}))
            if name in rocketmq.SYSTEMS:
                self._warm_system(name, has_grpc=has_grpc)
        except ERRORS as error:
            cluster.stop()
            self._drivers.pop(name, None)
            self._running = None
            self._fail(name, error)

    def _warm_system(self, name: str, *, has_grpc: bool) -> None:
        deadline = time.monotonic() + self._args.warm
        for load in itertools.cycle((*WARM_UP_LOADS, "grpc-send") if has_grpc else WARM_UP_LOADS):
            if time.monotonic() >= deadline:
                return
            self._attempt(Case(name, load), WARM_UP_STEP_SECONDS, is_warm_up=True)

    def _compare(self, cases: Sequence[Case]) -> None:
        for case in self._running_first(cases):
            self._warm_case(case, cases)

        for number in range(self._args.rounds):
            # The system that ended a round begins the next, so that drift favours none.
            for case in self._running_first(cases):
                # Further idle pulls would reuse the memory of the first.
                rounds = 1 if case.load == "idle-pulls" else number + 1
                while len(self._results[case]) < rounds and self._failed[case] < MAX_FAILURES:
                    if sample := self._attempt(case, self._args.seconds):
                        self._results[case].append(sample)
                (self._args.work / "results.md").write_text(self.markdown())

    def _running_first(self, cases: Sequence[Case]) -> list[Case]:
        return sorted(cases, key=lambda case: (case.system != self._running, case.system))

    def _warm_case(self, case: Case, section: Sequence[Case]) -> None:
        # RaftMQ has no JIT compiler, and RocketMQ's warm-up also warms the driver that they share.
        has_rocketmq = any(other.load == case.load and other.system in rocketmq.SYSTEMS for other in section)
        if case.load.startswith("idle") or (self._systems[case.system].is_ours and has_rocketmq):
            return

        for _ in range(self._args.warm_rounds):
            sample = self._attempt(case, self._args.seconds, is_warm_up=True)
            if sample is None or sample.usage.compiler_share < WARM_COMPILER_SHARE:
                return

    def _attempt(self, case: Case, seconds: float, *, is_warm_up: bool = False) -> Sample | None:
        """Runs one round. A failed warm-up is only logged, because a cold JVM may time out."""
        driver = self._drivers[case.system]
        command = self._command(case.load, seconds, is_warm_up=is_warm_up)

        def prepare() -> None:
            if "cold" in command:
                page_cache.evict(driver.cluster)
            if not is_warm_up:
                _await_quiet()

        subject = f"{case.system} {case.load}{', warm-up' if is_warm_up else ''}"
        try:
            self._switch(case.system)
            sample = driver.measure(command, prepare)
            driver.cluster.restore_leader()
            driver.call({"kind": "check"})
        except ERRORS as error:
            # The next round begins with a health check.
            self._pause()
            if is_warm_up:
                self._log(f"{subject}: {error}")
            else:
                self._failed[case] += 1
                self._fail(subject, error)
            return None

        self._log(f"{subject}: {report.progress(case, sample, self._systems[case.system])}")
        return sample

    def _command(self, name: str, seconds: float, *, is_warm_up: bool) -> Command:
        load = LOADS[name]
        command = {"kind": load.kind, "topic": f"topic-{name}", "queues": self._args.queues, "seconds": seconds}
        command |= load.settings

        for count in ("backlog", "most"):
            if count in command:
                command[count] = math.ceil(command[count] * self._args.scale)
        command.setdefault("most", math.ceil(seconds * MAX_BYTES_PER_SECOND / command["size"]))

        if self._args.cold and load.has_backlog and not is_warm_up:
            command["cold"] = True
        return command

    def _pause(self) -> None:
        if self._running:
            self._drivers[self._running].cluster.pause()
        self._running = None

    def _switch(self, name: str) -> None:
        """Returns when the system takes sends, under the leader that it had at first."""
        if name == self._running:
            return
        driver = self._drivers[name]

        def probe() -> None:
            driver.cluster.restore_leader()
            driver.call({"kind": "probe"})
            driver.cluster.restore_leader()

        self._pause()
        self._running = name
        driver.cluster.resume()
        time.sleep(RESUME_SECONDS)
        driver.cluster.until(probe)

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
