"""Rules for prologs, epilogs and other programs."""

import re

from ...sequences.compare import ABSENT, Difference
from .moment import ACTIVE, Moment, Rule, flags, job_in, nodes

# The states of a job that has not ended for the loss of a node.
_ENDED_BY_ITSELF = ("TIMEOUT", "FAILED", "COMPLETED")


def _is_task_environment(_: Moment, found: Difference) -> bool:
    if found.field.endswith((".SLURM_JOB_GID", ".SLURM_GTIDS", ".SLURM_NODEID")):
        return found.expected in ("0", ABSENT) and found.actual != ABSENT
    return found.expected == ABSENT


def _is_derived_status_of_srun(at: Moment, found: Difference) -> bool:
    is_of_srun = at.submission(found.record).split()[1] == "srun"
    status = at.after.of("hook", found.record)[1].get("env.SLURM_JOB_EXIT_CODE")
    names = (job_in(found.record) + component for component in ("", "+0"))
    codes = {at.after.of("sacct", name)[1].get("DerivedExitCode") for name in names}
    derived = found.actual if found.expected == "0" else found.expected
    is_missing = "0" in (found.expected, found.actual)
    code, signal = divmod(int(derived), 256) if derived.isdigit() else (-1, 0)
    shown = f"0:{signal & 0x7F}" if signal else f"{code}:0"
    return is_of_srun and is_missing and (status == derived or shown in codes)


def _is_rerun_hook(at: Moment, found: Difference) -> bool:
    hook = re.fullmatch(r"((?:Prolog|Epilog) \S+ on (\w+))(?: #(\d+))?", found.record)
    if hook and found.field == "hook.exists" and at.runs(f": boot {hook[2]}$"):
        was_running = at.before.of("hook", hook[1])[0].get("state") == "running"
        return was_running and found.expected == ABSENT and hook[1].startswith("Epilog")
    if not hook or not at.runs(f": restart {hook[2]}$"):
        return False
    slurm, flurm = at.after.of("hook", f"{hook[1]} #{int(hook[3] or 1) + 1}")
    # A job that has ended needs no prolog.
    job = at.before.of("job", found.record.split()[1])[1]
    is_over = found.record.startswith("Prolog") and job.get("JobState") == "COMPLETING"
    is_killed = (found.expected, found.actual) == ("running", "killed")
    return is_killed and (bool(flurm) or is_over) and not slurm


def _is_signalled_task_prolog(at: Moment, found: Difference) -> bool:
    """FLURM has ended or stopped the prolog with its job or step, and Slurm has sent it nothing."""
    slurm, flurm = at.after.of("hook", found.record.replace("TaskEpilog", "TaskProlog"))
    is_ended = flurm.get("state", "").startswith(("die", "killed", "stopped"))
    is_ended |= flurm.get("signals", "").startswith("TSTP")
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
    has_other_cause = (
        job.get("JobState") in _ENDED_BY_ITSELF or job.get("FailedNode", hook[2]) != hook[2]
    )
    has_ended_before = has_other_cause and at.runs(f": boot {hook[2]}")
    return "DOWN" in flags(node) and bool(has_shrunk or has_ended_before)


def _is_failed_epilog_on_lost_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    here = (
        hook
        for key, hook in at.after.flurm.items()
        if re.fullmatch(rf"Epilog \S+ on {found.record}( #\d+)?", key[1])
        and hook != at.before.flurm.get(key)
    )
    has_failed = any(hook.get("state") == "exit 1" for hook in here)
    is_lost = at.runs(f": boot {found.record}|={found.record} State=(DOWN|POWER_DOWN_FORCE)")
    return bool(is_lost) and flurm == slurm | {"DRAIN"} and has_failed


def _is_end_during_task_epilog(at: Moment, found: Difference) -> bool:
    is_waiting = any(
        name.startswith("TaskEpilog") and job_in(name) == job_in(found.record)
        for (_, name), hook in at.after.flurm.items()
        if hook.get("state") == "running"
    )
    has_ended = not found.expected.startswith(ACTIVE) and not at.has_epilog()
    return is_waiting and has_ended and found.actual.startswith("COMPLETING")


def _is_unlimited_end(at: Moment, found: Difference) -> bool:
    has_booted = any(": boot " in command for command in at.commands)
    is_unlimited = " -t" not in at.submission(found.record)
    return is_unlimited and has_booted and found.expected < found.actual


