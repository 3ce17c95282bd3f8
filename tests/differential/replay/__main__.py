"""The entry point of `ci/differential replay`."""

import argparse
import json
import os
import pickle
import re
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast

from .. import store
from ..arguments import positive
from ..model import REFERENCE, Side
from ..sequences.session import database_template
from ..session import FLURM_BIN_DIR, SANDBOX, SandboxError, directories
from .draw import Workload, draw_workload

_TOP = Path(__file__).resolve().parents[3]
# Raise this when a change in the sandbox changes exports.
_VERSION = 1
# A wait matches within this many seconds.
_WAIT_TOLERANCE = 120
# The percentage of the waits that must match, of plain workloads and of others.
_WAITS_PERCENT = {True: 65, False: 50}
# The mean waits must match within this share. Beyond it, a report warns against its advice.
_MEAN_TOLERANCE = 0.25
_UNITS = {"K": 1 / 1024, "M": 1, "G": 1024, "T": 1024**2}

Files = dict[str, str]


@dataclass
class Result:
    """The comparison of one replay with its export."""

    name: str
    waits: list[tuple[int, int]] = field(default_factory=list)
    """The recorded and the replayed wait of each job."""
    differences: list[str] = field(default_factory=list)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="ci/differential replay",
        description="Runs drawn workloads on Slurm and on FLURM, and replays their exports.",
    )
    parser.add_argument("names", nargs="*", metavar="SEED/NUMBER", help="these, with their files")
    parser.add_argument("--seed", type=int, default=1, help="default: %(default)s")
    parser.add_argument("--count", type=positive, default=20, help="default: %(default)s")
    parser.add_argument("--parallel", type=positive, default=4, help="default: %(default)s")
    parser.add_argument("--side", choices=("slurm", "flurm"), help="default: both")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("run as root: every site gets its own namespaces")
    names = arguments.names or [f"{arguments.seed}/{n}" for n in range(arguments.count)]
    sides = [Side(REFERENCE, flurm) for flurm in (False, True)]
    is_good = True
    for side in (it for it in sides if str(it).startswith(arguments.side or "")):
        with ThreadPoolExecutor(arguments.parallel) as pool:
            sites = list(pool.map(_files, map(draw_workload, names), [side] * len(names)))
        if arguments.names:
            print(*(text for files in sites for text in files.values()), sep="\n")
        # A hetjob that never fits can block all jobs. `flurm whatif` refuses such an export.
        ran = {name: it for name, it in zip(names, sites, strict=True) if _rows(it["export"])}
        for name in (it for it in names if it not in ran):
            print(f"{side}: {name}: no job ran")
        results = list(map(_replay, ran, ran.values()))
        is_good &= bool(results)
        for is_plain, percent in _WAITS_PERCENT.items():
            own = [it for it in results if draw_workload(it.name).is_plain == is_plain]
            title = f"{side}, {'plain' if is_plain else 'any'} options"
            is_good &= not own or _report(title, own, percent)
    return 0 if is_good else 1


def _export_command() -> list[str]:
    """Returns the command that the guide prescribes."""
    guide = (_TOP / "docs/guide/scheduling.md").read_text()
    return shlex.split(re.findall(r"(?s)sacct -a .*?(?=> past)", guide)[0].replace("\\\n", ""))


def _files(workload: Workload, side: Side) -> Files:
    """Runs a workload, unless Slurm has run it before."""
    command = _export_command()
    digest = store.digest(f"{_VERSION} {workload} {command}")
    path = store.DIRECTORY / "replay" / f"{digest}.json.gz"
    if not side.flurm and path.exists():
        return cast(Files, store.read(path))
    template = None if side.flurm else database_template(side.release)
    result = subprocess.run(
        [*SANDBOX, "differential.replay.sandbox"],
        cwd=_TOP / "tests",
        input=pickle.dumps((workload, command, side, *directories(side), template)),
        stdout=subprocess.PIPE,
        check=False,
    )
    if result.returncode:
        raise SandboxError(f"the sandbox of {side} for {workload.name} failed; see above")
    files = cast(Files, pickle.loads(result.stdout))
    if not side.flurm:
        store.write(path, files)
    return files


def _replay(name: str, files: Files) -> Result:
    with tempfile.TemporaryDirectory() as directory:
        for file, text in files.items():
            Path(directory, file).write_text(text)
        command = [str(FLURM_BIN_DIR / "flurm"), "whatif", "--json", "--each-job", *files]
        output = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, check=True).stdout
    report, result = json.loads(output), Result(name)
    jobs = {(job["id"], job["submit"]): job["columns"] for job in report["each_job"]}
    for row in _rows(files["export"]):
        recorded, replayed = jobs.get((row["JobID"], _seconds(row["Submit"])), (None, None))
        if not replayed:
            result.differences.append(f"{row['JobID']} does not run: {report['notes']}")
            continue
        # Slurm's `Eligible` ignores some dependencies, so both waits begin where the reader says.
        wait = _seconds(row["Start"]) - recorded["eligible"]
        result.waits.append((wait, replayed["start"] - replayed["eligible"]))
        expected, got = _allocation(row["AllocTRES"]), replayed["allocated"]
        if not re.search("SelectTypeParameters=.*Memory", files["slurm.conf"]):
            expected["memory_mb"] = None
        if got != expected:
            result.differences.append(f"{row['JobID']} had {expected}, but gets {got}")
    return result


def _rows(export: str) -> list[dict[str, str]]:
    """Returns the attempts that ran. The only texts with a `|` are constraints and the last."""
    header, *lines = export.replace("red|blue", "red,blue").splitlines()
    rows = (dict(zip(header.split("|"), line.split("|"), strict=False)) for line in lines)
    return [row for row in rows if row["AllocTRES"]]


def _seconds(text: str) -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp())


def _allocation(tres: str) -> dict[str, Any]:
    amounts = dict(entry.split("=") for entry in tres.split(","))
    memory = amounts.get("mem")
    return {
        "nodes": int(amounts["node"]),
        "cpus": int(amounts["cpu"]),
        "memory_mb": memory and round(float(memory[:-1]) * _UNITS[memory[-1]]),
        "gres": {name: int(count) for name, count in amounts.items() if name.startswith("gres/")},
    }


def _report(title: str, results: list[Result], percent: int) -> bool:
    for result in results:
        late = sum(abs(one - other) > _WAIT_TOLERANCE for one, other in result.waits)
        summary = [f"{late} of {len(result.waits)} waits differ"] if late else []
        for text in result.differences + summary:
            print(f"{title}: {result.name}: {text}")
    waits = [pair for result in results for pair in result.waits]
    same = 100 * sum(abs(one - other) <= _WAIT_TOLERANCE for one, other in waits) / len(waits)
    recorded, replayed = (sum(pair[nth] for pair in waits) / len(waits) for nth in (0, 1))
    differing = sum(len(result.differences) for result in results)
    print(
        f"{title}: {differing} of {len(waits)} jobs differ in their resources; "
        f"{same:.1f} % wait as recorded; the mean wait is {replayed:.0f} s, was {recorded:.0f} s"
    )
    is_close = abs(replayed - recorded) <= _MEAN_TOLERANCE * recorded
    return not differing and same >= percent and is_close


if __name__ == "__main__":
    sys.exit(main())
