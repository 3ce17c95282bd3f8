"""The sandbox's file system, users and host names."""

import ctypes
import os
import socket
import subprocess
from pathlib import Path

from ..conf import DIRECTORY, HOST
from ..model import Cluster

JOB_USER = 4001
BLOCKER_USER = 4002
USERS = {"root": 0, "alice": JOB_USER, "bob": BLOCKER_USER}

_MS_BIND_RECURSIVE = 0x5000
_CLONE_NEWNS_NEWUTS = 0x0402_0000
_LIBC = ctypes.CDLL(None, use_errno=True)


def _check(result: int, subject: object) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(subject))


def bind(source: Path, target: Path) -> None:
    _check(_LIBC.mount(bytes(source), bytes(target), None, _MS_BIND_RECURSIVE, None), target)


def become_host(name: str) -> None:
    """Gives this process its own mounts and host name."""
    _check(_LIBC.unshare(_CLONE_NEWNS_NEWUTS), name)
    socket.sethostname(name)


def prepare(
    root: Path, cluster: Cluster, shared: dict[str, Path], users: dict[str, int] = USERS
) -> Path:
    """Gives `root` an empty /run that holds `shared`. Returns the path of `DIRECTORY` in it."""
    become_host(HOST)
    # getaddrinfo(AI_ADDRCONFIG) wants an IPv4 address other than 127.0.0.1.
    commands = b"link set lo up\naddress add 127.0.0.2/8 dev lo\n"
    subprocess.run(["ip", "-batch", "-"], input=commands, check=True)
    os.umask(0o022)
    _check(_LIBC.mount(b"tmpfs", bytes(root / "run"), b"tmpfs", 0, b"mode=755"), "/run")
    directory = root / DIRECTORY.relative_to("/")
    for name in ("state", "spool", "log", "work", "masks", "tmp", *shared):
        (directory / name).mkdir(parents=True)
    for name in ("work", "masks", "tmp"):
        (directory / name).chmod(0o777)
    for name, source in shared.items():
        bind(source, directory / name)
    databases = {
        "passwd": [f"{name}:x:{n}:{n}::{DIRECTORY}/work:/bin/sh" for name, n in users.items()],
        "group": [f"{name}:x:{n}:" for name, n in users.items()],
        "hosts": [f"127.0.0.1 {name}" for name in (HOST, "localhost", *cluster.named_nodes)],
    }
    for name, lines in databases.items():
        (directory / name).write_text("\n".join(lines) + "\n")
        bind(directory / name, root / "etc" / name)
    bind(directory / "tmp", root / "tmp")
    return directory


def enter(root: Path) -> None:
    """Changes the root directory to `root`, which has been prepared."""
    if root != Path("/"):
        for name in ("proc", "dev", "sys"):
            bind(Path("/", name), root / name)
        os.chroot(root)
    os.chdir(DIRECTORY / "work")
