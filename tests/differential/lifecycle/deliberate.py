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


def _is_resumed_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(_flags, at.after.of("node", found.record))
    is_resumed = at.runs(rf"NodeName={found.record} State=(RESUME|UNDRAIN)")
    return bool(is_resumed) and slurm == flurm | {"NOT_RESPONDING"}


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
        _is_resumed_node,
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
)
