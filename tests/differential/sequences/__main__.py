"""The entry point of `ci/differential sequences`."""

import os
import re
import sys
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from ..model import REFERENCE, Side
from ..session import SandboxError
from . import corpus, migration, report, session
from .arguments import build_parser
from .compare import compare, is_divergence
from .deliberate import compare_with_rules
from .draw import draw_sequence, with_migration
from .model import Sequence, Transcript
from .report import Result


def main() -> int:
    parser = build_parser()
    arguments = parser.parse_args()
    if os.geteuid() != 0 and not arguments.list:
        parser.error("run as root: every site gets its own namespaces")
    try:
        return _replay_corpus(arguments) if arguments.corpus else _run(arguments)
    except (OSError, ValueError, SandboxError) as error:
        print(f"ci/differential: {error}", file=sys.stderr)
        return 2


def _run(arguments: Namespace) -> int:
    numbers = range(arguments.first, arguments.first + arguments.count)
    names = arguments.names or (f"{arguments.seed}/{n}" for n in numbers)
    sequences = [_named(name, arguments.migrate, arguments.seed) for name in names]
    if arguments.list:
        print(*(f"# {sequence.name}\n{sequence}" for sequence in sequences), sep="\n\n")
        return 0
    with ThreadPoolExecutor(arguments.parallel) as pool:
        results = list(filter(None, pool.map(partial(_result, arguments), sequences)))
    if not results:
        raise ValueError("none of these sequences has run on both sides yet")
    if arguments.names:
        for result in results:
            report.print_sequence(result, arguments.field, arguments.show)
    else:
        report.print_fields(results, arguments.field, arguments.examples)
    report.print_rules(results)
    diverging = sum(is_divergence(one.field) for result in results for one in result.differences)
    print(f"{diverging} of {len(results)} sequences diverge in a status, state or node list")
    good = sum(not result.differences for result in results)
    percent = 100 * good / len(results)
    verdict = "are recorded" if arguments.record else "agree in every field"
    if deliberate := sum(bool(result.rules) and not result.differences for result in results):
        verdict += f", {deliberate} of them but for deliberate differences"
    if _attributes(arguments):
        migration.print_summary(results)
        verdict = "have no difference that the migration causes"
    print(f"{good} of {len(results)} sequences ({percent:.1f} %) {verdict}")
    if arguments.export:
        if good < len(results) or deliberate:
            return 1
        corpus.save(results)
    return 0 if percent >= arguments.min_agreement else 1


def _replay_corpus(arguments: Namespace) -> int:
    recorded = corpus.load()
    with ThreadPoolExecutor(arguments.parallel) as pool:
        results = list(pool.map(corpus.replay, recorded, recorded.values()))
    differing = [result for result in results if result.differences]
    for result in differing:
        report.print_sequence(result, arguments.field, arguments.show)
    print(f"CI: {len(results) - len(differing)} of {len(results)} recorded sequences agree")
    return 1 if differing else 0


def _named(name: str, release: str | None, seed: int) -> Sequence:
    if drawn := re.fullmatch(r"(\d+)/(\d+)", name):
        sequence, key = draw_sequence(int(drawn[1]), int(drawn[2])), name
    else:
        sequence, key = Sequence.parse(name, Path(name).read_text()), f"{seed} {Path(name).name}"
    return with_migration(sequence, release, key) if release and not sequence.migrates else sequence


def _result(arguments: Namespace, drawn: Sequence) -> Result | None:
    slurm, flurm = (Side(arguments.migrate or REFERENCE, kind) for kind in (False, True))
    obtain = session.stored if arguments.report else session.answer
    if not (expected := obtain(drawn, slurm)):
        return None
    sequence = drawn.as_run(expected)
    if arguments.record or "fault" in expected[-1]["views"]:
        return Result(sequence, expected, [], compare(expected, expected))

    def compared(actual: Transcript) -> Result:
        if not (arguments.migrate or arguments.strict or arguments.self_check):
            found, rules = compare_with_rules(sequence, expected, actual)
            return Result(sequence, expected, actual, found, rules=frozenset(rules))
        result = Result(sequence, expected, actual, compare(expected, actual))
        return migration.attribute(result, arguments) if _attributes(arguments) else result

    if (
        arguments.differing
        and (last := session.stored(sequence, flurm))
        and not (result := compared(last)).differences
    ):
        return result
    actual = session.run(sequence, slurm) if arguments.self_check else obtain(sequence, flurm)
    return compared(actual) if actual else None


def _attributes(arguments: Namespace) -> bool:
    is_plain = arguments.strict or arguments.record or arguments.self_check
    return bool(arguments.migrate) and not is_plain


if __name__ == "__main__":
    sys.exit(main())
