"""Compares two transcripts of a sequence."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from . import parse
from .model import MIGRATE, Step, Transcript
from .normalize import normalize

ABSENT = "(absent)"
# After a difference in one of these, the two sites are in different states. Causes come first.
_DIVERGENCES = (
    r"fault",
    r"(?!GET)[\w-]+\.status",
    r"(assoc|qos)\.exists",
    r"job\.(exists|JobState)",
    r"job\.NodeList",
)


class Difference(NamedTuple):
    """One field of one record, after the command with the number `step`."""

    step: int
    field: str
    record: str
    expected: str
    actual: str


def compare(expected: Transcript, actual: Transcript) -> list[Difference]:
    """Returns each field's first difference, up to the command at which the sites diverge."""
    return compare_with_all([expected], actual)


def compare_with_all(references: list[Transcript], actual: Transcript) -> list[Difference]:
    """Like `compare`, for the values in which `actual` differs from each of the references.

    One reference must have the same exit statuses, job states and node lists throughout. The
    differences are those from the first that still does. The others count for the remaining
    values, except those of the jobs in which they have diverged. A difference that one of them
    has matched stays so while both of its values are unchanged.
    """
    first: dict[str, Difference] = {}
    # Until a migration both sides run Slurm, so only a divergence matters.
    start = next((n for n, step in enumerate(actual, 1) if step["command"] == MIGRATE), 0)
    followed = list(range(len(references)))
    diverged: list[set[str]] = [set() for _ in references]
    # The differences from one reference that another has matched, without their step.
    matched: set[tuple[object, ...]] = set()
    for number, step in enumerate(actual, 1):
        found = {
            index: list(differences(number, reference[number - 1], step))
            for index, reference in enumerate(references)
            if number <= len(reference)
        }
        causes = {index: cause for index in followed if (cause := divergence(found[index]))}
        if len(causes) == len(followed):
            return [*first.values(), causes[followed[0]]]
        followed = [index for index in followed if index not in causes]
        for index, each in found.items():
            diverged[index].update(
                submission(one.record) for one in each if is_divergence(one.field)
            )
            diverged[index].discard("")
        for index in followed:
            for difference in found[index]:
                if number < start or difference[1:] in matched:
                    continue
                if any(
                    submission(difference.record) not in diverged[other]
                    and not _contains(each, difference)
                    for other, each in found.items()
                ):
                    matched.add(difference[1:])
                elif index == followed[0]:
                    first.setdefault(difference.field, difference)
    return list(first.values())


def submission(text: str) -> str:
    """Returns the first submission that a record's name or a command has, or an empty string."""
    name = re.search(r"J\d+", text)
    return name[0] if name else ""


def divergence(found: list[Difference]) -> Difference | None:
    causes = (one for cause in _DIVERGENCES for one in found if re.fullmatch(cause, one.field))
    return next(causes, None)


def _contains(found: list[Difference], wanted: Difference) -> bool:
    """Whether the same field differs, or its whole record or step is missing."""
    fields = (wanted.field, f"{wanted.field.split('.')[0]}.exists")
    return any(
        one.field == "fault" or (one.record == wanted.record and one.field in fields)
        for one in found
    )


def is_divergence(field: str) -> bool:
    return any(re.fullmatch(pattern, field) for pattern in _DIVERGENCES)


def differences(number: int, expected: Step, actual: Step) -> Iterator[Difference]:
    """Returns all differences after one command."""
    faults = [step["views"].get("fault", "") for step in (expected, actual)]
    if any(faults):
        yield Difference(number, "fault", "", *faults)
        return
    for view, text in expected["views"].items():
        if text == actual["views"][view]:
            continue
        if view == "stderr" and _explains(text, actual["views"][view]):
            continue
        if view == "stderr" and _is_reordered(expected, actual):
            continue
        if view == "status":
            yield Difference(
                number,
                f"{parse.program(expected['command'])}.status",
                "",
                _outcome(expected),
                _outcome(actual),
            )
            continue
        left, right = (
            parse.records(view, step["views"][view], step["command"]) for step in (expected, actual)
        )
        for kind, name in left | right:
            for key, *values in _fields(kind, left.get((kind, name)), right.get((kind, name))):
                # No submission returned the ID of such a record.
                prefix = "refused-" if "J0" in name else ""
                yield Difference(number, f"{prefix}{kind}.{key}", name, *values)


def _explains(expected: str, actual: str) -> bool:
    """Whether `actual` has each line of Slurm's error, in order, and ends with the same one."""
    # slurmdbd disconnects after some refusals, which a client notices when it signs off.
    wanted, lines = (
        [line for line in text.splitlines() if "DBD_FINI" not in line]
        for text in (expected, actual)
    )
    remaining = iter(lines)
    return wanted[-1:] == lines[-1:] and all(line in remaining for line in wanted)


def _is_reordered(expected: Step, actual: Step) -> bool:
    """scancel signals each job from a thread of its own, so its errors come in any order."""
    left, right = (sorted(step["views"]["stderr"].splitlines()) for step in (expected, actual))
    return parse.program(expected["command"]) == "scancel" and left == right


def _outcome(step: Step) -> str:
    views = step["views"]
    output = views.get("stdout", "").rpartition('"errors":')[2]
    return f"{views['status']} {views.get('stderr') or output}".strip()


def _fields(
    kind: str, left: parse.Record | None, right: parse.Record | None
) -> Iterator[tuple[str, str, str]]:
    if left is None or right is None:
        yield "exists", _state(left), _state(right)
    elif left != right:
        left, right = normalize(kind, left), normalize(kind, right)
        for key in left | right:
            if left.get(key) == right.get(key):
                continue
            if right.get(key) and _lacks_reservation_name(left, key):
                continue
            if key == "JobState":
                yield key, _state(left), _state(right)
            else:
                yield re.sub(r"\[\d+\]", "[]", key), left.get(key, ABSENT), right.get(key, ABSENT)


def _lacks_reservation_name(expected: parse.Record, key: str) -> bool:
    """slurmdbd finds no name if the job started in the first second of the reservation's record."""
    number = {"Reservation": "ReservationId", "reservation.name": "reservation.id"}.get(key, "")
    return expected.get(key) == "" and expected.get(number, "") not in ("", "0")


def _state(record: parse.Record | None) -> str:
    if record is None:
        return ABSENT
    return " ".join(filter(None, map(record.get, ("JobState", "State", "Reason")))) or "present"
