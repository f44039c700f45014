"""Commands, background processes and bounded waits."""

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

CACHE = Path(os.environ["DEPLOY_DIR"])
WORK = CACHE / "run"
ARCHIVE = WORK / "archive"
TIMEOUT_SECONDS = 300

Command = Sequence[str | Path]


class CommandError(Exception):
    pass


def run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    if done.returncode:
        raise CommandError(f"{' '.join(map(str, command))[-300:]}\n{done.stdout}{done.stderr}")
    return done.stdout


def eventually[T](what: str, probe: Callable[[], T], seconds: float = 120) -> T:
    """Returns the probe's first true result."""
    deadline, last = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if result := probe():
                return result
        except (CommandError, OSError) as error:
            last = str(error)
        time.sleep(0.3)
    raise TimeoutError(f"not within {seconds} s: {what}. Logs are in {WORK}\n{last}")


class Process(subprocess.Popen[bytes]):
    """Appends its output to NAME.log."""

    def __init__(self, name: str, command: Command) -> None:
        self.log = WORK / f"{name}.log"
        with self.log.open("ab") as log:
            super().__init__(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self) -> None:
        self.kill()
        self.wait(TIMEOUT_SECONDS)
