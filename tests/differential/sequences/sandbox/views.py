"""The queries whose output is compared after a command."""

from ...conf import DIRECTORY
from .clients import run
from .clock import Clock

_LIMITS = (
    "GrpJobs,GrpJobsAccrue,GrpSubmit,GrpTRES,GrpTRESMins,GrpTRESRunMins,GrpWall,"
    "MaxTRES,MaxTRESMins,MaxTRESPerNode,MaxWall,MinPrioThresh,Priority"
)
_ASSOCIATION = (
    "Account,User,Partition,ParentName,Lineage,Share,QOS,DefaultQOS,Comment,"
    "MaxJobs,MaxJobsAccrue,MaxSubmit"
)
_QOS = (
    "Name,Description,Flags,GraceTime,Preempt,PreemptMode,PreemptExemptTime,UsageFactor,UsageThres,"
    "LimitFactor,MinTRES,MaxTRESPU,MaxTRESPA,MaxJobsPU,MaxJobsPA,MaxSubmitPU,MaxSubmitPA,"
    "MaxJobsAccruePU,MaxJobsAccruePA,MaxTRESRunMinsPU,MaxTRESRunMinsPA"
)
_SACCT = "sacct --allusers --duplicates --starttime=2026-01-01 --endtime=2026-02-01"
_ENTITIES = ("job", "node", "partition", "reservation", "licenses")

ALWAYS = {
    "sacct": f"{_SACCT} --parsable2 --delimiter=\x01 --format=ALL",
    "sprio": "sprio --format=%i|%r|%n|%u|%o|%Y|%S|%A|%B|%F|%J|%P|%Q|%N|%T|%a|%b|%f|%j|%p|%q|%t",
    "sshare": "sshare --all --long --parsable2 --partition",
}
_CATALOG = {
    "assoc": f"sacctmgr -P show association format={_ASSOCIATION},{_LIMITS}",
    "qos": f"sacctmgr -P show qos format={_QOS},{_LIMITS}",
    "user": "sacctmgr -P show user withcoord format=User,DefaultAccount,AdminLevel,Coordinators",
    "account": "sacctmgr -P show account withcoord",
}
FINAL = {
    "squeue-json": "squeue --all --states=all --json",
    "sacct-json": f"{_SACCT} --json",
    "jobcomp": f"cat {DIRECTORY}/jobcomp",
    "files": "ls",
}


def catalog(release: str) -> dict[str, str]:
    """Returns the queries of the accounting catalog, with the columns that a release has."""
    if release != "22.05":
        return _CATALOG
    return _CATALOG | {"assoc": _CATALOG["assoc"].replace("Lineage,", "").replace("Comment,", "")}


def read(clock: Clock, queries: dict[str, str]) -> dict[str, str]:
    """Returns the output of `scontrol show` and of `queries`."""
    shown = run(
        clock,
        ["scontrol", "--all", "--details"],
        text="".join(f"show {name}\n" for name in _ENTITIES),
    )
    return {"scontrol": shown.stdout} | {
        name: run(clock, query.split()).stdout for name, query in queries.items()
    }
