"""The sandbox's side of actor.c: the scripts, tasks and hooks of a sequence."""

import os
import re
import select
import signal
import socket
from contextlib import suppress
from pathlib import Path

from ...conf import DIRECTORY
from ...sequences.parse import Record
from ..model import CHECKPOINT, Events
from .clients import ORPHANED, Client

PROGRAM = DIRECTORY / "programs/actor"
BLOCK = "block"
ANY_HOST = "*"

_HARMLESS = (signal.SIGCONT, signal.SIGTSTP, signal.SIGURG, signal.SIGWINCH)
_BATCH = "-5"
_PACKET_BYTES = 65536
# The hooks and processes that Slurm has ended on a host before it starts each kind.
_PREDECESSORS = {
    "Prolog": ("PrologSlurmctld",),
    "SrunProlog": ("PrologSlurmctld",),
    "TaskProlog": ("PrologSlurmctld", "Prolog"),
    "script": ("PrologSlurmctld", "Prolog", "TaskProlog"),
    "shell": ("PrologSlurmctld",),
    "task": ("PrologSlurmctld", "Prolog", "SrunProlog", "TaskProlog"),
    "TaskEpilog": ("TaskProlog", "script", "task"),
    "SrunEpilog": ("SrunProlog",),
    "Epilog": ("Prolog", "script", "task", "TaskEpilog"),
    "EpilogSlurmctld": ("PrologSlurmctld",),
}
_CLUSTER_WIDE = ("PrologSlurmctld", "SrunProlog")
_OF_A_TASK = ("TaskProlog", "TaskEpilog", "script", "task")


