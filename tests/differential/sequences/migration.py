"""Separates the differences that a migration causes from those that it does not."""

from argparse import Namespace
from collections import Counter

from ..model import Side
from . import session
from .compare import compare_with_all
from .report import Result

# By the number of references that a migration needs.
_OUTCOMES = {
    1: "agree in every field with a restarted Slurm",
    2: "more keep values that only the restart changes",
    3: "more have differences that FLURM also has without a migration",
}


def attribute(result: Result, arguments: Namespace) -> Result:
    """Keeps the values that match neither Slurm without its restart, nor FLURM from the start."""
    references = [result.expected]
    for side in (Side(arguments.migrate), Side(arguments.migrate, flurm=True)):
        if not result.differences:
            break
        plain = result.sequence.without_migration(side)
        reuses = arguments.report or arguments.differing
        reference = session.stored(plain, side) if reuses else None
        if not reference and arguments.report:
            break
        references.append(reference or session.answer(plain, side))
        differences = compare_with_all(references, result.actual)
        result = result._replace(differences=differences, others=tuple(references[1:]))
    return result


def print_summary(results: list[Result]) -> None:
    counts = Counter(1 + len(result.others) for result in results if not result.differences)
    for references, outcome in _OUTCOMES.items():
        print(f"{counts[references]} {outcome}")
