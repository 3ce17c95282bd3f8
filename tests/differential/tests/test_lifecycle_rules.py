"""Each rule for a deliberate difference in running jobs accepts its case and nothing near it."""

import json
import unittest
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from ..lifecycle import deliberate
from ..lifecycle.compare import compare
from ..lifecycle.deliberate import RULES
from ..sequences.model import Step, Transcript


class _Case(NamedTuple):
    """Records are `KIND/NAME KEY=VALUE ...`, separated by `;`. Both sides begin with `before`.

    `_` in a name and `~` in a value stand for a space, and `^` in a name for `_`.
    `|` in a value is a newline.
    """

    before: str
    command: str
    slurm: str
    flurm: str
    # Replacements, each of which takes the case out of its rule.
    near_misses: tuple[tuple[str, str], ...]
    # The program that submits J1.
    client: str = "srun"


def _step(command: str, text: str) -> Step:
    events = []
    for record in filter(None, text.split(";")):
        label, *fields = record.split()
        kind, name = label.split("/")
        values = dict(one.replace("~", " ").replace("|", "\n").split("=") for one in fields)
        events.append((kind, name.replace("_", " ").replace("^", "_"), values))
    return Step(command=command, views={"events": json.dumps(events)})


def _fields(case: _Case, change: tuple[str, str] = ("", ""), later: str = "") -> list[str]:
    """`later` is what FLURM shows after one more command, which changes nothing on Slurm."""
    flags = ("PrologFlags=Alloc,DeferBatch", "PrologFlags=Serial")
    site = ("Prolog=hook", *flags, "ReturnToService=2", "SuspendTime=1")
    submission = f"bob: {case.client} -N1 --no-kill --reboot"
    first, before, command, slurm, flurm, *conf = (
        text.replace(*change) for text in (submission, *case[:4], *site)
    )

    def transcript(after: str, last: str) -> Transcript:
        steps = [_step(first, before), _step("setup: hook Prolog * 0", ""), _step(command, after)]
        return [*steps, _step("root: wait 1", last)]

    found = compare(transcript(slurm, slurm), transcript(flurm, later or flurm), tuple(conf))
    return [one.field for one in found]


