"""Runs sequences on FLURM alone, and keeps each StateSaveLocation for `ci/record-logs`."""

import sys
from dataclasses import replace
from pathlib import Path

from ..conf import DIRECTORY
from . import session
from .draw import draw_sequence
from .model import Sequence


def main(output: str, *names: str) -> None:
    """Each name is a file, or the number of a sequence that seed 1 draws."""
    for name in names:
        path = Path(name)
        if name.isdigit():
            sequence = draw_sequence(1, int(name))
        else:
            sequence = Sequence.parse(name, path.read_text())
        state = Path(output, path.stem).resolve()
        state.mkdir(parents=True)
        sequence = replace(sequence, conf=(*sequence.conf, f"StateSaveLocation={DIRECTORY}/kept"))
        views = session.run(sequence, session.FLURM, {"kept": state})[-1]["views"]
        if "fault" in views:  # The log is valid up to there.
            print(f"{name} ended early: {views['fault'].splitlines()[0]}")


if __name__ == "__main__":
    main(*sys.argv[1:])
