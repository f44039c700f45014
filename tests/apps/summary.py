"""The text of a run's results."""

from collections import Counter
from collections.abc import Mapping, Sequence

from .figures import FIGURES, Findings
from .history import History
from .records import REFERENCES
from .verdict import Excess, Excuse

# Errors can quote a whole stack.
TEXT_LENGTH = 200


def _aligned(rows: Sequence[Sequence[object]]) -> str:
    widths = [max(len(str(cell)) for cell in column) for column in zip(*rows, strict=True)]
    lines = ("  ".join(str(cell).ljust(width) for cell, width in zip(row, widths, strict=True)) for row in rows)
    return "".join(f"{line.rstrip()}\n" for line in lines)


def figures(results: Mapping[str, Findings]) -> str:
    rows = [(name, findings.messages, *findings.figures().values()) for name, findings in results.items()]
    return _aligned([("application", "messages", *FIGURES), *rows])


def findings(history: History, results: Mapping[str, Findings]) -> str:
    """A line for everything that adds to a figure."""
    rows = []
    for name, result in results.items():
        for figure, found in result.by_figure.items():
            for finding in found:
                when = (f"{finding.at:.1f} s", history.event_at(finding.at))
                rows.append((name, figure, finding.amount, *when, repr(finding.text[:TEXT_LENGTH])))
    return _aligned(rows)


def excesses(history: History, results: Mapping[str, Findings], found: Sequence[Excess]) -> str:
    rows: list[Sequence[object]] = [("", "application", "figure", "this build", *REFERENCES, "mostly since")]
    for excess in sorted(found, key=lambda excess: excess.excuse is None):
        causes = results[excess.application].by_figure[excess.figure]
        event, _ = Counter(history.event_at(finding.at) for finding in causes).most_common(1)[0]
        outcome = "excepted" if excess.excuse else "FAILED"
        rows.append((outcome, excess.application, excess.figure, excess.value, *excess.references, event))
    return _aligned(rows) if found else ""


def unused(excuses: Sequence[Excuse], found: Sequence[Excess]) -> str:
    used = {excess.excuse for excess in found}
    spare = [excuse for excuse in excuses if excuse not in used]
    return "".join(f"not needed in this run: {excuse.pattern} {excuse.figure}\n" for excuse in spare)
