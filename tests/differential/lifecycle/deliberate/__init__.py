"""One rule for each row of docs/reference/slurm-differences.md that counts as agreement."""

import re

from ...sequences.compare import Difference
from . import hetjobs, hooks, jobs, nodes, races
from .moment import Moment, Rule

RULES = (*hooks.RULES, *hetjobs.RULES, *jobs.RULES, *nodes.RULES, *races.RULES)


def rule_for(at: Moment, found: Difference) -> Rule | None:
    candidates = (rule for rule in RULES if re.fullmatch(rule.fields, found.field))
    return next((rule for rule in candidates if rule.explains(at, found)), None)
