"""Runs seeds without a mutant, and then those that reach it with the mutant."""

import os
import subprocess
import time
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path

from .build import ROOT

CAUGHT, MISSED, NO_EFFECT, UNREACHED = "caught", "missed", "no effect", "never reached"
# Batches for each scenario of a tier, and the seeds in each. Every third has full worlds.
TIERS = {
    "swarm": (45, 4),
    "micro": (3, 15),
    "fast": (3, 2),
    "slow": (2, 1),
    "rare": (2, 1),
    "upgrade": (1, 1),
    "negative": (2, 1),
}
MEMORY_MAX = 8 << 30
# Beyond the seeds of every batch.
FRESH_OFFSET = 1000


@dataclass(frozen=True)
class Batch:
    scenario: str
    world: str
    first: int
    seeds: int


@dataclass(frozen=True)
class Result:
    # The verdict and the fingerprint of each seed.
    lines: list[str]
    reached: set[int]
    seconds: float

    def failure(self) -> str | None:
        return next((line for line in self.lines if not line.startswith("passed ")), None)


def batches(first: int) -> list[Batch]:
    return [
        Batch(
            str(path.relative_to(ROOT)), "light" if nth % 3 else "full", first + nth * seeds, seeds
        )
        for tier, (count, seeds) in TIERS.items()
        for path in sorted((ROOT / "scenarios" / tier).glob("*.toml"))
        for nth in range(count)
    ]


def run(
    simulator: Path, batch: Batch, mutant: int | None = None, limit: float | None = None
) -> Result:
    command = [
        "prlimit",
        f"--data={MEMORY_MAX}",
        "--core=0",
        str(simulator),
        "fingerprint",
        batch.scenario,
    ]
    command += [f"--world={batch.world}", f"--first={batch.first}", f"--seeds={batch.seeds}"]
    environment = os.environ | {"FLURM_MUTANT": str(mutant), "FLURM_UNPLANTED": "1"}
    begun = time.monotonic()
    try:
        ended = subprocess.run(
            command,
            cwd=ROOT,
            env=environment,
            capture_output=True,
            text=True,
            timeout=limit,
            check=False,
        )
        lines = ended.stdout.splitlines()
        if ended.returncode != 0 and "light worlds do not" not in ended.stderr:
            lines.append(f"crash in {batch}")
    except subprocess.TimeoutExpired:
        lines = [f"hang in {batch}"]
    reached = {int(line.split()[1]) for line in lines if line.startswith("reached ")}
    return Result(
        [it for it in lines if not it.startswith("reached ")], reached, time.monotonic() - begun
    )


def weight(batch: Batch) -> int:
    return 8 if "/swarm/" in batch.scenario else 1


def judge(
    simulator: Path, mutant: int, baseline: dict[Batch, Result], budget: float
) -> tuple[str, str]:
    """Returns the mutant's class, and a run that shows it."""
    left = [batch for batch, result in baseline.items() if mutant in result.reached]
    verdict = (NO_EFFECT if left else UNREACHED), ""
    tried: Counter[str] = Counter()
    changed: dict[str, Batch] = {}

    def cost(batch: Batch) -> float:
        """Swarms come first, and scenarios that the mutant has changed."""
        share = weight(batch) * (2 if batch.scenario in changed else 1)
        return (tried[batch.scenario] + 1) * baseline[batch].seconds / share

    spent = 0.0
    while left and spent < budget:
        batch = min(left, key=cost)
        left.remove(batch)
        result = run(simulator, batch, mutant, 30 + 20 * baseline[batch].seconds)
        if failure := result.failure():
            return CAUGHT, f"{failure} ({batch.world})"
        if result.lines != baseline[batch].lines:
            verdict = MISSED, str(batch)
            changed.setdefault(batch.scenario, batch)
        tried[batch.scenario] += 1
        spent += result.seconds
    failure = pursue(simulator, mutant, list(changed.values()), 2 * budget - spent)
    return (CAUGHT, failure) if failure else verdict


def pursue(simulator: Path, mutant: int, changed: list[Batch], budget: float) -> str | None:
    """Shares the budget among fresh seeds of the scenarios that the mutant has changed."""
    spent, offset = dict.fromkeys(changed, 0.0), 0
    while spent and sum(spent.values()) < budget:
        origin, offset = min(spent, key=lambda it: spent[it] / weight(it)), offset + FRESH_OFFSET
        batch = replace(origin, first=origin.first + offset)
        result = run(simulator, batch, mutant, 300)
        if (failure := result.failure()) and not run(simulator, batch).failure():
            return f"{failure} ({batch.world}, fresh seed)"
        spent[origin] += result.seconds
    return None
