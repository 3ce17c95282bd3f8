"""Rules for jobs, steps and their clients."""

import re

from ...sequences.compare import ABSENT, Difference
from ...sequences.parse import Record
from .moment import ACTIVE, Moment, Rule, flags, job_in, lines_only_in, nodes, restarts


def _is_job_on_booted_node(at: Moment, found: Difference) -> bool:
    booted = at.runs(r": boot (\w+)")
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    if not booted or booted[1] not in nodes(before):
        return False
    is_expected = flags(at.before.of("node", booted[1])[0]) & {"POWERING_UP", "REBOOT_ISSUED"}
    if is_expected and before["JobState"] == "CONFIGURING":
        return False

    def has_lost_node(job: Record) -> bool:
        is_requeued = restarts(job) > restarts(before)
        has_failed = job["JobState"] == "NODE_FAIL" or job.get("FailedNode") == booted[1]
        return has_failed or is_requeued or booted[1] not in nodes(job)

    return has_lost_node(flurm) and not has_lost_node(slurm)


def _is_requeued_while_suspended(at: Moment, found: Difference) -> bool:
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    is_requeued = restarts(slurm) == restarts(flurm) > restarts(before)
    is_held = slurm.get("Priority") == "0" != flurm.get("Priority")
    # A job that has ended while suspended keeps its priority of 0.
    has_ended = before.get("Priority") == "0" and before["JobState"] not in ("PENDING", "RUNNING")
    was_suspended = before.get("JobState") == "SUSPENDED" or at.runs(f"suspend {found.record}$")
    return bool(was_suspended or has_ended) and is_requeued and is_held


def _is_start_on_completing_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    is_completing = any(
        all("COMPLETING" in flags(node) for node in at.after.of("node", name))
        for name in nodes(flurm)
    )
    was_started = at.before.of("job", found.record)[0].get("JobState") in ACTIVE
    is_elsewhere = slurm["JobState"] == "PENDING" or nodes(slurm) != nodes(flurm)
    is_start = flurm["JobState"] != "PENDING" and not was_started
    return is_start and is_elsewhere and is_completing and not at.has_epilog()


def _is_start_before_other_nodes(at: Moment, found: Difference) -> bool:
    """Slurm has also taken a node that became free, or finished powering down, in this command."""
    slurm, flurm = map(nodes, at.after.of(found.field.partition(".")[0], found.record))
    freed = set().union(*map(nodes, at.jobs_ended_on_slurm()))
    freed |= {it for it in slurm if "POWERING_DOWN" in flags(at.before.of("node", it)[0])}
    freed = freed.union(
        *(nodes({"NodeList": it.split()[1]}) for it, _, _ in at.new_hooks("SuspendProgram"))
    )
    before, after = (
        it.of("job", found.record.partition("#")[0])[0] for it in (at.before, at.after)
    )
    was_started = before.get("JobState") in ACTIVE and restarts(before) == restarts(after)
    return not was_started and len(slurm) == len(flurm) and slurm - flurm <= freed


def _is_order_to_booting_node(at: Moment, found: Difference) -> bool:
    """While the node was off, a launch or a termination has not reached it."""
    booted = at.runs(r": boot (\w+)")
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    if booted and before.get("JobState") == "PENDING":
        is_launched = flurm["JobState"] == "RUNNING" and flurm.get("BatchHost") == booted[1]
        return is_launched and restarts(slurm) > restarts(flurm)
    is_waiting = slurm["JobState"] == "COMPLETING" and booted and nodes(slurm) == {booted[1]}
    return bool(is_waiting) and flurm["JobState"] not in ACTIVE


def _is_launch_to_booting_node(at: Moment, found: Difference) -> bool:
    """Both have requeued the job: Slurm for the failed launch, FLURM for the node's boot."""
    slurm, flurm = at.after.of("sacct", found.record)
    was_pending = (
        at.before.of("job", found.record.partition("#")[0])[0].get("JobState") == "PENDING"
    )
    is_booted = at.runs(f": boot {flurm.get('FailedNode')}$") and not slurm.get("FailedNode")
    return was_pending and bool(is_booted) and slurm["State"] == flurm["State"]


