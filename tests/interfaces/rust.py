"""Lists the public Rust API."""

from collections.abc import Iterator

from .crates import Item, Workspace
from .record import EXHAUSTIVE, Fact
from .signatures import Printer


def facts(workspace: Workspace) -> Iterator[Fact]:
    for item, paths in workspace.paths.items():
        for path in paths:
            if path != paths[0] or not item.json:
                yield f"rust {path}", f"= {workspace.name(item)}"
        if item.json:
            yield from declaration(f"rust {paths[0]}", Printer(item))
    for name, crate in workspace.crates.items():
        for json in crate["index"].values():
            if "impl" in json["inner"]:
                yield from implementation(Item(workspace, name, json["id"]))


def declaration(subject: str, printer: Printer) -> Iterator[Fact]:
    item = printer.item
    kind, inner = item.kind, item.inner
    generics = printer.generics(inner["generics"]) if "generics" in inner else ""
    match kind:
        case "function":
            words = "".join(f"{it} " for it in ("async", "unsafe") if inner["header"][f"is_{it}"])
            yield subject, f"{words}fn{generics}{printer.signature(inner['sig'])}"
            if inner["header"]["is_const"]:
                yield subject, "const"
        case "constant" | "assoc_const" | "static" | "type_alias":
            yield subject, f"{kind}{generics}: {printer.type(inner['type'])}"
        case "assoc_type":
            yield subject, f"type{generics}: {printer.bounds(inner['bounds'])}".rstrip(": ")
        case "struct" | "variant":
            yield from fields(subject, generics, printer)
        case "enum":
            yield subject, f"enum{generics}"
            if "non_exhaustive" not in item.json["attrs"]:
                yield subject, EXHAUSTIVE
            for variant in item.all(inner["variants"]):
                yield subject, f"variant {variant.name}"
                yield from declaration(f"{subject}::{variant.name}", Printer(variant))
        case "trait":
            yield subject, f"trait{generics}: {printer.bounds(inner['bounds'])}".rstrip(": ")
            yield subject, EXHAUSTIVE
            if inner["is_dyn_compatible"]:
                yield subject, "dyn"
            for member in item.all(inner["items"]):
                yield from declaration(f"{subject}::{member.name}", Printer(member))
                default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
                if not member.inner[default[member.kind]]:
                    yield subject, f"required {member.name}"
        case _:
            yield subject, kind


def fields(subject: str, generics: str, printer: Printer) -> Iterator[Fact]:
    item = printer.item
    shape, members = item.fields()
    yield subject, item.kind + generics
    if "non_exhaustive" not in item.json["attrs"] and all(it.is_public for it in members):
        yield from ((subject, EXHAUSTIVE), (subject, shape))
    for member in members:
        if member.is_public:
            yield subject, f"field {member.name}: {printer.type(member.inner)}"


def implementation(item: Item) -> Iterator[Fact]:
    """Lists an `impl` under its type, or under its trait if the type is foreign."""
    paths, block = item.workspace.paths, item.inner
    owners = (
        item.get(it["id"]) for it in (block["for"].get("resolved_path"), block["trait"]) if it
    )
    owner = next((it.target() for it in owners if it.json and it.target() in paths), None)
    if not owner or "private " in (own := Printer(item).type(block["for"])):
        return
    printer = Printer(item, {"Self": own})
    generics = printer.generics(block["generics"])
    subject = f"rust {paths[owner][0]}"
    context = "" if own == paths[owner][0] and not generics else f"{generics} for {own}"
    members = item.all(block["items"])
    if not block["trait"]:
        for member in filter(lambda it: it.json["visibility"] == "public", members):
            name = f"{subject}::{member.name}"
            declared = list(declaration(name, Printer(member, printer.bound)))
            # Of a type without a path, callers reach only the methods.
            if "::_::" in name and "self: " not in declared[0][1]:
                continue
            yield from declared
            if context:
                yield name, f"in impl{context}"
        return
    trait = printer.path(block["trait"])
    if "private " not in trait:
        # The conditions of an automatic `Send` or `Sync` follow private fields.
        types = (it for it in members if it.kind == "assoc_type")
        values = "".join(f", {it.name} = {printer.type(it.inner['type'])}" for it in types)
        yield (
            subject,
            f"impl {trait}"
            + ("" if block["is_synthetic"] else f"{context and ' '}{context.lstrip()}{values}"),
        )
