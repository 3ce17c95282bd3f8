"""Runs the same jobs under slurmd 26.05 and flurmd, and compares what the node's programs see."""

import argparse
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from differential.session import SandboxError

from . import accepted, sandbox
from .conf import CONFIGURATIONS
from .observe import Facts

SIDES = ("slurm", "flurm")
# The exporter reads the memory controller, which these configurations have.
_TOOL_CONFIGURATIONS = ("v1", "hybrid-tmpfs")


def _run(module: str, name: str) -> list[Facts]:
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda side: sandbox.run(f"node_view.{module}", side, name), SIDES))


def differences(slurm: Facts, flurm: Facts) -> Iterator[tuple[str, str]]:
    """Yields phases and differences. What exists on one side only counts as one difference."""
    for key in sorted(slurm | flurm):
        phase, subject, attribute = key.split(" | ")
        exists = f"{phase} | {subject} | exists"
        values = [side.get(key, "absent") for side in (slurm, flurm)]
        if values[0] != values[1] and (key == exists or (exists in slurm and exists in flurm)):
            yield phase, " | ".join([subject, attribute, *values])


def _compare(name: str, verbose: bool) -> bool:
    slurm, flurm = map(accepted.renamed, SIDES, _run("jobs", name))
    phases: dict[str, list[str]] = {}
    for phase, difference in differences(slurm, flurm):
        phases.setdefault(difference, []).append(phase)
    rows = {difference: accepted.row(f"{name} | {difference}") for difference in sorted(phases)}
    for difference, row in rows.items():
        if verbose or not row:
            verdict = f"accepted ({row})" if row else "FAILED"
            print(f"{verdict}: {name} | {difference} (in {', '.join(phases[difference])})")
    listed = sum(map(bool, rows.values()))
    print(f"{name}: {len(slurm)} facts, {len(rows)} differences, {listed} accepted", flush=True)
    return listed == len(rows)


def _check_tools(name: str) -> Iterator[bool]:
    for side, verdicts in zip(SIDES, _run("tools", name), strict=True):
        for check, failure in verdicts.items():
            print(f"{'FAILED' if failure else 'ok'}: {name}, {side}: {check} {failure}".strip())
            yield not failure


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="ci/node-view",
        description=__doc__,
        epilog="A difference is printed as: configuration | subject | attribute | Slurm | FLURM",
    )
    parser.add_argument("names", nargs="*", metavar="CONFIGURATION", help=", ".join(CONFIGURATIONS))
    parser.add_argument("--verbose", action="store_true", help="print accepted differences too")
    parser.add_argument(
        "--tools",
        action="store_true",
        help="run Node Health Check and slurm-job-exporter from FLURM_NHC and FLURM_EXPORTER",
    )
    options = parser.parse_args()
    if unknown := set(options.names) - set(CONFIGURATIONS):
        parser.error(f"unknown configuration: {', '.join(unknown)}")
    results: list[bool] = []
    for name in options.names or (_TOOL_CONFIGURATIONS if options.tools else CONFIGURATIONS):
        try:
            results += _check_tools(name) if options.tools else [_compare(name, options.verbose)]
        except SandboxError as error:
            print(f"FAILED: {error}", flush=True)
            results.append(False)
    print(f"{results.count(True)} passed, {results.count(False)} failed, 0 skipped")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
