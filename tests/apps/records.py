"""The recorded figures of the references: a file for each seed and system."""

import hashlib
import json
from pathlib import Path

from cluster import Failed

from . import catalog, script
from .figures import FIGURES
from .verdict import Table

DIRECTORY = Path(__file__).with_name("references")
RELEASE = "0.1.3"
ROCKETMQ = "rocketmq"
REFERENCES = (RELEASE, ROCKETMQ)


def fingerprint(seed: int) -> str:
    described = repr((script.VERSION, script.order(seed), catalog.TOPICS, catalog.CONSUMERS, FIGURES))
    return hashlib.sha256(described.encode()).hexdigest()[:16]


def _file(seed: int, system: str) -> Path:
    return DIRECTORY / f"seed-{seed}-{system}.json"


def write(seed: int, system: str, table: Table) -> None:
    """Each application gets one line, so that a diff shows what has changed."""
    rows = [f'    "{name}": {[figures[figure] for figure in FIGURES]}' for name, figures in sorted(table.items())]
    lines = [
        "{",
        f'  "fingerprint": "{fingerprint(seed)}",',
        f'  "columns": {json.dumps(FIGURES)},',
        '  "applications": {',
        ",\n".join(rows),
        "  }",
        "}\n",
    ]
    _file(seed, system).write_text("\n".join(lines))


def read(seed: int, system: str) -> Table:
    file = _file(seed, system)
    remedy = f"run `make test-apps SEED={seed} RECORD=1`"
    if not file.exists():
        raise Failed(f"{system} has no record for seed {seed}: {remedy}")

    record = json.loads(file.read_text())
    if record["fingerprint"] != fingerprint(seed):
        raise Failed(f"{file.name} was recorded with another script: {remedy}")
    return {name: dict(zip(FIGURES, row, strict=True)) for name, row in record["applications"].items()}
