"""Prints comparisons."""

from collections import defaultdict
from collections.abc import Mapping

from .answer import Answer
from .compare import Difference
from .fields import Field, Stage, fields
from .model import Case, Cluster, Side

EXAMPLES = 3
VALUE_WIDTH = 70


def print_case(case: Case, differences: list[Difference]) -> None:
    print(f"{case.name}: {case.job}")
    for field, expected, actual, rule in differences:
        note = f" (accepted: {rule})" if rule else ""
        print(f"    {_label(field)}: expected {' or '.join(expected)}, got {actual}{note}")


def print_accepted(results: Mapping[Case, list[Difference]]) -> None:
    """Prints the jobs in which each rule has accepted a difference."""
    by_rule: dict[str, list[str]] = defaultdict(list)
    for case, differences in results.items():
        for rule in {found.rule for found in differences if found.rule}:
            by_rule[rule].append(case.name)
    for rule, names in sorted(by_rule.items()):
        print(f"accepted in {len(names)} jobs: {rule} ({' '.join(names[:EXAMPLES])})")


def print_answer(side: Side, answer: Answer, cluster: Cluster) -> None:
    """Prints the clients' messages and every compared value."""
    print(f"--- {side}")
    print(answer["output"], *(step["output"] for step in answer["steps"]), sep="", end="")
    for field, value in sorted(fields(answer, cluster).items(), key=lambda x: (x[0].step, x[0])):
        print(f"{_label(field)} = {value}")


def print_groups(results: Mapping[Case, list[Difference]]) -> None:
    """Prints the differences by stage and field, with the simplest jobs as examples."""
    groups: dict[tuple[Stage, str], dict[Case, Difference]] = defaultdict(dict)
    earliest = {case: found[0].field.stage for case, found in results.items() if found}
    for case in sorted(earliest, key=lambda case: (-earliest[case], len(str(case.job)))):
        for found in results[case]:
            groups[found.field.stage, found.field.kind].setdefault(case, found)
    for stage in sorted({stage for stage, _ in groups}):
        count = list(earliest.values()).count(stage)
        print(f"{stage}: the earliest difference of {count} jobs")
        rows = [
            (sum(earliest[case] == stage for case in cases), len(cases), kind)
            for (own, kind), cases in groups.items()
            if own == stage
        ]
        for first, total, kind in sorted(rows, reverse=True):
            cases = groups[stage, kind]
            names = " ".join(case.name for case in list(cases)[:EXAMPLES])
            _, expected, actual, _ = next(iter(cases.values()))
            wanted = " or ".join(value[:VALUE_WIDTH] for value in expected)
            example = f"expected {wanted}, got {actual[:VALUE_WIDTH]}"
            print(f"  {first:4} of {total:<4} {kind} ({names}): {example}")


def _label(field: Field) -> str:
    return f"{field.kind} (step {field.step})" if field.step else field.kind
