"""One rule for each deliberate difference that drawn sequences meet."""

import math
import re
from collections.abc import Callable
from datetime import datetime
from typing import NamedTuple

from ..compare import Difference, submission
from ..parse import Record
from .moment import Job, Moment, Site, running_only_on

EVERY_RECORD = "*"
_CHANGE_OF_LIMITS = r"sacctmgr .*(modify|delete) |(POST|DELETE) /slurmdb/"
_SPENT_USAGE = r"(Assoc|QOS)Grp(Wall|(?!\w*Run)\w+Minutes)\w*"


class Rule(NamedTuple):
    """Recognizes one row of `slurm-differences.md`."""

    name: str
    # The row's first cell.
    row: str
    # Returns the submissions, or other records, that the last command has brought into this case.
    recognize: Callable[[Moment], set[str]]
    # Whether a difference of such a record belongs to the case, then or after a later command.
    explains: Callable[[Difference], bool]
    # Whether the sites go different ways, so that the comparison ends with that command.
    ends: bool = False


def _matching(field: str, slurm: str = ".*", flurm: str = ".*") -> Callable[[Difference], bool]:
    def explains(found: Difference) -> bool:
        pairs = (field, found.field), (slurm, found.expected), (flurm, found.actual)
        return all(re.fullmatch(pattern, text, re.DOTALL) for pattern, text in pairs)

    return explains


def _split_by_refused_update(at: Moment) -> set[str]:
    own = submission(at.commands[-1])
    slurm, flurm, before = (
        {name for name in jobs if submission(name) == own}
        for jobs in (at.slurm.jobs, at.flurm.jobs, at.slurm.before)
    )
    is_refused = (
        at.runs(r"scontrol (update JobId=|u?hold |release )J\d+_\d")
        and not (at.slurm.succeeded or at.flurm.succeeded)
        and re.search("Invalid user id|only allowed on ArrayJobId", at.slurm.errors)
    )
    is_split = flurm == before and len(slurm) > len(before)
    are_pending = all(at.slurm.jobs[name]["JobState"] == "PENDING" for name in slurm - before)
    return {own} if is_refused and is_split and are_pending else set()


def _partly_applied_update(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(rf'(update JobId=|POST \S+/job/){job.submission}(?!\d).*( NumTasks=|"tasks")')
        and not (at.slurm.succeeded or at.flurm.succeeded)
        and job.slurm.get("NumCPUs") != job.flurm.get("NumCPUs") == job.before.get("NumCPUs")
    }


def _held_over_new_limit(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(_CHANGE_OF_LIMITS)
        and job.before.get("Reason") == "JobHeldUser"
        and job.values("Reason") == ("JobHeldAdmin", "JobHeldUser")
    }


def _held_with_failed_dependency(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(rf"scontrol hold {job.submission}(?!\d)")
        and job.before.get("Reason") == "DependencyNeverSatisfied"
        and job.values("Reason") == ("JobHeldAdmin", "JobHeldAdmin")
        and at.commands[-1].startswith(job.slurm["UserId"].partition("(")[0] + ":")
    }


def _is_kind_of_hold(found: Difference) -> bool:
    reason = _matching(r".*[._][Rr]eason", "JobHeldAdmin", "JobHeldUser")
    release = _matching(r"scontrol-release\.status", "1 .*Access/permission denied", "0")
    errors = _matching(r"scontrol-release\.stderr", ".*Access/permission denied", "")
    return reason(found) or release(found) or errors(found)


def _requeued_while_suspended(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.before.get("JobState") == "SUSPENDED"
        and at.has_run(rf"scontrol suspend {job.submission}(?!\d)")
        and job.slurm["Reason"] == "JobHeldAdmin"
        and job.flurm["Reason"] not in ("JobHeldAdmin", "JobHeldUser")
        and job.slurm["JobState"] == "PENDING"
        and job.values("Restarts")[0] == job.values("Restarts")[1] != job.before.get("Restarts")
    }


def _has_only_flurm_changed_qos(job: Job) -> bool:
    slurm, flurm = job.values("QOS")
    return job.before.get("JobState") == "PENDING" and job.before.get("QOS") == slurm != flurm


def _qos_of_one_array_record(at: Moment) -> set[str]:
    jobs = list(at.updated_jobs("QOS"))
    changed = {job.slurm["QOS"] for job in jobs if job.slurm["QOS"] != job.before.get("QOS")}
    return {
        job.submission
        for job in jobs
        if _has_only_flurm_changed_qos(job) and job.flurm["QOS"] in changed
    }


