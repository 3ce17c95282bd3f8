"""Drawing, parsing and comparing sequences."""

import unittest

from ..sequences.compare import compare, compare_with_all
from ..sequences.draw import draw_sequence
from ..sequences.model import Sequence, Step, Transcript

_JOB = "JobId=J1 JobName=a b\n   SLUID=s1 Priority=5 JobState=RUNNING Reason=None StartTime=08:01\n"


def _transcript(view: str, *texts: str) -> Transcript:
    return [Step(command="alice: sbatch", views={view: text}) for text in texts]


def _fields(view: str, expected: str, actual: str) -> list[str]:
    return [one.field for one in compare(_transcript(view, expected), _transcript(view, actual))]


class Text(unittest.TestCase):
    def test_drawn_sequences_parse_back(self) -> None:
        for number in range(50):
            drawn = draw_sequence(1, number)
            self.assertEqual(Sequence.parse(drawn.name, str(drawn)), draw_sequence(1, number))
            self.assertGreaterEqual(len(drawn.cluster.nodes), 2)

    def test_malformed_text_is_refused(self) -> None:
        for text in ("", "mallory: sbatch", "alice: sbatch\nsqueue"):
            self.assertRaises(ValueError, Sequence.parse, "file", text)


class Compare(unittest.TestCase):
    def test_a_variable_field_may_differ_but_not_be_missing(self) -> None:
        self.assertEqual(_fields("scontrol", _JOB, _JOB.replace("s1", "s2")), [])
        self.assertEqual(_fields("scontrol", _JOB, _JOB.replace("SLUID=s1", "")), ["job.SLUID"])

    def test_only_a_planned_start_may_differ(self) -> None:
        for job, fields in ((_JOB, ["job.StartTime"]), (_JOB.replace("RUNNING", "PENDING"), [])):
            self.assertEqual(_fields("scontrol", job, job.replace("08:01", "08:02")), fields)

    def test_an_error_may_gain_lines_but_not_lose_them(self) -> None:
        self.assertEqual(_fields("stderr", "limit\nfailed", "limit\nwhy\nfailed"), [])
        for expected, actual in (("limit\nfailed", "why\nfailed"), ("", "why"), ("a", "a\nb")):
            self.assertEqual(_fields("stderr", expected, actual), ["sbatch.stderr"])

    def test_each_run_of_a_requeued_job_is_a_record(self) -> None:
        once = "JobID|State\nJ1|REQUEUED\n"
        self.assertEqual(_fields("sacct", once + "J1|REQUEUED\n", once), ["sacct.exists"])

    def test_only_slurm_may_lack_the_name_of_a_reservation_with_an_id(self) -> None:
        head = "JobID|Reservation|ReservationId\nJ1|"
        self.assertEqual(_fields("sacct", head + "|1", head + "r1|1"), [])
        for expected, actual in (("r1|1", "|1"), ("|", "r1|"), ("r1|1", "r2|1")):
            found = _fields("sacct", head + expected, head + actual)
            self.assertEqual(found, ["sacct.Reservation"])

    def test_json_is_compared_by_path(self) -> None:
        text = '{"jobs":[{"job_id":id(J1_2),"name":"J1","steps":[{"tasks":{"count":3}}]}]}'
        found = _fields("sacct-json", text, text.replace("3", "4"))
        self.assertEqual(found, ["dbjson-jobs.steps[].tasks.count"])

    def test_the_consequences_of_a_divergence_are_left_out(self) -> None:
        raised = _JOB.replace("5", "6")
        failed = raised.replace("RUNNING", "FAILED").replace("None", "TimeLimit")
        expected = _transcript("scontrol", *[_JOB] * 4)
        found = compare(expected, _transcript("scontrol", raised, raised, failed, ""))
        self.assertEqual([one[:2] for one in found], [(1, "job.Priority"), (3, "job.JobState")])

    def test_equal_faults_do_not_agree(self) -> None:
        self.assertEqual(_fields("fault", "timed out", "timed out"), ["fault"])


class SeveralReferences(unittest.TestCase):
    def _fields(self, view: str, *texts: tuple[str, ...]) -> list[tuple[int, str]]:
        *references, actual = (_transcript(view, *each) for each in texts)
        return [(one.step, one.field) for one in compare_with_all(references, actual)]

    def test_each_value_must_match_one_of_them(self) -> None:
        raised, late = _JOB.replace("=5", "=6"), _JOB.replace("08:01", "08:02")
        self.assertEqual(self._fields("scontrol", (raised,), (late,), (_JOB,)), [])
        other = _JOB.replace("=5", "=7")
        found = self._fields("scontrol", (raised,), (_JOB,), (other,))
        self.assertEqual(found, [(1, "job.Priority")])

    def test_a_missing_record_matches_nothing(self) -> None:
        head = "JobID|State\n"
        found = self._fields("sacct", (head + "J1|FAILED",), (head,), (head + "J1|TIMEOUT",))
        self.assertEqual(found, [(1, "sacct.State")])

    def test_a_reference_that_has_diverged_matches_nothing(self) -> None:
        failed, raised = _JOB.replace("RUNNING", "FAILED"), _JOB.replace("=5", "=6")
        found = self._fields("scontrol", (failed, raised), (_JOB, _JOB), (_JOB, raised))
        self.assertEqual(found, [(2, "job.Priority")])
        found = self._fields("scontrol", (failed, _JOB), (_JOB, failed), (_JOB, _JOB))
        self.assertEqual(found, [(2, "job.JobState")])

    def test_a_reference_still_counts_for_the_jobs_in_which_it_has_not_diverged(self) -> None:
        other, raised = "\n" + _JOB.replace("J1", "J2"), _JOB.replace("=5", "=6")
        failed = other.replace("RUNNING", "FAILED")
        found = self._fields("scontrol", (raised + failed,), (_JOB + other,), (raised + other,))
        self.assertEqual(found, [])

    def test_a_matched_difference_counts_again_once_a_value_changes(self) -> None:
        failed, six, seven = (
            _JOB.replace(*change) for change in (("RUNNING", "FAILED"), ("=5", "=6"), ("=5", "=7"))
        )
        references = (_JOB, _JOB), (six, failed)
        self.assertEqual(self._fields("scontrol", *references, (six, six)), [])
        found = self._fields("scontrol", *references, (six, seven))
        self.assertEqual(found, [(2, "job.Priority")])

    def test_each_count_and_the_names_of_a_list_of_tres_are_compared(self) -> None:
        head = "Account|TRESRunMins\nroot|"
        found = _fields("sshare", head + "cpu=1,mem=2", head + "mem=3,cpu=1")
        self.assertEqual(found, ["sshare.TRESRunMins", "sshare.TRESRunMins.mem"])
