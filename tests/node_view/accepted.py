"""The accepted differences, by the first cell of their row in docs/reference/slurm-differences.md.

A pattern must match a whole line: `configuration | subject | attribute | Slurm | FLURM`.
"""

import re

from .observe import Facts

RENAMES = {
    "Paths under a Slurm that is built for several daemons on a host, as Debian's is": (
        ("slurm", r"/slurm_n1\b", "/slurm"),
        ("slurm", r"/n1_slurmstepd\.scope", "/slurmstepd.scope"),
        ("slurm", r"/var/spool/jobs/n1\b", "/var/spool/jobs"),
    ),
    "A job's directory in `SlurmdSpoolDir`": (("flurm", r"(/job\d{5})\.ATTEMPT", r"\1"),),
}
"""Names that differ. What they name is still compared."""

_ANY = "[^|]*"
_STEP_DAEMON = r"process step daemon \w+"
_IN_NODE_DAEMON = "process node daemon|hook RebootProgram"
_ROOT_HOOK = "hook (?:Prolog|Epilog|HealthCheckProgram)"
_NAMESPACE_HOOK = "hook (?:InitScript|CloneNSScript|CloneNSEpilog)"
_UNKILLABLE = "hook UnkillableStepProgram"
_TASK_EPILOG = r"hook TaskEpilog(?: \d)?"
_HOOK = r"hook \w+(?: \d)?"
_SCOPE = r"/system\.slice/slurmstepd\.scope"
_JOB = rf"(?:/slurm/uid_4001/job_\d|{_SCOPE}/(?:job_\d|SLUID))"
_STEP = rf"{_JOB}/step_\w+"
_TASK = r"(?:/task_\d|/user/task_special)"
_DIRECTORY = "drwxr-xr-x 0:0"
_PRIVATE = "(?:[-sd]rw[-x]------|drwxr-x--x) 0:0"


def _rule(subject: str, attribute: str, slurm: str, flurm: str, configuration: str = _ANY) -> str:
    return r" \| ".join(f"(?:{it})" for it in (configuration, subject, attribute, slurm, flurm))


def _only_slurm(subject: str, value: str = _DIRECTORY, configuration: str = _ANY) -> str:
    return _rule(subject, "exists", value, "absent", configuration)


def _only_flurm(subject: str, value: str = _DIRECTORY, configuration: str = _ANY) -> str:
    return _rule(subject, "exists", "absent", value, configuration)


