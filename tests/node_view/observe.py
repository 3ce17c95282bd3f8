"""Reads the state of the node from /proc and the file system, as `subject | attribute` keys."""

import os
import re
import stat
from collections import Counter
from contextlib import suppress
from pathlib import Path

from .conf import SITE
from .sandbox import CGROUPS, hierarchies

Facts = dict[str, str]

_TREES = ("/run", "/var/spool", "/tmp", "/dev/shm")
_CGROUP_FILES = (
    *("cpuset.cpus", "memory.limit_in_bytes", "memory.soft_limit_in_bytes"),
    "memory.memsw.limit_in_bytes",
)
_STATUS = ("Uid", "Gid", "Groups", "Umask", "Cpus_allowed_list", "CapEff", "NoNewPrivs")
# The values that differ from run to run.
_VARYING = (
    (re.compile(r"(?<![0-9A-Za-z])s[0-9A-Z]{13}\b"), "SLUID"),
    (re.compile(r"(pipe|socket):\[\d+\]"), r"\1"),
    (re.compile(r"(job\d{5}[._])[0-9a-f]{16}"), r"\1ATTEMPT"),
    (re.compile(r"/proc/\d+/"), "/proc/PID/"),
)
_VARYING_NUMBER = re.compile(r"variable SLURM_\w+_(TIME|PORT|PID)$")


def normalized(facts: Facts) -> Facts:
    def constant(text: str) -> str:
        for pattern, name in _VARYING:
            text = pattern.sub(name, text)
        return text

    return {
        constant(key): re.sub(r"[1-9]\d*", "N", value)
        if _VARYING_NUMBER.search(key)
        else constant(value)
        for key, value in facts.items()
    }


def _strings(pid: int, name: str) -> list[str]:
    return Path(f"/proc/{pid}/{name}").read_text(errors="replace").rstrip("\0").split("\0")


def _environment(pid: int) -> dict[str, str]:
    pairs = (text.partition("=") for text in reversed(_strings(pid, "environ")) if text)
    return {name: value for name, _, value in pairs}  # getenv(3) finds the first.


def _stat(pid: int) -> list[int]:
    """Returns the fields of /proc/PID/stat from the parent's ID on."""
    return [int(it) for it in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1:]]


def _is_probe(pid: int) -> bool:
    return Path(f"/proc/{pid}/exe").readlink().parent == SITE / "bin"


def _is_node_daemon(pid: int) -> bool:
    return _stat(pid)[0] == os.getpid() and "--systemd" in " ".join(_strings(pid, "cmdline"))


def role(pid: int) -> str:
    """Returns a name for a process that is the same under both node daemons."""
    if pid in (0, 1, os.getpid()):
        return "init"
    try:
        title = " ".join(_strings(pid, "cmdline")).strip()
        if _is_node_daemon(pid):
            return "node daemon"
        if _is_probe(pid):
            variables = _environment(pid)
            step = variables.get("SLURM_STEP_ID", "-")  # Negative or unset in a batch script.
            rank = "" if step.startswith("-") else variables.get("SLURM_PROCID", "")
            name = title.removeprefix(f"{SITE}/bin/").removeprefix("probe ").split()[0]
            return f"{name} {rank}".strip()
    except (FileNotFoundError, ProcessLookupError):
        return "an ended process"
    if daemon := re.match(r"slurmstepd: \[\w+\.(\w+)\]", title):
        return f"step daemon {daemon[1]}"
    return title


def process(pid: int) -> Facts:
    """Of a task or hook, this includes what it was given: variables, descriptors and signals."""
    proc, numbers = Path(f"/proc/{pid}"), _stat(pid)
    status = dict(re.findall(r"(\w+):\s(.*)", (proc / "status").read_text()))
    parent, group, session = ("itself" if other == pid else role(other) for other in numbers[:3])
    own_mounts = (proc / "ns/mnt").readlink() != Path("/proc/self/ns/mnt").readlink()
    facts = {
        "title": " ".join(_strings(pid, "cmdline")).strip(),
        "comm": status["Name"],
        "parent": parent,
        "process group": group,
        "session": session,
        "nice": str(numbers[15]),
        "oom_score_adj": (proc / "oom_score_adj").read_text().strip(),
        "mounts": "private" if own_mounts else "the node's",
        **{name: str((proc / name).readlink()) for name in ("exe", "cwd")},
        **{name: " ".join(status[name].split()) for name in _STATUS},
        **{f"cgroup {name}": path for name, path in hierarchies(pid).items()},
    }
    for line in (proc / "limits").read_text().splitlines()[1:]:
        facts[line[:26].strip()] = " ".join(line[26:].split()[:2])
    if _is_probe(pid):
        facts |= {name: status[name] for name in ("SigBlk", "SigIgn")}
        facts |= {f"variable {name}": value for name, value in _environment(pid).items()}
        facts |= {f"descriptor {it.name}": str(it.readlink()) for it in (proc / "fd").iterdir()}
    return facts


def _processes() -> Facts:
    """Omits the observer and its other descendants: the controller, munged and the clients."""

    def is_observed(pid: int) -> bool:
        return (
            pid == 1 or _is_node_daemon(pid) or (pid != os.getpid() and is_observed(_stat(pid)[0]))
        )

    facts, seen = {}, Counter[str]()
    for pid in sorted(int(it.name) for it in Path("/proc").glob("[0-9]*"))[1:]:
        with suppress(FileNotFoundError, ProcessLookupError):
            if is_observed(pid):
                name, attributes = role(pid), process(pid)
                seen[name] += 1
                name += f" #{seen[name]}" if seen[name] > 1 else ""
                facts[f"process {name} | exists"] = "yes"
                facts |= {f"process {name} | {key}": value for key, value in attributes.items()}
    return facts


def _files() -> Facts:
    facts = {}
    for path in (path for tree in _TREES for path in (Path(tree), *Path(tree).rglob("*"))):
        with suppress(FileNotFoundError):
            it = path.lstat()
            target = f" -> {path.readlink()}" if path.is_symlink() else ""
            facts[f"file {path} | exists"] = (
                f"{stat.filemode(it.st_mode)} {it.st_uid}:{it.st_gid}{target}"
            )
    return facts


def _cgroups() -> Facts:
    facts = {}
    for directory, _, files in os.walk(CGROUPS):
        with suppress(OSError):
            path, name = Path(directory), f"cgroup {directory.removeprefix(str(CGROUPS)) or '/'}"
            it = path.stat()
            facts[f"{name} | exists"] = f"{stat.filemode(it.st_mode)} {it.st_uid}:{it.st_gid}"
            for file in set(files).intersection(_CGROUP_FILES):
                facts[f"{name} | {file}"] = (path / file).read_text().strip()
    return facts


def node() -> Facts:
    return _processes() | _files() | _cgroups()
