"""Times users' commands on FLURM and on Slurm 26.05, in alternating runs. Needs root.

Each run starts a new cluster of four nodes with accounting on loopback, and uses the clients of
26.05 as an unprivileged user. The table gives the median and the range of the runs.
"""

import argparse
import multiprocessing
import os
import pwd
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

CLIENTS = Path(os.environ.get("FLURM_CACHE", "/var/cache/flurm")) / "side-26.05/host/bin"
USER = "nobody"
RUN_SECONDS_MAX = 600
# By default, slurmctld delays batch jobs by up to three seconds.
SLURM_TUNING = "SchedulerParameters=batch_sched_delay=0,sched_min_interval=10000,sched_interval=1"
ARRAY_TASKS, STEPS, SINGLE_JOBS, CONCURRENT_JOBS = 600, 150, 60, 600
HELD_JOB = ("sbatch", "--hold", "--output=/dev/null", "--wrap=true")

Results = dict[str, float]


@dataclass(frozen=True)
class System:
    """A column of the table."""

    name: str
    programs: Path
    options: tuple[str, ...]


def run(*command: str) -> str:
    """Returns the output of a command, which must succeed."""
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True
    )
    return done.stdout


def seconds(action: Callable[[], object]) -> float:
    start = time.perf_counter()
    action()
    return time.perf_counter() - start


def median_ms(samples: int, *command: str) -> float:
    return 1000 * statistics.median(seconds(lambda: run(*command)) for _ in range(samples))


def wait_for_empty_queue() -> None:
    while run("squeue", "--noheader"):
        time.sleep(0.1)


def sync_ms() -> float:
    """The time to append to a file and sync it, on the disk of the cluster."""
    with Path("synced").open("wb", buffering=0) as file:

        def append() -> None:
            file.write(bytes(1000))
            os.fdatasync(file.fileno())

        return 1000 * statistics.median(seconds(append) for _ in range(51))


def run_array() -> None:
    run("sbatch", f"--array=1-{ARRAY_TASKS}", "--output=/dev/null", "--wrap=echo >> tasks")
    wait_for_empty_queue()
    if Path("tasks").stat().st_size != ARRAY_TASKS:
        raise RuntimeError("the array's tasks did not run once each")


def run_steps() -> None:
    script = f"seq {STEPS} | xargs -P8 -n1 srun --nodes=1 --ntasks=1 --exact true"
    run("salloc", "--quiet", "--ntasks=16", "sh", "-c", script)


def submit_concurrently() -> None:
    with ThreadPoolExecutor(4) as clients:
        list(clients.map(lambda _: run(*HELD_JOB), range(CONCURRENT_JOBS)))


def measure(directory: Path) -> Results:
    """Takes one run's measurements. It drops the privileges of the calling process."""
    user = pwd.getpwnam(USER)
    os.setgroups([])
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    os.chdir(directory / "work")
    os.environ.update(SLURM_CONF=f"{directory}/slurm.conf", PATH=f"{CLIENTS}:/usr/bin:/bin")
    # A timeout of `subprocess` would poll, which distorts short times.
    signal.alarm(RUN_SECONDS_MAX)
    run("srun", "--nodes=4", "true")
    results = {
        "`srun true`, ms": median_ms(31, "srun", "true"),
        "`salloc true`, ms": median_ms(31, "salloc", "--quiet", "true"),
    }
    wait_for_empty_queue()
    results["Array tasks/s"] = ARRAY_TASKS / seconds(run_array)
    results["Steps/s in one job"] = STEPS / seconds(run_steps)
    wait_for_empty_queue()
    results["`sbatch`, ms"] = median_ms(SINGLE_JOBS, *HELD_JOB)
    results["`sbatch`/s, four clients"] = CONCURRENT_JOBS / seconds(submit_concurrently)
    for query in ("squeue",), ("sinfo",), ("sacct", "--starttime=now-1hour"), ("sshare", "--all"):
        results[f"`{query[0]}`, ms"] = median_ms(31, *query)
    results["Floor: `sbatch --version`, ms"] = median_ms(31, "sbatch", "--version")
    results["Floor: one synced write, ms"] = sync_ms()
    cancelled = SINGLE_JOBS + CONCURRENT_JOBS
    results[f"`scancel` of {cancelled} jobs, ms"] = median_ms(1, "scancel", "--me")
    wait_for_empty_queue()
    return results


@contextmanager
def cluster(system: System, tool: Path) -> Iterator[Path]:
    """Runs a cluster, and yields its directory."""
    environment = os.environ | {"FLURM_BIN_DIR": str(system.programs)}
    if "--real" in system.options:
        environment["FLURM_AGAINST"] = "slurm-26.05"
    with tempfile.TemporaryDirectory() as parent:
        Path(parent).chmod(0o755)
        # The name of its directory identifies a cluster.
        directory = Path(parent) / Path(parent).name
        start = [str(tool), "start", str(directory), "--nodes", "4", "--cpus", "4", *system.options]
        try:
            subprocess.run(start, env=environment, stdout=subprocess.DEVNULL, check=True)
            yield directory
        finally:
            subprocess.run([tool, "stop", directory], env=environment, check=False)


def cell(values: list[float]) -> str:
    median = statistics.median(values)
    digits = 0 if median >= 100 else 1
    return f"{median:.{digits}f} ({min(values):.{digits}f}–{max(values):.{digits}f})"  # noqa: RUF001


def print_table(results: dict[str, list[Results]]) -> None:
    print("| Measurement |", " | ".join(results), "|")
    print("|---" * (1 + len(results)) + "|")
    rows = next(iter(results.values()))[0]
    for row in sorted(rows, key=lambda row: row.startswith("Floor")):
        cells = (cell([one[row] for one in runs]) for runs in results.values())
        print(f"| {row} |", " | ".join(cells), "|")


def main() -> None:
    programs = Path(os.environ["FLURM_BIN_DIR"]).resolve()
    known = {
        "slurm": System(
            "Slurm 26.05", programs, ("--real", "--controllers", "1", "--line", SLURM_TUNING)
        ),
        "flurm3": System("FLURM, three controllers", programs, ("--controllers", "3")),
        "flurm1": System("FLURM, one controller", programs, ("--controllers", "1")),
    }
    parser = argparse.ArgumentParser(prog="ci/bench commands", description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="runs of each system (5)")
    parser.add_argument("--systems", nargs="+", choices=known, default=["slurm", "flurm3"])
    parser.add_argument("--baseline", type=Path, help="adds three controllers from this directory")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    systems = [known[name] for name in options.systems]
    if options.baseline:
        systems.append(System("Baseline", options.baseline.resolve(), ("--controllers", "3")))
    tool = programs / "flurm-cluster"
    results: dict[str, list[Results]] = {system.name: [] for system in systems}
    for number in range(1, options.runs + 1):
        for system in systems:
            print(f"run {number} of {options.runs}: {system.name}", file=sys.stderr)
            with (
                cluster(system, tool) as directory,
                ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as process,
            ):
                results[system.name].append(process.submit(measure, directory).result())
    print_table(results)


if __name__ == "__main__":
    main()
