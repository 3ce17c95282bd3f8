"""Rules for association and QOS limits."""

import re

from ..compare import Difference, submission
from .moment import Job, Moment, Site, running_only_on
from .rule import EVERY_RECORD, Rule, has_more_running_minutes, matching, share_one_reason

_RUNNING_MINUTES = (
    "Running minutes after `EndTime=`, a resize, a new `UsageFactor` or some changes of `TimeLimit`"
)
_SPENT_USAGE = r"(Assoc|QOS)Grp(Wall|(?!\w*Run)\w+Minutes)\w*"


def _usage_under_basic_priority(at: Moment) -> set[str]:
    def is_limited(job: Job) -> bool:
        waits = job.flurm["JobState"] == "PENDING" and re.fullmatch(
            _SPENT_USAGE, job.flurm["Reason"]
        )
        return bool(waits) and job.slurm["JobState"] == "RUNNING"

    def has_next_qos(job: Job) -> bool:
        slurm, flurm = job.values("QOS")
        return (
            job.values("JobState") == ("RUNNING", "RUNNING")
            and slurm != flurm
            and at.has_run(rf"-q ({slurm},{flurm}|{flurm},{slurm})\b")
            and at.has_qos(slurm, "Grp(TRESMins|Wall)=")
        )

    def is_ended(job: Job) -> bool:
        return (
            job.values("JobState") == ("RUNNING", "TIMEOUT")
            and job.flurm["EndTime"] < job.slurm["EndTime"]
            and at.has_run("sacctmgr .* Grp(TRESMins|Wall)=")
        )

    if not at.has_setting("PriorityType=priority/basic"):
        return set()
    return {it.submission for it in at.jobs() if is_limited(it) or has_next_qos(it) or is_ended(it)}


def _array_usage_under_basic_priority(at: Moment) -> set[str]:
    """As above, for a task that shows the reason of an earlier one."""
    return {
        own
        for own, _ in running_only_on(at.slurm, at.flurm)
        if at.has_setting("PriorityType=priority/basic")
        and at.has_run("sacctmgr .* Grp(TRESMins|Wall)=")
        and share_one_reason(at.flurm.jobs_of(own, "PENDING"))
    }


def _backfilled_without_reserving(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.has_setting("PreemptType=preempt/(qos|partition_prio)")
        and job.values("JobState") == ("RUNNING", "PENDING")
        and job.slurm.get("Scheduler") == "Backfill"
        and re.search("Min(ute)?s", job.flurm["Reason"])
        and at.has_qos(job.slurm["QOS"], r"Flags=\S*NoReserve")
    }


def _cut_below_run_time(at: Moment) -> set[str]:
    jobs = at.updated_jobs("TimeLimit")
    is_cut = any(job.values("JobState") == ("TIMEOUT", "TIMEOUT") for job in jobs)
    return {EVERY_RECORD} if is_cut else set()


def _end_brought_forward(at: Moment) -> set[str]:
    jobs = at.updated_jobs("EndTime")
    is_earlier = any(job.slurm["EndTime"] < job.before.get("EndTime", "") for job in jobs)
    return {EVERY_RECORD} if is_earlier else set()


def _has_fewer_running_minutes(found: Difference) -> bool:
    return has_more_running_minutes(found._replace(expected=found.actual, actual=found.expected))


def _limit_of_zero_minutes(at: Moment) -> set[str]:
    return {
        submission(name)
        for name, job in at.flurm.jobs.items()
        if at.has_run(r"sacctmgr .* MaxWall=0\b")
        and name not in at.flurm.before
        and at.runs(r": sbatch(?!.* -t\d)")
        and "MaxWallDuration" in job["Reason"]
    }


def _refused_under_zero_minutes(at: Moment) -> set[str]:
    is_case = (
        at.has_run(r"sacctmgr .* (\w+Mins\w*=\S*|MaxWall)=0\b")
        and at.runs(r": sbatch(?!.* -t\d)")
        and at.slurm.succeeded
        and re.search(r"error: \w+(Minutes|WallDuration)", at.flurm.errors)
    )
    new = [job for name, job in at.slurm.jobs.items() if name not in at.slurm.before]
    has_no_time = any(job.get("TimeLimit") == "00:00:00" for job in new)
    # With no time at all, Slurm goes on to select nodes.
    if "node configuration is not available" in at.slurm.errors and _limit_of_zero_minutes(at):
        return {EVERY_RECORD}
    return {EVERY_RECORD} if is_case and has_no_time else set()


def _accrues_before_reservation(at: Moment) -> set[str]:
    def reasons(site: Site, own: str) -> list[str]:
        return [job["Reason"] for job in site.jobs_of(own, "PENDING")]

    return {
        own
        for own in map(submission, at.slurm.jobs)
        if at.has_run(r"sacctmgr .*JobsAccrue")
        and {*reasons(at.slurm, own), *reasons(at.flurm, own)} == {"Reservation"}
        and len(reasons(at.slurm, own)) > len(reasons(at.flurm, own)) > 0
    }


def _tasks(site: Site, own: str) -> dict[int, tuple[str, str]]:
    """The state and nodes of each task of an array."""
    tasks = {}
    for name, job in site.jobs.items():
        listed = job.get("ArrayTaskId", "").partition("%")[0] if submission(name) == own else ""
        for first, last, step in re.findall(r"(\d+)-?(\d*):?(\d*)", listed):
            for task in range(int(first), int(last or first) + 1, int(step or 1)):
                tasks[task] = job["JobState"], job.get("NodeList", "").replace("(null)", "")
    return tasks


