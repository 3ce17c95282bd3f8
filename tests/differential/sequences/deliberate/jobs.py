"""Rules for submissions, updates and signals."""

import re
from collections.abc import Callable

from ..compare import Difference, submission
from ..parse import Record
from .moment import Job, Moment, running_only_on
from .rule import Rule, matching

_CHANGE_OF_LIMITS = r"sacctmgr .*(modify|delete) |(POST|DELETE) /slurmdb/"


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
    is_split = (flurm == before or own in dict(running_only_on(at.flurm, at.slurm))) and len(
        slurm
    ) > len(before)
    # A task with its own record goes before the rest of its array, so it may have started.
    states = {at.slurm.jobs[name]["JobState"] for name in slurm - before}
    return {own} if is_refused and is_split and states <= {"PENDING", "RUNNING"} else set()


def _partly_applied_update(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(rf'(update JobId=|POST \S+/job/){job.submission}(?!\d).*( NumTasks=|"tasks")')
        and not (at.slurm.succeeded or at.flurm.succeeded)
        and job.slurm.get("NumCPUs") != job.flurm.get("NumCPUs")
        # The update may have given the task its record.
        and job.flurm.get("NumCPUs") == (job.before or job.flurm).get("NumCPUs")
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
    } | {
        job.submission
        for job in at.jobs()
        if job.before.get("Reason") == "JobHeldUser"
        and "(unfulfilled)" in job.before.get("Dependency", "")
        and "(failed)" in job.slurm["Dependency"]
        and job.values("Reason") == ("JobHeldAdmin", "JobHeldAdmin")
    }


def _is_kind_of_hold(found: Difference) -> bool:
    reason = matching(r".*[._][Rr]eason", "JobHeldAdmin", "JobHeldUser")
    release = matching(r"scontrol-release\.status", "1 .*Access/permission denied", "0")
    errors = matching(r"scontrol-release\.stderr", ".*Access/permission denied", "")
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
        and re.search("Requested nodes are busy|violates accounting/QOS policy", at.flurm.errors)
    )
    # No submission returns the ID of that job, and salloc's own output is in no record.
    return {"J0", "", submission(at.commands[-1])} if is_case else set()


def _is_revocation(found: Difference) -> bool:
    outcome = "(Job)?State|Reason|ExitCode|(Start|Accrue|Preempt(Eligible)?)Time"
    in_json = r"exit_code\..*|job_state|state_reason|(start|accrue|preemptable)_time|state\.current"
    record = matching(rf"refused-[\w-]+\.({outcome}|{in_json}|kill_request_user)")
    return record(found) or matching(r"salloc\.stderr", ".*has been revoked.*")(found)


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
    status = matching(r"scancel\.status", "229.*", "0")
    errors = matching(r"scancel\.stderr", ".*can not be altered now.*", "")
    return status(found) or errors(found)


def _new_node_count(at: Moment) -> set[str]:
    return {job.submission for job in at.updated_jobs("NumNodes") if "TresPerNode" in job.slurm}


def _differs_in_gpus(found: Difference) -> bool:
    slurm, flurm = (
        re.sub(r"(gres/[^=]+|billing)=\d+", r"\1", it) for it in (found.expected, found.actual)
    )
    return bool(re.search(r"ReqTRES|tres_req_str|tres\.requested", found.field)) and slurm == flurm


def _is_refused_only_by_slurm(found: Difference) -> bool:
    status = matching(r"scontrol-update\.status", "1.*", "0")
    return status(found) or matching(r"scontrol-update\.stderr", ".*no longer pending.*", "")(found)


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
        and job.slurm["Reason"] == "Dependency"
        and job.values("JobState") == ("CANCELLED", "CANCELLED")
        and job.before.get("JobState") != "CANCELLED"
    }


def _after_with_delay(at: Moment, is_case: Callable[[Record], bool]) -> set[str]:
    """The jobs that only Slurm keeps waiting for `after:ID+MIN` on a job of the case."""
    found = set()
    released = {job.submission for job in at.jobs() if job.flurm.get("Dependency") == "(null)"}
    for own in released | dict(running_only_on(at.flurm, at.slurm)).keys():
        for job in at.slurm.jobs_of(own, "PENDING"):
            target = re.fullmatch(r"after:(J\d+)\S*\+\d+\(unfulfilled\)", job.get("Dependency", ""))
            records = at.slurm.jobs.items() if target else ()
            if target and any(
                submission(name) == target[1] and is_case(it) for name, it in records
            ):
                found.add(own)
    return found


def _after_cancelled_array(at: Moment) -> set[str]:
    return _after_with_delay(
        at, lambda job: job["JobState"] == "CANCELLED" and "ArrayTaskId" in job
    )


def _after_requeued_job(at: Moment) -> set[str]:
    return _after_with_delay(at, lambda job: job["Restarts"] != "0")


def _cancelled_at_submission(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if not job.before
        and job.values("JobState") == ("CANCELLED", "CANCELLED")
        and job.slurm["Reason"] == "DependencyNeverSatisfied"
    }


def _is_unset_priority(found: Difference) -> bool:
    unset = matching(r"job\.Priority|json-jobs\.priority", "4294967294|unset")
    by_partition = matching(r"json-jobs\.priority_by_partition.*", r"|\(absent\)")
    return unset(found) or by_partition(found)


