"""Compares two transcripts, apart from the differences in `docs/reference/slurm-differences.md`."""

from ..compare import Difference, compare, differences, divergence, is_divergence, submission
from ..model import Sequence, Transcript
from . import accounting, jobs, limits, scheduling
from .moment import Moment, Site
from .rule import EVERY_RECORD, Rule

RULES = (*jobs.RULES, *limits.RULES, *scheduling.RULES, *accounting.RULES)


def compare_with_rules(
    sequence: Sequence, expected: Transcript, actual: Transcript
) -> tuple[list[Difference], set[str]]:
    """Like `compare`, without what a rule explains. Also returns the names of those rules."""
    if not compare(expected, actual):
        return [], set()
    first: dict[str, Difference] = {}
    matched: set[str] = set()
    subjects: dict[Rule, set[str]] = {rule: set() for rule in RULES}
    slurm = flurm = Site({})
    for number, (left, right) in enumerate(zip(expected, actual, strict=False), 1):
        commands = tuple(step["command"] for step in expected[:number])
        slurm, flurm = slurm.followed_by(left), flurm.followed_by(right)
        found = list(differences(number, left, right))
        if not any(one.field == "fault" for one in found):
            for rule in RULES:
                subjects[rule] |= rule.recognize(Moment(sequence.conf, commands, slurm, flurm))
        rules = [_rule_for(one, commands[-1], subjects) for one in found]
        matched.update(rule.name for rule in rules if rule)
        remaining = [one for one, rule in zip(found, rules, strict=True) if not rule]
        if _ends(found, rules):
            return [*first.values(), *filter(_is_of_command, remaining)], matched
        if cause := divergence(remaining):
            return [*first.values(), cause], matched
        for one in remaining:
            first.setdefault(one.field, one)
        subjects.update({rule: set() for rule in RULES if rule.ends})
    return list(first.values()), matched


def _rule_for(found: Difference, command: str, subjects: dict[Rule, set[str]]) -> Rule | None:
    names = {submission(found.record or command) or found.record, EVERY_RECORD}
    return next((it for it in RULES if names & subjects[it] and it.explains(found)), None)


def _ends(found: list[Difference], rules: list[Rule | None]) -> bool:
    """Whether a rule has left the sites in states that cannot be compared any further."""
    pairs = zip(found, rules, strict=True)
    return any(rule and (rule.ends or is_divergence(one.field)) for one, rule in pairs)


def _is_of_command(found: Difference) -> bool:
    """A command has its outcome before the states of the sites have any consequence."""
    return found.field.endswith((".status", ".stderr")) and not found.record
