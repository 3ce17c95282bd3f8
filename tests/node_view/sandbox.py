"""Gives a run its own namespaces, cgroups and root directory, so the machine is not changed."""

import ctypes
import json
import os
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

from differential.sandbox.root import become_host, bind
from differential.session import FLURM_BIN_DIR, SANDBOX, SandboxError
from differential.store import CACHE

from .conf import HOOKS, NAMESPACE_HOOKS, NODE, SITE, USER, Configuration

CGROUPS = Path("/sys/fs/cgroup")
_LIBC = ctypes.CDLL(None)
_MNT_DETACH = 2
_CLONE_NEWCGROUP = 0x0200_0000
_ROOTS = "NODE_VIEW_CGROUPS"
_PACKAGE = Path(__file__).resolve().parent
_SLURM = CACHE / "side-26.05"
_V1_CONTROLLERS = {"cpuacct", "cpuset", "devices", "freezer", "memory"}


def hierarchies(pid: int | str = "self") -> dict[str, str]:
    """Returns a process's cgroup in each hierarchy that Slurm uses. That of v2 is `unified`."""
    lines = (line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    return {
        names or "unified": path
        for _, names, path in lines
        if not names or _V1_CONTROLLERS & set(names.split(","))
    }


def run(module: str, *arguments: str) -> dict[str, str]:
    """Runs a module in new namespaces, and returns the JSON object that it prints."""
    with _own_cgroups() as cgroups:
        result = subprocess.run(
            [*SANDBOX, module, *arguments],
            env=os.environ | {_ROOTS: " ".join(map(str, cgroups))},
            stdout=subprocess.PIPE,
            check=False,
        )
    if result.returncode:
        raise SandboxError(f"{module} {' '.join(arguments)} failed; see above")
    return cast(dict[str, str], json.loads(result.stdout))


@contextmanager
def _own_cgroups() -> Iterator[list[Path]]:
    """Creates the roots of a cgroup namespace, below this process's cgroups."""
    cgroups = []
    try:
        for name, path in hierarchies().items():
            mount = CGROUPS / name if (CGROUPS / name).exists() else CGROUPS
            cgroup = mount / path.lstrip("/") / f"node-view-{threading.get_native_id()}"
            cgroup.mkdir()
            cgroups.append(cgroup)
            for file in ("cpuset.cpus", "cpuset.mems") if name == "cpuset" else ():
                (cgroup / file).write_text((cgroup.parent / file).read_text())
        yield cgroups
    finally:
        for cgroup in cgroups:
            for directory, _, _ in os.walk(cgroup, topdown=False):
                Path(directory).rmdir()


def mount(kind: str, target: Path, options: str = "rw") -> None:
    target.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", "--no-mtab", "-t", kind, "-o", options, kind, target], check=True)


def prepare(configuration: Configuration) -> Path:
    """Sets up the network, users and cgroups, and returns a writable copy of Slurm's root."""
    become_host(NODE)
    # getaddrinfo(AI_ADDRCONFIG) wants an IPv4 address other than 127.0.0.1.
    commands = b"link set lo up\naddress add 127.0.0.2/8 dev lo\n"
    subprocess.run(["ip", "-batch", "-"], input=commands, check=True)
    os.umask(0o022)
    mount("tmpfs", Path("/run"), "mode=755")
    upper, work, root = (Path(tempfile.mkdtemp(dir="/run")) for _ in range(3))
    upper.chmod(0o755)
    mount("overlay", root, f"lowerdir={_SLURM},upperdir={upper},workdir={work}")
    for name, mode in (("run", "755"), ("tmp", "1777"), ("var/spool", "755"), ("etc/slurm", "755")):
        mount("tmpfs", root / name, f"mode={mode}")
    bind(Path("/proc"), root / "proc")
    bind(Path("/dev"), root / "dev")
    mount("tmpfs", root / "dev/shm")
    mount("sysfs", root / "sys")
    _mount_cgroups(root / CGROUPS.relative_to("/"), configuration)
    databases = {
        "passwd": f"root:x:0:0::/root:/bin/sh\nalice:x:{USER}:{USER}::/home/alice:/bin/sh\n",
        "group": f"root:x:0:\nalice:x:{USER}:\nproject:x:{USER + 1}:alice\n",
        "hosts": f"127.0.0.1 {NODE} localhost\n",
    }
    for name, text in databases.items():
        (root / "etc" / name).write_text(text)
    _install_programs(root)
    return root


def _mount_cgroups(top: Path, configuration: Configuration) -> None:
    # Only now, because slurmd refuses a cgroup with processes from outside its PID namespace.
    for cgroup in os.environ[_ROOTS].split():
        for pid in (1, os.getpid()):
            Path(cgroup, "cgroup.procs").write_text(str(pid))
    if _LIBC.unshare(_CLONE_NEWCGROUP):
        raise SandboxError("could not create a cgroup namespace")
    if configuration.hierarchies == "v2":
        mount("cgroup2", top)
        return
    mount("tmpfs", top, "mode=755")
    for names in hierarchies().keys() - {"unified"}:
        mount("cgroup", top / names, names)
        for name in set(names.split(",")) - {names}:
            (top / name).symlink_to(names)
    if configuration.hierarchies == "hybrid":
        mount("cgroup2", top / "unified")


def _install_programs(root: Path) -> None:
    site = root / SITE.relative_to("/")
    for directory in (site / "bin", site / "log", site / "state", root / "home/alice"):
        directory.mkdir(parents=True)
    os.chown(root / "home/alice", USER, USER)
    probe = site / "bin/probe"
    subprocess.run(["cc", "-O", "-static", "-o", probe, _PACKAGE / "probe.c"], check=True)
    library, source = site / "only_v2.so", _PACKAGE / "only_v2.c"
    subprocess.run(["cc", "-O", "-shared", "-fPIC", "-o", library, source], check=True)
    for name in (*HOOKS, *NAMESPACE_HOOKS):
        shutil.copy(probe, probe.with_name(name))
    for name in ("flurmctld", "flurmd", "flurmstepd"):
        (root / "usr/sbin" / name).touch()
        bind(FLURM_BIN_DIR / name, root / "usr/sbin" / name)


def enter(root: Path) -> None:
    """Makes `root` that of the mount namespace: setns(2) would leave a chroot."""
    os.chdir(root)
    subprocess.run(["pivot_root", ".", "."], check=True)
    if _LIBC.umount2(b".", _MNT_DETACH):
        raise SandboxError("could not unmount the machine's root")
    os.chdir("/home/alice")
