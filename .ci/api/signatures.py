"""Writes the types in rustdoc's JSON as text. The text has no module and no parameter's name, because callers see neither."""

import re
from collections.abc import Iterable
from typing import Any

Json = Any

# A type of these crates needs no prefix. The last three form one library, and a type may move between them.
UNPREFIXED = {"core", "alloc", "std", "meridian", "meridian_serve", "meridian_control"}


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


class Signatures:
    def __init__(self, paths: Json) -> None:
        self.paths = paths

    def function(self, function: Json) -> str:
        marks = "".join(f"{mark} " for mark in ("async", "unsafe") if function["header"][f"is_{mark}"])
        signature = function["sig"]
        generics = self.generics(function["generics"]) if "generics" in function else ""
        return f"{marks}fn{generics}{self.call([it for _, it in signature['inputs']], signature['output'])}"

    def call(self, inputs: Json, output: Json) -> str:
        return self.type({"tuple": inputs}) + (f" -> {self.type(output)}" if output else "")

    def generics(self, generics: Json) -> str:
        parts = []
        for parameter in generics["params"]:
            of_type = parameter["kind"].get("type", {})
            if not of_type.get("is_synthetic"):
                bounds = f": {self.bounds(of_type['bounds'])}" if of_type.get("bounds") else ""
                default = f" = {self.type(of_type['default'])}" if of_type.get("default") else ""
                parts.append(parameter["name"] + bounds + default)
        for predicate in generics["where_predicates"]:
            if bound := predicate.get("bound_predicate"):
                parts.append(f"{self.type(bound['type'])}: {self.bounds(bound['bounds'])}")
        return angled(parts)

    def bounds(self, bounds: Json) -> str:
        return " + ".join(sorted(map(self.type, bounds)))

    def path(self, path: Json) -> str:
        known = self.paths.get(str(path["id"]))
        if known is None:
            return str(path["path"].split("::")[-1]) + self.arguments(path["args"])
        crate, *modules, name = known["path"]
        prefix = [] if crate in UNPREFIXED else [crate.removeprefix("meridian_")]
        # Both versions of the admin API have messages of the same name.
        versions = [module for module in modules if re.fullmatch(r"v\d+", module)]
        return "::".join([*prefix, *versions, name]) + self.arguments(path["args"])

    def arguments(self, arguments: Json) -> str:
        if arguments is None:
            return ""
        if call := arguments.get("parenthesized"):
            return self.call(call["inputs"], call["output"])
        listed = arguments["angle_bracketed"]
        return angled(map(self.type, listed["args"] + listed["constraints"]))

    def type(self, node: Json) -> str:
        """Also writes what stands beside types: a bound, a lifetime, or the constraint of an associated type."""
        match node:
            case {"primitive": name} | {"generic": name} | {"lifetime": name} | {"outlives": name} | {"param": name}:
                return str(name)
            case {"const": constant}:
                return str(constant["expr"])
            case {"type": inner}:
                return self.type(inner)
            case {"resolved_path": path}:
                return self.path(path)
            case {"borrowed_ref": to}:
                lifetime = f"{to['lifetime']} " if to["lifetime"] else ""
                return f"&{lifetime}{'mut ' if to['is_mutable'] else ''}{self.type(to['type'])}"
            case {"tuple": members}:
                return f"({', '.join(map(self.type, members))})"
            case {"slice": member}:
                return f"[{self.type(member)}]"
            case {"array": array}:
                return f"[{self.type(array['type'])}; {array['len']}]"
            case {"function_pointer": function}:
                return self.function(function)
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"dyn_trait": {"traits": traits}}:
                return "dyn " + " + ".join(sorted(self.path(it["trait"]) for it in traits))
            case {"qualified_path": path}:
                return f"{self.type(path['self_type'])}::{path['name']}"
            case {"trait_bound": bound}:
                return ("?" if bound["modifier"] == "maybe" else "") + self.path(bound["trait"])
            case {"use": captured}:
                return f"use<{', '.join(map(self.type, captured))}>"
            case {"name": name, "binding": {"equality": term}}:
                return f"{name} = {self.type(term)}"
            case {"name": name, "binding": {"constraint": bounds}}:
                return f"{name}: {self.bounds(bounds)}"
        raise ValueError(f"rustdoc has a new kind of type, {node}: add it to {__file__}")
