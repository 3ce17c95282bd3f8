"""Draws clusters with switches, blocks, rings or a torus, and jobs that span their nodes."""

from ..model import Cluster, Job, Node, Options, Step
from .dice import Dice


def draw_topology_cluster(dice: Dice) -> Cluster:
    has_blocks = dice.percent(55)
    leaves, size = dice.pick([(2, 4), (3, 3), (4, 2), (4, 3), (5, 2), (6, 2)])
    names = [f"n{number}" for number in range(1, leaves * size + 1)]
    order = dice.shuffled(names) if dice.percent(40) else names
    groups = [",".join(order[at * size : (at + 1) * size]) for at in range(leaves)]
    settings = [
        "SelectTypeParameters=" + ",".join(["CR_Core", *dice.some({"CR_NO_DIST_TOPO_BLOCK": 15})]),
        "TaskPlugin=task/none",
        "TopologyPlugin=topology/" + ("block" if has_blocks else "tree"),
    ]
    if dice.percent(30):
        settings.append(f"TopologyParam={'Block' if has_blocks else 'Switch'}AsNodeRank")
    weights = {(): 3, ("Weight=10",): 1 if dice.percent(25) else 0}
    nodes = tuple(Node(1, 4, 1, 4000, parameters=dice.weighted(weights)) for _ in names)
    busy = dice.shuffled(names)[: dice.pick(range(len(names) // 2))]
    blockers = tuple(
        (f"--nodelist={name}", dice.weighted({"--exclusive": 3, "--ntasks=2": 1})) for name in busy
    )
    if has_blocks and busy and dice.percent(20):
        blockers = ((f"--nodelist={busy[0]}", "--exclusive=topo"),)
    topology = _blocks(dice, groups, size) if has_blocks else _tree(dice, groups)
    if dice.percent(30):
        is_ring = dice.percent(50)
        topology = _rings(dice, order) if is_ring else _torus(dice, order, (size, leaves))
        settings = settings[:2] + ["TopologyPlugin=topology/ring"] * is_ring
        blockers = tuple(it for it in blockers if "--exclusive=topo" not in it)
    return Cluster(nodes, tuple(settings), blockers=blockers, topology=topology)


def _rings(dice: Dice, names: list[str]) -> Options:
    size = len(names) // dice.pick([1, 2])
    rings = (",".join(names[at : at + size]) for at in range(0, len(names), size))
    return tuple(f"RingName=r{at} Nodes={nodes}" for at, nodes in enumerate(rings))


def _torus(dice: Dice, names: list[str], size: tuple[int, int]) -> Options:
    boxes = [(x, y) for x in range(1, size[0] + 1) for y in range(1, size[1] + 1)]
    return (
        "- topology: pods",
        "  cluster_default: true",
        "  torus3d:",
        "    toruses:",
        "      - name: pod",
        f"        dims: {{x: {size[0]}, y: {size[1]}, z: 1}}",
        f"        nodes: {','.join(names)}",
        "        placements:",
        *(f"          - dims: {{x: {x}, y: {y}, z: 1}}" for x, y in dice.shuffled(boxes)[:6]),
    )


def _blocks(dice: Dice, groups: list[str], size: int) -> Options:
    lines = [f"BlockName=b{at} Nodes={nodes}" for at, nodes in enumerate(groups)]
    factors = dice.pick([(), (1,), (1, 2), (1, 4), (1, 2, 4)])
    sizes = ",".join(str(size * factor) for factor in factors)
    return (*lines, f"BlockSizes={sizes}") if sizes else tuple(lines)


def _tree(dice: Dice, groups: list[str]) -> Options:
    lines = [f"SwitchName=s{at} Nodes={nodes}" for at, nodes in enumerate(groups)]
    last, half = len(groups) - 1, len(groups) // 2
    if half < 2 or dice.percent(40):
        return (*lines, f"SwitchName=top Switches=s[0-{last}]")
    lines += [f"SwitchName=m0 Switches=s[0-{half - 1}]", f"SwitchName=m1 Switches=s[{half}-{last}]"]
    return (*lines, "SwitchName=top Switches=m[0-1]") if dice.percent(80) else tuple(lines)


def draw_topology_job(dice: Dice, cluster: Cluster) -> Job:
    names = list(cluster.named_nodes)
    nodes = dice.count(len(names) * 2 // 3)
    has_blocks = cluster.topology[0].startswith("BlockName")
    is_tree = cluster.topology[0].startswith("SwitchName")
    options = [f"--nodes={nodes}" + (f"-{nodes + 2}" if dice.percent(8) else "")]
    options += dice.pick([[], ["--exclusive"], ["--ntasks-per-node=4"], [f"--ntasks={nodes * 2}"]])
    if not is_tree and dice.percent(50):
        sizes = [size for size in (1, 2, 3, 4) if nodes % size == 0 or dice.percent(4)]
        options.append(f"--segment={dice.pick(sizes)}")
        if has_blocks:
            options += dice.some({"--spread-segments": 25, "--consolidate-segments": 25})
    elif dice.percent(12):
        options.append(f"--nodelist={dice.pick(names)}")
    if has_blocks and "--exclusive" not in options and dice.percent(15):
        options.append("--exclusive=topo")
    if is_tree and dice.percent(20):
        options.append(f"--switches={dice.pick([1, 2])}")
    if dice.percent(10):
        options.append(f"--exclude={dice.pick(names)}")
    some = (f"--nodes={max(1, nodes // 2)}", f"--ntasks={max(1, nodes // 2)}")
    steps = [Step(((),)), Step((some,)), Step((some,))]
    return Job(dice.pick(["sbatch", "salloc"]), tuple(options), tuple(steps[: dice.pick([1, 3])]))
