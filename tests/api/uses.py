"""For each public item, code that compiles only while the item is compatible with what it is now."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import replace

from crates import Crate, Json, Names, Unnameable, variant
from syntax import Syntax, angled, commas, identifier, parameter_names

NO_GENERICS: Json = {"params": [], "where_predicates": []}
# Listed by rustdoc, but unstable or of no use in a bound.
IGNORED_TRAITS = ("Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin")


def where(predicates: list[str]) -> str:
    return f" where {commas(predicates)}" if predicates else ""


def function(
    generics: tuple[list[str], list[str]],
    inputs: list[str],
    output: str,
    body: str,
    const: bool = False,
) -> str:
    """An anonymous function whose parameters are `a0`, `a1` and so on."""
    parameters = commas(f"a{nth}: {type}" for nth, type in enumerate(inputs))
    head = f"{'const ' * const}fn f{angled(generics[0])}({parameters}){f' -> {output}' if output else ''}"
    return f"const _: () = {{ {head}{where(generics[1])} {{ {body} }} }};"


class Uses:
    def __init__(self, crate: Crate, names: Names, unnameable: Counter[str]) -> None:
        self.crate = crate
        self.syntax = Syntax(crate, names)
        # The types and traits that could not be written, and how many uses that weakened.
        self.unnameable = unnameable

    def lines(self) -> Iterator[str]:
        seen = set()
        for path, owner, item in sorted(
            self.crate.exports(self.crate.root, self.crate.name), key=lambda export: export[0]
        ):
            path = "::".join(map(identifier, path.split("::")))
            if (
                item is None
                or (owner.name, item["id"]) in seen
                or variant(item["inner"])[0] in ("module", "macro", "variant")
            ):
                yield f"use {path} as _;"
            else:
                seen.add((owner.name, item["id"]))
                yield from Uses(owner, self.syntax.names, self.unnameable).item(path, item)

    def item(self, path: str, item: Json) -> Iterator[str]:
        kind, it = variant(item["inner"])
        if kind == "function":
            yield self.call(self.syntax, path, it, NO_GENERICS)
            return
        if kind in ("constant", "static"):
            yield self.value(self.syntax, path, it["type"], NO_GENERICS, is_static=kind == "static")
            return
        own = path + angled(parameter_names(it["generics"]))
        syntax = replace(self.syntax, self_type=own)
        try:
            generics = syntax.generics(it["generics"])
            match kind:
                case "type_alias":
                    yield function(
                        generics, [f"*mut {own}"], f"*mut ({syntax.type(it['type'])})", "a0"
                    )
                case "struct":
                    yield from self.fields(syntax, generics, path, item, it["kind"])
                case "enum":
                    yield from self.variants(syntax, generics, path, item)
                case "trait":
                    yield from self.trait(own, it)
                case _:
                    raise ValueError(f"{path}: unsupported kind of item: {kind}")
        except Unnameable as error:
            self.unnameable[str(error)] += 1
            yield f"use {path} as _;"
        yield from self.impls(it.get("impls", []) + it.get("implementations", []))

    def value(
        self, syntax: Syntax, path: str, type: Json, scope: Json, is_static: bool = False
    ) -> str:
        written = replace(syntax, infer=True).type(type)
        body = (
            f"let _: &{written} = &{path};"
            if is_static
            else f"let _: {written} = const {{ {path} }};"
        )
        return function(syntax.generics(scope), [], "", body)

    def call(self, syntax: Syntax, path: str, it: Json, scope: Json) -> str:
        """A function of the same signature that calls it."""
        inputs, output = it["sig"]["inputs"], it["sig"]["output"]
        explicit = angled(parameter_names(it["generics"], lifetimes=False))
        path += f"::{explicit}" if explicit else ""
        parameters, predicates = syntax.generics(scope, it["generics"])
        receiver = inputs[0][1].get("borrowed_ref") if inputs and inputs[0][0] == "self" else None
        # The receiver becomes an ordinary parameter, so the lifetime that it lends needs a name.
        lending = replace(syntax, elided=receiver["lifetime"] or "'this") if receiver else syntax
        try:
            result = lending.type(output) if output else ""
            is_lent = "'this" in result
            types = [
                (lending if is_lent and name == "self" else syntax).type(type)
                for name, type in inputs
            ]
        except Unnameable as error:
            self.unnameable[str(error)] += 1
            partial = replace(syntax, infer=True)
            call = (
                f"{path}({commas(f'crate::value::<{partial.type(type)}>()' for _, type in inputs)})"
            )
            result = partial.type(output) if output else "()"
            body = f"let _: {result} = {call}{'.await' * it['header']['is_async']};"
            return function((parameters, predicates), [], "", f"async {{ {body} }};")
        if it["header"]["is_async"]:
            result = f"impl Future<Output = {result or '()'}>"
        call = f"{path}({commas(f'a{nth}' for nth in range(len(inputs)))})"
        return function(
            (["'this"] * is_lent + parameters, predicates),
            types,
            result,
            call,
            it["header"]["is_const"],
        )

    def fields(
        self,
        syntax: Syntax,
        generics: tuple[list[str], list[str]],
        path: str,
        item: Json,
        shape: Json,
    ) -> Iterator[str]:
        """Of a struct or variant: reads the public ones, or constructs it if all are public."""
        kind, it = variant(shape)
        ids = it if kind == "tuple" else it["fields"] if it else []
        fields = [self.crate.item(id) for id in ids if id is not None]
        names = [identifier(field["name"]) for field in fields]
        types = [
            replace(syntax, infer=True).type(field["inner"]["struct_field"]) for field in fields
        ]
        has_private = None in ids if kind == "tuple" else bool(it and it["has_stripped_fields"])
        if has_private or "non_exhaustive" in item["attrs"]:
            pattern = commas([*(f"{name}: f{nth}" for nth, name in enumerate(names)), ".."])
            reads = "".join(f" let _: *const {type} = f{nth};" for nth, type in enumerate(types))
            yield function(
                generics,
                [f"&{syntax.self_type}"],
                "",
                f"if let {path} {{ {pattern} }} = a0 {{{reads} }}",
            )
            return
        values = [f"crate::value::<{type}>()" for type in types]
        if kind == "tuple":
            path += f"({commas(values)})"
        elif it:
            path += f" {{ {commas(f'{name}: {value}' for name, value in zip(names, values))} }}"
        yield function(generics, [], syntax.self_type, path)

    def variants(
        self, syntax: Syntax, generics: tuple[list[str], list[str]], path: str, item: Json
    ) -> Iterator[str]:
        variants = [self.crate.item(id) for id in item["inner"]["enum"]["variants"]]
        arms = [f"{path}::{one['name']} {{ .. }}" for one in variants] + ["_"] * (
            "non_exhaustive" in item["attrs"]
        )
        yield function(
            generics,
            [syntax.self_type],
            "",
            f"match a0 {{ {commas(f'{arm} => ()' for arm in arms)} }}",
        )
        is_castable = all(one["inner"]["variant"]["kind"] == "plain" for one in variants)
        number = -1
        for one in variants:
            name, it = f"{path}::{one['name']}", one["inner"]["variant"]
            number = int(it["discriminant"]["value"]) if it["discriminant"] else number + 1
            if is_castable and (it["discriminant"] or "non_exhaustive" not in item["attrs"]):
                yield f"const _: () = assert!({name} as i128 == {number});"
            else:
                yield from self.fields(syntax, generics, name, one, it["kind"])

    def trait(self, own: str, it: Json) -> Iterator[str]:
        """Calls each method, and implements the trait with and without its provided methods."""
        items = [
            (item["name"], *variant(item["inner"])) for item in map(self.crate.item, it["items"])
        ]
        implementor = {"name": f"Any: {own}", "kind": {"type": {"bounds": []}}}
        scope = {**it["generics"], "params": [*it["generics"]["params"], implementor]}
        caller = replace(self.syntax, self_type="Any")
        for name, kind, member in items:
            if kind == "function":
                yield self.call(caller, f"<Any as {own}>::{identifier(name)}", member, scope)
        parameters, predicates = self.syntax.generics(scope)
        if it["bounds"]:
            yield function(
                (parameters, predicates), ["Any"], f"impl {caller.bounds(it['bounds'])}", "a0"
            )
            predicates = [*predicates, f"Self: {self.syntax.bounds(it['bounds'])}"]
        if it["is_dyn_compatible"] and all(kind == "function" for _, kind, _ in items):
            yield function(self.syntax.generics(it["generics"]), [f"&dyn {own}"], "", "")
        impls = [one["inner"]["impl"] for one in map(self.crate.item, it["implementations"]) if one]
        if not items and any("generic" in one["for"] for one in impls):
            # An alias of its bounds: every type that has them must implement it.
            yield function(([f"Any: {caller.bounds(it['bounds'])}"], []), ["Any"], f"impl {own}", "a0")
            return
        required = [
            (name, kind, member) for name, kind, member in items if not is_provided(kind, member)
        ]
        for members in [required] if required == items else [required, items]:
            body = " ".join(self.member(own, *member) for member in members)
            head = f"impl{angled(parameters)} {own} for Mine<Any>{where(predicates)}"
            yield f"const _: () = {{ struct Mine<T>(*const T); {head} {{ {body} }} }};"

    def member(self, trait: str, name: str, kind: str, it: Json) -> str:
        syntax = self.syntax
        if kind == "assoc_type":
            return f"type {name} = <Any as {trait}>::{name};"
        if kind == "assoc_const":
            return f"const {name}: {syntax.type(it['type'])} = <Any as {trait}>::{name};"
        parameters, predicates = syntax.generics(it["generics"])
        inputs = commas(
            f"{'self' if name == 'self' else '_'}: {syntax.type(type)}"
            for name, type in it["sig"]["inputs"]
        )
        output = syntax.type(it["sig"]["output"]) if it["sig"]["output"] else "()"
        body = "async { loop {} }" if output.startswith("impl Future") else "loop {}"
        head = f"{'async ' * it['header']['is_async']}fn {identifier(name)}{angled(parameters)}"
        return f"{head}({inputs}) -> {output}{where(predicates)} {{ {body} }}"

    def impls(self, ids: list[int]) -> Iterator[str]:
        """Inherent methods and constants, and the traits that are implemented, auto traits included."""
        traits: dict[tuple[str, str, str], list[str]] = defaultdict(list)
        lines = []
        for it in (item["inner"]["impl"] for item in map(self.crate.item, ids) if item):
            if (
                it["blanket_impl"]
                or it["is_negative"]
                or (it["trait"] and it["trait"]["path"] in IGNORED_TRAITS)
            ):
                continue
            members = [
                (item["name"], *variant(item["inner"]))
                for item in map(self.crate.item, it["items"])
                if item
            ]
            try:
                own = replace(self.syntax, elided="'static").type(it["for"])
                syntax = replace(self.syntax, self_type=own)
                parameters, predicates = syntax.generics(it["generics"])
                if it["trait"]:
                    syntax = replace(syntax, elided="'static")
                    types = [
                        f"{name} = {syntax.type(member['type'])}"
                        for name, kind, member in members
                        if kind == "assoc_type"
                    ]
                    bound = syntax.path(it["trait"], types)
                    traits[own, commas(parameters), commas(predicates)].append(bound)
                    continue
                for name, kind, member in members:
                    path = f"<{own}>::{identifier(name)}"
                    if kind == "function":
                        lines.append(self.call(syntax, path, member, it["generics"]))
                    else:
                        lines.append(self.value(syntax, path, member["type"], it["generics"]))
            except Unnameable as error:
                self.unnameable[str(error)] += 1
        for (own, parameter_list, predicate_list), bounds in traits.items():
            generics = (
                [parameter_list] * bool(parameter_list),
                [predicate_list] * bool(predicate_list),
            )
            lines.append(
                function(
                    generics,
                    [f"*const {own}"],
                    f"*const (impl ?Sized + {' + '.join(sorted(bounds))})",
                    "a0",
                )
            )
        yield from sorted(lines)


def is_provided(kind: str, member: Json) -> bool:
    return bool(
        member[{"function": "has_body", "assoc_type": "type", "assoc_const": "value"}[kind]]
    )
