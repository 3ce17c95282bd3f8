"""The accepted kinds of difference. Each rule is a row of docs/reference/slurm-differences.md."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .answer import FAULTS, Answer
from .compare import Difference
from .fields import Field, Stage, fields
from .model import Case, Options

Values = dict[Field, str]

_JOB_OUTCOME = Field(Stage.ALLOCATION, 0, "outcome")
_CPU_IDS = Field(Stage.ALLOCATION, 0, "CPU_IDs")
_CPU_KINDS = ("step.CPUs", "step.TRES", "task.SLURM_CPUS_ON_NODE", "task.mask")
_TOO_MANY_CPUS = "refused: More processors requested than permitted"
_NO_BLOCK = (
    "No_suitable_topology_unit_found",
    "No_suitable_topology_unit_found_for_segment",
    "Insufficient_resources_in_topology_unit",
)


@dataclass(frozen=True)
class Evidence:
    """One difference, and all that each side did with its job."""

    case: Case
    clients: str
    difference: Difference
    own: Values
    """Of the clients' release."""
    reference: Values
    flurm: Values

    @property
    def step(self) -> int:
        return self.difference.field.step

    @property
    def kind(self) -> str:
        return self.difference.field.kind

    @property
    def steps_in_effect(self) -> list[int]:
        """The differing step and the earlier ones that still run; none for a field of the job."""
        earlier = enumerate(self.case.job.steps[: self.step - 1], 1)
        return [*(number for number, step in earlier if step.hold), self.step] if self.step else []


def _of_step(values: Values, step: int, name: str) -> str | None:
    return values.get(Field(Stage.STEP, step, name))


def _ran(values: Values, step: int) -> bool:
    return _of_step(values, step, "outcome") == "ran"


def _has(options: Options, *names: str) -> bool:
    return any(option.partition("=")[0] in names for option in options)


def _step_that_26_05_does_not_run(seen: Evidence) -> bool:
    """FLURM runs it in 26.05's allocation, if any. There it takes resources from later steps."""
    refuses_job = seen.reference[_JOB_OUTCOME] == "refused"
    allocator = seen.own if refuses_job else seen.reference

    def is_not_run(step: int) -> bool:
        outcome = _of_step(seen.reference, step, "outcome") or ""
        return refuses_job or outcome.startswith(("refused", "waiting"))

    return (
        seen.clients == "22.05"
        and seen.flurm.get(_CPU_IDS) == allocator.get(_CPU_IDS)
        and any(_ran(seen.flurm, step) and is_not_run(step) for step in seen.steps_in_effect)
    )


def _overcommit_with_cpus_per_task(seen: Evidence) -> bool:
    return (
        seen.clients == "22.05"
        and _has(seen.case.job.options, "--overcommit")
        and _has(seen.case.job.options, "--cpus-per-task")
        and seen.reference[_JOB_OUTCOME] == "waiting"
        and seen.step > 0
    )


def _own_count_on_cores_of_26_05(seen: Evidence) -> bool:
    def keeps(step: int, name: str) -> bool:
        own, reference, flurm = (
            _of_step(side, step, name) for side in (seen.own, seen.reference, seen.flurm)
        )
        return flurm == own != reference

    return (
        seen.clients == "22.05"
        and seen.kind in _CPU_KINDS
        and seen.flurm.get(_CPU_IDS) == seen.reference.get(_CPU_IDS) != seen.own.get(_CPU_IDS)
        and any(keeps(step, name) for step in seen.steps_in_effect for name in ("CPUs", "Tasks"))
    )


def _other_thread_values(seen: Evidence) -> bool:
    return (
        seen.clients == "22.05"
        and _has(seen.case.job.options, "--hint", "--ntasks-per-core")
        and seen.step > 0
        and (seen.kind in _CPU_KINDS or seen.difference.actual == _TOO_MANY_CPUS)
    )


def _srun_rejects_tasks_per_gpu(seen: Evidence) -> bool:
    return (
        seen.clients == "24.11"
        and seen.own[_JOB_OUTCOME] != "ran"
        and seen.kind == "step.outcome"
        and "is mutually exclusive with --ntasks-per-gpu" in seen.difference.actual
    )


def _reason_of_job_that_fits_no_block(seen: Evidence) -> bool:
    actual, expected = seen.difference.actual, seen.difference.expected
    is_reworded = actual in _NO_BLOCK and all(it == _NO_BLOCK[-1] for it in expected)
    return (
        any(line.startswith("BlockName=") for line in seen.case.cluster.topology)
        and seen.kind == "job-view.Reason"
        and (actual == "Resources" or is_reworded)
        and all(it in _NO_BLOCK for it in expected)
    )


RULES: dict[str, Callable[[Evidence], bool]] = {
    "step-that-26.05-does-not-run": _step_that_26_05_does_not_run,
    "overcommit-with-cpus-per-task": _overcommit_with_cpus_per_task,
    "own-count-on-cores-of-26.05": _own_count_on_cores_of_26_05,
    "other-thread-values": _other_thread_values,
    "srun-rejects-tasks-per-gpu": _srun_rejects_tasks_per_gpu,
    "fits-no-block": _reason_of_job_that_fits_no_block,
}


def mark_accepted(
    case: Case,
    clients: str,
    references: Sequence[Answer],
    answer: Answer,
    differences: list[Difference],
) -> list[Difference]:
    """Names the first rule that recognizes each difference. `references` ends with 26.05's."""
    if not differences:
        return []
    own, reference, flurm = (
        fields(side, case.cluster) for side in (references[0], references[-1], answer)
    )

    def marked(difference: Difference) -> Difference:
        if difference.actual in (*FAULTS, "failed"):
            return difference
        seen = Evidence(case, clients, difference, own, reference, flurm)
        return difference._replace(rule=next((it for it in RULES if RULES[it](seen)), ""))

    return [marked(difference) for difference in differences]
