"""Turns an answer into named values, without what differs between any two runs."""

import re
from collections import Counter
from enum import IntEnum
from typing import NamedTuple

from .answer import Answer, Process, StepAnswer
from .model import Cluster

UNSET = "<unset>"

_COMPARED_VARIABLES = re.compile(r"SLURMD?_|CUDA_|ROCR_|GPU_|ZE_")
# Of these, only the presence is compared.
_VARYING = frozenset(
    (
        *("SLURM_JOB_SLUID", "SLURM_JOB_START_TIME", "SLURM_JOB_END_TIME", "SLURM_TASK_PID"),
        *("SLURM_SRUN_COMM_PORT", "SLURM_STEP_LAUNCHER_PORT", "SLUID", "RunTime", "SubmitTime"),
        *("EligibleTime", "AccrueTime", "StartTime", "EndTime", "LastSchedEval"),
    )
)
_WITH_JOB_ID = ("JobId", "StepId", "SLURM_JOB_ID", "SLURM_JOBID")
_WITH_PROCESS_ID = ("AllocNode:Sid", "SrunHost:Pid")
_ALLOCATION = ("NodeList", "NumNodes", "NumCPUs", "JOB_GRES")
_NODE_DETAILS = re.compile(r"^ +Nodes=(\S+) CPU_IDs=(\S*) Mem=(\S*) GRES=(.*)$", re.MULTILINE)
_KEY = re.compile(r"(?:^|\s)([A-Z][\w:/]*)=")


class Stage(IntEnum):
    """A difference in one stage usually causes differences in the later ones."""

    ADMISSION = 1
    ALLOCATION = 2
    JOB_VIEW = 3
    STEP = 4
    TASK = 5

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


class Field(NamedTuple):
    """A compared item."""

    stage: Stage
    step: int
    """Counted from 1; 0 for the job and its script."""
    name: str

    @property
    def kind(self) -> str:
        """The same for the same field of any step."""
        script = self.stage == Stage.TASK and not self.step
        return f"{'script' if script else self.stage!s}.{self.name}"


def fields(answer: Answer, cluster: Cluster) -> dict[Field, str]:
    outcome = answer["outcome"]
    admission = f"refused: {_error(answer['output'])}" if outcome == "refused" else "accepted"
    found = {
        Field(Stage.ADMISSION, 0, "outcome"): admission,
        Field(Stage.ALLOCATION, 0, "outcome"): outcome,
        Field(Stage.ALLOCATION, 0, "blockers"): " | ".join(answer["blockers"]),
    }
    # When a standalone srun fails, its job may end before or after scontrol sees it.
    if answer["script"] or all(step["outcome"] == "ran" for step in answer["steps"]):
        found |= _job_view(answer["view"], running=outcome == "ran")
    if answer["script"]:
        found |= _processes([answer["script"]], 0, cluster)
    for number, step in enumerate(answer["steps"], 1):
        found |= _step(step, number, cluster)
    return found


def _error(output: str) -> str:
    """Returns the text of the error code, which ends a client's last message."""
    lines = [line for line in output.strip().splitlines() if "has been revoked" not in line]
    return lines[-1].rpartition(": ")[2] if lines else ""


def _normalized(name: str, value: str) -> str:
    if name in _VARYING:
        return "<set>"
    if name in _WITH_JOB_ID:
        return re.sub(r"^\d+", "<job>", value)
    if name in _WITH_PROCESS_ID:
        return re.sub(r"\d+$", "<pid>", value)
    return value


def _pairs(view: str) -> dict[str, str]:
    parts = _KEY.split(view)
    pairs = zip(parts[1::2], parts[2::2], strict=True)
    return {name: _normalized(name, value.strip()) for name, value in pairs}


def _hosts(hostlist: str) -> list[str]:
    ranges = re.findall(r"(\d+)(?:-(\d+))?", hostlist)
    return [f"n{n}" for low, high in ranges for n in range(int(low), int(high or low) + 1)]


def _job_view(view: str, running: bool) -> dict[Field, str]:
    found = {}
    for name, value in _pairs(_NODE_DETAILS.sub("", view)).items():
        stage = Stage.ALLOCATION if running and name in _ALLOCATION else Stage.JOB_VIEW
        if name != "SchedNodeList":  # Appears whenever backfill happens to run.
            found[Field(stage, 0, name)] = value
    if lines := _NODE_DETAILS.findall(view):
        for column, name in enumerate(("CPU_IDs", "Mem", "GRES"), 1):
            values = (f"{host}={line[column]}" for line in lines for host in _hosts(line[0]))
            found[Field(Stage.ALLOCATION, 0, name)] = " ".join(values)
    return found


def _columns(rows: list[dict[str, str]]) -> dict[str, str]:
    """Joins the values that each name has in the rows; one stands for all if they are equal."""
    names = {name for row in rows for name in row}
    columns = {name: [row.get(name, UNSET) for row in rows] for name in names}
    return {
        name: values[0] if len(set(values)) == 1 else " | ".join(values)
        for name, values in columns.items()
    }


def _step(step: StepAnswer, number: int, cluster: Cluster) -> dict[Field, str]:
    outcome = step["outcome"]
    text = f"refused: {_error(step['output'])}" if outcome == "refused" else outcome
    found = {Field(Stage.STEP, number, "outcome"): text}
    if outcome != "ran":
        return found
    tasks = sorted(step["tasks"], key=lambda task: (task["component"], _rank(task), _host(task)))
    counts = sorted(Counter(map(_host, tasks)).items())
    values = _columns([_pairs(line) for line in step["view"].splitlines()])
    values["tasks_per_node"] = " ".join(f"{host}={count}" for host, count in counts)
    values["node_of_rank"] = " ".join(map(_host, tasks))
    found |= {Field(Stage.STEP, number, name): value for name, value in values.items()}
    return found | _processes(tasks, number, cluster)


def _rank(task: Process) -> int:
    return int(task["environment"].get("SLURM_PROCID", -1))


def _host(process: Process) -> str:
    return process["environment"].get("SLURMD_NODENAME", UNSET)


def _processes(processes: list[Process], step: int, cluster: Cluster) -> dict[Field, str]:
    rows = []
    for process in processes:
        row = {
            name: _normalized(name, value)
            for name, value in process["environment"].items()
            if _COMPARED_VARIABLES.match(name)
        }
        if node := cluster.named_nodes.get(_host(process)):
            row["mask"] = hex(process["mask"] or (1 << node.hardware_threads) - 1)
        rows.append(row)
    return {Field(Stage.TASK, step, name): value for name, value in _columns(rows).items()}
