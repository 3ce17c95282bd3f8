"""Runs the commands of a sequence, one per turn of 76 simulated seconds."""

import json
import re
import shlex
from collections import Counter
from pathlib import Path

from ...conf import DIRECTORY
from ...sandbox.daemons import log_tails
from ...sequences import parse
from ...sequences.conf import FIRST_JOB_ID, JOB_ID, SCRIPT
from ...sequences.model import SETUP, Sequence, Step, Transcript
from ...sequences.sandbox.clients import run
from ...sequences.sandbox.clock import wait_until
from ..model import PROGRAMS, SUBMITTERS, WORK
from .actors import PROGRAM, Actors
from .clients import Client
from .clock import Clock
from .daemons import Daemons

# Longer than the pause before SIGSTOP, and than those of slurmd when a job has just ended.
_ROUND_MS = 2_500
# Longer than the default KillWait.
_MINUTE_MS = 40_000
# Longer than the default power_save_interval.
_FIRST_POWER_SCAN_SECONDS, _POWER_SCAN_SECONDS = 11, 15
_ROUNDS_MAX = 12
_UNKNOWN_ID = str(FIRST_JOB_ID + 998)
_KINDS = {"sbatch": "script", "salloc": "shell", "srun": "task"}
_SACCT = (
    *("sacct", "--allusers", "--duplicates", "--starttime=2026-01-01", "--endtime=2026-02-01"),
    "--parsable2",
    "--format=JobID,JobName,State,ExitCode,DerivedExitCode,NodeList,NTasks,AllocCPUS,Restarts,"
    "FailedNode,Reason,Start,End,Suspended",
)


