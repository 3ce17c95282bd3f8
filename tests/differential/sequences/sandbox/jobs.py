"""The jobs of a sequence: their scripts, their states, and names that do not depend on job IDs.

The Nth submission is JN, also if it is refused, and a task of an array is JN_INDEX.
"""

import os
import re
from collections.abc import Callable
from typing import NamedTuple

from ...conf import DIRECTORY
from ...draw.dice import Dice
from ..conf import FIRST_JOB_ID, JOB_ID, SCRIPT
from ..model import OWNER
from .clients import run
from .clock import Clock

# With the argument `checkpoint`, the script exits cleanly on SIGTERM.
_SCRIPT_TEXT = f"""\
#!/bin/sh
[ "$1" != checkpoint ] || trap 'exit 0' TERM
fifo={DIRECTORY}/tmp/job-$SLURM_JOB_ID
[ -p "$fifo" ] || /bin/mkfifo "$fifo"
read -r status <> "$fifo"
exit "$status"
"""
_UNKNOWN_ID = str(FIRST_JOB_ID + 998)


class Job(NamedTuple):
    """A line of squeue."""

    id: str
    name: str
    state: str
    user: str
    is_batch: str
    reason: str


_PLACEHOLDERS: dict[str, Callable[[Job], bool]] = {
    "any": lambda job: True,
    "active": lambda job: job.state in ("PENDING", "RUNNING", "SUSPENDED"),
    "pending": lambda job: job.state == "PENDING",
    "running": lambda job: job.state == "RUNNING",
    "suspended": lambda job: job.state == "SUSPENDED",
    "held": lambda job: "held" in job.reason.lower(),
}


class Jobs:
    """The queue, as it was last read."""

    def __init__(self) -> None:
        self.listed: list[Job] = []
        self._submitted: dict[str, str] = {}
        self._names: dict[str, str] = {}
        SCRIPT.write_text(_SCRIPT_TEXT)
        SCRIPT.chmod(0o755)

    def add_submission(self, output: str) -> None:
        name = f"J{len(self._submitted) + 1}"
        found = re.search(rf'(?:job |Job |allocation |"job_id": ?|^)({JOB_ID})', output)
        self._submitted[name] = found[1] if found else _UNKNOWN_ID
        if found:
            self._names[found[1]] = name

    def refresh(self, clock: Clock) -> None:
        columns = "JobID:|,JobArrayID:|,State:|,UserName:|,BatchFlag:|,Reason:"
        result = run(clock, ["squeue", "-ahr", "--states=all", f"--Format={columns}"])
        if result.returncode:
            raise ChildProcessError(f"squeue failed: {result.stderr}")
        jobs = [Job(*line.split("|", 5)) for line in result.stdout.splitlines()]
        self.listed = sorted(job._replace(name=self.with_names(job.name)) for job in jobs)
        self._names = {job.id: f"id({job.name})" for job in self.listed} | self._names

    def are_stable(self) -> bool:
        """Whether no job is completing, and the script of every running one awaits its status."""
        running = (job for job in self.listed if job.state == "RUNNING" and job.is_batch == "1")
        is_completing = any(job.state == "COMPLETING" for job in self.listed)
        scripts = (job for job in running if not re.search(r"\+[1-9]", job.name))
        return not is_completing and all(_send(job, "") for job in scripts)

    def exit(self, name: str, status: str) -> bool:
        """Ends the script of a job, or of an array's first running task, if there is one."""
        jobs = (job for job in self.listed if name in (job.name, re.split("[_+]", job.name)[0]))
        running = (job for job in sorted(jobs, key=lambda job: job.name) if job.state == "RUNNING")
        return any(_send(job, f"{status}\n") for job in running)

    def with_names(self, text: str) -> str:
        return re.sub(JOB_ID, lambda found: self._names.get(found[0], "J0"), text)

    def with_ids(self, text: str) -> str:
        return re.sub(
            r"(?<![\w-])J\d+", lambda name: self._submitted.get(name[0], _UNKNOWN_ID), text
        )

    def resolve(self, command: str, dice: Dice) -> str:
        """Replaces each placeholder, such as `{pending}`, and `owner` with the first one's user."""
        owners = []
        accepted = [job for job in self.listed if "J0" not in job.name]

        def choose(placeholder: re.Match[str]) -> str:
            for kind in (placeholder[1], "active", "any"):
                if jobs := list(filter(_PLACEHOLDERS[kind], accepted)):
                    job = dice.pick(sorted(jobs, key=lambda job: job.name))
                    owners.append(job.user)
                    return job.name if dice.percent(50) else job.name.partition("_")[0]
            return "J0"

        command = re.sub(rf"\{{({'|'.join(_PLACEHOLDERS)})\}}", choose, command)
        return re.sub(f"^{OWNER}", owners[0] if owners else "alice", command)


def _send(job: Job, text: str) -> bool:
    try:
        fifo = os.open(DIRECTORY / f"tmp/job-{job.id}", os.O_WRONLY | os.O_NONBLOCK)
    except OSError:
        return False
    os.write(fifo, text.encode())
    os.close(fifo)
    return True
