"""A sequence, its text form, and what a side answers to it."""

import re
from dataclasses import dataclass
from typing import TypedDict

from ..model import Cluster, Node, Side

# Monday, 2026-01-05T08:00:00 UTC.
START = 1_767_600_000
USERS = {"root": 0} | {
    name: uid for uid, name in enumerate(("alice", "bob", "carol", "dave", "olga", "rest"), 4001)
}
SETUP = "setup"
OWNER = "owner"
API = "v0.0.45"
# Slurm's side restarts slurmctld. FLURM's side runs Slurm until then, and imports its state.
MIGRATE = "root: migrate"
# Takes the place of a migration on a site that keeps running.
IDLE = "root: idle"
# The same on FLURM, which rereads slurm.conf as a new controller does. Such a site uses flurmdbd.
RELOAD = "root: reload"

_DEFAULT_NODES = (Node(1, 4, 1, 8000),) * 2


class Step(TypedDict):
    """A command, with its placeholders resolved, and the output of each view after it."""

    command: str
    views: dict[str, str]


Transcript = list[Step]


@dataclass(frozen=True)
class Sequence:
    """A site and commands of the form `USER: COMMAND`. A drawn one is named SEED/NUMBER."""

    name: str
    conf: tuple[str, ...]
    commands: tuple[str, ...]

    def __str__(self) -> str:
        return "\n".join((*self.conf, *self.commands))

    @staticmethod
    def parse(name: str, text: str) -> "Sequence":
        """Reads what `str` writes. Empty lines and comments are skipped."""
        conf, commands = [], []
        for line in map(str.strip, text.splitlines()):
            if re.match(r"\w+=", line):
                conf.append(line)
            elif re.match(rf"({'|'.join((*USERS, SETUP, OWNER))}): \S", line):
                commands.append(line)
            elif line and not line.startswith("#"):
                raise ValueError(f"{name}: neither a line of slurm.conf nor USER: COMMAND: {line}")
        if not commands:
            raise ValueError(f"{name}: no commands")
        return Sequence(name, tuple(conf), tuple(commands))

    def as_run(self, transcript: Transcript) -> "Sequence":
        """Returns this sequence with the jobs and users that its placeholders stood for."""
        return Sequence(self.name, self.conf, tuple(step["command"] for step in transcript))

    def without_migration(self, side: Side) -> "Sequence":
        controller = RELOAD if side.flurm else IDLE
        others = {MIGRATE: controller, f"{MIGRATE} back": controller, f"{MIGRATE} accounting": IDLE}
        return Sequence(self.name, self.conf, tuple(others.get(one, one) for one in self.commands))

    @property
    def migrates(self) -> bool:
        return any(command.startswith(MIGRATE) for command in self.commands)

    @property
    def cluster(self) -> Cluster:
        nodes = [line for line in self.conf if line.startswith("NodeName=")]
        partitions = tuple(line for line in self.conf if line.startswith("PartitionName="))
        return Cluster(
            tuple(_node(number, line) for number, line in enumerate(nodes, 1)) or _DEFAULT_NODES,
            tuple(line for line in self.conf if line not in (*nodes, *partitions)),
            partitions or Cluster.partitions,
        )


def _node(number: int, line: str) -> Node:
    values = dict(word.split("=", 1) for word in line.split())
    if values.pop("NodeName") != f"n{number}":
        raise ValueError(f"nodes are named n1, n2 and so on, one per line: {line}")
    gres = re.findall(r"gpu:(?:(\w+):)?(\d+)", values.pop("Gres", ""))
    gpus = tuple(kind for kind, count in gres for _ in range(int(count)))
    cpus, memory = int(values.pop("CPUs", 4)), int(values.pop("RealMemory", 8000))
    threads = int(values.pop("ThreadsPerCore", 1))
    parameters = tuple(f"{key}={value}" for key, value in values.items())
    return Node(1, cpus // threads, threads, memory, gpus, parameters=parameters)
