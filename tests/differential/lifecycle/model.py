"""The words of a lifecycle sequence, which is otherwise one of `differential.sequences`."""

from ..sequences.parse import Record

# The value of a key of slurm.conf that makes the sandbox's program that hook.
HOOK = "hook"
# What a script or task does on a signal that would end it: it dies, goes on, or exits with 0.
WORK, STUBBORN, CHECKPOINT = PROGRAMS = ("work", "stubborn", "checkpoint")
SUBMITTERS = ("sbatch", "salloc", "srun")

# The view `events`: records by kind (`process`, `hook`, `client` or `file`) and name.
Events = list[tuple[str, str, Record]]
