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

    `_` in a name and `~` in a value stand for a space.
    """

    before: str
    command: str
    slurm: str
    flurm: str
    # Replacements, each of which takes the case out of its rule.
    near_misses: tuple[tuple[str, str], ...]


def _step(command: str, text: str) -> Step:
    events = []
    for record in filter(None, text.split(";")):
        label, *fields = record.split()
        kind, name = label.split("/")
        values = dict(one.replace("~", " ").split("=") for one in fields)
        events.append((kind, name.replace("_", " "), values))
    return Step(command=command, views={"events": json.dumps(events)})


def _fields(case: _Case, change: tuple[str, str] = ("", ""), later: str = "") -> list[str]:
    """`later` is what FLURM shows after one more command, which changes nothing on Slurm."""
    first, before, command, slurm, flurm, conf = (
        text.replace(*change) for text in ("bob: srun -N1", *case[:4], "Prolog=hook")
    )

    def transcript(after: str, last: str) -> Transcript:
        steps = [_step(first, before), _step("setup: hook Prolog * 0", ""), _step(command, after)]
        return [*steps, _step("root: wait 1", last)]

    found = compare(transcript(slurm, slurm), transcript(flurm, later or flurm), (conf,))
    return [one.field for one in found]


_EPILOG = "hook/Epilog_J1_on_n1 env.SLURM_JOB_EXIT_CODE=768 env.SLURM_JOB_DERIVED_EC="
_CLOUD = "node/n1 State=IDLE+CLOUD+POWERED_DOWN NodeAddr="
_BOOTING = "node/n2 State=MIXED+POWERING_UP; job/J1 NodeList=n[1-2] BatchFlag=1 BatchHost=n1"
_CANCELLED = "job/J1 ExitCode=0:15; sacct/J1#2 State=CANCELLED"
_HOOK = "hook/Epilog_J1_on_n1 state="
_FAILED = "hook/PrologSlurmctld_J2 state=exit~1 env.SLURM_JOB_NODELIST=n[1-2]; node/n2 State="
_CASES = {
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
