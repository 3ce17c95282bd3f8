"""Splits the output of a view into records and their fields."""

import json
import re
from collections import Counter
from collections.abc import Iterator

Record = dict[str, str]
# By kind, such as `job`, and name.
Records = dict[tuple[str, str], Record]
_Found = Iterator[tuple[str, str, Record]]

_KEY = re.compile(r"(?:^|\s+)([A-Z][\w:/]*)=")
_TABLE_KEYS = {
    "sacct": ("JobID",),
    "sprio": ("JOBID", "PARTITION", "QOSNAME"),
    "sshare": ("Account", "User", "Partition"),
    "assoc": ("Account", "User", "Partition"),
    "qos": ("Name",),
    "user": ("User",),
    "account": ("Account",),
}


def records(view: str, text: str, command: str) -> Records:
    """Records with equal names, such as the runs of a requeued job, are numbered in order."""
    seen: Counter[tuple[str, str]] = Counter()
    result = {}
    for kind, name, record in _split(view, text, command):
        seen[kind, name] += 1
        result[kind, name + (f"#{seen[kind, name]}" if seen[kind, name] > 1 else "")] = record
    return result


def program(command: str) -> str:
    """Returns the kind of a command, such as `sbatch`, `scontrol-hold` or `POST-slurmdb`."""
    name, *words = (word for word in command.split()[1:] if not word.startswith("-"))
    if name.isupper():
        return f"{name}-{words[0].split('/')[1]}"
    return f"{name}-{words[0]}" if name in ("scontrol", "sacctmgr") and words else name


def _split(view: str, text: str, command: str) -> _Found:
    if text.startswith("{"):
        yield from _json(text, program(command) if view == "stdout" else view)
    elif view == "stdout" and text.startswith("JobID|"):
        yield from _table("sacct", text)
    elif view in _TABLE_KEYS:
        yield from _table(view, text)
    elif view == "scontrol":
        yield from _scontrol(text)
    elif view == "jobcomp":
        yield from ((view, record["JobId"], record) for record in map(_pairs, text.splitlines()))
    elif view == "files":
        yield from ((view, name, {}) for name in text.splitlines())
    else:
        yield program(command), "", {view: text.strip()}


def _pairs(text: str) -> Record:
    record: Record = {}
    for line in text.splitlines():
        _, *parts = _KEY.split(line)
        for key, value in zip(parts[::2], map(str.strip, parts[1::2]), strict=True):
            record[key] = f"{record[key]};{value}" if key in record else value
    return record


def _scontrol(text: str) -> _Found:
    for block in re.split(r"\n(?=\S)", text):
        if first := re.match(r"(\w+?)(?:Id|Name)=(\S+)", block):
            record, name = _pairs(block), first[2]
            if "ArrayTaskId" in record:
                name = f"{record['ArrayJobId']}_{record['ArrayTaskId']}"
            yield first[1].lower(), name, record


def _table(view: str, text: str) -> _Found:
    rows = [line.split("\x01" if "\x01" in line else "|") for line in text.splitlines()]
    if not rows:
        return
    # sprio uses one title for a name, a weighted factor and a normalized one.
    titles = [title + "'" * rows[0][:index].count(title) for index, title in enumerate(rows[0])]
    for row in rows[1:]:
        record = dict(zip(titles, row, strict=False))
        if view == "sshare":
            record |= _by_tres(record, "TRESRunMins")
        name = "/".join(filter(None, (record.get(key, "").strip() for key in _TABLE_KEYS[view])))
        yield "sacct-step" if view == "sacct" and "." in name else view, name, record


def _by_tres(record: Record, key: str) -> Record:
    """Splits a list of TRES into its names and a field for each count."""
    entries = [entry.partition("=") for entry in record.get(key, "").split(",") if entry]
    counts = {f"{key}.{name}": count for name, _, count in entries}
    return {key: ",".join(name for name, _, _ in entries)} | counts


def _json(text: str, source: str) -> _Found:
    # Job IDs have been replaced by names, which need quotes outside strings.
    token = r'("(?:[^"\\]|\\.)*")|id\([^)]*\)|J\d+'
    reply = json.loads(re.sub(token, lambda found: found[1] or f'"{found[0]}"', text))
    if "shares" in reply:
        reply |= reply.pop("shares")
    prefix = "dbjson" if re.search("sacct|slurmdb", source) else "json"
    for key, items in list(reply.items()):
        if (
            key not in ("errors", "warnings")
            and isinstance(items, list)
            and all(isinstance(item, dict) for item in items)
        ):
            for item in reply.pop(key):
                record = dict(_flatten("", item))
                parts = ("type", "parent", "name", "account", "user", "partition", "LicenseName")
                name = record.get("job_id") or "/".join(filter(None, map(record.get, parts)))
                yield f"{prefix}-{key}", name, record
    yield source, "", dict(_flatten("", reply))


def _flatten(path: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict) and value.keys() == {"set", "infinite", "number"}:
        yield (
            path,
            "infinite" if value["infinite"] else str(value["number"]) if value["set"] else "unset",
        )
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _flatten(f"{path}.{key}".lstrip("."), item)
    elif isinstance(value, list) and any(isinstance(item, dict) for item in value):
        if all(item.keys() == {"type", "name", "id", "count"} for item in value):
            yield path, ",".join("{type}/{name}#{id}={count}".format(**item) for item in value)
        else:
            for index, item in enumerate(value):
                yield from _flatten(f"{path}[{index}]", item)
    else:
        yield path, ",".join(map(str, value)) if isinstance(value, list) else str(value)
