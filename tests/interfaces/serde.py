"""Lists the keys of JSON outputs and requests, from the types that derive serde's traits."""

import re
from collections.abc import Iterator

from .build import Json
from .crates import Item, Workspace
from .record import INPUT, Fact

# The types of these directories count, with all that they contain.
JSON = (
    "src/bin/",
    "src/ctld/",
    "src/query/",
    "src/whatif/",
    "src/host/admin",
    "src/host/controller/dashboard",
)
# The crate under which the records have the types of another.
RECORDED_AS = {"flurm_query": "flurm_ctld", "flurm_whatif": "flurm_bin"}


def facts(workspace: Workspace, root: str) -> Iterator[Fact]:
    types = [it for it in workspace.defined.values() if it.kind in ("struct", "enum")]
    files = {it: it.json["span"]["filename"].removeprefix(f"{root}/") for it in types}
    queue = [it for it in types if files[it].startswith(JSON)]
    seen = set(queue)
    for item in filter(traits, queue):
        is_request = item.definition[-3:] == ["admin", "protocol", "Request"]
        is_input = is_request or "Serialize" not in traits(item)
        subject = f"json {RECORDED_AS.get(item.crate, item.crate)}::{item.name}"
        yield from ((subject, it) for it in ["exists", *keys(item, is_input)])
        if is_input:
            yield subject, INPUT
        new = [it for it in dict.fromkeys(contents(item)) if it in files and it not in seen]
        seen.update(new)
        queue += new


def traits(item: Item) -> set[str]:
    index = item.workspace.crates[item.crate]["index"]
    blocks = (index[id]["inner"]["impl"] for id in map(str, item.inner["impls"]) if id in index)
    names = {it["trait"]["path"].rpartition("::")[2] for it in blocks if it["trait"]}
    return names & {"Serialize", "Deserialize"}


def options(item: Item) -> dict[str, list[str]]:
    """Parses `#[serde(...)]`."""
    found: dict[str, list[str]] = {}
    for text in (it.get("other", "") for it in item.json["attrs"] if isinstance(it, dict)):
        if text.startswith("#[serde("):
            for name, value in re.findall(r'(\w+)(?:\s*=\s*"([^"]*)")?', text[8:]):
                found.setdefault(name, []).append(value)
    return found


def parts(item: Item) -> list[Item]:
    all = item.all(item.inner["variants"]) if item.kind == "enum" else item.fields()[1]
    return [it for it in all if "skip" not in options(it)]


def mentioned(item: Item, json: Json) -> Iterator[Item]:
    if isinstance(json, dict) and "resolved_path" in json:
        named = item.get(json["resolved_path"]["id"])
        yield from mentioned(named, named.inner) if named.kind == "type_alias" else [named]
    if isinstance(json, dict | list):
        for value in json.values() if isinstance(json, dict) else json:
            yield from mentioned(item, value)


def contents(item: Item) -> Iterator[Item]:
    for part in parts(item):
        yield from contents(part) if part.kind == "variant" else mentioned(part, part.inner)


def recase(name: str, rule: str) -> str:
    snake = re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()
    cases = {"": name, "lowercase": name.lower(), "UPPERCASE": name.upper(), "snake_case": snake}
    camel = re.sub(r"_(.)", lambda it: it[1].upper(), snake)
    cases |= {"kebab-case": snake.replace("_", "-"), "SCREAMING_SNAKE_CASE": snake.upper()}
    return (cases | {"camelCase": camel})[rule]


def keys(item: Item, is_input: bool, prefix: str = "") -> Iterator[str]:
    """An alias does not replace a key that the type also writes."""
    outer = options(item)
    yield from (f"{it}={outer[it][0]}" for it in ("tag", "content", "untagged") if it in outer)
    alias = "reads " * (item.kind != "variant" and "Serialize" in traits(item))
    for part in parts(item):
        own = options(part)
        types = list(mentioned(part, part.inner))
        is_optional = types and types[0].name == "Option"
        if "flatten" in own:
            if types and types[0].kind in ("struct", "enum"):
                yield from keys(types[0], is_input, prefix)
        elif not part.name.isdigit():
            [name] = own.get("rename") or [recase(part.name, outer.get("rename_all", [""])[0])]
            yield from (prefix + it for it in [name, *(alias + it for it in own.get("alias", []))])
            if part.kind == "variant":
                yield from keys(part, False, f"{prefix}{name}.")
            elif is_input and "default" not in own | outer and not is_optional:
                yield f"required {prefix}{own.get('alias', [name])[0]}"
