"""Commands and files from the manual, so that the tests run what a reader runs."""

import re

from processes import ARCHIVE

FILE_BLOCK = re.compile(r"^`([\w./-]+)`:\n\n```\w*\n(.*?)^```$", re.DOTALL | re.MULTILINE)


def section(page: str, heading: str) -> str:
    return (ARCHIVE / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]


def blocks(page: str, heading: str) -> list[str]:
    """The code blocks of one section."""
    return [block.partition("\n")[2] for block in section(page, heading).split("```")[1::2]]


def span(page: str, heading: str, lead: str) -> str:
    """The inline code that is first after the words `lead` in a section, and on their line."""
    (line,) = (line for line in section(page, heading).splitlines() if lead in line)
    return line.partition(lead)[2].split("`")[1]


def files(page: str) -> dict[str, str]:
    """The code blocks that follow a line "`PATH`:", by their paths."""
    return dict(FILE_BLOCK.findall((ARCHIVE / page).read_text()))
