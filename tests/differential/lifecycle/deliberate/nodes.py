"""Rules for the states of nodes."""

import re
from collections.abc import Callable

from ...sequences.compare import ABSENT, Difference
from ...sequences.parse import Record, Records
from .moment import ACTIVE, Moment, Rule, flags, nodes, restarts


def _is_cloud_address(at: Moment, found: Difference) -> bool:
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    is_off = all(flags(node) & {"POWERED_DOWN", "POWERING_UP"} for node in after)
    is_off &= "CLOUD" in flags(after[0])
    return is_off and (found.expected, found.actual) == (found.record, before[1].get("NodeAddr"))


def _is_reset_by(command: str) -> Callable[[Moment, Difference], bool]:
    """Slurm has a later time or has lost the value, and FLURM has kept its own."""

    def explains(at: Moment, found: Difference) -> bool:
        before = at.before.of("node", found.record)[1]  # Empty at the first command.
        kept = before.get(found.field.removeprefix("node.")) if before else found.actual
        is_reset = found.expected in (ABSENT, "None") or found.expected > found.actual
        return bool(at.runs(command)) and is_reset and found.actual == kept

    return explains


def _is_reconfigured_daemon(at: Moment, found: Difference) -> bool:
    """slurmd restarts once its prologs and epilogs have ended."""
    hooks = (name for kind in ("Prolog", "Epilog") for name, _, _ in at.new_hooks(kind))
    has_waited = any(re.search(rf" on {found.record}\b", name) for name in hooks)
    is_due = has_waited and any(": reconfigure" in command for command in at.commands)
    return _is_reset_by("." if is_due else ": reconfigure")(at, found)


def _is_unregistered(at: Moment, found: Difference) -> bool:
    is_missing = found.expected in (ABSENT, "None")
    return is_missing and _is_reset_by(": (reconfigure|restart controller)")(at, found)


def _responds_after(states: str) -> Callable[[Moment, Difference], bool]:
    def explains(at: Moment, found: Difference) -> bool:
        slurm, flurm = map(flags, at.after.of("node", found.record))
        is_updated = at.runs(f"NodeName={found.record} State=({states})")
        return bool(is_updated) and slurm == flurm | {"NOT_RESPONDING"}

    return explains


def _jobs_on(at: Moment, node: str) -> int:
    """The number of jobs that a node had before the last command."""
    jobs = (job for (kind, _), job in at.before.slurm.items() if kind == "job")
    return sum(job["JobState"] in ACTIVE and node in nodes(job) for job in jobs)


def _is_reset_while_busy(at: Moment, found: Difference) -> bool:
    is_off = "POWERED_DOWN" in flags(at.after.of("node", found.record)[0])
    is_idle = not is_off and not _jobs_on(at, found.record)
    return not is_idle and _is_reset_by(": reconfigure")(at, found)


def _is_future_after_restart(at: Moment, found: Difference) -> bool:
    was_future = all("FUTURE" in flags(node) for node in at.before.of("node", found.record))
    is_kept = "FUTURE" in found.actual and "FUTURE" not in found.expected
    return was_future and is_kept and bool(at.runs(": restart controller"))


def _is_reason_after_power_down(at: Moment, found: Difference) -> bool:
    before = at.before.of("node", found.record)[1]
    is_off = flags(before) & {"POWERED_DOWN", "POWERING_DOWN"} and flags(before) & {"DRAIN", "FAIL"}
    is_kept = (found.expected, found.actual) == (ABSENT, before.get("Reason"))
    return bool(is_off) and is_kept and bool(at.runs(f": (boot|restart) {found.record}"))


def _is_power_up_before_boot(at: Moment, found: Difference) -> bool:
    """A job got the node once it was off, and it has booted before Slurm's next check."""
    node = at.runs(r": boot (\w+)")
    if not node or not found.record.startswith(f"ResumeProgram {node[1]} "):
        return False
    return found.expected == ABSENT and "POWERING_DOWN" in flags(at.before.of("node", node[1])[0])


