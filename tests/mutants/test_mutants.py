import unittest
from pathlib import Path
from unittest import mock

from . import trial
from .source import Mutant, switched

TEXT = """\
/// Not the body: fn x {}
pub(crate) fn sum(a: u8) -> Pair {
    Pair { one: a + 1, ..Pair::default() }
}
"""


def mutant(number, genre, first, last, replacement):
    return Mutant(number, "", "", genre, ((3, first), (3, last)), ((1, 1), (4, 2)), replacement)


class Source(unittest.TestCase):
    def test_a_function_gets_both_bodies(self):
        text, lines = switched(
            TEXT,
            [mutant(7, "BinaryOperator", 19, 20, "-"), mutant(8, "BinaryOperator", 19, 20, "*")],
        )
        self.assertRegex(
            text, r"(?s)-> Pair \{ if flurm_base::is_mutant\(7\) \{.*a - 1.*\} else \{.*a \+ 1"
        )
        self.assertEqual(lines, {7: range(1, 7)})

    def test_a_deleted_field_takes_its_comma(self):
        text, _ = switched(TEXT, [mutant(0, "StructField", 12, 22, "")])
        self.assertIn("Pair {  ..Pair::default() }", text)


class Classes(unittest.TestCase):
    def test_only_a_failure_counts_as_caught(self):
        baseline = {trial.Batch("a", "full", 0, 1): trial.Result(["passed 1"], {3}, 1)}
        for number, line, expected in [
            (3, "passed 1", trial.NO_EFFECT),
            (3, "passed 2", trial.MISSED),
            (3, "panic 2", trial.CAUGHT),
            (4, "panic 2", trial.UNREACHED),
        ]:
            with mock.patch.object(trial, "run", return_value=trial.Result([line], set(), 1)):
                self.assertEqual(trial.judge(Path(), number, baseline, 30)[0], expected)
