"""Draws a site: slurm.conf, and the commands that create its accounts and reservations."""

from collections.abc import Callable

from ...draw.dice import Dice
from . import limits

PEOPLE = ("alice", "bob", "carol")
COORDINATOR = "carol"
OPERATOR = "olga"

_ENFORCE = {
    "associations,limits,qos": 7,
    "associations,limits,qos,nosteps": 1,
    "associations,limits,qos,safe": 6,
    "limits": 3,
    "safe": 1,
    "associations,qos": 1,
    "associations": 1,
    "": 1,
}
_SETTINGS = {
    "AccountingStoreFlags=job_comment": 40,
    "DependencyParameters=kill_invalid_depend": 15,
    "JobRequeue=0": 5,
    "OverTimeLimit=2": 4,
    "RequeueExit=7": 6,
    "RequeueExitHold=8": 6,
    "SchedulerType=sched/builtin": 5,
    "PrivateData=jobs,usage,users,accounts": 4,
}
_PRIORITY_FLAGS = {
    "NO_FAIR_TREE": 12,
    "ACCRUE_ALWAYS": 8,
    "MAX_TRES": 10,
    "SMALL_RELATIVE_TO_TIME": 6,
    "CALCULATE_RUNNING": 4,
    "NO_NORMAL_PART": 3,
    "NO_NORMAL_QOS": 3,
    "DEPTH_OBLIVIOUS": 3,
}


