"""Names of clusters and cases. A name is also the seed of what it names."""

import re
from dataclasses import replace

from .draw.clusters import draw_cluster
from .draw.dice import Dice
from .draw.jobs import draw_job
from .draw.topologies import draw_topology_cluster, draw_topology_job
from .model import Case, Cluster, Node

JOBS_PER_CLUSTER = 25

_SETTINGS = ("SelectTypeParameters=CR_Core_Memory", "TaskPlugin=task/affinity", "DefMemPerCPU=500")
_NODE = Node(sockets=2, cores_per_socket=4, threads=2, memory_mb=16000)
_TYPED = replace(_NODE, gpus=("v100", "v100", "a100", "a100"), gpu_cores=True, shards_per_gpu=2)
PRESETS = {
    "cores": Cluster((replace(_NODE, threads=1),) * 3, _SETTINGS),
    "threads": Cluster((_NODE,) * 3, _SETTINGS),
    "gpus": Cluster((replace(_NODE, gpus=("",) * 4),) * 3, (*_SETTINGS, "GresTypes=gpu")),
    "typed": Cluster((_TYPED,) * 3, (*_SETTINGS, "GresTypes=gpu,shard")),
}


def cluster_named(name: str) -> Cluster:
    """Returns a preset, or the drawn cluster SEED/CLUSTER. SEED/tCLUSTER has a topology."""
    if name in PRESETS:
        return PRESETS[name]
    if not re.fullmatch(r"\d+/t?\d+", name):
        raise ValueError(f"cluster {name}: expected SEED/CLUSTER or one of {', '.join(PRESETS)}")
    return (draw_topology_cluster if "/t" in name else draw_cluster)(Dice(name))


def case_named(name: str) -> Case:
    """Returns the drawn case SEED/CLUSTER/JOB."""
    if not re.fullmatch(r"\d+/t?\d+/\d+", name):
        raise ValueError(f"case {name}: expected SEED/CLUSTER/JOB")
    cluster = cluster_named(name.rpartition("/")[0])
    draw = draw_topology_job if cluster.topology else draw_job
    return Case(name, cluster, draw(Dice(name), cluster))


def draw_cases(seed: int, count: int, first: int = 0, topology: bool = False) -> list[Case]:
    """Returns `count` consecutive cases of a seed."""
    positions = (divmod(index, JOBS_PER_CLUSTER) for index in range(first, first + count))
    kind = "t" if topology else ""
    return [case_named(f"{seed}/{kind}{cluster}/{job}") for cluster, job in positions]
