"""The configuration files of a site. Slurm and FLURM read the same ones."""

import re

from .. import conf
from ..conf import DIRECTORY, HOST
from ..model import Cluster, Side

STORAGE_PORT = 6819
DATABASE_PORT = 3306
# No other number in any output looks like a job ID.
FIRST_JOB_ID = 7_654_001
JOB_ID = r"(?<!\d)(?<!\d\.)7654\d{3}(?!\d)"
JWT_KEY = "the key of a sandbox without a network"
SCRIPT = DIRECTORY / "job"

_JWT = f"AuthAltTypes=auth/jwt\nAuthAltParameters=jwt_key={DIRECTORY}/jwt.key\n"
# CompleteWait keeps the schedulers from racing with the nodes that clean up after a job.
_DEFAULTS = f"""\
AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost={HOST}
AccountingStoragePort={STORAGE_PORT}
CompleteWait=300
FirstJobId={FIRST_JOB_ID}
GresTypes=gpu
JobCompType=jobcomp/filetxt
JobCompLoc={DIRECTORY}/jobcomp
MailProg=/bin/true
MinJobAge=86400
PriorityCalcPeriod=1
PriorityDecayHalfLife=0
PriorityUsageResetPeriod=NONE
ReturnToService=1
SlurmdTimeout=0
{_JWT}"""
# A site's own values are added to these. Few threads make the check for idleness cheap.
_THREADS = "conmgr_threads=2,threadpool=disabled"
_PARAMETERS = {
    "SchedulerParameters": "sched_interval=0",
    "SlurmctldParameters": _THREADS,
    "SlurmdParameters": f"config_overrides,{_THREADS}",
}
_SLURMDBD = f"""\
AuthType=auth/none
DbdHost={HOST}
DbdPort={STORAGE_PORT}
MessageTimeout=60
PidFile={DIRECTORY}/slurmdbd.pid
SlurmUser=root
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StoragePort={DATABASE_PORT}
{_JWT}"""


def files(cluster: Cluster, side: Side, is_embedded: bool) -> dict[str, str]:
    """Returns the text of each configuration file."""
    texts = conf.files(Cluster(cluster.nodes, (), cluster.partitions), side)
    values = dict(line.split("=", 1) for line in (conf.FIXED + _DEFAULTS).splitlines())
    values |= _PARAMETERS
    for key, value in (line.split("=", 1) for line in cluster.settings):
        values[key] = f"{values[key]},{value}" if key in _PARAMETERS else value
    settings = "".join(f"{key}={value}\n" for key, value in values.items())
    texts["slurm.conf"] = texts["slurm.conf"].replace(conf.FIXED, settings)
    texts["jwt.key"] = JWT_KEY
    if is_embedded:
        texts["flurm.conf"] += "AccountingStorage=embedded\n"
    else:
        shared = (
            f"{key}={values[key]}\n" for key in ("PrivateData", "TrackWCKey") if key in values
        )
        text = _SLURMDBD + "".join(shared)
        texts["slurmdbd.conf"] = with_sqlite(text) if side.flurm else text
    return texts


def with_sqlite(slurmdbd_conf: str) -> str:
    """Returns flurmdbd's configuration."""
    storage = f"StorageType=accounting_storage/sqlite\nStorageLoc={DIRECTORY}/accounting.db\n"
    return re.sub("(?m)^Storage.*\n", "", slurmdbd_conf) + storage
