"""The process inside the namespaces. It reads one pickled request and writes the transcript."""

import os
import pickle
import resource
import signal
import subprocess
import sys

from ...sandbox import root
from ...sequences.model import USERS
from ...sequences.sandbox.__main__ import OPEN_FILES
from .actors import Actors
from .clock import Clock
from .daemons import Daemons
from .runner import Runner

# Clients put their limits into the job's environment, and these defaults vary with the machine.
_LIMITS = {
    resource.RLIMIT_CORE: 0,
    resource.RLIMIT_MEMLOCK: 64 << 10,
    resource.RLIMIT_NOFILE: OPEN_FILES,
    resource.RLIMIT_NPROC: 4096,
    resource.RLIMIT_STACK: 8 << 20,
}


def main() -> None:
    sequence, side, side_root, shared, template, cpu = pickle.load(sys.stdin.buffer)
    for kind, limit in _LIMITS.items():
        resource.setrlimit(kind, (limit, limit))
    os.setgroups([])
    # An actor can preempt the sender of a signal only on the same CPU.
    os.sched_setaffinity(0, {cpu})
    # Under nohup or in the background, the clients would inherit that these are ignored.
    for inherited in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        signal.signal(inherited, signal.SIG_DFL)
    directory = root.prepare(side_root, sequence.cluster, shared, USERS)
    actors = Actors(directory)
    clock = Clock(directory, side, actors.serve)
    daemons = Daemons(side, clock, sequence.cluster)
    if template:
        subprocess.run(["cp", "-r", template, directory / "database"], check=True)
        daemons.start_database(directory / "database", directory / "log/database")
    root.enter(side_root)
    os.chdir("/")  # Hooks inherit the directory of their daemon, which is this one under systemd.
    pickle.dump(Runner(clock, daemons, actors).run(sequence), sys.stdout.buffer)


if __name__ == "__main__":
    main()
