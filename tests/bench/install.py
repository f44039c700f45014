"""Installs peers and clients from their registries."""

import hashlib
import os
import subprocess
import sys
from pathlib import Path

PROJECTS = Path(__file__).resolve().parents[1] / "clients"
TIMEOUT_SECONDS = 1800


def build(project: str, work: Path, *goals: str) -> None:
    """Runs Maven, unless the project is unchanged and its jars are in place."""
    out = work / project
    sources = [PROJECTS / project / "pom.xml", *sorted((PROJECTS / project).rglob("*.java"))]
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, sources))).hexdigest()
    stamp = out / "digest"
    is_current = stamp.exists() and stamp.read_text() == digest
    if is_current and all(map(os.path.exists, class_path(project, work).split(":")[1:])):
        return

    stamp.unlink(missing_ok=True)
    command = ["mvn", "-q", "-B", "-f", str(PROJECTS / project), f"-Dout={out}", *goals]
    command += ["dependency:build-classpath", f"-Dmdep.outputFile={out / 'classpath'}"]
    subprocess.run(command, check=True, stdout=sys.stderr, timeout=TIMEOUT_SECONDS)
    stamp.write_text(digest)


def go_install(package: str, directory: Path) -> None:
    environment = {**os.environ, "GOBIN": str(directory), "CGO_ENABLED": "0"}
    subprocess.run(["go", "install", package], check=True, env=environment, timeout=TIMEOUT_SECONDS)


def go_build(package: str, program: Path) -> None:
    """Builds a package below tests/clients."""
    command = ["go", "build", "-C", str(PROJECTS / package), "-o", str(program)]
    environment = {**os.environ, "CGO_ENABLED": "0"}
    subprocess.run(command, check=True, env=environment, timeout=TIMEOUT_SECONDS)


def python_environment(project: str, directory: Path) -> None:
    """Installs the project's requirements into a virtual environment."""
    pip = directory / "bin/pip"
    if not pip.exists():
        subprocess.run([sys.executable, "-m", "venv", directory], check=True, timeout=TIMEOUT_SECONDS)

    requirements = PROJECTS / project / "requirements.txt"
    command = [str(pip), "install", "--quiet", "--disable-pip-version-check", "-r", str(requirements)]
    subprocess.run(command, check=True, timeout=TIMEOUT_SECONDS)


def class_path(project: str, work: Path) -> str:
    """Of a project that was built."""
    out = work / project
    return f"{out / 'classes'}:{(out / 'classpath').read_text().strip()}"
