"""What a rule can look at."""

import re
from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

from ...sequences.compare import Difference
from ...sequences.parse import Record, Records
from ..model import SUBMITTERS

ACTIVE = ("RUNNING", "CONFIGURING", "STOPPED", "SUSPENDED", "COMPLETING")


class Sites(NamedTuple):
    """The records of both sides after a command."""

    slurm: Records
    flurm: Records

    def of(self, kind: str, name: str) -> tuple[Record, Record]:
        """A record that a side lacks is empty."""
        return self.slurm.get((kind, name), {}), self.flurm.get((kind, name), {})


class Moment(NamedTuple):
    """The configuration, the commands so far, and the sites before and after the last one."""

    conf: tuple[str, ...]
    commands: tuple[str, ...]
    before: Sites
    after: Sites

    def runs(self, pattern: str) -> re.Match[str] | None:
        return re.search(pattern, self.commands[-1])

    def submissions(self) -> dict[str, str]:
        """The command that has submitted each job."""
        commands = (command for command in self.commands if command.split()[1] in SUBMITTERS)
        return {f"J{number}": command for number, command in enumerate(commands, 1)}

    def submission(self, record: str) -> str:
        """The command that has submitted the job which a record's name has."""
        return self.submissions().get(job_in(record), ": -")

    def new_hooks(self, kind: str) -> Iterator[tuple[str, Record, Record]]:
        """The hooks of a kind that have started or changed on Slurm during the last command."""
        for key, record in self.after.slurm.items():
            if key[1].startswith(f"{kind} ") and record != self.before.slurm.get(key):
                yield key[1], *self.after.of(*key)

    def has_epilog(self) -> bool:
        return any(re.search(r"\bEpilog=", text) for text in (*self.conf, *self.commands))

    def jobs_ended_on_slurm(self) -> Iterator[Record]:
        """The jobs that had nodes before the last command and no longer run, as they were then."""
        for key, job in self.before.slurm.items():
            if key[0] == "job" and job["JobState"] in ACTIVE:
                after = self.after.slurm.get(key, {})
                if after.get("JobState") not in ACTIVE or restarts(after) > restarts(job):
                    yield job

    def failed_prologs(self) -> set[str]:
        """The jobs, as hooks name them, whose `Prolog` has failed during the last command."""
        hooks = self.new_hooks("Prolog")
        return {name.split()[1] for name, hook, _ in hooks if hook.get("state") == "exit 1"}


class Rule(NamedTuple):
    """Recognizes one row."""

    name: str
    # The row's first cell.
    row: str
    # A pattern for the fields that it can explain.
    fields: str
    explains: Callable[[Moment, Difference], bool]
    # Whether the sites go different ways, so that the comparison ends at that command.
    ends: bool = False


def nodes(job: Record) -> set[str]:
    names: set[str] = set()
    for prefix, ranges in re.findall(r"([a-z]+)(\d+|\[.*?\])", job.get("NodeList", "")):
        for first, last in re.findall(r"(\d+)-?(\d*)", ranges):
            names.update(f"{prefix}{n}" for n in range(int(first), int(last or first) + 1))
    return names


def flags(node: Record) -> set[str]:
    return set(node.get("State", "").split("+"))


def restarts(job: Record) -> int:
    return int(job.get("Restarts", "0"))


def job_in(record: str) -> str:
    """The submission that a record's name refers to, such as J2."""
    found = re.search(r"J\d+", record)
    return found[0] if found else ""


def lines_only_in(text: str, other: str) -> list[str]:
    return list((Counter(text.splitlines()) - Counter(other.splitlines())).elements())
