"""Prints differences by field, or one sequence in detail."""

import re
from collections import defaultdict
from typing import NamedTuple

from . import parse
from .compare import Difference, is_divergence
from .model import Sequence, Transcript

_VALUE_LENGTH_MAX = 200
_VALUE_CONTEXT = 60


class Result(NamedTuple):
    """A sequence as it ran, Slurm's transcript, the other side's, and their differences."""

    sequence: Sequence
    expected: Transcript
    actual: Transcript
    differences: list[Difference]
    # For a migration: the transcripts of Slurm and of FLURM without it, if they were needed.
    others: tuple[Transcript, ...] = ()
    # The names of the rules that have recognized a deliberate difference.
    rules: frozenset[str] = frozenset()


def print_rules(results: list[Result]) -> None:
    """Prints the sequences in which each rule has recognized a deliberate difference."""
    for rule in sorted({rule for result in results for rule in result.rules}):
        names = [result.sequence.name for result in results if rule in result.rules]
        print(f"deliberate, {rule}: {len(names)} sequences ({' '.join(names)})")


def print_fields(results: list[Result], pattern: str, examples: int) -> None:
    """Prints each field's count of sequences, and in how many no earlier command differs."""
    groups = defaultdict(list)
    for result in results:
        for difference in result.differences:
            if re.search(pattern, difference.field):
                groups[difference.field].append((result, difference))
    for field in sorted(
        groups,
        key=lambda field: (not is_divergence(field), field.split(".")[0], -len(groups[field])),
    ):
        group = sorted(groups[field], key=lambda item: item[0].differences.index(item[1]))
        firsts = sum(one.step == result.differences[0].step for result, one in group)
        print(f"{field}: {len(group)} sequences, first in {firsts}")
        distinct: dict[str, str] = {}
        for result, one in group:
            command = result.sequence.commands[one.step - 1][:_VALUE_LENGTH_MAX]
            line = f"    {result.sequence.name} #{one.step} {_values(one)}  <- {command}"
            distinct.setdefault(re.sub(r"\d+", "0", f"{one.expected} {one.actual}"), line)
        print(*list(distinct.values())[: None if is_divergence(field) else examples], sep="\n")


def print_sequence(result: Result, pattern: str, shown: str | None) -> None:
    """Prints each command, the changes of Slurm's queue, and the differences."""
    print(f"# {result.sequence.name}", *result.sequence.conf, sep="\n")
    before: list[str] = []
    for number, step in enumerate(result.expected, 1):
        views = step["views"]
        print(step["command"])
        if views.get("status", "0") != "0":
            print(f"  # {number}: status {views['status']} {views.get('stderr', '').strip()!r}")
        queue = [
            f"{name} {job['JobState']} {job.get('NodeList') or job['Reason']}"
            for (kind, name), job in parse.records(
                "scontrol", views.get("scontrol", ""), ""
            ).items()
            if kind == "job"
        ]
        if changed := [job for job in queue if job not in before]:
            print(f"  # {number}: {'; '.join(changed)}")
        before = queue
        if shown:
            _print_values("Slurm", result.expected[number - 1 : number], shown)
            _print_values("FLURM", result.actual[number - 1 : number], shown)
            for side, other in zip(("Slurm", "FLURM"), result.others, strict=False):
                _print_values(f"uninterrupted {side}", other[number - 1 : number], shown)
        for one in result.differences:
            if one.step == number and re.search(pattern, one.field):
                print(f"  # {number}: DIFFERS {one.field} {_values(one)}")
                if one.field == "fault":
                    print(one.expected, one.actual)


def _print_values(side: str, steps: Transcript, pattern: str) -> None:
    for step in steps:
        for view, text in step["views"].items():
            for (kind, name), record in parse.records(view, text, step["command"]).items():
                if values := [
                    f"{key}={value}"
                    for key, value in record.items()
                    if re.search(pattern, f"{kind}.{key}")
                ]:
                    print(f"  #   {side} {kind} {name}:", *values)


def _values(difference: Difference) -> str:
    texts = [difference.expected, difference.actual]
    unequal = (n for n, (left, right) in enumerate(zip(*texts, strict=False)) if left != right)
    common = next(unequal, min(map(len, texts)))
    start = max(0, common - _VALUE_CONTEXT) if max(map(len, texts)) > _VALUE_LENGTH_MAX else 0
    expected, actual = (text[start : start + _VALUE_LENGTH_MAX] for text in texts)
    return f"{difference.record} Slurm {expected!r}, FLURM {actual!r}".strip()