def _is_earlier_reboot(at: Moment, found: Difference) -> bool:
    """FLURM has issued the reboot, or given up on it, during this command, and Slurm not yet."""
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    if all("REBOOT_ISSUED" in flags(node) for node in before):
        timeouts = ["reboot timed out" in node.get("Reason", "") for node in after]
        return timeouts == [False, True]
    was_busy = not flags(before[0]).isdisjoint({"MIXED", "ALLOCATED", "COMPLETING"})
    is_due = flags(after[0]) - {"DRAIN"} == {"IDLE", "REBOOT_REQUESTED"}
    # A pending job can take the node before Slurm's next check.
    ended = [job for job in at.jobs_ended_on_slurm() if found.record in nodes(job)]
    is_due |= "REBOOT_REQUESTED" in flags(after[0]) and 0 < len(ended) == _jobs_on(at, found.record)
    return was_busy and is_due and "REBOOT_ISSUED" in flags(after[1])


def _is_power_up_for_failed_job(at: Moment, found: Difference) -> bool:
    """During this command, a job got the node and lost it to its `PrologSlurmctld`."""
    slurm, flurm = map(flags, at.after.of("node", found.record))
    is_earlier = slurm ^ flurm == {"POWERED_DOWN", "POWERING_UP", "NOT_RESPONDING"}

    def has_failed_there(hook: Record) -> bool:
        names = nodes({"NodeList": hook.get("env.SLURM_JOB_NODELIST", "")})
        return hook.get("state") == "exit 1" and found.record in names

    started = at.after.slurm.keys() - at.before.slurm.keys()
    prologs = (at.after.of(*key) for key in started if key[1].startswith("PrologSlurmctld "))
    has_failed = any(all(map(has_failed_there, sides)) for sides in prologs)
    return is_earlier and {"IDLE", "POWERED_DOWN"} <= slurm and has_failed


