"""Rules for races in which Slurm's result varies, and FLURM has one of its results."""

import re

from ...sequences.compare import ABSENT, Difference
from .moment import ACTIVE, Moment, Rule, flags, job_in, lines_only_in, nodes

_TERMINATION_LINE = re.compile(
    r".*error: \*+ STEP \S+ ON \w+ CANCELLED AT \S+ DUE (to SIGNAL Killed|TO TASK FAILURE) \*+"
    r"|srun: (Force Terminated \w+=\S+|forcing job termination|got SIGCONT|Job step aborted\b.*)"
    r"|srun: error: Timed out waiting for job step to complete"
    r"|srun: StepId=\S+ aborted before step completely launched\."
)


def _is_interrupted_step(at: Moment, found: Difference) -> bool:
    is_interrupted = any(
        re.search(rf"kill {job_in(found.record)}\b.* INT", it) for it in at.commands
    )
    states = sorted((found.expected, found.actual))
    return is_interrupted and states[0] == "CANCELLED" and states[1].startswith("CANCELLED by ")


def _is_interrupted_twice(at: Moment, found: Difference) -> bool:
    was_pending = at.before.of("job", found.record)[0].get("JobState") == "PENDING"
    is_twice = at.runs(f"kill {job_in(found.record)} INT INT")
    return was_pending and bool(is_twice) and {found.expected, found.actual} == {"0:0", "0:2"}


def _is_failed_launch(at: Moment, found: Difference) -> bool:
    """On one side, srun or another node has acted before the report of the failure has arrived."""
    job = job_in(found.record)
    if job not in map(job_in, at.failed_prologs()):
        return False
    if found.field.endswith(".exists"):
        return found.record.startswith(("task ", "TaskProlog ")) and found.actual == ABSENT
    if found.field.endswith(".ExitCode"):
        return {found.expected, found.actual} in ({"0:15", "0:54"}, {"0:9", "0:54"})
    if found.field == "sacct-step.State" and "CANCELLED" in (found.expected, found.actual):
        return found.expected.startswith("CANCELLED") and found.actual.startswith("CANCELLED")
    clients = (
        one for key, one in at.after.slurm.items() if key[0] == "srun" and job_in(key[1]) == job
    )
    is_by_srun = found.expected.startswith(("FAILED RaisedSignal:54", "CANCELLED by "))
    is_by_srun |= (found.expected, at.after.of("sacct", found.record)[0].get("ExitCode")) == (
        "FAILED",
        "0:54",
    )
    is_by_srun &= any(one.get("status") == "182" for one in clients)
    is_missing = found.expected.startswith("NODE_FAIL")
    return found.actual.split()[0] == "CANCELLED" and (is_by_srun or is_missing)


def _is_epilog_of_terminated_srun(at: Moment, found: Difference) -> bool:
    """The srun is a child of a script that this command has terminated."""
    hook = re.fullmatch(r"SrunEpilog (\S+)\.\d+ on n\d+( #\d+)?", found.record)
    scripts = (key for key in at.after.slurm if hook and key[1].startswith(f"script {hook[1]}."))

    def has_ended(key: tuple[str, str]) -> bool:
        was_running = at.before.slurm.get(key, {}).get("state") in ("running", "stopped")
        return was_running and all(it.get("state") != "running" for it in at.after.of(*key))

    return any(map(has_ended, scripts))


def _is_step_of_hung_up_salloc(at: Moment, found: Difference) -> bool:
    is_hung_up = at.runs(f"kill {job_in(found.record)} HUP")
    is_of_salloc = at.submission(found.record).split()[1] == "salloc"
    ends = {found.expected, found.actual}
    has_caught = any("TERM" in it.get("signals", "") for it in at.after.of("process", found.record))
    is_signalled = ends in ({"137", "143"}, {"killed", "die 15"}) or (
        has_caught and ends == {"killed", "exit 0"}
    )
    return bool(is_hung_up) and is_of_salloc and is_signalled


