"""Compares two transcripts, and classes each field as an outcome, an order, a count or other."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator

from ..sequences import parse
from ..sequences.compare import ABSENT, Difference
from ..sequences.model import Step, Transcript
from ..sequences.normalize import normalize
from .deliberate import rule_for
from .deliberate.moment import Moment, Sites

OTHER = "other"
_CLASSES = {
    "outcome": (
        r"fault|[\w-]+\.status|(job|node|step)\.exists|job\.(JobState|NodeList|ExitCode)"
        r"|(node|step)\.State|sacct(-step)?\.(State|ExitCode)|(process|hook)\.(state|arguments|uid)"
    ),
    "order": r"\w+\.(after|signal-order)",
    "count": r"[\w-]+\.(exists|signals|[Rr]estarts)",
}
# After a difference in one of these, the two sites are in different states.
_DIVERGENCE = re.compile(r"fault|job\.(exists|JobState|NodeList)|node\.(exists|State)")
# Process IDs, ports, random IDs and the build. They must be present on both sides.
_VARIABLE = re.compile(
    r"AllocNode:Sid|SrunHost:Pid|env\.\w*(_PID|_PORT|SLUID|RESUME_FILE)|env\.SLURM_VERSION|CPULoad|FreeMem"
)
# In a node's reason: the machine's memory, and the time of slurmctld's periodic check for reboots.
_IN_REASON = re.compile(
    r"(?<=reported:)\d+|(?:(?<=reboot issued \[root@)|(?<=timed out \[root@))[\w:-]+"
)
# Without signed credentials, srun cannot learn a cloud node's address. In --signal's two concurrent
# requests, SIGCONT may find no process.
_NOISE = re.compile(
    r"RESPONSE_NODE_ALIAS_ADDRS|extract_net_cred|Header lengths are longer|cannot carry addresses"
    r"|_handle_signal_container: failed signal 18 "
)
# The sandbox's own variables.
_IGNORED = re.compile(r"env\.(LD_PRELOAD|DIFFERENTIAL_\w+|HWLOC_\w+)")


def class_of(field: str) -> str:
    return next((name for name, fields in _CLASSES.items() if re.fullmatch(fields, field)), OTHER)


def is_strict(differences: list[Difference]) -> bool:
    """Whether an outcome, an order or a count differs."""
    return any(class_of(one.field) != OTHER for one in differences)


def compare_with_any(
    expected: Transcript, others: Iterable[Transcript], actual: Transcript, conf: tuple[str, ...]
) -> tuple[Transcript, list[Difference]]:
    """Compares with the first recording that has the same outcomes, orders and counts.

    `others` is read only as far as needed. If none has them, the result is that for `expected`.
    """
    differences = compare(expected, actual, conf)
    if is_strict(differences) and "fault" not in actual[-1]["views"]:
        for other in others:
            if not is_strict(found := compare(other, actual, conf)):
                return other, found
    return expected, differences


def compare(
    expected: Transcript, actual: Transcript, conf: tuple[str, ...] = ()
) -> list[Difference]:
    """Returns each field's first difference, up to the command at which the sites diverge.

    A difference that a rule has explained stays so while both of its values are unchanged.
    """
    first: dict[str, Difference] = {}
    explained: set[Difference] = set()
    at = Moment(conf, (), Sites({}, {}), Sites({}, {}))
    for number, steps in enumerate(zip(expected, actual, strict=False), 1):
        faults = [step["views"].get("fault", "") for step in steps]
        if faults[0] and number > 1 and not faults[1]:  # Slurm has hung or crashed by itself.
            break
        if any(faults):
            return [*first.values(), Difference(number, "fault", "", *faults)]
        before = at.after if at.after.slurm else at.before  # Nothing is recorded after `setup:`.
        at = Moment(conf, (*at.commands, steps[0]["command"]), before, Sites(*map(records, steps)))
        found = {one: rule_for(at, one) for one in _differences(number, at)}
        if any(rule and rule.ends for rule in found.values()):
            break
        explained.update(one._replace(step=0) for one, rule in found.items() if rule)
        for one in found:
            if one._replace(step=0) not in explained:
                first.setdefault(one.field, one)
        if any(map(_DIVERGENCE.fullmatch, first)):
            break
    return list(first.values())


def records(step: Step) -> parse.Records:
    """Returns what is compared after a command. Repeated runs of a process are numbered."""
    views = step["views"]
    found = {
        key: normalize(key[0], record)
        for view in ("scontrol", "sacct")
        for key, record in parse.records(view, _IN_REASON.sub("*", views.get(view, "")), "").items()
    }
    seen: Counter[tuple[str, str]] = Counter()
    for kind, name, record in json.loads(views.get("events", "[]")):
        seen[kind, name] += 1
        if "output" in record:  # Threads and tasks write their lines in any order.
            lines = (line for line in record["output"].splitlines() if not _NOISE.search(line))
            record["output"] = "\n".join(sorted(lines))
        found[kind, name + (f" #{seen[kind, name]}" if seen[kind, name] > 1 else "")] = record
    return {
        key: {
            field: "*" if _VARIABLE.fullmatch(field) else value
            for field, value in record.items()
            if not _IGNORED.fullmatch(field)
        }
        for key, record in found.items()
    }


def state(record: parse.Record | None) -> str:
    """Returns a summary of a record."""
    if record is None:
        return ABSENT
    keys = ("JobState", "State", "Reason", "NodeList", "ExitCode", "state", "signals", "status")
    values = (record.get(key, "") for key in keys)
    return " ".join(value for value in values if value not in ("", "None", "(null)")) or "present"


def _without_warning_race(record: parse.Record) -> None:
    """For --signal, slurmctld sends SIGCONT and the signal in two concurrent requests.

    They arrive in either order, and a process that dies of the signal may miss SIGCONT.
    """
    signals = record["signals"].split()
    others = [name for name in signals if name != "CONT"]
    continued = 0 if record["state"].startswith("die") else len(signals) - len(others)
    record["signals"] = " ".join(["CONT"] * continued + others)


def _differences(number: int, at: Moment) -> Iterator[Difference]:
    left, right = at.after
    warned = {job for job, command in at.submissions().items() if "--signal" in command}
    for (kind, name), record in (*left.items(), *right.items()):
        if kind == "process" and warned.intersection(re.findall(r"J\d+", name)):
            _without_warning_race(record)
    for kind, name in left | right:
        for field, *values in _fields(left.get((kind, name)), right.get((kind, name))):
            # Each hook has an environment of its own.
            is_context = field.startswith("env.") or field == "cwd"
            prefix = name.split()[0] if is_context else kind
            yield Difference(number, f"{prefix}.{field}", name, *values)


def _fields(
    left: parse.Record | None, right: parse.Record | None
) -> Iterator[tuple[str, str, str]]:
    if left is None or right is None:
        yield "exists", state(left), state(right)
        return
    for field in left | right:
        expected, actual = left.get(field, ABSENT), right.get(field, ABSENT)
        if expected == actual:
            continue
        if field == "JobState":
            yield field, state(left), state(right)
        elif field == "signals" and sorted(expected.split()) == sorted(actual.split()):
            yield "signal-order", expected, actual
        else:
            yield field, expected, actual
