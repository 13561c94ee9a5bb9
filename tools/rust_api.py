"""Turns rustdoc's JSON into a listing of a public API: one line for each fact that a program can depend on.

An item is described once, under one of its paths, and each further path gets a line `PATH = NAME`. Lines leave out what
callers cannot see, such as the names of parameters. The listing does not say whether a future is `Send`.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]
# An item's kind and the path of its definition, which identify it across crates.
Key = tuple[str, ...]

AUTO_TRAITS = {"Send", "Sync", "Unpin", "UnwindSafe", "RefUnwindSafe"}
# Derived implicitly, and depending on the compiler's version.
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}


def tagged(value: Json | str) -> tuple[str, Any]:
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def enclosed(brackets: str, parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return text and brackets[0] + text + brackets[1]


def is_exhaustive(item: Json) -> bool:
    return "non_exhaustive" not in str(item["attrs"])


class Crate:
    def __init__(self, file: Path) -> None:
        self.json = json.loads(file.read_text())

    def item(self, number: int) -> Json:
        return self.json["index"][str(number)]

    def key(self, number: int) -> Key:
        found = self.json["paths"].get(str(number))
        return (found["kind"], *found["path"]) if found else ("private", "", "?")

    def member_names(self, path: str, item: Json) -> Iterator[str]:
        """The paths of an item's public fields, variants, methods and associated items."""
        kind, inner = tagged(item["inner"])
        if kind not in ("struct", "enum", "variant", "trait"):
            return
        _, shape = tagged(inner.get("kind", "unit"))
        fields = shape["fields"] if isinstance(shape, dict) else shape or []
        numbers = [*fields, *inner.get("variants", []), *inner.get("items", [])]
        for number in inner.get("impls", []):
            implementation = self.item(number)["inner"]["impl"]
            if not implementation["trait"]:
                numbers += implementation["items"]
        for member in (self.item(number) for number in numbers if number is not None):
            yield (member_path := f"{path}::{member['name']}")
            yield from self.member_names(member_path, member)


class Api:
    """The items of some crates, with all their public paths."""

    def __init__(self, files: Iterable[Path]) -> None:
        crates = [Crate(file) for file in files]
        self.items = {
            crate.key(item["id"]): (crate, item)
            for crate in crates
            for number, item in crate.json["index"].items()
            if number in crate.json["paths"] and item["crate_id"] == 0
        }
        self.paths: dict[Key, list[str]] = defaultdict(list)
        for crate in crates:
            root = crate.key(crate.json["root"])
            self.visit(root, root[-1])

    def visit(self, key: Key, path: str) -> None:
        key = self.without_alias(key)
        if key[0] != "module":
            self.paths[key].append(path)
            return
        crate, module = self.items[key]
        # A hidden module is internal, whereas a hidden re-export is a released name.
        if "doc(hidden)" in str(module["attrs"]):
            return
        for item in map(crate.item, module["inner"]["module"]["items"]):
            if use := item["inner"].get("use"):
                self.visit(crate.key(use["id"]), path if use["is_glob"] else f"{path}::{use['name']}")
            elif item["visibility"] == "public":
                self.visit(crate.key(item["id"]), f"{path}::{item['name']}")

    def without_alias(self, key: Key) -> Key:
        """A deprecated alias counts as its target, unless that has variants or a constructor, which an alias lacks."""
        if key[0] != "type_alias" or key not in self.items:
            return key
        crate, item = self.items[key]
        target = crate.key(item["inner"]["type_alias"]["type"].get("resolved_path", {}).get("id"))
        if not item["deprecation"] or target not in self.items or target[0] == "enum":
            return key
        if target[0] == "struct":
            kind, fields = tagged(self.items[target][1]["inner"]["struct"]["kind"])
            if kind == "unit" or (kind == "tuple" and None not in fields):
                return key
        return target

    def names(self) -> Iterator[str]:
        """Every public path of an item or of one of its members."""
        for key, paths in self.paths.items():
            yield from paths
            if key in self.items:
                crate, item = self.items[key]
                yield from (name for path in paths for name in crate.member_names(path, item))

    def listing(self, released: Iterable[str] = ()) -> set[str]:
        """Describes each item under the name that it has in the listing `released`, if that name still leads to it."""
        preferred = {line.split()[0] for line in released if line.split()[1] != "="}
        names = {
            key: min(paths, key=lambda path: (path not in preferred, path != "::".join(key[1:]), path))
            for key, paths in self.paths.items()
        }
        lines = {f"{path} = {name}" for key, name in names.items() for path in self.paths[key] if path != name}
        for key, name in names.items():
            if key in self.items:
                crate, item = self.items[key]
                lines.update(Printer(crate, names).describe(name, item))
            else:
                lines.add(f"{name} use {foreign(key)}")
        return lines


