"""Commands that submit, change and end jobs."""

from ...draw.dice import Dice
from ..conf import SCRIPT
from .site import COORDINATOR, OPERATOR, Site

_SIZES = {
    "": 6,
    "-n2": 3,
    "-c2": 3,
    "-c4": 4,
    "-n4": 2,
    "-N2": 2,
    "-n6": 1,
    "-N2 -n8": 2,
    "-N1-2": 1,
    "--exclusive": 2,
    "-N2 --exclusive": 1,
    "-N2 --ntasks-per-node=2": 1,
}
_MINUTES = (2, 3, 5, 5, 10, 10, 20, 30, 60, 120)


def submitter(dice: Dice) -> str:
    return dice.weighted({"alice": 22, "bob": 14, "carol": 6, OPERATOR: 1, "dave": 1, "root": 1})


def job_manager(dice: Dice) -> str:
    return dice.weighted({"owner": 11, "root": 3, OPERATOR: 3, COORDINATOR: 2, "bob": 1})


def submit(dice: Dice, site: Site, is_first: bool = False) -> str:
    user = submitter(dice)
    accounts = site.memberships.get(user, []) * 8 + [*site.accounts, "unknown"]
    memory = [
        "--mem=1G",
        "--mem=3000",
        "--mem=6000",
        "--mem=0",
        "--mem-per-cpu=500",
        "--mem-per-cpu=2500",
    ]
    words = dice.weighted(_SIZES).split()
    if site.gpu and dice.percent(40):
        words.append(
            dice.pick(("--gres=gpu:1", f"--gres={site.gpu}:2", "--gpus=2", "--gpus-per-node=1"))
        )
        memory += ["--mem-per-gpu=3000"] * 2
    words += dice.some(
        {
            f"-t{dice.pick(_MINUTES)}": 72,
            dice.pick(memory): 22,
            f"-p {_names(dice, site.partitions)}": 50,
            f"-q {_names(dice, site.qos)}": 65 if site.preemption == "qos" else 40,
            f"-A {dice.pick(accounts)}": 20,
            f"-L {dice.pick(('matlab', 'matlab:2', 'matlab:2', 'ansys', 'matlab,ansys'))}": 45
            if site.has_licenses
            else 0.3,
            f"--reservation={dice.pick(site.reservations or ['r1'])}": 28
            if site.reservations
            else 0.3,
            f"-J {dice.pick(('train', 'test'))}": 15,
            dice.pick(("-w n1", "-x n1", "-C fast")): 6,
            "--comment=note": 5,
            f"--nice={dice.pick((10, 100, 5000, -10))}": 5,
        }
    )
    if dice.percent(3):
        return " ".join((f"{user}: salloc --no-shell --immediate", *words))
    words += dice.some(
        {
            f"-a {dice.pick(('1-2', '0-2', '1-4', '1-4%2', '1-3%1', '1-5:2'))}": 15,
            f"-d {_dependency(dice)}": 0 if is_first else 13,
            "--hold": 7,
            f"--begin=now+{dice.pick((3, 60))}minutes": 5,
            f"--deadline=now+{dice.pick((8, 90))}minutes": 2,
            "--time-min=2": 3,
            dice.pick(("--requeue", "--no-requeue")): 8,
            f"-{dice.pick('ooe')} {dice.pick(('%x-%j.log', '%u.%A_%a.log', '%N-%3a-%j.log'))}": 8,
            "--mail-type=END,FAIL": 2,
            f"{SCRIPT} checkpoint": 15 if site.preemption else 2,
        }
    )
    return " ".join((f"{user}: sbatch", *words))


def update(dice: Dice, site: Site) -> str:
    changes = {
        f"TimeLimit={dice.pick((*_MINUTES, '+5', '-1', 'UNLIMITED'))}": 10,
        f"Partition={_names(dice, site.partitions)}": 5,
        f"QOS={_names(dice, site.qos)}": 5,
        f"Account={dice.pick(site.accounts)}": 4,
        f"Priority={dice.pick((0, 5, 500000))}": 3,
        f"Nice={dice.pick((0, 50, -50))}": 3,
        f"StartTime={dice.pick(('now', 'now', 'now+3minutes'))}": 3,
        f"Dependency={dice.pick(('', _dependency(dice)))}": 3,
        f"{dice.pick(('JobName', 'Comment', 'AdminComment'))}=changed": 4,
        f"ArrayTaskThrottle={dice.pick((0, 1, 3))}": 1,
        f"Requeue={dice.pick((0, 1))}": 1,
        f"{dice.pick(('NumNodes', 'NumCPUs', 'NumTasks', 'CPUsPerTask'))}={dice.pick((1, 2))}": 4,
        f"{dice.pick(('MinMemoryNode', 'MinMemoryCPU'))}={dice.pick((500, 2000))}": 2,
        dice.pick(("Features=fast", "ExcNodeList=n1", "ReqNodeList=n2")): 2,
        dice.pick(("TimeMin=2", "Deadline=now+30minutes", "EndTime=now+4minutes")): 2,
        "Gres=gpu:1": 2 if site.gpu else 0,
        f"Licenses={dice.pick(('matlab:1', ''))}": 2 if site.has_licenses else 0,
        f"ReservationName={dice.pick(('r1', 'r1', ''))}": 4 if site.reservations else 0,
    }
    job = dice.weighted({"{pending}": 7, "{running}": 2, "{any}": 1})
    return f"{job_manager(dice)}: scontrol update JobId={job} {dice.weighted(changes)}"


def control(dice: Dice, site: Site) -> str:
    actions = {
        "hold {pending}": 5,
        "uhold {pending}": 2,
        "hold {any}": 1,
        "release {held}": 7,
        "requeue {running}": 5,
        "requeue {any}": 2,
        "requeuehold {running}": 2,
        "top {pending}": 1,
        "suspend {running}": 2,
        "resume {suspended}": 2,
    }
    return f"{job_manager(dice)}: scontrol {dice.weighted(actions)}"


def cancel(dice: Dice, site: Site) -> str:
    targets = {
        "{running}": 5,
        "{pending}": 5,
        "{any}": 2,
        "--me": 1,
        "-u alice -t PENDING": 1,
        "-n train": 1,
        f"-u bob -p {dice.pick(site.partitions)}": 1,
        "-b -s USR1 {running}": 1,
    }
    return f"{job_manager(dice)}: scancel {dice.weighted(targets)}"


def finish(dice: Dice, site: Site) -> str:
    return f"root: exit {{running}} {dice.pick((0, 0, 0, 0, 1, 7, 8))}"


def wait(dice: Dice, site: Site) -> str:
    return f"root: wait {dice.pick((3, 10))}"


def _names(dice: Dice, names: list[str]) -> str:
    if dice.percent(2):
        return "unknown"
    return ",".join(dice.shuffled(names)[: 2 if dice.percent(20) else 1])


def _dependency(dice: Dice) -> str:
    return dice.weighted(
        {
            "afterok:{active}": 8,
            "afterany:{active}": 4,
            "afternotok:{active}": 2,
            "afterok:{any}": 2,
            "after:{pending}": 1,
            "after:{any}+3": 1,
            "aftercorr:{active}": 1,
            "singleton": 3,
            "afterok:{any}:{active}": 1,
            "afterok:{any}?afterany:{active}": 1,
        }
    )
