"""Slurm's transcripts of a few sequences, which the gate replays without Slurm's daemons."""

import json
import lzma
from pathlib import Path

from ..sequences.corpus import ATTEMPTS_MAX
from ..sequences.model import Sequence, Transcript
from ..sequences.report import Result
from ..sequences.session import FLURM
from . import session
from .compare import compare

PATH = Path(__file__).with_name("slurm-26.05.json.xz")


def load() -> dict[Sequence, Transcript]:
    entries = json.loads(lzma.decompress(PATH.read_bytes()))
    return {Sequence(name, tuple(conf), ()).as_run(steps): steps for name, conf, steps in entries}


def save(results: list[Result]) -> None:
    entries = [(one.sequence.name, one.sequence.conf, one.expected) for one in results]
    PATH.write_bytes(lzma.compress(json.dumps(entries).encode(), preset=9))


def replay(sequence: Sequence, expected: Transcript) -> Result:
    for attempt in range(1, ATTEMPTS_MAX + 1):
        actual = session.run(sequence, FLURM)
        differences = compare(expected, actual, sequence.conf)
        if not differences or "fault" in actual[-1]["views"]:
            break
        print(f"CI: sequence {sequence.name} differs in {differences[0].field}, attempt {attempt}")
    return Result(sequence, expected, actual, differences)
