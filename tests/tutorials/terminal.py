"""Shell commands in the background, with bounded waits."""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

TIMEOUT_SECONDS = 90


class Terminal:
    """A script in a process group of its own, whose output goes to `log`."""

    def __init__(self, script: str, home: Path, log: Path) -> None:
        self._script, self._log = script, log
        # The JVM ignores HOME. Its other options shorten the startup.
        java = f"-Duser.home='{home}' -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData"
        with log.open("w") as output:
            self._process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", script],
                cwd=home,
                env={"PATH": os.environ["PATH"], "HOME": str(home), "JAVA_TOOL_OPTIONS": java},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def output(self) -> str:
        return self._log.read_text(errors="replace")

    def wait_for(self, what: str, condition: Callable[[], object], interval_seconds: float = 0.05) -> None:
        """Fails at the timeout, or as soon as the script has exited without meeting the condition."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            status = self._process.poll()
            if condition():
                return
            if status is not None or time.monotonic() > deadline:
                reason = "timed out" if status is None else f"exited with {status}"
                raise AssertionError(f"expected {what}, but {reason}:\n{self._script}\n{self._log}:\n{self.output()}")
            time.sleep(interval_seconds)

    def wait_for_success(self) -> str:
        self.wait_for("exit status 0", lambda: self._process.poll() == 0)
        return self.output()

    def interrupt(self) -> None:
        os.killpg(self._process.pid, signal.SIGINT)
        self.wait_for("an exit after Ctrl-C", lambda: self._process.poll() is not None)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait(TIMEOUT_SECONDS)
