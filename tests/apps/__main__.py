"""Runs whole applications against RaftMQ, and compares them with RaftMQ 0.1.3 and RocketMQ 5.5.

Each system runs in a network namespace that has only the loopback interface, and all run at the
same time. Needs Python 3.15, unshare, ip, HAProxy, a JDK 25 or later, Maven and Go.
"""

import argparse
import os
import pickle
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from pathlib import Path

import install
from cluster import Failed

from . import backlog, canary, catalog, figures, records, script, summary, verdict
from .drivers import install_clients
from .figures import Findings
from .history import History
from .records import REFERENCES, RELEASE, ROCKETMQ
from .script import Consumer, Event, Script
from .trial import HISTORY_FILE, SETUP_FILE, Setup

BUILD = "build"
# In its order, the re-created and the moved topic still meet a leader change and an outage.
DEFAULT_SEED = 9
EXCEPTIONS = Path(__file__).with_name("exceptions.txt")


def arguments() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(prog="tests/apps/run", description=__doc__)
    add = parser.add_argument
    add("binaries", type=path, help="directory of the build's broker, namesrv and mqadmin")
    add("work", type=path, help="directory for clients and logs")
    add("--seed", type=int, default=DEFAULT_SEED, help="chooses the order of the events")
    add("--systems", nargs="+", choices=(BUILD, *REFERENCES), default=[BUILD], help="a whole run records a reference")
    add("--release", type=path, help=f"directory of the binaries of {RELEASE}")
    add("--applications", nargs="+", metavar="PATTERN", help="run only the consumers that match, with their producers")
    add("--events", nargs="+", type=Event, choices=script.EVENTS, help="run only these, in this order")
    add("--name", default=BUILD, help="of the build's directory in WORK/runs, so that several builds can run")
    add("--again", action="store_true", help="run nothing, and judge the histories of the last run")
    args = parser.parse_args()

    if RELEASE in args.systems and args.release is None:
        parser.error(f"{RELEASE} needs --release")
    if args.events and Event.MOVE in args.events and Event.FURTHER_BROKER_GROUP not in args.events:
        parser.error(f"{Event.MOVE} needs {Event.FURTHER_BROKER_GROUP} before it")
    return args


def chosen_consumers(whole: Script, args: argparse.Namespace) -> list[Consumer]:
    patterns = args.applications or ["*"]
    return [consumer for consumer in whole.consumers if any(fnmatchcase(consumer.name, name) for name in patterns)]


def setup_of(whole: Script, system: str, args: argparse.Namespace) -> Setup:
    consumers = chosen_consumers(whole, args)
    topics = [topic for topic in whole.topics if any(topic.name in consumer.topics for consumer in consumers)]
    binaries = {BUILD: args.binaries, RELEASE: args.release, ROCKETMQ: None}[system]
    return Setup(binaries, args.work, topics, consumers, args.events or whole.events)


def run_trial(setup: Setup, directory: Path) -> None:
    """No process outlives the namespaces."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    (directory / SETUP_FILE).write_bytes(pickle.dumps(setup))

    unshare = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", *(["-r"] if os.geteuid() else [])]
    command = [*unshare, sys.executable, "-B", "-m", "apps.trial", str(directory)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as trial:
        for line in trial.stdout or ():
            print(f"{directory.name}: {line}", end="", flush=True)


def read_history(directory: Path) -> History:
    if not (directory / HISTORY_FILE).exists():
        raise Failed(f"the run did not finish; its logs are in {directory}")
    history: History = pickle.loads((directory / HISTORY_FILE).read_bytes())
    return history


def evaluate(directory: Path) -> tuple[Setup, History, dict[str, Findings]]:
    history = read_history(directory)
    setup: Setup = pickle.loads((directory / SETUP_FILE).read_bytes())

    results = {topic.producer: figures.of_producer(history, history.producers[topic.name]) for topic in setup.topics}
    results |= {name: figures.of_consumer(history, log) for name, log in history.consumers.items()}
    (directory / "figures.txt").write_text(summary.figures(results))
    (directory / "findings.txt").write_text(summary.findings(history, results))
    return setup, history, results


def is_whole(setup: Setup, whole: Script) -> bool:
    return setup.events == whole.events and setup.consumers == list(whole.consumers)


def record(system: str, directory: Path, whole: Script) -> None:
    setup, _, results = evaluate(directory)
    if is_whole(setup, whole):
        records.write(whole, system, {name: findings.figures() for name, findings in results.items()})
        print(f"recorded {system} for {whole.name}")
    else:
        print(f"{system}, not recorded:\n{summary.figures(results)}")


def judge(directory: Path, whole: Script) -> bool:
    setup, history, results = evaluate(directory)
    table = {name: findings.figures() for name, findings in results.items()}
    excuses = verdict.parse_excuses(EXCEPTIONS.read_text())
    excuses = [excuse for excuse in excuses if any(fnmatchcase(name, excuse.pattern) for name in table)]
    excesses = verdict.compare(table, [records.read(whole, system) for system in REFERENCES], excuses)
    print(summary.excesses(history, results, excesses), end="")

    idle = []
    if is_whole(setup, whole):
        print(summary.unused(excuses, excesses), end="")
        # A producer that never sends would leave its consumers nothing to miss.
        idle = [name for name, findings in results.items() if findings.messages == 0]
    for name in idle:
        print(f"FAILED {name} had no messages")

    failures = len(idle) + sum(excess.excuse is None for excess in excesses)
    print(f"{len(results)} applications, {failures} failures; the figures and logs are in {directory}")
    return failures == 0


def run_script(whole: Script, args: argparse.Namespace) -> bool:
    names = {system: args.name if system == BUILD else system for system in args.systems}
    directories = {system: args.work / "runs" / f"{whole.name}-{name}" for system, name in names.items()}
    setups = [setup_of(whole, system, args) for system in directories]

    if not args.again:
        with ThreadPoolExecutor() as pool:
            list(pool.map(run_trial, setups, directories.values()))

    for system in REFERENCES:
        if system in directories:
            record(system, directories[system], whole)
    return BUILD not in directories or judge(directories[BUILD], whole)


def run_canary(args: argparse.Namespace) -> bool:
    directory = args.work / "runs" / f"{canary.SCRIPT.name}-{args.name}"
    if not args.again:
        run_trial(setup_of(canary.SCRIPT, BUILD, args), directory)
    return canary.judge(read_history(directory))


def main(args: argparse.Namespace) -> bool:
    # The backlog has no events.
    scripts = [catalog.script_of(args.seed), *([] if args.events else [backlog.SCRIPT])]
    scripts = [whole for whole in scripts if chosen_consumers(whole, args)]
    has_canary = BUILD in args.systems and not args.events and bool(chosen_consumers(canary.SCRIPT, args))
    if not scripts and not has_canary:
        raise Failed(f"no application matches {args.applications}")

    # A missing record should not show only after the run.
    if BUILD in args.systems:
        for whole in scripts:
            for system in set(REFERENCES) - set(args.systems):
                records.read(whole, system)

    if not args.again:
        install_clients(args.work)
        if ROCKETMQ in args.systems:
            install.build("rocketmq", args.work)

    verdicts = [run_script(whole, args) for whole in scripts]
    if has_canary:
        verdicts.append(run_canary(args))
    return all(verdicts)


if __name__ == "__main__":
    try:
        sys.exit(0 if main(arguments()) else 1)
    except Failed as error:
        sys.exit(str(error))
