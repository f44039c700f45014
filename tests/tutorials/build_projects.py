"""`build_projects.py DIR` extracts each tutorial into DIR, builds it as its page says, and lints it."""

import shutil
import subprocess
import sys
from pathlib import Path

from tutorial_pages import TUTORIALS, Page

TIMEOUT_SECONDS = 900
LINTERS = {
    "pom.xml": "find src -name '*.java' | xargs javac -Xlint:all,-path,-classfile -Werror -proc:none"
    " -cp 'target/dependency/*' -d target/linted",
    "go.mod": "go vet ./...; gofmt -d . | diff /dev/null -",
    "requirements.txt": ".venv/bin/pip install -q ruff==0.17.8; .venv/bin/ruff check -q --no-cache ./*.py",
}


def build(page: Page, directory: Path) -> None:
    """Does nothing if the same files were already built with the same commands."""
    (lint,) = (command for manifest, command in LINTERS.items() if manifest in page.files)
    script = page.commands[0] + lint
    stamp, inputs = directory / ".built", repr((page.files, script, sys.version))
    if stamp.exists() and stamp.read_text() == inputs:
        return
    print(f"building {directory.name}", flush=True)
    shutil.rmtree(directory, ignore_errors=True)
    page.write_files(directory)
    subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=directory, timeout=TIMEOUT_SECONDS, check=True)
    stamp.write_text(inputs)


if __name__ == "__main__":
    for name, tutorial in TUTORIALS.items():
        build(tutorial, Path(sys.argv[1], name))
