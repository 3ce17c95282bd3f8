"""Rules for starts, preemption, reservations and fair share."""

import math
import re
from datetime import datetime

from ..compare import Difference, submission
from ..parse import Record
from .moment import Moment, running_only_on
from .rule import EVERY_RECORD, Rule, has_more_running_minutes, matching, share_one_reason


def _skipped_array_task(at: Moment) -> set[str]:
    def has_qos_list(record: Record) -> bool:
        return "ArrayTaskId" in record and "," in record["QOS"]

    return {
        own
        for own, _ in running_only_on(at.flurm, at.slurm)
        if share_one_reason(pending := at.slurm.jobs_of(own, "PENDING"))
        or (all(map(has_qos_list, pending)) and at.has_run(r"sacctmgr .*\bqos .* (Max|Grp|Min)"))
    }


def _counted_node_of_other_kind(at: Moment) -> set[str]:
    def is_counted(started: Record) -> bool:
        return any(
            record["JobState"] in ("RUNNING", "SUSPENDED")
            and record["NodeList"] == started["NodeList"]
            and any(record[key] == started[key] for key in ("UserId", "Account", "QOS"))
            for record in at.slurm.jobs.values()
        )

    kinds = {line.partition(" ")[2] for line in at.conf if line.startswith("NodeName=")}
    is_limited = at.has_run(r"sacctmgr .* (GrpTRES|MaxTRESPer(User|Account))=\S*\bnode=")
    started = running_only_on(at.flurm, at.slurm)
    return {own for own, record in started if len(kinds) > 1 and is_limited and is_counted(record)}


def _signal_beside_pending_tasks(at: Moment) -> set[str]:
    task = re.search(r"scancel .*(?:-s |--signal=).* (J\d+(_\d+)?)$", at.commands[-1])
    if not task:
        return set()
    own = submission(task[1])
    states = {
        name: it["JobState"] for name, it in at.slurm.before.items() if submission(name) == own
    }
    is_running = any(it == "RUNNING" and task[1] in (name, own) for name, it in states.items())
    return {own} if is_running and "PENDING" in states.values() else set()


def _limit_from_backfill(at: Moment) -> set[str]:
    jobs = {
        job.submission
        for job in at.jobs()
        if job.slurm.get("Scheduler") == "Backfill"
        and job.values("TimeLimit") == ("365-00:00:00", "UNLIMITED")
    }
    return jobs and jobs | set(at.slurm.records("sshare", "sshare"))


def _is_unlimited(found: Difference) -> bool:
    limit = matching(r"(?i).*[._](time_?limit(raw)?|time\.limit|endtime)", flurm="U.*|infinite")
    return limit(found) or has_more_running_minutes(found)


def _preemptor_with_qos_list(at: Moment) -> set[str]:
    has_victim = any(
        job.before.get("JobState") == "RUNNING"
        and job.flurm["JobState"] in ("PREEMPTED", "PENDING", "SUSPENDED")
        for job in at.jobs()
    )
    return {
        job.submission
        for job in at.jobs()
        if has_victim
        and at.has_setting("PreemptType=preempt/qos")
        and job.values("JobState") == ("PENDING", "RUNNING")
        and "," in job.slurm["QOS"]
        and at.has_qos(job.flurm["QOS"], "Preempt=")
    }


def _expired_grace_time(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.flurm.get("PreemptTime", "None") != "None"
        and job.before.get("PreemptTime") in ("None", job.flurm["PreemptTime"])
        and job.flurm["PreemptTime"] < job.slurm["PreemptTime"]
        and job.slurm["PreemptTime"] in (job.before["EndTime"], job.slurm["EndTime"])
    }


def _oblivious_usage(at: Moment) -> set[str]:
    if not at.has_setting(r"PriorityFlags=.*DEPTH_OBLIVIOUS"):
        return set()
    slurm, flurm = (side.records("sshare", "sshare") for side in (at.slurm, at.flurm))
    has_user_beside_account = at.has_run(r"add user \w+ Account=science|Fairshare=parent")
    users = {
        name: (row["Account"].strip(), row["User"])
        for name, row in slurm.items()
        if name in flurm
        and (row["User"] or has_user_beside_account)
        and row["RawUsage"] == flurm[name]["RawUsage"]
        and row["EffectvUsage"] != flurm[name]["EffectvUsage"]
    }
    return set(users) | {
        job.submission
        for job in at.jobs()
        if (job.slurm["Account"], job.slurm["UserId"].partition("(")[0]) in users.values()
    }


