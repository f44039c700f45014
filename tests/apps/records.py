"""The recorded figures of the references: a file for each script and system."""

import hashlib
import json
from pathlib import Path

from cluster import Failed

from .figures import FIGURES
from .script import VERSION, Script
from .verdict import Table

DIRECTORY = Path(__file__).with_name("references")
RELEASE = "0.1.3"
ROCKETMQ = "rocketmq"
REFERENCES = (RELEASE, ROCKETMQ)


def fingerprint(script: Script) -> str:
    described = repr((VERSION, script.events, script.topics, script.consumers, FIGURES))
    return hashlib.sha256(described.encode()).hexdigest()[:16]


def _file(script: Script, system: str) -> Path:
    return DIRECTORY / f"{script.name}-{system}.json"


def write(script: Script, system: str, table: Table) -> None:
    """Each application gets one line, so that a diff shows what has changed."""
    rows = [f'    "{name}": {[figures[figure] for figure in FIGURES]}' for name, figures in sorted(table.items())]
    lines = [
        "{",
        f'  "fingerprint": "{fingerprint(script)}",',
        f'  "columns": {json.dumps(FIGURES)},',
        '  "applications": {',
        ",\n".join(rows),
        "  }",
        "}\n",
    ]
    _file(script, system).write_text("\n".join(lines))


def read(script: Script, system: str) -> Table:
    file = _file(script, system)
    remedy = "run `make test-apps RECORD=1` with the same SEED"
    if not file.exists():
        raise Failed(f"{system} has no record for {script.name}: {remedy}")

    record = json.loads(file.read_text())
    if record["fingerprint"] != fingerprint(script):
        raise Failed(f"{file.name} was recorded with another script: {remedy}")
    return {name: dict(zip(FIGURES, row, strict=True)) for name, row in record["applications"].items()}
