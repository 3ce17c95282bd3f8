"""Commands that change or query the site."""

import re

from ...draw.dice import Dice
from . import limits
from .site import COORDINATOR, OPERATOR, PEOPLE, Site


def administrator(dice: Dice) -> str:
    return dice.weighted({"root": 10, OPERATOR: 4, COORDINATOR: 4, "alice": 1})


def sacctmgr(dice: Dice, site: Site) -> str:
    user, account, qos = dice.pick(PEOPLE), dice.pick(site.accounts), dice.pick(site.qos)
    association = dice.pick(
        (
            f"account {account}",
            f"user {user}",
            f"user {user} where Account={site.memberships[user][0]}",
        )
    )
    entity, limit = dice.pick(site.limits or [(association, "MaxJobs=1")])
    changes = {
        f"modify {association} set {limits.association_limit(dice, site.resources)}": 8,
        f"modify qos {qos} set {limits.qos_limit(dice, site.resources)}": 6,
        f"modify {entity} set " + re.sub(r"=\d+", "=-1", limit): 6,
        f"modify {association} set Fairshare={dice.pick((3, 50, 'parent'))}": 2,
        f"modify {association} set QOS{dice.pick(('=', '+=', '-='))}{qos}": 3,
        f"modify {association} set DefaultQOS={qos}": 1,
        f"modify account {account} set RawUsage=0": 1,
        f"modify account biology set Parent={dice.pick(('root', 'physics'))}": 1,
        f"modify user {user} set DefaultAccount={account}": 1,
        f"modify user {user} set AdminLevel=Operator": 1,
        f"modify qos {qos} set Priority={dice.pick((0, 500))}": 1,
        f"modify qos {qos} set Flags{dice.pick('+-')}={dice.weighted(limits.QOS_FLAGS)}": 1,
        f"add user {dice.pick((user, 'dave'))} Account={account}": 3,
        f"add account chemistry Parent={account}": 1,
        f"add coordinator Account={account} Names=bob": 1,
        f"delete coordinator Account={account} Names={COORDINATOR}": 1,
        f"delete {association}": 3,
        f"delete qos {qos}": 1,
    }
    return f"{administrator(dice)}: sacctmgr -i {dice.weighted(changes)}"


def scontrol(dice: Dice, site: Site) -> str:
    user = dice.weighted({"root": 12, OPERATOR: 3, "alice": 1})
    if dice.percent(25):
        return f"{user}: {site.new_reservation()}"
    partition = dice.pick(
        (
            "State=DOWN",
            "State=DRAIN",
            "State=INACTIVE",
            "MaxTime=5",
            "MaxTime=UNLIMITED",
            "MaxNodes=1",
            "PriorityTier=5",
            "AllowAccounts=biology",
        )
    )
    node = dice.pick(("DRAIN Reason=repair", "DRAIN Reason=repair", "DOWN Reason=broken", "RESUME"))
    reservation = dice.pick(("Duration=60", "Users+=carol", "Nodes=n2", "StartTime=now"))
    changes = {
        f"update PartitionName={dice.pick(site.partitions)} {partition}": 4,
        f"update NodeName={dice.pick(site.nodes)} State={node}": 3,
        f"update ReservationName=r1 {reservation}": 4 if site.reservations else 0,
        "delete ReservationName=r1": 3 if site.reservations else 0,
    }
    return f"{user}: scontrol {dice.weighted(changes)}"


def query(dice: Dice, site: Site) -> str:
    state = dice.pick(("PD", "R", "CD,F", "CA,TO"))
    selection = dice.pick(
        (
            "",
            "-j {any}",
            "-a -A physics",
            f"-a -S now-3minutes -E now -s {state}",
            f"-a -q {dice.pick(site.qos)}",
            "-a -r main",
            "-a -N n1",
        )
    )
    queries = {
        f"sacct -P {selection}".strip(): 6,
        "squeue --json": 2,
        "sshare --all --json": 2,
        f"scontrol --json show {dice.pick(('nodes', 'partitions', 'reservations', 'licenses'))}": 3,
        f"sacctmgr --json show {dice.pick(('associations', 'qos', 'users', 'accounts'))}": 3,
    }
    return f"{dice.pick(('root', OPERATOR, *PEOPLE))}: {dice.weighted(queries)}"