def _is_behind_other_job(job: Record) -> bool:
    return job["Reason"].startswith(("Priority", "Nodes_required_for_job"))


def _fits_within_resolution(at: Moment) -> set[str]:
    """FLURM has started a job that ends in the last minute before another's planned start."""

    def is_just_before(end: str, planned: str) -> bool:
        if not (end[:1].isdigit() and planned[:1].isdigit()):
            return False
        gap = datetime.fromisoformat(planned) - datetime.fromisoformat(end)
        # FLURM's plan, unlike Slurm's, expects the running jobs to use their `OverTimeLimit`.
        over = re.search(r"OverTimeLimit=(\d+)", " ".join(at.conf))
        return 0 <= gap.total_seconds() - (60 * int(over[1]) if over else 0) < 60

    pending = [job for job in at.flurm.jobs.values() if job["JobState"] == "PENDING"]
    return {
        submission(name)
        for name, job in at.flurm.jobs.items()
        if job["JobState"] == "RUNNING"
        and at.slurm.jobs.get(name, {}).get("JobState", "PENDING") == "PENDING"
        and any(map(_is_behind_other_job, at.slurm.jobs_of(submission(name), "PENDING")))
        and any(is_just_before(job["EndTime"], other["StartTime"]) for other in pending)
    }


def _later_task_without_description(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.slurm["Reason"] in ("ReqNodeNotAvail", "AccountNotAllowed", "QOSNotAllowed")
        and any(
            it["Reason"] == job.flurm["Reason"]
            for it in at.slurm.jobs_of(job.submission, "PENDING")
        )
    }


def _is_added_description(found: Difference) -> bool:
    description = "(ReqNodeNotAvail,|uid.\\d|Job's.QOS).+"
    reason = matching(r"job\.Reason", r"ReqNodeNotAvail|\w+NotAllowed", description)
    in_json = matching(r"json-jobs\.state_description", "", description)
    return reason(found) or in_json(found)


def _is_last_digit(found: Difference) -> bool:
    is_share = matching(r"json-shares\..*", r"\d+\.\d+", r"\d+\.\d+")
    return is_share(found) and math.isclose(
        float(found.expected), float(found.actual), rel_tol=1e-15
    )


def _planned_beyond_window(at: Moment) -> set[str]:
    """Only Slurm has backfilled a job. FLURM has planned another for at least a day later."""

    def is_beyond_window(started: Record, waiting: Record) -> bool:
        times = [job["StartTime"] for job in (started, waiting)]
        if waiting["JobState"] != "PENDING" or not all(it[:1].isdigit() for it in times):
            return False
        return (datetime.fromisoformat(times[1]) - datetime.fromisoformat(times[0])).days >= 1

    return {
        own
        for own, job in running_only_on(at.slurm, at.flurm)
        if job.get("Scheduler") == "Backfill"
        and any(
            is_beyond_window(job, it)
            for name, it in at.flurm.jobs.items()
            if submission(name) != own
        )
    }


def _running_with_task_limit(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.values("JobState") == ("RUNNING", "RUNNING")
        and job.values("Reason") == ("JobArrayTaskLimit", "None")
    }


def _cores_beside_running_job(at: Moment) -> set[str]:
    name = re.search(r"scontrol (?:create|update) ReservationName=(\w+)", at.commands[-1])
    is_partial = name and at.has_run(f"create ReservationName={name[1]} .*CoreCnt=")
    has_job = any(job["JobState"] == "RUNNING" for job in at.slurm.before.values())
    return {EVERY_RECORD} if is_partial and has_job else set()


def _is_busy_only_on_slurm(found: Difference) -> bool:
    status = matching(r"scontrol-\w+\.status", "1 .*nodes are busy", "0.*")
    return status(found) or matching(r"scontrol-\w+\.stderr", ".*nodes are busy", "")(found)


def _exited_in_grace_time(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.before.get("PreemptTime", "None") != "None"
        and job.slurm["Restarts"] != job.before["Restarts"]
    }


def _outlasted_occurrence(at: Moment) -> set[str]:
    def has_advanced(name: str, job: Record) -> bool:
        own = at.slurm.records("scontrol", "reservation").get(name, {})
        is_recurring = re.search("HOURLY|DAILY|WEEK", own.get("Flags", ""))
        return bool(is_recurring) and own["StartTime"] > job["EndTime"]

    return {
        job.submission
        for job in at.jobs()
        if job.values("JobState") == ("RUNNING", "TIMEOUT")
        and job.flurm["EndTime"] < job.slurm["EndTime"]
        and has_advanced(job.slurm.get("Reservation", ""), job.flurm)
    }


