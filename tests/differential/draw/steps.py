"""Draws the steps of a job."""

from dataclasses import replace

from ..model import Options, Step
from . import options as shared
from .dice import Dice
from .options import Estimate


def draw_steps(dice: Dice, job: Estimate, whole_node: bool) -> tuple[Step, ...]:
    plain = Step(((),))
    if whole_node and dice.percent(60):
        tasks = max(job.tasks_per_node, dice.count(min(job.node.cores, 4)))
        job = replace(job, tasks_per_node=tasks, cpus_per_task=max(1, job.node.cpus // tasks))
    patterns = {
        "plain": 28,
        "own": 26,
        "sequence": 18,
        "parallel": 17 if job.nodes * job.cpus_per_node > 1 else 4,
        "overlapping": 8,
        "heterogeneous": 14 if job.nodes > 1 else 1,
    }
    match dice.weighted(patterns):
        case "plain":
            return (plain,)
        case "own":
            return (Step((_own(dice, job, whole_node),)),)
        case "sequence":
            first = plain if dice.percent(60) else Step((_own(dice, job, whole_node),))
            return first, Step((_own(dice, job, whole_node),))
        case "parallel":
            parts = [_part(dice, job) for _ in range(dice.pick([2, 2, 3]))]
            if dice.percent(60):
                parts = parts[:1] * len(parts)
            return (*(Step((part,), hold=True) for part in parts[:-1]), Step((parts[-1],)))
        case "overlapping":
            held = dice.pick([(), ("--overlap",), _part(dice, job)])
            return Step((held,), hold=True), Step((("--overlap", *_own(dice, job, whole_node)),))
        case _:
            components = 3 if job.nodes > 2 and dice.percent(30) else 2
            return (Step(tuple(_component(dice, job) for _ in range(components))),)


def _own(dice: Dice, job: Estimate, whole_node: bool) -> Options:
    """Returns the options of a step that may use the whole job."""
    size, options = replace(job), []
    stated = dice.weighted({"": 30, "n": 32, "Nn": 20, "N": 5, "p": 6, "Np": 7})
    if "N" in stated:
        size.nodes = dice.count(job.nodes)
        options.append(f"--nodes={size.nodes}")
        if size.nodes < job.nodes:
            options += dice.some({dice.pick(["--relative=1", "--nodelist=n2", "--exclude=n1"]): 35})
    if "n" in stated:
        tasks = dice.count(size.nodes * dice.pick([job.tasks_per_node] * 3 + [job.cpus_per_node]))
        size.tasks_per_node = -(-tasks // size.nodes)
        options.append(f"--ntasks={tasks}")
    if "p" in stated:
        size.tasks_per_node = dice.count(job.tasks_per_node)
        options.append(f"--ntasks-per-node={size.tasks_per_node}")
    if dice.percent(35):
        size.cpus_per_task = dice.count(job.cpus_per_node // size.tasks_per_node)
        options.append(f"--cpus-per-task={size.cpus_per_task}")
    elif job.gpus_per_node and dice.percent(6):
        options.append(f"--cpus-per-gpu={dice.count(job.cpus_per_node // job.gpus_per_node)}")
    options += _gres(dice, size, 35)
    if size.gpus_per_node and dice.percent(22):
        options.append(shared.gpu_binding(dice, size.gpus_per_node))
    if dice.percent(12):
        options.append(shared.memory(dice, size, job.memory_mb or 200 * job.cpus_per_node))
    if dice.percent(20):
        options.append(shared.cpu_binding(dice, job.node, whole_node))
    elif dice.percent(16 if job.node.threads > 1 else 5):
        options.append(shared.threads(dice, job.node))
    if dice.percent(14):
        options.append(shared.distribution(dice))
    if dice.percent(18):
        options.append(dice.weighted({"--exact": 6, "--exclusive": 3, "--whole": 1}))
    return (*options, *dice.some({"--overcommit": 3, "--ntasks-per-socket=2": 1}))


def _part(dice: Dice, job: Estimate) -> Options:
    """Returns the options of a step that leaves room for others."""
    size = replace(job, nodes=1, tasks_per_node=dice.count(job.tasks_per_node // 2))
    size.gpus_per_node = -(-job.gpus_per_node // 2)
    options = [*dice.some({"--nodes=1": 60}), f"--ntasks={size.tasks}"]
    if dice.percent(80):
        options.append(dice.weighted({"--exact": 3, "--exclusive": 2}))
    if dice.percent(45):
        size.cpus_per_task = dice.count(job.cpus_per_node // size.tasks // 2)
        options.append(f"--cpus-per-task={size.cpus_per_task}")
    options += _gres(dice, size, 75)
    if dice.percent(60 if job.memory_mb else 25):
        options.append(shared.memory(dice, size, job.memory_mb // 2 or 100 * size.cpus_per_node))
    return (*options, *dice.some({"--cpu-bind=cores": 6, "--hint=nomultithread": 3}))


def _component(dice: Dice, job: Estimate) -> Options:
    size = replace(job, nodes=1, tasks_per_node=dice.count(job.tasks_per_node))
    options = [*dice.some({"--nodes=1": 85}), f"--ntasks={size.tasks}"]
    if dice.percent(30):
        options.append(f"--cpus-per-task={dice.count(job.cpus_per_node // size.tasks)}")
    return (*options, *_gres(dice, size, 25))


def _gres(dice: Dice, size: Estimate, chance: int) -> list[str]:
    if not (size.gpus_per_node or size.shards) or not dice.percent(chance):
        return []
    if dice.percent(16):
        size.gpus_per_node = 0
        return [dice.weighted({"--gres=none": 6, "--gres=gpu:0": 1, "--gpus=0": 1})]
    if size.shards:
        return [f"--gres=shard:{dice.count(size.shards)}"]
    if dice.percent(8):
        return [f"--ntasks-per-gpu={dice.pick([1, 1, 2])}"]
    if dice.percent(40):
        size.gpu_type = ""
    options = shared.gpus(dice, size, size.gpus_per_node, has_tasks=True)
    return options + dice.some({"--gres-flags=allow-task-sharing": 3})
