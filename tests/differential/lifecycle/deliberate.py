"""The rows of docs/reference/slurm-differences.md that count as agreement."""

from ..sequences.compare import ABSENT


def is_deliberate(kind: str, field: str, expected: str, actual: str) -> bool:
    """`kind` is that of a process or hook, and `expected` is Slurm's value."""
    return kind == "TaskEpilog" and _is_task_environment(field, expected, actual)


def _is_task_environment(field: str, expected: str, actual: str) -> bool:
    """The row "Environment of task epilogs": Slurm's lacks variables, and its group is 0."""
    if field == "env.SLURM_JOB_GID":
        return expected == "0" and actual != ABSENT
    return field.startswith("env.") and expected == ABSENT
