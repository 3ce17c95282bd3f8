"""Draws a cluster and the jobs that keep it busy."""

from dataclasses import dataclass, replace

from ..draw.clusters import draw_cluster
from ..draw.dice import Dice
from ..draw.jobs import draw_job
from ..model import Cluster, Options

_SUBMISSIONS = 20
_NAMES = ("train", "a|b", "two words")
_COMPONENTS = (("--ntasks=2",), ("--cpus-per-task=2", "--mem=500"), ("--nodes=1", "--exclusive"))


@dataclass(frozen=True)
class Submission:
    """A call of sbatch. Times are minutes."""

    at: int
    user: str
    options: Options
    directives: Options
    """The options in `#SBATCH` lines, which accounting does not record."""
    runs_for: int
    requeue_after: int | None


@dataclass(frozen=True)
class Workload:
    """A drawn workload is named SEED/NUMBER."""

    name: str
    cluster: Cluster
    submissions: tuple[Submission, ...]
    is_plain: bool
    """Whether its nodes are equal, and its jobs use common options. Those with odd numbers do."""


def draw_workload(name: str) -> Workload:
    dice = Dice(f"replay {name}")
    is_plain = int(name.partition("/")[2]) % 2 == 1
    cluster, at, submissions = _cluster(dice, is_plain), 1, []
    for number in range(1, _SUBMISSIONS + 1):
        submissions.append(_submission(dice, _request(dice, cluster, is_plain), at, number))
        at += dice.pick((0, 2, 2, 2, 4))
    return Workload(name, cluster, tuple(submissions), is_plain)


def _cluster(dice: Dice, is_plain: bool) -> Cluster:
    cluster = draw_cluster(dice)
    if is_plain:
        cluster = replace(cluster, nodes=cluster.nodes[:1] * len(cluster.nodes))
    settings = [line for line in cluster.settings if not line.startswith("TaskPlugin")]
    types = {kind for node in cluster.nodes for kind in node.gpus}
    tracked = [f"gres/gpu:{kind}" for kind in sorted(types) if kind and dice.percent(70)]
    tracked += ["gres/gpu"] * bool(types) + ["gres/shard"] * bool(cluster.nodes[0].shards_per_gpu)
    settings.append(f"AccountingStorageTRES={','.join([*tracked, 'license/tool'])}")
    settings += ["SchedulerParameters=requeue_delay=59", "Licenses=tool:2"]
    settings += dice.some({"PriorityType=priority/basic": 40, "PriorityWeightAge=100000": 50})
    return replace(cluster, settings=tuple(settings), blockers=())


def _request(dice: Dice, cluster: Cluster, is_plain: bool) -> list[str]:
    licenses = dice.some({"--licenses=tool": 8})
    if not is_plain:
        options = draw_job(dice, cluster).options
        return [it for it in options if not it.startswith(("--cpu-bind", "--exact"))] + licenses
    node = dice.pick(cluster.nodes)
    nodes = min(dice.pick((1, 1, 2, 3)), len(cluster.nodes))
    chances = {
        f"--mem={node.memory_mb // dice.pick((2, 4, 8))}": 50,
        f"--gres=gpu:{dice.count(len(node.gpus))}": 50 if node.gpus else 0,
        "--exclusive": 20,
        "--partition=limited": 20,
    }
    shape = [f"--nodes={nodes}", "--ntasks-per-node=1", f"--cpus-per-task={dice.count(node.cpus)}"]
    return shape + dice.some(chances) + licenses


def _submission(dice: Dice, request: list[str], at: int, number: int) -> Submission:
    runs_for = dice.pick((4, 6, 10, 16))
    options = [f"--time={runs_for + dice.pick((3, 9, 41))}", f"--job-name={dice.pick(_NAMES)}"]
    kind = dice.weighted({"plain": 12, "array": 2, "hetjob": 2, "requeue": 2, "dependent": 4})
    directives = request if kind != "hetjob" and dice.percent(60) else []
    if kind == "array":
        options.append("--array=" + dice.pick(("1-3", "1-4%2")))
    elif kind == "dependent" and number > 1:
        condition = dice.pick(("afterok", "afterany", "after"))
        options.append(f"--dependency={condition}:J{dice.pick(range(max(1, number - 4), number))}")
    if kind == "hetjob":
        options += [*dice.pick(_COMPONENTS), ":", options[0], *dice.pick(_COMPONENTS)]
    elif not directives:
        options += request
    user, requeue_after = dice.pick(("alice", "bob")), 2 if kind == "requeue" else None
    return Submission(at, user, tuple(options), tuple(directives), runs_for, requeue_after)
