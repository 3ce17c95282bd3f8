"""Slurm's transcripts of a few sequences, which the gate replays without Slurm's daemons."""

import json
import lzma
from pathlib import Path

from . import session
from .compare import compare
from .model import Sequence, Transcript
from .report import Result

PATH = Path(__file__).with_name("slurm-26.05.json.xz")
# FLURM reacts to the first of two simultaneous events, such as the ends of two jobs. A wrong rule
# differs in every attempt.
ATTEMPTS_MAX = 3


def load() -> dict[Sequence, Transcript]:
    entries = json.loads(lzma.decompress(PATH.read_bytes()))
    return {Sequence(name, tuple(conf), ()).as_run(steps): steps for name, conf, steps in entries}


def save(results: list[Result]) -> None:
    entries = [(one.sequence.name, one.sequence.conf, one.expected) for one in results]
    PATH.write_bytes(lzma.compress(json.dumps(entries).encode(), preset=9))


def replay(sequence: Sequence, expected: Transcript) -> Result:
    for attempt in range(1, ATTEMPTS_MAX + 1):
        actual = session.run(sequence, session.FLURM)
        differences = compare(expected, actual)
        if not differences or "fault" in actual[-1]["views"]:
            break
        print(f"CI: sequence {sequence.name} differs in {differences[0].field}, attempt {attempt}")
    return Result(sequence, expected, actual, differences)
