"""Draws a site and its commands from a seed. The weights favour common use."""

from collections.abc import Callable
from dataclasses import dataclass

from ..draw.dice import Dice
from ..sequences.model import Sequence
from .model import CHECKPOINT, HOOK, STUBBORN

COMMANDS = 9

_HOOKS = {
    **{"Prolog": 60, "Epilog": 60, "PrologSlurmctld": 25, "EpilogSlurmctld": 25},
    **{"TaskProlog": 15, "TaskEpilog": 15, "SrunProlog": 8, "SrunEpilog": 8},
}
# Contain and X11 need cgroups, which the sandbox does not have.
_PROLOG_FLAGS = {
    **{"": 10, "Alloc": 6, "Alloc,NoHold": 1, "Alloc,DeferBatch": 2, "Serial": 1},
    "Alloc,ForceRequeueOnFail": 2,
}
_SETTINGS = {
    **{"MinJobAge=120": 20, "KillOnBadExit=1": 10, "JobRequeue=0": 8, "KillWait=10": 10},
    **{"JobAcctGatherType=jobacct_gather/linux": 30, "OverTimeLimit=1": 4},
}
# These times end well inside a turn, so Slurm's delay until its next scan does not show.
_POWER_SAVING = (
    *(f"{key}={HOOK}" for key in ("ResumeProgram", "SuspendProgram", "ResumeFailProgram")),
    *("SuspendTimeout=120", "ResumeTimeout=200"),
)
_STATES = {
    **{"DRAIN": 8, "DOWN": 8, "RESUME": 3, "IDLE": 2, "UNDRAIN": 2, "FAIL": 2, "FUTURE": 1},
    **{"NoResp": 1, "CANCEL_REBOOT": 1, "POWER_UP": 1, "POWER_DOWN": 1},
}
_POWER_STATES = {"POWER_DOWN": 3, "POWER_DOWN_ASAP": 2, "POWER_DOWN_FORCE": 2, "POWER_UP": 3}


@dataclass
class _Job:
    name: str
    user: str
    client: str
    nodes: int
    is_array: bool = False
    is_heterogeneous: bool = False
    steps: int = 0


class _Site:
    """Guesses which jobs still run. A command for one that has ended is a test too."""

    def __init__(self, dice: Dice) -> None:
        self.dice, self.submissions = dice, 0
        self.nodes = [f"n{n}" for n in range(1, dice.pick((2, 2, 3)) + 1)]
        self.hooks = dice.some(_HOOKS)
        self.saves_power, self.is_dynamic = dice.percent(15), dice.percent(8)
        self.has_dynamic_node = False
        self.jobs: list[_Job] = []
        # Commands that undo or complete earlier ones.
        self.due: list[str] = []
        self.conf = [f"{name}={HOOK}" for name in (*self.hooks, "RebootProgram")]
        self.conf += dice.some(_SETTINGS)
        self.conf.append(f"ReturnToService={dice.pick((0, 1, 2, 2))}")
        self.conf += [] if self.saves_power else ["ResumeTimeout=280"]
        if flags := dice.weighted(_PROLOG_FLAGS):
            self.conf.append(f"PrologFlags={flags}")
        parameters = dice.some({"reboot_from_controller": 15})
        if self.saves_power:
            self.conf += [*_POWER_SAVING, f"SuspendTime={dice.pick((120, 280, 3600))}"]
            parameters += dice.some({"idle_on_node_suspend": 50})
        if parameters:
            self.conf.append(f"SlurmctldParameters={','.join(parameters)}")
        if self.is_dynamic:
            self.conf += ["MaxNodeCount=8", "TreeWidth=65533", "PartitionName=all Nodes=ALL"]
            self.conf.append(f"PartitionName=main Nodes={','.join(self.nodes)} Default=YES")
        for node in self.nodes:
            is_cloud = self.saves_power and node == self.nodes[-1]
            self.conf.append(f"NodeName={node} CPUs=4 RealMemory=1000" + " State=CLOUD" * is_cloud)
        self.conf.append("DefMemPerCPU=100")

    def job(self, ends: bool = False) -> _Job:
        job = self.dice.pick(self.jobs)
        if ends:
            self.jobs.remove(job)
        return job

    def program(self) -> str:
        return self.dice.weighted({"": 7, STUBBORN: 2, CHECKPOINT: 1})


