"""Limits and other attributes of associations and QOS, in sacctmgr's syntax."""

from ...draw.dice import Dice

_SHARED = {
    "GrpJobs": 4,
    "GrpSubmitJobs": 2,
    "GrpJobsAccrue": 1,
    "GrpTRES": 8,
    "GrpTRESMins": 5,
    "GrpTRESRunMins": 3,
    "GrpWall": 2,
    "MaxTRESPerJob": 5,
    "MaxTRESPerNode": 2,
    "MaxTRESMinsPerJob": 2,
    "MaxWall": 5,
    "MinPrioThresh": 1,
}
_ASSOCIATION = _SHARED | {"MaxJobs": 5, "MaxSubmitJobs": 4, "MaxJobsAccrue": 1}
_QOS = _SHARED | {
    "MaxJobsPerUser": 5,
    "MaxJobsPerAccount": 2,
    "MaxSubmitJobsPerUser": 4,
    "MaxSubmitJobsPerAccount": 2,
    "MaxJobsAccruePerUser": 1,
    "MaxJobsAccruePerAccount": 1,
    "MaxTRESPerUser": 7,
    "MaxTRESPerAccount": 3,
    "MinTRESPerJob": 2,
    "MaxTRESRunMinsPerUser": 1,
    "MaxTRESRunMinsPerAccount": 1,
}
QOS_FLAGS = {
    "DenyOnLimit": 25,
    "OverPartQOS": 10,
    "PartitionTimeLimit": 8,
    "PartitionMaxNodes": 4,
    "PartitionMinNodes": 3,
    "NoDecay": 5,
    "NoReserve": 3,
    "RequiresReservation": 2,
    "UsageFactorSafe": 3,
}


def association_limit(dice: Dice, resources: list[str]) -> str:
    return _limit(dice, dice.weighted(_ASSOCIATION), resources)


def qos_limit(dice: Dice, resources: list[str]) -> str:
    return _limit(dice, dice.weighted(_QOS), resources)


def _limit(dice: Dice, name: str, resources: list[str]) -> str:
    factor = 0 if dice.percent(8) else 1
    if "Wall" in name:
        return f"{name}={factor * dice.pick((3, 5, 10, 30, 60))}"
    if "Prio" in name:
        return f"{name}={factor * dice.pick((10, 1000))}"
    if "TRES" not in name:
        return f"{name}={factor * dice.pick((2, 3, 5) if 'Submit' in name else (1, 1, 2, 3))}"
    if "Mins" in name:
        factor *= dice.pick((3, 10, 30, 100))
    amounts = {"cpu": (2, 3, 4, 6, 8), "billing": (2, 4, 8), "mem": (2000, 4096, 8000, 12000)}
    kinds = ["cpu", "cpu", "cpu", "mem", "node", "billing", *resources, *resources[:1]]
    chosen = sorted({dice.pick(kinds) for _ in range(dice.pick((1, 1, 1, 2)))})
    counts = (f"{kind}={factor * dice.pick(amounts.get(kind, (1, 2)))}" for kind in chosen)
    return f"{name}={','.join(counts)}"
