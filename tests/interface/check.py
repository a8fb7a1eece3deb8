#!/usr/bin/env python3
"""Fails if a change can break a program that compiles with a release, or if an inner crate shows something new.

Each public path has facts, which are read from rustdoc's JSON: its kind, its signature, the traits that it implements,
and all its members if programs may rely on there being no others. Every fact in `released.txt` must still hold.
With `--release`, the facts that the rustdoc of the library and of `leaderboard_app` shows are then added to that file.
"""

import json
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any
Facts = dict[str, list[str]]
Item = tuple[str, str]  # a crate, and an id in its JSON
Definition = tuple[tuple[str, ...], str]  # the path and kind of an item, the same in the JSON of each crate

HERE = Path(__file__).resolve().parent
RELEASED = HERE / "released.txt"
FLAGS = ["-Zunstable-options", "--output-format=json", "--document-hidden-items"]
AUTO_TRAITS = {"Send", "Sync", "Unpin", "UnwindSafe", "RefUnwindSafe"}
# Derives implement these unstable traits, which differ between toolchains.
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}
# The crates whose names begin like this are the inside of the service.
INNER = "leaderboard_app_"


def listed(opening: str, parts: list[str], closing: str = "") -> str:
    """Joins the parts with commas. Without parts, the brackets are left out too."""
    return opening + ", ".join(parts) + closing if parts else ""


class Syntax:
    """Spells the types of one crate as Rust does, without modules, so that items can move.

    The `twins` are hidden types with the name of a shown one. They are marked, or one could replace the other unnoticed.
    """

    def __init__(self, crate: Json, workspace: set[str], twins: set[Definition]) -> None:
        self.paths = crate["paths"]
        self.unqualified = workspace | {"core", "alloc", "std"}
        self.twins = twins

    def path(self, path: Json) -> str:
        known = self.paths.get(str(path["id"]))
        segments: list[str] = known["path"] if known else path["path"].split("::")[-1:]
        crate = f"{segments[0]}::" if known and segments[0] not in self.unqualified else ""
        twin = "hidden " if known and definition(known) in self.twins else ""
        return twin + crate + segments[-1] + self.arguments(path["args"])

    def arguments(self, arguments: Json) -> str:
        match arguments:
            case None:
                return ""
            case {"parenthesized": {"inputs": inputs, "output": output}}:
                return self.call(inputs, output)
            case {"angle_bracketed": {"args": given, "constraints": constraints}}:
                return listed("<", [self.term(it) for it in given + constraints], ">")
        raise ValueError(f"unknown arguments in rustdoc's JSON: {arguments}")

    def term(self, term: Json) -> str:
        match term:
            case {"lifetime": str(text)} | {"outlives": str(text)} | {"const": {"expr": str(text)}}:
                return text
            case {"type": inner}:
                return self.type(inner)
            case {"name": name, "binding": {"equality": value}}:
                return f"{name} = {self.term(value)}"
            case {"name": name, "binding": {"constraint": bounds}}:
                return f"{name}: {self.bounds(bounds)}"
            case {"trait_bound": {"trait": trait, "modifier": modifier}}:
                return ("?" if modifier == "maybe" else "") + self.path(trait)
            case {"use": captured}:
                return f"use<{', '.join(next(iter(it.values())) for it in captured)}>"
        raise ValueError(f"unknown term in rustdoc's JSON: {term}")

    def bounds(self, bounds: Json) -> str:
        return " + ".join(sorted(map(self.term, bounds)))

    def call(self, inputs: Json, output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def signature(self, function: Json) -> str:
        return self.call([it for _name, it in function["sig"]["inputs"]], function["sig"]["output"])

    def type(self, it: Json) -> str:
        match it:
            case {"primitive": str(name)} | {"generic": str(name)}:
                return name
            case {"resolved_path": path}:
                return self.path(path)
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": is_mutable, "type": inner}}:
                return "&" + (f"{lifetime} " if lifetime else "") + ("mut " if is_mutable else "") + self.type(inner)
            case {"tuple": members}:
                return self.call(members, None)
            case {"slice": inner}:
                return f"[{self.type(inner)}]"
            case {"array": {"type": inner, "len": length}}:
                return f"[{self.type(inner)}; {length}]"
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"dyn_trait": {"traits": traits, "lifetime": lifetime}}:
                names = sorted(self.path(bound["trait"]) for bound in traits)
                return "dyn " + " + ".join(names + [lifetime] * bool(lifetime))
            case {"function_pointer": function}:
                return f"fn{self.signature(function)}"
            case {"qualified_path": {"self_type": inner, "name": name}}:
                return f"{self.type(inner)}::{name}"
        raise ValueError(f"unknown type in rustdoc's JSON: {it}")

    def generics(self, generics: Json) -> str:
        """The parameters and their bounds, wherever the source has these."""
        names, bounds = [], []
        for parameter in generics["params"]:
            name = parameter["name"]
            match parameter["kind"]:
                case {"type": {"is_synthetic": True}}:
                    continue
                case {"type": {"bounds": its_bounds, "default": default}}:
                    bounds += [f"{name}: {self.term(it)}" for it in its_bounds]
                    name += f" = {self.type(default)}" if default else ""
                case {"lifetime": {"outlives": outlived}}:
                    bounds += [f"{name}: {it}" for it in outlived]
                case {"const": {"type": inner}}:
                    name = f"const {name}: {self.type(inner)}"
            names.append(name)
        for predicate in generics["where_predicates"]:
            match predicate:
                case {"bound_predicate": {"type": inner, "bounds": its_bounds}}:
                    bounds += [f"{self.type(inner)}: {self.term(it)}" for it in its_bounds]
                case {"lifetime_predicate": {"lifetime": name, "outlives": outlived}}:
                    bounds += [f"{name}: {it}" for it in outlived]
        return listed("<", names + listed("where ", sorted(set(bounds))).splitlines(), ">")