def _is_reboot_of_cloud_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    has_cloud = any("CLOUD" in flags(at.after.of("node", it)[0]) for it in nodes(slurm))
    is_later = (slurm["JobState"], flurm["JobState"]) == ("RUNNING", "CONFIGURING")
    return "--reboot" in at.submission(found.record) and has_cloud and is_later


def _is_lost_script(at: Moment, found: Difference) -> bool:
    slurm = at.after.of("job", found.record)[0]
    is_lost = slurm.get("JobState") == "NODE_FAIL" and at.runs(f": boot {slurm.get('BatchHost')}")
    return bool(is_lost) and (found.expected, found.actual) == ("None", "NodeDown")


def _is_launch_while_suspended(at: Moment, found: Difference) -> bool:
    is_new = not at.before.of("process", found.record)[0]
    is_suspended = at.after.of("job", job_in(found.record))[0].get("JobState") == "SUSPENDED"
    slurm, flurm = (it.get("state") for it in at.after.of("process", found.record))
    # Slurm can also stop some of the tasks, before or after they have started their program.
    return is_new and is_suspended and slurm in (None, "running", "stopped") and flurm == "stopped"


def _is_suspended_after_shrinking(at: Moment, found: Difference) -> bool:
    has_shrunk = at.after.of("sacct", job_in(found.record))[0].get("State") == "RESIZING"
    return has_shrunk and (found.expected, found.actual) == ("RUNNING", "SUSPENDED")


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
        code = at.before.of("job", f"id({name})" if "+" in name else name)[0].get("ExitCode", "")
        # The controller's own status 1 is not SIGHUP for sacct.
        is_saved = {"0:1": "1:0"}.get(code, code) == found.expected
    return is_saved and _is_changed_by_restart(at, found)


def _is_restored_node_count(at: Moment, found: Difference) -> bool:
    is_pending = all(job["JobState"] == "PENDING" for job in at.after.of("job", found.record))
    is_minimum = found.actual.startswith(f"{found.expected}-")
    return is_pending and is_minimum and _is_changed_by_restart(at, found)


def _is_suspended_while_configuring(at: Moment, found: Difference) -> bool:
    job = job_in(found.record)
    name = found.record if found.field == "job.JobState" else job
    was_configuring = at.before.of("job", name)[0].get("JobState") == "CONFIGURING"
    return was_configuring and bool(at.runs(f"scontrol suspend {job}$"))


def _is_late_prolog_failure(at: Moment, found: Difference) -> bool:
    was_ended = at.before.of("job", found.record)[0].get("JobState") == "COMPLETING"
    return was_ended and found.expected == "0:54" and found.record in at.failed_prologs()


def _is_requeued_after_end(at: Moment, found: Difference) -> bool:
    before = at.before.of("job", found.record)[0]
    is_held = at.after.of("job", found.record)[0].get("Reason") == "launch_failed_requeued_held"
    has_failed = job_in(found.record) in map(job_in, at.failed_prologs())
    is_requeued = found.expected > found.actual == before.get("Restarts")
    return before.get("JobState") == "COMPLETING" and is_held and has_failed and is_requeued


