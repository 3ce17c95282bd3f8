"""The process inside the namespaces. It runs one workload, and writes the files of its site."""

import os
import pickle
import re
import resource
import shlex
import subprocess
import sys

from ..conf import DIRECTORY
from ..sandbox import root
from ..sequences.conf import SCRIPT
from ..sequences.model import USERS
from ..sequences.sandbox import clients
from ..sequences.sandbox.__main__ import OPEN_FILES
from ..sequences.sandbox.clock import Clock
from ..sequences.sandbox.daemons import Daemons
from ..sequences.sandbox.runner import Runner
from .draw import Submission, Workload

# The jobs that are pending after so many minutes without a running one will never start.
_IDLE_MINUTES = 4


class WorkloadRunner(Runner):
    """Submits jobs in odd minutes and ends them in even ones, so that their order is recorded."""

    def export(self, workload: Workload, command: list[str]) -> str:
        self._daemons.start(workload.cluster)
        starts: dict[str, int] = {}
        requeued: set[str] = set()
        minute, last_busy = 0, workload.submissions[-1].at
        while minute < last_busy + _IDLE_MINUTES:
            minute += 1
            self._pass_minute()
            running = [job.name for job in self._jobs.listed if job.state == "RUNNING"]
            starts = {name: starts.get(name, minute) for name in running}
            last_busy = max(last_busy, minute if running else 0)
            for name in (it for it in running if minute % 2 == 0 and "+1" not in it):
                own = workload.submissions[int(re.split("[_+]", name)[0][1:]) - 1]
                ran = minute - starts[name]
                if own.requeue_after and ran >= own.requeue_after and name not in requeued:
                    requeued.add(name)
                    self._execute(f"root: scontrol requeue {name}")
                elif ran >= own.runs_for:
                    self._jobs.exit(name, "0")
            for submission in (it for it in workload.submissions if it.at == minute):
                self._submit(submission)
            self._settle()
        self._pass_minute()
        return clients.run(self._clock, command).stdout

    def _submit(self, submission: Submission) -> None:
        first, rest = SCRIPT.read_text().split("\n", 1)
        lines = (f"#SBATCH {option}\n" for option in submission.directives)
        script = SCRIPT.with_suffix(".sh")
        script.write_text(f"{first}\n{''.join(lines)}{rest}")
        self._execute(f"{submission.user}: sbatch {shlex.join(submission.options)} {script}")


def main() -> None:
    workload, command, side, side_root, shared, template = pickle.load(sys.stdin.buffer)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    os.setgroups([])
    directory = root.prepare(side_root, workload.cluster, shared, USERS)
    clock = Clock(directory, side)
    daemons = Daemons(side, clock, is_embedded=side.flurm)
    if template:
        subprocess.run(["cp", "-r", template, directory / "database"], check=True)
        daemons.start_database(directory / "database", directory / "log/database")
    root.enter(side_root)
    export = WorkloadRunner(clock, daemons, side).export(workload, command)
    files = {"export": export, "slurm.conf": (DIRECTORY / "slurm.conf").read_text()}
    pickle.dump(files, sys.stdout.buffer)


if __name__ == "__main__":
    main()
