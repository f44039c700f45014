"""Commands from the manual, so that the tests run what a reader runs."""

from processes import ARCHIVE


def blocks(page: str, heading: str) -> list[str]:
    """The code blocks of one section."""
    section = (ARCHIVE / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [block.partition("\n")[2] for block in section.split("```")[1::2]]
