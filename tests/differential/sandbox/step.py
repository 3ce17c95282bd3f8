"""Observes one srun."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ..answer import Outcome, StepAnswer
from ..model import Step
from .clients import Client, poll, query
from .probes import Probes, probe_command

# The errors after which srun without --immediate would wait and try again.
_BUSY = re.compile(r"Unable to create step.*(are busy|presently disabled|temporarily unavailable)")


def step_arguments(step: Step, label: str) -> list[str]:
    arguments = []
    for index, options in enumerate(step.components):
        start = ":" if index else "srun"
        arguments += [start, "--immediate=1", *options, *probe_command(label, index)]
    return arguments


@contextmanager
def threads_in_order() -> Iterator[None]:
    """Makes the threads of clients started meanwhile run in the order of their creation.

    srun launches each component of a heterogeneous step from its own thread, and the thread that
    runs first also gets the last component's variables. Where real-time scheduling is not
    permitted, that race remains.
    """
    cpus = os.sched_getaffinity(0)
    policy, parameters = os.sched_getscheduler(0), os.sched_getparam(0)
    os.sched_setaffinity(0, {max(cpus)})
    with suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    try:
        yield
    finally:
        os.sched_setscheduler(0, policy, parameters)
        os.sched_setaffinity(0, cpus)


class RunningStep:
    """An srun whose first task has reported, or which has ended without one."""

    def __init__(self, probes: Probes, client: Client, label: str) -> None:
        self._probes, self._client, self._label = probes, client, label
        self._tasks = probes.reports[label]
        if not probes.wait(client, lambda: self._tasks or client.ended()):
            raise TimeoutError(f"{label} did not start: {client.output()}")
        self.id = ""
        view = ""
        if self._tasks:
            variables = self._tasks[0]["environment"]
            job_id = variables.get("SLURM_JOB_ID", "")
            self.id = f"{job_id}.{variables.get('SLURM_STEP_ID')}"
            view = "\n".join(line for step_id, line in running_steps(job_id) if step_id == self.id)
        self.answer = StepAnswer(outcome="timeout", output="", view=view, tasks=self._tasks)

    def finish(self) -> None:
        """Lets the tasks exit and completes the answer."""
        self._probes.release(self._label)
        if not self._probes.wait(self._client, self._client.ended):
            raise TimeoutError(f"{self._label} did not end: {self._client.output()}")
        self.answer["output"] = self._client.output()
        self.answer["outcome"] = self._outcome(self.answer["output"])

    def _outcome(self, output: str) -> Outcome:
        if self._client.process.returncode == 0:
            return "ran"
        if _BUSY.search(output):
            return "waiting"
        launched = self._tasks or re.search(r"launch.* failed|: tasks? [\d,-]+: ", output)
        return "failed" if launched else "refused"


def wait_for_steps(job_id: str, held: list[RunningStep]) -> None:
    """Waits until only `held` run: srun may exit before the controller frees its resources."""
    expected = {step.id for step in held}
    poll("the step is gone", lambda: {step_id for step_id, _ in running_steps(job_id)} <= expected)


def running_steps(job_id: str) -> list[tuple[str, str]]:
    """Returns the ID and line of each numbered step or component that holds resources."""
    view = query("scontrol", "--oneliner", "show", "step", job_id)
    lines = re.finditer(r"^StepId=(\d+\.\d+).*", view, re.MULTILINE)
    return [(line[1], line[0]) for line in lines if "State=PENDING" not in line[0]]
