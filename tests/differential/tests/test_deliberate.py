"""The rules for deliberate differences: each recognizes its case, and no neighbouring one."""

import unittest
from pathlib import Path
from typing import NamedTuple

from ..sequences.deliberate import RULES, compare_with_rules
from ..sequences.model import Sequence, Step

_Views = dict[str, str]
_DEFAULTS = (
    "JobState=PENDING Reason=None UserId=alice(1) Account=lab QOS=normal Restarts=0 NodeList="
    " StartTime=08:01 EndTime=08:30"
)


def _job(fields: str, name: str = "J1") -> str:
    values = dict(word.split("=", 1) for word in f"{_DEFAULTS} {fields}".split())
    return f"JobId={name} " + " ".join(f"{key}={value}" for key, value in values.items()) + "\n"


def _queue(*jobs: str, status: str = "0", stderr: str = "", **views: str) -> _Views:
    return {"status": status, "stderr": stderr, "scontrol": "".join(jobs)} | views


class _Step(NamedTuple):
    command: str
    slurm: _Views
    # `None` if it is the same as Slurm's.
    flurm: _Views | None = None


class _Case(NamedTuple):
    steps: tuple[_Step, ...]
    # Each of these replacements, in the configuration, commands and views, makes it another case.
    near_misses: tuple[tuple[str, str], ...]
    conf: str = ""


def _after(job: str, command: str, slurm: str, flurm: str) -> tuple[_Step, ...]:
    return (
        _Step("alice: sbatch", _queue(_job(job))),
        _Step(command, _queue(_job(slurm)), _queue(_job(flurm))),
    )


def _delayed_behind(target: str) -> tuple[_Step, ...]:
    other, waiting = _job(target, "J2"), _job("Dependency=after:J2+3(unfulfilled)")
    return (_Step("root: wait 1", _queue(waiting, other), _queue(_job("JobState=RUNNING"), other)),)


def _qos(setting: str) -> _Step:
    return _Step(f"setup: sacctmgr -i modify qos normal set {setting}", _queue())