def _qos_from_own_list(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.updated_jobs("QOS")
        if _has_only_flurm_changed_qos(job) and job.flurm["QOS"] in job.slurm["QOS"].split(",")
    }


def _updated_with_invalid_qos(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.updated_jobs(r"\w+")
        if not at.runs(r'(?i) QOS=|"qos"')
        and job.flurm["Reason"] == "InvalidQOS" != job.slurm["Reason"]
        and any(
            submission(name) == job.submission and record["Reason"] == "InvalidQOS"
            for name, record in at.slurm.before.items()
        )
    }


def _fewer_cpus_than_tasks(at: Moment) -> set[str]:
    def lacks_cpus(job: Job) -> bool:
        cpus, tasks, each = (job.slurm.get(key, "") for key in ("NumCPUs", "NumTasks", "CPUs/Task"))
        return all(map(str.isdigit, (cpus, tasks, each))) and int(cpus) < int(tasks) * int(each)

    return {
        job.submission
        for job in at.jobs()
        if at.has_run(
            rf'(JobId=|/job/){job.submission}(?!\d).*( (NumCPUs|CPUsPerTask|NumTasks)=|"tasks")'
        )
        and job.slurm["JobState"] == "PENDING"
        and lacks_cpus(job)
        and (job.flurm["JobState"] == "RUNNING" or job.flurm["Reason"] == "PartitionConfig")
    }


def _immediate_beyond_max_time(at: Moment) -> set[str]:
    is_case = (
        at.runs("salloc .*--immediate")
        and "has been revoked" in at.slurm.errors
        and "Unable to allocate resources: Requested nodes are busy" in at.flurm.errors
    )
    # No submission returns the ID of that job, and salloc's own output is in no record.
    return {"J0", "", submission(at.commands[-1])} if is_case else set()


def _is_revocation(found: Difference) -> bool:
    outcome = "(Job)?State|Reason|ExitCode|StartTime|Preempt(Eligible)?Time"
    in_json = r"exit_code\..*|job_state|state_reason|start_time|preemptable_time|state\.current"
    record = _matching(rf"refused-[\w-]+\.({outcome}|{in_json}|kill_request_user)")
    return record(found) or _matching(r"salloc\.stderr", ".*has been revoked.*")(found)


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


def _share_one_reason(pending: list[Record]) -> bool:
    """Whether an array's records with different time limits all show the same limit as reason."""
    reasons, limits = (
        {record.get(key, "") for record in pending} for key in ("Reason", "TimeLimit")
    )
    return len(limits) > 1 and len(reasons) == 1 and reasons.pop().startswith(("Assoc", "QOS"))


def _array_usage_under_basic_priority(at: Moment) -> set[str]:
    """As above, for a task that shows the reason of an earlier one."""
    return {
        own
        for own, _ in running_only_on(at.slurm, at.flurm)
        if at.has_setting("PriorityType=priority/basic")
        and at.has_run("sacctmgr .* Grp(TRESMins|Wall)=")
        and _share_one_reason(at.flurm.jobs_of(own, "PENDING"))
    }


def _skipped_array_task(at: Moment) -> set[str]:
    def has_qos_list(record: Record) -> bool:
        return "ArrayTaskId" in record and "," in record["QOS"]

    return {
        own
        for own, _ in running_only_on(at.flurm, at.slurm)
        if _share_one_reason(pending := at.slurm.jobs_of(own, "PENDING"))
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
    task = re.search(r"scancel .*(?:-s |--signal=).* (J\d+_\d+)$", at.commands[-1])
    if not task or at.slurm.before.get(task[1], {}).get("JobState") != "RUNNING":
        return set()
    own = submission(task[1])
    others = (record for name, record in at.slurm.before.items() if submission(name) == own)
    return {own} if any(record["JobState"] == "PENDING" for record in others) else set()


def _limit_from_backfill(at: Moment) -> set[str]:
    jobs = {
        job.submission
        for job in at.jobs()
        if job.slurm.get("Scheduler") == "Backfill"
        and job.values("TimeLimit") == ("365-00:00:00", "UNLIMITED")
    }
    return jobs and jobs | set(at.slurm.records("sshare", "sshare"))


def _is_unlimited(found: Difference) -> bool:
    limit = _matching(r"(?i).*[._](time_?limit(raw)?|time\.limit|endtime)", flurm="U.*|infinite")
    return limit(found) or _has_more_running_minutes(found)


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
        if job.flurm.get("PreemptTime", "None") == job.before.get("PreemptTime") != "None"
        and job.slurm["PreemptTime"] in (job.before["EndTime"], job.slurm["EndTime"])
    }