def _is_earlier_return(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    is_rebooted = "reboot " in at.after.of("node", found.record)[0].get("Reason", "")
    is_down = "DOWN" in slurm and "REBOOT_ISSUED" not in slurm and is_rebooted
    reasons = (node.get("Reason", "") for node in at.after.of("node", found.record))
    is_complete = ["reboot complete" in reason for reason in reasons] == [False, True]
    return "ReturnToService=2" in at.conf and is_down and ("DOWN" not in flurm or is_complete)


def _is_restart_during_boot(at: Moment, found: Difference) -> bool:
    """slurmctld has lost the time of the boot order, and whether the node responds."""
    slurm, flurm = map(flags, at.after.of("node", found.record))
    booting = {"POWERING_UP", "REBOOT_ISSUED"}
    has_restarted = any(re.search(": (reconfigure|restart controller)", it) for it in at.commands)
    is_same_boot = slurm & booting == flurm & booting != set()
    was_booting = all(flags(node) & booting for node in at.before.of("node", found.record))
    is_forgotten = slurm & booting or at.runs(": (reconfigure|restart controller)")
    is_late = was_booting and bool(is_forgotten) and "DOWN" in flurm
    is_lost = has_restarted and slurm.isdisjoint({"NOT_RESPONDING", "DOWN"})
    is_unvalidated = is_same_boot and flurm - slurm == {"INVALID_REG"} and has_restarted
    is_silent = (
        is_same_boot and flurm - slurm == {"NOT_RESPONDING"} and slurm < flurm and has_restarted
    )
    return is_unvalidated or is_silent or (is_lost and (is_same_boot or is_late))


def _is_earlier_power_down(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    has_restarted = any(command.endswith(": restart controller") for command in at.commands)
    return has_restarted and "IDLE" in slurm and flurm == slurm | {"POWERING_DOWN"}


def _is_overcommitted_by_resume(at: Moment, found: Difference) -> bool:
    """Slurm counts too few CPUs on the nodes of a job that was resumed beside another."""
    resumed = re.findall(r"scontrol resume (J\d+)", " ".join(at.commands))
    allocations = (nodes(at.before.of("job", it)[0]) for it in resumed)
    is_shared = any(
        _jobs_on(at, it) > 1 for own in allocations if found.record in own for it in own
    )
    return is_shared and int(found.expected) < int(found.actual)


def _is_surviving_daemon(at: Moment, found: Difference) -> bool:
    """No hook stops a node's daemon, so slurmd's periodic registration can reach slurmctld."""
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    was_off = all(flags(node) & {"POWERING_DOWN", "POWERED_DOWN"} for node in before)
    is_up = not any(flag.startswith("POWER") for flag in flags(after[0]))
    is_started = at.runs(f": (boot|restart|start) {found.record}")
    return was_off and is_up and "POWERED_DOWN" in flags(after[1]) and not is_started


def _is_suspend_of_created_node(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    is_created = {"CLOUD", "DYNAMIC_NORM", "POWERED_DOWN"} <= flurm
    return is_created and slurm ^ flurm == {"POWERED_DOWN", "POWERING_DOWN"}


def _is_forgotten_power_down(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    is_restart = at.runs(": (reconfigure|restart controller)")
    return bool(is_restart) and flurm == slurm | {"POWER_DOWN"}


def _is_other_batch_of_nodes(at: Moment, found: Difference) -> bool:
    """The sides have run a program for the same nodes, in different calls."""
    program = found.record.partition(" ")[0]

    def arguments(before: Records, after: Records) -> list[str]:
        calls = (name.split() for kind, name in after.keys() - before.keys() if kind == "hook")
        lists = (call[1] for call in calls if call[0] == program)
        return sorted(name for text in lists for name in nodes({"NodeList": text}))

    slurm, flurm = map(arguments, at.before, at.after)
    return slurm == flurm


def _is_allocated_during_boot(at: Moment, found: Difference) -> bool:
    """Only FLURM has given a job such a node, whose boot may then have failed."""
    slurm, flurm = at.after.of("job", found.record)
    silent = {"POWERING_UP", "NOT_RESPONDING"}
    booting = {name for (kind, name), it in at.before.slurm.items() if silent <= flags(it)}
    has_failed = any("DOWN" in flags(at.after.of("node", name)[1]) for name in booting)
    is_requeued = has_failed and restarts(flurm) == restarts(slurm) + 1
    is_there = flurm.get("JobState") == "CONFIGURING" and bool(booting & nodes(flurm))
    has_restarted = re.search(": (reconfigure|restart controller)", " ".join(at.commands[-4:]))
    was_started = at.before.of("job", found.record)[0].get("JobState") in ACTIVE
    waits = slurm.get("JobState") == "PENDING" and not was_started
    return waits and bool(has_restarted) and (is_there or is_requeued)


def _is_drained_again(at: Moment, found: Difference) -> bool:
    slurm, flurm = at.after.of("node", found.record)
    is_resumed = at.runs(rf"NodeName={found.record} State=(RESUME|UNDRAIN|IDLE)")
    has_new_failure = at.failed_prologs() or "DRAIN" in flags(flurm)
    is_drained = slurm.get("Reason", "").startswith("Prolog error") and "DRAIN" in flags(slurm)
    return bool(is_resumed) and is_drained and not has_new_failure


def _is_reason_lost_to_refusal(at: Moment, found: Difference) -> bool:
    is_refused = any(
        key not in at.before.slurm and "Invalid node state transition" in record.get("output", "")
        for key, record in at.after.slurm.items()
    )
    is_kept = at.before.of("node", found.record)[1].get("Reason") == found.actual
    return is_refused and is_kept and found.expected == ABSENT


RULES = (
    Rule(
        "other-batch-of-reboots",
        "`scontrol reboot` once the node is idle",
        r"hook\.exists",
        lambda at, found: (
            found.record.startswith("RebootProgram ") and _is_other_batch_of_nodes(at, found)
        ),
        ends=True,
    ),
    Rule(
        "reason-lost-to-refusal",
        "An invalid change of a node's state",
        r"node\.Reason",
        _is_reason_lost_to_refusal,
    ),
    Rule(
        "drained-again",
        "A node is resumed after its `Prolog` has failed for a job that had ended",
        r"node\.State",
        _is_drained_again,
        ends=True,
    ),
    Rule(
        "allocated-during-boot",
        "A new job needs a node that has been booting since before a restart or reconfiguration",
        r"job\.(JobState|Restarts)",
        _is_allocated_during_boot,
        ends=True,
    ),
    Rule(
        "forgotten-power-down",
        "A pending `POWER_DOWN` at `scontrol reconfigure`",
        r"node\.State",
        _is_forgotten_power_down,
        ends=True,
    ),
    Rule(
        "other-batch-of-nodes",
        "`ResumeProgram` for a job's nodes",
        r"hook\.exists",
        lambda at, found: (
            found.record.startswith("ResumeProgram ") and _is_other_batch_of_nodes(at, found)
        ),
        ends=True,
    ),
    Rule(
        "reconfigured-busy-node",
        "`LastBusyTime` of a node that has jobs or is off, after a reconfiguration",
        r"node\.LastBusyTime",
        _is_reset_while_busy,
    ),
    Rule(
        "future-after-restart",
        "A node that `scontrol update` has made FUTURE, after a controller's restart",
        r"node\.State",
        _is_future_after_restart,
        ends=True,
    ),
    Rule(
        "reason-after-power-down",
        "A drained or `Not responding` node registers while it is powered down",
        r"node\.Reason",
        _is_reason_after_power_down,
    ),
    Rule(
        "power-up-before-boot",
        "`ResumeProgram` for a job's nodes",
        r"hook\.exists",
        _is_power_up_before_boot,
        ends=True,
    ),
    Rule(
        "restart-during-boot",
        "A controller's restart or reconfiguration while a node boots",
        r"node\.State",
        _is_restart_during_boot,
        ends=True,
    ),
    Rule(
        "earlier-power-down",
        "`SuspendTime` across a controller's restart",
        r"node\.State",
        _is_earlier_power_down,
        ends=True,
    ),
    Rule(
        "overcommitted-by-resume",
        "A job is resumed on CPUs that another has got meanwhile",
        r"node\.CPUAlloc",
        _is_overcommitted_by_resume,
        ends=True,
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
        _is_reconfigured_daemon,
    ),
    Rule(
        "unregistered-node",
        "`Arch`, `OS`, `Version` and `SlurmdStartTime`"
        " of a node that has not registered since a reconfiguration or restart",
        r"node\.(Arch|OS|Version|SlurmdStartTime)",
        _is_unregistered,
    ),
    Rule(
        "restarted-controller",
        "`LastBusyTime` of an idle node after a controller's restart",
        r"node\.LastBusyTime",
        _is_reset_by(": restart controller"),
    ),
    Rule(
        "resumed-node",
        "A node after `State=RESUME` or `UNDRAIN`",
        r"node\.State",
        _responds_after("RESUME|UNDRAIN"),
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
    Rule(
        "earlier-return",
        "A node that responds after a reboot has left it DOWN, with `ReturnToService=2`",
        r"node\.(State|Reason)",
        _is_earlier_return,
        ends=True,
    ),
    Rule(
        "surviving-daemon",
        "A powered-down node whose daemon still runs",
        r"node\.State",
        _is_surviving_daemon,
        ends=True,
    ),
    Rule(
        "user-of-power-down",
        "The user in the reason `POWER_DOWN_ASAP`",
        r"node\.Reason",
        lambda _, found: found.expected.replace("[4294967294@", "[root@") == found.actual,
    ),
    Rule(
        "suspend-of-created-node",
        "A cloud node from `scontrol create` that has never booted",
        r"node\.State",
        _is_suspend_of_created_node,
        ends=True,
    ),
)
