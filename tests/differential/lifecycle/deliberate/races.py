"""Rules for races in which Slurm's result varies, and FLURM has one of its results."""

import re

from ...sequences.compare import ABSENT, Difference
from .moment import Moment, Rule, job_in, lines_only_in

_TERMINATION_LINE = re.compile(
    r".*error: \*+ STEP \S+ ON \w+ CANCELLED AT \S+ DUE (to SIGNAL Killed|TO TASK FAILURE) \*+"
    r"|srun: (Force Terminated \w+=\S+|forcing job termination|got SIGCONT|Job step aborted\b.*)"
)


def _is_interrupted_step(at: Moment, found: Difference) -> bool:
    is_interrupted = any(
        re.search(rf"kill {job_in(found.record)}\b.* INT", it) for it in at.commands
    )
    states = sorted((found.expected, found.actual))
    return is_interrupted and states[0] == "CANCELLED" and states[1].startswith("CANCELLED by ")


def _is_interrupted_twice(at: Moment, found: Difference) -> bool:
    was_pending = at.before.of("job", found.record)[0].get("JobState") == "PENDING"
    is_twice = at.runs(f"kill {job_in(found.record)} INT INT")
    return was_pending and bool(is_twice) and {found.expected, found.actual} == {"0:0", "0:2"}


def _is_failed_launch(at: Moment, found: Difference) -> bool:
    """On Slurm, srun or another node has acted before the report of the failure has arrived."""
    job = job_in(found.record)
    if job not in map(job_in, at.failed_prologs()):
        return False
    if found.field == "process.exists":
        return found.record.startswith("task ") and found.actual == ABSENT
    clients = (
        one for key, one in at.after.slurm.items() if key[0] == "srun" and job_in(key[1]) == job
    )
    is_by_srun = found.expected.startswith(("FAILED RaisedSignal:54", "CANCELLED by "))
    is_by_srun &= any(one.get("status") == "182" for one in clients)
    is_missing = found.expected.startswith("NODE_FAIL")
    return found.actual.split()[0] == "CANCELLED" and (is_by_srun or is_missing)


def _is_epilog_of_terminated_srun(at: Moment, found: Difference) -> bool:
    """The srun is a child of a script that this command has terminated."""
    hook = re.fullmatch(r"SrunEpilog (\S+)\.\d+ on n\d+( #\d+)?", found.record)
    scripts = (key for key in at.after.slurm if hook and key[1].startswith(f"script {hook[1]}."))

    def has_ended(key: tuple[str, str]) -> bool:
        was_running = at.before.slurm.get(key, {}).get("state") in ("running", "stopped")
        return was_running and all(it.get("state") != "running" for it in at.after.of(*key))

    return any(map(has_ended, scripts))


def _is_termination_message(_: Moment, found: Difference) -> bool:
    lines = lines_only_in(found.expected, found.actual) + lines_only_in(
        found.actual, found.expected
    )
    return all(map(_TERMINATION_LINE.fullmatch, lines))


RULES = (
    Rule(
        "interrupted-twice",
        "`ExitCode` of a pending job whose client gets two SIGINTs",
        r"job\.ExitCode",
        _is_interrupted_twice,
    ),
    Rule(
        "interrupted-step",
        "Whether `sacct` names the user whose Ctrl-C has ended a step",
        r"sacct-step\.State",
        _is_interrupted_step,
    ),
    Rule(
        "failed-launch",
        "`Prolog` fails at the launch of a step",
        r"job\.JobState|sacct-step\.State|process\.exists",
        _is_failed_launch,
        ends=True,
    ),
    Rule(
        "epilog-of-terminated-srun",
        "`SrunEpilog` of an srun that is terminated with its batch script",
        r"hook\.(exists|state|signals)",
        _is_epilog_of_terminated_srun,
    ),
    Rule(
        "termination-message",
        "The notices of an srun whose step is killed",
        r"srun\.output",
        _is_termination_message,
    ),
)
