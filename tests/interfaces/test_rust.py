"""The check refuses each kind of break in a small crate, and accepts compatible changes."""

import tempfile
import unittest
from pathlib import Path

from . import record, rust
from .build import document
from .crates import Workspace

S = "pub struct S;"
MACRO = "macro_rules! m {{ ($n:ident) => {{ pub struct $n; }} }} m!({});"

# The released code, the new code, and a part of the message.
BREAKS = [
    ("pub fn f() {}", "fn f() {}", "f(): is gone"),
    (S, f"pub mod moved {{ {S} }}", "S: is gone"),
    (f"{S} pub use S as Old;", S, "Old: is gone"),
    (f"{S} pub type Old = S;", f"{S} pub struct Old;", "Old: `= "),
    (f"mod a {{ {S} }} pub use a::*;", f"mod a {{ {S} }}", "is gone"),
    ("#[doc(hidden)] pub const C: u8 = 0;", "", "C: is gone"),
    ("pub use std::fmt::Write;", "", "Write: is gone"),
    (MACRO.format("A"), MACRO.format("B"), "A: is gone"),
    ("pub enum E { A }", "pub enum E { A, B }", "`variant B` is new"),
    ("pub enum E { A, B }", "pub enum E { A }", "`variant B` was removed"),
    ("pub enum E { A }", "pub enum E { A {} }", "E::A: `unit` was removed"),
    ("pub enum E { A { a: u8 } }", "pub enum E { A { a: u8, b: u8 } }", "`field b: u8` is new"),
    ("pub enum E { A(u8) }", "pub enum E { A(u8, u8) }", "`field 1: u8` is new"),
    ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "E: is no longer"),
    ("pub enum E { A }", "pub enum E { #[non_exhaustive] A }", "A: is no longer"),
    ("pub struct S {}", "#[non_exhaustive] pub struct S {}", "is no longer exhaustive"),
    ("pub struct S {}", "pub struct S { pub a: u8 }", "`field a: u8` is new"),
    ("pub struct S {}", "pub struct S { a: u8 }", "is no longer exhaustive"),
    ("pub struct S(pub u8, u8);", "pub struct S(u8, u8);", "`field 0: u8` was removed"),
    ("pub struct S(pub u8);", "pub struct S(pub u16);", "changed to `field 0: u16`"),
    (S + "impl S { pub fn f() {} }", S, "S::f: is gone"),
    (S + "impl S { pub fn f(&self) {} }", S + "impl S { pub fn f(&mut self) {} }", "changed"),
    ("pub fn f(a: u8) {}", "pub fn f(a: u8) -> u8 { a }", "changed to `fn(u8) -> u8`"),
    ("pub fn f() {}", "pub async fn f() {}", "`fn()` was"),
    ("pub const fn f() {}", "pub fn f() {}", "`const` was removed"),
    ("pub fn f<T>(a: T) {}", "pub fn f<T>(a: T) where T: Send {}", "`fn<T: Send>(T)`"),
    ("pub trait T {}", "pub trait T { fn f(&self); }", "`required f` is new"),
    ("pub trait T { fn f() {} }", "pub trait T { fn f(); }", "`required f` is new"),
    ("pub trait T {}", "pub trait T: Send {}", "changed to `trait: Send`"),
    ("pub trait T {}", "pub trait T { fn f() {} }", "`dyn` was removed"),
    (f"#[derive(Clone)] {S}", S, "`impl Clone` was removed"),
    ("pub struct S(u8);", "pub struct S(*mut u8);", "`impl Send` was removed"),
    ("pub trait T {} impl T for u8 {}", "pub trait T {}", "for u8` was removed"),
]

# `N` is renamed in a type's methods, variants and users alike.
USES = "pub enum N { A(u8) } impl N { pub fn f(self) {} } pub fn g(a: Vec<N>) {}"
COMPATIBLE = [
    (S, f"#[derive(Clone)] {S} impl S {{ pub fn f() {{}} }} pub fn g() {{}}"),
    (S, f"mod moved {{ {S} }} pub use moved::S;"),
    (USES, USES.replace("N", "M") + "pub use M as N;"),
    (USES, USES.replace("N", "M") + "pub type N = M;"),
    (f"{S} pub use S as Old;", "pub struct Old; pub use Old as S;"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
    ("pub struct S { a: u8 }", "pub struct S { b: u16, pub c: u8 }"),
    ("pub trait T { fn f(&self); }", "pub trait T { fn f(&self) {} fn g(&self) {} }"),
    ("pub fn f(a: &str) {}", "pub const fn f<'a>(b: &'a str) {}"),
    ("pub fn f(a: Vec<u8>) {}", "pub type V<T> = Vec<T>; pub fn f(a: V<u8>) {}"),
    (S + "impl S { pub fn f(a: S) {} }", S + "impl S { pub fn f(a: Self) {} }"),
]


def workspace(modules: list[str]) -> Workspace:
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory) / "lib.rs"
        source.write_text("".join(f"pub mod m{at} {{ {it} }}\n" for at, it in enumerate(modules)))
        return Workspace([document("flurm_x", source, ["--crate-type=lib"], {})])


class RustTest(unittest.TestCase):
    def test_breaks_are_refused_and_compatible_changes_pass(self) -> None:
        cases = [*BREAKS, *((old, new, "") for old, new in COMPATIBLE)]
        before, after = (workspace([case[at] for case in cases]) for at in (0, 1))
        lines = record.text(record.group(rust.facts(before))).splitlines()
        released = record.group(record.rename(record.parse(lines), after.aliases()))
        breaks = record.breaks(released, record.group(rust.facts(after)))
        messages = [f"{subject}: {why}" for (subject, _), why in breaks]
        for at, (old, new, expected) in enumerate(cases):
            with self.subTest(old=old, new=new):
                found = "\n".join(it for it in messages if it.startswith(f"rust flurm_x::m{at}::"))
                self.assertIn(expected, found)
                self.assertEqual(bool(found), bool(expected), found)