RULES = {
    "The names of the daemons": (
        _rule("process node daemon", "comm|exe", "(.*)slurmd", r"\1flurmd"),
        _rule("process node daemon", "title", "(.*)slurmd (.*)", r"slurmd \1flurmd \2"),
        _rule(_STEP_DAEMON, "comm|exe", "(.*)slurmstepd", r"\1flurmstepd"),
        _rule(_STEP_DAEMON, "title", r"(slurmstepd: \S+)", r"\1 /usr/sbin/flurmstepd --folder .*"),
    ),
    "The parent and session of a step daemon": (
        _only_flurm("process flurm-nursery .*", "yes"),
        _rule(_STEP_DAEMON, "parent", "init", "flurm-nursery .*"),
        _rule(_STEP_DAEMON, "session|process group", "an ended process", "itself"),
        _rule(_ANY, "session", "an ended process", r"step daemon \w+"),
    ),
    "The groups, umask and directory of a step daemon": (
        _rule(f"{_STEP_DAEMON}|{_UNKILLABLE}", "Groups", "4001 4002", ""),
        _rule(f"{_STEP_DAEMON}|{_UNKILLABLE}", "Umask", "0007", "002[27]"),
        _rule(_STEP_DAEMON, "cwd", "/site/log", "/"),
    ),
    "The process group of a task": (_rule("process task 1", "process group", "task 0", "itself"),),
    "The extern step": (_only_flurm("process sleep 100000000", "yes"),),
    "The parent of an orphaned process, without cgroups": (
        _rule("process orphan", "parent", "init", "step daemon batch", "plain"),
    ),
    "The cgroups of tasks": (
        _rule(_ANY, r"cgroup \w+", f"({_STEP}){_TASK}", r"\1"),
        _only_slurm(rf"cgroup (?:/\w+)?{_STEP}(?:{_TASK}|/user)"),
    ),
    "The cgroups of daemons": (
        _rule(_STEP_DAEMON, r"cgroup \w+", f"{_JOB}|{_STEP}(?:/slurm)?", "/"),
        _rule(_STEP_DAEMON, "Cpus_allowed_list", "0", r"0-\d+"),
        _rule(_IN_NODE_DAEMON, "cgroup unified", f"{_SCOPE}/slurmd", "/"),
        _rule(f"{_IN_NODE_DAEMON}|{_STEP_DAEMON}", "cgroup unified", "/", "/system", "hybrid.*"),
        _only_slurm(f"cgroup (?:{_STEP}/slurm|{_SCOPE}/(?:slurmd|system)|/system)"),
        _only_flurm("cgroup /unified/system"),
    ),
    "The cgroups of programs that run as root": (
        _rule(
            f"{_ROOT_HOOK}|{_NAMESPACE_HOOK}",
            "cgroup (?:unified|freezer|cpuacct)",
            f"/|{_SCOPE}/slurmd",
            r"/flurm/[-\w]+",
        ),
        _only_flurm(r"cgroup (?:/\w+)?/flurm(?:/\S+\.claim)?"),
    ),
    "The cgroups and CPUs of a task epilog": (
        _rule(_TASK_EPILOG, r"cgroup \w+", f"({_STEP})(?:/slurm)?", r"\1\.epilog"),
        _rule(_TASK_EPILOG, "cgroup (?:freezer|cpuacct)", f"/|{_JOB}", rf"{_STEP}\.epilog"),
        _rule(_TASK_EPILOG, "cgroup (?:cpuset|devices)", rf"({_JOB})/step_\w+", r"\1"),
        _rule(r"hook TaskEpilog (\d)", "Cpus_allowed_list", "0-1", r"\1"),
    ),
    "The v1 `devices` cgroup of a step that is denied no device": (
        # Job 3 has the node's only GPU.
        _rule(_ANY, "cgroup devices", rf"/slurm/uid_4001/job_3/step_0{_TASK}?", "/"),
        _only_slurm(r"cgroup /devices/slurm/uid_4001/job_3/step_\w+"),
    ),
    "A hybrid host with `CgroupPlugin=cgroup/v1`": (
        _rule(_ANY, "cgroup freezer", f"{_JOB}|{_STEP}", "/", "hybrid.*"),
        _rule(_ANY, "cgroup unified", "/", rf"{_STEP}(?:\.epilog)?", "hybrid.*"),
        _only_slurm(r"cgroup /freezer/slurm\S*", configuration="hybrid.*"),
        _only_flurm(r"cgroup /unified/system\.slice\S*", configuration="hybrid.*"),
    ),
    "Cgroups without processes": (
        _only_slurm("cgroup /(?:cpuacct|cpuset|devices|freezer|memory)/slurm"),
        _only_flurm(rf"cgroup /cpuacct{_JOB}/step_extern"),
        _rule(rf"cgroup (?:/system\.slice|{_SCOPE})", "exists", "drwxr-.... 0:0", "absent"),
    ),
    "The mode of `slurmstepd.scope` and its slice, without systemd": (
        _rule(rf"cgroup (?:/system\.slice|{_SCOPE})", "exists", "drwxr-x--- 0:0", _DIRECTORY),
    ),
    "A job's directory in `SlurmdSpoolDir`": (
        _rule(r"file /var/spool/slurmd/job\d+", "exists", "drwxr-x--- 0:4001", "drwxr-x--x 0:0"),
        _rule(r"file \S+/slurm_script", "exists", "(-rwx------ 4001):0", r"\1:4001"),
    ),
    "The node daemon's own files": (
        _only_slurm("file /var/spool/slurmd/cred_state", _PRIVATE),
        _only_flurm(r"file /var/spool/slurmd/(?:boot|ledger\.[ab])", _PRIVATE),
        _only_flurm(r"file /run/flurm(?:/n1-\w+)?"),
        _only_flurm(r"file /run/flurm(?:/n1-\w+/job\S+|-containers\S*)", _PRIVATE),
        _only_flurm(r"file /run/slurmd\.pid", "-rw-r--.-- 0:0"),
    ),
    "The owners of a job's directories in `BasePath`": (
        _rule(r"file /var/spool/jobs/\d/\.\d", "exists", "(drwx------) 4001:0", r"\1 0:0"),
        _rule(r"file /var/spool/jobs/\S+/_tmp", "exists", "(drwx------ 4001):0", r"\1:4001"),
    ),
    "The parent of namespace scripts and of `UnkillableStepProgram`": (
        _rule(f"{_NAMESPACE_HOOK}|{_UNKILLABLE}", "parent", r"step daemon \w+", "node daemon"),
        _rule(f"{_NAMESPACE_HOOK}|{_UNKILLABLE}", "session", "an ended process", "node daemon"),
    ),
    "The output of `UnkillableStepProgram`": (
        _rule(_UNKILLABLE, "descriptor 1", "/dev/null", "pipe"),
        _rule(_UNKILLABLE, "descriptor 2", r"/home/alice/slurm-\d\.out", "pipe"),
    ),
    "The standard error of a batch script's task epilog": (
        _rule("hook TaskEpilog", "descriptor 2", r"/dev/null|/home/alice/[\w.-]+", "pipe"),
    ),
    "SIGCHLD in the programs that a step daemon runs": (
        _rule(f"{_NAMESPACE_HOOK}|{_UNKILLABLE}|{_TASK_EPILOG}", "SigBlk", "0+10000", "0+"),
    ),
    "`oom_score_adj` of programs, and of a step daemon without `CAP_SYS_RESOURCE`": (
        _rule(_HOOK, "oom_score_adj", "110|50|-999", "0"),
        _rule(_STEP_DAEMON, "oom_score_adj", "110", "0"),
    ),
    "The soft limit on open files of programs": (
        _rule(_HOOK, "Max open files", "4010 4010", "2010 4010"),
    ),
    "The hard `RLIMIT_RSS` of a task": (
        _rule(f"process {_ANY}", "Max resident set", r"(\d+) \1", r"\1 unlimited"),
    ),
    "The parent, session and output of `RebootProgram`": (
        _rule("hook RebootProgram", "parent", "node daemon", "init"),
        _rule("hook RebootProgram", "session", "node daemon", "itself"),
        _rule("hook RebootProgram", "descriptor [12]", "pipe", "/site/log/node"),
        _rule("hook RebootProgram", "variable SLURMSTEPD_OOM_ADJ", "absent", "50", "v1"),
    ),
    "The first argument of `RebootProgram`": (
        _rule("hook RebootProgram", "title", "RebootProgram", "/site/bin/RebootProgram"),
    ),
    "`SLURM_NODE_NAME` for `HealthCheckProgram`": (
        _rule("hook HealthCheckProgram", "variable SLURM_NODE_NAME", "absent", "n1"),
    ),
    "`SLURM_CLUSTER_NAME` for power and reboot programs, and `SLURMD_NODENAME` for the "
    "`RebootProgram` of a node": (
        _rule("hook RebootProgram", "variable SLURMD_NODENAME", "absent", "n1"),
    ),
    "`FLURM_CONTAINER` in the environment of prologs, epilogs and other programs": (
        _rule(_ANY, "variable FLURM_CONTAINER", "absent", r"\S+", "plain"),
    ),
    "Environment of task epilogs": (
        _rule(_TASK_EPILOG, r"variable (?:SLURM_\w+|TMPDIR)", "absent", _ANY),
        _rule(_TASK_EPILOG, "variable SLURM_(?:JOB_GID|GTIDS)", "0", "4001|0,1"),
    ),
}


def renamed(side: str, facts: Facts) -> Facts:
    renames = [it[1:] for group in RENAMES.values() for it in group if it[0] == side]

    def rename(text: str) -> str:
        for pattern, name in renames:
            text = re.sub(pattern, name, text)
        return text

    return {rename(key): rename(value) for key, value in facts.items()}


def row(difference: str) -> str:
    """Returns the row that accepts a difference, or an empty string."""
    rows = (name for name, rules in RULES.items() for it in rules if re.fullmatch(it, difference))
    return next(rows, "")
