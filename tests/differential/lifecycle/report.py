"""Prints differences by class and field, or one sequence in detail."""

import re

from ..sequences import parse, report
from ..sequences.report import Result
from .compare import OTHER, class_of, records, state


def print_fields(results: list[Result], pattern: str, examples: int) -> None:
    for name in ("outcome", "order", "count", OTHER):
        print(f"## {name}")
        selected = [
            result._replace(
                differences=[one for one in result.differences if class_of(one.field) == name]
            )
            for result in results
        ]
        report.print_fields(selected, pattern, examples)


def print_sequence(result: Result, pattern: str, shown: str | None) -> None:
    """Prints each command, what it changed on Slurm, and the differences."""
    print(f"# {result.sequence.name}", *result.sequence.conf, sep="\n")
    before: parse.Records = {}
    for number, step in enumerate(result.expected, 1):
        print(step["command"])
        after = records(step)
        for (kind, name), record in after.items():
            old = before.get((kind, name))
            if state(record) != state(old) and not kind.startswith(("sacct", "file")):
                print(f"  # {kind} {name}: {state(record)}")
            known = (old or {}).get("output", "").splitlines()
            for line in record.get("output", "").splitlines():
                if line not in known:
                    print(f"  # {kind} {name}> {line}")
        before = after or before
        if shown:
            _print_values("Slurm", after, shown)
            for other in result.actual[number - 1 : number]:
                _print_values("FLURM", records(other), shown)
        for one in result.differences:
            if one.step == number and re.search(pattern, one.field):
                values = f"Slurm {one.expected!r}, FLURM {one.actual!r}"
                if one.field == "fault":
                    values = f"{one.expected}\n{one.actual}"
                print(f"  # DIFFERS ({class_of(one.field)}) {one.field} {one.record}: {values}")


def _print_values(side: str, found: parse.Records, pattern: str) -> None:
    for (kind, name), record in found.items():
        fields = (field for field in record if re.search(pattern, f"{kind}.{field}"))
        if values := [f"{field}={record[field]!r}" for field in fields]:
            print(f"  #   {side} {kind} {name}:", *values)
