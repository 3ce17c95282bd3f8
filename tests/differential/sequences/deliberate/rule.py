"""A rule, and the tests that rules of several subjects share."""

import re
from collections.abc import Callable
from typing import NamedTuple

from ..compare import Difference
from ..parse import Record
from .moment import Moment

EVERY_RECORD = "*"


class Rule(NamedTuple):
    """Recognizes one row of `slurm-differences.md`."""

    name: str
    # The row's first cell.
    row: str
    # Returns the submissions, or other records, that the last command has brought into this case.
    recognize: Callable[[Moment], set[str]]
    # Whether a difference of such a record belongs to the case, then or after a later command.
    explains: Callable[[Difference], bool]
    # Whether the sites go different ways, so that the comparison ends with that command.
    ends: bool = False


def matching(field: str, slurm: str = ".*", flurm: str = ".*") -> Callable[[Difference], bool]:
    def explains(found: Difference) -> bool:
        pairs = (field, found.field), (slurm, found.expected), (flurm, found.actual)
        return all(re.fullmatch(pattern, text, re.DOTALL) for pattern, text in pairs)

    return explains


def share_one_reason(pending: list[Record]) -> bool:
    """Whether an array's records with different time limits all show the same limit as reason."""
    reasons, limits = (
        {record.get(key, "") for record in pending} for key in ("Reason", "TimeLimit")
    )
    return len(limits) > 1 and len(reasons) == 1 and reasons.pop().startswith(("Assoc", "QOS"))


def has_more_running_minutes(found: Difference) -> bool:
    is_count = matching(r"sshare\.TRESRunMins\..*", r"\d+", r"\d+")
    return is_count(found) and int(found.expected) < int(found.actual)
