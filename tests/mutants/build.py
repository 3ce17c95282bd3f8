"""Draws mutants, and builds one simulator that has all of them in a copy of the tree."""

import json
import os
import random
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .source import SWITCH, Mutant, is_planted, switched

CRATES = ("model", "sched", "ctld", "dbd", "raft", "node", "host")
PACKAGES = [f"--package=flurm-{name}" for name in CRATES]
ROOT = Path(__file__).resolve().parents[2]


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def draw(seed: int, count: int) -> list[Mutant]:
    """A uniform sample of what cargo-mutants lists, in random order."""
    listing = ["cargo-mutants", "mutants", "--list", "--exclude=*test*", *PACKAGES]
    population = sorted(set(output(*listing).splitlines()))
    names = random.Random(seed).sample(population, min(count, len(population)))
    print(f"{len(names)} of {len(population)} mutants drawn with seed {seed}", flush=True)
    places = "|".join(re.escape(name.split(" ")[0]) for name in names)
    listed = {it["name"]: it for it in json.loads(output(*listing, "--json", f"--re=^({places})"))}
    # A constant cannot be switched at run time.
    mutants = [
        Mutant.from_json(n, listed[it]) for n, it in enumerate(names) if listed[it]["function"]
    ]
    return [it for it in mutants if not is_planted((ROOT / it.file).read_text(), it)]


def write_tree(tree: Path, mutants: list[Mutant], count: int) -> dict[int, range]:
    """Updates the copy, and returns the lines of each mutant in it."""
    lines: dict[int, range] = {}
    for copy in tree.rglob("*.rs"):
        relative = copy.relative_to(tree)
        if relative.parts[0] != "target" and not (ROOT / relative).exists():
            copy.unlink()
    for name in output(
        "git", "ls-files", "--cached", "--others", "--exclude-standard"
    ).splitlines():
        source, copy = ROOT / name, tree / name
        if not source.is_file():
            continue
        content = source.read_bytes()
        if here := [it for it in mutants if it.file == name]:
            text, placed = switched(content.decode(), here)
            content, lines = text.encode(), lines | placed
        elif name == "src/base/lib.rs":
            content += SWITCH.replace("COUNT", str(count)).encode()
        elif name == "ci/special":
            content = content.replace(b'RUSTFLAGS="', b'RUSTFLAGS="--cap-lints allow ')
        if not copy.exists() or copy.read_bytes() != content:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(content)
            copy.chmod(source.stat().st_mode)
    return lines


def locations(span: dict[str, Any]) -> Iterator[tuple[str, int]]:
    yield span["file_name"], span["line_start"]
    if span["expansion"]:
        yield from locations(span["expansion"]["span"])


def error_locations(tree: Path) -> set[tuple[str, int]]:
    flags = {"RUSTFLAGS": "--cap-lints allow", "CARGO_INCREMENTAL": "1"}
    command = [
        "cargo",
        "check",
        "--quiet",
        "--locked",
        "--keep-going",
        "--message-format=json",
        "--target-dir=target",
    ]
    checked = subprocess.run(
        [*command, *PACKAGES],
        cwd=tree,
        env=os.environ | flags,
        capture_output=True,
        text=True,
        check=False,
    )
    messages = [json.loads(line).get("message") for line in checked.stdout.splitlines()]
    spans = [span for it in messages if it and it["level"] == "error" for span in it["spans"]]
    if checked.returncode != 0 and not spans:
        raise SystemExit(checked.stderr)
    return {place for span in spans if span["is_primary"] for place in locations(span)}


def viable(tree: Path, mutants: list[Mutant], count: int) -> list[Mutant]:
    """Drops the mutants that do not compile."""
    while True:
        lines = write_tree(tree, mutants, count)
        mutants = [it for it in mutants if it.number in lines]
        if not (errors := error_locations(tree)):
            return mutants
        rest = [it for it in mutants if not any((it.file, n) in errors for n in lines[it.number])]
        if rest == mutants:
            raise SystemExit(f"errors outside of the mutants in {tree}: {sorted(errors)}")
        print(f"{len(mutants) - len(rest)} mutants do not compile", flush=True)
        mutants = rest


def simulator(tree: Path) -> Path:
    environment = os.environ | {"CARGO_TARGET_DIR": str(tree / "target")}
    built = subprocess.run(
        [tree / "ci/special", "sweep"],
        env=environment,
        check=True,
        stdout=subprocess.PIPE,
        text=True,
    )
    return Path(built.stdout.strip()) / "flurm-sim"