class Interface:
    """All public paths of some crates, and their facts."""

    def __init__(self, files: list[Path]) -> None:
        self.crates = {file.stem: json.loads(file.read_text()) for file in sorted(files)}
        self.homes = {
            definition(it): (name, key)
            for name, crate in self.crates.items()
            for key, it in crate["paths"].items()
            if it["crate_id"] == 0
        }
        self.names: dict[Item, list[str]] = defaultdict(list)
        self.facts: Facts = defaultdict(list)
        # The paths that rustdoc shows, with the facts that it shows.
        self.shown: Facts = {}
        for name, crate in self.crates.items():
            self.visit(name, crate["root"], name, True)

        shown = {it for it, home in self.homes.items() if any(path in self.shown for path in self.names.get(home, []))}
        self.hidden = self.homes.keys() - shown
        shown_names = {(path[0], path[-1]) for path, kind in shown if kind in ("struct", "enum")}
        twins = {(path, kind) for path, kind in self.hidden if (path[0], path[-1]) in shown_names and kind != "variant"}
        self.syntax = {name: Syntax(crate, set(self.crates), twins) for name, crate in self.crates.items()}
        for crate, key in self.names:
            self.add_facts(crate, key)
        for name in self.crates:
            self.add_implementors(name)

    def visit(self, crate: str, key: Json, path: str, is_shown: bool, is_inlined: bool = False) -> None:
        """Finds the paths of an item and of its members."""
        index = self.crates[crate]["index"]
        if str(key) not in index:
            found = self.crates[crate]["paths"][str(key)]
            if home := self.homes.get(definition(found)):
                self.visit(*home, path, is_shown, is_inlined)
                return
            self.facts[path].append(f"{found['kind']} of {found['path'][0]}")
            if is_shown:
                self.shown[path] = self.facts[path]
            return
        item = index[str(key)]
        ((kind, inner),) = item["inner"].items()
        self.names[crate, str(key)].append(path)
        if is_shown := is_shown and (is_inlined or not has_doc(item, "hidden")):
            self.shown.setdefault(path, [])
        for child in self.members(crate, kind, inner):
            match child["inner"]:
                case {"use": {"id": target, "name": name, "is_glob": is_glob}}:
                    shows = is_shown and not has_doc(child, "hidden")
                    self.visit(crate, target, path if is_glob else f"{path}::{name}", shows, has_doc(child, "inline"))
                case {"struct_field": _}:
                    self.visit(crate, child["id"], f"{path}.{child['name']}", is_shown)
                case _:
                    self.visit(crate, child["id"], f"{path}::{child['name']}", is_shown)
        for block in self.blocks(crate, inner):
            if not block["inner"]["impl"]["trait"]:
                for child in self.items(crate, block["inner"]["impl"]["items"]):
                    self.visit(
                        crate, child["id"], f"{path}::{child['name']}", is_shown and not has_doc(block, "hidden")
                    )

    def add(self, item: Item, fact: str, is_shown: bool = True) -> None:
        for path in self.names.get(item, []):
            self.facts[path].append(fact)
            if is_shown and path in self.shown:
                self.shown[path].append(fact)

    def add_facts(self, crate: str, key: str) -> None:
        item = self.crates[crate]["index"][key]
        ((kind, inner),) = item["inner"].items()
        for fact in self.describe(crate, kind, inner, "non_exhaustive" in str(item["attrs"])):
            self.add((crate, key), fact)
        for block in self.blocks(crate, inner):
            body = block["inner"]["impl"]
            if body["trait"]:
                self.add_implementation((crate, key), item["name"], crate, block)
            elif generics := self.syntax[crate].generics(body["generics"]):
                for child in body["items"]:
                    self.add((crate, str(child)), f"in impl{generics}")

    def add_implementors(self, crate: str) -> None:
        """Adds this crate's implementations to the traits of the other crates, whose JSON lacks them."""
        for block in self.crates[crate]["index"].values():
            body = block["inner"].get("impl")
            trait = body and body["trait"] and self.crates[crate]["paths"].get(str(body["trait"]["id"]))
            if home := trait and trait["crate_id"] != 0 and self.homes.get(definition(trait)):
                self.add_implementation(home, trait["path"][-1], crate, block)

    def add_implementation(self, owner: Item, name: str, crate: str, block: Json) -> None:
        body, paths = block["inner"]["impl"], self.crates[crate]["paths"]
        if fact := self.implementation(crate, body, name):
            named = {definition(paths[key]) for key in ids([body["trait"], body["for"]]) if key in paths}
            self.add(owner, fact, not has_doc(block, "hidden") and named.isdisjoint(self.hidden))

    def items(self, crate: str, keys: Json) -> list[Json]:
        return [self.crates[crate]["index"][str(key)] for key in keys if key is not None]

    def members(self, crate: str, kind: str, inner: Json) -> list[Json]:
        if kind in ("struct", "variant"):
            return self.items(crate, fields(inner)[0])
        if kind in ("module", "trait", "enum"):
            return self.items(crate, inner["variants" if kind == "enum" else "items"])
        return []

    def blocks(self, crate: str, inner: Json) -> list[Json]:
        keys = inner.get("impls", inner.get("implementations", [])) if isinstance(inner, dict) else []
        return self.items(crate, keys)

    def implementation(self, crate: str, block: Json, owner: str) -> str | None:
        syntax = self.syntax[crate]
        trait, subject = syntax.path(block["trait"]), syntax.type(block["for"])
        if block["blanket_impl"] or block["is_negative"] or trait in UNSTABLE_TRAITS:
            return None
        if block["is_synthetic"] and trait not in AUTO_TRAITS:
            return None
        types = [it for it in self.items(crate, block["items"]) if "assoc_type" in it["inner"]]
        chosen = sorted(f"{it['name']} = {syntax.type(it['inner']['assoc_type']['type'])}" for it in types)
        fact = f"impl{syntax.generics(block['generics'])} {trait}"
        return fact + f" for {subject}" * (subject != owner) + listed(" { ", chosen, " }")

    def describe(self, crate: str, kind: str, inner: Json, may_grow: bool) -> Iterator[str]:
        syntax, members = self.syntax[crate], self.members(crate, kind, inner)
        names = [it["name"] for it in members]
        head = kind + (syntax.generics(inner["generics"]) if isinstance(inner, dict) and "generics" in inner else "")
        match kind:
            case "function":
                qualifiers = "".join(f"{it} " for it in ("async", "unsafe") if inner["header"][f"is_{it}"])
                yield f"{qualifiers}fn{syntax.generics(inner['generics'])}{syntax.signature(inner)}"
                if inner["header"]["is_const"]:
                    yield "const"
            case "struct_field":
                yield syntax.type(inner)
            case "constant" | "assoc_const" | "static" | "type_alias":
                yield f"{head} {syntax.type(inner['type'])}"
            case "assoc_type":
                yield f"{head}: {syntax.bounds(inner['bounds'])}"
            case "trait":
                yield f"{head}: {syntax.bounds(inner['bounds'])}".removesuffix(": ")
                yield f"requires only {{{', '.join(sorted(it['name'] for it in members if is_required(it)))}}}"
                if inner["is_dyn_compatible"]:
                    yield "dyn"
            case "enum":
                yield head
                # In order, which casts and derived comparisons show.
                if not may_grow:
                    yield f"only {{{', '.join(names)}}}"
            case "struct" | "variant":
                yield head + (f" = {inner['discriminant']['value']}" if inner.get("discriminant") else "")
                if not may_grow and not fields(inner)[1]:
                    is_unit = isinstance(inner["kind"], str)
                    yield "unit" if is_unit else f"only {{{', '.join(sorted(names))}}}"
            case _:
                yield head

    def listing(self) -> Facts:
        """The facts that a release promises, those of an item with several paths only at its shortest one."""
        short = {path: facts for path, facts in self.shown.items() if not path.startswith(INNER)}
        for paths in self.names.values():
            first, *others = sorted(short.keys() & paths, key=lambda path: (path.count("::"), path)) or [""]
            short.update((path, [f"is {first}"]) for path in others)
        return {
            path: facts for path, facts in short.items() if not facts[0].startswith("is ") or self.is_in_module(path)
        }

    def is_in_module(self, path: str) -> bool:
        return "module" in self.facts.get(parent(path), [])

    def leaks(self, released: Facts) -> Iterator[str]:
        """The paths and implementations that the rustdoc of an inner crate shows, and that are not released."""
        same = {path: paths for paths in self.names.values() for path in paths}
        for path, facts in self.shown.items():
            if not path.startswith(INNER):
                continue
            known = [fact for other in same.get(path, [path]) for fact in released.get(other, [])]
            if not known or (self.is_in_module(path) and path not in released):
                yield path
            else:
                # A type gets the automatic traits unasked.
                implemented = (fact for fact in facts if fact.startswith("impl") and fact not in known)
                yield from (
                    f"{path}: {it}" for it in implemented if AUTO_TRAITS.isdisjoint(it.split(" for ")[0].split()[-1:])
                )

    def breaks(self, released: Facts) -> Iterator[str]:
        same = {path: paths for paths in self.names.values() for path in paths}
        for path, facts in released.items():
            if path not in self.facts:
                yield f"{path} is gone"
                continue
            now = self.facts[path] + [f"is {other}" for other in same.get(path, [])]
            if lost := [fact for fact in facts if fact not in now]:
                gained = [fact for fact in self.facts[path] if fact not in facts]
                yield f"{path}\n    was: {' | '.join(lost)}\n    now: {' | '.join(gained) or 'not so'}"


