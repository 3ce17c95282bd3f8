"""Runs seeds without a mutant, and then those that reach it with the mutant."""

import os
import subprocess
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from .build import ROOT

CAUGHT, MISSED, NO_EFFECT, UNREACHED = "caught", "missed", "no effect", "never reached"
# Batches for each scenario of a tier, and the seeds in each. Every third has full worlds.
TIERS = {
    "swarm": (30, 4),
    "micro": (3, 15),
    "fast": (2, 1),
    "slow": (2, 1),
    "rare": (2, 1),
    "upgrade": (1, 1),
}
MEMORY_MAX = 8 << 30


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
    environment, begun = os.environ | {"FLURM_MUTANT": str(mutant)}, time.monotonic()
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


def judge(
    simulator: Path, mutant: int, baseline: dict[Batch, Result], budget: float
) -> tuple[str, str]:
    """Returns the mutant's class, and a run that shows it."""
    left = [batch for batch, result in baseline.items() if mutant in result.reached]
    verdict = (NO_EFFECT if left else UNREACHED), ""
    tried: Counter[str] = Counter()
    changed: set[str] = set()

    def cost(batch: Batch) -> float:
        """Swarms come first, and scenarios that the mutant has changed."""
        weight = (8 if "/swarm/" in batch.scenario else 1) * (2 if batch.scenario in changed else 1)
        return (tried[batch.scenario] + 1) * baseline[batch].seconds / weight

    while left and budget > 0:
        batch = min(left, key=cost)
        left.remove(batch)
        result = run(simulator, batch, mutant, 30 + 20 * baseline[batch].seconds)
        if failure := result.failure():
            return CAUGHT, f"{failure} ({batch.world})"
        if result.lines != baseline[batch].lines:
            verdict = MISSED, str(batch)
            changed.add(batch.scenario)
        tried[batch.scenario] += 1
        budget -= result.seconds
    return verdict
