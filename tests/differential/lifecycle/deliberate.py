"""One rule for each row of docs/reference/slurm-differences.md that counts as agreement."""

import re
from collections.abc import Callable
from typing import NamedTuple

from ..sequences.compare import ABSENT, Difference
from ..sequences.parse import Record, Records
from .model import SUBMITTERS


class Sites(NamedTuple):
    """The records of both sides after a command."""

    slurm: Records
    flurm: Records

    def of(self, kind: str, name: str) -> tuple[Record, Record]:
        """A record that a side lacks is empty."""
        return self.slurm.get((kind, name), {}), self.flurm.get((kind, name), {})


class Moment(NamedTuple):
    """The configuration, the commands so far, and the sites before and after the last one."""

    conf: tuple[str, ...]
    commands: tuple[str, ...]
    before: Sites
    after: Sites

    def runs(self, pattern: str) -> re.Match[str] | None:
        return re.search(pattern, self.commands[-1])

    def submissions(self) -> dict[str, str]:
        """The command that has submitted each job."""
        commands = (command for command in self.commands if command.split()[1] in SUBMITTERS)
        return {f"J{number}": command for number, command in enumerate(commands, 1)}


class Rule(NamedTuple):
    """Recognizes one row."""

    name: str
    # The row's first cell.
    row: str
    # A pattern for the fields that it can explain.
    fields: str
    explains: Callable[[Moment, Difference], bool]
    # Whether the sites go different ways, so that the comparison ends at that command.
    ends: bool = False


def rule_for(at: Moment, found: Difference) -> Rule | None:
    candidates = (rule for rule in RULES if re.fullmatch(rule.fields, found.field))
    return next((rule for rule in candidates if rule.explains(at, found)), None)


def _nodes(job: Record) -> set[str]:
    names: set[str] = set()
    for prefix, ranges in re.findall(r"([a-z]+)(\d+|\[.*?\])", job.get("NodeList", "")):
        for first, last in re.findall(r"(\d+)-?(\d*)", ranges):
            names.update(f"{prefix}{n}" for n in range(int(first), int(last or first) + 1))
    return names


def _flags(node: Record) -> set[str]:
    return set(node.get("State", "").split("+"))


def _restarts(job: Record) -> int:
    return int(job.get("Restarts", "0"))


def _is_task_environment(_: Moment, found: Difference) -> bool:
    if found.field.endswith(".SLURM_JOB_GID"):
        return found.expected == "0" and found.actual != ABSENT
    return found.expected == ABSENT


def _is_derived_status_of_srun(at: Moment, found: Difference) -> bool:
    jobs = re.findall(r"J\d+", found.record)
    is_of_srun = any(at.submissions().get(job, ": -").split()[1] == "srun" for job in jobs)
    status = at.after.of("hook", found.record)[1].get("env.SLURM_JOB_EXIT_CODE")
    return is_of_srun and found.actual == "0" and status == found.expected


def _is_cloud_address(at: Moment, found: Difference) -> bool:
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    is_off = all({"CLOUD", "POWERED_DOWN"} <= _flags(node) for node in after)
    return is_off and (found.expected, found.actual) == (found.record, before[1].get("NodeAddr"))


def _is_reset_by(command: str) -> Callable[[Moment, Difference], bool]:
    """Slurm has a later time or has lost the value, and FLURM has kept its own."""

    def explains(at: Moment, found: Difference) -> bool:
        before = at.before.of("node", found.record)[1]  # Empty at the first command.
        kept = before.get(found.field.removeprefix("node.")) if before else found.actual
        is_reset = found.expected == ABSENT or found.expected > found.actual
        return bool(at.runs(command)) and is_reset and found.actual == kept

    return explains


def _is_job_on_booted_node(at: Moment, found: Difference) -> bool:
    booted = at.runs(r": boot (\w+)")
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    if not booted or booted[1] not in _nodes(before) or before["JobState"] == "CONFIGURING":
        return False

    def has_lost_node(job: Record) -> bool:
        is_requeued = _restarts(job) > _restarts(before)
        return job["JobState"] == "NODE_FAIL" or is_requeued or booted[1] not in _nodes(job)

    return has_lost_node(flurm) and not has_lost_node(slurm)


def _is_requeued_while_suspended(at: Moment, found: Difference) -> bool:
    before, (slurm, flurm) = at.before.of("job", found.record)[0], at.after.of("job", found.record)
    is_requeued = _restarts(slurm) == _restarts(flurm) > _restarts(before)
    is_held = slurm.get("Priority") == "0" != flurm.get("Priority")
    return before.get("JobState") == "SUSPENDED" and is_requeued and is_held


