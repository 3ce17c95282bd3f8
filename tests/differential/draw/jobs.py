"""Draws jobs."""

from ..model import Cluster, Job
from . import options as shared
from .dice import Dice
from .options import Estimate
from .steps import draw_steps

# Which of the node count (N), task count (n) and tasks per node (p) a job states.
COUNTS = {"": 13, "n": 24, "N": 10, "Nn": 20, "Np": 24, "p": 3, "np": 4, "Nnp": 2}
FLAGS = {
    "--overcommit": 3,
    "--oversubscribe": 1,
    "--spread-job": 1.5,
    "--contiguous": 1,
    "--partition=limited": 22,
}


def draw_job(dice: Dice, cluster: Cluster) -> Job:
    command = dice.weighted({"sbatch": 45, "salloc": 25, "srun": 30})
    node = dice.pick(cluster.nodes)
    size = Estimate(node)
    with_gpus = bool(node.gpus) and dice.percent(70)
    usable = sum(bool(other.gpus) or not with_gpus for other in cluster.nodes)
    stated = dice.weighted(COUNTS)
    options = _counts(dice, size, stated, usable)
    cpus = node.cpus
    if dice.percent(24 if node.threads > 1 else 8):
        options.append(shared.threads(dice, node))
        cpus = node.cores
    if with_gpus:
        options += _gres(dice, size, has_tasks="n" in stated or "p" in stated)
    elif node.gpus and dice.percent(4):
        options.append("--gres=none")
    if size.gpus_per_node and dice.percent(22):
        per_gpu = dice.count(cpus // size.gpus_per_node)
        size.cpus_per_task = max(1, per_gpu * size.gpus_per_node // size.tasks_per_node)
        options.append(f"--cpus-per-gpu={per_gpu}")
    elif dice.percent(50):
        size.cpus_per_task = dice.count(cpus // size.tasks_per_node)
        form = dice.weighted({"--cpus-per-task=": 40, "--tres-per-task=cpu=": 1})
        options.append(f"{form}{size.cpus_per_task}")
    if dice.percent(45):
        options.append(shared.memory(dice, size, node.memory_mb))
    if dice.percent(15):
        options.append(dice.weighted({"--exclusive": 15, "--exclusive=user": 1}))
    options += _placement(dice, cluster, size) + dice.some(FLAGS)
    whole_node = "--exclusive" in options
    if command != "srun":
        return Job(command, tuple(options), draw_steps(dice, size, whole_node))
    if dice.percent(18):
        options.append(shared.cpu_binding(dice, node, whole_node))
    return Job(command, (*options, *dice.some({"--exact": 3})))


def _counts(dice: Dice, size: Estimate, stated: str, usable_nodes: int) -> list[str]:
    options = []
    if "N" in stated or stated == "np":
        size.nodes = min(dice.weighted({1: 8, 2: 10, 3: 3, 4: 1}), usable_nodes + dice.percent(5))
    if "n" in stated or "p" in stated:
        size.tasks_per_node = dice.count(min(size.node.cpus, 16 // size.nodes))
    tasks = size.tasks
    if size.nodes > 1 and size.tasks_per_node > 1 and dice.percent(25):
        tasks -= 1
    if stated == "n" and usable_nodes > 1 and dice.percent(30):
        # More than one node holds, once the tasks have their CPUs.
        tasks = dice.pick([tasks * 2, tasks * 2 + 1, min(size.node.cpus, 16) + 2])
    if "N" in stated and dice.percent(10):
        options.append(f"--nodes={size.nodes}-{size.nodes + dice.pick([1, 2])}")
        options += dice.some({"--use-min-nodes": 15})
    elif "N" in stated:
        options.append(f"--nodes={size.nodes}")
    if "n" in stated:
        options.append(f"--ntasks={tasks}")
    if "p" in stated:
        options.append(f"--ntasks-per-node={size.tasks_per_node}")
    return options


def _gres(dice: Dice, size: Estimate, has_tasks: bool) -> list[str]:
    node = size.node
    kind = dice.pick(node.gpus) if dice.percent(35) else ""
    size.gpu_type = kind and f"{kind}:"
    if node.shards_per_gpu and dice.percent(40):
        size.shards = dice.count(node.shards_per_gpu + dice.percent(15))
        if has_tasks and dice.percent(25):
            return ["--tres-per-task=gres/shard=1"]
        return [f"--gres=shard:{size.gpu_type}{size.shards}"]
    if len(set(node.gpus)) > 1 and dice.percent(5):
        size.gpus_per_node = 2
        return [dice.pick(["--gres=gpu:v100:1,gpu:a100:1", "--gpus-per-node=a100:1,v100:1"])]
    if has_tasks and dice.percent(3):
        per_gpu = dice.pick([1, 2])
        size.gpus_per_node, size.gpu_type = max(1, size.tasks_per_node // per_gpu), ""
        return [f"--ntasks-per-gpu={per_gpu}"]
    options = shared.gpus(dice, size, node.gpus.count(kind) or len(node.gpus), has_tasks)
    if dice.percent(2 if has_tasks else 25):
        per_gpu = dice.pick([1, 1, 2])
        size.tasks_per_node = per_gpu * size.gpus_per_node
        options.append(f"--ntasks-per-gpu={per_gpu}")
    if dice.percent(16):
        options.append(shared.gpu_binding(dice, size.gpus_per_node))
    if dice.percent(12 if node.gpu_cores else 3):
        options.append(
            "--gres-flags=" + dice.weighted({"enforce-binding": 2, "disable-binding": 1})
        )
    return options


def _placement(dice: Dice, cluster: Cluster, size: Estimate) -> list[str]:
    node, names = size.node, dice.shuffled(list(cluster.named_nodes))
    options = [shared.distribution(dice)] if dice.percent(13) else []
    if dice.percent(6):
        options.append("--nodelist=" + ",".join(names[: size.nodes + dice.pick([0, 0, 0, 0, 1])]))
    elif len(names) > size.nodes and dice.percent(4):
        options.append(f"--exclude={names[0]}")
    elif node.parameters and dice.percent(8):
        options.append("--constraint=" + dice.pick(["red", "red", "blue", "red|blue"]))
    sockets, cores = dice.count(node.sockets), dice.count(node.cores_per_socket)
    per_socket = -(-size.tasks_per_node // dice.count(node.sockets))
    return options + dice.some(
        {
            f"--ntasks-per-socket={per_socket}": 4,
            f"--sockets-per-node={sockets}": 1.5,
            f"--cores-per-socket={cores}": 1.5,
            f"--extra-node-info={sockets}:{cores}{dice.pick(['', ':1'])}": 1,
            f"--mincpus={dice.count(node.cpus)}": 2,
        }
    )
