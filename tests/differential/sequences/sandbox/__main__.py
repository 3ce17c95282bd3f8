"""The process inside the namespaces. It reads one pickled request and writes the transcript."""

import os
import pickle
import resource
import subprocess
import sys

from ...model import Side
from ...sandbox import root
from ..model import RELOAD, USERS
from .clock import Clock
from .daemons import Daemons
from .runner import Runner

# Slurm's daemons close every possible descriptor when they fork.
OPEN_FILES = 4096


def main() -> None:
    sequence, side, side_root, shared, template = pickle.load(sys.stdin.buffer)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    os.setgroups([])
    directory = root.prepare(side_root, sequence.cluster, shared, USERS)
    first = Side(side.release) if sequence.migrates else side
    clock = Clock(directory, first)
    is_embedded = first.flurm and RELOAD not in sequence.commands
    daemons, database = Daemons(first, clock, is_embedded), None
    if template:
        subprocess.run(["cp", "-r", template, directory / "database"], check=True)
    if not first.flurm:
        database = daemons.start_database(directory / "database", directory / "log/database")
    root.enter(side_root)
    if database and not template:  # This run only creates the template.
        daemons.start_storage(sequence.cluster)
        database.terminate()
        database.wait()
    else:
        pickle.dump(Runner(clock, daemons, side).run(sequence), sys.stdout.buffer)


if __name__ == "__main__":
    main()