def lost_lines(released: set[str], today: set[str]) -> set[str]:
    """The released lines that no longer hold. A trait may require less than it did."""
    required = {words[0]: set(words) for words in map(str.split, today) if words[1] == "requires"}

    def requires_less(words: list[str]) -> bool:
        return words[1] == "requires" and words[0] in required and required[words[0]] <= set(words)

    return {line for line in released - today if not requires_less(line.split())}


def foreign(key: Key) -> str:
    """The name of another library's item, without the private modules in which it may move."""
    return f"{key[2] if key[1] in ('core', 'alloc', 'std') else key[1]}::{key[-1]}"


class Printer:
    def __init__(self, crate: Crate, names: dict[Key, str]) -> None:
        self.crate, self.names = crate, names
        # What `Self` stands for.
        self.owner = ""

    def describe(self, name: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        match kind:
            case "function":
                yield f"{name} {self.function(inner)}"
                if inner["header"]["is_const"]:
                    yield f"{name} is const"
            case "constant" | "assoc_const" | "static":
                yield f"{name} {kind} {self.type(inner['type'])}"
            case "type_alias" | "assoc_type":
                value = self.type(inner["type"]) if inner["type"] else self.bounds(inner["bounds"])
                yield f"{name} type{self.generics(inner['generics'])} {value}"
            case "struct_field":
                yield f"{name} field {self.type(inner)}"
            case "variant":
                yield f"{name} variant"
                yield from self.fields(name, item, inner["kind"])
            case "struct" | "enum":
                yield from self.data_type(name, item)
            case "trait":
                yield from self.trait(name, inner)
            case _:
                yield f"{name} {kind}"

    def members(self, name: str, items: Iterable[Json]) -> Iterator[str]:
        for item in items:
            yield from self.describe(f"{name}::{item['name']}", item)

    def data_type(self, name: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        # A new parameter with a default breaks nobody, so such a type is also described without it.
        parameters = inner["generics"]["params"]
        defaults = {
            one["name"]: default for one in parameters if (default := one["kind"].get("type", {}).get("default"))
        }
        if kind == "struct":
            lines = list(self.fields(name, item, inner["kind"]))
        else:
            variants = [self.crate.item(number) for number in inner["variants"]]
            lines = list(self.members(name, variants))
            if is_exhaustive(item):
                lines.append(f"{name} has only {', '.join(sorted(variant['name'] for variant in variants))}")
        lines.append(f"{name} {kind}{self.generics(inner['generics'])}")
        for number in inner["impls"]:
            lines.extend(self.implementation(name, self.crate.item(number)["inner"]["impl"]))
        yield from lines
        for parameter, default in defaults.items():
            for line in lines:
                plain = re.sub(rf"(impl|struct|enum)<{parameter}\b[^>]*>", r"\1", line)
                plain = plain.replace(f" _<{parameter}>", " _")
                yield re.sub(rf"\b{parameter}\b", self.type(default), plain)
                # A field's type may have the same default.
                yield plain.replace(f"<{parameter}>", "") if " field fairpost" in line else line

    def fields(self, name: str, item: Json, shape: Json | str) -> Iterator[str]:
        kind, inner = tagged(shape)
        numbers = inner["fields"] + [None] * inner["has_stripped_fields"] if isinstance(inner, dict) else inner or []
        fields = [self.crate.item(number) for number in numbers if number is not None]
        yield from self.members(name, fields)
        if None not in numbers and is_exhaustive(item):
            yield f"{name} has only {kind} {{{', '.join(sorted(field['name'] for field in fields))}}}"

    def trait(self, name: str, inner: Json) -> Iterator[str]:
        def is_required(item: Json) -> bool:
            kind, member = tagged(item["inner"])
            return not member[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]

        items = [self.crate.item(number) for number in inner["items"]]
        yield " ".join([name, "requires", *sorted(item["name"] for item in items if is_required(item))])
        yield f"{name} trait{self.generics(inner['generics'])}: {self.bounds(inner['bounds'])}".strip()
        if inner["is_dyn_compatible"]:
            yield f"{name} is dyn compatible"
        yield from self.members(name, items)
        for number in inner["implementations"]:
            yield from self.implementation(name, self.crate.item(number)["inner"]["impl"])

    def implementation(self, name: str, inner: Json) -> Iterator[str]:
        trait = inner["trait"] and self.crate.key(inner["trait"]["id"])[-1]
        if inner["blanket_impl"] or inner["is_negative"] or trait in UNSTABLE_TRAITS:
            return
        if inner["is_synthetic"] or trait in AUTO_TRAITS:
            if trait in AUTO_TRAITS:
                yield f"{name} is {trait}"
            return
        self.owner = ""
        owner = self.type(inner["for"])
        self.owner = owner if owner.partition("<")[0] == name else ""
        head = f"impl{self.generics(inner['generics'])}"
        items = [self.crate.item(number) for number in inner["items"]]
        if trait:
            types = {item["name"]: item["inner"].get("assoc_type") for item in items}
            values = enclosed("{}", sorted(f"{key} = {self.type(one['type'])}" for key, one in types.items() if one))
            line = f"{name} {head} {self.path(inner['trait'])}{values} for {owner.replace(name, '_')}"
            # A derived implementation names the lifetime that a written one elides.
            yield re.sub(r"<'(?!static)\w+>", "", line)
        else:
            yield from (f"{line} in {head} {owner.replace(name, '_')}" for line in self.members(name, items))

    def function(self, inner: Json) -> str:
        qualifiers = "".join(f"{word} " for word in ("async", "unsafe") if inner["header"][f"is_{word}"])
        inputs = ", ".join("self: " * (name == "self") + self.type(one) for name, one in inner["sig"]["inputs"])
        return f"{qualifiers}fn{self.generics(inner.get('generics'))}({inputs}){self.output(inner['sig'])}"

    def output(self, signature: Json) -> str:
        return f" -> {self.type(signature['output'])}" if signature["output"] else ""

    def generics(self, generics: Json | None) -> str:
        if not generics:
            return ""
        parts = []
        for parameter in generics["params"]:
            _, inner = tagged(parameter["kind"])
            if not inner.get("is_synthetic"):
                bounds = self.bounds(inner.get("bounds", []))
                default = f" = {self.type(inner['default'])}" if isinstance(inner.get("default"), dict) else ""
                parts.append(parameter["name"] + (bounds and f": {bounds}") + default)
        for predicate in generics["where_predicates"]:
            if inner := predicate.get("bound_predicate"):
                parts.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        return enclosed("<>", parts)

    def bounds(self, bounds: list[Json]) -> str:
        def one(kind: str, inner: Any) -> str:
            if kind == "trait_bound":
                return "?" * (inner["modifier"] == "maybe") + self.path(inner["trait"])
            return inner if kind == "outlives" else f"use<{', '.join(tagged(name)[1] for name in inner)}>"

        return " + ".join(sorted(one(*tagged(bound)) for bound in bounds))

    def path(self, path: Json) -> str:
        key = self.crate.key(path["id"])
        name = self.names.get(key) or foreign(key)
        kind, inner = tagged(path["args"] or "none")
        if kind == "parenthesized":
            return f"{name}({', '.join(map(self.type, inner['inputs']))}){self.output(inner)}"
        if kind != "angle_bracketed":
            return name
        constraints = [f"{one['name']} = {self.type(one['binding'])}" for one in inner["constraints"]]
        return name + enclosed("<>", [*map(self.type, inner["args"]), *constraints])

    def type(self, node: Json | str) -> str:
        kind, inner = tagged(node)
        match kind:
            case "generic" | "primitive" | "lifetime":
                return inner
            case "type" | "equality":
                return self.type(inner)
            case "const":
                return inner["expr"]
            case "resolved_path":
                return "Self" if (path := self.path(inner)) == self.owner else path
            case "borrowed_ref":
                lifetime = f"{inner['lifetime']} " if inner["lifetime"] else ""
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "tuple":
                return f"({', '.join(map(self.type, inner))})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "impl_trait" | "constraint":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return f"dyn {' + '.join(sorted(self.path(one['trait']) for one in inner['traits']))}"
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
            case "function_pointer":
                return self.function(inner)
        raise ValueError(f"rustdoc's JSON has an unknown kind of type: {node}")