def _oblivious_usage(at: Moment) -> set[str]:
    if not at.has_setting(r"PriorityFlags=.*DEPTH_OBLIVIOUS"):
        return set()
    slurm, flurm = (side.records("sshare", "sshare") for side in (at.slurm, at.flurm))
    users = {
        name: (row["Account"].strip(), row["User"])
        for name, row in slurm.items()
        if row["User"]
        and name in flurm
        and row["RawUsage"] == flurm[name]["RawUsage"]
        and row["EffectvUsage"] != flurm[name]["EffectvUsage"]
    }
    return set(users) | {
        job.submission
        for job in at.jobs()
        if (job.slurm["Account"], job.slurm["UserId"].partition("(")[0]) in users.values()
    }


def _licenses_of_running_job(at: Moment) -> set[str]:
    jobs = at.updated_jobs("Licenses")
    return {job.submission for job in jobs if job.before.get("JobState") == "RUNNING"}


def _differs_in_licenses(found: Difference) -> bool:
    slurm, flurm = (
        [entry for entry in text.split(",") if not entry.startswith("license/")]
        for text in (found.expected, found.actual)
    )
    return "tres" in found.field.lower() and slurm == flurm


def _updated_reservation(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.slurm["JobState"] == "PENDING"
        and at.runs(rf"scontrol update ReservationName={job.slurm.get('Reservation', '-')} ")
    }


def _is_repeated_line(found: Difference) -> bool:
    is_missing = _matching(r"(sacct|dbjson-jobs)\.exists", "PENDING.*|present", r"\(absent\)")
    return "#" in found.record and is_missing(found)


def _skipped_association_id(at: Moment) -> set[str]:
    was_refused = at.runs("sacctmgr .*add (user|account) ") and not at.slurm.succeeded
    return {EVERY_RECORD} if was_refused else set()


def _is_next_id(found: Difference) -> bool:
    """A refused command names up to two associations."""
    is_id = _matching(r".*[.-](AssocID|associations?[._]id)|json-shares\.id", r"\d+", r"\d+")
    return is_id(found) and int(found.expected) - int(found.actual) in (1, 2)


def _cut_below_run_time(at: Moment) -> set[str]:
    jobs = at.updated_jobs("TimeLimit")
    is_cut = any(job.values("JobState") == ("TIMEOUT", "TIMEOUT") for job in jobs)
    return {EVERY_RECORD} if is_cut else set()


def _end_brought_forward(at: Moment) -> set[str]:
    jobs = at.updated_jobs("EndTime")
    is_earlier = any(job.slurm["EndTime"] < job.before.get("EndTime", "") for job in jobs)
    return {EVERY_RECORD} if is_earlier else set()


def _has_fewer_running_minutes(found: Difference) -> bool:
    return _has_more_running_minutes(found._replace(expected=found.actual, actual=found.expected))


def _has_more_running_minutes(found: Difference) -> bool:
    is_count = _matching(r"sshare\.TRESRunMins\..*", r"\d+", r"\d+")
    return is_count(found) and int(found.expected) < int(found.actual)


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
        at.has_run(r"sacctmgr .* \w+Mins\w*=\S*=0\b")
        and at.runs(r": sbatch(?!.* -t\d)")
        and at.slurm.succeeded
        and re.search(r"error: \w+Minutes", at.flurm.errors)
    )
    new = [job for name, job in at.slurm.jobs.items() if name not in at.slurm.before]
    has_no_time = any(job.get("TimeLimit") == "00:00:00" for job in new)
    return {EVERY_RECORD} if is_case and has_no_time else set()


def _nothing_deleted_by_coordinator(at: Moment) -> set[str]:
    user = at.commands[-1].partition(":")[0]
    is_case = at.has_run(rf"add coordinator .*Names={user}\b") and at.runs(
        r"sacctmgr -i delete user .* Account=|DELETE /slurmdb/\S+/association"
    )
    return {EVERY_RECORD} if is_case else set()


def _is_denied_deletion(found: Difference) -> bool:
    denial = ".*Access..?permission denied.*"
    return (
        _matching(r".*\.stdout", "Nothing deleted", "")(found)
        or _matching(r".*\.stderr", ".*remove_assocs: No error", denial)(found)
        or _matching(r".*\.status", "200 .*found nothing.*", denial)(found)
    )


