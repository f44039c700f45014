"""Confines a benchmark to a network namespace that has only the loopback interface."""

import os
import resource
import signal
import subprocess
import sys
from typing import NoReturn

ENDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGALRM)


def enter() -> NoReturn:
    """Runs this script again in a new namespace, with --isolated."""
    unshare = ["unshare", "-rn" if os.geteuid() else "-n"]
    os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--isolated"])


def set_up(limit_seconds: int) -> None:
    """Afterwards the time limit, or a signal to end, raises `KeyboardInterrupt`."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for number in ENDING_SIGNALS:
        signal.signal(number, _interrupt)
    signal.alarm(limit_seconds)


def _interrupt(_number: int, _frame: object) -> NoReturn:
    # A second signal would abort the clean-up, and leave servers running.
    for number in ENDING_SIGNALS:
        signal.signal(number, lambda _number, _frame: None)
    raise KeyboardInterrupt
