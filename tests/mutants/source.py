"""Rewrites Rust source so that each mutant is behind a run-time switch."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

# A line and a column, both counted from 1.
Position = tuple[int, int]

# Appended to flurm-base. Each seed has its own thread, so each reports the mutants that it reaches.
SWITCH = """
pub fn is_mutant(id: usize) -> bool {
    static ACTIVE: std::sync::LazyLock<Option<usize>> =
        std::sync::LazyLock::new(|| std::env::var("FLURM_MUTANT").ok()?.parse().ok());
    thread_local! {
        static REACHED: [std::cell::Cell<bool>; COUNT] =
            const { [const { std::cell::Cell::new(false) }; COUNT] };
    }
    if ACTIVE.is_none() && !REACHED.with(|all| all[id].replace(true)) {
        println!("reached {id}");
    }
    *ACTIVE == Some(id)
}
"""


@dataclass(frozen=True)
class Mutant:
    number: int
    name: str
    file: str
    genre: str
    span: tuple[Position, Position]
    function: tuple[Position, Position]
    replacement: str

    @staticmethod
    def from_json(number: int, listed: dict[str, Any]) -> "Mutant":
        def span(of: dict[str, dict[str, int]]) -> tuple[Position, Position]:
            start, end = of["start"], of["end"]
            return (start["line"], start["column"]), (end["line"], end["column"])

        spans = span(listed["span"]), span(listed["function"]["span"])
        return Mutant(
            number, listed["name"], listed["file"], listed["genre"], *spans, listed["replacement"]
        )


def offset(text: str, position: Position) -> int:
    line, column = position
    return sum(len(it) + 1 for it in text.split("\n")[: line - 1]) + column - 1


def body(text: str, mutant: Mutant) -> tuple[int, int]:
    """The range of the function's body, with its braces. Assumes rustfmt's layout."""
    start, end = (offset(text, it) for it in mutant.function)
    signature = re.compile(r"^ *(?:[\w()\":]+ )*fn [^{]*", re.MULTILINE)
    found = signature.search(text, text.rfind("\n", 0, start) + 1, end)
    if found is None:
        raise ValueError(f"no function at {mutant.name}")
    return found.end(), end


def is_planted(text: str, mutant: Mutant) -> bool:
    """Whether it changes a line that only the simulator's build has."""
    line = text.split("\n")[mutant.span[0][0] - 1]
    return mutant.genre != "FnValue" and ("planted" in line or "sometimes!" in line)


def switched(text: str, mutants: Iterable[Mutant]) -> tuple[str, dict[int, range]]:
    """Returns the new text, and the lines of each mutant's function in it.

    A mutant is left out if its function overlaps that of an earlier one in the file.
    """
    result, done, lines = "", 0, {}
    for mutant in sorted(mutants, key=lambda it: it.function):
        start, end = body(text, mutant)
        if start < done:
            continue
        first, last = (offset(text, it) for it in mutant.span)
        rest = text[last:end]
        if mutant.genre == "StructField":
            rest = rest.removeprefix(",")
        changed = text[start:first] + mutant.replacement + rest
        result += text[done:start]
        top = result.count("\n") + 1 - text.count("\n", offset(text, mutant.function[0]), start)
        result += (
            f"{{ if flurm_base::is_mutant({mutant.number}) {changed} else {text[start:end]} }}"
        )
        lines[mutant.number], done = range(top, result.count("\n") + 2), end
    return result + text[done:], lines
