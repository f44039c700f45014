#!/usr/bin/env python3
"""Writes the third-party notices and the CycloneDX list of the shipped binaries.

Both cover what is linked in: no build tools, macros or test dependencies. The same sources give the
same files.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parent.parent
SHIPPED = ("broker", "namesrv", "cli")
# `make release` selects the features of this package too.
ALSO_BUILT = "tests"
PRODUCT = "raftmq"
LICENSE_FILE = re.compile(r"(un)?licen[sc]e|copying|copyright|notice", re.IGNORECASE)

Package = dict[str, Any]


@dataclass
class Component:
    name: str
    version: str
    license: str
    url: str
    purl: str
    texts: list[str]
    sha256: str | None = None
    dependencies: set[str] = field(default_factory=set)


def run(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True)


def cargo(*arguments: str) -> str:
    return run(os.environ.get("CARGO", "cargo"), *arguments, "--locked")


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def find(pattern: str, text: str) -> re.Match[str]:
    return re.search(pattern, text) or sys.exit(f"components: nothing matches {pattern}")


def crate_purl(name: str, version: str) -> str:
    return f"pkg:cargo/{name}@{quote(version)}"


def linked_crates() -> dict[str, set[str]]:
    """The dependencies of each crate that the shipped packages link, by package URL."""
    packages = [f"--package={name}" for name in (*SHIPPED, ALSO_BUILT)]
    tree = cargo("tree", *packages, "--edges=normal,no-proc-macro", "--prefix=depth")
    graph: dict[str, set[str]] = {}
    path: list[str] = []
    pending: list[str] = []
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        purl = crate_purl(name, version)
        del path[int(depth) :]
        graph.setdefault(purl, set())
        if path:
            graph[path[-1]].add(purl)
        elif name in SHIPPED:
            pending.append(purl)
        path.append(purl)
    linked: dict[str, set[str]] = {}
    while pending:
        purl = pending.pop()
        if purl not in linked:
            linked[purl] = graph[purl]
            pending.extend(graph[purl])
    return linked


def native(name: str, version: str, license: str, repository: str, texts: list[str]) -> Component:
    purl = f"pkg:github/{repository.lower()}@v{version}"
    return Component(name, version, license, f"https://github.com/{repository}", purl, texts)


def bundled_library(package: Package) -> Component:
    """The C or C++ library that a `-sys` crate compiles."""
    source = Path(package["manifest_path"]).parent
    name, version = package["name"], package["version"]
    if name == "librocksdb-sys":
        source /= "rocksdb"
        # RocksDB offers GPL-2.0 or Apache-2.0. It contains parts of LevelDB, and xxHash.
        texts = [read(source / "LICENSE.Apache"), read(source / "LICENSE.leveldb")]
        texts.append(find(r"(?s)/\*\n \* xxHash.*?\*/", read(source / "util/xxhash.h"))[0])
        license = "Apache-2.0 AND BSD-3-Clause AND BSD-2-Clause"
        return native("RocksDB", version.split("+")[1], license, "facebook/rocksdb", texts)
    if name == "lz4-sys":
        texts = [read(source / "liblz4/lib/LICENSE")]
        return native("LZ4", version.split("+lz4-")[1], "BSD-2-Clause", "lz4/lz4", texts)
    if name == "libmimalloc-sys":
        source /= "mimalloc"
        header = read(source / "include/mimalloc.h")
        digits = find(r"MI_MALLOC_VERSION (\d)(\d\d)(\d\d)", header).groups()
        version = ".".join(str(int(part)) for part in digits)
        return native("mimalloc", version, "MIT", "microsoft/mimalloc", [read(source / "LICENSE")])
    sys.exit(f"components: add the library that {name} compiles to bundled_library")


def bundles_library(package: Package) -> bool:
    return bool(package["name"].endswith("-sys") and package["links"])


def license_files(package: Package) -> list[Path]:
    source = Path(package["manifest_path"]).parent
    if package["name"] == "libmimalloc-sys":
        source /= "mimalloc"
    # A bundled library has the licences of many parts that are not compiled.
    files = source.glob("*" if bundles_library(package) else "**/*")
    return sorted(
        it for it in files if LICENSE_FILE.match(it.name) and it.is_file() and it.suffix != ".rs"
    )


def license_texts(package: Package, packages: list[Package]) -> list[str]:
    """A crate that was published without its licence has that of its repository's other crates."""
    repository = package["repository"]
    siblings = [it for it in packages if repository and it["repository"] == repository]
    for candidate in [package, *siblings]:
        if candidate["license"] == package["license"] and (files := license_files(candidate)):
            return [read(file) for file in files]
    if "Apache-2.0" in re.split(r" OR |/", package["license"]):
        return [read(ROOT / "LICENSE")]
    sys.exit(f"components: {package['name']} has no licence text")


