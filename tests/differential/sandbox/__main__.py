"""The process inside the namespaces. It exchanges pickles with a `Session` over standard I/O."""

import os
import pickle
import resource
import sys

from .. import conf
from ..answer import Startup
from . import daemons, root
from .capture import Capture
from .job import run_job

# Slurm's daemons close every possible descriptor when they fork.
OPEN_FILES = 4096
# Jobs see it as SLURM_PRIO_PROCESS, so stored answers must not depend on that of the caller.
NICENESS = 10


def _send(value: object) -> None:
    pickle.dump(value, sys.stdout.buffer)
    sys.stdout.buffer.flush()


def main() -> None:
    cluster, side, side_root, shared = pickle.load(sys.stdin.buffer)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    root.prepare(side_root, cluster, shared)
    root.enter(side_root)
    capture = None if side.flurm else Capture(len(cluster.nodes))
    try:
        check_alive = daemons.start(cluster, side)
    except OSError as error:
        sys.exit(f"{side}: {error}\n{daemons.log_tails()}")
    blockers = daemons.start_blockers(cluster)
    _send(Startup(files=conf.files(cluster, side), traffic=capture.take() if capture else []))
    while True:
        try:
            job = pickle.load(sys.stdin.buffer)
        except EOFError:
            return
        answer = run_job(job, side, blockers, check_alive)
        if capture:
            answer["traffic"] = capture.take()
        _send(answer)


if __name__ == "__main__":
    main()
