"""Starts daemons and clients in a sandbox. They end with its PID namespace."""

import os
import resource
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from differential.sandbox.clients import poll

from .conf import SITE, USER, Configuration

_ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin"}
_LIMITS = (resource.RLIMIT_NOFILE, resource.RLIMIT_NPROC, resource.RLIMIT_MSGQUEUE)


def _inherit(mark: int, umask: int) -> None:
    """Sets values that show which process another has inherited them from."""
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_DFL)
    os.umask(umask)
    os.setpriority(os.PRIO_PROCESS, 0, mark)
    Path("/proc/self/oom_score_adj").write_text(str(100 + mark))
    for limit in _LIMITS:
        resource.setrlimit(limit, (2000 + mark, 4000 + mark))
    for limit in (resource.RLIMIT_CORE, resource.RLIMIT_STACK, resource.RLIMIT_MEMLOCK):
        resource.setrlimit(limit, (mark << 19, resource.getrlimit(limit)[1]))


def _spawn(log: str, arguments: list[str], variables: dict[str, str], umask: int = 0o022) -> None:
    with (SITE / "log" / log).open("ab") as output:
        subprocess.Popen(
            arguments,
            env=_ENVIRONMENT | variables,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            preexec_fn=lambda: _inherit(10, umask),
        )


def start(side: str, configuration: Configuration) -> None:
    """Starts the daemons of `slurm` or `flurm`, and waits until the node is idle."""
    directory = SITE if configuration.configless else Path("/etc/slurm")
    for name, text in configuration.files().items():
        (directory / name).write_text(text)
    for path in ("/run/munge", "/var/spool/slurmd"):
        Path(path).mkdir()
    subprocess.run(["mungekey", f"--keyfile={SITE}/key"], env=_ENVIRONMENT, check=True)
    _spawn("munge", ["munged", "--foreground", "--force", f"--key-file={SITE}/key"], {})
    poll("munged listens", Path("/run/munge/munge.socket.2").exists)
    own_file = {"SLURM_CONF": f"{directory}/slurm.conf"}
    _spawn("controller", [f"{side}ctld", "-D"], own_file)
    poll("the controller is up", lambda: "UP" in query("scontrol", "ping", **own_file))
    options = ["--conf-server", "127.0.0.1"] if configuration.configless else []
    variables = {"DAEMON_VARIABLE": "set", "NOTIFY_SOCKET": f"{SITE}/notify"}
    if side == "slurm" and configuration.hierarchies == "v2":
        variables["LD_PRELOAD"] = f"{SITE}/only_v2.so"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(variables["NOTIFY_SOCKET"])
        arguments = [f"/usr/sbin/{side}d", "--systemd", *options]
        _spawn("node", arguments, variables | configuration.variables, configuration.umask)
        poll("the node is idle", lambda: query("sinfo", "-ho%T", **own_file) == "idle")


def query(*arguments: str, **variables: str) -> str:
    """Runs a client as root and returns its output."""
    environment = _ENVIRONMENT | variables
    result = subprocess.run(arguments, env=environment, capture_output=True, text=True, check=False)
    return result.stdout.strip()


def submit(*arguments: str) -> subprocess.Popen[bytes]:
    """Starts a client as the unprivileged user."""

    def become_user() -> None:
        _inherit(12, 0o007)
        os.setgroups([USER, USER + 1])
        os.setgid(USER)
        os.setuid(USER)

    with (SITE / "log/clients").open("ab") as output:
        return subprocess.Popen(
            arguments,
            env=_ENVIRONMENT | {"HOME": "/home/alice", "CLIENT_VARIABLE": "set"},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            preexec_fn=become_user,
        )


@contextmanager
def logs_on_failure() -> Iterator[None]:
    """Adds the end of every log to an exception: the logs vanish with the sandbox."""
    try:
        yield
    except Exception as error:
        for log in sorted((SITE / "log").iterdir()):
            lines = dict.fromkeys(log.read_text(errors="replace").splitlines())
            for line in list(lines)[-12:]:
                error.add_note(f"{log.name}: {line}")
        raise
