"""The command line of ci/interfaces."""

import argparse
import gc
import sys
from pathlib import Path

from . import flags, record, serde, sources
from .build import FORMAT_VERSION, Build
from .crates import Workspace

PACKAGE = Path(__file__).resolve().parent


def main() -> int:
    parser = argparse.ArgumentParser("ci/interfaces", description="Reads cargo's JSON messages.")
    parser.add_argument(
        "--record", metavar="VERSION", help="add the build's interfaces as a release"
    )
    parser.add_argument("--source", type=Path, default=PACKAGE.parents[1], help="the built tree")
    arguments = parser.parse_args()
    # rustdoc's JSON is millions of objects, none of which becomes garbage.
    gc.disable()
    root = arguments.source.resolve()
    build = Build(root, sys.stdin)
    crates = build.crates()
    if (version := crates[0]["format_version"]) != FORMAT_VERSION:
        print(f"note: rustdoc writes format {version}; the check was written for {FORMAT_VERSION}")
    workspace = Workspace(crates)
    present = {
        *serde.facts(workspace, str(root)),
        *flags.facts(root, build.programs),
        *sources.facts(root),
    }
    recorded = record.read(PACKAGE / "released")
    waived = record.parse((PACKAGE / "changed.txt").read_text().splitlines())
    released = recorded - set(waived)
    subjects = record.group(released)
    breaks = list(record.breaks(subjects, record.group(present)))
    for message in dict.fromkeys(f"{subject}: {text}" for (subject, _), text in breaks):
        print(message)
    if arguments.record:
        with (PACKAGE / "released" / f"{arguments.record}.txt").open("x") as file:
            file.write(record.text(record.group(present - recorded)))
    failed = len({subject for (subject, _), _ in breaks})
    if failed:
        print("These break users of a release; see docs/development/interfaces.md.")
    print(f"{len(subjects) - failed} passed, {failed} failed, 0 skipped")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
