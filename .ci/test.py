#!/usr/bin/env python3
"""Builds the workspace's test binaries and runs them side by side. Used by `make test`.

`test.py [--OPTION=VALUE | FILTER]...` passes its arguments to every binary. With filters, only the
test targets that can contain a matching test are built.

The EXCLUSIVE binaries run first, one by one, and show their output as it comes. The others follow,
two at a time. Meanwhile the BACKGROUND binaries use the CPU time that is left.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
CARGO = str(ROOT / ".ci/cargo")
CARGO_TEST = [CARGO, "test", "--locked", "--workspace", "--all-features"]

DOC = "doc tests"
# They load the machine, or depend on timing.
EXCLUSIVE = ["tests/cluster", "jepsen/suite", "tests/console", "raft/replicas", "broker/edge", "cli/programs"]
# CPU-bound and independent of timing, so they can run at the lowest priority.
BACKGROUND = {"broker/state_model", "commitlog/files", DOC}
CONCURRENT_BINARIES = 2


@dataclass(frozen=True)
class Job:
    name: str
    command: list[str]
    directory: Path


@dataclass(frozen=True)
class Result:
    name: str
    passed: bool
    seconds: float
    output: str

    def headline(self) -> str:
        return f"== {self.name}: {'ok' if self.passed else 'FAILED'} in {self.seconds:.0f} s"


def name_of(manifest: str, target: dict[str, Any]) -> str:
    """For example `broker/lib`, `broker/edge` or `cli/bin/mqadmin`."""
    names = {"lib": "lib", "bin": f"bin/{target['name']}"}
    return f"{Path(manifest).parent.name}/{names.get(target['kind'][0], target['name'])}"


def may_match(root_file: Path, filters: list[str]) -> bool:
    """Whether each part of some filter occurs in the name of a module or function of the target."""
    directory = root_file.parent if root_file.stem in ("lib", "main") else root_file.with_suffix("")
    source = "\n".join(path.read_text("utf-8") for path in [root_file, *directory.rglob("*.rs")])
    names = " ".join(re.findall(r"\b(?:fn|mod) (\w+)", source))
    return any(all(part in names for part in text.split("::")) for text in filters)


def select(filters: list[str]) -> dict[str, str]:
    """Cargo's flag for each target that may match. Empty, for all targets, if none does."""
    command = [CARGO, "metadata", "--format-version=1", "--no-deps"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    return {
        name_of(package["manifest_path"], target): (
            "--lib" if target["kind"] == ["lib"] else f"--{target['kind'][0]}={target['name']}"
        )
        for package in packages
        for target in package["targets"]
        if target["test"] and may_match(Path(target["src_path"]), filters)
    }


def build(arguments: list[str]) -> list[Job]:
    selected = select([argument for argument in arguments if not argument.startswith("-")])
    flags = ["--no-run", "--message-format=json-render-diagnostics", *sorted(set(selected.values()))]
    cargo = subprocess.run(CARGO_TEST + flags, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if cargo.returncode:
        sys.exit(cargo.returncode)

    jobs = []
    for message in map(json.loads, cargo.stdout.splitlines()):
        if message.get("executable") and message["profile"]["test"]:
            manifest = message["manifest_path"]
            name = name_of(manifest, message["target"])
            if name in selected or not selected:
                jobs.append(Job(name, [message["executable"], *arguments], Path(manifest).parent))
    jobs.sort(key=lambda job: job.name)
    if not selected or "--lib" in selected.values():
        jobs.append(Job(DOC, [*CARGO_TEST, "--doc", "--no-fail-fast", "--", *arguments], ROOT))
    return jobs


def run(job: Job) -> Result:
    command = ["nice", "-n", "19", *job.command] if job.name in BACKGROUND else job.command
    start = time.monotonic()
    # A file, not a pipe: a process that a test leaves behind would keep a pipe open.
    with tempfile.TemporaryFile() as log:
        output = None if job.name in EXCLUSIVE else log
        status = subprocess.call(command, cwd=job.directory, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        log.seek(0)
        return Result(job.name, status == 0, time.monotonic() - start, log.read().decode(errors="replace"))


def main() -> int:
    jobs = build(sys.argv[1:])
    background, foreground = ThreadPoolExecutor(1), ThreadPoolExecutor(CONCURRENT_BINARIES)
    results = []
    try:
        pending = [background.submit(run, job) for job in jobs if job.name in BACKGROUND]
        for job in [job for name in EXCLUSIVE for job in jobs if job.name == name]:
            print(f"== {job.name}", flush=True)
            results.append(run(job))
        pending += [foreground.submit(run, job) for job in jobs if job.name not in {*EXCLUSIVE, *BACKGROUND}]
        for future in as_completed(pending):
            result = future.result()
            print(result.headline(), result.output, sep="\n", flush=True)
            results.append(result)
    finally:
        # After Ctrl-C, nothing more is started.
        for pool in (background, foreground):
            pool.shutdown(wait=False, cancel_futures=True)

    for result in sorted(results, key=lambda result: (not result.passed, result.seconds)):
        print(result.headline())
    return 0 if all(result.passed for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