def _is_dynamic_configuration(_: Moment, found: Difference) -> bool:
    return bool(re.search(r" on d\d", found.record)) and "/conf-dynamic/" in found.actual


def _is_queued_task_epilog(at: Moment, found: Difference) -> bool:
    hook = re.fullmatch(r"(TaskEpilog \S+):\d+ (on \w+)", found.record)
    others = (
        one
        for key, one in at.after.slurm.items()
        if hook and key[1].startswith(f"{hook[1]}:") and key[1].endswith(hook[2])
    )
    return found.expected == ABSENT and any(one.get("state") == "running" for one in others)


def _is_epilog_after_restart(at: Moment, found: Difference) -> bool:
    hook = re.fullmatch(r"EpilogSlurmctld (\S+) on login #\d+", found.record)
    was_completing = hook and at.before.of("job", hook[1])[0].get("JobState") == "COMPLETING"
    is_restart = at.runs(": (reconfigure|restart controller)")
    return bool(was_completing and is_restart) and found.actual == ABSENT


def _is_prolog_of_requeued_job(at: Moment, found: Difference) -> bool:
    command = at.runs(f"scontrol requeue(hold)? {job_in(found.record)}$|State=DOWN|: boot ")
    is_requeued = command or any(at.new_hooks("ResumeFailProgram"))
    is_killed = (found.expected, found.actual) == ("running", "killed")
    return found.record.startswith("PrologSlurmctld ") and bool(is_requeued) and is_killed


def _is_missing_after_boot(at: Moment, found: Difference) -> bool:
    is_requeued = found.field.endswith("QOS") and any(" requeue" in it for it in at.commands)
    saves_power = any(it.startswith("SuspendTime=") for it in at.conf)
    return found.expected == ABSENT and (saves_power or is_requeued)


def _is_prolog_skipped_by_restart(at: Moment, found: Difference) -> bool:
    first = re.fullmatch(r"(PrologSlurmctld \S+ on login) #2", found.record)
    was_running = first and at.before.of("hook", first[1])[0].get("state") == "running"
    is_booting = any(
        "POWERING_UP" in flags(node) for key, node in at.after.slurm.items() if key[0] == "node"
    )
    is_restart = at.runs(": restart controller")
    return bool(was_running and is_restart) and is_booting and found.expected == ABSENT


def _is_overdue_task_epilog(at: Moment, found: Difference) -> bool:
    was_completing = any(
        key[0] == "job"
        and job_in(key[1]) == job_in(found.record)
        and job["JobState"] == "COMPLETING"
        for key, job in at.before.flurm.items()
    )
    is_killed = (found.expected, found.actual) == ("running", "killed")
    return found.record.startswith("TaskEpilog ") and was_completing and is_killed


def _is_start_without_prolog(at: Moment, found: Difference) -> bool:
    """slurmctld has taken the program that it killed at its exit for a success."""
    prolog = at.after.of("hook", f"PrologSlurmctld {found.record} on login")[0]
    states = (found.expected.split()[0], found.actual.split()[0])
    is_killed = prolog.get("state") == "killed" and at.runs(": restart controller")
    return bool(is_killed) and states == ("RUNNING", "CONFIGURING")


def _is_epilog_lost_in_restart(at: Moment, found: Difference) -> bool:
    first = re.fullmatch(r"(EpilogSlurmctld \S+ on login) #2", found.record)
    was_running = first and at.before.of("hook", first[1])[0].get("state") == "running"
    return bool(was_running and at.runs(": restart controller")) and found.expected == ABSENT


def _is_step_after_forgotten_prolog(at: Moment, found: Difference) -> bool:
    task = re.fullmatch(r"task \S+ on (\w+)", found.record)
    submission = at.submission(found.record)
    if not task or submission not in at.commands:
        return False
    has_restarted = f"root: restart {task[1]}" in at.commands[at.commands.index(submission) :]
    is_at_allocation = any(line.startswith("PrologFlags=Alloc") for line in at.conf)
    return has_restarted and is_at_allocation and found.expected == ABSENT


def _is_missing_during_prolog(at: Moment, found: Difference) -> bool:
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    prolog = f"Prolog {found.record} on {before.get('BatchHost')}"
    was_waiting = all(hook.get("state") == "running" for hook in at.before.of("hook", prolog))
    is_lost = slurm.get("FailedNode") == before.get("BatchHost") and "FailedNode" not in flurm
    registers = at.runs("State=(UNDRAIN|RESUME|IDLE)|: (reconfigure|restart controller)")
    return was_waiting and is_lost and bool(registers) and flurm["JobState"] == "RUNNING"


