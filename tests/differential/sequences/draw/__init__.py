"""Draws sites and commands from a seed."""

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


def draw_sequence(seed: int, number: int) -> Sequence:
    dice = Dice(f"sequence {seed}/{number}")
    site = Site(dice)
    commands = [f"{SETUP}: {command}" for command in site.setup]
    commands += [jobs.submit(dice, site, is_first=n == 0) for n in range(FIRST_SUBMISSIONS)]
    commands += [dice.weighted(_COMMANDS)(dice, site) for _ in range(OTHER_COMMANDS)]
    return Sequence(f"{seed}/{number}", tuple(site.conf), tuple(commands))


def draw_migration(seed: int, number: int, release: str) -> Sequence:
    """Returns the sequence of that name, with a migration at some point after its first job."""
    drawn = draw_sequence(seed, number)
    # The requests are those of the newest slurmrestd.
    commands = [one for one in drawn.commands if release == REFERENCE or f"/{API}/" not in one]
    first = sum(command.startswith(SETUP) for command in commands) + 1
    commands.insert(Dice(f"migration {drawn.name}").pick(range(first, len(commands))), MIGRATE)
    return Sequence(drawn.name, drawn.conf, tuple(commands))
