"""Lists the subcommands and flags of the programs."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from .record import Fact
from .sources import code

# These are asked for their help.
PROGRAMS = ("flurm", "flurmctld", "flurmd", "flurmdbd", "flurmgpu", "flurmlua", "flurmstepd")
OPERATOR = "operator/src/main.rs"
FLAG = r"(?<![\w-])--?[A-Za-z][\w-]*"


def facts(root: Path, programs: dict[str, Path]) -> Iterator[Fact]:
    for name in filter(programs.__contains__, PROGRAMS):
        yield from from_help(programs[name], [])
    # The gate does not build the operator, so its parser is read.
    yield from (("flags flurm-operator", it) for it in from_parser(code(root, OPERATOR)))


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
