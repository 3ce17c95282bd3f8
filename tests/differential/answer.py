"""What a cluster did with a job, before any normalization. Stored as JSON."""

from typing import Literal, TypedDict

Outcome = Literal["ran", "refused", "waiting", "failed", "timeout", "crashed"]
# After these outcomes, the state of the cluster is unknown.
FAULTS = ("timeout", "crashed")


class Connection(TypedDict):
    """A TCP connection to a daemon, with both streams in Base64."""

    port: int
    sent: str
    received: str


class Process(TypedDict):
    """The report of a task, a batch script or salloc's command."""

    component: int
    mask: int
    """The CPUs it is bound to; 0 if nothing bound it."""
    environment: dict[str, str]


class StepAnswer(TypedDict):
    """The result of one srun."""

    outcome: Outcome
    output: str
    view: str
    """The step's lines of `scontrol --oneliner show step`."""
    tasks: list[Process]


class Answer(TypedDict):
    """The result of one job. A standalone srun has one step and no script."""

    outcome: Outcome
    output: str
    view: str
    """The output of `scontrol --details show job`."""
    blockers: list[str]
    """The resources that other jobs held."""
    script: Process | None
    steps: list[StepAnswer]
    traffic: list[Connection]


class Startup(TypedDict):
    """A started cluster: its files, and the traffic of node registration and blockers."""

    files: dict[str, str]
    traffic: list[Connection]