def _submit(site: _Site) -> list[str]:
    dice = site.dice
    site.submissions += 1
    client = dice.weighted({"sbatch": 6, "srun": 3, "salloc": 2})
    job = _Job(f"J{site.submissions}", dice.pick(("alice", "bob")), client, dice.pick((1, 1, 2)))
    options = [f"-N{job.nodes}", *dice.some({"--exclusive": 12, "--no-kill": 5})]
    if job.nodes == 1 and dice.percent(50):
        options.append(f"-w {dice.pick(site.nodes)}")
    if site.saves_power:
        site.due += dice.some({f"root: boot {site.nodes[-1]}": 40, "root: wait 4": 25})
    if dice.percent(30):
        minutes = dice.pick((2, 3, 4))
        options.append(f"-t{minutes}")
        if dice.percent(40):
            prefix = "B:" if client == "sbatch" and dice.percent(60) else ""
            name = dice.pick(("USR1", "TERM"))
            # Slurm signals up to 30 s early, which is then still in the same turn.
            lead = 60 * minutes - min(dice.pick((60, 120)), 60 * minutes - 60)
            options.append(f"--signal={prefix}{name}@{lead}")
    if site.submissions > 1 and dice.percent(20):
        kind = dice.weighted({"afterok": 4, "afterany": 1, "afternotok": 2})
        options.append(f"-d {kind}:J{dice.pick(range(1, site.submissions))}")
    if client == "sbatch":
        job.is_array = dice.percent(15)
        options += ["-a 0-1"] * job.is_array
        options += dice.some({dice.pick(("--requeue", "--no-requeue")): 20, "--wait": 5})
    elif client == "srun":
        options += dice.some({"-n2": 30, "-K": 15, "--quit-on-interrupt": 15})
    if not job.is_array and dice.percent(7):
        job.is_heterogeneous = True
        options.append(": -N1")
    site.jobs.append(job)
    commands = [" ".join([f"{job.user}: {client}", *options, site.program()])]
    return commands + (_step_of(site, job) if client != "srun" and dice.percent(50) else [])


def _step_of(site: _Site, job: _Job) -> list[str]:
    dice = site.dice
    options = dice.some({"--overlap": 70 if job.steps else 10, "-K": 12, "-t1": 6, "-N1 -n1": 20})
    if job.is_heterogeneous:
        options = [dice.pick(("--het-group=0,1", "--het-group=1", "-n1 : -n1"))]
    job.steps += 1
    return [" ".join([f"{job.user}: in {job.name} srun", *options, site.program()])]


def _step(site: _Site) -> list[str]:
    jobs = [job for job in site.jobs if job.client != "srun"]
    return _step_of(site, site.dice.pick(jobs)) if jobs else []


def _end(site: _Site) -> list[str]:
    dice, job = site.dice, site.job()
    target = job.name
    if job.steps and dice.percent(50):
        target += f".{job.steps - 1}" + dice.pick(("", "", ":0"))
    elif job.is_array and dice.percent(60):
        target += f"_{dice.pick((0, 1))}"
    elif job.client == "srun" and dice.percent(30):
        target += ":0"
    else:
        site.jobs.remove(job)
    order = dice.weighted({"exit {} 0": 5, "exit {} 3": 4, "die {} 11": 1, "die {} 9": 1})
    return [f"{job.user}: {order.format(target)}"]


def _cancel(site: _Site) -> list[str]:
    dice = site.dice
    signal = dice.weighted({"": 10, "-s USR1": 4, "-s TERM": 2, "-s INT": 1, "-s KILL": 2})
    mode = dice.weighted({"": 6, "--batch": 2, "--full": 2, "--hurry": 1, "--ctld": 1})
    job = site.job(ends=not signal and dice.percent(80))
    parts = ["", "", *[f".{job.steps - 1}"] * bool(job.steps), *["_1"] * job.is_array]
    parts += ["+1"] * job.is_heterogeneous + [".0"] * (job.client == "srun")
    user = dice.pick((job.user, job.user, "root"))
    return [f"{user}: scancel {signal} {mode} {job.name}{dice.pick(parts)}"]


def _interrupt(site: _Site) -> list[str]:
    labels = [(job, job.name) for job in site.jobs if job.client != "sbatch"]
    labels += [(job, f"{job.name}.{job.steps - 1}") for job in site.jobs if job.steps]
    if not labels:
        return []
    job, label = site.dice.pick(labels)
    signals = site.dice.weighted(
        {"INT INT": 4, "INT": 2, "TERM": 3, "KILL": 3, "HUP": 3, "USR1": 1}
    )
    return [f"{job.user}: kill {label} {signals}"]


def _control(site: _Site) -> list[str]:
    dice, job = site.dice, site.job()
    verb = dice.weighted({"suspend": 4, "requeue": 4, "requeuehold": 1, "stop": 1, "limit": 1})
    if verb == "limit":
        return [f"root: scontrol update JobId={job.name} TimeLimit={dice.pick((1, 5, 20))}"]
    if verb == "stop":
        site.due.append(f"{job.user}: scancel -s CONT {job.name}")
        return [f"{job.user}: scancel -s STOP {job.name}"]
    undo = {"suspend": f"scontrol resume {job.name}", "requeuehold": f"scontrol release {job.name}"}
    site.due.append(f"root: {undo.get(verb, 'wait 3')}")
    return [f"root: scontrol {verb} {job.name}"]


