"""Every rule has its row in the manual, and no rule accepts a node that tools would miss."""

import unittest
from pathlib import Path

from .accepted import RENAMES, RULES, row

_MANUAL = Path(__file__).resolve().parents[2] / "docs/reference/slurm-differences.md"


class AcceptedTest(unittest.TestCase):
    def test_every_rule_names_a_row(self) -> None:
        text = _MANUAL.read_text()
        self.assertEqual([name for name in (*RENAMES, *RULES) if f"\n| {name} | " not in text], [])

    def test_harmful_differences_are_not_accepted(self) -> None:
        step = "/slurm/uid_4001/job_1/step_0"
        for difference in (
            "process node daemon | title | /usr/sbin/slurmd -D | /usr/sbin/flurmd -D",
            "process step daemon 0 | exists | yes | absent",
            f"process task 0 | cgroup memory | {step}/task_0 | /flurm/job1/step0",
            f"hook TaskEpilog 0 | cgroup memory | {step} | /",
            "cgroup /memory/slurm/uid_4001/job_1 | exists | drwxr-xr-x 0:0 | drwxr-x--- 0:0",
            "hook Prolog | variable SLURM_CONF | /etc/slurm/slurm.conf | absent",
        ):
            self.assertEqual(row(f"v1 | {difference}"), "", difference)
