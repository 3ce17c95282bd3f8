"""The configurations of the node. Paths are Slurm's defaults, because every run has a new root."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

NODE = "n1"
USER = 4001
SITE = Path("/site")
"""Holds all that is not observed: the controller's state, the logs and the probes."""
HOOKS = (
    *("Prolog", "Epilog", "TaskProlog", "TaskEpilog"),
    *("HealthCheckProgram", "RebootProgram", "UnkillableStepProgram"),
)
NAMESPACE_HOOKS = ("InitScript", "CloneNSScript", "CloneNSEpilog")

_FIXED = f"""\
ClusterName=view
SlurmctldHost={NODE}(127.0.0.1)
SlurmUser=root
StateSaveLocation={SITE}/state
SlurmctldPidFile={SITE}/slurmctld.pid
SlurmctldParameters=enable_configless
SlurmdSpoolDir=/var/spool/slurmd
SlurmdPidFile=/run/slurmd.pid
SlurmdLogFile={SITE}/log/node
SlurmdParameters=config_overrides
SelectType=select/cons_tres
SelectTypeParameters=CR_Core_Memory
SchedulerParameters=batch_sched_delay=0,sched_interval=1
DefMemPerCPU=200
MpiDefault=none
GresTypes=gpu
HealthCheckInterval=10
HealthCheckTimeout=9
KillWait=2
UnkillableStepTimeout=10
NodeName={NODE} NodeAddr=127.0.0.1 CPUs=2 Sockets=1 CoresPerSocket=2 RealMemory=1000 Gres=gpu:1
PartitionName=main Nodes=ALL Default=YES MaxTime=60
"""
_CGROUPS = (
    "ProctrackType=proctrack/cgroup",
    "TaskPlugin=task/cgroup,task/affinity",
    "JobAcctGatherType=jobacct_gather/cgroup",
    "PrologFlags=Contain",
)
_V1 = (
    "CgroupPlugin=cgroup/v1",
    *("ConstrainCores=yes", "ConstrainRAMSpace=yes", "ConstrainDevices=yes"),
)
# A host with v1 controllers has none in v2, so these configurations only track processes.
_TRACKING = ("ProctrackType=proctrack/cgroup", "PrologFlags=Contain")
_V2 = ("CgroupPlugin=cgroup/v2", "IgnoreSystemd=yes")


@dataclass(frozen=True)
class Configuration:
    """The mounted cgroup hierarchies, and the lines of slurm.conf and cgroup.conf."""

    hierarchies: Literal["v1", "hybrid", "v2"]
    slurm: tuple[str, ...]
    cgroup: tuple[str, ...]
    configless: bool = False
    has_hooks: bool = True
    variables: dict[str, str] = field(default_factory=dict)
    """Of the node daemon."""
    umask: int = 0o027
    """Likewise. slurmd applies it to the files of a configless node, which users must read."""

    def files(self) -> dict[str, str]:
        def hooks(names: tuple[str, ...]) -> list[str]:
            return [f"{name}={SITE}/bin/{name}" for name in names if self.has_hooks]

        namespace = " ".join(["BasePath=/var/spool/jobs", *hooks(NAMESPACE_HOOKS)])
        return {
            "slurm.conf": _FIXED + "\n".join([*hooks(HOOKS), *self.slurm, ""]),
            "cgroup.conf": "\n".join([*self.cgroup, ""]),
            "gres.conf": "Name=gpu File=/dev/full\n",
            "job_container.conf": f"AutoBasePath=true\n{namespace}\n",
        }


CONFIGURATIONS = {
    "plain": Configuration("hybrid", ("ProctrackType=proctrack/pgid",), ("CgroupPlugin=disabled",)),
    "v1": Configuration("v1", _CGROUPS, _V1, variables={"SLURMSTEPD_OOM_ADJ": "50"}),
    "hybrid-tmpfs": Configuration("hybrid", (*_CGROUPS, "NamespaceType=namespace/tmpfs"), _V1),
    "v2-job-ids": Configuration("v2", _TRACKING, (*_V2, "CgroupJobIdPaths=yes")),
    "v2-configless": Configuration("v2", _TRACKING, _V2, configless=True, umask=0o022),
}
