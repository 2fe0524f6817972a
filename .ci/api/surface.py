"""Lists each public path of a library with the facts that its users can rely on, from rustdoc's JSON.

It follows re-exports into other crates, which cargo-semver-checks does not.
"""

import json
from collections import defaultdict
from pathlib import Path

from signatures import Json, Signatures

Surface = dict[str, set[str]]

# The other automatic traits change with any private field. Stable Rust cannot name the unstable ones.
AUTOMATIC_TRAITS = {"Send", "Sync"}
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}


def read(directory: Path, libraries: list[str]) -> Surface:
    walk = Walk({file.stem: Crate(file) for file in directory.glob("*.json")})
    for name in libraries:
        crate = walk.crates[name]
        walk.item(crate, crate.root, name)
    return dict(walk.surface)


class Crate:
    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_bytes())
        self.index = document["index"]
        self.paths = document["paths"]
        self.root = self.index[str(document["root"])]
        self.ids = {(it["kind"], *it["path"]): id for id, it in self.paths.items() if it["crate_id"] == 0}
        self.text = Signatures(self.paths)

    def items(self, ids: Json) -> list[Json]:
        """Leaves out the private and the hidden ones."""
        return [self.index[str(id)] for id in ids if str(id) in self.index]


class Walk:
    def __init__(self, crates: dict[str, Crate]) -> None:
        self.crates = crates
        self.surface: Surface = defaultdict(set)

    def members(self, crate: Crate, ids: Json, parent: str) -> None:
        for item in crate.items(ids):
            if use := item["inner"].get("use"):
                self.reexport(crate, use, parent)
            else:
                self.item(crate, item, f"{parent}::{item['name']}")

    def reexport(self, crate: Crate, use: Json, parent: str) -> None:
        path = parent if use["is_glob"] else f"{parent}::{use['name']}"
        targets = crate.items([use["id"]])
        if not targets:
            foreign = crate.paths[str(use["id"])]
            name, *within = foreign["path"]
            if name not in self.crates or not within:
                self.surface[path].add(f"use {'::'.join([name, *within[-1:]])}")
                return
            crate = self.crates[name]
            targets = crate.items([crate.ids.get((foreign["kind"], *foreign["path"]))])
        for target in targets:
            self.item(crate, target, path)

    def item(self, crate: Crate, item: Json, path: str) -> None:
        [(kind, inner)] = item["inner"].items()
        facts = self.surface[path]
        text = crate.text
        match kind:
            case "module":
                facts.add("mod")
                self.members(crate, inner["items"], path)
            case "function":
                facts.add(text.function(inner))
                if inner["header"]["is_const"]:
                    facts.add("const")
            case "struct" | "enum":
                facts.add(kind + text.generics(inner["generics"]))
                self.shape(crate, item, path)
                for block in crate.items(inner["impls"]):
                    self.implementation(crate, block["inner"]["impl"], path)
            case "variant":
                facts.add("variant")
                self.shape(crate, item, path)
            case "struct_field":
                facts.add(f"field {text.type(inner)}")
            case "constant" | "assoc_const" | "static":
                facts.add(f"{kind} {text.type(inner['type'])}")
            case "type_alias":
                facts.add(f"type{text.generics(inner['generics'])} = {text.type(inner['type'])}")
            case "assoc_type":
                facts.add(f"type {text.bounds(inner['bounds'])}".strip())
            case "trait":
                members = crate.items(inner["items"])
                required = sorted(it["name"] for it in members if not it["inner"].get("function", {}).get("has_body"))
                facts.add(f"trait{text.generics(inner['generics'])} {text.bounds(inner['bounds'])}".strip())
                facts.add(f"requires {{{', '.join(required)}}}")
                self.members(crate, inner["items"], path)
            case _:
                raise ValueError(f"{path} is a new kind of item, {kind}: add it to {__file__}")

    def shape(self, crate: Crate, item: Json, path: str) -> None:
        """A user can build or match a type by all its members, unless it is open. A further member breaks that user."""
        [inner] = item["inner"].values()
        match inner.get("kind", inner):
            case {"variants": ids, "has_stripped_variants": is_open}:
                pass
            case {"plain": named} | {"struct": named}:
                ids = named["fields"]
                is_open = named["has_stripped_fields"]
            case {"tuple": ids}:
                is_open = None in ids
            case _:
                ids = []
                is_open = False
        self.members(crate, ids, path)
        if not is_open and "non_exhaustive" not in item["attrs"]:
            self.surface[path].add(f"only {{{', '.join(sorted(it['name'] for it in crate.items(ids)))}}}")

    def implementation(self, crate: Crate, block: Json, path: str) -> None:
        if block["trait"] is None:
            self.members(crate, block["items"], path)
            return
        if block["blanket_impl"] or block["is_negative"]:
            return
        trait = crate.text.path(block["trait"])
        if trait in UNSTABLE_TRAITS or (block["is_synthetic"] and trait not in AUTOMATIC_TRAITS):
            return
        # Rustdoc also lists a conversion under the type that it takes.
        target = f" for {crate.text.type(block['for'])}" if "<" in trait else ""
        types = [it for it in crate.items(block["items"]) if "assoc_type" in it["inner"]]
        chosen = sorted(f", {it['name']} = {crate.text.type(it['inner']['assoc_type']['type'])}" for it in types)
        self.surface[path].add(trait + target + "".join(chosen))
