"""What a rule may look at: the two sites before and after a command."""

import re
from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from .. import parse
from ..compare import submission
from ..model import Step
from ..parse import Record


class Site:
    """One side after a command."""

    def __init__(self, views: dict[str, str], before: dict[str, Record] | None = None) -> None:
        self.views = views
        # The jobs after the previous command.
        self.before = before or {}

    def followed_by(self, step: Step) -> "Site":
        return Site(step["views"], self.jobs)

    @cached_property
    def jobs(self) -> dict[str, Record]:
        return self.records("scontrol", "job")

    @property
    def succeeded(self) -> bool:
        return self.views.get("status") in ("0", "200")

    @property
    def errors(self) -> str:
        return self.views.get("stderr", "")

    def jobs_of(self, own: str, state: str) -> list[Record]:
        """The records of a submission that are in a state."""
        named = (record for name, record in self.jobs.items() if submission(name) == own)
        return [record for record in named if record["JobState"] == state]

    def records(self, view: str, kind: str) -> dict[str, Record]:
        found = parse.records(view, self.views.get(view, ""), "") if self.views.get(view) else {}
        return {name: record for (own, name), record in found.items() if own == kind}


def running_only_on(site: Site, other: Site) -> Iterator[tuple[str, Record]]:
    """The jobs, with their submissions, that have just started on `site` and wait on `other`."""
    for name, record in site.jobs.items():
        own = submission(name)
        states = (
            jobs.get(name, {}).get("JobState", "PENDING") for jobs in (site.before, other.jobs)
        )
        has_started = record["JobState"] == "RUNNING" and set(states) == {"PENDING"}
        if has_started and other.jobs_of(own, "PENDING"):
            yield own, record


class Job(NamedTuple):
    """A record that both sides have. `before` is Slurm's after the previous command, or empty."""

    submission: str
    slurm: Record
    flurm: Record
    before: Record

    def values(self, key: str) -> tuple[str, str]:
        return self.slurm.get(key, ""), self.flurm.get(key, "")


class Moment(NamedTuple):
    """The configuration, the commands so far, and the sites after the last one."""

    conf: tuple[str, ...]
    commands: tuple[str, ...]
    slurm: Site
    flurm: Site

    def has_setting(self, pattern: str) -> bool:
        return any(re.match(pattern, line) for line in self.conf)

    def runs(self, pattern: str) -> bool:
        return bool(re.search(pattern, self.commands[-1]))

    def has_run(self, pattern: str) -> bool:
        return any(re.search(pattern, command) for command in self.commands)

    def has_qos(self, name: str, setting: str) -> bool:
        """Whether a command has given a QOS a setting that matches."""
        return self.has_run(rf"sacctmgr .*\bqos {re.escape(name)} (.* )?{setting}")

    def jobs(self) -> Iterator[Job]:
        for name, record in self.slurm.jobs.items():
            if other := self.flurm.jobs.get(name):
                yield Job(submission(name), record, other, self.slurm.before.get(name, {}))

    def updated_jobs(self, field: str) -> Iterator[Job]:
        """The records of the job of which the last command has set a field, on both sides."""
        is_update = self.runs(rf'(?i)scontrol update JobId=.* {field}=|POST .*/job/J.*"{field}"')
        if is_update and self.slurm.succeeded and self.flurm.succeeded:
            yield from (it for it in self.jobs() if it.submission == submission(self.commands[-1]))
