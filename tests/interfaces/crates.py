"""The items of several crates."""

from dataclasses import dataclass
from functools import cached_property

from .build import Json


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


def key(entry: Json) -> tuple[str, ...]:
    return (entry["kind"], *entry["path"])


class Workspace:
    """The items that the crates define."""

    def __init__(self, crates: list[Json]) -> None:
        self.crates = {it["index"][str(it["root"])]["name"]: it for it in crates}
        self.defined = {
            key(entry): Item(self, name, int(id))
            for name, crate in self.crates.items()
            for id, entry in crate["paths"].items()
            if entry["crate_id"] == 0 and id in crate["index"]
        }
