"""Runs jobs on one cluster in a sandbox, which starts when it is first needed."""

import os
import pickle
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import cast

from . import store
from .answer import FAULTS, Answer, Startup
from .model import Case, Cluster, Job, Side

# Resolved once, so that a run uses one build even if a link changes.
FLURM_BIN_DIR = Path(os.environ.get("FLURM_BIN_DIR", "target/debug")).resolve()

_PACKAGE = Path(__file__).resolve().parent
_PROGRAMS = {
    "probe": ("probe.c", "-static"),
    "actor": ("actor.c", "-static"),
    "affinity.so": ("affinity.c", "-shared"),
    "clock.so": ("clock.c", "-shared"),
    "idle.so": ("idle.c", "-shared"),
}
_COMPILING = threading.Lock()
# The shell is process 1 and reaps orphans. When it ends, the kernel ends all the others.
SANDBOX = [
    *("unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"),
    *("sh", "-c", '"$@"; exit', "sh", sys.executable, "-BS", "-m"),
]


class SandboxError(Exception):
    """A cluster could not be started or ended unexpectedly."""


class Session:
    """One side of a comparison."""

    def __init__(self, side: Side, cluster: Cluster) -> None:
        self._side, self._cluster = side, cluster
        self._process: subprocess.Popen[bytes] | None = None

    def run(self, job: Job) -> Answer:
        """Runs a job, without reading or storing its answer."""
        if self._process is None:
            self._start()
        answer = cast(Answer, self._exchange(job))
        if answer["outcome"] in (*FAULTS, "failed"):  # A failed launch may drain a node.
            self.close()
        return answer

    def answer(self, case: Case) -> Answer:
        """Runs a case and stores the answer, unless Slurm has answered it before."""
        if not self._side.flurm and store.has_answer(self._side, case):
            return store.load_answer(self._side, case)
        answer = self.run(case.job)
        store.save_answer(self._side, case, answer)
        return answer

    def close(self) -> None:
        if process := self._process:
            self._process = None
            with suppress(BrokenPipeError):
                process.communicate()

    def _start(self) -> None:
        root, shared = directories(self._side)
        self._process = subprocess.Popen(
            [*SANDBOX, "differential.sandbox"],
            cwd=_PACKAGE.parent,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        startup = cast(Startup, self._exchange((self._cluster, self._side, root, shared)))
        store.save_startup(self._side, self._cluster, startup)

    def _exchange(self, request: object) -> object:
        assert self._process and self._process.stdin and self._process.stdout
        try:
            pickle.dump(request, self._process.stdin)
            self._process.stdin.flush()
            return pickle.load(self._process.stdout)
        except (EOFError, BrokenPipeError) as error:
            self.close()
            raise SandboxError(f"the sandbox of {self._side} ended; see above") from error


def directories(side: Side) -> tuple[Path, dict[str, Path]]:
    """Returns the root directory of a sandbox, and the directories to mount in it."""
    release = side.release
    root = Path("/") if release == "22.05" else store.CACHE / f"side-{release}"
    if not (root / "usr/bin/srun").exists():
        raise SandboxError(f"Slurm {release} is missing: run `ci/test packages guests`")
    shared = {"programs": _compile_programs()}
    if side.flurm:
        if not (FLURM_BIN_DIR / "flurmctld").exists():
            raise SandboxError(f"no flurmctld in {FLURM_BIN_DIR}: set FLURM_BIN_DIR")
        shared["flurm"] = FLURM_BIN_DIR
    return root, shared


def _compile_programs() -> Path:
    """Returns the directory with the probe and the libraries."""
    sources = _PACKAGE / "sandbox"
    text = "".join((sources / source).read_text() for source, _ in _PROGRAMS.values())
    directory = store.DIRECTORY / f"programs-{store.digest(text)}"
    with _COMPILING:
        directory.mkdir(parents=True, exist_ok=True)
        directory.chmod(0o755)
        for name, (source, kind) in _PROGRAMS.items():
            if not (directory / name).exists():
                new = directory / f"{name}.{os.getpid()}"
                subprocess.run(["cc", "-O", "-fPIC", kind, "-o", new, sources / source], check=True)
                new.chmod(0o755)
                new.replace(directory / name)
    return directory