_EPILOG = "hook/Epilog_J1_on_n1 env.SLURM_JOB_EXIT_CODE=768 env.SLURM_JOB_DERIVED_EC="
_CLOUD = "node/n1 State=IDLE+CLOUD+POWERED_DOWN NodeAddr="
_BOOTING = "node/n2 State=MIXED+POWERING_UP; job/J1 NodeList=n[1-2] BatchFlag=1 BatchHost=n1"
_CANCELLED = "job/J1 ExitCode=0:15; sacct/J1#2 State=CANCELLED"
_HOOK = "hook/Epilog_J1_on_n1 state="
_FAILED = "hook/PrologSlurmctld_J2 state=exit~1 env.SLURM_JOB_NODELIST=n[1-2]; node/n2 State="
_CONTROLLER_HOOK = "hook/EpilogSlurmctld_J1 state="
_SHRUNK = "job/J1 NodeList=n1; node/n2 State=DOWN"
_REFUSED = "hook/Prolog_J1 state=exit~1; srun/J1 status=182; job/J1 JobState="
_SHARED = (
    "job/J1 JobState=RUNNING NodeList=n1; job/J2 JobState=RUNNING NodeList=n1; node/n1 CPUAlloc="
)
_TASK_EPILOG = "hook/TaskEpilog_J1.0:0 state="
_LEADERLESS = "hook/ResumeFailProgram_n1 a=b; job/J1 JobState=PENDING; job/id(J1+1) JobState="
_HUNG_UP = "process/shell_J1_on_login state=running signals=HUP; job/J1 JobState="
_UNLIMITED = "hook/Prolog_J1 env.SLURM_JOB_END_TIME="
_WARNED = (
    "job/J1 JobState=RUNNING TimeLimit=00:03:00 RunTime=00:01:40; process/task_J1.0 state=running"
)
_ENDED = "sacct/J1 State=FAILED Start=08:00:00 End=08:02:16; process/task_J1.0 state=killed"
_CLEANING = "job/J1 JobState=COMPLETING"
_FIRST_PROLOG = "node/n1 State=POWERING_UP; hook/PrologSlurmctld_J1_on_login state="
_RETRIED = "hook/PrologSlurmctld_J1 state=exit~1; job/J1 JobState=PENDING HetJobId=J1 Restarts="
_INFEASIBLE = (
    "node/n1 State=IDLE; node/n2 State=DOWN; job/J1 JobState=PENDING HetJobId=J1 NumNodes=2"
)
_CASES = {
    "second-interrupt": _Case(
        "",
        "bob: kill J1 INT INT",
        "process/task_J1.0 state=killed signals=INT~INT",
        "process/task_J1.0 state=killed signals=INT",
        (("J1 INT INT", "J1 INT"), ("killed", "running"), ("INT~INT", "INT~TERM")),
    ),
    "forgotten-power-down": _Case(
        "",
        "root: reconfigure",
        "node/n1 State=MIXED",
        "node/n1 State=MIXED+POWER_DOWN",
        (("reconfigure", "wait 1"), ("POWER_DOWN", "DRAIN")),
    ),
    "other-batch-of-nodes": _Case(
        "",
        "root: wait 1",
        "hook/ResumeProgram_n[1-2] a=b",
        "hook/ResumeProgram_n1 a=b; hook/ResumeProgram_n2 a=b",
        (("_n2", "_n3"), ("Resume", "Suspend")),
    ),
    "prolog-skipped-by-restart": _Case(
        f"{_FIRST_PROLOG}running",
        "root: restart controller",
        f"{_FIRST_PROLOG}killed",
        f"{_FIRST_PROLOG}killed; hook/PrologSlurmctld_J1_on_login state=running",
        (("POWERING_UP", "MIXED"), ("restart controller", "wait 1")),
    ),
    "overdue-task-epilog": _Case(
        _CLEANING,
        "root: wait 1",
        f"{_TASK_EPILOG}running",
        f"{_TASK_EPILOG}killed",
        (("COMPLETING", "RUNNING"), ("TaskEpilog", "SrunEpilog")),
    ),
    "retry-without-backfill": _Case(
        "",
        "root: wait 1",
        f"{_RETRIED}2",
        f"{_RETRIED}3",
        (("HetJobId", "Comment"), ("exit~1", "exit~0"), ("=3", "=1")),
    ),
    "notice-for-each-component": _Case(
        "",
        "root: wait 1",
        "srun/J1 output=Node~failure~on~n1|Node~failure~on~n1",
        "srun/J1 output=Node~failure~on~n1",
        ((" : -N1", ""), ("Node~failure", "Task~failure")),
        "srun : -N1",
    ),
    "early-warning": _Case(
        "",
        "root: wait 1",
        f"{_WARNED} signals=USR1",
        f"{_WARNED} signals=",
        (("01:40", "01:20"), ("01:40", "02:10"), ("signals=USR1", "signals=TERM")),
        "srun --signal=USR1@60",
    ),
    "step-lost-in-boot": _Case(
        "",
        "root: boot n1",
        f"{_CLEANING}; step/J1.0 NodeList=n1",
        _CLEANING,
        (("COMPLETING", "RUNNING"), ("boot n1", "boot n2")),
    ),
    "wait-before-status": _Case(
        "",
        "bob: scancel J1",
        "job/J1 JobState=CANCELLED ExitCode=0:15; sbatch/J1 status=0",
        "job/J1 JobState=CANCELLED ExitCode=0:15; sbatch/J1 status=1",
        (("CANCELLED", "FAILED"), ("0:15", "0:0"), ("status=1", "status=2")),
        "sbatch --wait",
    ),
    "hook-container": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_J1_on_n1",
        "hook/Prolog_J1_on_n1 env.FLURM_CONTAINER=a",
        (("CONTAINER", "OTHER"),),
    ),
    "power-program-environment": _Case(
        "",
        "root: wait 1",
        "hook/ResumeProgram_n1",
        "hook/ResumeProgram_n1 env.SLURM_CLUSTER_NAME=a",
        (("SLURM_CLUSTER_NAME", "SLURMD_NODENAME"), ("ResumeProgram", "Prolog")),
    ),
    "task-epilog-environment": _Case(
        "",
        "root: wait 1",
        "hook/TaskEpilog_J1.0:0 env.SLURM_JOB_GID=0",
        "hook/TaskEpilog_J1.0:0 env.SLURM_JOB_GID=7 env.A=1",
        (("TaskEpilog", "Epilog"), ("GID=0", "GID=1"), ("GID=0", "GID=0 env.B=1")),
    ),
    "derived-status-of-srun": _Case(
        "",
        "bob: exit J1 3",
        f"{_EPILOG}768",
        f"{_EPILOG}0",
        (("srun", "salloc"), ("EC=0", "EC=1"), ("CODE=768", "CODE=0")),
    ),
    "cloud-address": _Case(
        "node/n1 State=IDLE+CLOUD NodeAddr=10.0.0.1",
        "root: wait 1",
        f"{_CLOUD}n1",
        f"{_CLOUD}10.0.0.1",
        (("+POWERED_DOWN", ""), ("+CLOUD", ""), ("DOWN NodeAddr=10", "DOWN NodeAddr=11")),
    ),
    "reconfigured-daemon": _Case(
        "node/n1 SlurmdStartTime=1",
        "root: reconfigure",
        "node/n1 SlurmdStartTime=3",
        "node/n1 SlurmdStartTime=1",
        (("reconfigure", "restart n1"), ("=3", "=0")),
    ),
    "unregistered-node": _Case(
        "node/n1 Arch=a", "root: reconfigure", "node/n1", "node/n1 Arch=a", (("reconf", "wait "),)
    ),
    "restarted-controller": _Case(
        "node/n1 LastBusyTime=1",
        "root: restart controller",
        "node/n1 LastBusyTime=3",
        "node/n1 LastBusyTime=1",
        (("restart controller", "reconfigure"), ("=3", "=0")),
    ),
    "job-on-booted-node": _Case(
        "job/J1 JobState=RUNNING NodeList=n[1-2]",
        "root: boot n2",
        "job/J1 NodeList=n[1-2] JobState=RUNNING",
        "job/J1 NodeList=n[1-2] JobState=NODE_FAIL",
        (
            ("boot n2", "boot n3"),
            ("NODE_FAIL", "FAILED"),
            ("] JobState=R", "] Restarts=1 JobState=R"),
        ),
    ),
    "requeued-while-suspended": _Case(
        "job/J1 JobState=SUSPENDED Restarts=0",
        "root: scontrol requeue J1",
        "job/J1 JobState=PENDING Restarts=1 Priority=0 Reason=JobHeldAdmin",
        "job/J1 JobState=PENDING Restarts=1 Priority=1 Reason=BeginTime",
        (("SUSPENDED", "RUNNING"), ("Restarts=1 Priority=1", "Restarts=2 Priority=1")),
    ),
    "resumed-node": _Case(
        "node/n1 State=DOWN",
        "root: scontrol update NodeName=n1 State=RESUME",
        "node/n1 State=IDLE+NOT_RESPONDING",
        "node/n1 State=IDLE",
        (("NodeName=n1", "NodeName=n2"), ("+NOT", "+DRAIN+NOT")),
    ),
    "start-on-completing-node": _Case(
        "",
        "bob: sbatch",
        "node/n1 State=IDLE+COMPLETING; job/J2 JobState=PENDING",
        "node/n1 State=MIXED+COMPLETING; job/J2 JobState=RUNNING NodeList=n1",
        (("Prolog=", "Epilog="), ("NodeList=n1", "NodeList=n2"), ("IDLE+COMPLETING", "IDLE")),
    ),
    "batch-job-on-booting-nodes": _Case(
        "",
        "bob: sbatch -N2",
        f"{_BOOTING} JobState=RUNNING",
        f"{_BOOTING} JobState=CONFIGURING",
        (("Flag=1", "Flag=0"), ("Host=n1", "Host=n2"), ("+POWERING_UP", "")),
    ),
    "earlier-reboot": _Case(
        "node/n1 State=MIXED",
        "root: scontrol reboot n1",
        "node/n1 State=IDLE+REBOOT_REQUESTED",
        "node/n1 State=DOWN+REBOOT_ISSUED",
        (("IDLE", "MIXED"), ("State=MIXED", "State=IDLE"), ("+REBOOT_ISSUED", "")),
    ),
    "end-reported-again": _Case(
        f"{_CANCELLED}~by~0 ExitCode=0:0",
        "root: reconfigure",
        f"{_CANCELLED} ExitCode=0:15",
        f"{_CANCELLED}~by~0 ExitCode=0:0 ",
        (
            ("reconfigure", "restart n1"),
            ("J1 ExitCode=0:15", "J1 ExitCode=0:9"),
            ("CANCELLED ExitCode", "FAILED ExitCode"),
            ("0:0 ", "1:0"),
            ("by~0 ExitCode=0:0 ", "by~1 ExitCode=0:0"),
        ),
    ),
    "restored-node-count": _Case(
        "job/J1 NumNodes=2-2 JobState=PENDING",
        "root: restart controller",
        "job/J1 JobState=PENDING NumNodes=2",
        "job/J1 NumNodes=2-2 JobState=PENDING",
        (("controller", "n1"), ("PENDING", "RUNNING"), ("G NumNodes=2", "G NumNodes=1")),
    ),
    "rerun-hook": _Case(
        f"{_HOOK}running",
        "root: restart n1",
        f"{_HOOK}running",
        f"{_HOOK}killed; {_HOOK}running",
        (
            ("restart n1", "restart n2"),
            ("Epilog", "TaskEpilog"),
            ("killed", "exit~0"),
            (f"; {_HOOK}running", ""),
        ),
    ),
    "earlier-ping": _Case(
        "node/n1 State=IDLE",
        "root: scontrol update NodeName=n1 State=NoResp",
        "node/n1 State=IDLE+NOT_RESPONDING",
        "node/n1 State=IDLE",
        (("NodeName=n1", "NodeName=n2"), ("NoResp", "IDLE"), ("+NOT", "+DRAIN+NOT")),
    ),
    "earlier-power-up": _Case(
        "node/n2 State=IDLE+POWERED_DOWN",
        "bob: sbatch -N2",
        f"{_FAILED}IDLE+POWERED_DOWN",
        f"{_FAILED}IDLE+NOT_RESPONDING+POWERING_UP",
        (
            ("exit~1", "exit~0"),
            ("n[1-2]", "n1"),
            ("PrologSlurmctld", "Prolog"),
            ("IDLE+NOT", "MIXED+NOT"),
        ),
    ),
    "derived-status-of-lost-step": _Case(
        "", "root: boot n1", f"{_EPILOG}4294967294", f"{_EPILOG}9", (("4294967294", "15"),)
    ),
    "signalled-task-prolog": _Case(
        "",
        "bob: scancel J1",
        "hook/TaskProlog_J1 state=running signals=",
        "hook/TaskProlog_J1 state=die~15 signals=TERM",
        (
            ("TaskProlog", "Prolog"),
            ("die~15", "exit~1"),
            ("running signals=", "running signals=CONT"),
        ),
    ),
    "reconfigured-hook": _Case(
        f"{_CONTROLLER_HOOK}running",
        "root: reconfigure",
        f"{_CONTROLLER_HOOK}killed",
        f"{_CONTROLLER_HOOK}running",
        (("reconfigure", "wait 1"), ("Slurmctld", ""), ("killed", "exit~0")),
    ),
    "epilog-on-lost-node": _Case(
        "",
        "root: wait 1",
        _SHRUNK,
        f"{_SHRUNK}; hook/Epilog_J1_on_n2",
        ((" --no-kill", ""), ("DOWN", "IDLE"), ("List=n1", "List=n[1-2]")),
    ),
    "failed-epilog-on-lost-node": _Case(
        "",
        "root: boot n1",
        f"{_HOOK}exit~1; node/n1 State=DOWN",
        f"{_HOOK}exit~1; node/n1 State=DOWN+DRAIN",
        (("boot n1", "boot n2"), ("exit~1", "exit~0"), ("+DRAIN", "+FAIL")),
    ),
    "dynamic-configuration": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_J1_on_d1 env.SLURM_CONF=/a",
        "hook/Prolog_J1_on_d1 env.SLURM_CONF=/conf-dynamic/a",
        (("d1", "n1"), ("conf-dynamic", "b")),
    ),
    "suspended-while-configuring": _Case(
        "job/J1 JobState=CONFIGURING",
        "root: scontrol suspend J1",
        "job/J1 JobState=SUSPENDED",
        "job/J1 JobState=CONFIGURING",
        (("CONFIGURING", "RUNNING"), ("suspend", "resume")),
    ),
    "failed-component-prolog": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_id(J1+1) state=exit~1; job/J1 JobState=RUNNING",
        "hook/Prolog_id(J1+1) state=exit~1; job/J1 JobState=PENDING",
        (("id(J1+1)", "J1"), ("exit~1", "exit~0"), ("RUNNING", "FAILED")),
    ),
    "unconfirmed-on-down-node": _Case(
        "",
        "root: scontrol update NodeName=n1 State=DOWN",
        "process/script_J1_on_n1 state=killed; job/J1 SubmitTime=2",
        "process/script_J1_on_n1 state=killed; job/J1 SubmitTime=3",
        (("DOWN", "DRAIN"), ("killed", "die~15"), ("on_n1", "on_n2"), ("=3", "=1")),
    ),
    "cancelled-during-prolog": _Case(
        "",
        "bob: scancel J1.0",
        "hook/Prolog_J1 state=running; step/J1.0",
        "hook/Prolog_J1 state=running",
        (("running", "exit~0"), ("scancel J1.0", "scancel J1")),
    ),
    "prompt-allocation": _Case(
        "",
        "root: wait 1",
        "job/J1 SubmitTime=1 StartTime=1 AccrueTime=1",
        "job/J1 SubmitTime=1 StartTime=1 AccrueTime=Unknown",
        (("srun", "sbatch"), ("StartTime=1", "StartTime=2"), ("Unknown", "2")),
    ),
    "explained-refusal": _Case(
        "",
        "root: wait 1",
        "sbatch/J2 status=1 output=",
        "sbatch/J2 status=1 output=sbatch:~error:~why",
        (("status=1", "status=0"), ("~error:", "")),
    ),
    "earlier-return": _Case(
        "",
        "root: boot n1",
        "node/n1 State=DOWN Reason=reboot~complete",
        "node/n1 State=IDLE",
        (("Service=2", "Service=1"), ("reboot~", ""), ("DOWN", "DOWN+REBOOT_ISSUED")),
    ),
    "surviving-daemon": _Case(
        "node/n1 State=IDLE+POWERING_DOWN",
        "root: wait 1",
        "node/n1 State=IDLE",
        "node/n1 State=IDLE+POWERED_DOWN",
        (("wait 1", "boot n1"), ("+POWERING_DOWN", "")),
    ),
    "interrupted-twice": _Case(
        "job/J1 JobState=PENDING",
        "bob: kill J1 INT INT",
        "job/J1 ExitCode=0:2",
        "job/J1 ExitCode=0:0",
        (("PENDING", "RUNNING"), ("INT INT", "INT"), ("0:2", "0:9")),
    ),
    "late-prolog-failure": _Case(
        "job/J1 JobState=COMPLETING",
        "root: wait 1",
        "hook/Prolog_J1 state=exit~1; job/J1 ExitCode=0:54",
        "hook/Prolog_J1 state=exit~1; job/J1 ExitCode=0:1",
        (("COMPLETING", "RUNNING"), ("exit~1", "exit~0"), (":54", ":9")),
    ),
    "step-with-lost-task": _Case(
        "",
        "root: boot n2",
        "sacct/J1 State=NODE_FAIL; sacct-step/J1.0 State=COMPLETED",
        "sacct/J1 State=NODE_FAIL; sacct-step/J1.0 State=CANCELLED",
        (("NODE_FAIL", "FAILED"), ("COMPLETED", "FAILED")),
    ),
    "restart-during-boot": _Case(
        "",
        "root: reconfigure",
        "node/n1 State=MIXED+POWERING_UP",
        "node/n1 State=MIXED+POWERING_UP+NOT_RESPONDING",
        (("reconfigure", "wait 1"), ("+POWERING_UP", "")),
    ),
    "earlier-power-down": _Case(
        "",
        "root: restart controller",
        "node/n1 State=IDLE",
        "node/n1 State=IDLE+POWERING_DOWN",
        (("controller", "n1"), ("IDLE", "MIXED"), ("POWERING", "POWERED")),
    ),
    "overcommitted-by-resume": _Case(
        f"{_SHARED}4",
        "root: scontrol resume J1",
        f"{_SHARED}1",
        f"{_SHARED}4",
        (("resume", "suspend"), ("J2 JobState=RUNNING", "J2 JobState=FAILED"), ("c=1", "c=5")),
    ),
    "interrupted-step": _Case(
        "",
        "bob: kill J1 INT INT",
        "sacct-step/J1.0 State=CANCELLED",
        "sacct-step/J1.0 State=CANCELLED~by~7",
        (("INT INT", "TERM"), ("CANCELLED~by~7", "FAILED")),
    ),
    "failed-launch": _Case(
        "",
        "root: wait 1",
        f"{_REFUSED}FAILED Reason=RaisedSignal:54",
        f"{_REFUSED}CANCELLED",
        (("exit~1", "exit~0"), ("182", "1"), (":54", ":9"), ("CANCELLED", "COMPLETED")),
    ),
    "epilog-of-terminated-srun": _Case(
        "process/script_J1.batch state=running",
        "bob: scancel J1",
        "process/script_J1.batch state=killed",
        "process/script_J1.batch state=killed; hook/SrunEpilog_J1.0_on_n1",
        (("killed", "running"), ("SrunEpilog", "TaskEpilog"), ("on_n1", "on_login")),
    ),
    "end-during-task-epilog": _Case(
        "",
        "bob: scancel J1",
        f"{_TASK_EPILOG}running; job/J1 JobState=CANCELLED",
        f"{_TASK_EPILOG}running; job/J1 JobState=COMPLETING",
        (("Prolog=", "Epilog="), ("running", "killed"), ("CANCELLED", "RUNNING")),
    ),
    "status-after-cleanup": _Case(
        "job/J1 JobName=J1 JobState=RUNNING",
        "bob: scancel J1",
        "sacct-step/J1.0 ExitCode=",
        "sacct-step/J1.0 ExitCode=0:15",
        (("Prolog=", "Epilog="), ("JobName=J1", "JobName=J2"), ("RUNNING", "FAILED")),
    ),
    "start-at-suspend-time": _Case(
        "job/J1 JobState=PENDING Reason=BeginTime",
        "root: wait 1",
        "job/J1 JobState=PENDING; node/n1 State=IDLE+POWERING_DOWN",
        "job/J1 JobState=RUNNING NodeList=n1; node/n1 State=MIXED",
        (("BeginTime", "Priority"), ("+POWERING_DOWN", ""), ("List=n1", "List=n2")),
    ),
    "listed-as-unavailable": _Case(
        "",
        "root: wait 1",
        "node/n1 State=IDLE; job/J1 Reason=UnavailableNodes:n1",
        "node/n1 State=IDLE; job/J1 Reason=Resources",
        (("IDLE", "DOWN"), ("UnavailableNodes:n1", "Priority")),
    ),
    "reboot-of-powered-down-node": _Case(
        "",
        "root: wait 1",
        "node/n1 State=MIXED+REBOOT_ISSUED",
        "node/n1 State=MIXED+REBOOT_ISSUED; hook/ResumeProgram_n1_on_login",
        (("+REBOOT_ISSUED", ""), ("Resume", "Suspend")),
    ),
    "reason-of-later-task": _Case(
        "",
        "root: wait 1",
        "job/J1^1 Reason=ReqNodeNotAvail",
        "job/J1^1 Reason=ReqNodeNotAvail,_UnavailableNodes",
        (("J1^1", "J1"), (",_Un", "Un")),
    ),
    "suspend-of-created-node": _Case(
        "",
        "root: wait 1",
        "node/d2 State=IDLE+CLOUD+DYNAMIC_NORM+POWERING_DOWN",
        "node/d2 State=IDLE+CLOUD+DYNAMIC_NORM+POWERED_DOWN",
        (("+DYNAMIC_NORM", ""), ("POWERING_DOWN", "POWERING_UP")),
    ),
    "unlimited-end": _Case(
        "",
        "root: boot n1",
        f"{_UNLIMITED}1",
        f"{_UNLIMITED}2",
        (("boot n1", "restart n1"), ("-N1", "-t1"), ("=2", "=0")),
    ),
    "start-before-other-nodes": _Case(
        "job/J1 JobState=RUNNING NodeList=n1",
        "bob: exit J1 0",
        "job/J2 JobState=RUNNING NodeList=n1",
        "job/J2 JobState=RUNNING NodeList=n2",
        (
            ("RUNNING", "FAILED"),
            ("J2 JobState=RUNNING NodeList=n1", "J2 JobState=RUNNING NodeList=n3"),
            ("=n2", "=n[2-3]"),
        ),
    ),
    "order-to-booting-node": _Case(
        "job/J1 JobState=RUNNING",
        "root: boot n1",
        "job/J1 NodeList=n1 JobState=COMPLETING",
        "job/J1 NodeList=n1 JobState=TIMEOUT",
        (("boot n1", "boot n2"), ("COMPLETING", "FAILED"), ("TIMEOUT", "RUNNING")),
    ),
    "launch-to-booting-node": _Case(
        "job/J1 JobState=PENDING",
        "root: boot n1",
        "sacct/J1#2 State=NODE_FAIL FailedNode=",
        "sacct/J1#2 State=NODE_FAIL FailedNode=n1",
        (("boot n1", "boot n2"), ("PENDING", "RUNNING")),
    ),
    "status-of-hung-up-salloc": _Case(
        "",
        "bob: kill J1 HUP",
        "job/J1 JobState=COMPLETED ExitCode=0:0",
        "job/J1 JobState=FAILED ExitCode=0:1",
        (("HUP", "TERM"), ("salloc", "srun"), ("0:1", "0:9")),
        "salloc",
    ),
    "reboot-of-cloud-node": _Case(
        "",
        "root: wait 1",
        "node/n1 State=IDLE+CLOUD; job/J1 NodeList=n1 JobState=RUNNING",
        "node/n1 State=IDLE+CLOUD; job/J1 NodeList=n1 JobState=CONFIGURING",
        ((" --reboot", ""), ("+CLOUD", ""), ("CONFIGURING", "PENDING")),
    ),
    "restart-without-backfill": _Case(
        "",
        "root: wait 1",
        "job/J1 HetJobId=J1 Restarts=1 JobState=PENDING Reason=Resources",
        "job/J1 HetJobId=J1 Restarts=1 JobState=RUNNING",
        (("HetJobId", "JobId"), ("Restarts=1", "Restarts=0"), ("Resources", "BeginTime")),
    ),
    "lost-script": _Case(
        "",
        "root: boot n1",
        "job/J1 JobState=NODE_FAIL BatchHost=n1 Reason=None",
        "job/J1 JobState=NODE_FAIL BatchHost=n1 Reason=NodeDown",
        (("boot n1", "boot n2"), ("NODE_FAIL", "FAILED")),
    ),
    "purged-component": _Case(
        "",
        "root: wait 1",
        "job/J1 JobState=RUNNING",
        "job/J1 JobState=RUNNING; job/id(J1+1) JobState=CANCELLED",
        (("RUNNING", "FAILED"), ("CANCELLED", "PENDING"), ("+1", "_1")),
    ),
    "component-without-leader": _Case(
        "",
        "root: wait 1",
        f"{_LEADERLESS}RUNNING",
        f"{_LEADERLESS}PENDING",
        (("ResumeFail", "Resume"), ("J1 JobState=PENDING", "J1 JobState=RUNNING"), ("+1", "_1")),
    ),
    "launch-while-suspended": _Case(
        "",
        "root: wait 1",
        "job/J1 JobState=SUSPENDED; process/task_J1.0 state=running",
        "job/J1 JobState=SUSPENDED; process/task_J1.0 state=stopped",
        (("SUSPENDED", "RUNNING"), ("stopped", "killed")),
    ),
    "suspended-after-shrinking": _Case(
        "",
        "root: scontrol suspend J1",
        "sacct/J1 State=RESIZING; sacct-step/J1.0 State=RUNNING",
        "sacct/J1 State=RESIZING; sacct-step/J1.0 State=SUSPENDED",
        (("RESIZING", "RUNNING"), ("SUSPENDED", "FAILED")),
    ),
    "requeued-after-end": _Case(
        "job/J1 JobState=COMPLETING Restarts=0",
        "root: wait 1",
        "hook/Prolog_J1 state=exit~1; job/J1 Restarts=1 Reason=launch_failed_requeued_held",
        "hook/Prolog_J1 state=exit~1; job/J1 Restarts=0",
        (("COMPLETING", "RUNNING"), ("exit~1", "exit~0"), ("launch_", "")),
    ),
    "reconfigured-busy-node": _Case(
        "job/J1 JobState=RUNNING NodeList=n1; node/n1 LastBusyTime=1",
        "root: reconfigure",
        "node/n1 LastBusyTime=3",
        "node/n1 LastBusyTime=1",
        (("RUNNING", "FAILED"), ("reconfigure", "wait 1"), ("=3", "=0")),
    ),
    "future-after-restart": _Case(
        "node/n1 State=FUTURE",
        "root: restart controller",
        "node/n1 State=IDLE",
        "node/n1 State=FUTURE",
        (("controller", "n1"), ("FUTURE", "DOWN")),
    ),
    "reason-after-power-down": _Case(
        "node/n1 State=IDLE+DRAIN+POWERED_DOWN Reason=a",
        "root: boot n1",
        "node/n1",
        "node/n1 Reason=a",
        (("+DRAIN", ""), ("+POWERED_DOWN", ""), ("boot n1", "boot n2")),
    ),
    "power-up-before-boot": _Case(
        "node/n1 State=IDLE+POWERING_DOWN",
        "root: boot n1",
        "node/n1",
        "node/n1; hook/ResumeProgram_n1_on_login",
        (("+POWERING_DOWN", ""), ("boot n1", "boot n2"), ("Resume", "Suspend")),
    ),
    "step-of-hung-up-salloc": _Case(
        "",
        "bob: kill J1 HUP",
        "srun/J1.0 status=137",
        "srun/J1.0 status=143",
        (("HUP", "INT"), ("salloc", "sbatch"), ("143", "1")),
        client="salloc",
    ),
    "revocation-notice": _Case(
        "job/J1 JobState=PENDING",
        "bob: kill J1 TERM",
        "salloc/J1 output=",
        "salloc/J1 output=salloc:~Job~allocation~J1~has~been~revoked.",
        (("PENDING", "RUNNING"), ("kill", "scancel"), ("revoked", "granted")),
    ),
    "step-killed-twice": _Case(
        "",
        "root: scancel J1.0",
        "sacct-step/J1.0 State=CANCELLED~by~7",
        "sacct-step/J1.0 State=CANCELLED~by~0",
        (("root", "bob"), ("scancel J1.0", "scancel J1"), ("~by~7", "")),
    ),
    "srun-terminated-late": _Case(
        "",
        "bob: scancel J1",
        "srun/J1.0 status=143",
        "srun/J1.0 status=-15",
        (("sbatch", "salloc"), ("-15", "-9")),
        client="sbatch",
    ),
    "report-from-down-node": _Case(
        "",
        "root: scontrol update NodeName=n1 State=DOWN",
        "sacct-step/J1.0 NodeList=n1 ExitCode=0:15",
        "sacct-step/J1.0 NodeList=n1 ExitCode=",
        (("DOWN", "DRAIN"), ("List=n1", "List=n2")),
    ),
    "queued-task-epilog": _Case(
        "",
        "bob: exit J1 0",
        "hook/TaskEpilog_J1.0:0_on_n1 state=running",
        "hook/TaskEpilog_J1.0:0_on_n1 state=running; hook/TaskEpilog_J1.0:1_on_n1",
        (("running", "exit~0"), ("1_on_n1", "1_on_n2"), ("J1.0:1", "J1.1:1")),
    ),
    "epilog-after-restart": _Case(
        "job/J1 JobState=COMPLETING",
        "root: restart controller",
        "hook/EpilogSlurmctld_J1_on_login; hook/EpilogSlurmctld_J1_on_login",
        "hook/EpilogSlurmctld_J1_on_login",
        (("COMPLETING", "RUNNING"), ("controller", "n1"), ("Epilog", "Prolog")),
    ),
    "prolog-of-requeued-job": _Case(
        "",
        "root: scontrol requeue J1",
        "hook/PrologSlurmctld_J1 state=running",
        "hook/PrologSlurmctld_J1 state=killed",
        (("requeue", "hold"), ("Slurmctld", ""), ("killed", "exit~0")),
    ),
    "missing-after-boot": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_J1",
        "hook/Prolog_J1 env.SLURM_JOB_QOS=a",
        (("SuspendTime", "KillWait"), ("QOS", "NODELIST")),
    ),
    "backfill-after-forced-power-down": _Case(
        "",
        "root: scontrol update NodeName=n1 State=POWER_DOWN_FORCE",
        "job/J1 JobState=PENDING Reason=Priority",
        "job/J1 JobState=CONFIGURING NodeList=n1",
        (("_FORCE", ""), ("Priority", "Resources"), ("List=n1", "List=n2")),
    ),
    "exit-after-suspension": _Case(
        "job/J1 JobState=SUSPENDED",
        "bob: exit J1 0",
        "job/J1 JobState=TIMEOUT",
        "job/J1 JobState=COMPLETED",
        (("SUSPENDED", "RUNNING"), ("COMPLETED", "FAILED")),
    ),
    "launch-after-end": _Case(
        "job/J1 JobState=COMPLETING",
        "root: wait 1",
        "hook/Prolog_J1 state=exit~0; srun/J1 status=running",
        "hook/Prolog_J1 state=exit~0; srun/J1 status=168",
        (("COMPLETING", "RUNNING"), ("168", "1"), ("hook/Prolog", "hook/Epilog")),
    ),
    "limit-from-backfill": _Case(
        "",
        "root: wait 1",
        "job/J1 TimeLimit=365-00:00:00",
        "job/J1 TimeLimit=UNLIMITED",
        (("365", "1"), ("UNLIMITED", "1:00")),
    ),
    "requeued-and-completing": _Case(
        "",
        "root: scontrol requeue J1",
        "job/J1 JobState=COMPLETING Restarts=1 Reason=None",
        "job/J1 JobState=COMPLETING Restarts=1 Reason=Cleaning",
        (("COMPLETING", "PENDING"), ("Restarts=1", "Restarts=0"), ("Cleaning", "TimeLimit")),
    ),
    "start-of-withdrawn-job": _Case(
        "job/J1 JobState=PENDING",
        "bob: kill J1 INT",
        "job/J1 StartTime=1",
        "job/J1 StartTime=Unknown",
        (("PENDING", "RUNNING"), ("kill", "scancel"), ("Unknown", "2")),
    ),
    "restored-without-run": _Case(
        "job/J1 NumTasks=N/A NodeList=",
        "root: reconfigure",
        "job/J1 NumTasks=0 NodeList=",
        "job/J1 NumTasks=N/A NodeList=",
        (("reconfigure", "wait 1"), ("NodeList=", "NodeList=n1")),
    ),
    "user-of-power-down": _Case(
        "",
        "root: wait 1",
        "node/n1 Reason=a~[4294967294@1]",
        "node/n1 Reason=a~[root@1]",
        (("root@1", "root@2"), ("4294967294", "bob")),
    ),
    "notice-of-failure": _Case(
        "",
        "root: scontrol update NodeName=n1 State=DOWN",
        "srun/J1 output=srun:~error:~Node~failure~on~n1",
        "srun/J1 output=",
        (("DOWN", "DRAIN"), ("Node~failure", "Task~failure")),
    ),
    "termination-message": _Case(
        "",
        "bob: scancel J1",
        "srun/J1 output=srun:~got~SIGCONT",
        "srun/J1 output=",
        (("SIGCONT", "SIGTERM"),),
    ),
    "start-without-prolog": _Case(
        "",
        "root: restart controller",
        "hook/PrologSlurmctld_J1_on_login state=killed; job/J1 JobState=RUNNING",
        "hook/PrologSlurmctld_J1_on_login state=killed; job/J1 JobState=CONFIGURING",
        (("killed", "exit~0"), ("restart controller", "wait 1"), ("CONFIGURING", "PENDING")),
    ),
    "epilog-after-boot": _Case(
        "",
        "root: boot n1",
        f"{_HOOK}running; node/n1 State=DOWN; job/J1 JobState=PENDING",
        f"{_HOOK}running; node/n1 State=DOWN; job/J1 JobState=COMPLETING",
        (("running", "exit~0"), ("DOWN", "IDLE"), ("boot n1", "boot n2"), ("COMPLETING", "FAILED")),
    ),
    "shrunk-while-suspended": _Case(
        "job/J1 JobState=SUSPENDED NodeList=n[1-2]",
        "root: wait 1",
        "job/J1 JobState=SUSPENDED NodeList=n1; sacct-step/J1.0 State=CANCELLED",
        "job/J1 JobState=SUSPENDED NodeList=n1; sacct-step/J1.0 State=RUNNING",
        (("n[1-2]", "n1"), ("JobState=SUSPENDED", "JobState=RUNNING"), ("CANCELLED", "FAILED")),
    ),
    "job-without-script": _Case(
        "job/J1 JobState=RUNNING NodeList=n[1-2] BatchHost=n1 BatchFlag=1",
        "root: wait 1",
        "job/J1 JobState=RUNNING NodeList=n2",
        "job/J1 JobState=NODE_FAIL NodeList=n[1-2]",
        (
            ("--no-kill", "-c1"),
            ("BatchHost=n1", "BatchHost=n2"),
            ("Flag=1", "Flag=0"),
            ("NODE_FAIL", "FAILED"),
        ),
    ),
    "left-signaling": _Case(
        "job/J1 JobState=SIGNALING Reason=Prolog",
        "root: wait 1",
        "job/J1 JobState=SIGNALING",
        "job/J1 JobState=RUNNING",
        (("Reason=Prolog", "Reason=None"), ("RUNNING", "FAILED")),
    ),
    "step-at-resumption": _Case(
        "",
        "root: scontrol resume J1",
        "process/task_J1.0 signals=TSTP~CONT",
        "process/task_J1.0 signals=",
        (("resume", "suspend"), ("TSTP~CONT", "CONT"), ("task", "script")),
    ),
    "limit-before-poll": _Case(
        "job/J1 JobState=RUNNING Reason=Prolog",
        "root: wait 1",
        "job/J1 JobState=TIMEOUT ExitCode=0:1",
        "job/J1 JobState=TIMEOUT ExitCode=0:15; sacct-step/J1.0 a=b",
        (
            ("Reason=Prolog", "Reason=None"),
            ("TIMEOUT", "FAILED"),
            ("srun", "salloc"),
            ("J1.0", "J1.1"),
        ),
    ),
    "missed-hangup": _Case(
        "",
        "bob: kill J1 HUP",
        f"{_HUNG_UP}COMPLETED; salloc/J1 status=1 output=Relinquishing",
        f"{_HUNG_UP}RUNNING; salloc/J1 status=running output=Granted",
        (("J1 HUP", "J1 INT"), ("state=running", "state=killed"), ("Granted", "Relinquishing")),
    ),
    "death-by-early-warning": _Case(
        "",
        "root: wait 3",
        "sacct/J1 State=FAILED Start=08:00:00 End=08:01:31",
        "sacct/J1 State=FAILED Start=08:00:00 End=08:02:32",
        (("01:31", "01:29"), ("02:32", "01:59"), ("FAILED", "RUNNING"), ("--signal", "--time")),
        "sbatch -t3 --signal=B:USR1@60",
    ),
    "cancelled-after-node-failure": _Case(
        "job/J1 JobState=COMPLETING Restarts=1",
        "bob: scancel J1",
        "sacct/J1 State=NODE_FAIL",
        "sacct/J1 State=NODE_FAIL; sacct/J1#2 State=CANCELLED",
        (("NODE_FAIL", "REQUEUED"), ("Restarts=1", "Restarts=0"), ("scancel", "wait")),
    ),
    "epilog-lost-in-restart": _Case(
        "hook/EpilogSlurmctld_J1_on_login state=running",
        "root: restart controller",
        "hook/EpilogSlurmctld_J1_on_login state=killed",
        "hook/EpilogSlurmctld_J1_on_login state=killed; hook/EpilogSlurmctld_J1_on_login a=b",
        (("restart controller", "wait 1"), ("running", "exit~0")),
    ),
    "step-after-forgotten-prolog": _Case(
        "",
        "root: restart n2",
        "",
        "process/task_J1.0:1_on_n2 state=running",
        (("restart n2", "restart n1"), ("=Alloc", "=Serial"), ("task", "script")),
    ),
    "missing-during-prolog": _Case(
        "job/J1 JobState=RUNNING BatchHost=n1; hook/Prolog_J1_on_n1 state=running",
        "root: scontrol update NodeName=n1 State=UNDRAIN",
        "job/J1 JobState=COMPLETING FailedNode=n1",
        "job/J1 JobState=RUNNING",
        (("state=running", "state=exit~0"), ("UNDRAIN", "DOWN"), ("Node=n1", "Node=n2")),
    ),
    "deferred-launch-after-failure": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_J1 state=exit~1; job/J1 JobState=FAILED ExitCode=0:54 NodeList=n[1-2]",
        "hook/Prolog_J1 state=exit~1; job/J1 JobState=CANCELLED ExitCode=0:54 NodeList=n[1-2]",
        (("n[1-2]", "n1"), ("DeferBatch", "NoHold"), ("exit~1", "exit~0"), ("0:54", "0:0")),
        "sbatch",
    ),
    "start-behind-infeasible-hetjob": _Case(
        "",
        "root: wait 1",
        f"{_INFEASIBLE}; job/J2 JobState=PENDING Reason=Priority",
        f"{_INFEASIBLE}; job/J2 JobState=RUNNING NodeList=n1",
        (("DOWN", "IDLE"), ("HetJobId", "Nice"), ("Priority", "Dependency")),
    ),
    "end-behind-serial-prolog": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_J2_on_n1 state=running; job/J1 NodeList=n1 JobState=COMPLETING",
        "hook/Prolog_J2_on_n1 state=running; job/J1 NodeList=n1 JobState=TIMEOUT",
        (("Serial", "NoHold"), ("on_n1", "on_n2"), ("running", "exit~0"), ("Prolog=", "Epilog=")),
    ),
    "start-without-client": _Case(
        "job/J1 JobState=PENDING",
        "bob: kill J1 KILL",
        "job/J1 JobState=FAILED EndTime=08:02",
        "job/J1 JobState=FAILED EndTime=08:01",
        (("KILL", "TERM"), ("PENDING", "RUNNING"), ("FAILED", "TIMEOUT"), ("08:01", "08:03")),
    ),
    "warning-before-end": _Case(
        "",
        "bob: exit J1:0 3",
        f"{_ENDED} signals=",
        f"{_ENDED} signals=TERM",
        (("02:16", "01:50"), ("02:16", "02:40"), ("signals=TERM", "signals=INT")),
        "srun -t4 --signal=TERM@120",
    ),
    "killed-as-incomplete": _Case(
        "",
        "root: reconfigure",
        "job/J1 JobState=FAILED Reason=incomplete_hetjob",
        "job/J1 JobState=RUNNING Reason=None",
        (("reconfigure", "wait 1"), ("incomplete_hetjob", "None"), ("RUNNING", "CANCELLED")),
    ),
    "status-of-lost-step": _Case(
        "",
        "root: boot n1",
        "sacct/J1 End=08:01; sacct-step/J1.0 NodeList=n1 End=08:02 ExitCode=",
        "sacct/J1 End=08:01; sacct-step/J1.0 NodeList=n1 End=08:02 ExitCode=0:9",
        (("boot n1", "boot n2"), ("08:01", "08:02"), ("0:9", "0:15")),
    ),
    "allocated-during-boot": _Case(
        "node/n1 State=MIXED+POWERING_UP+NOT_RESPONDING",
        "root: reconfigure",
        "job/J1 JobState=PENDING",
        "job/J1 JobState=CONFIGURING NodeList=n1",
        (("reconfigure", "wait 1"), ("+POWERING_UP", ""), ("NodeList=n1", "NodeList=n2")),
    ),
    "signal-beside-pending-tasks": _Case(
        "",
        "bob: scancel -s USR1 J1",
        "job/J1^1 JobState=PENDING; process/task_J1.0 state=running signals=USR1~USR1~USR1",
        "job/J1^1 JobState=PENDING; process/task_J1.0 state=running signals=USR1",
        (("PENDING", "RUNNING"), ("-s USR1", "-s HUP"), ("~USR1~USR1", "~TERM")),
    ),
    "script-after-deferred-failure": _Case(
        "",
        "root: wait 1",
        "hook/Prolog_J1 state=exit~1; job/J1 JobState=CANCELLED; process/script_J1 state=killed",
        "hook/Prolog_J1 state=exit~1; job/J1 JobState=CANCELLED",
        (
            ("DeferBatch", "NoHold"),
            ("exit~1", "exit~0"),
            ("CANCELLED", "FAILED"),
            ("script", "shell"),
        ),
        "sbatch",
    ),
    "drained-again": _Case(
        "",
        "root: scontrol update NodeName=n1 State=RESUME",
        "node/n1 State=IDLE+DRAIN Reason=Prolog~error",
        "node/n1 State=IDLE",
        (("RESUME", "FAIL"), ("Prolog~", "Epilog~"), ("NodeName=n1", "NodeName=n2")),
    ),
    "reason-lost-to-refusal": _Case(
        "node/n1 Reason=repair",
        "root: scontrol update NodeName=n1 State=IDLE",
        "node/n1; scontrol/1 output=Invalid~node~state~transition",
        "node/n1 Reason=repair; scontrol/1 output=Invalid~node~state~transition",
        (("Invalid", "Valid"), ("node/n1;", "node/n1 Reason=other;")),
    ),
    "description-of-last-try": _Case(
        "job/J1 Reason=ReqNodeNotAvail,n1",
        "root: wait 1",
        "job/J1 Reason=ReqNodeNotAvail,n1",
        "job/J1 Reason=ReqNodeNotAvail,n2",
        (("ReqNodeNotAvail,n2", "Resources"), ("ReqNodeNotAvail", "Licenses")),
    ),
    "hangup-after-revocation": _Case(
        "job/J1 JobState=TIMEOUT",
        "bob: kill J1 HUP",
        "salloc/J1 status=1",
        "salloc/J1 status=0",
        (("HUP", "TERM"), ("TIMEOUT", "RUNNING"), ("=1", "=2")),
        "salloc",
    ),
    "other-batch-of-reboots": _Case(
        "",
        "root: wait 1",
        "hook/RebootProgram_n[1-2] a=b",
        "hook/RebootProgram_n1 a=b; hook/RebootProgram_n2 a=b",
        (("_n2", "_n3"), ("Reboot", "Suspend")),
    ),
    "waiting-step-repeated": _Case(
        "srun/J1.0 status=running",
        "root: wait 1",
        "srun/J1.0 status=running; step/J1.TBD State=PENDING; step/J1.TBD#2 State=PENDING",
        "srun/J1.0 status=running; step/J1.TBD State=PENDING",
        (("TBD", "0"), ("srun/J1.0 status=running", "srun/J1.0 a=b; srun/J1.1 a=b")),
    ),
    "new-job-on-booted-node": _Case(
        "job/J1 JobState=PENDING; node/n1 State=IDLE",
        "root: boot n1",
        "job/J1 JobState=RUNNING NodeList=n1 Restarts=0",
        "job/J1 JobState=PENDING NodeList= Restarts=1",
        (("boot n1", "boot n2"), ("IDLE", "POWERED_DOWN"), ("Restarts=1", "Restarts=2")),
    ),
}


class Rules(unittest.TestCase):
    def test_each_has_a_documented_row(self) -> None:
        page = Path(__file__).parents[3] / "docs/reference/slurm-differences.md"
        for rule in RULES:
            self.assertEqual(page.read_text().count(f"\n| {rule.row} |"), 1, rule.name)

    def test_each_is_what_accepts_its_case(self) -> None:
        for rule in RULES:
            self.assertEqual(_fields(_CASES[rule.name]), [], rule.name)
            with patch.object(deliberate, "RULES", [one for one in RULES if one != rule]):
                self.assertNotEqual(_fields(_CASES[rule.name]), [], rule.name)

    def test_a_near_miss_still_differs(self) -> None:
        for name, case in _CASES.items():
            for change in case.near_misses:
                self.assertNotEqual(_fields(case, change), [], (name, change))

    def test_an_explained_value_counts_again_when_it_changes(self) -> None:
        found = _fields(_CASES["restarted-controller"], later="node/n1 LastBusyTime=2")
        self.assertEqual(found, ["node.LastBusyTime"])