def standard_library() -> Component:
    version = run(os.environ.get("RUSTC", "rustc"), "--version").split()[1]
    return Component(
        "Rust standard library",
        version,
        "MIT OR Apache-2.0",
        "https://github.com/rust-lang/rust",
        f"pkg:github/rust-lang/rust@{version}",
        [read(ROOT / "LICENSE")],
    )


def gcc_runtime(toolchain: Path) -> Component:
    """The parts of GCC that .ci/portable links in."""
    version = next(toolchain.glob("lib/gcc/*/*")).name
    return Component(
        "libstdc++ and libgcc",
        version,
        "GPL-3.0-or-later WITH GCC-exception-3.1",
        "https://gcc.gnu.org/git/gcc.git",
        f"pkg:generic/gcc@{version}",
        [read(toolchain / "share/licenses/gcc/RUNTIME.LIBRARY.EXCEPTION")],
    )


def components() -> tuple[list[Component], set[str]]:
    """All third-party components, and the package URLs of those that our own crates use."""
    linked = linked_crates()
    host = find(r"host: (\S+)", run(os.environ.get("RUSTC", "rustc"), "-vV"))[1]
    target = os.environ.get("CARGO_BUILD_TARGET", host)
    metadata = json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={target}"))
    packages: list[Package] = sorted(metadata["packages"], key=lambda it: str(it["id"]))
    locked = r'name = "(.+)"\nversion = "(.+)"\nsource = .+\nchecksum = "(.+)"'
    checksums = {
        crate_purl(name, version): checksum
        for name, version, checksum in re.findall(locked, read(ROOT / "Cargo.lock"))
    }
    found = [standard_library()]
    if toolchain := os.environ.get("DIST_GCC"):
        found.append(gcc_runtime(Path(toolchain)))
    direct = {component.purl for component in found}
    for package in packages:
        name, version = package["name"], package["version"]
        purl = crate_purl(name, version)
        if purl not in linked:
            continue
        if package["id"] in metadata["workspace_members"]:
            direct |= linked[purl] & checksums.keys()
            continue
        license = package["license"].replace(" / ", "/").replace("/", " OR ")
        url = package["repository"] or f"https://crates.io/crates/{name}"
        texts = license_texts(package, packages)
        crate = Component(name, version, license, url, purl, texts, checksums[purl], linked[purl])
        found.append(crate)
        if bundles_library(package):
            found.append(bundled_library(package))
            crate.dependencies.add(found[-1].purl)
    return sorted(found, key=lambda it: (it.name.lower(), it.version)), direct


def notices(product: str, found: list[Component]) -> str:
    users: dict[str, list[str]] = {}
    for component in found:
        for text in dict.fromkeys(component.texts):
            users.setdefault(text, []).append(f"{component.name} {component.version}")
    lines = [f"The binaries of {product} contain these components. Their licences follow.", ""]
    lines += [f"{it.name} {it.version}, {it.license}, {it.url}" for it in found]
    for text, names in users.items():
        lines += ["", "=" * 80, *names, "-" * 80, text]
    return "\n".join(lines) + "\n"


def cyclonedx(version: str, commit: str, found: list[Component], direct: set[str]) -> str:
    def entry(component: Component) -> dict[str, Any]:
        hashes = [{"alg": "SHA-256", "content": component.sha256}] if component.sha256 else []
        return {
            "type": "library",
            "bom-ref": component.purl,
            "name": component.name,
            "version": component.version,
            "purl": component.purl,
            "licenses": [{"expression": component.license}],
            "hashes": hashes,
            "externalReferences": [{"type": "vcs", "url": component.url}],
        }

    product = {
        "type": "application",
        "bom-ref": PRODUCT,
        "name": PRODUCT,
        "version": version,
        "licenses": [{"expression": "Apache-2.0"}],
        "properties": [{"name": f"{PRODUCT}:commit", "value": commit}],
    }
    graph = {PRODUCT: direct} | {it.purl: it.dependencies for it in found}
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": product},
        "components": [entry(component) for component in found],
        "dependencies": [{"ref": ref, "dependsOn": sorted(used)} for ref, used in graph.items()],
    }
    return json.dumps(document, indent=2) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("broker", type=Path, help="the binary, which names its version and commit")
    parser.add_argument("out", type=Path, help="the directory for both files")
    arguments = parser.parse_args()
    emulator = os.environ.get("EMULATOR", "").split()
    printed = run(*emulator, str(arguments.broker.resolve()), "--version")
    version, commit = find(r"broker (\S+) \(commit ([^,]+),", printed).groups()
    found, direct = components()
    files = {
        "THIRD-PARTY-NOTICES.txt": notices(f"RaftMQ {version}", found),
        "raftmq.cdx.json": cyclonedx(version, commit, found, direct),
    }
    for name, text in files.items():
        (arguments.out / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
