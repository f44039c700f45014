"""Confines a benchmark to a network namespace that has only the loopback interface."""

import os
import resource
import signal
import subprocess
import sys
from typing import NoReturn


def enter() -> NoReturn:
    """Runs this script again in a new namespace, with --isolated."""
    unshare = ["unshare", "-rn" if os.geteuid() else "-n"]
    os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--isolated"])


def set_up(limit_seconds: int) -> None:
    """Afterwards the time limit, or a signal to end, raises `KeyboardInterrupt`."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGALRM):
        signal.signal(number, signal.default_int_handler)
    signal.alarm(limit_seconds)