def _is_end_behind_serial_prolog(at: Moment, found: Difference) -> bool:
    job = at.after.of("job", found.record)[0]
    is_waiting = any(
        key[1].startswith("Prolog ") and key[1].split()[3] in nodes(job)
        for key, hook in at.after.slurm.items()
        if hook.get("state") == "running"
    )
    is_serial = "PrologFlags=Serial" in at.conf and not at.has_epilog()
    has_ended = job["JobState"] == "COMPLETING" and not found.actual.startswith(ACTIVE)
    return is_serial and is_waiting and has_ended


RULES = (
    Rule(
        "end-behind-serial-prolog",
        "A job ends while another's `Prolog` runs, with `PrologFlags=Serial` and no `Epilog`",
        r"job\.JobState",
        _is_end_behind_serial_prolog,
        ends=True,
    ),
    Rule(
        "missing-during-prolog",
        "A node registers while a batch job has waited for its `Prolog` for `BatchStartTimeout`",
        r"job\.JobState",
        _is_missing_during_prolog,
        ends=True,
    ),
    Rule(
        "step-after-forgotten-prolog",
        "A step starts on a node whose daemon was killed after the job's `Prolog`,"
        " with `PrologFlags=Alloc`",
        r"process\.exists",
        _is_step_after_forgotten_prolog,
        ends=True,
    ),
    Rule(
        "epilog-lost-in-restart",
        "The controller restarts while `EpilogSlurmctld` runs",
        r"hook\.exists",
        _is_epilog_lost_in_restart,
        ends=True,
    ),
    Rule(
        "start-without-prolog",
        "The controller restarts while `PrologSlurmctld` runs",
        r"job\.JobState",
        _is_start_without_prolog,
        ends=True,
    ),
    Rule(
        "prolog-skipped-by-restart",
        "The controller restarts while `PrologSlurmctld` runs",
        r"hook\.exists",
        _is_prolog_skipped_by_restart,
        ends=True,
    ),
    Rule(
        "overdue-task-epilog",
        "A `TaskEpilog` outlasts its job's end by `UnkillableStepTimeout`",
        r"hook\.state",
        _is_overdue_task_epilog,
        ends=True,
    ),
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
        r"hook\.(state|exists)",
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
        "A job or step ends or is suspended while its `TaskProlog` runs, without cgroups",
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
        "failed-epilog-on-lost-node",
        "`Epilog` fails on a node that has booted unexpectedly, or was set DOWN under the job",
        r"node\.State",
        _is_failed_epilog_on_lost_node,
        ends=True,
    ),
    Rule(
        "end-during-task-epilog",
        "A job is terminated when only its `TaskEpilog` is left, without an `Epilog`",
        r"job\.JobState",
        _is_end_during_task_epilog,
        ends=True,
    ),
    Rule(
        "unlimited-end",
        "`SLURM_JOB_END_TIME` of a job without a time limit that has waited for a boot",
        r"\w+\.env\.SLURM_JOB_END_TIME",
        _is_unlimited_end,
    ),
    Rule(
        "dynamic-configuration",
        "`SLURM_CONF` on a dynamic node",
        r"\w+\.env\.SLURM_CONF",
        _is_dynamic_configuration,
    ),
    Rule(
        "queued-task-epilog",
        "The task epilogs of a step on one node",
        r"hook\.exists",
        _is_queued_task_epilog,
        ends=True,
    ),
    Rule(
        "epilog-after-restart",
        "`EpilogSlurmctld` of a COMPLETING job at a controller's restart or reconfiguration",
        r"hook\.exists",
        _is_epilog_after_restart,
    ),
    Rule(
        "prolog-of-requeued-job",
        "A job is requeued, or its node fails, while its `PrologSlurmctld` runs",
        r"hook\.state",
        _is_prolog_of_requeued_job,
        ends=True,
    ),
    Rule(
        "missing-after-boot",
        "The node list in `Epilog`, and the QOS in prologs and epilogs",
        r"Epilog\.env\.SLURM_(JOB_)?NODELIST|(Prolog|Epilog)\w*\.env\.SLURM_JOB_QOS",
        _is_missing_after_boot,
    ),
)