def _is_step_with_lost_task(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("sacct-step", found.record)
    has_failed = at.after.of("sacct", job_in(found.record))[0].get("State") == "NODE_FAIL"
    return has_failed and (slurm["State"], flurm["State"]) == ("COMPLETED", "CANCELLED")


def _is_unconfirmed_on_down_node(at: Moment, found: Difference) -> bool:
    """A node was set DOWN, and FLURM has waited for its epilog or for a process that survived."""
    down = at.runs(r"NodeName=(\w+) State=DOWN")
    if not down:
        return False
    if found.field == "node.State":
        return found.record == down[1] and found.actual.replace("+COMPLETING", "") == found.expected
    killed = (
        key[1]
        for key, record in at.after.flurm.items()
        if record.get("state") == "killed" and at.before.flurm.get(key, {}).get("state") != "killed"
    )
    has_survived = any(
        job_in(it) == job_in(found.record) and f" on {down[1]}" in it for it in killed
    )
    return has_survived and found.actual > found.expected


def _is_killed_before_launch(at: Moment, found: Difference) -> bool:
    job = job_in(found.record)
    prologs = (
        one
        for sites in (at.before, at.after)
        for key, one in sites.slurm.items()
        if re.match(rf"(Srun)?Prolog \S*{job}\b", key[1])
    )
    is_waiting = any(hook.get("state") == "running" for hook in prologs)
    is_killed = any(re.search(rf"(scancel .*|kill ){job}\.\d", it) for it in at.commands)
    is_killed |= found.expected.startswith("TIMEOUT")
    if found.field == "process.exists":
        task = re.match(r"task (\S+):", found.record)
        steps = at.before.of("step", task[1]) if task else ({},)
        is_killed = all(step.get("State", "").startswith("TIMEOUT") for step in steps)
    return is_waiting and found.actual == ABSENT and is_killed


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


def _lists_node_that_is_up(at: Moment, found: Difference) -> bool:
    listed = at.after.of("job", found.record)[0].get("Reason", "").partition("UnavailableNodes:")[2]
    return any(
        "DOWN" not in flags(at.after.of("node", it)[0]) for it in nodes({"NodeList": listed})
    )


def _is_reboot_of_powered_down_node(at: Moment, found: Difference) -> bool:
    if again := re.fullmatch(r"RebootProgram (?:on )?(n\d+).* #\d+", found.record):
        return found.actual == ABSENT and "POWERING_UP" in flags(at.before.of("node", again[1])[0])
    hook = re.fullmatch(r"ResumeProgram (\w+) on login( #\d+)?", found.record)
    is_rebooting = hook and "REBOOT_ISSUED" in flags(at.after.of("node", hook[1])[0])
    return bool(is_rebooting) and found.expected == ABSENT


def _is_backfill_after_forced_power_down(at: Moment, found: Difference) -> bool:
    forced = re.findall(r"NodeName=(\w+) State=POWER_DOWN_FORCE", " ".join(at.commands))
    slurm, flurm = at.after.of("job", found.record)
    has_started = flurm.get("JobState") != "PENDING" or restarts(flurm) > restarts(slurm)
    is_there = not nodes(flurm).isdisjoint(forced) and slurm.get("Reason") == "Priority"
    is_skipped = is_there or _lists_node_that_is_up(at, found)
    return slurm.get("JobState") == "PENDING" and has_started and is_skipped


def _is_exit_after_suspension(at: Moment, found: Difference) -> bool:
    was_suspended = at.before.of("job", found.record)[0].get("JobState") == "SUSPENDED"
    states = (found.expected.split()[0], found.actual.split()[0])
    return was_suspended and states == ("TIMEOUT", "COMPLETED")


def _is_launch_after_end(at: Moment, found: Difference) -> bool:
    own = (
        job
        for key, job in at.before.slurm.items()
        if key[0] == "job" and job_in(key[1]) == job_in(found.record)
    )
    was_ended = any(job.get("JobState") == "COMPLETING" for job in own)
    has_failed = job_in(found.record) in map(job_in, at.failed_prologs())
    is_refused = found.actual == ("168" if was_ended else "182" if has_failed else None)
    return found.expected == "running" and is_refused and any(at.new_hooks("Prolog"))


def _is_limit_from_backfill(at: Moment, found: Difference) -> bool:
    limits = [job.get("TimeLimit") for job in at.after.of("job", found.record)]
    return limits == ["365-00:00:00", "UNLIMITED"]


def _is_requeued_and_completing(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    is_completing = slurm.get("JobState") == flurm.get("JobState") == "COMPLETING"
    reasons = ("Cleaning", "NodeDown", "launch_failed_requeued_held", "job_requeued_in_held_state")
    before = at.before.of("job", found.record)[1]
    is_new = bool(before) and restarts(flurm) > restarts(before)
    return is_completing and restarts(flurm) > 0 and (is_new or flurm["Reason"] in reasons)


def _is_start_of_withdrawn_job(at: Moment, found: Difference) -> bool:
    was_pending = at.before.of("job", found.record)[0].get("JobState") == "PENDING"
    is_unknown = at.after.of("job", found.record)[1].get("StartTime") == "Unknown"
    return was_pending and is_unknown and bool(at.runs(f"kill {job_in(found.record)} "))


def _is_early_warning(at: Moment, found: Difference) -> bool:
    """Only Slurm has sent the signal of `--signal`, which FLURM sends within the next 30 s."""
    warning = re.search(r"--signal=(?:B:)?(\w+)@(\d+)", at.submission(found.record))
    slurm, flurm = (it.get("signals", "").split() for it in at.after.of("process", found.record))
    jobs = (
        job
        for key, job in at.after.flurm.items()
        if key[0] == "job" and job_in(key[1]) == job_in(found.record)
    )
    if not warning or warning[1] not in slurm or warning[1] in flurm:
        return False

    def is_due_soon(job: Record) -> bool:
        due = max(_seconds(job["TimeLimit"]) - int(warning[2]), 30)
        return 0 <= due - _seconds(job["RunTime"]) <= 30

    return any(job["JobState"] == "RUNNING" and is_due_soon(job) for job in jobs)


def _seconds(duration: str) -> int:
    parts = re.fullmatch(r"(\d+):(\d+):(\d+)", duration)
    return 3600 * int(parts[1]) + 60 * int(parts[2]) + int(parts[3]) if parts else -1


def _is_step_lost_in_boot(at: Moment, found: Difference) -> bool:
    jobs = at.after.of("job", found.record.partition(".")[0])
    is_completing = all(job.get("JobState") == "COMPLETING" for job in jobs)
    booted = at.runs(r": boot (\w+)")
    is_there = booted and booted[1] in nodes(at.after.of("step", found.record)[0])
    return is_completing and bool(is_there) and found.actual == ABSENT


def _is_restored_without_run(at: Moment, found: Difference) -> bool:
    has_run = any(map(nodes, at.after.of("job", found.record)))
    return not has_run and _is_changed_by_restart(at, found)


def _is_epilog_after_boot(at: Moment, found: Difference) -> bool:
    booted = at.runs(r": boot (\w+)")
    if not booted or "DOWN" not in flags(at.after.of("node", booted[1])[0]):
        return False
    epilogs = at.after.of("hook", f"Epilog {found.record} on {booted[1]}")
    is_waiting = all(hook.get("state") == "running" for hook in epilogs)
    return is_waiting and found.actual.startswith("COMPLETING")


def _is_shrunk_while_suspended(at: Moment, found: Difference) -> bool:
    name = found.record.partition(".")[0]
    before, after = at.before.of("job", name)[0], at.after.of("job", name)[0]
    has_shrunk = after.get("JobState") == "SUSPENDED" and nodes(after) < nodes(before)
    return has_shrunk and (found.expected, found.actual) == ("CANCELLED", "RUNNING")


def _is_job_without_script(at: Moment, found: Difference) -> bool:
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    host = before.get("BatchHost", "")
    is_lost = before.get("BatchFlag", "0") != "0" and host in nodes(before) - nodes(slurm)
    has_failed = restarts(flurm) > restarts(slurm) or flurm.get("JobState") == "NODE_FAIL"
    goes_on = slurm.get("JobState") in ("RUNNING", "SUSPENDED")
    return "--no-kill" in at.submission(found.record) and is_lost and goes_on and has_failed


def _is_left_signaling(at: Moment, found: Difference) -> bool:
    before = at.before.of("job", found.record)
    had_prolog = all(
        (it.get("JobState"), it.get("Reason")) == ("SIGNALING", "Prolog") for it in before
    )
    return had_prolog and (found.expected.split()[0], found.actual.split()[0]) == (
        "SIGNALING",
        "RUNNING",
    )


def _is_death_by_early_warning(at: Moment, found: Difference) -> bool:
    """The signal of `--signal` has ended the job on both sides, on Slurm up to 30 s early."""
    warning = re.search(r"--signal=(?:B:)?\w+@(\d+)", at.submission(found.record))
    slurm, flurm = at.after.of("sacct", found.record)
    if not warning or slurm["State"] in ACTIVE or slurm["State"] != flurm["State"]:
        return False
    limit = re.search(r" -t(\d+)", at.submission(found.record))
    due = 60 * int(limit[1]) - int(warning[1]) if limit else -1
    early, late = (_seconds(it["End"][-8:]) - _seconds(it["Start"][-8:]) for it in (slurm, flurm))
    return due - 30 <= early < due <= late


def _is_cancelled_after_node_failure(at: Moment, found: Difference) -> bool:
    job = job_in(found.record)
    was_requeued = all(
        it.get("JobState") == "COMPLETING" and restarts(it) > 0 for it in at.before.of("job", job)
    )
    records = [one for key, one in at.after.slurm.items() if key[0] == "sacct" and job in key[1]]
    is_last = bool(records) and records[-1]["State"] == "NODE_FAIL"
    is_added = found.expected == ABSENT and found.actual.startswith("CANCELLED")
    return was_requeued and is_last and is_added and bool(at.runs(f"scancel .*{job}$"))


def _is_start_without_client(at: Moment, found: Difference) -> bool:
    was_pending = at.before.of("job", found.record)[0].get("JobState") == "PENDING"
    is_killed = any(it.endswith(f": kill {job_in(found.record)} KILL") for it in at.commands)
    have_failed = all(job["JobState"] == "FAILED" for job in at.after.of("job", found.record))
    return was_pending and is_killed and have_failed and found.actual < found.expected


def _is_warning_before_end(at: Moment, found: Difference) -> bool:
    """The signal of `--signal` was due in the turn of the job's end, before Slurm's next check."""
    warning = re.search(r" -t(\d+) .*--signal=(?:B:)?(\w+)@(\d+)", at.submission(found.record))
    slurm, flurm = at.after.of("sacct", job_in(found.record))
    if not warning or slurm.get("State", "RUNNING") in ACTIVE or slurm["End"] != flurm.get("End"):
        return False
    elapsed = _seconds(slurm["End"][-8:]) - _seconds(slurm["Start"][-8:])
    since_due = elapsed - (60 * int(warning[1]) - int(warning[3]))
    counts = [it.split().count(warning[2]) for it in (found.expected, found.actual)]
    return 0 <= since_due < 30 and counts[1] == counts[0] + 1


def _is_status_of_lost_step(at: Moment, found: Difference) -> bool:
    booted = at.runs(r": boot (\w+)")
    step = at.after.of("sacct-step", found.record)[0]
    job = at.after.of("sacct", found.record.partition(".")[0])[0]
    had_ended = job.get("End", "Unknown") < step.get("End", "")
    is_there = bool(booted and {booted[1]} == nodes(step))
    return is_there and had_ended and (found.expected, found.actual) == ("", "0:9")


def _is_signal_beside_pending_tasks(at: Moment, found: Difference) -> bool:
    array = at.runs(r"scancel -s (\w+) (J\d+)$")
    if not array or job_in(found.record) != array[2]:
        return False
    has_pending = any(
        kind == "job" and name.startswith(f"{array[2]}_") and job["JobState"] == "PENDING"
        for (kind, name), job in at.after.slurm.items()
    )
    slurm, flurm = found.expected.split(), found.actual.split()
    is_repeated = slurm[: len(flurm)] == flurm and set(slurm[len(flurm) - 1 :]) == {array[1]}
    return has_pending and is_repeated


def _is_description_of_last_try(at: Moment, found: Difference) -> bool:
    is_kept = at.before.of("job", found.record)[0].get("Reason") == found.expected
    return is_kept and all(
        it.startswith("ReqNodeNotAvail,") for it in (found.expected, found.actual)
    )


def _is_waiting_step_repeated(at: Moment, found: Difference) -> bool:
    first = re.fullmatch(r"(\S+\.TBD)#\d+", found.record)
    clients = [
        key for key in at.after.slurm if key[0] == "srun" and job_in(key[1]) == job_in(found.record)
    ]
    listed = [key for key in at.after.slurm if first and key[1].startswith(first[1])]
    return len(listed) > len(clients) and found.actual == ABSENT and all(at.after.of(*listed[0]))


def _is_new_job_on_booted_node(at: Moment, found: Difference) -> bool:
    """A job has started during the command, before the boot of a node that any component has."""
    booted, (slurm, flurm) = at.runs(r": boot (\w+)"), at.after.of("job", found.record)
    own = (
        job
        for (kind, name), job in at.after.slurm.items()
        if kind == "job" and job_in(name) == job_in(found.record)
    )
    if not booted or not any(booted[1] in nodes(job) for job in own):
        return False
    was_up = not flags(at.before.of("node", booted[1])[0]) & {
        "POWERED_DOWN",
        "POWERING_UP",
        "REBOOT_ISSUED",
    }
    was_pending = at.before.of("job", found.record)[0].get("JobState") == "PENDING"
    return was_up and was_pending and restarts(flurm) == restarts(slurm) + 1


RULES = (
    Rule(
        "new-job-on-booted-node",
        "A job on a node that boots unexpectedly and does not go DOWN, unless its script ran there",
        r"job\.Restarts",
        _is_new_job_on_booted_node,
        ends=True,
    ),
    Rule(
        "waiting-step-repeated",
        "A waiting step in `squeue --steps`",
        r"step\.exists",
        _is_waiting_step_repeated,
        ends=True,
    ),
    Rule(
        "description-of-last-try",
        "The description of `ReqNodeNotAvail`",
        r"job\.Reason",
        _is_description_of_last_try,
    ),
    Rule(
        "signal-beside-pending-tasks",
        "`scancel --signal` for a running task of an array that has pending tasks",
        r"process\.signals",
        _is_signal_beside_pending_tasks,
        ends=True,
    ),
    Rule(
        "status-of-lost-step",
        "A step whose node has booted, while its job is COMPLETING",
        r"sacct-step\.ExitCode",
        _is_status_of_lost_step,
        ends=True,
    ),
    Rule(
        "warning-before-end", "`--signal`", r"process\.signals", _is_warning_before_end, ends=True
    ),
    Rule(
        "start-without-client",
        "A job starts whose `srun` or `salloc` has been killed",
        r"job\.EndTime",
        _is_start_without_client,
        ends=True,
    ),
    Rule(
        "cancelled-after-node-failure",
        "A job is cancelled while it is COMPLETING after a node failure has requeued it",
        r"sacct\.exists",
        _is_cancelled_after_node_failure,
        ends=True,
    ),
    Rule(
        "death-by-early-warning",
        "`--signal`",
        r"sacct\.End",
        _is_death_by_early_warning,
        ends=True,
    ),
    Rule(
        "left-signaling",
        "`scancel --signal=STOP` for an allocation whose `Prolog` runs",
        r"job\.JobState",
        _is_left_signaling,
        ends=True,
    ),
    Rule(
        "job-without-script",
        "The node of a `--no-kill` job's script fails",
        r"job\.(JobState|Restarts)",
        _is_job_without_script,
        ends=True,
    ),
    Rule(
        "shrunk-while-suspended",
        "The steps of a suspended job that loses a node under `--no-kill`",
        r"sacct-step\.State",
        _is_shrunk_while_suspended,
        ends=True,
    ),
    Rule(
        "epilog-after-boot",
        "A job on a responding node that is set DOWN, or goes DOWN for an unexpected boot",
        r"job\.JobState",
        _is_epilog_after_boot,
        ends=True,
    ),
    Rule("early-warning", "`--signal`", r"process\.signals", _is_early_warning, ends=True),
    Rule(
        "step-lost-in-boot",
        "A step whose node has booted, while its job is COMPLETING",
        r"step\.exists",
        _is_step_lost_in_boot,
        ends=True,
    ),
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
        r"job\.(JobState|NodeList)",
        _is_start_on_completing_node,
        ends=True,
    ),
    Rule(
        "start-before-other-nodes",
        "Nodes become free within moments of each other",
        r"(job|sacct)\.NodeList",
        _is_start_before_other_nodes,
        ends=True,
    ),
    Rule(
        "order-to-booting-node",
        "A launch or termination does not reach a node that is booting",
        r"job\.JobState",
        _is_order_to_booting_node,
        ends=True,
    ),
    Rule(
        "launch-to-booting-node",
        "A launch or termination does not reach a node that is booting",
        r"sacct\.FailedNode",
        _is_launch_to_booting_node,
        ends=True,
    ),
    Rule(
        "reboot-of-cloud-node",
        "`--reboot` for a job with a cloud node that is up",
        r"job\.JobState",
        _is_reboot_of_cloud_node,
        ends=True,
    ),
    Rule(
        "lost-script",
        "`Reason` of a job whose script was lost in a boot",
        r"job\.Reason",
        _is_lost_script,
    ),
    Rule(
        "launch-while-suspended",
        "A script or step that has waited for `Prolog` starts while its job is suspended",
        r"process\.(state|signals|exists)",
        _is_launch_while_suspended,
        ends=True,
    ),
    Rule(
        "suspended-after-shrinking",
        "The steps of a job that has shrunk and is then suspended",
        r"sacct-step\.State",
        _is_suspended_after_shrinking,
        ends=True,
    ),
    Rule(
        "requeued-after-end",
        "`Prolog` fails for a batch job that was cancelled or has timed out",
        r"job\.Restarts",
        _is_requeued_after_end,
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
        "unconfirmed-on-down-node",
        "A job on a responding node that is set DOWN, or goes DOWN for an unexpected boot",
        r"node\.State|job\.SubmitTime",
        _is_unconfirmed_on_down_node,
        ends=True,
    ),
    Rule(
        "cancelled-during-prolog",
        "A step is killed or times out while it waits for `Prolog` or `SrunProlog`",
        r"(step|process)\.exists",
        _is_killed_before_launch,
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
    Rule(
        "backfill-after-forced-power-down",
        "A node after `POWER_DOWN_FORCE`, or that `idle_on_node_suspend` has taken out of DOWN",
        r"job\.(JobState|Restarts)",
        _is_backfill_after_forced_power_down,
        ends=True,
    ),
    Rule(
        "exit-after-suspension",
        "A suspended allocation is released after its former end time",
        r"job\.JobState",
        _is_exit_after_suspension,
        ends=True,
    ),
    Rule(
        "launch-after-end",
        "A job ends while the launch of its step waits for `Prolog`",
        r"srun\.status",
        _is_launch_after_end,
        ends=True,
    ),
    Rule(
        "limit-from-backfill",
        "A job without a time limit that backfill starts",
        r"job\.(TimeLimit|EndTime)",
        _is_limit_from_backfill,
    ),
    Rule(
        "requeued-and-completing",
        "Times, CPUs and reason of a requeued job that is still COMPLETING",
        r"job\.(Reason|(Eligible|Start|End|Run)Time|NumCPUs)",
        _is_requeued_and_completing,
    ),
    Rule(
        "start-of-withdrawn-job",
        "`StartTime` of a pending job that its client has given up",
        r"job\.(StartTime|RunTime)",
        _is_start_of_withdrawn_job,
    ),
    Rule(
        "restored-without-run",
        "`NumTasks` and `AllocTRES` of a job that never ran, after a restart or reconfiguration",
        r"job\.(NumTasks|AllocTRES)",
        _is_restored_without_run,
    ),
    Rule(
        "listed-as-unavailable",
        "A node after `POWER_DOWN_FORCE`, or that `idle_on_node_suspend` has taken out of DOWN",
        r"job\.Reason",
        _lists_node_that_is_up,
    ),
    Rule(
        "reboot-of-powered-down-node",
        "`--reboot` for a job on a node that is off or booting, and is not a cloud node",
        r"hook\.exists",
        _is_reboot_of_powered_down_node,
        ends=True,
    ),
    Rule(
        "reason-of-later-task",
        "`ReqNodeNotAvail`, or an access list as the reason, of an array's later tasks",
        r"job\.Reason",
        lambda _, found: "_" in found.record and found.actual.startswith(f"{found.expected},_"),
    ),
)
