"""Runs Node Health Check and slurm-job-exporter on one side, in a sandbox, and prints verdicts."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

from differential.sandbox.clients import poll
from differential.sandbox.root import bind

from . import cluster, sandbox
from .conf import CONFIGURATIONS, NODE, SITE
from .observe import Facts

_PORT = 9798
_USED_MB, _LIMIT_MB = 64, 300
_CHECKS = """\
* || check_ps_service -u root slurmd
* || check_ps_userproc_lineage log die
"""
# The reader never reads, so dd keeps its buffer.
_JOB = f"srun sh -c 'dd if=/dev/zero bs={_USED_MB}M | (head -c 1 > started; exec sleep 600)'"


def _install_nhc(root: Path) -> None:
    source = Path(os.environ["FLURM_NHC"])
    shutil.copytree(source / "scripts", root / "etc/nhc/scripts")
    shutil.copytree(source / "helpers", root / "usr/lib/nhc")
    shutil.copy(source / "nhc", root / "usr/sbin")
    for helper in (root / "usr/lib/nhc").iterdir():
        helper.chmod(0o755)
    (root / "etc/nhc/nhc.conf").write_text(_CHECKS)
    # Versions differ in the directory of the helpers, and in whether these inherit NHC_RM.
    helpers = "HELPERDIR=/usr/lib/nhc\nexport NHC_RM=slurm\n"
    (root / "etc/default/nhc").write_text(f"LOGFILE={SITE}/log/nhc\nVERBOSE=1\n{helpers}")


def _start_exporter(root: Path, side: str) -> None:
    """It needs the machine's Python, so it gets only the sandbox's users and cgroups."""
    # Debian builds Slurm for several daemons on a host, which the exporter does not support.
    top = f"slurm_{NODE}" if side == "slurm" else "slurm"
    sandbox.mount("tmpfs", sandbox.CGROUPS)
    for name in ("memory", "cpuset", "cpu,cpuacct"):
        hierarchy = root / sandbox.CGROUPS.relative_to("/") / name.removeprefix("cpu,")
        (sandbox.CGROUPS / name).mkdir()
        (sandbox.CGROUPS / name / "slurm").symlink_to(hierarchy / top)
    bind(root / "etc/passwd", Path("/etc/passwd"))
    program = f"{os.environ['FLURM_EXPORTER']}/slurm-job-exporter.py"
    with (root / SITE.relative_to("/") / "log/exporter").open("w") as log:
        command = ["unshare", "--mount", sys.executable, "-B", program, f"--port={_PORT}"]
        subprocess.Popen(command, stdout=log, stderr=log)
    poll("the exporter listens", lambda: bool(_scrape()))


def _scrape() -> str:
    with socket.socket() as connection:
        if connection.connect_ex(("127.0.0.1", _PORT)):
            return ""
        connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        return connection.makefile().read()


def _exporter_verdicts() -> Facts:
    page = _scrape()

    def megabytes(metric: str) -> float:
        line = re.search(rf'^slurm_job_{metric}{{.*jobid="1",user="alice"}} (\S+)', page, re.M)
        return float(line[1]) / (1 << 20) if line else 0

    used, limit = megabytes("memory_usage"), megabytes("memory_limit")
    detail = f"{used} of {limit} MB; {page.splitlines()[0]}"
    right = _USED_MB <= used < limit == _LIMIT_MB
    return {"the exporter reports the job's ID, user and memory": "" if right else detail}


def _nhc_verdicts() -> Facts:
    def run_directly() -> str:
        result = subprocess.run(["/usr/sbin/nhc", "-l", "-"], capture_output=True, check=False)
        return f"status {result.returncode}: {result.stdout[-300:]!r}" if result.returncode else ""

    def logged_failures() -> list[str]:
        log = (SITE / "log/nhc").read_text()
        return re.findall("Health Check completed|Health check failed: (.*)", log)

    def reason() -> str:
        return cluster.query("sinfo", "--noheader", "--format=%E")

    # The first of these runs may have read the process table before the job started.
    before = len(logged_failures())
    poll("HealthCheckProgram has run twice", lambda: len(logged_failures()) >= before + 2)
    verdicts = {
        "NHC accepts the node as HealthCheckProgram": logged_failures()[-1],
        "NHC accepts the node from a shell": run_directly(),
    }
    rogue = cluster.submit("sleep", "600")
    found = f"is rogue. (PID {rogue.pid})" in run_directly()
    verdicts["NHC finds a process outside a job"] = "" if found else "not found"
    rogue.kill()
    rogue.wait()
    Path("/etc/nhc/nhc.conf").write_text("* || check_ps_service absent\n")
    poll("HealthCheckProgram has drained the node", lambda: "Service absent" in reason())
    return verdicts | {"NHC drains the node when a check fails": ""}


def main(side: str, name: str) -> None:
    """A verdict is empty, or describes the failure."""
    lines = (*CONFIGURATIONS[name].slurm, "HealthCheckProgram=/usr/sbin/nhc")
    configuration = replace(CONFIGURATIONS[name], slurm=lines, has_hooks=False)
    root = sandbox.prepare(configuration)
    _install_nhc(root)
    _start_exporter(root, side)
    sandbox.enter(root)
    with cluster.logs_on_failure():
        cluster.start(side, configuration)
        cluster.submit("sbatch", f"--mem={_LIMIT_MB}", f"--wrap={_JOB}").wait()
        poll("the job uses its memory", lambda: any(map(Path.read_bytes, Path().glob("started"))))
        json.dump(_exporter_verdicts() | _nhc_verdicts(), sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
