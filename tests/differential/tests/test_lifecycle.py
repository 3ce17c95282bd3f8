"""Drawing and comparing lifecycle sequences."""

import json
import unittest
from pathlib import Path

from .. import lifecycle
from ..lifecycle.compare import class_of, compare, compare_with_any
from ..lifecycle.draw import draw_sequence
from ..lifecycle.model import Events
from ..sequences.model import Sequence, Step, Transcript


def _transcript(*steps: Events) -> Transcript:
    return [Step(command="root: wait 1", views={"events": json.dumps(one)}) for one in steps]


def _classes(expected: Events, actual: Events) -> list[str]:
    return [class_of(one.field) for one in compare(_transcript(expected), _transcript(actual))]


def _task(**fields: str) -> Events:
    return [("process", "task J1.0:0 on n1", fields)]


def _hook(kind: str, **variables: str) -> Events:
    return [("hook", f"{kind} J1 on n1", {f"env.{key}": one for key, one in variables.items()})]


class Text(unittest.TestCase):
    def test_drawn_sequences_parse_back(self) -> None:
        for number in range(300):
            drawn = draw_sequence(1, number)
            self.assertEqual(Sequence.parse(drawn.name, str(drawn)), draw_sequence(1, number))
            self.assertGreaterEqual(len(drawn.cluster.nodes), 2)

    def test_written_sequences_parse(self) -> None:
        paths = list(Path(lifecycle.__file__).with_name("written").iterdir())
        self.assertTrue(paths)
        for path in paths:
            self.assertTrue(Sequence.parse(path.name, path.read_text()).cluster.nodes)


class Compare(unittest.TestCase):
    def test_signals_differ_in_count_or_in_order(self) -> None:
        expected = _task(signals="CONT TERM")
        self.assertEqual(_classes(expected, _task(signals="CONT TERM TERM")), ["count"])
        self.assertEqual(_classes(expected, _task(signals="TERM CONT")), ["order"])

    def test_a_warning_and_its_sigcont_come_in_any_order(self) -> None:
        def fields(state: str, *signals: str) -> list[str]:
            sides = [_transcript(_task(state=state, signals=one)) for one in signals]
            sides[0][0]["command"] = "alice: srun -t2 --signal=USR1@60"
            return [one.field for one in compare(sides[0], sides[1])]

        self.assertEqual(fields("running", "CONT USR1", "USR1 CONT"), [])
        self.assertEqual(fields("running", "CONT USR1", "USR1"), ["process.signals"])
        self.assertEqual(fields("die 10", "CONT USR1", "USR1"), [])

    def test_the_end_of_a_process_is_an_outcome(self) -> None:
        self.assertEqual(_classes(_task(state="die 15"), _task(state="killed")), ["outcome"])

    def test_a_second_run_of_a_hook_is_a_count(self) -> None:
        self.assertEqual(_classes(_hook("Epilog"), _hook("Epilog") * 2), ["count"])

    def test_lines_may_come_in_any_order_but_not_be_missing(self) -> None:
        expected = _task(output="a\nb\n")
        self.assertEqual(_classes(expected, _task(output="b\na\n")), [])
        self.assertEqual(_classes(expected, _task(output="a\n")), ["other"])

    def test_only_a_task_epilog_may_have_more_variables(self) -> None:
        self.assertEqual(_classes(_hook("TaskEpilog"), _hook("TaskEpilog", A="1")), [])
        self.assertEqual(_classes(_hook("TaskEpilog", A="1"), _hook("TaskEpilog")), ["other"])
        self.assertEqual(_classes(_hook("Epilog"), _hook("Epilog", A="1")), ["other"])


class Recordings(unittest.TestCase):
    def _compare(self, *recordings: Events) -> tuple[list[str], int]:
        """Returns the fields that differ, and the number of recordings that were not needed."""
        rest = map(_transcript, recordings)
        actual = _transcript(_task(state="killed", output="a"))
        _, found = compare_with_any(next(rest), rest, actual, ())
        return [one.field for one in found], len(list(rest))

    def test_another_field_causes_no_further_recording(self) -> None:
        found = self._compare(_task(state="killed", output="b"), _task(state="killed", output="a"))
        self.assertEqual(found, (["process.output"], 1))

    def test_the_first_recording_with_the_same_outcome_counts(self) -> None:
        other, same = _task(state="die 15", output="a"), _task(state="killed", output="b")
        self.assertEqual(self._compare(other, other, same, same), (["process.output"], 1))

    def test_an_outcome_that_no_recording_has_differs(self) -> None:
        found = self._compare(_task(state="die 15", output="a"), _task(state="die 2", output="b"))
        self.assertEqual(found, (["process.state"], 0))