def _is_status_of_hung_up_salloc(at: Moment, found: Difference) -> bool:
    states = {found.expected.split()[0], found.actual.split()[0]}
    codes = {job.get("ExitCode") for job in at.after.of("job", found.record)}
    is_of_salloc = at.submission(found.record).split()[1] == "salloc"
    is_hung_up = is_of_salloc and at.runs(f"kill {found.record} HUP")
    return bool(is_hung_up) and states == {"COMPLETED", "FAILED"} and codes == {"0:0", "0:1"}


def _is_revocation_notice(at: Moment, found: Difference) -> bool:
    was_pending = at.before.of("job", found.record)[0].get("JobState") == "PENDING"
    lines = set(found.expected.splitlines()) ^ set(found.actual.splitlines())
    is_notice = lines == {f"salloc: Job allocation {found.record} has been revoked."}
    return was_pending and is_notice and bool(at.runs(f"kill {found.record} "))


def _is_step_killed_twice(at: Moment, found: Difference) -> bool:
    """The srun of a step that root has cancelled asks to kill it too."""
    are_cancelled = all(it.startswith("CANCELLED by ") for it in (found.expected, found.actual))
    is_by_root = at.runs(rf"root: scancel .*{job_in(found.record)}\.\d+$")
    return are_cancelled and bool(is_by_root) and found.actual == "CANCELLED by 0"


def _is_srun_terminated_late(at: Moment, found: Difference) -> bool:
    is_in_script = "." in found.record and at.submission(found.record).split()[1] == "sbatch"
    return is_in_script and {found.expected, found.actual} == {"143", "-15"}


def _is_report_from_down_node(at: Moment, found: Difference) -> bool:
    down = at.runs(r"NodeName=(\w+) State=(DOWN|POWER_DOWN_FORCE)")
    is_there = down and down[1] in nodes(at.after.of("sacct-step", found.record)[0])
    return bool(is_there) and "" in (found.expected, found.actual)


def _is_termination_message(_: Moment, found: Difference) -> bool:
    lines = lines_only_in(found.expected, found.actual) + lines_only_in(
        found.actual, found.expected
    )
    return all(map(_TERMINATION_LINE.fullmatch, lines))


def _is_notice_of_failure(at: Moment, found: Difference) -> bool:
    lines = set(found.expected.splitlines()) ^ set(found.actual.splitlines())
    lines = {line for line in lines if not _TERMINATION_LINE.fullmatch(line)}
    if at.runs("State=(DOWN|POWER_DOWN_FORCE)|: boot "):
        notice = r"DUE TO NODE FAILURE|error: Node failure on|tasks? [\d-]+: Terminated"
        return all(re.search(f"{notice}|Terminating StepId", line) for line in lines)
    are_notices = all("Prolog failure on node" in line for line in lines)
    return are_notices and bool(re.search("Prolog failure on node|Job prolog failed", found.actual))


def _is_status_after_cleanup(at: Moment, found: Difference) -> bool:
    """Without an `Epilog`, slurmd confirms the end of a job that has no task left to signal."""
    steps = (one for key, one in at.after.slurm.items() if key[0] == "sacct-step")
    is_missing = found.expected in ("", "0:0") and any(one["ExitCode"] == "" for one in steps)
    has_ended = any(it.get("JobName") == job_in(found.record) for it in at.jobs_ended_on_slurm())
    return is_missing and has_ended and not at.has_epilog()


def _is_start_at_suspend_time(at: Moment, found: Difference) -> bool:
    was_delayed = at.before.of("job", found.record)[0].get("Reason") == "BeginTime"
    is_lost = any(
        "POWERING_DOWN" in flags(at.after.of("node", it)[0]) - flags(at.before.of("node", it)[0])
        for it in nodes(at.after.of("job", found.record)[1])
    )
    return was_delayed and is_lost