class Actor:
    """One process. A script or task has the arguments KIND, LABEL and PROGRAM."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 4)
        self.pid = memoryview(credentials).cast("i")[0]
        words = connection.recv(_PACKET_BYTES).decode(errors="replace").split("\0")[:-1]
        path, self.uid, self.host, self.directory, count, *rest = words
        self.arguments = rest[: int(count)]
        self.variables = dict(word.partition("=")[::2] for word in rest[int(count) :])
        self.is_hook = path != str(PROGRAM)
        self.kind, self.label, self.program = (
            (Path(path).name, "", "") if self.is_hook else self.arguments
        )
        self.job = self.variables.get("SLURM_JOB_ID", "")
        self.step = self.variables.get("SLURM_STEP_ID", _BATCH).replace(_BATCH, "batch")
        self.rank = self.variables.get("SLURM_PROCID", "") if self.kind in _OF_A_TASK else ""
        self.signals: list[str] = []
        self.children: list[Client] = []
        self.after = self.end = ""
        self.is_alive = True

    @property
    def name(self) -> str:
        step = f".{self.step}" if self.rank or self.kind.startswith("Srun") else ""
        subject = self.job + step + (self.rank and f":{self.rank}") or " ".join(self.arguments[:1])
        return " ".join(filter(None, (self.kind, subject, f"on {self.host}")))

    def order(self, *words: str) -> None:
        with suppress(ConnectionError):
            self.connection.send("".join(f"{word}\0" for word in words).encode())

    def has_hung_up(self) -> bool:
        poll = select.poll()
        poll.register(self.connection, select.POLLHUP)
        return bool(poll.poll(0))

    def precedes(self, later: "Actor") -> bool:
        """Whether Slurm defines the order of the two, if both run."""
        is_related = self.kind in _CLUSTER_WIDE or self.host == later.host
        if self.rank and later.rank:
            is_related &= (self.step, self.rank) == (later.step, later.rank)
        return (
            is_related and self.job == later.job and self.kind in _PREDECESSORS.get(later.kind, ())
        )

    def record(self) -> Record:
        state = self.end or "killed"
        if self.is_alive:
            status = Path(f"/proc/{self.pid}/stat").read_text()
            state = "stopped" if ") T " in status else "running"
        record = {"state": state, "signals": " ".join(self.signals), "after": self.after}
        if not self.is_hook:
            return record | {"restarts": self.variables.get("SLURM_RESTART_COUNT", "")}
        record |= {"arguments": " ".join(self.arguments), "uid": self.uid, "cwd": self.directory}
        return record | {f"env.{name}": value for name, value in self.variables.items()}


class Actors:
    """Every actor that has started. They are served one at a time, while nothing else runs."""

    def __init__(self, directory: Path) -> None:
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind(str(directory / "actor.socket"))
        (directory / "actor.socket").chmod(0o666)
        self._listener.listen(128)
        self._all: list[Actor] = []
        self._ending: list[tuple[Actor, str, str]] = []
        self._rules: dict[tuple[str, str], str] = {}
        self.activity = 0

    def serve(self) -> bool:
        """Reads all reports, and then ends the next actor. Returns whether anything happened."""
        for actor in self._alive():
            running = [child for child in actor.children if child.status == "running"]
            while actor.is_alive and _is_readable(actor.connection):
                self._read(actor)
            # Whether a script outlives its srun is a race, if one signal ends both.
            for child in running if actor.end or not actor.is_alive else ():
                child.status = ORPHANED
        started = []
        while _is_readable(self._listener):
            with suppress(ValueError):  # It was killed before its first report.
                started.append(Actor(self._listener.accept()[0]))
        self._all += sorted(started, key=lambda actor: actor.name)
        for actor in self._all[len(self._all) - len(started) :]:
            self._admit(actor)
        return self._end_next() or bool(started)

    def _end_next(self) -> bool:
        """Tasks, and their prologs, end together, or the first could get the others killed."""
        queue = [one for one in self._ending if one[0].is_alive]
        if not queue:
            return False
        first = queue[0][0]
        group = (first.kind, first.label) if first.kind in ("task", "TaskProlog") else None
        due = [one for one in queue if one[0] is first or (one[0].kind, one[0].label) == group]
        self._ending = [one for one in queue if one not in due]
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(2))
        for actor, *order in due:
            actor.end = " ".join(order)
            actor.order(*order)
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
        return True

    def set_rule(self, kind: str, host: str, action: str) -> None:
        """Sets the exit status of a hook, or blocks it. Those that wait follow the new rule."""
        if host == ANY_HOST:
            self._rules = {key: rule for key, rule in self._rules.items() if key[0] != kind}
        self._rules[kind, host] = action
        for actor in self._alive():
            if actor.kind == kind:
                self._apply_rule(actor)

    def find(self, target: str) -> list[Actor]:
        """Returns the running scripts or tasks that `LABEL[_INDEX][:RANK]` names."""
        parts = re.fullmatch(r"(J\d+(?:\.\d+)?)(?:_(\d+))?(?::(\d+))?", target)
        if not parts:
            raise ValueError(f"neither a job, a step nor a task: {target}")
        return [
            actor
            for actor in sorted(self._alive(), key=lambda actor: (actor.rank, actor.name))
            if actor.label == parts[1]
            and parts[2] in (None, actor.variables.get("SLURM_ARRAY_TASK_ID"))
            and parts[3] in (None, actor.rank)
        ]

    def end(self, actor: Actor, order: str, value: str) -> None:
        if not actor.end:
            actor.end = "ending"
            self._ending.append((actor, order, value))

    def events(self) -> Events:
        return [("hook" if one.is_hook else "process", one.name, one.record()) for one in self._all]

    def _alive(self) -> list[Actor]:
        return [actor for actor in self._all if actor.is_alive]

    def _admit(self, actor: Actor) -> None:
        self.activity += 1
        earlier = [other for other in self._all if other.precedes(actor)]
        running = {other.kind for other in earlier if other.is_alive and not other.has_hung_up()}
        actor.after = " ".join(sorted({other.kind for other in earlier} - running))
        # The actor preempts the sender of a signal, so that two signals never merge.
        policy = os.SCHED_FIFO | os.SCHED_RESET_ON_FORK
        with suppress(ProcessLookupError):
            os.sched_setscheduler(actor.pid, policy, os.sched_param(1))
        if actor.is_hook:
            self._apply_rule(actor)

    def _apply_rule(self, actor: Actor) -> None:
        general = self._rules.get((actor.kind, ANY_HOST), "0")
        if (action := self._rules.get((actor.kind, actor.host), general)) != BLOCK:
            self.end(actor, "exit", action)

    def _read(self, actor: Actor) -> None:
        self.activity += 1
        try:
            words = actor.connection.recv(_PACKET_BYTES).decode().split("\0")
        except ConnectionResetError:
            words = []
        match words:
            case ["signal", number, *_]:
                self._react(actor, signal.Signals(int(number)))
            case ["dying", number, *_]:
                actor.end = f"die {number}"
            case ["started", pid, *_]:
                next(child for child in actor.children if not child.pid).pid = int(pid)
            case ["ended", pid, status, _]:
                for child in (child for child in actor.children if child.pid == int(pid)):
                    child.status = str(os.waitstatus_to_exitcode(int(status)))
            case _:
                actor.is_alive = False
                actor.end = actor.end.replace("ending", "")
                actor.connection.close()

    def _react(self, actor: Actor, received: signal.Signals) -> None:
        actor.signals.append(received.name.removeprefix("SIG"))
        if actor.program == CHECKPOINT and received not in _HARMLESS:
            self.end(actor, "exit", "0")


def _is_readable(connection: socket.socket) -> bool:
    return bool(select.select([connection], [], [], 0)[0])
