"""Writes rustdoc's types, bounds and generics as Rust source."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from crates import Crate, Json, Names, Unnameable, variant

KEYWORDS = ("type", "match", "ref", "move", "in", "mod", "use", "async", "gen")


def identifier(name: str) -> str:
    return f"r#{name}" if name in KEYWORDS else name


def commas(parts: Iterable[str]) -> str:
    return ", ".join(parts)


def angled(parts: Iterable[str]) -> str:
    text = commas(parts)
    return f"<{text}>" if text else ""


@dataclass(frozen=True)
class Syntax:
    crate: Crate
    names: Names
    self_type: str = "Self"
    # Written for a lifetime that the source elides.
    elided: str = "'_"
    # Write `_` for an unnameable type instead of raising. Valid only inside a function body.
    infer: bool = False
    # The trait bounds in scope, by type parameter and trait id. They qualify a `T::Item`.
    bounded: dict[tuple[str, int], Json] = field(default_factory=dict)

    def path(self, path: Json, more: Iterable[str] = ()) -> str:
        """`more` are further constraints on associated types."""
        return self.names.of(self.crate.definition(path["id"])) + self.arguments(path["args"], more)

    def arguments(self, arguments: Json, more: Iterable[str] = ()) -> str:
        if arguments is None:
            return angled(more)
        kind, it = variant(arguments)
        if kind == "parenthesized":
            return self.parameters(it["inputs"], it["output"])
        return angled(
            [*map(self.argument, it["args"]), *map(self.constraint, it["constraints"]), *more]
        )

    def parameters(self, inputs: list[Json], output: Json) -> str:
        """Of a closure or function pointer, whose elided lifetimes are its own."""
        inner = replace(self, elided="'_")
        return f"({commas(map(inner.type, inputs))})" + (
            f" -> {inner.type(output)}" if output else ""
        )

    def argument(self, argument: Json) -> str:
        kind, it = variant(argument)
        if kind == "lifetime":
            return self.lifetime(it)
        return str(it["value"] or it["expr"]) if kind == "const" else self.type(it)

    def constraint(self, constraint: Json) -> str:
        kind, it = variant(constraint["binding"])
        return f"{constraint['name']}" + (
            f" = {self.type(it['type'])}" if kind == "equality" else f": {self.bounds(it)}"
        )

    def lifetime(self, name: str | None) -> str:
        return self.elided if name is None or name == "'_" else name

    def type(self, type: Json) -> str:
        try:
            return self.exact(type)
        except Unnameable:
            if self.infer:
                return "_"
            raise

    def exact(self, type: Json) -> str:
        kind, it = variant(type)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic":
                return self.self_type if it == "Self" else str(it)
            case "primitive":
                return "!" if it == "never" else str(it)
            case "tuple":
                return f"({commas(map(self.type, it))}{',' if len(it) == 1 else ''})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                lifetime, target = self.lifetime(it["lifetime"]), self.type(it["type"])
                if target.startswith(("dyn ", "impl ")) and " + " in target:
                    target = f"({target})"
                reference = "&" if lifetime == "'_" else f"&{lifetime} "
                return reference + ("mut " if it["is_mutable"] else "") + target
            case "function_pointer":
                inputs = [type for _, type in it["sig"]["inputs"]]
                return self.binder(it) + "fn" + self.parameters(inputs, it["sig"]["output"])
            case "dyn_trait":
                traits = [self.binder(one) + self.path(one["trait"]) for one in it["traits"]]
                return "dyn " + " + ".join(
                    traits + ([self.lifetime(it["lifetime"])] if it["lifetime"] else [])
                )
            case "impl_trait" if self.infer:
                return "_"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "qualified_path":
                owner, name = self.exact(it["self_type"]), it["name"] + self.arguments(it["args"])
                trait = it["trait"]
                if not trait["path"] and owner.isidentifier():
                    trait = self.bounded.get((owner, trait["id"]))
                return f"<{owner} as {self.path(trait)}>::{name}" if trait else f"{owner}::{name}"
        raise ValueError(f"unsupported kind of type: {kind}")

    def binder(self, of: Json) -> str:
        names = angled(parameter["name"] for parameter in of["generic_params"])
        return f"for{names} " if names else ""

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(map(self.bound, bounds))

    def bound(self, bound: Json) -> str:
        kind, it = variant(bound)
        if kind == "outlives":
            return self.lifetime(it)
        if kind == "use":
            return f"use<{commas(self.lifetime(variant(captured)[1]) for captured in it)}>"
        return self.binder(it) + ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])

    def predicates(self, predicates: list[Json]) -> list[str]:
        written = []
        bounded: dict[tuple[str, int], Json] = {}
        syntax = replace(self, bounded=bounded)
        for kind, it in map(variant, predicates):
            if kind == "lifetime_predicate":
                written.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
                continue
            owner = syntax.type(it["type"])
            written.append(f"{self.binder(it)}{owner}: {syntax.bounds(it['bounds'])}")
            for trait in (
                one["trait_bound"]["trait"] for one in it["bounds"] if "trait_bound" in one
            ):
                arguments = (trait["args"] or {}).get("angle_bracketed")
                if arguments and not arguments["constraints"]:
                    bounded[owner, trait["id"]] = trait
        return written

    def generics(self, *scopes: Json) -> tuple[list[str], list[str]]:
        """The parameters and the predicates of nested scopes, such as an impl and its method."""
        parameters, predicates = [], []
        for scope in scopes:
            for parameter in scope["params"]:
                name, (kind, it) = parameter["name"], variant(parameter["kind"])
                if kind == "const":
                    parameters.append(f"const {name}: {self.type(it['type'])}")
                elif not it.get("is_synthetic"):
                    bounds = (
                        " + ".join(it["outlives"])
                        if kind == "lifetime"
                        else self.bounds(it["bounds"])
                    )
                    parameters.append(f"{name}: {bounds}" if bounds else name)
            predicates += self.predicates(scope["where_predicates"])
        return sorted(parameters, key=lambda parameter: not parameter.startswith("'")), predicates


def parameter_names(generics: Json, lifetimes: bool = True) -> list[str]:
    """The parameters that a user can give explicitly."""
    kinds = ((parameter["name"], *variant(parameter["kind"])) for parameter in generics["params"])
    return [
        name
        for name, kind, it in kinds
        if not it.get("is_synthetic") and (lifetimes or kind != "lifetime")
    ]
