"""The entry point of ci/differential."""

import os
import sys
from argparse import Namespace
from collections import Counter
from itertools import groupby

from . import conf, report, store
from .arguments import build_parser
from .cases import case_named, cluster_named, draw_cases
from .compare import SHAPE, matching, unaccepted
from .comparison import Comparison, Results
from .model import REFERENCE, Case, Job, Side
from .session import SandboxError


def main() -> int:
    parser = build_parser()
    arguments = parser.parse_args()
    if os.geteuid() != 0 and not arguments.list:
        parser.error("run as root: every cluster gets its own namespaces")
    try:
        return _run(arguments)
    except (ValueError, SandboxError) as error:
        print(f"ci/differential: {error}", file=sys.stderr)
        return 2


def _run(arguments: Namespace) -> int:
    comparison = Comparison(arguments.clients, arguments.parallel)
    cases = _select(arguments, comparison)
    if arguments.list:
        _print_cases({case: [] for case in cases}, [])
        return 0
    if arguments.record:
        outcomes = Counter(comparison.record(cases))
        if arguments.full:
            _print_cases({case: [] for case in cases}, comparison.references)
        counts = (f"{count} {outcome}" for outcome, count in outcomes.most_common())
        print(f"{outcomes.total()} new answers", *counts, sep=", ")
        return 0
    if arguments.self_check:
        results = comparison.self_check(cases)
    else:
        results = comparison.stored(cases) if arguments.report else comparison.run(cases)
    if not results and not arguments.differing:
        raise ValueError("none of these jobs has run on FLURM yet")
    _print_results(arguments, comparison, results)
    is_older = arguments.clients != REFERENCE
    pattern = SHAPE if is_older else ""
    report.print_accepted({case: matching(found, pattern) for case, found in results.items()})
    percent, required = _agreement(results, "", "every field"), 100 if arguments.topology else 99
    if is_older:
        percent, required = _agreement(results, SHAPE, "refusal and shape"), 100
    if arguments.min_agreement is not None:
        required = arguments.min_agreement
    return 0 if percent >= required else 1


def _agreement(results: Results, pattern: str, subject: str) -> float:
    """Prints and returns the percentage of jobs whose matching fields agree or are accepted."""
    agreeing = sum(not unaccepted(differences, pattern) for differences in results.values())
    percent = 100 * agreeing / len(results) if results else 100
    print(f"{agreeing} of {len(results)} jobs ({percent:.2f} %) agree in {subject}")
    return percent


def _select(arguments: Namespace, comparison: Comparison) -> list[Case]:
    cases = [case_named(name) for name in arguments.cases]
    for text in arguments.job or []:
        cases.append(Case(arguments.cluster, cluster_named(arguments.cluster), Job.parse(text)))
    cases = cases or draw_cases(arguments.seed, arguments.jobs, arguments.first, arguments.topology)
    if arguments.differing:
        stored = comparison.stored(cases)
        return [case for case, found in stored.items() if unaccepted(found, arguments.field)]
    return cases


def _print_results(arguments: Namespace, comparison: Comparison, results: Results) -> None:
    shown = {case: matching(found, arguments.field) for case, found in results.items()}
    new = ((case, unaccepted(found, "")) for case, found in shown.items())
    differing = {case: found for case, found in new if found}
    if arguments.full:
        _print_cases(shown, [*comparison.references, comparison.flurm])
    elif arguments.cases or arguments.job or arguments.details:
        _print_cases({case: found for case, found in shown.items() if found}, [])
    else:
        report.print_groups(differing)
    if arguments.shrink and not arguments.self_check:
        simplest: dict[str, Case] = {}
        for case in sorted(differing, key=lambda case: len(str(case.job))):
            simplest.setdefault(differing[case][0].field.kind, case)
        for kind, case in list(simplest.items())[: arguments.shrink]:
            _print_cases(comparison.shrink(case, kind), [])


def _print_cases(results: Results, sides: list[Side]) -> None:
    for cluster, cases in groupby(results, lambda case: case.cluster):
        print(f"\n{conf.describe(cluster)}")
        for case in cases:
            report.print_case(case, results[case])
            for side in sides:
                if store.has_answer(side, case):
                    report.print_answer(side, store.load_answer(side, case), cluster)


if __name__ == "__main__":
    sys.exit(main())
