#!/usr/bin/env python3
"""Builds the workspace's tests and runs them side by side, each once. The Makefile calls it.

An integration test gets a process of its own; the unit tests of a crate share one. Most tests wait,
so another is started whenever the CPUs have room for it.
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
CARGO = str(ROOT / ".ci/cargo")
CARGO_TEST = [CARGO, "test", "--locked", "--workspace", "--all-features"]

# The targets of --unit. They start no server, and need nothing that `make test` installs.
UNIT_TARGETS = ["--lib", "--test=files", "--test=long_filters", "--test=replicas", "--test=scripted"]
# These start first, so that the run does not end with one of them alone.
SLOW = re.compile(r"conformance|java|official|shipped|state_model|jepsen/suite|jepsen/sim|tests/console|under_load::|sdk::")
# Beyond MIN_JOBS, one starts after each SAMPLE_SECONDS in which the CPUs were idle for this share.
MIN_JOBS = 4
SAMPLE_SECONDS = 0.3
MIN_IDLE_SHARE = 0.15
# This one needs a CPU to itself, or its clients miss their own deadlines. The job limit while it runs:
HEAVY, HEAVY_JOBS = "conformance::every_library_passes_the_scenarios", 2
# Further jobs also need this much disk: brokers preallocate their logs, and refuse sends on a full one.
MIN_FREE_BYTES = 16 << 30
POLL_SECONDS = 0.02
JOB_TIMEOUT_SECONDS = 1800
MAX_KEPT_DIRECTORIES = 50
MAX_KEPT_DATA_BYTES = 2 << 30
ABANDONED_SECONDS = 6 * 3600
PRINTED_LINES = 200


@dataclass(frozen=True)
class Job:
    binary: str
    # Empty for all selected tests of the binary.
    test: str
    command: list[str]
    cwd: Path

    def __str__(self) -> str:
        return f"{self.binary} {self.test}".strip()


def name_of(manifest: str, target: dict[str, Any]) -> str:
    """For example `broker/lib`, `broker/edge` or `cli/bin/mqadmin`."""
    names = {"lib": "lib", "bin": f"bin/{target['name']}"}
    return f"{Path(manifest).parent.relative_to(ROOT)}/{names.get(target['kind'][0], target['name'])}"


def may_match(root_file: Path, filters: list[str]) -> bool:
    """Whether each part of some filter occurs in the name of a module or function of the target."""
    directory = root_file.parent if root_file.stem in ("lib", "main") else root_file.with_suffix("")
    source = "\n".join(path.read_text("utf-8") for path in [root_file, *directory.rglob("*.rs")])
    names = " ".join(re.findall(r"\b(?:fn|mod) (\w+)", source))
    return any(all(part in names for part in text.split("::")) for text in filters)


def select(filters: list[str]) -> list[str]:
    """Cargo's flag for each target that may match. Empty, for all targets, if none does."""
    command = [CARGO, "metadata", "--format-version=1", "--no-deps"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    flags = {
        "--lib" if target["kind"] == ["lib"] else f"--{target['kind'][0]}={target['name']}"
        for package in packages
        for target in package["targets"]
        if target["test"] and may_match(Path(target["src_path"]), filters)
    }
    return sorted(flags)


def build(args: argparse.Namespace) -> list[Job]:
    targets = [f"--test={name}" for name in args.test] or select(args.filters)
    if args.unit:
        targets = [target for target in UNIT_TARGETS if target in targets] or UNIT_TARGETS
    command = [*CARGO_TEST, "--no-run", "--message-format=json-render-diagnostics", *targets]
    cargo = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if cargo.returncode:
        sys.exit(cargo.returncode)

    # Tests that need root are reported as ignored, with their reason, for any other user.
    ignored = ["--include-ignored"] if os.geteuid() == 0 else []
    selection = [*args.filters, *(f"--skip={text}" for text in args.skip)]
    jobs = []
    for message in map(json.loads, cargo.stdout.splitlines()):
        if not (message.get("executable") and message["profile"]["test"]):
            continue
        manifest, command = message["manifest_path"], [message["executable"], *ignored]
        binary, cwd = name_of(manifest, message["target"]), Path(manifest).parent
        listed = subprocess.check_output([*command, "--list", *selection], text=True)
        tests = re.findall(r"^(\S+): test$", listed, re.MULTILINE)
        if message["target"]["kind"] == ["test"]:
            jobs += [Job(binary, test, [*command, "--exact", "--nocapture", test], cwd) for test in tests]
        elif tests:
            jobs.append(Job(binary, "", [*command, *selection], cwd))
    if not targets:
        jobs.append(Job("doc tests", "", [*CARGO_TEST, "--doc", "--no-fail-fast", "--", *selection], ROOT))
    # Cluster tests before the short ones.
    return sorted(jobs, key=lambda job: (bool(job.test) and not SLOW.search(str(job)), job.cwd.name != "tests", str(job)))


def prune(scratch: Path) -> None:
    """Bounds the directories of failed and killed tests. The oldest lose their data, then their logs."""
    kept, size = [], 0
    # Another run may be removing files too.
    for directory in scratch.glob("raftmq-*"):
        with suppress(FileNotFoundError):
            age = time.time() - directory.stat().st_mtime
            if (directory / "failed").exists() or age > ABANDONED_SECONDS:
                kept.append((age, directory))
    kept.sort()
    for _, directory in kept[MAX_KEPT_DIRECTORIES:]:
        shutil.rmtree(directory, ignore_errors=True)
    for _, directory in kept[:MAX_KEPT_DIRECTORIES]:
        with suppress(OSError):
            data = [it for it in directory.rglob("*") if it.is_file() and it.suffix not in (".log", ".jsonl")]
            data = [it for it in data if it.name != "failed"]
            size += sum(it.lstat().st_blocks * 512 for it in data)
            if size > MAX_KEPT_DATA_BYTES:
                for file in data:
                    file.unlink()


def has_disk_space(directory: Path) -> bool:
    return shutil.disk_usage(directory).free >= MIN_FREE_BYTES


class Run:
    """A running job. Its directory has its output, and the data and logs of its servers."""

    def __init__(self, job: Job, scratch: Path) -> None:
        self.job, self.started = job, time.monotonic()
        self.directory = Path(tempfile.mkdtemp(prefix="raftmq-", dir=scratch))
        # A file, not a pipe: a process that a test leaves behind would keep a pipe open.
        with (self.directory / "test.log").open("wb") as log:
            self.process = subprocess.Popen(
                job.command,
                cwd=job.cwd,
                env={**os.environ, "MQTEST_DIR": str(self.directory)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def seconds(self) -> float:
        return time.monotonic() - self.started

    def kill(self) -> None:
        """Also kills the servers that it left running."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class Report:
    def __init__(self, repeat: str, show_output: bool) -> None:
        self.repeat, self.show_output = repeat, show_output
        self.passed = self.ignored = 0
        self.failures: list[str] = []

    def add(self, run: Run, cpu_seconds: float) -> None:
        output, status = (run.directory / "test.log").read_text(errors="replace"), run.process.returncode
        results = re.findall(r"^test result: .*? (\d+) passed; \d+ failed; (\d+) ignored", output, re.MULTILINE)
        # A test that restarts itself in a namespace has two results.
        for passed, ignored in results[-1:] if run.job.test else results:
            self.passed += int(passed)
            self.ignored += int(ignored)
        reason = re.search(r"\.\.\. (ignored, .*)", output) if run.job.test else None
        verdict = reason[1] if reason else "ok" if status == 0 else "FAILED"
        print(f"{run.seconds():6.1f} s {cpu_seconds:6.1f} s CPU  {run.job}: {verdict}", flush=True)
        if status or self.show_output:
            lines, half = output.splitlines(), PRINTED_LINES // 2
            print(*(lines if len(lines) <= PRINTED_LINES else [*lines[:half], "...", *lines[-half:]]), sep="\n")
        if status == 0:
            shutil.rmtree(run.directory, ignore_errors=True)
            return
        (run.directory / "failed").touch()
        prune(run.directory.parent)
        tests = run.job.test or " ".join(re.findall(r"^test (\S+) .*FAILED$", output, re.MULTILINE))
        seed = "".join(f"{it} " for it in re.findall(r"MQTEST_SEED=\d+", output)[:1])
        panic = re.search(r"panicked at (.*\n.{0,300})", output)
        cause = panic[1].replace("\n", " ") if panic else f"exit status {status}"
        if run.seconds() > JOB_TIMEOUT_SECONDS:
            cause = f"killed after JOB_TIMEOUT_SECONDS ({JOB_TIMEOUT_SECONDS})"
        if not has_disk_space(run.directory.parent):
            cause += f" (the disk has less than {MIN_FREE_BYTES >> 30} GiB free)"
        self.failures.append(
            f"FAILED {run.job}\n  cause:  {cause}\n  repeat: {seed}{self.repeat} ONLY='{tests}'\n  logs:   {run.directory}"
        )
        print(self.failures[-1], flush=True)


class Cpus:
    def __init__(self) -> None:
        self.sampled, self.idle, self.total = 0.0, 0, 0

    def have_room(self) -> bool:
        """True at most once for each sample."""
        if time.monotonic() - self.sampled < SAMPLE_SECONDS:
            return False
        ticks = [int(it) for it in Path("/proc/stat").read_text().split()[1:9]]
        room = ticks[3] - self.idle > MIN_IDLE_SHARE * (sum(ticks) - self.total)
        self.sampled, self.idle, self.total = time.monotonic(), ticks[3], sum(ticks)
        return room


def children_cpu_seconds() -> float:
    return sum(os.times()[2:4])


def run_all(jobs: deque[Job], max_jobs: int, scratch: Path, report: Report) -> None:
    running: list[Run] = []
    cpus = Cpus()
    try:
        while jobs or running:
            for run in list(running):
                before = children_cpu_seconds()
                if run.process.poll() is not None or run.seconds() > JOB_TIMEOUT_SECONDS:
                    run.kill()
                    running.remove(run)
                    report.add(run, children_cpu_seconds() - before)
            has_room = (cpus.have_room() and has_disk_space(scratch)) or len(running) < MIN_JOBS
            is_crowded = len(running) >= HEAVY_JOBS and any(run.job.test == HEAVY for run in running)
            if jobs and has_room and not is_crowded and len(running) < max_jobs:
                running.append(Run(jobs.popleft(), scratch))
            time.sleep(POLL_SECONDS)
    finally:
        for run in running:
            run.kill()
            shutil.rmtree(run.directory, ignore_errors=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("filters", nargs="*", help="run only the tests whose names contain one of these")
    parser.add_argument("--test", action="append", default=[], help="run this test target, not the default ones")
    parser.add_argument("--unit", action="store_true", help="run only UNIT_TARGETS")
    parser.add_argument("--skip", action="append", default=[], help="leave out the tests whose names contain this")
    parser.add_argument("--jobs", type=int, required=True, help="the most tests at a time")
    parser.add_argument("--scratch", type=Path, required=True, help="parent of the tests' directories")
    parser.add_argument("--repeat", required=True, help="the make command that repeats a failed test")
    parser.add_argument("--show-output", action="store_true", help="also of tests that pass")
    args = parser.parse_args()
    if args.jobs < 1:
        parser.error("--jobs (TEST_THREADS) must be at least 1")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))

    jobs, scratch = deque(build(args)), args.scratch.resolve()
    scratch.mkdir(parents=True, exist_ok=True)
    prune(scratch)
    report, started = Report(args.repeat, args.show_output), time.monotonic()
    run_all(jobs, args.jobs, scratch, report)
    print("", *report.failures, sep="\n")
    seconds = time.monotonic() - started
    print(f"{report.passed} passed, {len(report.failures)} failed, {report.ignored} ignored in {seconds:.0f} s")
    if not (report.passed or report.failures or report.ignored):
        hint = "".join(f"; {text} needs PROFILE=release" for text in args.skip)
        sys.exit(f"no test matches {' '.join(args.filters)}{hint}")
    return 1 if report.failures else 0


if __name__ == "__main__":
    sys.exit(main())
