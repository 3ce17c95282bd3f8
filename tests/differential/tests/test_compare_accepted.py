"""Each accepted kind of difference, and its near misses."""

import unittest
from dataclasses import replace

from ..accepted import mark_accepted
from ..answer import Answer, Outcome, Process, StepAnswer
from ..cases import PRESETS
from ..compare import compare
from ..model import Case, Cluster, Job

CLUSTER = PRESETS["threads"]
NEW = {""}


def ran(cpus: int = 2, mask: int = 3, node: str = "n1") -> StepAnswer:
    task = Process(component=0, mask=mask, environment={"SLURMD_NODENAME": node})
    return StepAnswer(outcome="ran", output="", view=f"CPUs={cpus} Tasks=1", tasks=[task])


def ended(outcome: Outcome, error: str = "") -> StepAnswer:
    return StepAnswer(outcome=outcome, output=f"srun: error: {error}", view="", tasks=[])


def job(*steps: StepAnswer, cpus: str = "0-3", outcome: Outcome = "ran", view: str = "") -> Answer:
    view = view or f"  Nodes=n1 CPU_IDs={cpus} Mem=1000 GRES="
    script = Process(component=0, mask=0, environment={}) if outcome == "ran" else None
    return Answer(
        outcome=outcome,
        output="",
        view=view,
        blockers=[],
        script=script,
        steps=list(steps),
        traffic=[],
    )


def rules(
    text: str,
    flurm: Answer,
    *references: Answer,
    clients: str = "22.05",
    cluster: Cluster = CLUSTER,
) -> set[str]:
    """Returns the rules that the job's differences need, with "" for a new kind."""
    case, found = Case("test", cluster, Job.parse(text)), compare(cluster, references, flurm)
    return {it.rule for it in mark_accepted(case, clients, references, flurm, found)}


class AcceptedTest(unittest.TestCase):
    def test_step_that_26_05_does_not_run(self) -> None:
        text, own, refusing = "sbatch; srun", job(ran(1)), job(ended("refused", "no"))
        self.assertEqual(rules(text, job(ran()), own, refusing), {"step-that-26.05-does-not-run"})
        self.assertEqual(rules(text, job(ran()), own, job(ran(4))), NEW)
        self.assertEqual(rules(text, job(ran(), cpus="4-7"), own, refusing), NEW)
        self.assertEqual(rules(text, job(ended("waiting")), own, refusing), NEW)
        self.assertEqual(rules(text, job(ran()), own, refusing, clients="24.11"), NEW)

    def test_step_of_a_job_that_26_05_refuses(self) -> None:
        text, sides = "sbatch; srun", (job(ran(1)), job(outcome="refused"))
        self.assertEqual(rules(text, job(ran()), *sides), {"step-that-26.05-does-not-run"})
        self.assertEqual(rules(text, job(ran(), cpus="4-7"), *sides), NEW)
        self.assertEqual(rules(text, job(outcome="waiting"), *sides), NEW)

    def test_such_a_step_excuses_a_later_one_only_while_it_runs(self) -> None:
        sides = job(ran(), ended("waiting")), job(ran(), ran()), job(ended("refused", "no"), ran())
        self.assertEqual(rules("sbatch; srun &; srun", *sides), {"step-that-26.05-does-not-run"})
        self.assertEqual(rules("sbatch; srun; srun", *sides), NEW)

    def test_overcommit_with_cpus_per_task(self) -> None:
        text = "sbatch --overcommit --cpus-per-task=2; srun"
        flurm, own, waiting = job(ended("waiting")), job(ran()), job(outcome="waiting")
        self.assertEqual(rules(text, flurm, own, waiting), {"overcommit-with-cpus-per-task"})
        self.assertEqual(rules(text, flurm, own, own), NEW)
        self.assertEqual(rules("sbatch --overcommit; srun", flurm, own, waiting), NEW)
        self.assertEqual(rules(text, job(ended("crashed")), own, waiting), NEW)

    def test_own_count_on_cores_of_26_05(self) -> None:
        text, flurm, reference = "sbatch; srun", job(ran(1, 0x1)), job(ran(4, 0xF))
        own = job(ran(1, 0x10), cpus="4-7")
        self.assertEqual(rules(text, flurm, own, reference), {"own-count-on-cores-of-26.05"})
        self.assertEqual(rules(text, flurm, job(ran(1, 0x2)), reference), NEW)
        self.assertEqual(rules(text, job(ran(4, 0x1)), own, reference), NEW)
        self.assertIn("", rules(text, job(ran(1, 0x1, "n2")), own, reference))

    def test_other_thread_values(self) -> None:
        text, both = "sbatch --hint=nomultithread; srun", (job(ran()), job(ran()))
        refusal = job(ended("refused", "More processors requested than permitted"))
        self.assertEqual(rules(text, job(ran(4)), *both), {"other-thread-values"})
        self.assertEqual(rules(text, refusal, *both), {"other-thread-values"})
        self.assertEqual(rules(text, job(ended("refused", "Invalid gres")), *both), NEW)
        self.assertEqual(rules("sbatch; srun --hint=nomultithread", job(ran(4)), *both), NEW)

    def test_srun_rejects_tasks_per_gpu(self) -> None:
        def of(error: str, own: Answer) -> set[str]:
            flurm = job(ended("refused", error))
            return rules("sbatch; srun", flurm, own, job(ran()), clients="24.11")

        error = "SLURM_TRES_PER_TASK is mutually exclusive with --ntasks-per-gpu"
        self.assertEqual(of(error, job(outcome="waiting")), {"srun-rejects-tasks-per-gpu"})
        self.assertEqual(of(error, job(ran())), NEW)
        self.assertEqual(of("Invalid gres", job(outcome="waiting")), NEW)

    def test_fits_no_block(self) -> None:
        def of(actual: str, expected: str, line: str = "BlockName=b0 Nodes=n1") -> set[str]:
            sides = (job(outcome="waiting", view=f"Reason={it}") for it in (actual, expected))
            cluster = replace(CLUSTER, topology=(line,))
            return rules("sbatch", *sides, clients="26.05", cluster=cluster)

        no_unit = "No_suitable_topology_unit_found"
        self.assertEqual(of("Resources", no_unit), {"fits-no-block"})
        self.assertEqual(of(no_unit, "Insufficient_resources_in_topology_unit"), {"fits-no-block"})
        self.assertEqual(of(no_unit, "Resources"), NEW)
        self.assertEqual(of(f"{no_unit}_for_segment", no_unit), NEW)
        self.assertEqual(of("Priority", no_unit), NEW)
        self.assertEqual(of("Resources", "BadConstraints"), NEW)
        self.assertEqual(of("Resources", no_unit, "SwitchName=s0 Nodes=n1"), NEW)