def _gang_across_partitions(at: Moment) -> set[str]:
    """Only Slurm has started a job, on a node where a job of another partition goes on running."""
    running = [job for job in at.slurm.jobs.values() if job["JobState"] == "RUNNING"]
    return {
        own
        for own, job in running_only_on(at.slurm, at.flurm)
        if at.has_setting("PreemptMode=.*GANG")
        and all(it["Reason"] == "Resources" for it in at.flurm.jobs_of(own, "PENDING"))
        and any(it["Partition"] != job["Partition"] and _nodes(it) & _nodes(job) for it in running)
    }


def _nodes(job: Record) -> set[int]:
    ranges = re.findall(r"(\d+)-?(\d*)", job["NodeList"])
    return {node for first, last in ranges for node in range(int(first), int(last or first) + 1)}


def _suspended_across_partitions(at: Moment) -> set[str]:
    """Only FLURM has suspended a job for a new one of another partition."""
    started = [
        job.slurm
        for job in at.jobs()
        if job.values("JobState") == ("RUNNING", "RUNNING")
        and job.before.get("JobState") != "RUNNING"
    ]
    return {
        job.submission
        for job in at.jobs()
        if at.has_setting("PreemptType=preempt/qos")
        and job.values("JobState") == ("RUNNING", "SUSPENDED")
        and any(
            it["Partition"] != job.slurm["Partition"] and _nodes(it) & _nodes(job.slurm)
            for it in started
        )
    }


def _ordered_by_last_qos(at: Moment) -> set[str]:
    """Of two waiting jobs, each side has started another, and one of them has a list of QOS."""
    sides = (running_only_on(at.slurm, at.flurm), running_only_on(at.flurm, at.slurm))
    slurm, flurm = (dict(side).keys() for side in sides)
    has_list = any(
        "," in job["QOS"]
        for name, job in at.slurm.before.items()
        if submission(name) in slurm | flurm
    )
    is_case = at.has_setting("PreemptType=preempt/qos") and slurm and flurm and has_list
    return slurm | flurm if is_case else set()


def _started_by_move(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.updated_jobs("(Partition|QOS|Account)")
        if at.has_setting("PriorityWeightAge=")
        and job.before.get("JobState") == "PENDING"
        and job.values("JobState") == ("RUNNING", "RUNNING")
    }


def _has_more_priority(found: Difference) -> bool:
    is_priority = matching(r"job\.Priority|json-jobs\.priority", r"\d+", r"\d+")
    return is_priority(found) and int(found.expected) < int(found.actual)


def _description_of_last_try(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.before.get("Reason") == job.slurm["Reason"] != job.flurm["Reason"]
        and all(it.startswith("ReqNodeNotAvail,") for it in job.values("Reason"))
    }


def _below_throttle(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.before.get("Reason") == "JobArrayTaskLimit"
        and len(at.slurm.jobs_of(job.submission, "RUNNING"))
        < int(job.slurm.get("ArrayTaskThrottle", "0"))
    }


def _beside_planned_job(at: Moment) -> set[str]:
    """Only FLURM has started a job, on a node that Slurm has planned whole for a later one."""
    planned = sorted(
        (job for job in at.slurm.jobs.values() if job.get("SchedNodeList", "(null)") != "(null)"),
        key=lambda job: job["StartTime"],
    )
    # The record of several tasks shows the plan of one.
    later = [job for nth, job in enumerate(planned) if nth or "-" in job.get("ArrayTaskId", "")]
    return {
        own
        for own, job in running_only_on(at.flurm, at.slurm)
        if all(it["Reason"] == "Priority" for it in at.slurm.jobs_of(own, "PENDING"))
        and any(
            _nodes({"NodeList": it["SchedNodeList"]}) & _nodes(job)
            for it in later
            if it not in at.slurm.jobs_of(own, "PENDING")
        )
    }


def _advanced_on_one_side(at: Moment) -> set[str]:
    slurm, flurm = (side.records("scontrol", "reservation") for side in (at.slurm, at.flurm))
    return {
        name
        for name in slurm.keys() & flurm.keys()
        if "DAILY" in slurm[name].get("Flags", "")
        and slurm[name]["StartTime"].partition("T")[2] == flurm[name]["StartTime"].partition("T")[2]
    }