def _responds_after(states: str) -> Callable[[Moment, Difference], bool]:
    def explains(at: Moment, found: Difference) -> bool:
        slurm, flurm = map(_flags, at.after.of("node", found.record))
        is_updated = at.runs(f"NodeName={found.record} State=({states})")
        return bool(is_updated) and slurm == flurm | {"NOT_RESPONDING"}

    return explains


def _is_start_on_completing_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    is_completing = any(
        all("COMPLETING" in _flags(node) for node in at.after.of("node", name))
        for name in _nodes(flurm)
    )
    is_earlier = (slurm["JobState"], flurm["JobState"]) == ("PENDING", "RUNNING")
    return is_earlier and is_completing and not any(it.startswith("Epilog=") for it in at.conf)


def _is_batch_job_on_booting_nodes(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("job", found.record)
    booting = {it for it in _nodes(slurm) if "POWERING_UP" in _flags(at.after.of("node", it)[0])}
    is_later = (slurm["JobState"], flurm["JobState"]) == ("RUNNING", "CONFIGURING")
    is_batch = slurm.get("BatchFlag", "0") != "0"
    return is_later and is_batch and bool(booting) and slurm.get("BatchHost") not in booting


def _is_earlier_reboot(at: Moment, found: Difference) -> bool:
    """FLURM has issued the reboot, or given up on it, during this command, and Slurm not yet."""
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    if all("REBOOT_ISSUED" in _flags(node) for node in before):
        timeouts = ["reboot timed out" in node.get("Reason", "") for node in after]
        return timeouts == [False, True]
    was_busy = not _flags(before[0]).isdisjoint({"MIXED", "ALLOCATED", "COMPLETING"})
    is_due = _flags(after[0]) - {"DRAIN"} == {"IDLE", "REBOOT_REQUESTED"}
    return was_busy and is_due and "REBOOT_ISSUED" in _flags(after[1])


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


def _is_rerun_hook(at: Moment, found: Difference) -> bool:
    hook = re.fullmatch(r"((?:Prolog|Epilog) \S+ on (\w+))(?: #(\d+))?", found.record)
    if not hook or not at.runs(f": restart {hook[2]}$"):
        return False
    slurm, flurm = at.after.of("hook", f"{hook[1]} #{int(hook[3] or 1) + 1}")
    return (found.expected, found.actual) == ("running", "killed") and bool(flurm) and not slurm


def _is_power_up_for_failed_job(at: Moment, found: Difference) -> bool:
    """During this command, a job got the node and lost it to its `PrologSlurmctld`."""
    slurm, flurm = map(_flags, at.after.of("node", found.record))
    is_earlier = slurm ^ flurm == {"POWERED_DOWN", "POWERING_UP", "NOT_RESPONDING"}

    def has_failed_there(hook: Record) -> bool:
        nodes = _nodes({"NodeList": hook.get("env.SLURM_JOB_NODELIST", "")})
        return hook.get("state") == "exit 1" and found.record in nodes

    started = at.after.slurm.keys() - at.before.slurm.keys()
    prologs = (at.after.of(*key) for key in started if key[1].startswith("PrologSlurmctld "))
    has_failed = any(all(map(has_failed_there, sides)) for sides in prologs)
    return is_earlier and {"IDLE", "POWERED_DOWN"} <= slurm and has_failed


RULES = (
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
        "cloud-address",
        "`NodeAddr` of a cloud node after a power-down",
        r"node\.NodeAddr",
        _is_cloud_address,
    ),
    Rule(
        "reconfigured-daemon",
        "`SlurmdStartTime` after `scontrol reconfigure`",
        r"node\.SlurmdStartTime",
        _is_reset_by(": reconfigure"),
    ),
    Rule(
        "unregistered-node",
        "`Arch` and `OS` of a node that has not registered since a reconfiguration or restart",
        r"node\.(Arch|OS)",
        _is_reset_by(": (reconfigure|restart controller)"),
    ),
    Rule(
        "restarted-controller",
        "`LastBusyTime` of an idle node after a controller's restart",
        r"node\.LastBusyTime",
        _is_reset_by(": restart controller"),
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
        "resumed-node",
        "A node after `State=RESUME` or `UNDRAIN`",
        r"node\.State",
        _responds_after("RESUME|UNDRAIN"),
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
        "earlier-reboot",
        "`scontrol reboot` once the node is idle",
        r"node\.State",
        _is_earlier_reboot,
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
        "rerun-hook",
        "The node daemon dies while `Prolog` or `Epilog` runs",
        r"hook\.state",
        _is_rerun_hook,
        ends=True,
    ),
    Rule(
        "earlier-ping",
        "A node that responds, after `State=NoResp`",
        r"node\.State",
        _responds_after("NoResp"),
        ends=True,
    ),
    Rule(
        "earlier-power-up",
        "`PrologSlurmctld` fails at once for a job on powered-down nodes",
        r"node\.State",
        _is_power_up_for_failed_job,
        ends=True,
    ),
)
