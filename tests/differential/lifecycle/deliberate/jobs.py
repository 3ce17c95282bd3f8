"""Rules for jobs, steps and their clients."""

import re

from ...sequences.compare import ABSENT, Difference
from ...sequences.parse import Record
from .moment import Moment, Rule, flags, job_in, lines_only_in, nodes, restarts


def _is_job_on_booted_node(at: Moment, found: Difference) -> bool:
    booted = at.runs(r": boot (\w+)")
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    if not booted or booted[1] not in nodes(before) or before["JobState"] == "CONFIGURING":
        return False

    def has_lost_node(job: Record) -> bool:
        is_requeued = restarts(job) > restarts(before)
        return job["JobState"] == "NODE_FAIL" or is_requeued or booted[1] not in nodes(job)

    return has_lost_node(flurm) and not has_lost_node(slurm)


def _is_requeued_while_suspended(at: Moment, found: Difference) -> bool:
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    is_requeued = restarts(slurm) == restarts(flurm) > restarts(before)
    is_held = slurm.get("Priority") == "0" != flurm.get("Priority")
    return before.get("JobState") == "SUSPENDED" and is_requeued and is_held


def _is_start_on_completing_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    is_completing = any(
        all("COMPLETING" in flags(node) for node in at.after.of("node", name))
        for name in nodes(flurm)
    )
    is_earlier = (slurm["JobState"], flurm["JobState"]) == ("PENDING", "RUNNING")
    return is_earlier and is_completing and not any(it.startswith("Epilog=") for it in at.conf)