_DENIED = {"status": "1", "stderr": "J1_[2]: Invalid user id"}
_RUNS = "JobState=RUNNING"
_NEVER = "JobState=CANCELLED Reason=DependencyNeverSatisfied"
_SHARES = "Account|User|RawUsage|EffectvUsage\nlab|alice|60|"
_RECORDS = "JobID|State\nJ1|PENDING\n"
_LIMITED = "Reason=AssocMaxWallDurationPerJobLimit TimeLimit="
_ONE_WAITS = _queue(_job(f"{_LIMITED}60", "J1_1"), _job(f"{_RUNS} TimeLimit=3", "J1_2"))
_BOTH_WAIT = _queue(_job(f"{_LIMITED}60", "J1_1"), _job(f"{_LIMITED}3", "J1_2"))
_PLANNED_TASKS = "SchedNodeList=n2 StartTime=Unknown ArrayJobId=J2 ArrayTaskId=1-2"
_ON_N2 = f"{_RUNS} NodeList=n2"
_SIGNALLED = (_job("JobState=FAILED", "J1_1"), _job("", "J1_2-3"))
_PLANNED = _job("StartTime=2026-01-05T08:30:00", "J2")
_STARTED = (_job("JobState=FAILED", "J1_1"), _job(_RUNS, "J1_2"))
_UNAVAILABLE = "Reason=ReqNodeNotAvail"
_FIRST_TASK = _job(f"{_UNAVAILABLE},_Reserved", "J1_1")
_SHARES_JSON = '{"shares": {"shares": [{"name": "lab", "effective_usage": %s}]}}'
_MINUTES = "Account|User|TRESRunMins\nlab||cpu="
_NEXT_OCCURRENCE = "ReservationName=r1 StartTime=09:00 Flags=DAILY\n"
_IN_MAIN = _job(f"{_ON_N2} Partition=main", "J2")
_CASES = {
    "minutes-after-passed-limit": _Case(
        (
            _Step(
                "alice: scontrol update JobId=J1 TimeLimit=2",
                _queue(_job("JobState=TIMEOUT"), sshare=_MINUTES + "50"),
                _queue(_job("JobState=TIMEOUT"), sshare=_MINUTES + "90"),
            ),
        ),
        (("TIMEOUT", "RUNNING"), ("TimeLimit=", "Nice="), ("=90", "=40")),
    ),
    "minutes-after-earlier-end": _Case(
        (
            _Step("alice: sbatch", _queue(_job(_RUNS))),
            _Step(
                "alice: scontrol update JobId=J1 EndTime=now+4minutes",
                _queue(_job(f"{_RUNS} EndTime=08:05"), sshare=_MINUTES + "90"),
                _queue(_job(f"{_RUNS} EndTime=08:05"), sshare=_MINUTES + "50"),
            ),
        ),
        (("08:05", "08:50"), ("J1 EndTime=", "J1 Nice="), ("=90", "=40")),
    ),
    "limit-of-zero-minutes": _Case(
        (
            _qos("MaxWall=0"),
            _Step(
                "alice: sbatch",
                _queue(_job(_RUNS)),
                _queue(_job(f"{_LIMITED}60")),
            ),
        ),
        (("MaxWall=0", "MaxWall=5"), ("sbatch", "sbatch -t5"), ("MaxWallDuration", "MaxCpu")),
    ),
    "refused-under-zero-minutes": _Case(
        (
            _qos("GrpTRESMins=cpu=0"),
            _Step(
                "alice: sbatch",
                _queue(_job("JobState=TIMEOUT TimeLimit=00:00:00")),
                _queue(status="1", stderr="error: QOSGrpCPUMinutesLimit"),
            ),
        ),
        (("cpu=0", "cpu=5"), ("sbatch", "sbatch -t5"), ("Minutes", ""), ("00:00:00", "00:05:00")),
    ),
    "nothing-deleted-by-coordinator": _Case(
        (
            _Step("setup: sacctmgr add coordinator Names=carol", _queue()),
            _Step(
                "carol: sacctmgr -i delete user bob where Account=lab",
                _queue(status="1", stdout="Nothing deleted", stderr="remove_assocs: No error"),
                _queue(status="1", stdout="", stderr="Access/permission denied"),
            ),
        ),
        (("Names=carol", "Names=bob"), ("Nothing", "One"), ("Access/permission", "Other")),
    ),
    "gres-of-one-array-record": _Case(
        (
            _Step("alice: sbatch -a 1-2", _queue(_job("", "J1_1"), _job("", "J1_2"))),
            _Step(
                "alice: scontrol update JobId=J1 Gres=gpu:1",
                _queue(_job("", "J1_1"), _job("TresPerNode=gpu:1", "J1_2")),
                _queue(_job("TresPerNode=gpu:1", "J1_1"), _job("TresPerNode=gpu:1", "J1_2")),
            ),
        ),
        (("Gres=", "Comment="), ("PENDING", "RUNNING")),
    ),
    "released-by-nice": _Case(
        _after(
            "Reason=JobHeldUser",
            "root: scontrol update JobId=J1 Nice=5",
            _RUNS,
            "Reason=JobHeldUser",
        ),
        (("basic", "multifactor"), ("Nice=", "Comment="), ("JobHeldUser", "Dependency")),
        "PriorityType=priority/basic",
    ),
    "fits-within-resolution": _Case(
        (
            _Step(
                "alice: sbatch",
                _queue(_job("Reason=Priority"), _PLANNED),
                _queue(_job(f"{_RUNS} EndTime=2026-01-05T08:29:30"), _PLANNED),
            ),
        ),
        (("08:29:30", "08:28:00"), ("08:29:30", "08:30:01"), ("Priority", "Licenses")),
    ),
    "signal-for-tasks-that-start": _Case(
        (
            _Step("alice: sbatch -a 1-2", _queue(_job(_RUNS, "J1_1"), _job("", "J1_2"))),
            _Step("alice: scancel -s USR1 J1", _queue(*_STARTED, status="229"), _queue(*_STARTED)),
        ),
        (("-s USR1 ", ""), ("229", "1"), ("RUNNING", "PENDING")),
    ),
    "accrues-before-reservation": _Case(
        (
            _qos("MaxJobsAccruePerUser=1"),
            _Step(
                "alice: sbatch -a 1-3",
                _queue(_job("Reason=Reservation", "J1_1"), _job("Reason=Reservation", "J1_2-3")),
                _queue(_job("Reason=Reservation", "J1_1-3")),
            ),
        ),
        (("JobsAccrue", "Jobs"), ("=Reservation", "=Priority")),
    ),
    "later-task-without-description": _Case(
        (
            _Step(
                "root: wait 1",
                _queue(_FIRST_TASK, _job(_UNAVAILABLE, "J1_2")),
                _queue(_FIRST_TASK, _job(f"{_UNAVAILABLE},_Reserved", "J1_2")),
            ),
        ),
        (("ReqNodeNotAvail", "Resources"), ("JobId=J1_1", "JobId=J2_1")),
    ),
    "last-digit-of-share": _Case(
        (
            _Step(
                "alice: sshare --json",
                _queue(stdout=_SHARES_JSON % "0.7941176470588235"),
                _queue(stdout=_SHARES_JSON % "0.7941176470588236"),
            ),
        ),
        (("88236", "98236"),),
    ),
    "array-usage-under-basic-priority": _Case(
        (_qos("GrpTRESMins=cpu=6"), _Step("root: wait 1", _ONE_WAITS, _BOTH_WAIT)),
        (("basic", "multifactor"), ("GrpTRESMins", "GrpTRES"), ("TimeLimit=60", "TimeLimit=3")),
        "PriorityType=priority/basic",
    ),
    "skipped-array-task": _Case(
        (_Step("root: wait 1", _BOTH_WAIT, _ONE_WAITS),),
        (("TimeLimit=60", "TimeLimit=3"), ("AssocMaxWallDurationPerJobLimit", "Resources")),
    ),
    "counted-node-of-other-kind": _Case(
        (
            _qos("MaxTRESPerUser=node=1"),
            _Step(
                "alice: sbatch",
                _queue(_job(_ON_N2), _job("", "J2")),
                _queue(_job(_ON_N2), _job(_ON_N2, "J2")),
            ),
        ),
        (("node=1", "cpu=1"), (" Features=fast", "")),
        "NodeName=n1 CPUs=4\nNodeName=n2 CPUs=4 Features=fast",
    ),
    "signal-beside-pending-tasks": _Case(
        (
            _Step("alice: sbatch -a 1-3", _queue(_job(_RUNS, "J1_1"), _job("", "J1_2-3"))),
            _Step(
                "alice: scancel -b -s USR1 J1_1",
                _queue(*_SIGNALLED, status="229"),
                _queue(*_SIGNALLED),
            ),
        ),
        (("-b -s USR1 ", ""), ("J1_2-3", "J2_2-3"), ("229", "210")),
    ),
    "partly-applied-update": _Case(
        (
            _Step("alice: sbatch", _queue(_job("NumCPUs=8 Nice=0"))),
            _Step(
                "alice: scontrol update JobId=J1 NumTasks=1",
                _queue(_job("Nice=0 NumCPUs=1"), status="1"),
                _queue(_job("Nice=0 NumCPUs=8"), status="1"),
            ),
        ),
        (("NumTasks=1", "Nice=1"), ("NumCPUs=8 Nice", "NumCPUs=4 Nice")),
    ),
    "split-by-refused-update": _Case(
        (
            _Step("alice: sbatch -a 1-2", _queue(_job("", "J1_1-2"))),
            _Step(
                "bob: scontrol update JobId=J1_2 Nice=1",
                _queue(_job("", "J1_1"), _job("", "J1_2"), **_DENIED),
                _queue(_job("", "J1_1-2"), **_DENIED),
            ),
        ),
        (("Invalid user id", "Invalid qos"), ("JobId=J1_2 Nice", "JobId=J2_2 Nice")),
    ),
    "held-over-new-limit": _Case(
        (
            *_after(
                "Reason=JobHeldUser",
                "root: sacctmgr -i modify user alice set GrpTRES=cpu=2",
                "Reason=JobHeldAdmin",
                "Reason=JobHeldUser",
            ),
            _Step(
                "alice: scontrol release J1",
                _queue(_job("Reason=JobHeldAdmin"), status="1", stderr="Access/permission denied"),
                _queue(_job(_RUNS)),
            ),
        ),
        (("sacctmgr -i modify user", "scontrol hold"), ("release J1", "release J2")),
    ),
    "held-with-failed-dependency": _Case(
        (
            *_after(
                "Reason=DependencyNeverSatisfied",
                "alice: scontrol hold J1",
                "Reason=JobHeldAdmin",
                "Reason=JobHeldAdmin",
            ),
            _Step(
                "alice: scontrol release J1",
                _queue(_job("Reason=JobHeldAdmin"), status="1", stderr="Access/permission denied"),
                _queue(_job("Reason=DependencyNeverSatisfied")),
            ),
        ),
        (("NeverSatisfied", ""), ("alice: scontrol hold", "root: scontrol hold")),
    ),
    "requeued-while-suspended": _Case(
        (
            _Step("root: scontrol suspend J1", _queue(_job("JobState=SUSPENDED"))),
            _Step(
                "alice: scontrol requeue J1",
                _queue(_job("Reason=JobHeldAdmin Restarts=1")),
                _queue(_job("Reason=BeginTime Restarts=1")),
            ),
        ),
        (("scontrol suspend J1", "wait 1"), ("BeginTime", "JobHeldUser")),
    ),
    "qos-of-one-array-record": _Case(
        (
            _Step("alice: sbatch", _queue(_job("", "J1_1"), _job("", "J1_2"))),
            _Step(
                "alice: scontrol update JobId=J1 QOS=low",
                _queue(_job("", "J1_1"), _job("QOS=low Nice=0", "J1_2")),
                _queue(_job("QOS=low", "J1_1"), _job("QOS=low Nice=0", "J1_2")),
            ),
        ),
        (("J1 QOS=low", "J1 Nice=0"), ("JobId=J1_2 ", "JobId=J2 ")),
    ),
    "qos-from-own-list": _Case(
        _after(
            "QOS=high,low", "alice: scontrol update JobId=J1 QOS=low", "QOS=high,low", "QOS=low"
        ),
        (("high,low", "high,normal"),),
    ),
    "updated-with-invalid-qos": _Case(
        _after(
            "Reason=InvalidQOS",
            "alice: scontrol update JobId=J1 Requeue=1",
            "Reason=Priority",
            "Reason=InvalidQOS",
        ),
        (("Requeue=1", "QOS=low"), ("InvalidQOS", "InvalidAccount")),
    ),
    "fewer-cpus-than-tasks": _Case(
        _after(
            "",
            "alice: scontrol update JobId=J1 NumCPUs=2",
            "NumCPUs=2 NumTasks=8 CPUs/Task=1",
            f"{_RUNS} NumCPUs=8 NumTasks=8 CPUs/Task=1",
        ),
        (("NumTasks=8", "NumTasks=2"), ("J1 NumCPUs=2", "J1 Nice=2")),
    ),
    "immediate-beyond-max-time": _Case(
        (
            _Step(
                "alice: salloc --immediate -t120",
                _queue(_job("JobState=CANCELLED", "J0"), stderr="allocation has been revoked"),
                _queue(
                    _job("JobState=FAILED", "J0"),
                    stderr="Unable to allocate resources: Requested nodes are busy",
                ),
            ),
        ),
        (("has been revoked", "is granted"), ("--immediate", "--no-shell")),
    ),
    "usage-under-basic-priority": _Case(
        _after("", "root: wait 1", _RUNS, "Reason=QOSGrpNodeMinutes"),
        (("priority/basic", "priority/multifactor"), ("NodeMinutes", "NodeRunMinutes")),
        "PriorityType=priority/basic",
    ),
    "backfilled-without-reserving": _Case(
        (
            _qos("Flags=NoReserve"),
            *_after("", "root: wait 1", f"{_RUNS} Scheduler=Backfill", "Reason=QOSGrpNodeMinutes"),
        ),
        (("NoReserve", "NoDecay"), ("=Backfill", "=Main"), ("NodeMinutes", "NodeLimit")),
        "PreemptType=preempt/qos",
    ),
    "preemptor-with-qos-list": _Case(
        (
            _qos("Preempt=low"),
            _Step("alice: sbatch", _queue(_job(_RUNS), _job("QOS=normal,low", "J2"))),
            _Step(
                "root: wait 1",
                _queue(_job("JobState=PREEMPTED"), _job("QOS=normal,low", "J2")),
                _queue(_job("JobState=PREEMPTED"), _job(_RUNS, "J2")),
            ),
        ),
        (("normal,low", "normal"), ("PREEMPTED", "COMPLETED"), ("Preempt=low", "Priority=1")),
        "PreemptType=preempt/qos",
    ),
    "limit-from-backfill": _Case(
        _after(
            "",
            "root: wait 1",
            f"{_RUNS} Scheduler=Backfill TimeLimit=365-00:00:00",
            f"{_RUNS} Scheduler=Backfill TimeLimit=UNLIMITED",
        ),
        (("Backfill", "Main"), ("365", "1")),
    ),
    "expired-grace-time": _Case(
        _after(
            f"{_RUNS} PreemptTime=08:28",
            "root: wait 2",
            "JobState=PREEMPTED PreemptTime=08:30",
            "JobState=PREEMPTED PreemptTime=08:28",
        ),
        (("PreemptTime=08:30", "PreemptTime=08:29"),),
    ),
    "oblivious-usage": _Case(
        (
            _Step(
                "root: wait 1",
                _queue(_job("Priority=5"), sshare=f"{_SHARES}1.0"),
                _queue(_job("Priority=6"), sshare=f"{_SHARES}0.9"),
            ),
        ),
        (("DEPTH_OBLIVIOUS", "NO_FAIR_TREE"), ("60|0.9", "61|0.9"), ("=alice(", "=bob(")),
        "PriorityFlags=DEPTH_OBLIVIOUS",
    ),
    "licenses-of-running-job": _Case(
        _after(
            _RUNS,
            "alice: scontrol update JobId=J1 Licenses=",
            f"{_RUNS} AllocTRES=cpu=8,license/matlab=2",
            f"{_RUNS} AllocTRES=cpu=8",
        ),
        (("cpu=8,", "cpu=4,"), ("RUNNING", "PENDING")),
    ),
    "updated-reservation": _Case(
        (
            _Step(
                "root: scontrol update ReservationName=r1 Users+=bob",
                _queue(_job("Reservation=r1"), sacct=f"{_RECORDS}J1|PENDING\n"),
                _queue(_job("Reservation=r1"), sacct=_RECORDS),
            ),
        ),
        (("Name=r1", "Name=r2"), ("PENDING\nJ1|PENDING", "PENDING\nJ1|REQUEUED")),
    ),
    "skipped-association-id": _Case(
        (
            _Step("root: sacctmgr -i add user bob", _queue(status="1")),
            _Step(
                "alice: sbatch",
                _queue(sacct="JobID|AssocID\nJ1|7"),
                _queue(sacct="JobID|AssocID\nJ1|6"),
            ),
        ),
        (("J1|7", "J1|10"), ("add user", "delete user")),
    ),
    "planned-beyond-window": _Case(
        (
            _Step(
                "alice: sbatch",
                _queue(_job(f"{_RUNS} Scheduler=Backfill StartTime=2026-01-03T08:30:00"), _PLANNED),
                _queue(_job("Reason=Priority"), _PLANNED),
            ),
        ),
        (("01-03T08", "01-04T09"), ("Backfill", "Main")),
    ),
    "running-with-task-limit": _Case(
        _after("", "root: wait 1", f"{_RUNS} Reason=JobArrayTaskLimit", _RUNS),
        (("RUNNING", "PENDING"), ("JobArrayTaskLimit", "Priority")),
    ),
    "gpus-after-node-count": _Case(
        _after(
            "",
            "alice: scontrol update JobId=J1 NumNodes=2",
            "TresPerNode=gres/gpu:1 ReqTRES=cpu=2,gres/gpu=1",
            "TresPerNode=gres/gpu:1 ReqTRES=cpu=2,gres/gpu=2",
        ),
        (("NumNodes", "NumTasks"), ("2,gres/gpu=2", "4,gres/gpu=2"), ("ReqTRES", "AllocTRES")),
    ),
    "shrunk-with-tasks-per-node": _Case(
        (
            _Step(
                "alice: scontrol update JobId=J1 NumNodes=1",
                _queue(
                    _job(f"{_RUNS} NtasksPerN:B:S:C=2:0:*:*"),
                    status="1",
                    stderr="Job is no longer pending",
                ),
                _queue(_job(f"{_RUNS} NtasksPerN:B:S:C=2:0:*:*")),
            ),
        ),
        (("=2:0", "=0:0"), ("NumNodes", "NumCPUs"), ("no longer pending", "unknown")),
    ),
    "cancelled-with-dependency": _Case(
        _after(
            "Reason=Dependency",
            "alice: scancel --me",
            "JobState=CANCELLED Reason=Dependency",
            "JobState=CANCELLED Reason=DependencyNeverSatisfied",
        ),
        (("--me", "J1"), ("CANCELLED", "PENDING"), ("DependencyNeverSatisfied", "Priority")),
    ),
    "coordinator-without-account": _Case(
        (
            _Step("setup: sacctmgr add coordinator Names=carol", _queue()),
            _Step(
                "carol: scontrol suspend J1",
                _queue(_job("Account=(null)")),
                _queue(_job("Account=(null)"), status="1", stderr="Access/permission denied"),
            ),
        ),
        (
            ("(null)", "lab"),
            ("Names=carol", "Names=bob"),
            ("alice(", "carol("),
            ("denied", "failed"),
        ),
    ),
    "split-for-accrual": _Case(
        (
            _qos("MaxJobsAccruePerUser=1"),
            _Step(
                "alice: sbatch -a 1-3",
                _queue(_job("ArrayJobId=J1 ArrayTaskId=1-3")),
                _queue(_job("ArrayJobId=J1 ArrayTaskId=1"), _job("ArrayJobId=J1 ArrayTaskId=2-3")),
            ),
        ),
        (("JobsAccrue", "Jobs"), ("=2-3", "=2-4"), ("TaskId=1\n", "TaskId=1 JobState=RUNNING\n")),
    ),
    "after-cancelled-array": _Case(
        _delayed_behind("JobState=CANCELLED ArrayJobId=J2 ArrayTaskId=1-2"),
        (("CANCELLED", "COMPLETED"), ("ArrayTaskId", "Nice"), ("after:J2", "after:J3")),
    ),
    "after-requeued-job": _Case(
        _delayed_behind("Restarts=1"), (("Restarts=1", "Restarts=0"), ("after:", "afterok:"))
    ),
    "cancelled-at-submission": _Case(
        (
            _Step(
                "alice: sbatch",
                _queue(_job(f"{_NEVER} Priority=4294967294")),
                _queue(_job(f"{_NEVER} Priority=5")),
            ),
        ),
        (("CANCELLED", "PENDING"), ("4294967294", "6"), ("NeverSatisfied", "")),
    ),
    "cores-beside-running-job": _Case(
        (
            _Step("alice: sbatch", _queue(_job(_RUNS))),
            _Step(
                "root: scontrol create ReservationName=r1 Nodes=n1 CoreCnt=2",
                _queue(_job(_RUNS), status="1", stderr="Requested nodes are busy"),
                _queue(_job(_RUNS)),
            ),
        ),
        (("CoreCnt", "Duration"), ("RUNNING", "PENDING"), ("are busy", "are unknown")),
    ),
    "limit-factor-behind-partition": _Case(
        (
            _qos("LimitFactor=2"),
            _Step("setup: scontrol update PartitionName=main QOS=pmain", _queue()),
            _Step("setup: sacctmgr -i add account lab GrpTRES=node=1", _queue()),
            _Step(
                "alice: sbatch -n6 -q normal",
                _queue(status="1", stderr="Requested node configuration is not available"),
                _queue(),
            ),
        ),
        (("LimitFactor", "UsageFactor"), ("QOS=pmain", "State=UP"), ("node=1", "cpu=1")),
    ),
    "default-qos-of-new-parent": _Case(
        (
            _Step("setup: sacctmgr -i modify account science set DefaultQOS=high", _queue()),
            _Step("setup: sacctmgr -i modify account lab set Parent=science", _queue()),
            _Step("alice: sbatch", _queue(_job("")), _queue(_job("QOS=high"))),
        ),
        (("Parent", "Fairshare"), ("DefaultQOS=high", "DefaultQOS=low"), ("sbatch", "sbatch -q a")),
    ),
    "held-and-moved-or-requeued": _Case(
        _after(
            "JobState=CANCELLED Reason=JobHeldUser",
            "alice: scontrol requeue J1",
            "Reason=JobHeldAdmin",
            "Reason=JobHeldUser",
        ),
        (("requeue", "hold"), ("JobHeldAdmin", "BeginTime")),
    ),
    "report-from-down-node": _Case(
        (
            _Step("alice: sbatch", _queue(_job("BatchHost=n1"))),
            _Step(
                "root: scontrol update NodeName=n1 State=DOWN",
                _queue(_job(""), sacct="JobID|ExitCode\nJ1.batch|0:15"),
                _queue(_job(""), sacct="JobID|ExitCode\nJ1.batch|"),
            ),
        ),
        (("Name=n1", "Name=n2"), ("DOWN", "DRAIN"), ("0:15", "3:0")),
    ),
    "exited-in-grace-time": _Case(
        _after(
            "PreemptTime=08:02",
            "root: exit J1 0",
            "Restarts=1 BatchFlag=2",
            "Restarts=1 BatchFlag=1",
        ),
        (("08:02", "None"), ("Restarts=1", "Restarts=0")),
    ),
    "outlasted-occurrence": _Case(
        (
            _Step(
                "root: wait 1",
                _queue(_job(f"{_RUNS} Reservation=r1"), _NEXT_OCCURRENCE),
                _queue(_job("JobState=TIMEOUT Reservation=r1 EndTime=08:06"), _NEXT_OCCURRENCE),
            ),
        ),
        (("DAILY", "FLEX"), ("=09:00", "=08:00"), ("TIMEOUT", "FAILED")),
    ),
    "gang-across-partitions": _Case(
        (
            _Step(
                "alice: sbatch",
                _queue(_job(f"{_RUNS} NodeList=n[1-2] Partition=short"), _IN_MAIN),
                _queue(_job("Reason=Resources Partition=short"), _IN_MAIN),
            ),
        ),
        ((",GANG", ""), ("short", "main"), ("n[1-2]", "n1"), ("Resources", "Priority")),
        "PreemptMode=SUSPEND,GANG",
    ),
    "billing-of-requeued-job": _Case(
        _after(
            "",
            "root: wait 1",
            "Restarts=1 AllocTRES=cpu=1,billing=2",
            "Restarts=1 AllocTRES=cpu=1,billing=1",
        ),
        (("Restarts=1", "Restarts=0"), ("1,billing=2", "2,billing=2")),
    ),
    "own-association-of-coordinator": _Case(
        (
            _Step("setup: sacctmgr add coordinator Names=carol", _queue()),
            _Step(
                "carol: sacctmgr -i modify user carol set DefaultQOS=high",
                _queue(status="1", stderr="permission denied"),
                _queue(),
            ),
        ),
        (("Names=carol", "Names=bob"), ("user carol", "user bob"), ("DefaultQOS", "MaxJobs")),
    ),
    "reason-left-by-backfill": _Case(
        (
            _Step("alice: sbatch", _queue(_job("Reason=PartitionTimeLimit TimeMin=2"))),
            _Step(
                "alice: scontrol update JobId=J1 Nice=1",
                _queue(_job("TimeMin=2"), sacct="JobID|Reason\nJ1|AssocMaxJobsLimit\n"),
                _queue(_job("TimeMin=2"), sacct="JobID|Reason\nJ1|PartitionTimeLimit\n"),
            ),
        ),
        (("TimeMin=2", "TimeMin=N/A"), ("AssocMaxJobsLimit", "None"), ("update", "hold")),
    ),
    "later-task-with-invalid-qos": _Case(
        (
            _Step(
                "root: wait 1",
                _queue(
                    _job("Reason=InvalidQOS", "J1_1"),
                    _job("Reason=InvalidQOS EligibleTime=08:01", "J1_2"),
                ),
                _queue(
                    _job("Reason=InvalidQOS", "J1_1"),
                    _job("Reason=InvalidQOS EligibleTime=Unknown", "J1_2"),
                ),
            ),
        ),
        (("InvalidQOS", "Priority"), ("J1_1", "J2_1"), ("Unknown", "08:02")),
    ),
    "released-while-suspended": _Case(
        _after(
            "",
            "root: scontrol release J1",
            "JobState=SUSPENDED Priority=9",
            "JobState=SUSPENDED Priority=0",
        ),
        (("release", "hold"), ("SUSPENDED", "PENDING")),
    ),
    "minutes-after-resize-or-suspension": _Case(
        (
            _Step("alice: sbatch", _queue(_job("JobState=SUSPENDED"))),
            _Step(
                "root: scontrol update JobId=J1 TimeLimit=2",
                _queue(_job("JobState=SUSPENDED"), sshare=_MINUTES + "90"),
                _queue(_job("JobState=SUSPENDED"), sshare=_MINUTES + "50"),
            ),
        ),
        (("SUSPENDED", "RUNNING"), ("TimeLimit=", "Nice=")),
    ),
    "spent-under-basic-priority": _Case(
        _after("", "root: wait 1", "Reason=Resources", "Reason=AssocGrpWallLimit"),
        (("basic", "multifactor"), ("GrpWall", "GrpJobs")),
        "PriorityType=priority/basic",
    ),
    "suspended-across-partitions": _Case(
        (
            _Step(
                "alice: sbatch",
                _queue(_job(f"{_ON_N2} Partition=short"), _IN_MAIN),
                _queue(_job("JobState=SUSPENDED NodeList=n2 Partition=short"), _IN_MAIN),
            ),
        ),
        (("/qos", "/partition_prio"), ("short", "main"), ("SUSPENDED", "FAILED")),
        "PreemptType=preempt/qos",
    ),
    "ordered-by-last-qos": _Case(
        (
            _Step("alice: sbatch", _queue(_job("QOS=high,low"), _job("", "J2"))),
            _Step(
                "root: wait 1",
                _queue(_job(""), _job(_RUNS, "J2")),
                _queue(_job(_RUNS), _job("", "J2")),
            ),
        ),
        (("/qos", "/partition_prio"), ("high,low", "high")),
        "PreemptType=preempt/qos",
    ),
    "started-by-move": _Case(
        _after(
            "",
            "alice: scontrol update JobId=J1 Partition=short",
            f"{_RUNS} Priority=5",
            f"{_RUNS} Priority=7",
        ),
        (("Age", "QOS"), ("Partition=", "Nice="), ("=7", "=4")),
        "PriorityWeightAge=1000",
    ),
    "description-of-last-try": _Case(
        _after(
            f"{_UNAVAILABLE},_Reserved",
            "root: wait 1",
            f"{_UNAVAILABLE},_Reserved",
            f"{_UNAVAILABLE},_May",
        ),
        (("ReqNodeNotAvail,_May", "Resources"), ("ReqNodeNotAvail", "Licenses")),
    ),
    "below-throttle": _Case(
        _after(
            "Reason=JobArrayTaskLimit",
            "root: wait 1",
            "Reason=JobArrayTaskLimit ArrayTaskThrottle=1",
            "Reason=Priority ArrayTaskThrottle=1",
        ),
        (("Throttle=1", "Throttle=0"), ("=Priority", "=Resources")),
    ),
    "beside-planned-job": _Case(
        (
            _Step(
                "alice: sbatch",
                _queue(_job("Reason=Priority"), _job(_PLANNED_TASKS, "J2")),
                _queue(_job(_ON_N2), _job(_PLANNED_TASKS, "J2")),
            ),
        ),
        (("Id=1-2", "Id=1"), ("SchedNodeList=n2", "SchedNodeList=n1"), ("Priority", "Licenses")),
    ),
    "advanced-on-one-side": _Case(
        (
            _Step(
                "root: wait 1",
                _queue("ReservationName=r1 StartTime=05T08:04 Flags=DAILY\n"),
                _queue("ReservationName=r1 StartTime=06T08:04 Flags=DAILY\n"),
            ),
        ),
        (("DAILY", "FLEX"), ("06T08:04", "06T08:05")),
    ),
    "start-of-resized-entry": _Case(
        (
            _Step(
                "root: wait 1",
                _queue(_job("ResizeTime=08:02"), jobcomp="JobId=J1 StartTime=08:02\n"),
                _queue(_job("ResizeTime=08:02"), jobcomp="JobId=J1 StartTime=08:01\n"),
            ),
        ),
        (("ResizeTime", "SuspendTime"),),
    ),
}