class Runner:
    """A site whose daemons have not started yet."""

    def __init__(self, clock: Clock, daemons: Daemons, actors: Actors) -> None:
        self._clock, self._daemons, self._actors = clock, daemons, actors
        self._clients: dict[str, Client] = {}
        self._started: Counter[str] = Counter()
        self._ids: dict[str, str] = {}
        self._names: dict[str, str] = {}
        self._shown = ""
        self._has_power_work = False
        SCRIPT.write_text(f'#!/bin/sh\nexec {PROGRAM} "$@"\n')

    def run(self, sequence: Sequence) -> Transcript:
        """After a crash or a timeout, the transcript ends with the view `fault`."""
        transcript: Transcript = []
        command = sequence.commands[0]
        self._has_power_work = bool(re.search(r"SuspendTime=|[- ]reboot\b", str(sequence)))
        try:
            self._daemons.start(sequence.cluster)
            self._pass_turn()  # In slurmctld's first second, only backfill starts jobs.
            for command in sequence.commands:
                user, text = command.split(": ", 1)
                self._execute("root" if user == SETUP else user, shlex.split(text))
                views = {} if user == SETUP else self._observe()
                self._clock.wait_until_idle()
                transcript.append(Step(command=command, views=views))
        except OSError as error:
            transcript.append(Step(command=command, views={"fault": f"{error}\n{log_tails()}"}))
        for step in transcript:
            for view, text in step["views"].items():
                step["views"][view] = re.sub(JOB_ID, lambda id: self._names.get(id[0], "J0"), text)
        return transcript

    def _execute(self, user: str, words: list[str]) -> None:
        match words:
            case ["hook", kind, host, action]:
                self._actors.set_rule(kind, host, action)
            case ["exit" | "die" as order, target, value]:
                for actor in self._actors.find(target):
                    self._actors.end(actor, order, value)
            case ["kill", label, *signals]:
                for name in signals if label in self._clients else ():
                    self._clients[label].send(name)
                    self._clock.wait_until_idle()
            case ["in", job, *command]:
                self._start_step(job, command)
            case ["wait", turns]:
                for _ in range(int(turns) - 1):
                    self._pass_turn()
            case ["restart", "controller"]:
                self._daemons.restart_controller()
            case ["restart" | "start", node]:
                self._daemons.stop_node(node)
                self._daemons.start_node(node)
            case ["boot", node]:
                self._daemons.power_off(node)
                self._pass_turn()
                self._daemons.start_node(node, self._clock.now - 1)
            case ["reconfigure", *changes]:
                if changes:
                    self._daemons.edit(changes)
                self._reconfigure(user)
            case [program, *_] if program in SUBMITTERS:
                label = f"J{self._count('J') + 1}"
                self._client(label, program).start(self._with_program(words, label), user)
            case _:
                self._start_client(user, words)

    def _count(self, name: str) -> int:
        self._started[name] += 1
        return self._started[name] - 1

    def _client(self, label: str, program: str) -> Client:
        self._clients[label] = Client(len(self._clients), program)
        return self._clients[label]

    def _start_client(self, user: str, words: list[str]) -> Client:
        client = self._client(f"{words[0]} {self._count(words[0]) + 1}", words[0])
        client.start(self._with_ids(words), user)
        return client

    def _start_step(self, job: str, words: list[str]) -> None:
        """Makes the script of a job, or the command of salloc, start a client."""
        name = job.partition("_")[0]
        label = f"{name}.{self._count(name)}"
        for actor in [one for one in self._actors.find(job) if one.kind != "task"][:1]:
            client = self._client(label, words[0])
            actor.children.append(client)
            actor.order("start", str(client.output), *self._with_program(words, label))

    def _reconfigure(self, user: str) -> None:
        client = self._start_client(user, ["scontrol", "reconfigure"])

        def has_ended() -> bool:
            self._clock.wait_until_idle()
            if client.is_running() and not self._clock.has_flurmctld:
                self._clock.wake_threads()
            self._clock.unblock()
            return not client.is_running()

        wait_until("scontrol reconfigure has ended", has_ended)

    def _with_ids(self, words: list[str]) -> list[str]:
        def number(name: re.Match[str]) -> str:
            return self._ids.get(name[0], _UNKNOWN_ID)

        return [re.sub(r"(?<![\w-])J\d+", number, word) for word in words]

    def _with_program(self, words: list[str], label: str) -> list[str]:
        """Names each component after `label`, and appends the actor."""
        client, *options = self._with_ids(words)
        program = options.pop() if options and options[-1] in PROGRAMS else WORK
        arguments = [client, "-J", label]
        for option in options:
            arguments += [":", "-J", label] if option == ":" else [option]
        path = SCRIPT if client == "sbatch" else PROGRAM
        return [*arguments, str(path), _KINDS[client], label, program]

    def _observe(self) -> dict[str, str]:
        self._settle()
        self._pass_turn()
        views = self._views()
        if self._clock.has_flurmctld and self._has_power_work:
            # A ping can return a node to service between two of the views.
            before = self._summary()
            self._refresh()
            if self._summary() != before:
                self._settle()
                return self._views()
        return views

    def _views(self) -> dict[str, str]:
        events = self._actors.events()
        events += [(one.program, name, one.record()) for name, one in self._clients.items()]
        for path in sorted(Path(DIRECTORY, "work").iterdir()):
            events.append(("file", path.name, {"output": path.read_text(errors="replace")}))
        sacct = run(self._clock, _SACCT).stdout
        return {"scontrol": self._shown, "sacct": sacct, "events": json.dumps(events)}

    def _pass_turn(self) -> None:
        """slurmctld powers and reboots nodes only once the clock has moved since its last scan."""
        seconds = 60
        if self._has_power_work:
            self._clock.advance(_FIRST_POWER_SCAN_SECONDS)
            self._clock.run_timers()
            seconds -= _FIRST_POWER_SCAN_SECONDS
        self._clock.advance(seconds)
        self._clock.run_timers()
        for milliseconds in (_MINUTE_MS, _ROUND_MS):
            self._clock.elapse(milliseconds)
            self._clock.run_timers()
        self._clock.elapse(_ROUND_MS)
        self._clock.advance(_POWER_SCAN_SECONDS)
        self._settle()
        self._clock.advance(1)

    def _settle(self) -> None:
        """Runs the timers until a round changes nothing, or a job is being requeued forever."""
        self._clock.elapse(_ROUND_MS)
        for _ in range(_ROUNDS_MAX):
            before = self._summary()
            self._clock.run_timers()
            self._clock.elapse(_ROUND_MS)
            self._daemons.check_alive()
            self._refresh()
            if self._summary() == before:
                return

    def _summary(self) -> object:
        return self._actors.activity, re.findall(r"(?:State|Reason)=\S+", self._shown)

    def _refresh(self) -> None:
        queries = "show job\nshow node\nshow step\n"
        self._shown = run(self._clock, ["scontrol", "--all", "--future"], text=queries).stdout
        for (kind, _), job in parse.records("scontrol", self._shown, "").items():
            if kind != "job":
                continue
            name, first = job["JobName"], job.get("ArrayJobId") or job.get("HetJobId", job["JobId"])
            self._ids[name], self._names[first] = first, name
            part = (
                f"_{job['ArrayTaskId']}" if "ArrayTaskId" in job else f"+{job.get('HetJobOffset')}"
            )
            self._names.setdefault(job["JobId"], f"id({name}{part})")
