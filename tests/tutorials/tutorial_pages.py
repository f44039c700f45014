"""The files, commands, outputs and errors that the pages in docs/develop show.

A code block after "`PATH`:" is a file. Any other block is a command (`sh`) or expected output
(`text`). A tutorial's first command builds it, the second sends, and the last consumes.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

PAGES = Path(__file__).resolve().parents[2] / "docs" / "develop"
BLOCK = re.compile(r"(?:`([\w./-]+)`:\n\n)?^```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)


@dataclass
class Page:
    text: str
    files: dict[str, str] = field(default_factory=dict)
    commands: list[str] = field(default_factory=list)
    outputs: list[str] = field(default_factory=list)

    def write_files(self, directory: Path) -> None:
        for name, content in self.files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(content)

    def error(self, cause: str) -> tuple[list[str], list[str]]:
        """The code spans in a row of the error table: those of the output, and of the client log."""
        (row,) = re.findall(rf"^\| {cause} \|(.*`.*)\|$", self.text, re.MULTILINE)
        printed, _, logged = row.partition("client log:")
        return printed.split("`")[1::2], logged.split("`")[1::2]

    def client_log(self, home: Path) -> Path:
        (path,) = re.findall(r"The client log is `~/(.+?)`", self.text)
        return Path(home, path)


def read_page(name: str, section: str = "") -> Page:
    text = (PAGES / name).read_text()
    if section:
        text = text.split(f"\n## {section}\n")[1].split("\n## ")[0]
    page = Page(text)
    for path, language, content in BLOCK.findall(text):
        if path:
            page.files[path] = content
        elif language == "sh":
            page.commands.append(content)
        elif language == "text":
            page.outputs.append(content)
        else:
            raise ValueError(f"{name}: this block is not a file, command or output:\n{content}")
    return page


SETUP = read_page("setup.md")
CANARY = read_page("canary.md")
TUTORIALS = {
    "java-classic": read_page("java.md", "Classic client"),
    "java-grpc": read_page("java.md", "gRPC client"),
    "spring": read_page("spring.md"),
    "go": read_page("go.md"),
    "python": read_page("python.md"),
}
