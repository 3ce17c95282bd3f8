"""Scores the simulator with a random sample of mutants."""

import argparse
import hashlib
import json
import os
import secrets
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import build, trial
from .source import Mutant

CLASSES = (trial.CAUGHT, trial.MISSED, trial.NO_EFFECT, trial.UNREACHED)


def positive(text: str) -> int:
    if (number := int(text)) <= 0:
        raise ValueError(text)
    return number


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="ci/mutants", description=__doc__)
    add = parser.add_argument
    add(
        "--seed",
        type=int,
        default=secrets.randbelow(10**9),
        help="selects the sample and the seeds (random)",
    )
    add("--count", type=positive, default=150, help="mutants to run (150)")
    add(
        "--draw",
        type=positive,
        help="mutants to draw, of which some do not compile (twice --count)",
    )
    add(
        "--skip",
        type=int,
        default=0,
        help="leave out the first mutants, for a second sample from one build",
    )
    add("--seconds", type=positive, default=30, help="time to find a mutant's effect (30)")
    add("--jobs", type=positive, default=os.cpu_count(), help="parallel runs (all cores)")
    add("--dir", type=Path, default=build.ROOT / "target/mutants", help="the build and the report")
    return parser.parse_args()


def prepare(folder: Path, seed: int, drawn: int) -> list[Mutant]:
    """Writes the tree. The sample is kept for as long as the product's source is unchanged."""
    sources = b"".join(path.read_bytes() for path in sorted((build.ROOT / "src").rglob("*.rs")))
    kept = folder / f"sample-{seed}-{drawn}-{hashlib.sha256(sources).hexdigest()[:12]}.json"
    if not kept.exists():
        sample = build.viable(folder / "tree", build.draw(seed, drawn), drawn)
        kept.write_text(json.dumps([vars(it) for it in sample]))
    mutants = [Mutant(**it) for it in json.loads(kept.read_text())]
    build.write_tree(folder / "tree", mutants, drawn)
    return mutants


def summary(rows: list[dict[str, str]]) -> None:
    for crate in (*build.CRATES, ""):
        counts = Counter(it["class"] for it in rows if it["name"].startswith(f"src/{crate}"))
        effective = counts[trial.CAUGHT] + counts[trial.MISSED]
        score = f"{counts[trial.CAUGHT] / effective:.0%}" if effective else "-"
        print(
            f"CI: {crate or 'total':6}",
            ", ".join(f"{counts[it]} {it}" for it in CLASSES) + f"; score {score}",
        )


def main() -> int:
    args = arguments()
    folder = args.dir.resolve()
    mutants = prepare(folder, args.seed, args.draw or 2 * (args.skip + args.count))
    if args.skip < 0 or len(mutants) < args.skip + args.count:
        raise SystemExit(f"only {len(mutants)} mutants compile; raise --draw, or change --skip")
    simulator, batches = build.simulator(folder / "tree"), trial.batches(args.seed)
    with ThreadPoolExecutor(args.jobs) as pool:
        results = list(pool.map(lambda batch: trial.run(simulator, batch), batches))
        baseline = {
            batch: it for batch, it in zip(batches, results, strict=True) if not it.failure()
        }
        for failure in filter(None, map(trial.Result.failure, results)):
            print(f"FAILED without a mutant: {failure}", flush=True)

        def row(mutant: Mutant) -> dict[str, str]:
            verdict, run = trial.judge(simulator, mutant.number, baseline, args.seconds)
            print(f"{verdict}: {mutant.number} {mutant.name}\n    {run}".rstrip(), flush=True)
            return {"number": str(mutant.number), "name": mutant.name, "class": verdict, "run": run}

        rows = list(pool.map(row, mutants[args.skip :][: args.count]))
    (folder / f"report-{args.seed}-{args.skip}.json").write_text(json.dumps(rows, indent=1))
    summary(rows)
    return int(len(baseline) < len(batches))


if __name__ == "__main__":
    raise SystemExit(main())
