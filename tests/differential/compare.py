"""Compares an answer with those of one or two Slurm releases."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from .answer import FAULTS, Answer
from .fields import UNSET, Field, Stage, fields
from .model import Cluster

# The kinds of field that state a refusal or a shape.
SHAPE = (
    r"^(admission|allocation)\.|^step\.(outcome|NodeList|Nodes|CPUs|Tasks|TRES)$"
    r"|\.(tasks_per_node|node_of_rank|mask|CUDA_VISIBLE_DEVICES)$"
    r"|\.SLURM_(NNODES|NTASKS|PROCID|LOCALID|TASKS_PER_NODE|JOB_CPUS_PER_NODE|[CG]PUS_ON_NODE)$"
)


class Difference(NamedTuple):
    """A value that every reference contradicts."""

    field: Field
    expected: tuple[str, ...]
    actual: str
    rule: str = ""
    """The rule that accepts it, if any."""


def compare(cluster: Cluster, references: Sequence[Answer], answer: Answer) -> list[Difference]:
    """Returns the differences, earliest stage first. A timeout or crash never agrees."""
    actual = fields(answer, cluster)
    expected = [fields(reference, cluster) for reference in references]
    differences = []
    for field in sorted(set(actual).union(*expected)):
        # Only a reference that got as far can vouch for a value, or for its absence.
        outcomes = _outcomes_before(field)
        peers = [
            other
            for other in expected
            if all(other.get(key) == actual.get(key) for key in outcomes)
        ]
        values = tuple(other.get(field, UNSET) for other in peers)
        value = actual.get(field, UNSET)
        # The blockers are allocated before the job, whatever becomes of it.
        if field.name == "blockers":
            values = tuple(other.get(field, UNSET) for other in expected)
        if peers and (value not in values or (field.name == "outcome" and value in FAULTS)):
            differences.append(Difference(field, values, value))
    return differences


def matching(differences: list[Difference], pattern: str) -> list[Difference]:
    """Returns the differences whose kind, such as `step.CPUs`, contains a regular expression."""
    return [found for found in differences if re.search(pattern, found.field.kind)]


def unaccepted(differences: list[Difference], pattern: str) -> list[Difference]:
    """Like `matching`, without the differences that a rule accepts."""
    return [found for found in matching(differences, pattern) if not found.rule]


def _outcomes_before(field: Field) -> list[Field]:
    """Returns the outcomes that decide whether `field` exists."""
    outcomes = [Field(Stage.ADMISSION, 0, "outcome"), Field(Stage.ALLOCATION, 0, "outcome")]
    if field.step:
        outcomes.append(Field(Stage.STEP, field.step, "outcome"))
    return outcomes[: outcomes.index(field)] if field in outcomes else outcomes
