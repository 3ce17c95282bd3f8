"""Runs sequences in sandboxes, and stores their transcripts."""

import pickle
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import cast

from .. import store
from ..model import REFERENCE, Side
from ..session import SANDBOX, SandboxError, directories
from .model import Sequence, Transcript

FLURM = Side(REFERENCE, flurm=True)
# Raise this when a change in the sandbox changes transcripts.
VERSION = 3

_DIRECTORY = store.DIRECTORY / "sequences"
_CREATING_TEMPLATE = threading.Lock()


def run(sequence: Sequence, side: Side, mounts: dict[str, Path] | None = None) -> Transcript:
    """Runs a sequence, without reading or storing its transcript."""
    has_slurmdbd = sequence.migrates or not side.flurm
    output = _sandbox(
        sequence, side, mounts or {}, database_template(side.release) if has_slurmdbd else None
    )
    return cast(Transcript, pickle.loads(output))


def stored(sequence: Sequence, side: Side) -> Transcript | None:
    path = _path(sequence, side)
    return cast(Transcript, store.read(path)) if path.exists() else None


def answer(sequence: Sequence, side: Side) -> Transcript:
    """Runs a sequence and stores the transcript, unless Slurm has completed it before."""
    transcript = None if side.flurm else stored(sequence, side)
    if not transcript or "fault" in transcript[-1]["views"]:
        transcript = run(sequence, side)
        store.write(_path(sequence, side), transcript)
    return transcript


def _path(sequence: Sequence, side: Side) -> Path:
    return _DIRECTORY / str(side) / f"{store.digest(f'{VERSION} {sequence}')}.json.gz"


def _sandbox(
    sequence: Sequence, side: Side, mounts: dict[str, Path], template: Path | None
) -> bytes:
    root, shared = directories(side)
    result = subprocess.run(
        [*SANDBOX, "differential.sequences.sandbox"],
        cwd=Path(__file__).resolve().parents[2],
        input=pickle.dumps((sequence, side, root, shared | mounts, template)),
        stdout=subprocess.PIPE,
        check=False,
    )
    if result.returncode:
        raise SandboxError(f"the sandbox of {side} for {sequence.name} failed; see above")
    return result.stdout


def database_template(release: str) -> Path:
    """Returns a data directory of MariaDB with slurmdbd's tables, which take seconds to create."""
    template = _DIRECTORY / f"database-{release}"
    with _CREATING_TEMPLATE:
        if not template.exists():
            _DIRECTORY.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=_DIRECTORY) as parent:
                new = Path(parent, "database")
                new.mkdir()
                _sandbox(Sequence("the database", (), ()), Side(release), {"database": new}, None)
                shutil.rmtree(new / "sys")
                if not template.exists():  # Another run may have been faster.
                    new.rename(template)
    return template
