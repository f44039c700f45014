"""Installs peers and clients from their registries."""

import os
import subprocess
import sys
from pathlib import Path

PROJECTS = Path(__file__).resolve().parents[1] / "clients"
TIMEOUT_SECONDS = 1800


def build(project: str, work: Path, *goals: str) -> None:
    out = work / project
    command = ["mvn", "-q", "-B", "-f", str(PROJECTS / project), f"-Dout={out}", *goals]
    command += ["dependency:build-classpath", f"-Dmdep.outputFile={out / 'classpath'}"]
    subprocess.run(command, check=True, stdout=sys.stderr, timeout=TIMEOUT_SECONDS)


def go_install(package: str, directory: Path) -> None:
    environment = {**os.environ, "GOBIN": str(directory), "CGO_ENABLED": "0"}
    subprocess.run(["go", "install", package], check=True, env=environment, timeout=TIMEOUT_SECONDS)


def class_path(project: str, work: Path) -> str:
    """Of a project that was built."""
    out = work / project
    return f"{out / 'classes'}:{(out / 'classpath').read_text().strip()}"