def _split_for_accrual(at: Moment) -> set[str]:
    return {
        own
        for own in map(submission, at.slurm.jobs.keys() ^ at.flurm.jobs.keys())
        if at.has_run(r"sacctmgr .*JobsAccrue")
        and _tasks(at.slurm, own) == _tasks(at.flurm, own) != {}
    }


def _limit_factor_behind_partition(at: Moment) -> set[str]:
    qos = re.search(r": sbatch .*-q (\w+)", at.commands[-1])
    is_case = (
        qos
        and at.has_qos(qos[1], "LimitFactor=")
        and at.has_run(r"update PartitionName=\w+ QOS=")
        and at.has_run(r"sacctmgr .* (account|user) .*TRES\w*=\S*\bnode=")
    )
    return {EVERY_RECORD} if is_case else set()


def _is_too_large_only_on_slurm(found: Difference) -> bool:
    error = ".*node configuration is not available"
    status = matching(r"sbatch\.status", error, "0.*")
    return status(found) or matching(r"sbatch\.stderr", error, "")(found)


def _default_qos_of_new_parent(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if not job.before
        and not at.runs(" -q ")
        and at.has_run(rf"modify account {job.slurm['Account']} set Parent=")
        and at.has_run(rf"sacctmgr .* account .*DefaultQOS={job.flurm['QOS']}\b")
    }


def _resized_or_limited_while_suspended(at: Moment) -> set[str]:
    is_resized = any(
        job.slurm.get("ResizeTime") != job.before.get("ResizeTime") for job in at.jobs()
    )
    is_suspended = any(
        job.before.get("JobState") == "SUSPENDED" for job in at.updated_jobs("TimeLimit")
    )
    return {EVERY_RECORD} if is_resized or is_suspended else set()


def _spent_under_basic_priority(at: Moment) -> set[str]:
    """As above, where only FLURM names the limit as a reason, or refuses an allocation."""

    def is_spent(site: Site, own: str) -> bool:
        return any(re.fullmatch(_SPENT_USAGE, it["Reason"]) for it in site.jobs_of(own, "PENDING"))

    if not at.has_setting("PriorityType=priority/basic"):
        return set()
    is_refused = (
        at.runs("salloc .*--immediate")
        and at.has_run("sacctmgr .* Grp(TRESMins|Wall)=")
        and at.slurm.succeeded
        and "violates accounting/QOS policy" in at.flurm.errors
    )
    started = dict(running_only_on(at.slurm, at.flurm))
    return (
        {EVERY_RECORD}
        if is_refused
        else {
            own
            for own in map(submission, at.flurm.jobs)
            if is_spent(at.flurm, own)
            and (own in started or not is_spent(at.slurm, own))
            and own not in _usage_under_basic_priority(at)
        }
    )


RULES = (
    Rule(
        "spent-under-basic-priority",
        "`GrpTRESMins` or `GrpWall` with `priority/basic`",
        _spent_under_basic_priority,
        matching(r"job\.(exists|Reason)|salloc\.(status|stderr)"),
        ends=True,
    ),
    Rule(
        "minutes-after-resize-or-suspension",
        _RUNNING_MINUTES,
        _resized_or_limited_while_suspended,
        matching(r"sshare\.TRESRunMins\..*"),
    ),
    Rule(
        "default-qos-of-new-parent",
        "`DefaultQOS` after an account gets another parent",
        _default_qos_of_new_parent,
        matching(r"job\.QOS"),
        ends=True,
    ),
    Rule(
        "limit-factor-behind-partition",
        "`LimitFactor` of a job's QOS, in a partition with a QOS",
        _limit_factor_behind_partition,
        _is_too_large_only_on_slurm,
        ends=True,
    ),
    Rule(
        "split-for-accrual",
        "The pending tasks that have their own records, under a limit on accrual",
        _split_for_accrual,
        matching(r"job\.exists"),
        ends=True,
    ),
    Rule(
        "minutes-after-passed-limit",
        _RUNNING_MINUTES,
        _cut_below_run_time,
        has_more_running_minutes,
    ),
    Rule(
        "minutes-after-earlier-end",
        _RUNNING_MINUTES,
        _end_brought_forward,
        _has_fewer_running_minutes,
    ),
    Rule(
        "limit-of-zero-minutes",
        "A job without a time limit of its own, under a limit of zero minutes",
        _limit_of_zero_minutes,
        matching(r"job\.(exists|JobState|Reason|TimeLimit)"),
        ends=True,
    ),
    Rule(
        "refused-under-zero-minutes",
        "A job without a time limit of its own, under a limit of zero minutes",
        _refused_under_zero_minutes,
        matching(r"sbatch\.(status|stderr)"),
        ends=True,
    ),
    Rule(
        "accrues-before-reservation",
        "An array that waits for a reservation, under a limit on accrual",
        _accrues_before_reservation,
        matching(r"job\.exists"),
        ends=True,
    ),
    Rule(
        "usage-under-basic-priority",
        "`GrpTRESMins` or `GrpWall` with `priority/basic`",
        _usage_under_basic_priority,
        matching(r"job\.(JobState|QOS)"),
        ends=True,
    ),
    Rule(
        "array-usage-under-basic-priority",
        "`GrpTRESMins` or `GrpWall` with `priority/basic`",
        _array_usage_under_basic_priority,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "backfilled-without-reserving",
        "A job in a `NoReserve` QOS, with preemption",
        _backfilled_without_reserving,
        matching(r"job\.JobState"),
        ends=True,
    ),
)
