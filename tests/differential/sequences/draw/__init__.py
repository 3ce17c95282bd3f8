"""Draws sites and commands from a seed."""

import re
from collections.abc import Callable

from ...draw.dice import Dice
from ...model import REFERENCE
from ..model import API, MIGRATE, SETUP, Sequence
from . import administration, jobs, rest
from .site import Site

FIRST_SUBMISSIONS = 4
OTHER_COMMANDS = 10

_COMMANDS: dict[Callable[[Dice, Site], str], int] = {
    jobs.submit: 28,
    jobs.update: 16,
    jobs.control: 13,
    jobs.cancel: 6,
    jobs.finish: 7,
    jobs.wait: 1,
    administration.sacctmgr: 10,
    administration.scontrol: 5,
    administration.query: 4,
    rest.get: 3,
    rest.change_job: 4,
    rest.change_catalog: 3,
}
_ROLLUP = "root: sacctmgr -i roll 2026-01-05T08:00 2026-01-05T09:00"
_REPORTS = tuple(
    f"root: sreport -P -t seconds {report}"
    for report in (
        "cluster AccountUtilizationByUser",
        "cluster UserUtilizationByAccount -T cpu,mem,billing",
        "cluster utilization",
        "user top",
        "job SizesByAccount",
    )
)
_PERIODS = (
    " start=2026-01-05T08:00 end=2026-01-05T09:00",
    " start=2026-01-05 end=2026-01-06",
    " start=2026-01-01 end=2026-02-01",
    " start=2026-01-05 end=now",
)


def draw_sequence(seed: int, number: int) -> Sequence:
    dice = Dice(f"sequence {seed}/{number}")
    site = Site(dice)
    commands = [f"{SETUP}: {command}" for command in site.setup]
    commands += [jobs.submit(dice, site, is_first=n == 0) for n in range(FIRST_SUBMISSIONS)]
    commands += [dice.weighted(_COMMANDS)(dice, site) for _ in range(OTHER_COMMANDS)]
    return Sequence(f"{seed}/{number}", tuple(site.conf), tuple(commands))


def with_migration(drawn: Sequence, release: str, key: str) -> Sequence:
    """Inserts a migration at a point after the first command, which `key` determines.

    Usage is reported at some later point, in half of the sequences after a copy of the accounting.
    """
    # The requests are those of the newest slurmrestd.
    commands = [one for one in drawn.commands if release == REFERENCE or f"/{API}/" not in one]
    commands = [_for_release(command, release) for command in commands]
    first = next(n for n, one in enumerate(commands) if not one.startswith(SETUP)) + 1
    dice = Dice(f"migration {key}")
    point = dice.pick(range(first, len(commands)))
    later = dice.pick(range(point, len(commands) + 1))
    copy = [f"{MIGRATE} accounting"] if dice.percent(50) else []
    commands[later:later] = [_ROLLUP, *copy, dice.pick(_REPORTS) + dice.pick(_PERIODS)]
    commands.insert(point, MIGRATE)
    return Sequence(drawn.name, drawn.conf, tuple(commands))


def _for_release(command: str, release: str) -> str:
    """Leaves out lists of QOS for 22.05, and suspension by the owner, a fault of 26.05.5."""
    command = re.sub(r"^owner(?=: scontrol (suspend|resume) )", "root", command)
    if release == "22.05" and "sacctmgr" not in command:
        command = re.sub(r"((?:-q |QOS=)\w+),\w+", r"\1", command)
    return command
