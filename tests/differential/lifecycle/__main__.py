"""The entry point of `ci/differential lifecycle`."""

import os
import re
import sys
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from ..model import REFERENCE, Side
from ..sequences.arguments import build_parser
from ..sequences.model import Sequence
from ..sequences.report import Result
from ..sequences.session import FLURM
from ..session import SandboxError
from . import corpus, report, session
from .compare import compare, compare_with_any, is_strict
from .draw import draw_sequence

# Slurm has races of its own. Outcomes, orders and counts must match one of this many recordings.
_RECORDINGS_MAX = 4


def main() -> int:
    parser = build_parser()
    parser.prog = "ci/differential lifecycle"
    parser.set_defaults(min_agreement=95, parallel=4)
    arguments = parser.parse_args()
    if arguments.migrate or arguments.strict:
        parser.error("--migrate and --strict belong to `ci/differential sequences`")
    if os.geteuid() != 0 and not arguments.list:
        parser.error("run as root: every site gets its own namespaces")
    try:
        return _replay_corpus(arguments) if arguments.corpus else _run(arguments)
    except (OSError, ValueError, SandboxError) as error:
        print(f"ci/differential: {error}", file=sys.stderr)
        return 2


def _run(arguments: Namespace) -> int:
    numbers = range(arguments.first, arguments.first + arguments.count)
    sequences = list(map(_named, arguments.names or (f"{arguments.seed}/{n}" for n in numbers)))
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
    failed = [result.sequence.name for result in results if is_strict(result.differences)]
    print(f"{len(failed)} of {len(results)} differ in an outcome, an order or a count", *failed)
    good = sum(not result.differences for result in results)
    percent = 100 * good / len(results)
    verdict = "are recorded" if arguments.record else "agree in every field"
    print(f"{good} of {len(results)} sequences ({percent:.1f} %) {verdict}")
    if arguments.export:
        if good < len(results):
            return 1
        corpus.save(results)
    return 0 if not failed and percent >= arguments.min_agreement else 1


def _replay_corpus(arguments: Namespace) -> int:
    recorded = corpus.load()
    with ThreadPoolExecutor(arguments.parallel) as pool:
        results = list(pool.map(corpus.replay, recorded, recorded.values()))
    differing = [result for result in results if result.differences]
    for result in differing:
        report.print_sequence(result, arguments.field, arguments.show)
    print(f"CI: {len(results) - len(differing)} of {len(results)} recorded sequences agree")
    return 1 if differing else 0


def _named(name: str) -> Sequence:
    if drawn := re.fullmatch(r"(\d+)/(\d+)", name):
        return draw_sequence(int(drawn[1]), int(drawn[2]))
    return Sequence.parse(name, Path(name).read_text())


def _result(arguments: Namespace, sequence: Sequence) -> Result | None:
    slurm = Side(REFERENCE)
    obtain = session.stored if arguments.report else session.answer
    if not (expected := obtain(sequence, slurm)):
        return None
    if arguments.record:
        return Result(sequence, expected, [], compare(expected, expected))
    last = session.stored(sequence, FLURM) if arguments.differing else None
    if last and not compare(expected, last, sequence.conf):
        return Result(sequence, expected, last, [])
    actual = session.run(sequence, slurm) if arguments.self_check else obtain(sequence, FLURM)
    if not actual:
        return None
    numbers = range(1, 1 if arguments.self_check else _RECORDINGS_MAX)
    others = filter(None, (obtain(sequence, slurm, number) for number in numbers))
    expected, differences = compare_with_any(expected, others, actual, sequence.conf)
    return Result(sequence, expected, actual, differences)


if __name__ == "__main__":
    sys.exit(main())
