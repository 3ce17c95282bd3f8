"""Answers on disk, by side, cluster and job. Slurm's are reused; FLURM's are the latest."""

import gzip
import hashlib
import json
import os
import tempfile
from functools import cache
from pathlib import Path
from typing import cast

from . import conf
from .answer import Answer, Startup
from .model import Case, Cluster, Side

CACHE = Path(os.environ.get("FLURM_CACHE", "/var/cache/flurm"))
DIRECTORY = CACHE / "differential"
# Raise this when a change in the sandbox changes answers.
VERSION = 1


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:20]


def has_answer(side: Side, case: Case) -> bool:
    return _answer_path(side, case).exists()


def load_answer(side: Side, case: Case) -> Answer:
    return cast(Answer, read(_answer_path(side, case)))


def save_answer(side: Side, case: Case, answer: Answer) -> None:
    write(_answer_path(side, case), answer)


def load_startup(side: Side, cluster: Cluster) -> Startup:
    return cast(Startup, read(_directory(side, cluster) / "startup.json.gz"))


def save_startup(side: Side, cluster: Cluster, startup: Startup) -> None:
    write(_directory(side, cluster) / "startup.json.gz", startup)


@cache
def _directory(side: Side, cluster: Cluster) -> Path:
    return DIRECTORY / str(side) / digest(f"{VERSION} {conf.FIXED} {conf.describe(cluster)}")


def _answer_path(side: Side, case: Case) -> Path:
    return _directory(side, case.cluster) / f"{digest(str(case.job))}.json.gz"


def read(path: Path) -> object:
    return json.loads(gzip.decompress(path.read_bytes()))


def write(path: Path, value: object) -> None:
    """Replaces a file atomically, because several runs may share the cache."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
        file.write(gzip.compress(json.dumps(value).encode(), compresslevel=1))
    Path(file.name).replace(path)
