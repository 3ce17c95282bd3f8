"""Drawing, parsing and shrinking jobs."""

import unittest

from ..cases import draw_cases
from ..conf import describe
from ..draw.clusters import UNITS
from ..model import Job
from ..shrink import shrink


class CasesTest(unittest.TestCase):
    def test_case_depends_only_on_seed_and_position(self) -> None:
        self.assertEqual(draw_cases(5, 60)[40:], draw_cases(5, 20, first=40))
        self.assertNotEqual(draw_cases(5, 1)[0].job, draw_cases(6, 1)[0].job)

    def test_printed_job_parses_to_itself(self) -> None:
        for case in draw_cases(1, 300):
            self.assertEqual(Job.parse(str(case.job)), case.job)

    def test_malformed_job_is_rejected(self) -> None:
        for text in ("", "squeue", "srun; srun", "sbatch; -n1", "sbatch; srun & srun"):
            with self.subTest(text), self.assertRaises(ValueError):
                Job.parse(text)

    def test_a_seed_covers_every_kind_of_cluster_and_step(self) -> None:
        text = "\n".join(f"{describe(case.cluster)} {case.job}" for case in draw_cases(1, 3000))
        clusters = ("Cores=", "shard", "=blue", "busy", "MaxMemPerCPU", "DefCpuPerGPU")
        for word in (*clusters, *(f"{unit} " for unit in UNITS), " : ", " &", "--overlap"):
            self.assertTrue(word in text, word)

    def test_shrinking_keeps_only_what_the_difference_needs(self) -> None:
        job = Job.parse("sbatch -N2 -c4 --mem=1G; srun -n1 &; srun -n2 : -n3 --exact &; srun")
        small = shrink(job, lambda job: "-c4" in job.options and "--exact" in str(job))
        self.assertEqual(str(small), "sbatch -c4; srun --exact")
