"""Starts a cluster's daemons and blockers. They end with the sandbox's PID namespace."""

import os
import re
import socket
import stat
import subprocess
from collections.abc import Callable
from functools import partial

from .. import conf
from ..conf import DIRECTORY
from ..model import Cluster, Node, Side
from . import hardware
from .clients import DEADLINE_SECONDS, ENVIRONMENT, Client, poll, query
from .root import BLOCKER_USER

# Linux reserves this major number for local use. Nothing opens the devices.
GPU_MAJOR = 240


def start(cluster: Cluster, side: Side) -> Callable[[], None]:
    """Returns once every node is idle, with a function that raises if a daemon has ended."""
    for name, text in conf.files(cluster, side).items():
        (DIRECTORY / name).write_text(text)
    for index in range(max(len(node.gpus) for node in cluster.nodes)):
        os.mknod(DIRECTORY / f"gpu{index}", stat.S_IFCHR | 0o600, os.makedev(GPU_MAJOR, index))
    program = f"{DIRECTORY}/flurm/flurmctld" if side.flurm else "slurmctld"
    daemons = [spawn("controller", [program, "-D"], {})]

    def check_alive() -> None:
        for daemon in daemons:
            if daemon.poll() is not None:
                raise ChildProcessError(f"{daemon.args!r} ended with status {daemon.returncode}")

    def listening() -> bool:
        check_alive()
        with socket.socket() as connection:
            return connection.connect_ex(("127.0.0.1", conf.CONTROLLER_PORT)) == 0

    def idle() -> bool:
        check_alive()
        states = query("sinfo", "--noheader", "--Node", "--partition=main", "--format=%T")
        return states.split() == ["idle"] * len(cluster.nodes)

    poll("the controller listens", listening)
    daemons += [_start_node(name, node, side) for name, node in cluster.named_nodes.items()]
    poll("every node is idle", idle, pause=0.3)
    return check_alive


def start_blockers(cluster: Cluster) -> list[str]:
    """Returns the resources that the blockers hold."""
    for options in cluster.blockers:
        client = Client(["salloc", "--no-shell", "--immediate=20", *options], user=BLOCKER_USER)
        client.process.wait(DEADLINE_SECONDS)
        client.close()
    view = query("scontrol", "--details", "show", "job")
    return sorted(re.findall(r"Nodes=\S+ CPU_IDs=.*", view))


def log_tails() -> str:
    logs = sorted((DIRECTORY / "log").iterdir())
    tails = ((log.name, log.read_text(errors="replace").splitlines()[-6:]) for log in logs)
    return "\n".join(f"{name}: {line}" for name, lines in tails for line in lines)


def _start_node(name: str, node: Node, side: Side) -> subprocess.Popen[bytes]:
    (DIRECTORY / "spool" / name).mkdir()
    prepare = partial(hardware.become_node, name, node)
    affinity = {
        "LD_PRELOAD": f"{DIRECTORY}/programs/affinity.so",
        "DIFFERENTIAL_CPUS": str(node.hardware_threads),
    }
    if not side.flurm:
        variables = {**affinity, "HWLOC_SYNTHETIC": hardware.hwloc_topology(node)}
        return spawn(name, ["slurmd", "-D", "-N", name], variables, prepare)
    # flurmd does not pass its environment on to step daemons.
    stepd = DIRECTORY / f"flurmstepd-{name}"
    assignments = " ".join(f"{key}={value}" for key, value in affinity.items())
    stepd.write_text(f'#!/bin/sh\nexport {assignments}\nexec {DIRECTORY}/flurm/flurmstepd "$@"\n')
    stepd.chmod(0o755)
    arguments = [f"{DIRECTORY}/flurm/flurmd", "-D", "-N", name, "-d", str(stepd)]
    return spawn(name, arguments, {}, prepare)


def spawn(
    name: str,
    arguments: list[str],
    variables: dict[str, str],
    prepare: Callable[[], None] | None = None,
) -> subprocess.Popen[bytes]:
    with (DIRECTORY / "log" / name).open("ab") as log:
        return subprocess.Popen(
            arguments,
            env=ENVIRONMENT | variables,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            preexec_fn=prepare,
        )
