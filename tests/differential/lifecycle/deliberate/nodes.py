"""Rules for the states of nodes."""

import re
from collections.abc import Callable

from ...sequences.compare import ABSENT, Difference
from ...sequences.parse import Record
from .moment import Moment, Rule, flags, nodes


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


def _is_unregistered(at: Moment, found: Difference) -> bool:
    is_missing = found.expected in (ABSENT, "None")
    return is_missing and _is_reset_by(": (reconfigure|restart controller)")(at, found)


def _responds_after(states: str) -> Callable[[Moment, Difference], bool]:
    def explains(at: Moment, found: Difference) -> bool:
        slurm, flurm = map(flags, at.after.of("node", found.record))
        is_updated = at.runs(f"NodeName={found.record} State=({states})")
        return bool(is_updated) and slurm == flurm | {"NOT_RESPONDING"}

    return explains


def _is_earlier_reboot(at: Moment, found: Difference) -> bool:
    """FLURM has issued the reboot, or given up on it, during this command, and Slurm not yet."""
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    if all("REBOOT_ISSUED" in flags(node) for node in before):
        timeouts = ["reboot timed out" in node.get("Reason", "") for node in after]
        return timeouts == [False, True]
    was_busy = not flags(before[0]).isdisjoint({"MIXED", "ALLOCATED", "COMPLETING"})
    is_due = flags(after[0]) - {"DRAIN"} == {"IDLE", "REBOOT_REQUESTED"}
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
    return "ReturnToService=2" in at.conf and is_down and "DOWN" not in flurm


def _is_restart_during_boot(at: Moment, found: Difference) -> bool:
    """slurmctld has lost the time of the boot order, and whether the node responds."""
    slurm, flurm = map(flags, at.after.of("node", found.record))
    booting = {"POWERING_UP", "REBOOT_ISSUED"}
    has_restarted = any(re.search(": (reconfigure|restart controller)", it) for it in at.commands)
    is_same_boot = slurm & booting == flurm & booting != set()
    return has_restarted and is_same_boot and slurm.isdisjoint({"NOT_RESPONDING", "DOWN"})


def _is_earlier_power_down(at: Moment, found: Difference) -> bool:
    slurm, flurm = map(flags, at.after.of("node", found.record))
    has_restarted = any(command.endswith(": restart controller") for command in at.commands)
    return has_restarted and "IDLE" in slurm and flurm == slurm | {"POWERING_DOWN"}


def _is_overcommitted_by_resume(at: Moment, found: Difference) -> bool:
    resumed = at.runs(r"scontrol resume (J\d+)")
    jobs = (job for (kind, _), job in at.after.slurm.items() if kind == "job")
    here = [
        job
        for job in jobs
        if found.record in nodes(job) and job["JobState"] in ("RUNNING", "CONFIGURING")
    ]
    is_exclusive = resumed and "--exclusive" in at.submission(resumed[1])
    return (
        bool(is_exclusive)
        and len(here) > 1
        and (found.expected, found.actual) == ("MIXED", "ALLOCATED")
    )


def _is_surviving_daemon(at: Moment, found: Difference) -> bool:
    """No hook stops a node's daemon, so slurmd's periodic registration can reach slurmctld."""
    before, after = at.before.of("node", found.record), at.after.of("node", found.record)
    was_off = all(flags(node) & {"POWERING_DOWN", "POWERED_DOWN"} for node in before)
    is_up = not any(flag.startswith("POWER") for flag in flags(after[0]))
    is_started = at.runs(f": (boot|restart|start) {found.record}")
    return was_off and is_up and "POWERED_DOWN" in flags(after[1]) and not is_started


RULES = (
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
        "An exclusive job is resumed beside one that has started meanwhile",
        r"node\.State",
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
        _is_reset_by(": reconfigure"),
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
        r"node\.State",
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
)
