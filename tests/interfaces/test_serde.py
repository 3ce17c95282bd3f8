"""The check follows serde's attributes. Stand-ins for its macros keep the fixture small."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from . import record, serde
from .build import document
from .crates import Workspace

MACROS = """
use proc_macro::TokenStream;
fn implement(name: &str, item: TokenStream) -> TokenStream {
    let mut words = item.into_iter().map(|it| it.to_string());
    words.find(|it| it == "struct" || it == "enum");
    format!("impl crate::{name} for {} {{}}", words.next().unwrap()).parse().unwrap()
}
#[proc_macro_derive(Out, attributes(serde))]
pub fn output(item: TokenStream) -> TokenStream { implement("Serialize", item) }
#[proc_macro_derive(In, attributes(serde))]
pub fn input(item: TokenStream) -> TokenStream { implement("Deserialize", item) }
"""
OUT, IN = "#[derive(Out)]", "#[derive(In)]"
RENAMED = '#[serde(rename = "b", alias = "a")] b: u8'
SNAKE = '#[serde(rename_all = "snake_case")]'

# The released code, the new code, and the keys that are reported. `#` numbers the case.
CASES = [
    (f"{OUT} struct S# {{ a: u8, b: u8 }}", f"{OUT} struct S# {{ a: u8, c: u8 }}", ["b"]),
    (f"{OUT} struct S# {{ a: u8 }}", f"{OUT} struct S# {{ #[serde(skip)] a: u8 }}", ["a"]),
    (f"{OUT} struct S# {{ a: u8 }}", f"{OUT} struct S# {{ {RENAMED} }}", ["a"]),
    (f"{OUT} {SNAKE} enum S# {{ AB {{ c: u8 }} }}", f"{OUT} enum S# {{ AB }}", ["a_b", "a_b.c"]),
    (f"{OUT} struct S# {{ only: u8 }}", f"{OUT} struct Other# {{ only: u8, b: u8 }}", []),
    (
        f"{OUT} struct S# {{ a: u8 }}",
        f"{OUT} struct S# {{ #[serde(flatten)] b: T# }} {OUT} struct T# {{ a: u8 }}",
        [],
    ),
    (f"{IN} struct S# {{ a: u8 }}", f"{IN} struct S# {{ {RENAMED} }}", []),
    (f"{IN} struct S# {{ a: u8 }}", f"{IN} struct S# {{ a: u8, b: u8 }}", ["required b"]),
    (f"{IN} struct S# {{}}", f"{IN} struct S# {{ #[serde(default)] a: u8, b: Option<u8> }}", []),
]


def facts(root: Path, codes: list[str]) -> record.Facts:
    code = "".join(it.replace("# ", f"{at} ") for at, it in enumerate(codes))
    (root / "src/bin").mkdir(parents=True, exist_ok=True)
    (root / "src/bin/json.rs").write_text(f"use macros::*; {code}")
    module = '#[path = "src/bin/json.rs"] mod a;'
    (root / "lib.rs").write_text(f"trait Serialize {{}} trait Deserialize {{}} {module}")
    options = ["--crate-type=lib", "--extern=macros", f"-L{root}"]
    workspace = Workspace([document("flurm_x", root / "lib.rs", options, {})])
    return record.group(serde.facts(workspace, str(root)))


class SerdeTest(unittest.TestCase):
    def test_lost_and_newly_required_keys_are_reported(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "macros.rs").write_text(MACROS)
        command = ["rustc", "macros.rs", "--edition=2024", "--crate-type=proc-macro"]
        subprocess.run([*command, "--extern=proc_macro"], cwd=root, check=True)
        before, after = facts(root, [it[0] for it in CASES]), facts(root, [it[1] for it in CASES])
        breaks = [fact for fact, _ in record.breaks(before, after)]
        for at, (old, new, expected) in enumerate(CASES):
            with self.subTest(old=old, new=new):
                self.assertEqual([key for it, key in breaks if it.endswith(f"S{at}")], expected)