def _is_wait_before_status(at: Moment, found: Difference) -> bool:
    """One sbatch has read its terminated job before the script's status had arrived."""
    jobs = at.after.of("job", job_in(found.record))
    codes = {job.get("ExitCode") for job in jobs}
    was_terminated = jobs[0].get("JobState") in ("CANCELLED", "TIMEOUT")
    is_waiting = "--wait" in at.submission(found.record) and was_terminated
    return is_waiting and codes <= {"0:15", "0:9"} and {found.expected, found.actual} == {"0", "1"}


def _is_second_interrupt(at: Moment, found: Difference) -> bool:
    fewer, more = sorted((found.expected, found.actual), key=len)
    is_killed = all(it.get("state") == "killed" for it in at.after.of("process", found.record))
    is_twice = at.runs(rf"kill {job_in(found.record)}\S* INT INT")
    return bool(is_twice) and is_killed and fewer.endswith("INT") and more == f"{fewer} INT"


def _is_step_at_resumption(at: Moment, found: Difference) -> bool:
    is_new = found.record.startswith("task ") and not at.before.of("process", found.record)[0]
    is_resumed = at.runs(f"scontrol resume {job_in(found.record)}$")
    return is_new and bool(is_resumed) and {found.expected, found.actual} == {"", "TSTP CONT"}


def _is_limit_before_poll(at: Moment, found: Difference) -> bool:
    before, after = at.before.of("job", found.record), at.after.of("job", found.record)
    was_waiting = all(job.get("Reason") == "Prolog" for job in before)
    is_over = all(job.get("JobState") == "TIMEOUT" for job in after)
    has_step = list(map(bool, at.after.of("sacct-step", f"{found.record}.0")))
    is_of_srun = at.submission(found.record).split()[1] == "srun"
    return is_of_srun and was_waiting and is_over and has_step[0] != has_step[1]


def _is_missed_hangup(at: Moment, found: Difference) -> bool:
    """One salloc has forwarded the signal, and has sent no request since."""
    shells = at.after.of("process", f"shell {found.record} on login")
    has_survived = all(it.get("state") == "running" and "HUP" in it["signals"] for it in shells)
    clients = at.after.of("salloc", found.record)
    are_waiting = [
        it.get("status") == "running" and "Relinquishing" not in it["output"] for it in clients
    ]
    return bool(at.runs(f"kill {found.record} HUP")) and has_survived and sum(are_waiting) == 1


def _is_deferred_launch_after_failure(at: Moment, found: Difference) -> bool:
    jobs = at.after.of("job", found.record)
    is_deferred = any("DeferBatch" in line for line in at.conf) and len(nodes(jobs[0])) > 1
    outcomes = {(job["JobState"], job.get("ExitCode")) for job in jobs}
    has_failed = found.record in at.failed_prologs()
    return is_deferred and has_failed and outcomes == {("FAILED", "0:54"), ("CANCELLED", "0:54")}


def _is_script_after_deferred_failure(at: Moment, found: Difference) -> bool:
    job = job_in(found.record)
    is_deferred = any("DeferBatch" in line for line in at.conf) and job in at.failed_prologs()
    is_cancelled = all(it.get("JobState") == "CANCELLED" for it in at.after.of("job", job))
    is_only_on_slurm = found.record.startswith("script ") and found.actual == ABSENT
    return is_deferred and is_cancelled and is_only_on_slurm


def _is_hangup_after_revocation(at: Moment, found: Difference) -> bool:
    had_ended = all(it.get("JobState") not in ACTIVE for it in at.before.of("job", found.record))
    is_hung_up = at.runs(f"kill {found.record} HUP")
    return bool(is_hung_up) and had_ended and {found.expected, found.actual} == {"0", "1"}


