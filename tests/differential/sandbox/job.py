"""Runs one job and leaves the cluster as it was."""

import re
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, nullcontext

from ..answer import Answer, Outcome, StepAnswer
from ..model import Job, Side
from .clients import DEADLINE_SECONDS, ENVIRONMENT, Client, poll, query
from .daemons import log_tails
from .probes import Probes, probe_command
from .root import JOB_USER
from .step import RunningStep, running_steps, step_arguments, threads_in_order, wait_for_steps

_LABEL = "job"
# A standalone srun waits silently for its step, and --immediate would change its job request.
_STEP_WAIT_SECONDS = 12
_QUEUE = ("squeue", "--noheader", f"--user={JOB_USER}", "--format=%i")
_QUEUED = re.compile(r"(?:Submitted batch job|Pending job allocation|job(?= \d+ queued)) (\d+)")
_ACTIVE = ("PENDING", "CONFIGURING", "RUNNING")
_ALLOCATED = re.compile(r"Unable to create step|launch.* failed|tasks? \d.*: Exited")


def run_job(job: Job, side: Side, blockers: list[str], check_alive: Callable[[], None]) -> Answer:
    answer = Answer(
        outcome="timeout", output="", view="", blockers=blockers, script=None, steps=[], traffic=[]
    )
    try:
        with ExitStack() as resources:
            _Run(job, side, answer, resources).run()
        poll("the job is gone", lambda: not query(*_QUEUE), pause=0.1)
    except TimeoutError as error:
        answer["outcome"] = "timeout"
        answer["output"] += f"{error}\n{log_tails()}"
    try:
        check_alive()
    except ChildProcessError as error:
        answer["outcome"] = "crashed"
        answer["output"] += f"{error}\n{log_tails()}"
    return answer


class _Run:
    """The job's script is a probe. Its steps start from here, with the script's environment."""

    def __init__(self, job: Job, side: Side, answer: Answer, resources: ExitStack) -> None:
        self._job, self._answer, self._resources = job, answer, resources
        # slurmctld schedules once a second, flurmctld on every change.
        self._pass_seconds = 0.6 if side.flurm else 1.5
        self._probes = resources.enter_context(closing(Probes()))
        program = probe_command(_LABEL)
        if job.command == "sbatch":
            program = ["--output=/dev/null", "--wrap=exec " + " ".join(program)]
        self._client = self._start([job.command, *job.options, *program], ENVIRONMENT)

    def run(self) -> None:
        answer, client, reports = self._answer, self._client, self._probes.reports[_LABEL]
        answer["outcome"] = self._wait_for_start()
        answer["output"] = client.output()
        if reports:
            answer["view"] = _view(reports[0]["environment"].get("SLURM_JOB_ID", ""))
        if answer["outcome"] == "ran" and not reports and not client.ended():
            answer["steps"].append(StepAnswer(outcome="waiting", output="", view="", tasks=[]))
        elif answer["outcome"] == "ran" and self._job.command == "srun":
            step = RunningStep(self._probes, client, _LABEL)
            answer["steps"].append(step.answer)
            step.finish()
        elif answer["outcome"] == "ran":
            answer["script"] = reports[0]
            self._run_steps(reports[0]["environment"])
            self._probes.release(_LABEL)
            if not self._probes.wait(client, client.ended):
                raise TimeoutError(f"{self._job.command} did not end")
        if not reports or client.process.returncode:
            query("scancel", f"--user={JOB_USER}")

    def _start(self, arguments: list[str], environment: Mapping[str, str]) -> Client:
        return self._resources.enter_context(closing(Client(arguments, environment)))

    def _wait_for_start(self) -> Outcome:
        """A job waits if it is pending for the same reason before and after a scheduling pass."""
        client, reports = self._client, self._probes.reports[_LABEL]
        deadline, previous = time.monotonic() + DEADLINE_SECONDS, ""
        while not self._probes.wait(
            client, lambda: reports or client.process.poll(), self._pass_seconds
        ):
            if time.monotonic() > deadline:
                raise TimeoutError(f"the job neither ran nor waited: {client.output()}")
            if self._job.command == "srun" and self._step_waits():
                return "ran"
            if not (queued := _QUEUED.search(client.output())):
                continue
            view = _view(queued[1])
            if not (state := re.search(r"JobState=(\S+) Reason=(\S+)", view)):
                continue
            if self._job.command == "sbatch" and state[1] not in _ACTIVE:
                return "failed"
            if state[1] == "PENDING" and state[2] == previous != "None":
                self._answer["view"] = view
                return "waiting"
            previous = state[2]
        if reports or (self._job.command == "srun" and _ALLOCATED.search(client.output())):
            return "ran"
        return "failed" if _QUEUED.search(client.output()) else "refused"

    def _step_waits(self) -> bool:
        """Returns whether a standalone srun has its allocation, but gets no step in it."""
        client, reports = self._client, self._probes.reports[_LABEL]
        job_id = query(*_QUEUE, "--states=RUNNING").strip()
        return (
            bool(job_id)
            and not self._probes.wait(client, lambda: reports or client.ended(), _STEP_WAIT_SECONDS)
            and not running_steps(job_id)
        )

    def _run_steps(self, environment: Mapping[str, str]) -> None:
        held = []
        for number, step in enumerate(self._job.steps, 1):
            label = f"step{number}"
            with threads_in_order() if len(step.components) > 1 else nullcontext():
                client = self._start(step_arguments(step, label), environment)
            running = RunningStep(self._probes, client, label)
            self._answer["steps"].append(running.answer)
            if step.hold and running.id:
                held.append(running)
                continue
            running.finish()
            if number < len(self._job.steps):
                wait_for_steps(environment.get("SLURM_JOB_ID", ""), held)
        for running in held:
            running.finish()


def _view(job_id: str) -> str:
    return query("scontrol", "--details", "show", "job", job_id)
