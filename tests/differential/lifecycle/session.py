"""Runs sequences in sandboxes, and stores their transcripts."""

import os
import pickle
import subprocess
import threading
from collections import Counter
from pathlib import Path
from typing import cast

from .. import store
from ..model import Side
from ..sequences.model import Sequence, Transcript
from ..sequences.session import database_template
from ..session import SANDBOX, SandboxError, directories

# Raise this when a change in the sandbox changes transcripts.
VERSION = 6

_SANDBOXES_BY_CPU = Counter(dict.fromkeys(os.sched_getaffinity(0), 0))
_CHOOSING_CPU = threading.Lock()


def run(sequence: Sequence, side: Side) -> Transcript:
    """Runs a sequence on the least used CPU, without reading or storing its transcript."""
    template = None if side.flurm else database_template(side.release)
    request = (sequence, side, *directories(side), template)
    with _CHOOSING_CPU:
        cpu = _SANDBOXES_BY_CPU.most_common()[-1][0]
        _SANDBOXES_BY_CPU[cpu] += 1
    result = subprocess.run(
        [*SANDBOX, "differential.lifecycle.sandbox"],
        cwd=Path(__file__).resolve().parents[2],
        input=pickle.dumps((*request, cpu)),
        stdout=subprocess.PIPE,
        check=False,
    )
    with _CHOOSING_CPU:
        _SANDBOXES_BY_CPU[cpu] -= 1
    if result.returncode:
        raise SandboxError(f"the sandbox of {side} for {sequence.name} failed; see above")
    return cast(Transcript, pickle.loads(result.stdout))


def stored(sequence: Sequence, side: Side, recording: int = 0) -> Transcript | None:
    path = _path(sequence, side, recording)
    return cast(Transcript, store.read(path)) if path.exists() else None


def answer(sequence: Sequence, side: Side, recording: int = 0) -> Transcript:
    """Runs a sequence and stores the transcript, unless Slurm has run it before."""
    transcript = None if side.flurm else stored(sequence, side, recording)
    if not transcript or "fault" in transcript[0]["views"]:
        transcript = run(sequence, side)
        store.write(_path(sequence, side, recording), transcript)
    return transcript


def _path(sequence: Sequence, side: Side, recording: int) -> Path:
    name = store.digest(f"{VERSION} {sequence}") + (f"-{recording}" if recording else "")
    return store.DIRECTORY / "lifecycle" / str(side) / f"{name}.json.gz"
