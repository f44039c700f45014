"""Compares a build's figures with the better reference, figure by figure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from .figures import FIGURES

# The figures of each application.
Table = Mapping[str, Mapping[str, int]]

# How much worse than the better reference a figure may be. docs/testing/applications.md says why.
TOLERANCES = {"missing": 0, "unwanted": 0, "repeated": 15, "reordered": 0, "pause": 35, "errors": 5}
UNLIMITED = "any"


@dataclass(frozen=True)
class Excuse:
    """A line of exceptions.txt."""

    pattern: str
    figure: str
    # The highest figure that it excuses, if there is one.
    limit: int | None
    reason: str

    def covers(self, application: str, figure: str, value: int) -> bool:
        is_within_limit = self.limit is None or value <= self.limit
        return fnmatchcase(application, self.pattern) and figure == self.figure and is_within_limit


@dataclass(frozen=True)
class Excess:
    """A figure that is worse than the better reference, beyond the tolerance."""

    application: str
    figure: str
    value: int
    references: Sequence[int]
    excuse: Excuse | None


def parse_excuses(text: str) -> list[Excuse]:
    excuses = []
    for line in text.splitlines():
        if not line.strip() or line.startswith("#"):
            continue

        words = line.split(maxsplit=3)
        if len(words) < 4 or words[1] not in FIGURES:
            raise ValueError(f"an exception needs an application, a figure, a limit and a reason: {line}")
        pattern, figure, limit, reason = words
        excuses.append(Excuse(pattern, figure, None if limit == UNLIMITED else int(limit), reason))
    return excuses


def compare(build: Table, references: Sequence[Table], excuses: Sequence[Excuse]) -> list[Excess]:
    excesses = []
    for application, figures in build.items():
        for figure, value in figures.items():
            theirs = [reference[application][figure] for reference in references]
            if value > min(theirs) + TOLERANCES[figure]:
                excuse = next((excuse for excuse in excuses if excuse.covers(application, figure, value)), None)
                excesses.append(Excess(application, figure, value, theirs, excuse))
    return excesses