def _compare(case: _Case, change: tuple[str, str] = ("", "")) -> tuple[list[str], set[str]]:
    def step(command: str, views: _Views) -> Step:
        changed = {name: text.replace(*change) for name, text in views.items()}
        return Step(command=command.replace(*change), views=changed)

    expected = [step(one.command, one.slurm) for one in case.steps]
    actual = [step(one.command, one.flurm or one.slurm) for one in case.steps]
    sequence = Sequence("case", tuple(case.conf.replace(*change).splitlines()), ())
    found, rules = compare_with_rules(sequence, expected, actual)
    return [one.field for one in found], rules


class Rules(unittest.TestCase):
    def test_each_has_a_documented_row(self) -> None:
        page = Path(__file__).parents[3] / "docs/reference/slurm-differences.md"
        for rule in RULES:
            self.assertEqual(page.read_text().count(f"\n| {rule.row} |"), 1, rule.name)

    def test_each_recognizes_its_case(self) -> None:
        for rule in RULES:
            self.assertEqual(_compare(_CASES[rule.name]), ([], {rule.name}))

    def test_a_near_miss_still_differs(self) -> None:
        for name, case in _CASES.items():
            for change in case.near_misses:
                self.assertNotEqual(_compare(case, change)[0], [], (name, change))

    def test_an_earlier_difference_still_counts(self) -> None:
        earlier = _Step("bob: sbatch", _queue(_job("Nice=1", "J9")), _queue(_job("Nice=2", "J9")))
        for case in _CASES.values():
            self.assertEqual(_compare(case._replace(steps=(earlier, *case.steps)))[0], ["job.Nice"])

    def test_the_comparison_goes_on_after_a_difference_in_a_value(self) -> None:
        case = _CASES["expired-grace-time"]
        later = _Step("root: wait 1", _queue(_job("Nice=1")), _queue(_job("Nice=2")))
        self.assertEqual(_compare(case._replace(steps=(*case.steps, later)))[0], ["job.Nice"])

    def test_the_status_of_the_last_compared_command_counts(self) -> None:
        case = _CASES["usage-under-basic-priority"]
        last = case.steps[-1]
        failed = last._replace(slurm=last.slurm | {"status": "1"})
        found = _compare(case._replace(steps=(*case.steps[:-1], failed)))[0]
        self.assertEqual(found, ["wait.status"])
