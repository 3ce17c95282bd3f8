"""The recorded interfaces, and their comparison with the present ones.

A fact is a subject and one of its properties. A line of a record is `SUBJECT | PROPERTY | ...`.
"""

import re
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

Fact = tuple[str, str]
Facts = dict[str, set[str]]

# Callers can match, build or implement such a subject in full, so it may gain no part.
EXHAUSTIVE = "exhaustive"
PARTS = ("variant ", "field ", "required ")
# Starts a property that satisfies a record, but is not itself recorded.
ACCEPTED = "~"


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
    lines = [line for file in directory.glob("*.txt") for line in file.read_text().splitlines()]
    for command in (["log", "--format=", "--patch"], ["diff", "HEAD"]):
        options = ["--no-color", "--no-renames", "--no-ext-diff", "--diff-filter=MD", "--", "."]
        run = subprocess.run(["git", *command, *options], cwd=directory, capture_output=True)
        lines += re.findall(r"^-(\w.*)", run.stdout.decode(), re.MULTILINE)
    # The releases were recorded before `Infallible` became an alias of `!`.
    return set(parse(re.sub(r"\bInfallible\b", "never", line) for line in lines))


def rename(facts: Iterable[Fact], aliases: dict[str, str]) -> Iterator[Fact]:
    """Gives Rust items their present names, so that an item may move if its old path remains."""

    def present(match: re.Match[str]) -> str:
        parent, _, last = match[0].rpartition("::")
        if match[0] in aliases or parent not in aliases:
            return aliases.get(match[0], match[0])
        return f"{aliases[parent]}::{last}"

    for subject, property in facts:
        if subject.startswith("rust "):
            path = re.compile(r"\bflurm_\w+(?:::\w+)+(?:!|\(\))?")
            property = path.sub(present, property)
            if not property.startswith("= "):
                subject = path.sub(present, subject)
            elif property == f"= {aliases.get(subject.removeprefix('rust '))}":
                continue
        yield subject, property


def counterpart(subject: str, released: set[str], present: Facts) -> set[str]:
    """JSON does not name its type, so another type with the same keys may replace it."""
    if subject in present or not subject.startswith(("json ", "scenario type ")):
        return present.get(subject, set())
    kind = subject.split()[0]
    others = (it for name, it in present.items() if name.startswith(kind))
    return next((it for it in others if released <= it), set())


def breaks(released: Facts, present: Facts) -> Iterator[tuple[Fact, str]]:
    """Yields each fact that was lost or may not be added, with an explanation."""
    present = {name: {it.removeprefix(ACCEPTED) for it in all} for name, all in present.items()}
    for subject, properties in sorted(released.items()):
        now = counterpart(subject, properties, present)
        for lost in sorted(properties - now):
            if not lost.startswith("required "):
                yield (subject, lost), explain(subject, lost, now - properties if now else None)
        if EXHAUSTIVE in properties:
            names = {it.split(":")[0] for it in properties}
            for new in sorted(now):
                if new.startswith(PARTS) and new.split(":")[0] not in names:
                    remedy = "give it a default" if "required " in new else "put it in a new type"
                    yield (subject, new), f"`{new}` is new, which breaks released callers; {remedy}"


def explain(subject: str, lost: str, new: set[str] | None) -> str:
    if new is None and subject.startswith("rust "):
        return "is gone; keep the old path as an alias or forwarder in the crate's compat.rs"
    if new is None:
        return "is gone; keep the released name working beside any new one"
    if lost == EXHAUSTIVE:
        return "is no longer exhaustive; remove #[non_exhaustive] or the private field"
    word = re.split(r"[(<:=]", lost)[0]
    similar = "".join(f" to `{it}`" for it in sorted(new) if it.startswith(word))
    return f"`{lost}` was {'changed' if similar else 'removed'}{similar}; restore it"