RULES = (
    Rule(
        "advanced-on-one-side",
        "A reservation begins or ends, or a node can replace its failed one",
        _advanced_on_one_side,
        matching(r"reservation\.StartTime"),
        ends=True,
    ),
    Rule(
        "beside-planned-job",
        "Resources of a planned start",
        _beside_planned_job,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "below-throttle",
        "`Reason` of an array that is no longer at its throttle, behind a waiting job",
        _below_throttle,
        matching(r"job\.Reason|json-jobs\.state_reason", "JobArrayTaskLimit", "Priority"),
    ),
    Rule(
        "description-of-last-try",
        "The description of `ReqNodeNotAvail`",
        _description_of_last_try,
        matching(
            r"job\.Reason|json-jobs\.state_description", "ReqNodeNotAvail,.*", "ReqNodeNotAvail,.*"
        ),
    ),
    Rule(
        "started-by-move",
        "Priorities, `sshare` and usage decay",
        _started_by_move,
        _has_more_priority,
    ),
    Rule(
        "ordered-by-last-qos",
        "A job whose QOS list has an entry that preempts",
        _ordered_by_last_qos,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "suspended-across-partitions",
        "`SUSPEND` by QOS, or `GANG` without `OverSubscribe`, in overlapping partitions",
        _suspended_across_partitions,
        matching(r"job\.JobState"),
        ends=True,
    ),
    Rule(
        "gang-across-partitions",
        "`SUSPEND` by QOS, or `GANG` without `OverSubscribe`, in overlapping partitions",
        _gang_across_partitions,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "outlasted-occurrence",
        "A job outlasts one occurrence of a recurring reservation",
        _outlasted_occurrence,
        matching(r"job\.JobState"),
        ends=True,
    ),
    Rule(
        "exited-in-grace-time",
        "Repeated exits in the grace time",
        _exited_in_grace_time,
        matching(r"job\.BatchFlag", "2", "1"),
    ),
    Rule(
        "cores-beside-running-job",
        "A reservation of cores names a node on whose other cores a job runs",
        _cores_beside_running_job,
        _is_busy_only_on_slurm,
        ends=True,
    ),
    Rule(
        "running-with-task-limit",
        "`Reason` of a running array task with several partitions",
        _running_with_task_limit,
        matching(r"job\.Reason|json-jobs\.state_reason", "JobArrayTaskLimit", "None"),
    ),
    Rule(
        "planned-beyond-window",
        "Backfill timing",
        _planned_beyond_window,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "fits-within-resolution",
        "Backfill timing",
        _fits_within_resolution,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "later-task-without-description",
        "`ReqNodeNotAvail`, or an access list as the reason, of an array's later tasks",
        _later_task_without_description,
        _is_added_description,
    ),
    Rule(
        "last-digit-of-share",
        "Shares and usage in JSON",
        lambda _: {EVERY_RECORD},
        _is_last_digit,
    ),
    Rule(
        "skipped-array-task",
        "An array task that could start after another task, or another of its QOS, was rejected",
        _skipped_array_task,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "counted-node-of-other-kind",
        "A job that fits under a group's limit on nodes only on a node that already counts",
        _counted_node_of_other_kind,
        matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "signal-beside-pending-tasks",
        "`scancel --signal` for a running task of an array that has pending tasks",
        _signal_beside_pending_tasks,
        matching(r"scancel\.status", "229.*", "0|228.*"),
    ),
    Rule(
        "limit-from-backfill",
        "A job without a time limit that backfill starts",
        _limit_from_backfill,
        _is_unlimited,
    ),
    Rule(
        "preemptor-with-qos-list",
        "A job whose QOS list has an entry that preempts",
        _preemptor_with_qos_list,
        matching(r"job\.JobState"),
        ends=True,
    ),
    Rule(
        "expired-grace-time",
        "`PreemptTime` once the grace time has expired",
        _expired_grace_time,
        matching(r"job\.PreemptTime|json-jobs\.preempt_time"),
    ),
    Rule(
        "oblivious-usage",
        "`EffectvUsage` of a user, or an account beside users, under `DEPTH_OBLIVIOUS`",
        _oblivious_usage,
        matching(
            r"sshare\.(EffectvUsage|FairShare)|sprio\.(PRIORITY|FAIRSHARE)'?"
            r"|(job|sacct)\.Priority|(db)?json-jobs\.priority"
        ),
    ),
)
