"""The entry point of `ci/differential sequences`."""

import os
import re
import sys
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from ..session import SandboxError
from . import corpus, report, session
from .arguments import build_parser
from .compare import compare, is_divergence
from .draw import draw_sequence
from .model import Sequence
from .report import Result
from .session import FLURM, SLURM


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
    sequences = [
        _named(name) for name in arguments.names or (f"{arguments.seed}/{n}" for n in numbers)
    ]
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
    diverging = sum(is_divergence(one.field) for result in results for one in result.differences)
    print(f"{diverging} of {len(results)} sequences diverge in a status, state or node list")
    good = sum(not result.differences for result in results)
    percent = 100 * good / len(results)
    verdict = "are recorded" if arguments.record else "agree in every field"
    print(f"{good} of {len(results)} sequences ({percent:.1f} %) {verdict}")
    if arguments.export:
        if good < len(results):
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


def _named(name: str) -> Sequence:
    if drawn := re.fullmatch(r"(\d+)/(\d+)", name):
        return draw_sequence(int(drawn[1]), int(drawn[2]))
    return Sequence.parse(name, Path(name).read_text())


def _result(arguments: Namespace, drawn: Sequence) -> Result | None:
    obtain = session.stored if arguments.report else session.answer
    if not (expected := obtain(drawn, SLURM)):
        return None
    sequence = drawn.as_run(expected)
    if arguments.record or "fault" in expected[-1]["views"]:
        return Result(sequence, expected, [], compare(expected, expected))
    if (
        arguments.differing
        and (last := session.stored(sequence, FLURM))
        and not compare(expected, last)
    ):
        return Result(sequence, expected, last, [])
    actual = session.run(sequence, SLURM) if arguments.self_check else obtain(sequence, FLURM)
    return Result(sequence, expected, actual, compare(expected, actual)) if actual else None


if __name__ == "__main__":
    sys.exit(main())
