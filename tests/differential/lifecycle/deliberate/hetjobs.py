"""Rules for heterogeneous jobs."""

import re

from ...sequences.compare import ABSENT, Difference
from .moment import ACTIVE, Moment, Rule, flags, job_in, lines_only_in, nodes, restarts


def _is_start_behind_infeasible_hetjob(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    components = [
        job
        for key, job in at.after.slurm.items()
        if key[0] == "job" and "HetJobId" in job and job["JobState"] == "PENDING"
    ]
    usable = sum(
        key[0] == "node" and flags(node).isdisjoint({"DOWN", "DRAIN", "FAIL", "FUTURE"})
        for key, node in at.after.slurm.items()
    )
    is_infeasible = usable < sum(
        int(job.get("NumNodes", "1").partition("-")[0]) for job in components
    )
    is_behind = (slurm.get("JobState"), slurm.get("Reason")) == ("PENDING", "Priority")
    return is_infeasible and is_behind and bool(nodes(flurm) or restarts(flurm) > restarts(slurm))


def _is_retry_without_backfill(at: Moment, found: Difference) -> bool:
    """FLURM has started a heterogeneous job once more, and its prolog or boot has failed."""
    slurm, flurm = at.after.of("job", found.record)
    has_failed = any(
        re.match(rf"Prolog\w* \S*{job_in(found.record)}\b", key[1])
        and hook.get("state") == "exit 1"
        and hook != at.before.flurm.get(key)
        for key, hook in at.after.flurm.items()
    )
    has_failed |= slurm.get("JobState") == "PENDING" and any(at.new_hooks("ResumeFailProgram"))
    return "HetJobId" in slurm and has_failed and restarts(flurm) > restarts(slurm)


def _is_notice_for_each_component(at: Moment, found: Difference) -> bool:
    missing = set(lines_only_in(found.expected, found.actual))
    are_repeated = missing <= set(found.actual.splitlines()) and all(
        "Node failure on" in it for it in missing
    )
    is_other = lines_only_in(found.actual, found.expected)
    return " : " in at.submission(found.record) and are_repeated and not is_other


def _is_restart_without_backfill(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    is_waiting = found.expected.startswith("PENDING Resources")
    is_earlier = (is_waiting or slurm["JobState"] == "RUNNING") and flurm["JobState"] == "RUNNING"
    is_restart = restarts(slurm) == restarts(flurm) > 0 and is_earlier
    # Backfill does not run again when a node finishes powering down.
    has_powered_down = any(
        "POWERING_DOWN" in flags(node) for key, node in at.before.slurm.items() if key[0] == "node"
    )
    is_powering_up = is_waiting and has_powered_down and flurm["JobState"] == "CONFIGURING"
    return "HetJobId" in slurm and (is_restart or is_powering_up)


def _is_purged_component(at: Moment, found: Difference) -> bool:
    leader = at.after.of("job", job_in(found.record))[0]
    has_ended = not found.actual.startswith(("PENDING", *ACTIVE))
    is_purged = "+" in found.record and found.expected == ABSENT and has_ended
    return is_purged and leader.get("JobState") in ACTIVE


def _is_component_without_leader(at: Moment, found: Difference) -> bool:
    has_ended = at.after.of("job", job_in(found.record))[0].get("JobState") not in ACTIVE
    is_down = at.runs("State=(DOWN|POWER_DOWN_FORCE)|: boot ")
    has_failed = has_ended and bool(is_down or any(at.new_hooks("ResumeFailProgram")))
    return "+" in found.record and has_failed and found.expected.startswith(("RUNNING", "TIMEOUT"))


def _has_failed_component_prolog(at: Moment, found: Difference) -> bool:
    is_failed = any(job.startswith(f"id({job_in(found.record)}+") for job in at.failed_prologs())
    if found.field == "job.ExitCode":  # The first component's has failed too, and later.
        return found.record in at.failed_prologs() and is_failed and found.expected == "0:54"
    return is_failed and found.expected.startswith("RUNNING")


def _is_killed_as_incomplete(at: Moment, found: Difference) -> bool:
    is_killed = found.expected.startswith("FAILED incomplete_hetjob")
    goes_on = found.actual.startswith(ACTIVE)
    return is_killed and goes_on and bool(at.runs(": (reconfigure|restart controller)"))


RULES = (
    Rule(
        "killed-as-incomplete",
        "A later component of a heterogeneous job ends before the first",
        r"job\.JobState",
        _is_killed_as_incomplete,
        ends=True,
    ),
    Rule(
        "start-behind-infeasible-hetjob",
        "A heterogeneous job needs more nodes than are in service",
        r"job\.(JobState|Restarts)",
        _is_start_behind_infeasible_hetjob,
        ends=True,
    ),
    Rule(
        "retry-without-backfill",
        "Heterogeneous job start",
        r"job\.Restarts",
        _is_retry_without_backfill,
        ends=True,
    ),
    Rule(
        "notice-for-each-component",
        "`Node failure on` from the client of a heterogeneous job",
        r"(srun|salloc)\.output",
        _is_notice_for_each_component,
    ),
    Rule(
        "restart-without-backfill",
        "Heterogeneous job start",
        r"job\.(JobState|NodeList)",
        _is_restart_without_backfill,
        ends=True,
    ),
    Rule(
        "purged-component",
        "A later component of a heterogeneous job ends before the first",
        r"job\.exists",
        _is_purged_component,
    ),
    Rule(
        "component-without-leader",
        "The only node of a heterogeneous job's first component fails",
        r"job\.JobState",
        _is_component_without_leader,
        ends=True,
    ),
    Rule(
        "failed-component-prolog",
        "`Prolog` fails for a later component of a heterogeneous job",
        r"job\.(JobState|ExitCode)",
        _has_failed_component_prolog,
        ends=True,
    ),
)
