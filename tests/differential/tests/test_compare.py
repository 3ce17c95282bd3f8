"""What counts as a difference."""

import unittest

from ..answer import Answer, Outcome, Process, StepAnswer
from ..cases import PRESETS
from ..compare import compare

VIEW = """JobId=7 JobName=wrap
   StartTime=2026-01-02T03:04:05 AllocNode:Sid=login:58
   NumNodes=2 NumCPUs=4 CPUs/Task=1
   ReqTRES=cpu=4,mem=2000M
     Nodes=n[1-2] CPU_IDs=0-1 Mem=1000 GRES=
"""


def task(rank: int = 0, mask: int = 3, **variables: str) -> Process:
    environment = {"SLURM_PROCID": str(rank), "SLURMD_NODENAME": "n1", **variables}
    return Process(component=0, mask=mask, environment=environment)


def job(*tasks: Process, view: str = VIEW, outcome: Outcome = "ran") -> Answer:
    steps = [StepAnswer(outcome="ran", output="", view="", tasks=list(tasks))] if tasks else []
    return Answer(
        outcome=outcome, output="", view=view, blockers=[], script=None, steps=steps, traffic=[]
    )


def kinds(answer: Answer, *references: Answer) -> list[str]:
    return [found.field.kind for found in compare(PRESETS["threads"], references, answer)]


class CompareTest(unittest.TestCase):
    def test_ids_times_and_report_order_do_not_matter(self) -> None:
        later = VIEW.replace("=7", "=8").replace(":05", ":06").replace(":58", ":99")
        one = job(task(0, SLURM_TASK_PID="5"), task(1))
        other = job(task(1), task(0, SLURM_TASK_PID="6"), view=later)
        self.assertEqual(kinds(one, other), [])

    def test_empty_variable_differs_from_unset(self) -> None:
        for name in ("CUDA_VISIBLE_DEVICES", "SLURM_TASK_PID"):
            self.assertEqual(kinds(job(task(0, 3, **{name: ""})), job(task())), [f"task.{name}"])

    def test_masks_are_compared_by_rank(self) -> None:
        one, swapped = job(task(0, 1), task(1, 2)), job(task(0, 2), task(1, 1))
        self.assertEqual(kinds(one, swapped), ["task.mask"])

    def test_unbound_equals_bound_to_every_cpu(self) -> None:
        self.assertEqual(kinds(job(task(mask=0)), job(task(mask=0xFFFF))), [])

    def test_earliest_stage_comes_first(self) -> None:
        view = VIEW.replace("0-1", "2-3").replace("2000M", "1000M")
        expected = ["allocation.CPU_IDs", "job-view.ReqTRES", "task.mask"]
        self.assertEqual(kinds(job(task(mask=12), view=view), job(task())), expected)

    def test_different_outcome_hides_its_consequences(self) -> None:
        self.assertEqual(kinds(job(outcome="refused"), job(task())), ["admission.outcome"])

    def test_timeouts_do_not_agree(self) -> None:
        timeout = job(outcome="timeout")
        self.assertEqual(kinds(timeout, timeout), ["allocation.outcome"])

    def test_either_release_may_confirm_a_value(self) -> None:
        references = job(task(mask=1)), job(task(mask=2))
        self.assertEqual(kinds(job(task(mask=2)), *references), [])
        self.assertEqual(kinds(job(task(mask=4)), *references), ["task.mask"])

    def test_release_that_refuses_does_not_excuse_a_missing_variable(self) -> None:
        references = job(outcome="refused"), job(task(SLURM_NTASKS="1"))
        self.assertEqual(kinds(job(task()), *references), ["task.SLURM_NTASKS"])
