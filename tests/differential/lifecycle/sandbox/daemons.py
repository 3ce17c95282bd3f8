"""A site whose daemons restart, whose nodes boot, and whose slurm.conf changes."""

import os
import re
import signal
import subprocess
import uuid
from contextlib import suppress
from dataclasses import replace
from itertools import product
from pathlib import Path

from ...conf import DIRECTORY, FIRST_NODE_PORT
from ...model import Cluster, Node, Side
from ...sandbox import root
from ...sequences.model import START
from ...sequences.sandbox import daemons
from ..model import HOOK
from .actors import PROGRAM
from .clock import Clock

# CompleteWait has Slurm's own default. Without requeue_delay, FLURM restarts a job sooner.
_DEFAULTS = ("CompleteWait=0", "SchedulerParameters=requeue_delay=120")
_FIRST_BOOT = START - 3600
_STATISTICS = Path("/proc/stat")
_DYNAMIC_NODE = Node(1, 4, 1, 1000)
_FIRST_DYNAMIC_PORT = FIRST_NODE_PORT + 100


class Daemons(daemons.Daemons):
    """A node that slurm.conf does not define is dynamic, and is named d1, d2 and so on."""

    def __init__(self, side: Side, clock: Clock, cluster: Cluster) -> None:
        super().__init__(side, clock, is_embedded=side.flurm)
        self._nodes = cluster.named_nodes
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._boots: dict[str, int] = {}

    def restart_controller(self) -> None:
        if self._side.flurm:
            self._await_end(self._terminate(f"{DIRECTORY}/flurm/flurmctld"))
            self._resume_with(self._side)
        else:
            self.replace_controller(self._side)

    def start_node(self, name: str, boot: int | None = None) -> None:
        """Starts a node's daemon, unless it runs. `boot` is the time of a new boot."""
        if name in self._running:
            return
        if boot:
            self._boots[name] = boot
        options = []
        if name not in self._nodes:
            port = _FIRST_DYNAMIC_PORT + int(name.removeprefix("d"))
            options = ["-Z", "--conf", f"NodeAddr=127.0.0.1 Port={port} CPUs=4 RealMemory=1000"]
        self._running[name] = self._start_node(name, self._nodes.get(name, _DYNAMIC_NODE), *options)

    def stop_node(self, name: str) -> None:
        """Kills a node's daemon. Its jobs go on."""
        if process := self._running.pop(name, None):
            process.kill()
            process.wait()

    def power_off(self, name: str) -> None:
        """Kills every process of a node, which its mounts identify."""
        self.stop_node(name)
        members = []
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if f"/hardware/{name}/" in (process / "mountinfo").read_text():
                    members.append(int(process.name))
        # All are stopped first, so that none reports the end of another. Children are killed before
        # their parents, because the kernel continues a stopped process group that is orphaned.
        for number, pid in product((signal.SIGSTOP, signal.SIGKILL), sorted(members, reverse=True)):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def edit(self, words: list[str]) -> None:
        """Sets a key of slurm.conf, or keys in the line of a node or partition."""
        path, (first, *others) = DIRECTORY / "slurm.conf", words
        start = f"{first} " if others else first.split("=")[0] + "="
        lines = path.read_text().splitlines()
        old = next((line for line in lines if line.startswith(start)), "")
        values = dict(word.split("=", 1) for word in (*old.split(), *words))
        new = _with_hooks(" ".join(f"{key}={value}" for key, value in values.items()))
        lines = [new if line == old else line for line in lines] if old else [*lines, new]
        path.write_text("\n".join(lines) + "\n")

    def _files(self, cluster: Cluster) -> dict[str, str]:
        texts = super()._files(replace(cluster, settings=(*_DEFAULTS, *cluster.settings)))
        texts["slurm.conf"] = _with_hooks(texts["slurm.conf"].replace("config_overrides,", ""))
        return texts

    def _start_nodes(self, cluster: Cluster) -> None:
        for name, node in self._nodes.items():
            if not {"State=CLOUD", "State=FUTURE"} & set(node.parameters):
                self.start_node(name)

    def _node_environment(self, name: str) -> dict[str, str]:
        boot = self._boots.get(name, _FIRST_BOOT)
        return super()._node_environment(name) | {"DIFFERENTIAL_BOOT": str(boot)}

    def _become_node(self, name: str, node: Node) -> None:
        super()._become_node(name, node)
        boot = self._boots.get(name, _FIRST_BOOT)
        path = DIRECTORY / f"hardware/{name}/boot-{boot}"
        path.write_text(f"{uuid.uuid5(uuid.NAMESPACE_URL, str(path))}\n")
        root.bind(path, Path("/proc/sys/kernel/random/boot_id"))
        statistics = path.with_suffix(".stat")
        statistics.write_text(re.sub(r"btime \d+", f"btime {boot}", _STATISTICS.read_text()))
        root.bind(statistics, _STATISTICS)

    def check_alive(self) -> None:
        super().check_alive()
        for name, process in self._running.items():
            if process.poll() is not None:
                raise ChildProcessError(f"{name}'s daemon ended with status {process.returncode}")


def _with_hooks(text: str) -> str:
    """Replaces each value `hook` with a link to the actor that is named after its key."""

    def link(key: re.Match[str]) -> str:
        path = DIRECTORY / "hooks" / key[1]
        path.parent.mkdir(exist_ok=True)
        if not path.exists():
            path.symlink_to(PROGRAM)
        return f"{key[1]}={path}"

    return re.sub(rf"(?m)^(\w+)={HOOK}$", link, text)
