"""The inputs of a comparison: clusters, jobs, and the implementation that runs them."""

import shlex
from dataclasses import dataclass

Options = tuple[str, ...]

REFERENCE = "26.05"
RELEASES = ("22.05", "24.11", REFERENCE)


@dataclass(frozen=True)
class Node:
    """The hardware and configuration of one node."""

    sockets: int
    cores_per_socket: int
    threads: int
    memory_mb: int
    gpus: tuple[str, ...] = ()
    """The type of each GPU; empty strings for GPUs without a type."""
    gpu_cores: bool = False
    """Whether gres.conf ties each GPU to a socket with `Cores=`."""
    shards_per_gpu: int = 0
    adjacent_threads: bool = True
    """Whether a core's threads have consecutive CPU IDs, or are a core count apart."""
    cores_as_cpus: bool = False
    """Whether `CPUs=` counts cores instead of threads."""
    parameters: Options = ()

    @property
    def cores(self) -> int:
        return self.sockets * self.cores_per_socket

    @property
    def hardware_threads(self) -> int:
        return self.cores * self.threads

    @property
    def cpus(self) -> int:
        return self.cores if self.cores_as_cpus else self.hardware_threads


@dataclass(frozen=True)
class Cluster:
    """A configuration, and the jobs that keep it partly busy."""

    nodes: tuple[Node, ...]
    settings: Options
    partitions: Options = ("PartitionName=main Nodes=ALL Default=YES",)
    blockers: tuple[Options, ...] = ()
    """Options of another user's allocations, which last as long as the cluster."""
    topology: Options = ()
    """The lines of topology.conf or topology.yaml."""

    @property
    def named_nodes(self) -> dict[str, Node]:
        return {f"n{number}": node for number, node in enumerate(self.nodes, 1)}


@dataclass(frozen=True)
class Step:
    """An srun inside a job; heterogeneous if it has several components."""

    components: tuple[Options, ...]
    hold: bool = False
    """Whether it keeps running while the later steps start."""

    def __str__(self) -> str:
        options = " : ".join(" ".join(component) for component in self.components)
        return f"srun {options}".strip() + (" &" if self.hold else "")


@dataclass(frozen=True)
class Job:
    """A call of sbatch, salloc or srun, and the steps that run in the allocation."""

    command: str
    options: Options
    steps: tuple[Step, ...] = ()

    def __str__(self) -> str:
        return "; ".join([" ".join([self.command, *self.options]), *map(str, self.steps)])

    @staticmethod
    def parse(text: str) -> "Job":
        """Reads what `str` writes, such as `sbatch -N2; srun -n1 &; srun -n1 : -n2`."""
        first, *others = (shlex.split(part) for part in text.split(";"))
        if not first or first[0] not in ("sbatch", "salloc", "srun"):
            raise ValueError("a job starts with sbatch, salloc or srun")
        if first[0] == "srun" and others:
            raise ValueError("only sbatch and salloc have further steps")
        steps = []
        for words in others:
            if words[:1] != ["srun"] or "&" in words[:-1]:
                raise ValueError("a step is `srun OPTIONS` or `srun OPTIONS &`, after a semicolon")
            components: list[list[str]] = [[]]
            for word in words[1:]:
                if word == ":":
                    components.append([])
                elif word != "&":
                    components[-1].append(word)
            steps.append(Step(tuple(map(tuple, components)), hold=words[-1] == "&"))
        return Job(first[0], tuple(first[1:]), tuple(steps))


@dataclass(frozen=True)
class Case:
    """A job on a cluster. A drawn case is named SEED/CLUSTER/JOB."""

    name: str
    cluster: Cluster
    job: Job


@dataclass(frozen=True)
class Side:
    """Clients of a Slurm release, with the daemons of that release or with FLURM's."""

    release: str
    flurm: bool = False

    def __str__(self) -> str:
        return f"{'flurm' if self.flurm else 'slurm'}-{self.release}"
