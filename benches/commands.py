"""Times users' commands on FLURM and on Slurm 26.05, in alternating runs. Needs root.

Each run starts a new cluster of four nodes with accounting on loopback, and uses the clients of
26.05 as an unprivileged user. The table gives the median and the range of the runs.
"""

import argparse
import multiprocessing
import os
import pwd
import resource
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

CLIENTS = Path(os.environ.get("FLURM_CACHE", "/var/cache/flurm")) / "side-26.05/host/bin"
USER = "nobody"
RUN_SECONDS_MAX = 600
# By default, slurmctld delays batch jobs by up to three seconds.
SLURM_TUNING = "SchedulerParameters=batch_sched_delay=0,sched_min_interval=10000,sched_interval=1"
ARRAY_TASKS, STEPS, SINGLE_JOBS, CONCURRENT_JOBS = 600, 150, 60, 600
SCANCEL_THREADS = 10
CORES = len(os.sched_getaffinity(0))
HELD_JOB = ("sbatch", "--hold", "--output=/dev/null", "--wrap=true")

Results = dict[str, float]


@dataclass(frozen=True)
class System:
    """A column of the table."""

    name: str
    programs: Path
    options: tuple[str, ...]
    # The index of the controller that is made the leader, among several.
    leader: int | None = None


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


@dataclass
class Meter:
    """Collects the measurements of one run.

    A row's floor is its value if only the clients and munged took time: their CPU time, divided by
    the cores that they can use.
    """

    munged: int
    values: Results = field(default_factory=dict)
    floors: Results = field(default_factory=dict)

    def cpu_seconds(self) -> float:
        clients = resource.getrusage(resource.RUSAGE_CHILDREN)
        threads = Path(f"/proc/{self.munged}/task").glob("*/schedstat")
        munged_ns = sum(int(thread.read_text().split()[0]) for thread in threads)
        return clients.ru_utime + clients.ru_stime + munged_ns / 1e9

    def latency(self, row: str, samples: int, *command: str, threads: int = 1) -> None:
        before = self.cpu_seconds()
        times = [seconds(lambda: run(*command)) for _ in range(samples)]
        self.values[row] = 1000 * statistics.median(times)
        self.floors[row] = 1000 * (self.cpu_seconds() - before) / samples / min(threads, CORES)

    def rate(self, row: str, count: int, action: Callable[[], None], clients: int) -> None:
        before = self.cpu_seconds()
        self.values[row] = count / seconds(action)
        self.floors[row] = count * min(clients, CORES) / (self.cpu_seconds() - before)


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


def make_leader(directory: Path, index: int) -> None:
    """Lets a controller lead. `scontrol takeover` names only backups, so it gets its own list."""
    lines = (directory / "slurm.conf").read_text().splitlines(keepends=True)
    hosts = [line for line in lines if line.startswith("SlurmctldHost=")]
    others = [line for line in lines if line not in hosts]
    conf = directory / "takeover.conf"
    conf.write_text("".join([hosts[index - 1], hosts[index], *others]))
    run("env", f"SLURM_CONF={conf}", f"{CLIENTS}/scontrol", "takeover", "1")


def measure(directory: Path) -> Meter:
    """Takes one run's measurements. It drops the privileges of the calling process."""
    meter = Meter(int((directory / "pid/munged").read_text().split()[0]))
    user = pwd.getpwnam(USER)
    os.setgroups([])
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    os.chdir(directory / "work")
    os.environ.update(SLURM_CONF=f"{directory}/slurm.conf", PATH=f"{CLIENTS}:/usr/bin:/bin")
    # A timeout of `subprocess` would poll, which distorts short times.
    signal.alarm(RUN_SECONDS_MAX)
    run("srun", "--nodes=4", "true")
    meter.latency("`srun true`, ms", 31, "srun", "true")
    meter.latency("`salloc true`, ms", 31, "salloc", "--quiet", "true")
    wait_for_empty_queue()
    meter.values["Array tasks/s"] = ARRAY_TASKS / seconds(run_array)
    meter.rate("Steps/s in one job", STEPS, run_steps, clients=8)
    wait_for_empty_queue()
    meter.latency("`sbatch`, ms", SINGLE_JOBS, *HELD_JOB)
    meter.rate("`sbatch`/s, four clients", CONCURRENT_JOBS, submit_concurrently, clients=4)
    for query in ("squeue",), ("sinfo",), ("sacct", "--starttime=now-1hour"), ("sshare", "--all"):
        meter.latency(f"`{query[0]}`, ms", 31, *query)
    row = f"`scancel` of {SINGLE_JOBS + CONCURRENT_JOBS} jobs, ms"
    meter.latency(row, 1, "scancel", "--me", threads=SCANCEL_THREADS)
    wait_for_empty_queue()
    meter.values["One synced write, ms"] = sync_ms()
    return meter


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
            if system.leader is not None:
                make_leader(directory, system.leader)
            yield directory
        finally:
            subprocess.run([tool, "stop", directory], env=environment, check=False)


def cell(values: list[float]) -> str:
    if not values:
        return ""
    median = statistics.median(values)
    digits = 0 if median >= 100 else 1
    return f"{median:.{digits}f} ({min(values):.{digits}f}–{max(values):.{digits}f})"  # noqa: RUF001


def print_table(results: dict[str, list[Results]]) -> None:
    print("| Measurement |", " | ".join(results), "|")
    print("|---" * (1 + len(results)) + "|")
    for row in next(iter(results.values()))[0]:
        cells = (cell([one[row] for one in runs if row in one]) for runs in results.values())
        print(f"| {row} |", " | ".join(cells), "|")


def main() -> None:
    programs = Path(os.environ["FLURM_BIN_DIR"]).resolve()
    three = ("--controllers", "3")
    known = {
        "slurm": System(
            "Slurm 26.05", programs, ("--real", "--controllers", "1", "--line", SLURM_TUNING)
        ),
        "flurm3": System("FLURM, three controllers", programs, three, leader=0),
        "forwarded": System("FLURM, the second leads", programs, three, leader=1),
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
        systems.append(System("Baseline", options.baseline.resolve(), three, leader=0))
    tool = programs / "flurm-cluster"
    results: dict[str, list[Meter]] = {system.name: [] for system in systems}
    for number in range(1, options.runs + 1):
        for system in systems:
            print(f"run {number} of {options.runs}: {system.name}", file=sys.stderr)
            with (
                cluster(system, tool) as directory,
                ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as process,
            ):
                results[system.name].append(process.submit(measure, directory).result())
    columns = {name: [meter.values for meter in runs] for name, runs in results.items()}
    floors = [meter.floors for runs in results.values() for meter in runs]
    print_table(columns | {"Floor": floors})


if __name__ == "__main__":
    main()
