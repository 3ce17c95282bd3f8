"""Runs the jobs on one side, in a sandbox, and prints what it has observed."""

import json
import socket
import struct
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from differential.sandbox.clients import poll

from . import cluster, observe, sandbox
from .conf import CONFIGURATIONS, NODE, SITE
from .observe import Facts

PROBE = f"{SITE}/bin/probe"
SCRIPT = f"""#!/bin/sh
setsid --fork {PROBE} orphan
srun --ntasks=2 {PROBE} task &
{PROBE} child
wait
"""
# Each job's command, and the number of its probes.
JOBS = {
    "sbatch": (["sbatch", "--ntasks=2", "--output=/dev/null", "script"], 4),
    "wrap": (["sbatch", "--output=output", f"--wrap=exec {PROBE} script"], 1),
    "srun": (["srun", "--mem=300", "--gpus=1", PROBE, "task"], 1),
    "salloc": (["salloc", "srun", PROBE, "task"], 1),
}


class Observer:
    """The server side of probe.c. A hook exits once it has been observed, and a task on request."""

    def __init__(self, side: str) -> None:
        self._side = side
        self.facts: Facts = {}
        self.phase = "start"
        self.tasks: dict[int, socket.socket] = {}
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(f"{SITE}/probe.socket")
        self._listener.listen()
        (SITE / "probe.socket").chmod(0o777)
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            connection = self._listener.accept()[0]
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
            pid = struct.unpack("3i", credentials)[0]
            with suppress(FileNotFoundError, ProcessLookupError):
                if Path(f"/proc/{pid}/exe").readlink() == Path(PROBE):
                    self.tasks[pid] = connection
                    continue
                self._record_hook(pid)
            connection.close()

    def _record_hook(self, pid: int) -> None:
        name, phase = observe.role(pid), self.phase
        if name == "HealthCheckProgram":
            phase = "periodic" if self.has_run("first", name) else "first"
        runs = f"{phase} | hook {name} | exists"
        facts = observe.process(pid)
        self.facts |= {f"{phase} | hook {name} | {key}": value for key, value in facts.items()}
        self.facts[runs] = "again" if runs in self.facts and phase != "periodic" else "once"

    def has_run(self, phase: str, hook: str) -> bool:
        return f"{phase} | hook {hook} | exists" in self.facts

    def await_hook(self, phase: str, hook: str) -> None:
        """Records a timeout, so that it is a difference even if it happens on both sides."""
        try:
            poll(f"{hook} has run", lambda: self.has_run(phase, hook))
        except TimeoutError:
            self.facts[f"{phase} | timeout of the wait for {hook} | exists"] = self._side

    def record_node(self, phase: str) -> None:
        """Waits until the node has settled, because cleanup outlasts a job."""
        views = [observe.node()]

        def settled() -> bool:
            time.sleep(0.5)
            views.append(observe.node())
            return views[-3:] == [views[-1]] * 3

        poll("the node has settled", settled)
        self.facts |= {f"{phase} | {key}": value for key, value in views[-1].items()}

    def start_job(self, command: list[str], probes: int) -> None:
        Path("script").write_text(SCRIPT)
        cluster.submit(*command)
        poll(f"the tasks of {command} run", lambda: len(self.tasks) == probes)

    def release_tasks(self) -> None:
        while self.tasks:
            self.tasks.popitem()[1].close()

    def end_job(self) -> None:
        self.release_tasks()
        poll("the job has ended", lambda: not cluster.query("squeue", "--noheader"))


def _unkillable(observer: Observer) -> None:
    """SIGKILL does not end a process that the v1 freezer has frozen."""
    observer.phase = "unkillable"
    observer.start_job(["sbatch", f"--wrap={PROBE} frozen & exec {PROBE} script"], 2)
    cgroup = sandbox.CGROUPS / "freezer/unkillable"
    cgroup.mkdir()
    frozen = next(pid for pid in observer.tasks if observe.role(pid) == "frozen")
    (cgroup / "cgroup.procs").write_text(str(frozen))
    try:
        (cgroup / "freezer.state").write_text("FROZEN")
        poll("it is frozen", lambda: (cgroup / "freezer.state").read_text() == "FROZEN\n")
        observer.release_tasks()
        observer.await_hook("unkillable", "UnkillableStepProgram")
    finally:
        (cgroup / "freezer.state").write_text("THAWED")
    observer.end_job()


def main(side: str, name: str) -> None:
    configuration = CONFIGURATIONS[name]
    sandbox.enter(sandbox.prepare(configuration))
    observer = Observer(side)
    with cluster.logs_on_failure():
        cluster.start(side, configuration)
        observer.record_node("idle")
        for job in JOBS:
            observer.phase = job
            observer.start_job(*JOBS[job])
            observer.record_node(job)
            observer.end_job()
        observer.record_node("after")
        observer.await_hook("periodic", "HealthCheckProgram")
        if name == "plain":
            _unkillable(observer)
        observer.phase = "reboot"
        cluster.query("scontrol", "reboot", NODE)
        observer.await_hook("reboot", "RebootProgram")
    json.dump(observe.normalized(dict(observer.facts)), sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
