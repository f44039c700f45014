"""Crates as rustdoc's JSON describes them, and the paths by which a user names their items."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any

FORMAT_VERSION = 57

# rustdoc gives a foreign item's definition, which is often in a private module. Its public path is
# the replacement of the longest prefix here, and then its name. Other crates' items are unnameable.
FOREIGN_MODULES = {
    "anyhow": "anyhow",
    "bytes": "bytes",
    "clap_builder": "clap",
    "clap_builder::builder::value_parser::TypedValueParser": "clap::builder",
    "futures_core::future": "futures::future",
    "futures_core::stream": "futures::stream",
    "http": "tonic::codegen::http",
    "http_body": "tonic::codegen",
    "prost": "prost",
    "prost::encoding": "prost::encoding",
    "prost_types": "prost_types",
    "rand::rngs": "rand::rngs",
    "rustls": "rustls",
    "serde_core": "serde",
    "serde_core::de::DeserializeOwned": "serde::de",
    "serde_json": "serde_json",
    "tokio::io": "tokio::io",
    "tokio::net": "tokio::net",
    "tokio::sync": "tokio::sync",
    "tokio::sync::broadcast": "tokio::sync::broadcast",
    "tokio::sync::mpsc": "tokio::sync::mpsc",
    "tokio::sync::watch": "tokio::sync::watch",
    "tokio::task": "tokio::task",
    "tokio_stream::wrappers": "tokio_stream::wrappers",
    "tonic": "tonic",
    "tonic::body": "tonic::body",
    "tonic::codec": "tonic::codec",
    "tonic::codegen": "tonic::codegen",
    "tonic::metadata": "tonic::metadata",
    "tonic::server": "tonic::server",
    "tonic::client": "tonic::client",
    "tonic::service": "tonic::service",
    "tonic::service::interceptor": "tonic::service::interceptor",
    "tonic::transport": "tonic::transport",
    "tonic::transport::server": "tonic::transport::server",
    "tower::util": "tower::util",
    "tower_layer": "tower::layer::util",
    "tower_layer::Layer": "tower",
    "tower_service": "tower",
    "tracing": "tracing",
}
STANDARD_CRATES = ("std", "core", "alloc")
# The items of these are public one level deeper than the rest of the standard library.
STANDARD_SUBMODULES = ("atomic", "mpsc")
# Written without a path, which keeps the generated lines short.
PRELUDE = "Box Clone Copy Default Future Option Result Send Sized String Sync Unpin Vec".split()


class Unnameable(Exception):
    """The test cannot write this type or trait."""


def variant(tagged: Json) -> tuple[str, Json]:
    """The name and content of a serialised Rust enum."""
    if isinstance(tagged, str):
        return tagged, None
    [(name, content)] = tagged.items()
    return name, content


class Crate:
    def __init__(self, file: Path) -> None:
        # The inner crates by name. Their items are an interface only where another crate exports them.
        self.inner: dict[str, Crate] = {}
        self.json: Json = json.loads(file.read_text())
        if self.json["format_version"] != FORMAT_VERSION:
            raise ValueError(
                f"{file}: rustdoc format {self.json['format_version']} is not {FORMAT_VERSION}"
            )
        self.root: Json = self.item(self.json["root"])
        self.name: str = self.root["name"]
        self.ids: dict[tuple[str, ...], int] = {
            (summary["kind"], *summary["path"]): int(id)
            for id, summary in self.json["paths"].items()
        }

    def item(self, id: int) -> Json:
        """None for an item of another crate."""
        return self.json["index"].get(str(id))

    def definition(self, id: int) -> tuple[str, ...]:
        summary = self.json["paths"].get(str(id))
        if summary is None:
            raise Unnameable(f"a private item of {self.name}")
        return tuple(summary["path"])

    def resolve(self, id: int) -> tuple["Crate", Json]:
        """The target of a `use` and its crate. The item is None unless it is here or in an inner crate."""
        summary = self.json["paths"].get(str(id))
        owner = self.inner.get(summary["path"][0]) if summary else None
        if owner is None:
            return self, self.item(id)

        own_id = owner.ids.get((summary["kind"], *summary["path"]))
        return owner, None if own_id is None else owner.item(own_id)

    def exports(self, module: Json, prefix: str) -> Iterator[tuple[str, "Crate", Json]]:
        """Every public path below a module, with its item. A crate's `internal` is no interface."""
        for item in map(self.item, module["inner"]["module"]["items"]):
            name, owner, use = item["name"], self, item["inner"].get("use")
            if use:
                name = use["name"]
                owner, item = self.resolve(use["id"])
            if name == "internal" and module is self.root:
                continue
            if use and use["is_glob"]:
                yield from owner.exports(item, prefix)
                continue

            yield f"{prefix}::{name}", owner, item
            if item and "module" in item["inner"]:
                yield from owner.exports(item, f"{prefix}::{name}")


class Names:
    """The shortest public path of each type and trait, by its definition."""

    def __init__(self, crates: list[Crate]) -> None:
        self.paths: dict[tuple[str, ...], str] = {}
        for crate in crates:
            exports = crate.exports(crate.root, crate.name)
            shortest_first = sorted(exports, key=lambda export: (export[0].count(":"), export[0]))
            for path, owner, item in shortest_first:
                if item and variant(item["inner"])[0] in ("struct", "enum", "trait", "type_alias"):
                    self.paths.setdefault(owner.definition(item["id"]), path)

    def of(self, definition: tuple[str, ...]) -> str:
        if definition in self.paths:
            return self.paths[definition]
        crate, *modules, name = definition
        if crate in STANDARD_CRATES and name in PRELUDE and modules[0] not in ("fmt", "io"):
            return name
        if crate in STANDARD_CRATES:
            deeper = [module for module in modules[1:2] if module in STANDARD_SUBMODULES]
            return "::".join(["std", modules[0], *deeper, name])
        for length in range(len(definition), 0, -1):
            if module := FOREIGN_MODULES.get("::".join(definition[:length])):
                return f"{module}::{name}"
        raise Unnameable("::".join(definition))
