"""Rules for races in which Slurm's result varies, and FLURM has one of its results."""

import re

from ...sequences.compare import Difference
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


def _is_failed_launch(at: Moment, found: Difference) -> bool:
    """srun has learnt of the failure and acted on it before the node's report has arrived."""
    job = job_in(found.record)
    hooks = (hook for name, hook, _ in at.new_hooks("Prolog") if job_in(name) == job)
    clients = (
        one for key, one in at.after.slurm.items() if key[0] == "srun" and job_in(key[1]) == job
    )
    if not any(hook.get("state") == "exit 1" for hook in hooks):
        return False
    is_cancelled = found.actual.split()[0] == "CANCELLED"
    is_by_srun = found.expected.startswith(("FAILED RaisedSignal:54", "CANCELLED by "))
    return is_cancelled and is_by_srun and any(one.get("status") == "182" for one in clients)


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
        "interrupted-step",
        "Whether `sacct` names the user whose Ctrl-C has ended a step",
        r"sacct-step\.State",
        _is_interrupted_step,
    ),
    Rule(
        "failed-launch",
        "`Prolog` fails at the launch of a step",
        r"job\.JobState|sacct-step\.State",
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
