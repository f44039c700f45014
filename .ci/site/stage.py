"""Writes the site's project: the pages, every file that they link to, and the navigation.

The files keep their paths in the repository, so a link works in both places. The navigation is read
from the indexes, so a page is listed only once.
"""

import argparse
import json
import os
import re
import shutil
import sys
import textwrap
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
README = Path("README.md")
USERS_INDEX = Path("docs/README.md")
MAINTAINERS_INDEX = Path("docs/internals/README.md")
CHINESE = Path("docs/zh")
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n"

# A page's path, or a title with the entries below it.
Entry = str | dict[str, list["Entry"]]


def read(page: Path) -> str:
    return (ROOT / page).read_text(encoding="utf-8")


def prose(page: Path) -> str:
    return "".join(read(page).split("```")[::2])


def linked_files(page: Path, text: str) -> list[Path]:
    targets = re.findall(r"\]\(([^)#]+)[^)]*\)", text)
    local = [target for target in targets if "://" not in target]
    return [Path(os.path.normpath(page.parent / target)) for target in local]


def reachable_files() -> set[Path]:
    found = {README}
    unread = [README]
    while unread:
        page = unread.pop()
        for file in set(linked_files(page, prose(page))) - found:
            if not (ROOT / file).is_file():
                sys.exit(f"site: {page} links to {file}, which is not a file")
            found.add(file)
            if file.suffix == ".md":
                unread.append(file)
    return found


def claim(pages: list[Path], listed: set[Path]) -> list[Entry]:
    """Returns the pages that the navigation does not have yet, and marks them as listed."""
    new = [page for page in dict.fromkeys(pages) if page.suffix == ".md" and page not in listed]
    listed.update(new)
    return [str(page) for page in new]


def sections(index: Path, listed: set[Path]) -> list[Entry]:
    """An entry for each heading of an index. A list item with a bold label is a subsection."""
    found: list[Entry] = []
    for section in prose(index).split("\n## ")[1:]:
        title, *lines = section.splitlines()

        entries: list[Entry] = []
        for line in lines:
            pages = claim(linked_files(index, line), listed)
            label = re.match(r"- \*\*(.+?):\*\*", line)
            entries += [{label[1].replace("`", ""): pages}] if label else pages

        found.append({title: entries})
    return found


def user_navigation(listed: set[Path]) -> list[Entry]:
    start = claim([README, USERS_INDEX, Path("CHANGELOG.md"), Path("SECURITY.md")], listed)
    manual = sections(USERS_INDEX, listed)

    # The translations have the paths and the order of their originals.
    originals = [USERS_INDEX, *linked_files(USERS_INDEX, prose(USERS_INDEX))]
    in_docs = [page.relative_to("docs") for page in originals if page.is_relative_to("docs")]
    translations = [CHINESE / page for page in in_docs if (ROOT / CHINESE / page).exists()]

    return [{"Start": start}, *manual, {"中文": claim(translations, listed)}]


def in_python_markdown(text: str) -> str:
    """Rewrites what the generator's Markdown dialect reads differently from GitHub's."""

    def indent_by_four(continuation: re.Match[str]) -> str:
        return textwrap.indent(continuation[0], " ")

    def unescape_pipes(code_span: re.Match[str]) -> str:
        return code_span[0].replace(r"\|", "|")

    def in_table_row(row: re.Match[str]) -> str:
        return re.sub(r"`[^`]+`", unescape_pipes, row[0])

    text = re.sub(r"(?m)(?<=\n\n)^   \S.*\n(?:(?:   .*)?\n)*", indent_by_four, text)
    return re.sub(r"(?m)^\|.*", in_table_row, text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("project", type=Path, help="a new directory")
    project: Path = parser.parse_args().project

    listed: set[Path] = set()
    navigation = user_navigation(listed)
    for_users = listed.copy()

    index = claim([MAINTAINERS_INDEX], listed)
    navigation.append({"Maintainers": index + sections(MAINTAINERS_INDEX, listed)})

    for file in reachable_files():
        copy = project / "pages" / file
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix == ".md":
            front_matter = "" if file in for_users else NOT_SEARCHED
            copy.write_text(front_matter + in_python_markdown(read(file)), encoding="utf-8")
        else:
            shutil.copyfile(ROOT / file, copy)

    settings = (HERE / "settings.yml").read_text(encoding="utf-8")
    (project / "mkdocs.yml").write_text(f"{settings}\nnav: {json.dumps(navigation)}\n")


if __name__ == "__main__":
    main()
