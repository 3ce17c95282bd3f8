"""Draws clusters."""

from dataclasses import replace

from ..model import Cluster, Node, Options
from .dice import Dice

UNITS = {
    "CR_Core_Memory": 46,
    "CR_CPU_Memory": 20,
    "CR_Core": 12,
    "CR_CPU": 9,
    "CR_Socket_Memory": 8,
    "CR_Socket": 5,
}
SELECT_FLAGS = {
    "CR_CORE_DEFAULT_DIST_BLOCK": 10,
    "CR_ONE_TASK_PER_CORE": 8,
    "CR_PACK_NODES": 6,
    "CR_LLN": 5,
}


def draw_cluster(dice: Dice) -> Cluster:
    nodes = _nodes(dice)
    unit = dice.weighted(UNITS)
    flags = dice.some(SELECT_FLAGS)
    if unit.startswith("CR_CPU"):  # slurm.conf(5) rules out this combination.
        flags = [flag for flag in flags if flag != "CR_ONE_TASK_PER_CORE"]
    settings = ["SelectTypeParameters=" + ",".join([unit, *flags])]
    if dice.percent(75):
        settings.append("TaskPlugin=task/affinity")
        if dice.percent(8):
            settings.append("TaskPluginParam=" + dice.pick(["cores", "threads", "autobind=cores"]))
    else:
        settings.append("TaskPlugin=task/none")
    if any(node.gpus for node in nodes):
        settings.append("GresTypes=gpu" + (",shard" if nodes[0].shards_per_gpu else ""))
    if dice.percent(80):
        defaults = {"DefMemPerCPU=100": 3, "DefMemPerCPU=500": 5, "DefMemPerNode=2000": 1}
        settings.append(dice.weighted(defaults))
    settings += dice.some({"EnforcePartLimits=ALL": 15})
    main = _limits(dice, nodes[0]) if dice.percent(25) else []
    partitions = (
        " ".join(["PartitionName=main Nodes=ALL Default=YES", *main]),
        " ".join(["PartitionName=limited Nodes=ALL", *_limits(dice, nodes[0])]),
    )
    cluster = Cluster(nodes, tuple(settings), partitions)
    if dice.percent(45):
        partitions_with_busy = (*partitions, "PartitionName=busy Nodes=ALL")
        return replace(cluster, partitions=partitions_with_busy, blockers=_blockers(dice, cluster))
    return cluster


def _hardware(dice: Dice, threads: int) -> Node:
    layouts = {
        (2, 4): 10,
        (2, 2): 2,
        (2, 3): 1,
        (2, 6): 2,
        (2, 8): 3,
        (1, 8): 3,
        (4, 2): 1,
        (4, 4): 1,
    }
    sockets, cores = dice.weighted(layouts)
    memory = sockets * cores * threads * dice.pick([1000, 1000, 2000, 2048, 4000])
    return Node(sockets, cores, threads, memory, adjacent_threads=dice.percent(60))


def _nodes(dice: Dice) -> tuple[Node, ...]:
    count = dice.weighted({1: 1, 2: 5, 3: 7, 4: 7, 6: 1})
    first = _hardware(dice, dice.pick([1, 2]))
    first = replace(first, cores_as_cpus=first.threads > 1 and dice.percent(8))
    if dice.percent(65):
        half = dice.weighted({1: 2, 2: 7, 4: 1})
        low, high = dice.weighted({("", ""): 3, ("a100", "a100"): 4, ("v100", "a100"): 3})
        first = replace(
            first,
            gpus=(low,) * half + (high,) * half,
            gpu_cores=dice.percent(50),
            shards_per_gpu=dice.weighted({0: 6, 2: 1, 4: 1}),
        )
    if count == 1 or dice.percent(60):
        return (first,) * count
    other = _hardware(dice, first.threads if dice.percent(70) else 3 - first.threads)
    if first.gpus and dice.percent(65):
        kind = first.gpus[0] and dice.pick(["a100", "v100"])
        gpus = (kind,) * dice.pick([1, 2, 2, 4])
        other = replace(
            other, gpus=gpus, gpu_cores=first.gpu_cores, shards_per_gpu=first.shards_per_gpu
        )
    first = replace(first, parameters=("Features=red", *dice.some({"Weight=10": 20})))
    other = replace(other, parameters=("Features=blue",))
    others = dice.pick(range(1, count // 2 + 1))
    if dice.percent(30):
        return (first, *dice.shuffled([first] * (count - others - 1) + [other] * others))
    return (first,) * (count - others) + (other,) * others


def _limits(dice: Dice, node: Node) -> list[str]:
    share = node.memory_mb // node.cpus
    memory: dict[Options, int] = {
        (): 2,
        (f"DefMemPerCPU={share // 2}",): 2,
        (f"DefMemPerCPU={share}",): 1,
        (f"MaxMemPerCPU={share}",): 3,
        (f"DefMemPerCPU={share // 2}", f"MaxMemPerCPU={share}"): 4,
        (f"DefMemPerNode={node.memory_mb // 4}",): 1,
        (f"DefMemPerCPU={share // 4}", f"MaxMemPerNode={node.memory_mb // 2}"): 2,
    }
    limits = list(dice.weighted(memory))
    if node.gpus:
        if dice.percent(45):
            limits.append(f"DefCpuPerGPU={dice.count(node.cpus // len(node.gpus))}")
        if not any(limit.startswith("DefMem") for limit in limits) and dice.percent(55):
            limits.append(f"DefMemPerGPU={node.memory_mb // len(node.gpus) // 2}")
    rare = {
        "OverSubscribe=EXCLUSIVE": 6,
        f"MaxCPUsPerNode={node.cpus * 3 // 4}": 4,
        "MaxNodes=2": 4,
        "LLN=YES": 4,
    }
    return limits + dice.some(rare)


def _blockers(dice: Dice, cluster: Cluster) -> tuple[Options, ...]:
    names = dice.shuffled(list(cluster.named_nodes))
    blockers = []
    for name in names[: dice.pick(range(1, max(2, len(names))))]:
        node = cluster.named_nodes[name]
        options = [
            "--partition=busy",
            f"--nodelist={name}",
            dice.pick(["--ntasks=", "--cpus-per-task="]) + str(dice.count(node.cores * 3 // 4)),
            f"--mem={node.memory_mb // dice.pick([2, 4, 8, 16])}",
        ]
        if node.gpus and node.shards_per_gpu and dice.percent(40):
            options.append("--gres=shard:1")
        elif node.gpus and dice.percent(55):
            options.append(f"--gres=gpu:{dice.count(len(node.gpus) // 2)}")
        blockers.append(tuple(options))
    return tuple(blockers)
