"""Draws the options that jobs and steps have in common."""

from dataclasses import dataclass

from ..model import Node
from .dice import Dice

DISTRIBUTIONS = {
    "block": 5,
    "cyclic": 8,
    "block:block": 6,
    "block:cyclic": 4,
    "cyclic:cyclic": 2,
    "cyclic:block": 2,
    "block:fcyclic": 1,
    "block:block:block": 1,
    "*:block": 1,
    "plane=2": 3,
    "plane=3": 1,
    "block,Pack": 1,
    "block,NoPack": 1,
}
THREADS = {
    "--hint=nomultithread": 10,
    "--threads-per-core=1": 5,
    "--ntasks-per-core=1": 4,
    "--hint=multithread": 2,
    "--hint=compute_bound": 2,
    "--hint=memory_bound": 1,
    "--ntasks-per-core=2": 1,
}


@dataclass
class Estimate:
    """Roughly what a request gets. It keeps most further options within what can run."""

    node: Node
    nodes: int = 1
    tasks_per_node: int = 1
    cpus_per_task: int = 1
    gpus_per_node: int = 0
    gpu_type: str = ""
    """A type and a colon, or nothing."""
    shards: int = 0
    memory_mb: int = 0
    """Per node; 0 if the request leaves it to the defaults."""

    @property
    def tasks(self) -> int:
        return self.nodes * self.tasks_per_node

    @property
    def cpus_per_node(self) -> int:
        return self.tasks_per_node * self.cpus_per_task


def threads(dice: Dice, node: Node) -> str:
    return dice.weighted({**THREADS, "--threads-per-core=2": 2 if node.threads > 1 else 0})


def distribution(dice: Dice) -> str:
    return "--distribution=" + dice.weighted(DISTRIBUTIONS)


def gpus(dice: Dice, size: Estimate, limit: int, has_tasks: bool) -> list[str]:
    """Requests at most about `limit` GPUs on each node, and updates `size`."""
    kind = size.gpu_type
    per_task = has_tasks and size.tasks_per_node <= limit
    if dice.percent(32 if per_task else 2):
        count = dice.count(limit // size.tasks_per_node)
        size.gpus_per_node = count * size.tasks_per_node
        if dice.percent(12):
            return [f"--tres-per-task=gres/gpu{':' + kind[:-1] if kind else ''}={count}"]
        return [f"--gpus-per-task={kind}{count}"]
    count = size.tasks_per_node if per_task and dice.percent(40) else dice.count(limit)
    size.gpus_per_node = count
    total = count * size.nodes - (size.nodes > 1 and count > 1 and dice.percent(20))
    forms = {
        f"--gres=gpu:{kind}{count}": 20,
        f"--gpus-per-node={kind}{count}": 12,
        f"--gpus={kind}{total}": 14,
        f"--gpus={kind}{count * size.nodes} --gpus-per-node={kind}{count}": 1,
        f"--gpus-per-socket={kind}1 --sockets-per-node={min(count, size.node.sockets)}": 2,
    }
    return dice.weighted(forms).split()


def gpu_binding(dice: Dice, count: int) -> str:
    order = dice.shuffled(range(max(count, 1)))
    indexes = ",".join(map(str, order))
    masks = ",".join(hex(1 << index | dice.pick([0, 1 << order[0]])) for index in order)
    forms = {
        "closest": 8,
        "single:1": 6,
        "single:2": 2,
        "none": 4,
        "per_task:1": 4,
        "verbose,closest": 1,
        f"map_gpu:{indexes}": 4,
        f"map_gpu:{order[0]}*2,{order[-1]}": 1,
        f"mask_gpu:{masks}": 2,
        f"map:{indexes}": 1,
        f"mask:{masks}": 1,
    }
    return dice.weighted({"--gpu-bind=": 6, "--tres-bind=gres/gpu:": 1}) + dice.weighted(forms)


def cpu_binding(dice: Dice, node: Node, whole_node: bool) -> str:
    cpus = dice.shuffled(range(node.hardware_threads - 1))[:4]
    explicit = 8 if whole_node else 1
    forms = {
        "cores": 20,
        "threads": 8,
        "sockets": 6,
        "none": 8,
        "ldoms": 2,
        "verbose": 2,
        "verbose,cores": 3,
        "map_cpu:" + ",".join(map(str, cpus)): explicit,
        "mask_cpu:" + ",".join(hex(3 << cpu) for cpu in cpus): explicit,
    }
    return "--cpu-bind=" + dice.weighted(forms)


def memory(dice: Dice, size: Estimate, limit_mb: int) -> str:
    """Requests at most about `limit_mb` on each node, and updates `size`."""
    units = {"--mem": 1, "--mem-per-cpu": size.cpus_per_node, "--mem-per-gpu": size.gpus_per_node}
    option = dice.weighted(
        {"--mem": 5, "--mem-per-cpu": 5, "--mem-per-gpu": 3 if size.gpus_per_node else 0}
    )
    if option == "--mem" and dice.percent(12):
        size.memory_mb = limit_mb
        return "--mem=0"
    limit = limit_mb // units[option] * (4 if dice.percent(5) else 1)
    amounts = [50, 100, 200, 500, 1000, 1024, 1500, 2048, 3000, 4096]
    amounts += [6000, 8192, 12000, 16384] if option == "--mem" else []
    amount = dice.pick([amount for amount in amounts if amount <= max(limit, 50)][-8:])
    size.memory_mb = amount * units[option]
    return f"{option}={amount // 1024}G" if amount % 1024 == 0 else f"{option}={amount}"