def _gres_of_one_array_record(at: Moment) -> set[str]:
    jobs = [job for job in at.updated_jobs("Gres") if job.before.get("JobState") == "PENDING"]
    changed = {job.slurm.get("TresPerNode") for job in jobs}
    return {
        job.submission
        for job in jobs
        if job.before.get("TresPerNode")
        == job.slurm.get("TresPerNode")
        != job.flurm.get("TresPerNode")
        and job.flurm.get("TresPerNode") in changed
    }


def _released_by_nice(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.updated_jobs("Nice")
        if at.has_setting("PriorityType=priority/basic")
        and job.before.get("Reason") == job.flurm["Reason"] != job.slurm["Reason"]
        and job.flurm["Reason"].startswith("JobHeld")
    }


def _fits_within_resolution(at: Moment) -> set[str]:
    """FLURM has started a job that ends in the last minute before another's planned start."""

    def is_just_before(end: str, planned: str) -> bool:
        if not (end[:1].isdigit() and planned[:1].isdigit()):
            return False
        gap = datetime.fromisoformat(planned) - datetime.fromisoformat(end)
        return 0 <= gap.total_seconds() < 60

    pending = [job for job in at.flurm.jobs.values() if job["JobState"] == "PENDING"]
    return {
        submission(name)
        for name, job in at.flurm.jobs.items()
        if job["JobState"] == "RUNNING"
        and at.slurm.jobs.get(name, {}).get("JobState", "PENDING") == "PENDING"
        and any(it["Reason"] == "Priority" for it in at.slurm.jobs_of(submission(name), "PENDING"))
        and any(is_just_before(job["EndTime"], other["StartTime"]) for other in pending)
    }


def _signal_for_tasks_that_start(at: Moment) -> set[str]:
    """The signal has ended running tasks, and pending ones have started while scancel retried."""
    array = re.search(r"scancel .*(?:-s |--signal=).* (J\d+)$", at.commands[-1])
    if not array:
        return set()
    before = (job for name, job in at.slurm.before.items() if submission(name) == array[1])
    had_both = {job["JobState"] for job in before} >= {"RUNNING", "PENDING"}
    have_started = not any(side.jobs_of(array[1], "PENDING") for side in (at.slurm, at.flurm))
    return {array[1]} if had_both and have_started else set()


def _is_retried_signal(found: Difference) -> bool:
    status = _matching(r"scancel\.status", "229.*", "0")
    errors = _matching(r"scancel\.stderr", ".*can not be altered now.*", "")
    return status(found) or errors(found)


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


def _later_task_without_description(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.slurm["Reason"] == "ReqNodeNotAvail"
        and any(
            it["Reason"] == job.flurm["Reason"]
            for it in at.slurm.jobs_of(job.submission, "PENDING")
        )
    }


def _is_added_description(found: Difference) -> bool:
    reason = _matching(r"job\.Reason", "ReqNodeNotAvail", "ReqNodeNotAvail,.+")
    in_json = _matching(r"json-jobs\.state_description", "", "ReqNodeNotAvail,.+")
    return reason(found) or in_json(found)


def _is_last_digit(found: Difference) -> bool:
    is_share = _matching(r"json-shares\..*", r"\d+\.\d+", r"\d+\.\d+")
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


def _new_node_count(at: Moment) -> set[str]:
    return {job.submission for job in at.updated_jobs("NumNodes") if "TresPerNode" in job.slurm}


def _differs_in_gpus(found: Difference) -> bool:
    slurm, flurm = (re.sub(r"(gres/[^=]+)=\d+", r"\1", it) for it in (found.expected, found.actual))
    return bool(re.search(r"ReqTRES|tres_req_str|tres\.requested", found.field)) and slurm == flurm


def _is_refused_only_by_slurm(found: Difference) -> bool:
    status = _matching(r"scontrol-update\.status", "1.*", "0")
    return status(found) or _matching(r"scontrol-update\.stderr", ".*no longer pending.*", "")(
        found
    )


def _shrunk_with_tasks_per_node(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(rf"update JobId={job.submission}(?!\d)\S* NumNodes=")
        and job.slurm["JobState"] == "RUNNING"
        and not job.slurm.get("NtasksPerN:B:S:C", "0").startswith("0")
    }


def _cancelled_with_dependency(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(r"scancel .*(--me|-[unpt] )")
        and job.before.get("Reason") == "Dependency"
        and job.values("JobState") == ("CANCELLED", "CANCELLED")
    }