def definition(summary: Json) -> Definition:
    return tuple(summary["path"]), summary["kind"]


def has_doc(item: Json, word: str) -> bool:
    return f"doc({word})" in str(item["attrs"])


def ids(tree: Json) -> Iterator[str]:
    """The items that some types name."""
    if isinstance(tree, dict):
        if "id" in tree:
            yield str(tree["id"])
        tree = list(tree.values())
    if isinstance(tree, list):
        for branch in tree:
            yield from ids(branch)


def parent(path: str) -> str:
    return path.replace(".", "::").rpartition("::")[0]


def fields(inner: Json) -> tuple[list[Json], bool]:
    """The public fields of a struct or variant, and whether it has others."""
    if isinstance(inner["kind"], str):
        return [], False
    (body,) = inner["kind"].values()
    return (body, None in body) if isinstance(body, list) else (body["fields"], body["has_stripped_fields"])


def is_required(item: Json) -> bool:
    match item["inner"]:
        case (
            {"function": {"has_body": default}}
            | {"assoc_const": {"value": default}}
            | {"assoc_type": {"type": default}}
        ):
            return not default
    return True


def document() -> list[Path]:
    """Runs rustdoc with warnings denied, and returns its JSON for each library that can be published."""
    environment = os.environ | {"RUSTDOC": str(HERE / "rustdoc"), "RUSTDOCFLAGS": " ".join([*FLAGS, "-Dwarnings"])}
    # With the examples, the dependencies have the same features as for clippy, and are not checked again.
    command = ["cargo", "doc", "--workspace", "--no-deps", "--lib", "--bins", "--examples", "--locked", "--quiet"]
    if subprocess.run(command, cwd=HERE, env=environment, check=False).returncode != 0:
        sys.exit("rustdoc has failed")
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=HERE))
    targets = (it for package in metadata["packages"] if package["publish"] != [] for it in package["targets"])
    return [Path(metadata["target_directory"], "doc", f"{it['name']}.json") for it in targets if "lib" in it["kind"]]


def read_released() -> Facts:
    lines = (line.split(": ", 1) for line in RELEASED.read_text().splitlines())
    return {path: facts.split(" | ") for path, facts in lines}


def write_released(released: Facts, added: Facts) -> None:
    facts = {path: dict.fromkeys(released.get(path, []) + added.get(path, [])) for path in released | added}
    RELEASED.write_text("".join(f"{path}: {' | '.join(facts[path])}\n" for path in sorted(facts)))


def main() -> None:
    interface, released = Interface(document()), read_released()
    breaks, leaks = list(interface.breaks(released)), list(interface.leaks(released))
    if breaks:
        print("Released, and now broken. Keep the old form, and add the new one beside it:", *breaks, "", sep="\n")
    if leaks:
        print("New in the rustdoc of an inner crate. Make it pub(crate) or #[doc(hidden)]:", *leaks, "", sep="\n")
    if breaks or leaks:
        sys.exit("CONTRIBUTING.md has the rules of the public interface.")
    print(f"all {len(released)} released paths hold, and the inner crates show nothing new")
    if sys.argv[1:] == ["--release"]:
        write_released(released, interface.listing())


if __name__ == "__main__":
    main()
