"""Rules for prologs, epilogs and other programs."""

import re

from ...sequences.compare import ABSENT, Difference
from .moment import Moment, Rule, flags, job_in, nodes


def _is_task_environment(_: Moment, found: Difference) -> bool:
    if found.field.endswith((".SLURM_JOB_GID", ".SLURM_GTIDS", ".SLURM_NODEID")):
        return found.expected in ("0", ABSENT) and found.actual != ABSENT
    return found.expected == ABSENT


def _is_derived_status_of_srun(at: Moment, found: Difference) -> bool:
    is_of_srun = at.submission(found.record).split()[1] == "srun"
    status = at.after.of("hook", found.record)[1].get("env.SLURM_JOB_EXIT_CODE")
    code = at.after.of("sacct", job_in(found.record))[1].get("DerivedExitCode", "")
    is_recorded = code == f"0:{found.expected}"
    return is_of_srun and found.actual == "0" and (status == found.expected or is_recorded)


def _is_rerun_hook(at: Moment, found: Difference) -> bool:
    hook = re.fullmatch(r"((?:Prolog|Epilog) \S+ on (\w+))(?: #(\d+))?", found.record)
    if not hook or not at.runs(f": restart {hook[2]}$"):
        return False
    slurm, flurm = at.after.of("hook", f"{hook[1]} #{int(hook[3] or 1) + 1}")
    return (found.expected, found.actual) == ("running", "killed") and bool(flurm) and not slurm


def _is_signalled_task_prolog(at: Moment, found: Difference) -> bool:
    """FLURM has ended the prolog with its job or step, and Slurm has sent it nothing."""
    slurm, flurm = at.after.of("hook", found.record.replace("TaskEpilog", "TaskProlog"))
    is_ended = flurm.get("state", "").startswith(("die", "killed"))
    is_task = found.record.startswith(("TaskProlog", "TaskEpilog"))
    is_own = found.record.startswith("TaskProlog") != (found.field == "hook.after")
    return is_task and is_own and is_ended and slurm.get("signals") == ""


def _is_killed_by_controller(at: Moment, found: Difference) -> bool:
    was_running = at.before.of("hook", found.record)[0].get("state") == "running"
    is_killed = (found.expected, found.actual) == ("killed", "running")
    return "Slurmctld " in found.record and was_running and is_killed and bool(at.runs(": reconf"))


def _is_epilog_on_lost_node(at: Moment, found: Difference) -> bool:
    hook = re.fullmatch(r"Epilog (\S+) on (\w+)", found.record)
    if not hook or found.expected != ABSENT:
        return False
    job, node = at.after.of("job", hook[1])[0], at.after.of("node", hook[2])[0]
    has_shrunk = "--no-kill" in at.submission(found.record) and hook[2] not in nodes(job)
    has_ended_before = job.get("JobState") == "TIMEOUT" and at.runs(f": boot {hook[2]}")
    return "DOWN" in flags(node) and bool(has_shrunk or has_ended_before)


def _is_failed_epilog_on_booted_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    here = (one for name, one, _ in at.new_hooks("Epilog") if f" on {found.record}" in name)
    has_failed = any(hook.get("state") == "exit 1" for hook in here)
    return bool(at.runs(f": boot {found.record}")) and flurm == slurm | {"DRAIN"} and has_failed


def _is_dynamic_configuration(_: Moment, found: Difference) -> bool:
    return bool(re.search(r" on d\d", found.record)) and "/conf-dynamic/" in found.actual


RULES = (
    Rule(
        "hook-container",
        "`FLURM_CONTAINER` in the environment of prologs, epilogs and other programs",
        r"\w+\.env\.FLURM_CONTAINER",
        lambda _, found: found.expected == ABSENT,
    ),
    Rule(
        "power-program-environment",
        "`SLURM_CLUSTER_NAME` for power and reboot programs,"
        " and `SLURMD_NODENAME` for the `RebootProgram` of a node",
        r"(Suspend|Resume|ResumeFail|Reboot)Program\.env\.SLURM_CLUSTER_NAME"
        r"|RebootProgram\.env\.SLURMD_NODENAME",
        lambda _, found: found.expected == ABSENT,
    ),
    Rule(
        "task-epilog-environment",
        "Environment of task epilogs",
        r"TaskEpilog\.env\..*",
        _is_task_environment,
    ),
    Rule(
        "derived-status-of-srun",
        "`SLURM_JOB_DERIVED_EC` in the epilogs of a job that srun created",
        r"Epilog(Slurmctld)?\.env\.SLURM_JOB_DERIVED_EC",
        _is_derived_status_of_srun,
    ),
    Rule(
        "rerun-hook",
        "The node daemon dies while `Prolog` or `Epilog` runs",
        r"hook\.state",
        _is_rerun_hook,
        ends=True,
    ),
    Rule(
        "derived-status-of-lost-step",
        "`SLURM_JOB_DERIVED_EC` in the epilogs of a job whose step was lost with its node",
        r"Epilog(Slurmctld)?\.env\.SLURM_JOB_DERIVED_EC",
        lambda _, found: found.expected == str(2**32 - 2),
    ),
    Rule(
        "signalled-task-prolog",
        "A job or step ends while its `TaskProlog` runs, without cgroups",
        r"hook\.(state|signals|after)",
        _is_signalled_task_prolog,
    ),
    Rule(
        "reconfigured-hook",
        "`scontrol reconfigure` while `PrologSlurmctld` or `EpilogSlurmctld` runs",
        r"hook\.state",
        _is_killed_by_controller,
        ends=True,
    ),
    Rule(
        "epilog-on-lost-node",
        "`Epilog` on a DOWN node that a job has left by `--no-kill`, or while it was off",
        r"hook\.exists",
        _is_epilog_on_lost_node,
    ),
    Rule(
        "failed-epilog-on-booted-node",
        "`Epilog` fails on a node that has booted unexpectedly",
        r"node\.State",
        _is_failed_epilog_on_booted_node,
        ends=True,
    ),
    Rule(
        "dynamic-configuration",
        "`SLURM_CONF` on a dynamic node",
        r"\w+\.env\.SLURM_CONF",
        _is_dynamic_configuration,
    ),
)
