"""Lists the subcommands and flags of programs and scripts."""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from .record import ACCEPTED, Fact
from .sources import code

# These are asked for their help.
PROGRAMS = ("flurm", "flurmctld", "flurmd", "flurmdbd", "flurmgpu", "flurmlua", "flurmstepd")
# The gate's debug build has few of the others, so their parsers are read.
PARSERS = {
    "flurm-sim": ["sim/runner/args.rs", "sim/runner/cli.rs", "sim/runner/merge.rs"],
    "flurm-cluster": ["tests/harness/main.rs"],
    "flurm-tla": ["tla/main.rs", "tla/src/main.rs"],
    "flurm-operator": ["operator/src/main.rs"],
    "flurm-bench-controller": ["benches/controller/options.rs"],
    "flurm-bench-scale": ["benches/scale/options.rs"],
}
FLAG = r"(?<![\w-])--?[A-Za-z][\w-]*"


def facts(root: Path, programs: dict[str, Path]) -> Iterator[Fact]:
    for name in filter(programs.__contains__, PROGRAMS):
        yield from from_help(programs[name], [])
    for name, files in PARSERS.items():
        yield from ((f"flags {name}", it) for it in from_parser(code(root, *files)))
    # The simulator's subcommands are named in a table, or in their modules.
    pattern = r'(?:Subcommand \{\s*name:|const NAME: &str =) "([a-z-]+)"'
    for name in re.findall(pattern, code(root, "sim/runner/*.rs")):
        yield "flags flurm-sim", name
    for script in (root / "ci").iterdir():
        if script.is_file() and os.access(script, os.X_OK):
            yield from ((f"flags ci/{script.name}", it) for it in from_script(script))


def from_help(program: Path, words: list[str]) -> Iterator[Fact]:
    command = [str(program), *words, "-h"]
    text = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True).stdout
    subject = " ".join(["flags", program.name, *words])
    declared = re.findall(r"^ {1,6}(-.*?)(?:  |$)|\[alias(?:es)?: (.*?)\]", text, re.MULTILINE)
    yield from ((subject, it) for it in re.findall(FLAG, " ".join(map(" ".join, declared))))
    for section in re.findall(r"^Commands:\n(.*?)\n\n", text, re.MULTILINE | re.DOTALL):
        for name in re.findall(r"^  (?!help )([a-z][\w-]*)", section, re.MULTILINE):
            yield from from_help(program, [*words, name])


def from_parser(text: str) -> Iterator[str]:
    """Finds the words that a `match` compares, and clap's attributes."""
    yield from re.findall(r'"(?!--help)(--[a-z][\w-]*)["=]', text)
    for words in re.findall(r'^ +\[\(?(?:\w+ @ \()?("[a-z].*)\] (?:=>|if)', text, re.MULTILINE):
        yield from re.findall(r'"([a-z]+)"', words)
    attribute = r'#\[arg\(long(?: = "([\w-]+)")?.*\n(?: *#.*\n)* *(?:pub\S* )?(\w+):'
    yield from (f"--{it or field.replace('_', '-')}" for it, field in re.findall(attribute, text))
    yield from (f"--{it}" for it in re.findall(r'(?:\.long\(|\.lists\(|alias = )"([\w-]+)"', text))


def from_script(script: Path) -> Iterator[str]:
    """Records the flags, subcommands and stages. Any mention outside a comment keeps one."""
    text = script.read_text()
    start = rf"(?:^#  +(?:\S+=\S+ )*|usage: )ci/{script.name} "
    usage = " ".join(re.findall(rf'(?m){start}(.*?)(?:  |"|$)', text))
    labels = " ".join(re.findall(r"(?m)^ +((?:-\w \| )?--[\w| -]+)\)", text))
    stages = " ".join(re.findall(r"(?m)^(?:gate|all)=\(([^)]*)\)", text))
    mentioned = set(re.findall(r"[\w-]+", re.sub(r"(?m)^ *#.*|usage: .*", "", text)))
    yield from ("exists", *re.findall(FLAG, f"{usage} {labels}"))
    yield from mentioned.intersection(re.findall(r"(?<![\w/=-])[a-z][a-z-]+", f"{usage} {stages}"))
    yield from (ACCEPTED + it for it in mentioned)
