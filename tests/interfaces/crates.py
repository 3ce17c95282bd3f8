"""The items of several crates, and the public paths that lead to them."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from .build import Json

TYPES = ("struct", "enum", "union", "trait")


@dataclass(frozen=True)
class Item:
    """An item of rustdoc's JSON. It may belong to a dependency, and then has only a path."""

    workspace: "Workspace"
    crate: str
    id: int

    @cached_property
    def json(self) -> Json:
        return self.workspace.crates[self.crate]["index"].get(str(self.id))

    @property
    def definition(self) -> list[str]:
        """The path of the definition, which may lead through private modules."""
        entry = self.workspace.crates[self.crate]["paths"].get(str(self.id))
        return list(entry["path"]) if entry else [self.crate, self.name]

    @property
    def name(self) -> str:
        return str(self.json["name"] if self.json else self.definition[-1])

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"]))) if self.json else "foreign"

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def is_public(self) -> bool:
        return not self.json or self.json["visibility"] in ("public", "default")

    def get(self, id: int) -> "Item":
        """Follows a reference, into another crate of the workspace if necessary."""
        entry = self.workspace.crates[self.crate]["paths"].get(str(id))
        found = entry and entry["crate_id"] and self.workspace.defined.get(key(entry))
        return found or Item(self.workspace, self.crate, id)

    def all(self, ids: list[int]) -> list["Item"]:
        return [self.get(id) for id in ids]

    def fields(self) -> tuple[str, list["Item"]]:
        """The shape of a struct or variant, and its fields."""
        match self.inner["kind"]:
            case {"tuple": ids}:
                return "tuple", self.all(ids)
            case {"plain": {"fields": ids}} | {"struct": {"fields": ids}}:
                return "braced", self.all(ids)
        return "unit", []

    def target(self) -> "Item":
        """Sees through `type Old = New;`, which is one more name of `New`."""
        if self.kind == "type_alias" and not self.inner["generics"]["params"]:
            path = self.inner["type"].get("resolved_path")
            if path and not path["args"] and self.get(path["id"]).json:
                return self.get(path["id"]).target()
        return self

    def exports(self) -> Iterator[tuple[str, "Item"]]:
        """The public names in a module, or the variants that `use Enum::*` imports."""
        for child in self.all(self.inner["items" if self.kind == "module" else "variants"]):
            if not child.is_public or child.kind == "impl":
                continue
            if child.kind != "use":
                yield child.name, child.target()
            elif child.inner["id"] is not None and child.inner["name"] != "_":
                used = child.get(child.inner["id"])
                if not child.inner["is_glob"]:
                    yield child.inner["name"], used.target()
                elif used.json:
                    yield from used.exports()


def key(entry: Json) -> tuple[str, ...]:
    return (entry["kind"], *entry["path"])


class Workspace:
    """Gives each public item all of its paths. The first is its name in records and messages."""

    def __init__(self, crates: list[Json]) -> None:
        self.crates = {it["index"][str(it["root"])]["name"]: it for it in crates}
        self.defined = {
            key(entry): Item(self, name, int(id))
            for name, crate in self.crates.items()
            for id, entry in crate["paths"].items()
            if entry["crate_id"] == 0 and id in crate["index"]
        }
        self.paths: dict[Item, list[str]] = {}
        for name, crate in self.crates.items():
            self._walk(name, Item(self, name, crate["root"]), ())
        for item, paths in self.paths.items():
            paths.sort(key=lambda it: (item.crate not in it, not it.endswith(item.name), it))
        # A public type without a public path can still appear in a signature.
        for item in self.defined.values():
            if item.kind in TYPES and item.is_public:
                self.paths.setdefault(item, [f"{item.crate}::_::{item.name}"])

    def _walk(self, path: str, item: Item, parents: tuple[Item, ...]) -> None:
        self.paths.setdefault(item, []).append(path)
        if item.kind == "module" and item not in parents:
            for name, child in item.exports():
                # A macro or function may have the name of a type or module.
                suffix = {"macro": "!", "proc_macro": "!", "function": "()"}.get(child.kind, "")
                self._walk(f"{path}::{name}{suffix}", child, (*parents, item))

    def name(self, item: Item) -> str:
        """Names a foreign item without its modules, which change between releases of Rust."""
        if item.json:
            return self.paths.get(item, [f"private {item.name}"])[0]
        crate = item.definition[0]
        return item.name if crate in ("core", "alloc", "std") else f"{crate}::{item.name}"

    def aliases(self) -> dict[str, str]:
        """Maps every public path of an item of the workspace to its first one."""
        return {path: all[0] for item, all in self.paths.items() if item.json for path in all}