def _hook(site: _Site) -> list[str]:
    if not site.hooks:
        return []
    dice, kind = site.dice, site.dice.pick(site.hooks)
    is_on_nodes = "Slurmctld" not in kind and "Srun" not in kind
    host = dice.pick(("*", *site.nodes)) if is_on_nodes else "*"
    action = dice.pick(("block", "1"))
    # The change may release an earlier run, whose effects must not race with the next command.
    user = "root" if any(f" hook {kind} " in it for it in site.due) else "setup"
    site.due.append(f"root: hook {kind} * {dice.pick((0, 0, 1)) if action == 'block' else 0}")
    trigger = _submit if "Prolog" in kind or not site.jobs else dice.pick((_end, _cancel))
    return [f"{user}: hook {kind} {host} {action}", *trigger(site)]


def _node(site: _Site) -> list[str]:
    dice, node = site.dice, site.dice.pick(site.nodes)
    state = dice.weighted(_POWER_STATES if site.saves_power and dice.percent(60) else _STATES)
    update = f"root: scontrol update NodeName={node} State="
    if state in ("DRAIN", "DOWN", "FAIL", "FUTURE"):
        site.due.append(update + dice.weighted({"RESUME": 4, "IDLE": 1, "UNDRAIN": 1}))
        return [f"{update}{state} Reason=repair"]
    site.due += [f"root: boot {node}"] * (state == "POWER_UP")
    return [update + state]


def _reboot(site: _Site) -> list[str]:
    dice, node = site.dice, site.dice.pick(site.nodes)
    if dice.percent(30):
        return [f"root: boot {node}"]
    site.due.append(
        dice.weighted({f"root: boot {node}": 5, f"root: scontrol cancel_reboot {node}": 1})
    )
    if dice.percent(15):
        site.submissions += 1
        site.jobs.append(_Job(f"J{site.submissions}", "root", "sbatch", 1))
        return [f"root: sbatch --reboot -w {node}"]
    options = dice.some({"ASAP": 50, f"nextstate={dice.pick(('RESUME', 'DOWN'))}": 40})
    return [" ".join(["root: scontrol reboot", *options, *dice.some({"reason=bios": 40}), node])]


def _dynamic(site: _Site) -> list[str]:
    if site.has_dynamic_node:
        # Without signed credentials, srun cannot learn the address of a dynamic node.
        if site.dice.percent(40):
            site.submissions += 1
            site.due.append(f"alice: exit J{site.submissions} 0")
            return ["alice: sbatch -p all -w d1"]
        commands = ("scontrol delete NodeName=d1", "reconfigure", "restart d1", "boot d1")
        return [f"root: {site.dice.pick(commands)}"]
    site.has_dynamic_node = True
    state = site.dice.pick(("CLOUD", "FUTURE"))
    created = f"root: scontrol create NodeName=d2 CPUs=4 RealMemory=1000 State={state}"
    return ["root: start d1", *site.dice.some({created: 30})]


def _daemons(site: _Site) -> list[str]:
    node = site.dice.pick(site.nodes)
    too_large = f"reconfigure NodeName={node} RealMemory=90000000"
    commands = {
        **{"restart controller": 5, f"restart {node}": 5, "reconfigure": 4, too_large: 1},
        **{f"reconfigure NodeName={node} {key}": 1 for key in ("RealMemory=800", "Features=new")},
        **{f"reconfigure {line}": 1 for line in (f"Epilog={HOOK}", "PartitionName=main MaxTime=2")},
    }
    command = site.dice.weighted(commands)
    site.due += [f"root: reconfigure NodeName={node} RealMemory=1000"] * (command == too_large)
    return [f"root: {command}"]


def _statistics(site: _Site) -> list[str]:
    job = site.job()
    return [f"{job.user}: sstat -anP -o JobID,NTasks,Nodelist -j {job.name}"]


def _wait(site: _Site) -> list[str]:
    return [f"root: wait {site.dice.pick((2, 3))}"]


_ACTIONS: dict[Callable[[_Site], list[str]], int] = {
    **{_submit: 14, _step: 5, _end: 14, _cancel: 14, _interrupt: 9, _control: 9, _hook: 14},
    **{_node: 9, _reboot: 4, _daemons: 7, _statistics: 3, _wait: 2},
}
_FIRST_ACTIONS: dict[Callable[[_Site], list[str]], int] = {_submit: 3, _hook: 1}


def draw_sequence(seed: int, number: int) -> Sequence:
    dice = Dice(f"lifecycle {seed}/{number}")
    site = _Site(dice)
    actions = _ACTIONS | ({_dynamic: 30} if site.is_dynamic else {})
    commands: list[str] = []
    while len(commands) < COMMANDS:
        if site.due and dice.percent(45):
            commands.append(site.due.pop(0))
        else:
            commands += dice.weighted(actions if site.jobs else _FIRST_ACTIONS)(site)
    if any("State=DOWN" in command for command in commands):
        # The node would return at its next registration, whose time is not defined.
        site.conf = [line.replace("ReturnToService=2", "ReturnToService=1") for line in site.conf]
    lines = (" ".join(command.split()) for command in (*commands, *site.due[:2]))
    return Sequence(f"{seed}/{number}", tuple(site.conf), tuple(lines))
