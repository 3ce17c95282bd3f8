"""The recorded interfaces, and their comparison with the present ones.

A fact is a subject and one of its properties. A line of a record is `SUBJECT | PROPERTY | ...`.
"""

import re
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

Fact = tuple[str, str]
Facts = dict[str, set[str]]

# Callers write such a subject, so it may gain no required key.
INPUT = "input"


def group(facts: Iterable[Fact]) -> Facts:
    grouped: Facts = {}
    for subject, property in facts:
        grouped.setdefault(subject, set()).add(property)
    return grouped


def parse(lines: Iterable[str]) -> Iterator[Fact]:
    for line in lines:
        subject, *properties = line.split(" | ")
        yield from ((subject, it) for it in properties if not line.startswith("#"))


def text(facts: Facts) -> str:
    return "".join(" | ".join([it, *sorted(facts[it])]) + "\n" for it in sorted(facts))


def read(directory: Path) -> set[Fact]:
    """Reads the records, with the lines that git knows to have been removed from them."""
    files = sorted(directory.glob("*.txt"))
    lines = [line for file in files for line in file.read_text().splitlines()]
    for command in (["log", "--format=", "--patch"], ["diff", "HEAD"]) if files else ():
        options = ["--no-color", "--no-renames", "--no-ext-diff", "--", *map(str, files)]
        run = subprocess.run(["git", *command, *options], cwd=directory, capture_output=True)
        lines += re.findall(r"^-(\w.*)", run.stdout.decode(), re.MULTILINE)
    return set(parse(lines))


def counterpart(subject: str, released: set[str], present: Facts) -> set[str]:
    """JSON does not name its type, so another type with the same keys may replace it."""
    if subject in present or not subject.startswith("json "):
        return present.get(subject, set())
    others = (it for name, it in present.items() if name.startswith("json "))
    return next((it for it in others if released <= it), set())


def breaks(released: Facts, present: Facts) -> Iterator[tuple[Fact, str]]:
    """Yields each fact that was lost or may not be added, with an explanation."""
    for subject, properties in sorted(released.items()):
        now = counterpart(subject, properties, present)
        for lost in sorted(properties - now):
            if not lost.startswith("required "):
                yield (subject, lost), explain(subject, lost, now - properties if now else None)
        for new in sorted(now - properties) if INPUT in properties else ():
            if new.startswith("required "):
                yield (subject, new), f"`{new}` is new, which breaks callers; give it a default"


def explain(subject: str, lost: str, new: set[str] | None) -> str:
    if new is None:
        return "is gone; restore it"
    word = re.split(r"[(<:=]", lost)[0]
    similar = "".join(f" to `{it}`" for it in sorted(new) if it.startswith(word))
    return f"`{lost}` was {'changed' if similar else 'removed'}{similar}; restore it"
