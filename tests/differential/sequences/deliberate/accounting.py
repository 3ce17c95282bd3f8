"""Rules for accounting records and permissions."""

import re

from ..compare import Difference, submission
from .moment import Moment
from .rule import EVERY_RECORD, Rule, matching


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
        if job.slurm["JobState"] in ("PENDING", "FAILED")
        and at.runs(rf"scontrol update ReservationName={job.slurm.get('Reservation', '-')} ")
    }


def _is_repeated_line(found: Difference) -> bool:
    is_missing = matching(
        r"(refused-)?(sacct|dbjson-jobs)\.exists", "(PENDING|FAILED).*|present", r"\(absent\)"
    )
    return "#" in found.record and is_missing(found)


def _skipped_association_id(at: Moment) -> set[str]:
    was_refused = at.runs("sacctmgr .*add (user|account) ") and not at.slurm.succeeded
    return {EVERY_RECORD} if was_refused else set()


def _is_next_id(found: Difference) -> bool:
    """A refused command names up to four associations, of which the first gets an ID."""
    is_id = matching(r".*[.-](AssocID|associations?(\[])?[._]id)|json-shares\.id", r"\d+", r"\d+")
    return is_id(found) and int(found.expected) - int(found.actual) in (1, 2, 3)


def _nothing_deleted_by_coordinator(at: Moment) -> set[str]:
    user = at.commands[-1].partition(":")[0]
    is_case = at.has_run(rf"add coordinator .*Names={user}\b") and at.runs(
        r"sacctmgr -i delete user .* Account=|DELETE /slurmdb/\S+/association"
    )
    return {EVERY_RECORD} if is_case else set()


def _is_denied_deletion(found: Difference) -> bool:
    denial = ".*Access..?permission denied.*"
    return (
        matching(r".*\.stdout", "Nothing deleted", "")(found)
        or matching(r".*\.stderr", ".*remove_assocs: No error", denial)(found)
        or matching(r".*\.status", "200 .*found nothing.*", denial)(found)
    )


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
    status = matching(r".*\.status", "0", "[1-9].*")
    return status(found) or matching(r".*\.stderr", "|Job is pending.*", denial)(found)


def _billing_of_requeued_job(at: Moment) -> set[str]:
    def without_billing(text: str) -> str:
        return re.sub(r"billing=\d+", "", text)

    return {
        job.submission
        for job in at.jobs()
        if job.before.get("JobState") == "PENDING"
        and job.slurm["Restarts"] != "0"
        and len(set(map(without_billing, job.values("AllocTRES")))) == 1
    }


def _own_association_of_coordinator(at: Moment) -> set[str]:
    user = at.commands[-1].partition(":")[0]
    is_own = at.runs(rf"modify user {user} (where \S+ )?set (DefaultQOS=\w+|Fairshare=parent)$")
    is_case = is_own and at.has_run(rf"add coordinator .*Names={user}\b")
    return {EVERY_RECORD} if is_case and "permission denied" in at.slurm.errors else set()


def _reason_left_by_backfill(at: Moment) -> set[str]:
    return {
        job.submission
        for job in at.updated_jobs(r"\w+")
        if job.before.get("Reason") == "PartitionTimeLimit" and job.slurm["TimeMin"] != "N/A"
    }


def _resized(at: Moment) -> set[str]:
    return {job.submission for job in at.jobs() if "ResizeTime" in job.slurm}


RULES = (
    Rule(
        "start-of-resized-entry",
        "`StartTime` of a `RESIZING` entry in the completion log",
        _resized,
        matching(r"jobcomp\.StartTime"),
    ),
    Rule(
        "reason-left-by-backfill",
        "`Reason` in `sacct` of an updated job with `--time-min` beyond `MaxTime` and a limit",
        _reason_left_by_backfill,
        matching(
            r"sacct\.Reason|dbjson-jobs\.state\.reason", "(Assoc|QOS).*", "PartitionTimeLimit"
        ),
    ),
    Rule(
        "own-association-of-coordinator",
        "A coordinator modifies their own association in another's account",
        _own_association_of_coordinator,
        matching(r"sacctmgr-modify\.(status|stderr)"),
        ends=True,
    ),
    Rule(
        "billing-of-requeued-job",
        "Billing of a requeued job that gets another size or partition",
        _billing_of_requeued_job,
        matching(r"job\.AllocTRES"),
        ends=True,
    ),
    Rule(
        "coordinator-without-account",
        "A coordinator changes a job that has no account",
        _coordinator_without_account,
        _is_denied_only_by_flurm,
        ends=True,
    ),
    Rule(
        "nothing-deleted-by-coordinator",
        "A coordinator deletes an association of another's account",
        _nothing_deleted_by_coordinator,
        _is_denied_deletion,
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