def _held_and_moved_or_requeued(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(rf"(update JobId={job.submission}\S* Partition=|requeue {job.submission}\b)")
        and (job.before.get("Reason") == "JobHeldUser" or job.before.get("Priority") == "0")
        and job.values("Reason") == ("JobHeldAdmin", "JobHeldUser")
    } | {
        job.submission
        for job in at.jobs()
        if at.runs(rf"scontrol u?hold {job.submission}\b")
        and job.before.get("Reason") == "BadConstraints"
    }


def _is_missing_report(found: Difference) -> bool:
    step = matching(r"sacct-step\.ExitCode", "0:15", "")
    in_json = matching(r"dbjson-.*exit_code\..*", flurm=r"PENDING|unset|\(absent\)|")
    return step(found) or in_json(found)


def _lost_node(at: Moment) -> set[str]:
    down = re.search(r"NodeName=(\w+) State=DOWN", at.commands[-1])
    return {job.submission for job in at.jobs() if down and job.before.get("BatchHost") == down[1]}


def _later_task_with_invalid_qos(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if job.values("Reason") == ("InvalidQOS", "InvalidQOS")
        and sum(it["Reason"] == "InvalidQOS" for it in at.slurm.jobs_of(job.submission, "PENDING"))
        > 1
    }


def _released_while_suspended(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.jobs()
        if at.runs(rf"scontrol release {job.submission}(?!\d)")
        and job.values("JobState") == ("SUSPENDED", "SUSPENDED")
    }


RULES = (
    Rule(
        "released-while-suspended",
        "An operator releases a job under `scontrol suspend`",
        _released_while_suspended,
        matching(r"job\.Priority", r"[1-9]\d*", "0"),
        ends=True,
    ),
    Rule(
        "later-task-with-invalid-qos",
        "The pending records of an array that has lost its QOS, after the first",
        _later_task_with_invalid_qos,
        matching(r"job\.EligibleTime", r"\d.*", "Unknown"),
        ends=True,
    ),
    Rule(
        "report-from-down-node",
        "`ExitCode` of a step on a responding node that is set DOWN or forced off",
        _lost_node,
        _is_missing_report,
    ),
    Rule(
        "held-and-moved-or-requeued",
        "A held job gets a partition list, is requeued after its end, or had `BadConstraints`",
        _held_and_moved_or_requeued,
        _is_kind_of_hold,
    ),
    Rule(
        "cancelled-at-submission",
        "`Priority` of a job that an invalid dependency cancels at its submission",
        _cancelled_at_submission,
        _is_unset_priority,
    ),
    Rule(
        "after-cancelled-array",
        "`after` on an array that was cancelled with pending tasks",
        _after_cancelled_array,
        matching(r"job\.(exists|JobState|Dependency)"),
        ends=True,
    ),
    Rule(
        "after-requeued-job",
        "`after:ID+MIN` when that job is requeued during the delay",
        _after_requeued_job,
        matching(r"job\.(exists|JobState|Dependency)"),
        ends=True,
    ),
    Rule(
        "cancelled-with-dependency",
        "`Dependency` of a job that one scancel cancels together with the job that it waits for",
        _cancelled_with_dependency,
        matching(r"job\.Reason", "Dependency", "None|DependencyNeverSatisfied"),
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
        "gres-of-one-array-record",
        "`QOS=` or `Gres=` for an array with several pending records",
        _gres_of_one_array_record,
        matching(r"job\.TresPerNode"),
        ends=True,
    ),
    Rule(
        "released-by-nice",
        "`Nice=` for a held job, with `priority/basic`",
        _released_by_nice,
        matching(r"job\.(JobState|Reason)"),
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
        "partly-applied-update",
        "An update of several fields, of which one is refused",
        _partly_applied_update,
        matching(r"job\.NumCPUs"),
        ends=True,
    ),
    Rule(
        "split-by-refused-update",
        "An update of pending array tasks by a user without the right,"
        " or of their `ArrayTaskThrottle`",
        _split_by_refused_update,
        matching(r"job\.(exists|JobState)"),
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
        "An owner holds a job whose dependency fails, before or after that",
        _held_with_failed_dependency,
        _is_kind_of_hold,
    ),
    Rule(
        "requeued-while-suspended",
        "A job under `scontrol suspend` is requeued, or its node fails",
        _requeued_while_suspended,
        matching(r"job\.Reason"),
        ends=True,
    ),
    Rule(
        "qos-of-one-array-record",
        "`QOS=` or `Gres=` for an array with several pending records",
        _qos_of_one_array_record,
        matching(r"job\.QOS"),
        ends=True,
    ),
    Rule(
        "qos-from-own-list",
        "`QOS=a` for a job with a list, of which `a` was tried last",
        _qos_from_own_list,
        matching(r"job\.QOS"),
        ends=True,
    ),
    Rule(
        "updated-with-invalid-qos",
        "An update of another field of a job that waits with `InvalidQOS`",
        _updated_with_invalid_qos,
        matching(r"job\.Reason"),
        ends=True,
    ),
    Rule(
        "fewer-cpus-than-tasks",
        "An update that leaves `NumCPUs` below the tasks times `CPUsPerTask`",
        _fewer_cpus_than_tasks,
        matching(r"job\.(JobState|Reason)"),
        ends=True,
    ),
    Rule(
        "immediate-beyond-max-time",
        "`salloc --immediate` beyond a partition's `MaxTime` or a limit on minutes",
        _immediate_beyond_max_time,
        _is_revocation,
    ),
)
