"""The configuration files of a cluster. Slurm and FLURM read the same ones."""

from collections import Counter
from itertools import groupby
from pathlib import Path

from .model import Cluster, Node, Side

# Every cluster has its own namespaces, so paths, names and ports are constants.
DIRECTORY = Path("/run/differential")
HOST = "login"
CONTROLLER_PORT = 6817
FIRST_NODE_PORT = 7001

FIXED = f"""\
ClusterName=differential
SlurmctldHost={HOST}(127.0.0.1)
SlurmctldPort={CONTROLLER_PORT}
SlurmUser=root
AuthType=auth/none
CredType=cred/none
StateSaveLocation={DIRECTORY}/state
SlurmdSpoolDir={DIRECTORY}/spool/%n
SlurmctldPidFile={DIRECTORY}/slurmctld.pid
SlurmdPidFile={DIRECTORY}/slurmd-%n.pid
ProctrackType=proctrack/pgid
JobAcctGatherType=jobacct_gather/none
PriorityType=priority/multifactor
SelectType=select/cons_tres
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=1,bf_interval=10800
MessageTimeout=60
MpiDefault=none
ReturnToService=2
"""


def node_line(name: str, node: Node) -> str:
    """Returns a node's line of slurm.conf, without its address."""
    words = [
        f"NodeName={name} CPUs={node.cpus} Sockets={node.sockets}",
        f"CoresPerSocket={node.cores_per_socket} ThreadsPerCore={node.threads}",
        f"RealMemory={node.memory_mb}",
    ]
    gres = [f"gpu:{kind}:{n}" if kind else f"gpu:{n}" for kind, n in Counter(node.gpus).items()]
    if gres and node.shards_per_gpu:
        gres.append(f"shard:{node.shards_per_gpu * len(node.gpus)}")
    if gres:
        words.append("Gres=" + ",".join(gres))
    return " ".join([*words, *node.parameters])


def gres_lines(name: str, node: Node) -> list[str]:
    """Returns a node's lines of gres.conf. GPUs are spread evenly over the sockets."""

    def type_and_socket(index: int) -> tuple[str, int]:
        return node.gpus[index], index * node.sockets // len(node.gpus) if node.gpu_cores else 0

    lines = []
    for (kind, socket), group in groupby(range(len(node.gpus)), type_and_socket):
        first, *others = group
        suffix = f"[{first}-{others[-1]}]" if others else str(first)
        line = f"NodeName={name} Name=gpu" + (f" Type={kind}" if kind else "")
        line += f" File={DIRECTORY}/gpu{suffix}"
        if node.gpu_cores:
            core = socket * node.cores_per_socket
            line += f" Cores={core}-{core + node.cores_per_socket - 1}"
        lines.append(line)
    if node.gpus and node.shards_per_gpu:
        lines.append(f"NodeName={name} Name=shard Count={node.shards_per_gpu * len(node.gpus)}")
    return lines


def files(cluster: Cluster, side: Side) -> dict[str, str]:
    """Returns the text of each configuration file."""
    nodes = cluster.named_nodes.items()
    node_lines = [
        f"{node_line(name, node)} NodeAddr=127.0.0.1 Port={port}"
        for port, (name, node) in enumerate(nodes, FIRST_NODE_PORT)
    ]
    lines = [*cluster.settings, *node_lines, *cluster.partitions]
    # 22.05 cannot disable the plugin, but does not use it with this configuration.
    cgroup = "cgroup/v1" if side == Side("22.05") else "disabled"
    topology = "".join(f"{line}\n" for line in cluster.topology)
    return {
        **({f"topology.{'yaml' if topology[0] == '-' else 'conf'}": topology} if topology else {}),
        "slurm.conf": FIXED + "".join(f"{line}\n" for line in lines),
        "gres.conf": "".join(f"{line}\n" for node in nodes for line in gres_lines(*node)),
        "cgroup.conf": f"CgroupPlugin={cgroup}\n",
        "flurm.conf": f"RunDir={DIRECTORY}/run\n",
    }


def describe(cluster: Cluster) -> str:
    """Returns what distinguishes a cluster from others."""
    lines = [" ".join(cluster.settings), *cluster.partitions]
    for node, group in groupby(cluster.named_nodes, cluster.named_nodes.__getitem__):
        names = ",".join(group)
        apart = node.threads > 1 and not node.adjacent_threads
        lines.append(node_line(names, node) + (f" # threads {node.cores} apart" if apart else ""))
        lines += ["  " + line.split(" ", 1)[1] for line in gres_lines(names, node)]
    lines += cluster.topology
    lines += ["busy with: salloc " + " ".join(options) for options in cluster.blockers]
    return "\n".join(lines)