RULES = (
    Rule(
        "hangup-after-revocation",
        "The status of a salloc that is hung up after its job has ended",
        r"salloc\.status",
        _is_hangup_after_revocation,
    ),
    Rule(
        "script-after-deferred-failure",
        "`Prolog` fails under `DeferBatch`, for a job on several nodes that cannot be requeued",
        r"process\.exists",
        _is_script_after_deferred_failure,
        ends=True,
    ),
    Rule(
        "deferred-launch-after-failure",
        "`Prolog` fails under `DeferBatch`, for a job on several nodes that cannot be requeued",
        r"job\.JobState",
        _is_deferred_launch_after_failure,
        ends=True,
    ),
    Rule(
        "missed-hangup",
        "A salloc whose command survives SIGHUP",
        r"job\.JobState",
        _is_missed_hangup,
        ends=True,
    ),
    Rule(
        "limit-before-poll",
        "The time limit of an srun passes soon after its nodes have become ready",
        r"job\.ExitCode",
        _is_limit_before_poll,
        ends=True,
    ),
    Rule(
        "step-at-resumption",
        "A step that a script starts as soon as it is resumed",
        r"process\.signals",
        _is_step_at_resumption,
        ends=True,
    ),
    Rule(
        "second-interrupt",
        "A task that survives SIGINT, whose srun gets two",
        r"process\.signals",
        _is_second_interrupt,
    ),
    Rule(
        "wait-before-status",
        "The status of `sbatch --wait` for a job that is terminated",
        r"sbatch\.status",
        _is_wait_before_status,
    ),
    Rule(
        "interrupted-twice",
        "`ExitCode` of a pending job whose client gets two SIGINTs",
        r"job\.ExitCode",
        _is_interrupted_twice,
    ),
    Rule(
        "interrupted-step",
        "Whether `sacct` names the user whose Ctrl-C has ended a step",
        r"sacct-step\.State",
        _is_interrupted_step,
    ),
    Rule(
        "failed-launch",
        "`Prolog` fails at the launch of a step",
        r"job\.JobState|sacct\.State|sacct-step\.(State|ExitCode)|(process|hook)\.exists",
        _is_failed_launch,
        ends=True,
    ),
    Rule(
        "epilog-of-terminated-srun",
        "`SrunEpilog` of an srun that is terminated with its batch script",
        r"hook\.(exists|state|signals)",
        _is_epilog_of_terminated_srun,
    ),
    Rule(
        "step-of-hung-up-salloc",
        "The steps of a salloc that is hung up",
        r"srun\.status|process\.state",
        _is_step_of_hung_up_salloc,
        ends=True,
    ),
    Rule(
        "status-of-hung-up-salloc",
        "The job of a salloc that is hung up",
        r"job\.JobState",
        _is_status_of_hung_up_salloc,
        ends=True,
    ),
    Rule(
        "revocation-notice",
        "`Job allocation has been revoked` from a pending salloc that gets a signal",
        r"salloc\.output",
        _is_revocation_notice,
    ),
    Rule(
        "step-killed-twice",
        "The user whom `sacct` names for a step that an administrator has cancelled",
        r"sacct-step\.State",
        _is_step_killed_twice,
    ),
    Rule(
        "srun-terminated-late",
        "The status of an srun that is terminated with its batch script",
        r"srun\.status",
        _is_srun_terminated_late,
    ),
    Rule(
        "report-from-down-node",
        "`ExitCode` of a step on a responding node that is set DOWN or forced off",
        r"sacct-step\.ExitCode",
        _is_report_from_down_node,
    ),
    Rule(
        "termination-message",
        "The notices of an srun whose step is killed",
        r"srun\.output",
        _is_termination_message,
    ),
    Rule(
        "notice-of-failure",
        "The notices of a job whose node goes DOWN, or whose `Prolog` fails",
        r"(srun|salloc|file)\.output",
        _is_notice_of_failure,
    ),
    Rule(
        "status-after-cleanup",
        "`ExitCode` of a step whose tasks end just before their job, without an `Epilog`",
        r"sacct-step\.ExitCode|sacct\.DerivedExitCode",
        _is_status_after_cleanup,
    ),
    Rule(
        "start-at-suspend-time",
        "A job's begin time and a node's `SuspendTime` pass together",
        r"job\.(JobState|NodeList)",
        _is_start_at_suspend_time,
        ends=True,
    ),
)