def _is_batch_job_on_booting_nodes(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    booting = {it for it in nodes(slurm) if "POWERING_UP" in flags(at.after.of("node", it)[0])}
    is_later = (slurm["JobState"], flurm["JobState"]) == ("RUNNING", "CONFIGURING")
    is_batch = slurm.get("BatchFlag", "0") != "0"
    return is_later and is_batch and bool(booting) and slurm.get("BatchHost") not in booting


def _is_changed_by_restart(at: Moment, found: Difference) -> bool:
    """The sides agreed before slurmctld restarted, and FLURM has kept the value."""
    kind, field = found.field.split(".")
    is_kept = all(one.get(field) == found.actual for one in at.before.of(kind, found.record))
    return is_kept and bool(at.runs(": (reconfigure|restart controller)"))


def _is_end_reported_again(at: Moment, found: Difference) -> bool:
    """A new slurmctld sends the end of each finished job to slurmdbd, from its saved record."""
    if found.field == "sacct.State":
        is_saved = found.expected == "CANCELLED" and found.actual.startswith("CANCELLED by ")
    else:
        name = found.record.partition("#")[0].removesuffix("+0")
        jobs = at.before.of("job", f"id({name})" if "+" in name else name)
        is_saved = all(job.get("ExitCode") == found.expected for job in jobs)
    return is_saved and _is_changed_by_restart(at, found)


def _is_restored_node_count(at: Moment, found: Difference) -> bool:
    is_pending = all(job["JobState"] == "PENDING" for job in at.after.of("job", found.record))
    is_minimum = found.actual.startswith(f"{found.expected}-")
    return is_pending and is_minimum and _is_changed_by_restart(at, found)


def _is_suspended_while_configuring(at: Moment, found: Difference) -> bool:
    job = job_in(found.record)
    was_configuring = at.before.of("job", job)[0].get("JobState") == "CONFIGURING"
    return was_configuring and bool(at.runs(f"scontrol suspend {job}$"))


def _is_late_prolog_failure(at: Moment, found: Difference) -> bool:
    was_ended = at.before.of("job", found.record)[0].get("JobState") == "COMPLETING"
    return was_ended and found.expected == "0:54" and found.record in at.failed_prologs()


def _is_step_with_lost_task(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("sacct-step", found.record)
    has_failed = at.after.of("sacct", job_in(found.record))[0].get("State") == "NODE_FAIL"
    return has_failed and (slurm["State"], flurm["State"]) == ("COMPLETED", "CANCELLED")


def _has_failed_component_prolog(at: Moment, found: Difference) -> bool:
    is_failed = any(job.startswith(f"id({job_in(found.record)}+") for job in at.failed_prologs())
    return is_failed and found.expected.startswith("RUNNING")


def _is_unconfirmed_on_down_node(at: Moment, found: Difference) -> bool:
    """A node was set DOWN, and FLURM has waited for its epilog or for a process that survived."""
    down = at.runs(r"NodeName=(\w+) State=DOWN")
    if not down:
        return False
    if found.field == "node.State":
        return found.record == down[1] and found.actual == f"{found.expected}+COMPLETING"
    killed = (
        key[1]
        for key, record in at.after.flurm.items()
        if record.get("state") == "killed" and at.before.flurm.get(key, {}).get("state") != "killed"
    )
    has_survived = any(
        job_in(it) == job_in(found.record) and f" on {down[1]}" in it for it in killed
    )
    return has_survived and found.actual > found.expected


def _is_cancelled_during_prolog(at: Moment, found: Difference) -> bool:
    job = job_in(found.record)
    prologs = (
        one for key, one in at.after.slurm.items() if re.match(rf"Prolog \S*{job}\b", key[1])
    )
    is_waiting = any(hook.get("state") == "running" for hook in prologs)
    return is_waiting and found.actual == ABSENT and bool(at.runs(rf"scancel .*{job}\.\d+$"))


def _is_prompt_allocation(at: Moment, found: Difference) -> bool:
    """Slurm has queued the job behind one that cannot start, and started it in the same second."""
    job = at.after.of("job", job_in(found.record))[0]
    is_prompt = job.get("StartTime", ABSENT) == job.get("SubmitTime")
    if found.field == "job.AccrueTime":
        is_allocation = at.submission(found.record).split()[1] != "sbatch"
        return is_prompt and is_allocation and found.actual == "Unknown"
    notice = r"\w+: (Pending job allocation \w+|job \w+ (queued and waiting|has been allocated).*)"
    missing = lines_only_in(found.expected, found.actual)
    are_notices = all(re.fullmatch(notice, line) for line in missing)
    is_other = lines_only_in(found.actual, found.expected)
    return (is_prompt or not job) and are_notices and not is_other


def _is_explained_refusal(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of(found.field.partition(".")[0], found.record)
    is_refused = slurm.get("status") == flurm.get("status") == "1"
    is_submitted = bool(at.after.of("job", found.record)[0])
    added = lines_only_in(found.actual, found.expected)
    is_explained = len(added) == 1 and bool(re.match(r"\w+: error: ", added[0]))
    is_whole = not lines_only_in(found.expected, found.actual)
    return is_refused and not is_submitted and is_explained and is_whole


RULES = (
    Rule(
        "late-prolog-failure",
        "`Prolog` fails for a job that has already ended",
        r"job\.ExitCode",
        _is_late_prolog_failure,
    ),
    Rule(
        "step-with-lost-task",
        "A step loses a node after its other tasks have exited with 0",
        r"sacct-step\.State",
        _is_step_with_lost_task,
        ends=True,
    ),
    Rule(
        "job-on-booted-node",
        "A job on a node that boots unexpectedly and does not go DOWN, unless its script ran there",
        r"job\.(JobState|NodeList|Restarts)",
        _is_job_on_booted_node,
        ends=True,
    ),
    Rule(
        "requeued-while-suspended",
        "A job under `scontrol suspend` is requeued, or its node fails",
        r"job\.(JobState|Reason)",
        _is_requeued_while_suspended,
        ends=True,
    ),
    Rule(
        "start-on-completing-node",
        "The free CPUs of a COMPLETING node, without an `Epilog`",
        r"job\.JobState",
        _is_start_on_completing_node,
        ends=True,
    ),
    Rule(
        "batch-job-on-booting-nodes",
        "Batch job on booting nodes",
        r"job\.JobState",
        _is_batch_job_on_booting_nodes,
        ends=True,
    ),
    Rule(
        "end-reported-again",
        "`State` and `ExitCode` of a finished job after a controller's restart or reconfiguration",
        r"sacct\.(State|ExitCode)",
        _is_end_reported_again,
    ),
    Rule(
        "restored-node-count",
        "`NumNodes` of a pending job after a controller's restart or reconfiguration",
        r"job\.NumNodes",
        _is_restored_node_count,
    ),
    Rule(
        "suspended-while-configuring",
        "A CONFIGURING job is suspended",
        r"job\.JobState|process\.exists",
        _is_suspended_while_configuring,
        ends=True,
    ),
    Rule(
        "failed-component-prolog",
        "`Prolog` fails for a later component of a heterogeneous job",
        r"job\.JobState",
        _has_failed_component_prolog,
        ends=True,
    ),
    Rule(
        "unconfirmed-on-down-node",
        "A job on a responding node that is set DOWN",
        r"node\.State|job\.SubmitTime",
        _is_unconfirmed_on_down_node,
        ends=True,
    ),
    Rule(
        "cancelled-during-prolog",
        "`scancel` of a step that waits for `Prolog`",
        r"step\.exists",
        _is_cancelled_during_prolog,
        ends=True,
    ),
    Rule(
        "prompt-allocation",
        "`salloc` or `srun` fits behind a job that cannot start",
        r"job\.AccrueTime|(salloc|srun)\.output",
        _is_prompt_allocation,
    ),
    Rule(
        "explained-refusal",
        "The errors of a refused command",
        r"(sbatch|salloc|srun|scontrol)\.output",
        _is_explained_refusal,
    ),
)