def _coordinator_without_account(at: Moment) -> set[str]:
    user = at.commands[-1].partition(":")[0]
    return {
        job.submission
        for job in at.jobs()
        if job.submission == submission(at.commands[-1])
        and job.slurm["Account"] == "(null)"
        and not job.slurm["UserId"].startswith(f"{user}(")
        and at.has_run(rf"add coordinator .*Names={user}\b")
    }


def _is_denied_only_by_flurm(found: Difference) -> bool:
    denial = ".*(Access/permission denied|Invalid user id).*"
    status = _matching(r".*\.status", "0", "[1-9].*")
    return status(found) or _matching(r".*\.stderr", "", denial)(found)


RULES = (
    Rule(
        "coordinator-without-account",
        "A coordinator changes a job that has no account",
        _coordinator_without_account,
        _is_denied_only_by_flurm,
        ends=True,
    ),
    Rule(
        "cancelled-with-dependency",
        "`Dependency` of a job that one scancel cancels together with the job that it waits for",
        _cancelled_with_dependency,
        _matching(r"job\.Reason", "Dependency", "None|DependencyNeverSatisfied"),
        ends=True,
    ),
    Rule(
        "shrunk-with-tasks-per-node",
        "`NumNodes=` for a running job with `--ntasks-per-node`",
        _shrunk_with_tasks_per_node,
        _is_refused_only_by_slurm,
        ends=True,
    ),
    Rule(
        "gpus-after-node-count",
        "GPUs in `ReqTRES` after `NumNodes=`",
        _new_node_count,
        _differs_in_gpus,
    ),
    Rule(
        "running-with-task-limit",
        "`Reason` of a running array task with several partitions",
        _running_with_task_limit,
        _matching(r"job\.Reason|json-jobs\.state_reason", "JobArrayTaskLimit", "None"),
    ),
    Rule(
        "planned-beyond-window",
        "Backfill timing",
        _planned_beyond_window,
        _matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "minutes-after-passed-limit",
        "Running minutes after `EndTime=`, a `TimeLimit=` that has passed, a resize"
        " or a new `UsageFactor`",
        _cut_below_run_time,
        _has_more_running_minutes,
    ),
    Rule(
        "minutes-after-earlier-end",
        "Running minutes after `EndTime=`, a `TimeLimit=` that has passed, a resize"
        " or a new `UsageFactor`",
        _end_brought_forward,
        _has_fewer_running_minutes,
    ),
    Rule(
        "limit-of-zero-minutes",
        "A job without a time limit of its own, under a limit of zero minutes",
        _limit_of_zero_minutes,
        _matching(r"job\.(exists|JobState|Reason|TimeLimit)"),
        ends=True,
    ),
    Rule(
        "refused-under-zero-minutes",
        "A job without a time limit of its own, under a limit of zero minutes",
        _refused_under_zero_minutes,
        _matching(r"sbatch\.(status|stderr)"),
        ends=True,
    ),
    Rule(
        "nothing-deleted-by-coordinator",
        "A coordinator deletes an association of another's account",
        _nothing_deleted_by_coordinator,
        _is_denied_deletion,
    ),
    Rule(
        "gres-of-one-array-record",
        "`QOS=` or `Gres=` for an array with several pending records",
        _gres_of_one_array_record,
        _matching(r"job\.TresPerNode"),
        ends=True,
    ),
    Rule(
        "released-by-nice",
        "`Nice=` for a held job, with `priority/basic`",
        _released_by_nice,
        _matching(r"job\.(JobState|Reason)"),
        ends=True,
    ),
    Rule(
        "fits-within-resolution",
        "Backfill timing",
        _fits_within_resolution,
        _matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "signal-for-tasks-that-start",
        "`scancel --signal` ends running tasks of an array, and its pending tasks start",
        _signal_for_tasks_that_start,
        _is_retried_signal,
        ends=True,
    ),
    Rule(
        "accrues-before-reservation",
        "An array that waits for a reservation, under a limit on accrual",
        _accrues_before_reservation,
        _matching(r"job\.exists"),
        ends=True,
    ),
    Rule(
        "later-task-without-description",
        "`ReqNodeNotAvail` of an array's later tasks",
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
        "partly-applied-update",
        "An update of several fields, of which one is refused",
        _partly_applied_update,
        _matching(r"job\.NumCPUs"),
        ends=True,
    ),
    Rule(
        "split-by-refused-update",
        "An update of pending array tasks by a user without the right,"
        " or of their `ArrayTaskThrottle`",
        _split_by_refused_update,
        _matching(r"job\.exists"),
        ends=True,
    ),
    Rule(
        "held-over-new-limit",
        "A held job exceeds a new limit, or loses one of its QOS",
        _held_over_new_limit,
        _is_kind_of_hold,
    ),
    Rule(
        "held-with-failed-dependency",
        "An owner holds a job whose dependency has failed",
        _held_with_failed_dependency,
        _is_kind_of_hold,
    ),
    Rule(
        "requeued-while-suspended",
        "A job under `scontrol suspend` is requeued, or its node fails",
        _requeued_while_suspended,
        _matching(r"job\.Reason"),
        ends=True,
    ),
    Rule(
        "qos-of-one-array-record",
        "`QOS=` or `Gres=` for an array with several pending records",
        _qos_of_one_array_record,
        _matching(r"job\.QOS"),
        ends=True,
    ),
    Rule(
        "qos-from-own-list",
        "`QOS=a` for a job with a list, of which `a` was tried last",
        _qos_from_own_list,
        _matching(r"job\.QOS"),
        ends=True,
    ),
    Rule(
        "updated-with-invalid-qos",
        "An update of another field of a job that waits with `InvalidQOS`",
        _updated_with_invalid_qos,
        _matching(r"job\.Reason"),
        ends=True,
    ),
    Rule(
        "fewer-cpus-than-tasks",
        "An update that leaves `NumCPUs` below the tasks times `CPUsPerTask`",
        _fewer_cpus_than_tasks,
        _matching(r"job\.(JobState|Reason)"),
        ends=True,
    ),
    Rule(
        "immediate-beyond-max-time",
        "`salloc --immediate` beyond a partition's `MaxTime`",
        _immediate_beyond_max_time,
        _is_revocation,
    ),
    Rule(
        "usage-under-basic-priority",
        "`GrpTRESMins` or `GrpWall` with `priority/basic`",
        _usage_under_basic_priority,
        _matching(r"job\.(JobState|QOS)"),
        ends=True,
    ),
    Rule(
        "array-usage-under-basic-priority",
        "`GrpTRESMins` or `GrpWall` with `priority/basic`",
        _array_usage_under_basic_priority,
        _matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "skipped-array-task",
        "An array task that could start after another task, or another of its QOS, was rejected",
        _skipped_array_task,
        _matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "counted-node-of-other-kind",
        "A job that fits under a group's limit on nodes only on a node that already counts",
        _counted_node_of_other_kind,
        _matching(r"job\.(exists|JobState)"),
        ends=True,
    ),
    Rule(
        "signal-beside-pending-tasks",
        "`scancel --signal` for a running task of an array that has pending tasks",
        _signal_beside_pending_tasks,
        _matching(r"scancel\.status", "229", "0"),
    ),
    Rule(
        "limit-from-backfill",
        "A job without a time limit that backfill starts",
        _limit_from_backfill,
        _is_unlimited,
    ),
    Rule(
        "backfilled-without-reserving",
        "A job in a `NoReserve` QOS, with preemption",
        _backfilled_without_reserving,
        _matching(r"job\.JobState"),
        ends=True,
    ),
    Rule(
        "preemptor-with-qos-list",
        "A job whose QOS list has an entry that preempts",
        _preemptor_with_qos_list,
        _matching(r"job\.JobState"),
        ends=True,
    ),
    Rule(
        "expired-grace-time",
        "`PreemptTime` once the grace time has expired",
        _expired_grace_time,
        _matching(r"job\.PreemptTime|json-jobs\.preempt_time"),
    ),
    Rule(
        "oblivious-usage",
        "A user's `EffectvUsage` under `DEPTH_OBLIVIOUS`",
        _oblivious_usage,
        _matching(
            r"sshare\.(EffectvUsage|FairShare)|sprio\.(PRIORITY|FAIRSHARE)'?"
            r"|(job|sacct)\.Priority|(db)?json-jobs\.priority"
        ),
    ),
    Rule(
        "licenses-of-running-job",
        "`Licenses=` for a running job",
        _licenses_of_running_job,
        _differs_in_licenses,
    ),
    Rule(
        "updated-reservation",
        "`sacct --duplicates` of a pending job whose active reservation was updated",
        _updated_reservation,
        _is_repeated_line,
    ),
    Rule(
        "skipped-association-id",
        "Association IDs after a refused `sacctmgr add`",
        _skipped_association_id,
        _is_next_id,
    ),
)