class Site:
    """A site, with the names that its commands can use."""

    def __init__(self, dice: Dice) -> None:
        self._dice = dice
        self.conf: list[str] = []
        self.setup: list[str] = []
        self.nodes = [f"n{n}" for n in range(1, dice.pick((2, 2, 3, 3, 4)) + 1)]
        self.gpu = dice.pick(("", "", "gpu", "gpu:a100"))
        self.has_licenses = dice.percent(30)
        # The tracked resources beyond the default ones.
        self.resources = sorted({"gres/gpu", f"gres/{self.gpu}"}) if self.gpu else []
        self.resources += ["license/matlab"] if self.has_licenses else []
        self.partitions = ["main", "short", "long"][: dice.pick((1, 2, 2, 3))]
        self.qos = ["normal", "high", "low"][: dice.pick((1, 2, 3, 3))]
        self.accounts = ["physics", "biology", "science"][: dice.pick((2, 3))]
        self.memberships: dict[str, list[str]] = {}
        self.reservations: list[str] = []
        # Each limit that was set, after the entity that has it.
        self.limits: list[tuple[str, str]] = []
        self.preemption = dice.weighted({"": 6, "qos": 2, "partition_prio": 2})
        self._draw_settings()
        self._draw_priority()
        self._draw_nodes()
        self._draw_qos()
        self._draw_accounts()
        for name in self.partitions:
            self._draw_partition(name)
        if dice.percent(22):
            self.setup.append(self.new_reservation())

    def new_reservation(self) -> str:
        dice = self._dice
        self.reservations.append(f"r{len(self.reservations) + 1}")
        extent = [f"Nodes={dice.pick(self.nodes)}"] * 3 + [
            "NodeCnt=1",
            "Nodes=ALL",
            "Nodes=n1 CoreCnt=2",
        ]
        extent += ["Nodes=n2 Licenses=matlab:2"] if self.has_licenses else []
        flags = dice.some(
            {"IGNORE_JOBS": 35, "MAINT": 15, "FLEX": 8, "MAGNETIC": 8, "OVERLAP": 5, "DAILY": 5}
        )
        words = [
            f"scontrol create ReservationName={self.reservations[-1]}",
            f"StartTime={dice.pick(('now', 'now', 'now+4minutes', 'now+20minutes'))}",
            f"Duration={dice.pick((6, 30, 120, 120))}",
            dice.pick(("Users=alice", "Users=alice,bob", "Users=root", "Accounts=physics")),
            dice.pick(extent),
        ]
        return " ".join(words + _listed("Flags", flags))

    def _draw_settings(self) -> None:
        dice = self._dice
        self.conf += _listed("AccountingStorageEnforce", dice.weighted(_ENFORCE).split())
        self.conf += _listed("AccountingStorageTRES", self.resources)
        self.conf += dice.some(_SETTINGS)
        self.conf += dice.some(
            {
                f"EnforcePartLimits={dice.pick(('ALL', 'ANY'))}": 35,
                f"SelectTypeParameters={dice.pick(('CR_Core', 'CR_CPU_Memory'))}": 25,
                "DefMemPerCPU=1000": 85,
            }
        )
        # Without it, FLURM deliberately restarts a requeued job sooner.
        self.conf.append(f"SchedulerParameters=requeue_delay={dice.pick((59, 119))}")
        if self.has_licenses:
            self.conf.append("Licenses=matlab:3,ansys:1")
        if self.preemption:
            mode = dice.weighted({"REQUEUE": 6, "CANCEL": 3, "SUSPEND,GANG": 1})
            self.conf += [f"PreemptType=preempt/{self.preemption}", f"PreemptMode={mode}"]
            self.conf += dice.some({"PreemptExemptTime=3:00": 10})

    def _draw_priority(self) -> None:
        dice = self._dice
        if dice.percent(25):
            self.conf += dice.some({"PriorityType=priority/basic": 30})
            return
        chances = {
            "Age": 70,
            "Fairshare": 60,
            "QOS": 70,
            "Partition": 50,
            "JobSize": 40,
            "Assoc": 15,
        }
        for factor in dice.some(chances):
            self.conf.append(f"PriorityWeight{factor}={dice.pick((1000, 10000, 100000))}")
        tres = "PriorityWeightTRES=cpu=1000,mem=2000" + (",gres/gpu=3000" if self.gpu else "")
        self.conf += dice.some({tres: 20, "PriorityMaxAge=60": 40, "PriorityFavorSmall=YES": 10})
        self.conf += _listed("PriorityFlags", dice.some(_PRIORITY_FLAGS))

    def _draw_nodes(self) -> None:
        for name in self.nodes:
            gres = f" Gres={self.gpu}:2" if self.gpu and name in self.nodes[-2:] else ""
            features = " Features=fast" if name == "n2" else ""
            self.conf.append(f"NodeName={name} CPUs=4 RealMemory=8000{gres}{features}")

    def _draw_limits(
        self, entity: str, draw: Callable[[Dice, list[str]], str], chance: int
    ) -> list[str]:
        count = self._dice.pick((1, 1, 2)) if self._dice.percent(chance) else 0
        drawn = [draw(self._dice, self.resources) for _ in range(count)]
        self.limits += [(entity, limit) for limit in drawn]
        return drawn

    def _draw_qos(self) -> None:
        dice = self._dice
        for name in self.qos:
            words = self._draw_limits(f"qos {name}", limits.qos_limit, 50)
            priority = {"low": 1, "normal": 10, "high": 100}[name]
            factor = dice.pick((0, 0.5, 2))
            words += dice.some(
                {f"Priority={priority}": 75, f"UsageFactor={factor}": 12, "LimitFactor=2": 3}
            )
            words += _listed("Flags", dice.some(limits.QOS_FLAGS))
            if self.preemption == "qos":
                mode = dice.pick(("cancel", "requeue"))
                words += dice.some({"GraceTime=120": 30, f"PreemptMode={mode}": 30})
            if name != "normal":
                self._manage(f"add qos {name}", *words)
            elif words:
                self._manage("modify qos normal set", *words)
        if self.preemption == "qos" and "high" in self.qos:
            self._manage(f"modify qos high set Preempt={','.join(self.qos[::2])}")
        if self.preemption == "qos" and "low" in self.qos:
            self._manage("modify qos normal set Preempt=low")

    def _draw_accounts(self) -> None:
        dice = self._dice
        for name in reversed(self.accounts):
            words = self._draw_limits(f"account {name}", limits.association_limit, 35)
            if name != "science" and "science" in self.accounts and dice.percent(80):
                words += ["Parent=science", *dice.some({f"QOS={','.join(self.qos)}": 20})]
            else:
                words += dice.some({f"QOS={','.join(self.qos)}": 92})
            words += dice.some({f"Fairshare={dice.pick((2, 10, 30, 100, 'parent'))}": 50})
            self._manage(f"add account {name}", *words)
        for name in PEOPLE:
            own = dice.pick((["physics"], ["physics"], ["biology"], ["physics", "biology"]))
            self.memberships[name] = own
            words = self._draw_limits(f"user {name}", limits.association_limit, 25)
            words += dice.some(
                {
                    f"Fairshare={dice.pick((0, 5, 20, 'parent', 'parent'))}": 25,
                    f"Priority={dice.pick((5, 10))}": 12,
                    f"DefaultQOS={dice.pick(self.qos)}": 12,
                    f"Partition={','.join(self.partitions[:2])}": 6,
                }
            )
            self._manage(f"add user {name} Account={','.join(own)} DefaultAccount={own[0]}", *words)
        self._manage(f"add user {OPERATOR} Account=biology AdminLevel=Operator")
        self._manage(f"add coordinator Account={dice.pick(self.accounts[::2])} Names={COORDINATOR}")

    def _draw_partition(self, name: str) -> None:
        dice = self._dice
        words = [f"PartitionName={name}"]
        if name == "main":
            words += ["Nodes=ALL Default=YES"]
        else:
            words += [f"Nodes={dice.pick(('ALL', 'ALL', 'n[1-2]', self.nodes[-1]))}"]
            access = (
                "AllowAccounts=physics",
                "DenyAccounts=biology",
                "AllowQos=normal",
                "DenyQos=normal",
                "AllowGroups=alice",
                "MinNodes=2",
            )
            words += dice.some({dice.pick(access): 25})
        weights = "CPU=1,Mem=0.5G" + (",GRES/gpu=4" if self.gpu else "")
        words += dice.some(
            {
                f"MaxTime={10 if name == 'short' else dice.pick((60, 1440))}": 65,
                f"DefaultTime={dice.pick((5, 10))}": 30,
                f"MaxNodes={dice.pick((1, 2))}": 10,
                "MaxMemPerCPU=2000": 6,
                f"PriorityJobFactor={dice.pick((2, 10))}": 35,
                f"TRESBillingWeights={weights}": 20,
            }
        )
        is_tiered = self.preemption == "partition_prio"
        if is_tiered or dice.percent(15):
            words.append(f"PriorityTier={('long', 'main', 'short').index(name) + 1}")
        if is_tiered:
            mode = dice.pick(("OFF", "CANCEL", "REQUEUE"))
            words += dice.some({"GraceTime=120": 30, f"PreemptMode={mode}": 25})
        self.conf.append(" ".join(words))
        if dice.percent(22):
            drawn = self._draw_limits(f"qos p{name}", limits.qos_limit, 100)
            self._manage(f"add qos p{name}", *drawn, *dice.some({"Flags=DenyOnLimit": 25}))
            # slurmctld does not start if slurm.conf names a QOS that does not exist yet.
            self.setup.append(f"scontrol update PartitionName={name} QOS=p{name}")

    def _manage(self, *words: str) -> None:
        self.setup.append(" ".join(("sacctmgr -i", *words)))


def _listed(key: str, values: list[str]) -> list[str]:
    return [f"{key}={','.join(values)}"] if values else []
