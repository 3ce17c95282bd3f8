"""Runs unit-alias on the root directory of an image, and asks systemd what it would start."""

import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

PACKAGING = Path(__file__).parents[2] / "packaging"
SLURM_UNIT = """[Service]
Type=forking
User=slurm
ExecStart=/opt/slurm/sbin/slurmd
[Install]
WantedBy=multi-user.target
"""
SITE_DROP_IN = "[Service]\nExecStart=\nExecStart=/opt/slurm/sbin/slurmd -D\nLimitNOFILE=4000\n"


@unittest.skipUnless(shutil.which("systemd-analyze"), "needs systemd")
class UnitAlias(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(PACKAGING / "systemd", self.root / "usr/lib/systemd/system")
        self.etc = self.root / "etc/systemd/system"
        self.etc.mkdir(parents=True)

    def alias(self, action: str, unit: str) -> int:
        command = [str(PACKAGING / "unit-alias"), action, unit, str(self.root)]
        return subprocess.run(command, capture_output=True).returncode

    def loaded(self, unit: str) -> str:
        """systemd's dump of the unit."""
        folders = ["etc", "usr/local/lib", "usr/lib"]
        path = ":".join(f"{self.root}/{folder}/systemd/system" for folder in folders)
        environment = {"SYSTEMD_UNIT_PATH": path, "SYSTEMD_LOG_LEVEL": "debug"}
        command = ["systemd-analyze", "verify", "--man=no", f"{unit}.service"]
        return subprocess.run(command, env=environment, capture_output=True, text=True).stdout

    def programs(self, unit: str) -> list[str]:
        return re.findall(r"Command Line: (\S*/sbin/\S+)", self.loaded(unit))

    def test_both_names_are_one_enabled_unit_that_runs_flurm(self) -> None:
        for slurm in ["slurmctld", "slurmd", "slurmdbd"]:
            flurm = f"f{slurm[1:]}"
            (self.etc / f"{slurm}.service").symlink_to("/dev/null")
            self.assertEqual([self.alias("add", slurm), self.alias("add", slurm)], [0, 0])
            self.assertEqual(self.programs(slurm), [f"/usr/sbin/{flurm}"])
            self.assertIn(f"-> Unit {slurm}.service", self.loaded(flurm))
            self.assertTrue((self.etc / f"multi-user.target.wants/{slurm}.service").is_symlink())

    def test_a_later_unit_and_drop_in_of_a_cloud_do_not_start_slurm(self) -> None:
        self.assertEqual(self.alias("add", "slurmd"), 0)
        (self.etc / "slurmd.service").write_text(SLURM_UNIT)
        (self.etc / "slurmd.service.d").mkdir()
        (self.etc / "slurmd.service.d/override.conf").write_text(SITE_DROP_IN)
        self.assertEqual(self.programs("slurmd"), ["/usr/sbin/flurmd"])
        loaded = self.loaded("slurmd")
        for setting in ["Type: notify", "KillMode: process", "LimitNOFILE: 4000"]:
            self.assertIn(setting, loaded)
        self.assertNotIn("User: slurm", loaded)

    def test_removal_restores_both_units_disabled(self) -> None:
        (self.etc / "slurmd.service").write_text(SLURM_UNIT)
        self.assertEqual([self.alias("add", "slurmd"), self.alias("remove", "slurmd")], [0, 0])
        self.assertEqual(self.programs("slurmd"), ["/opt/slurm/sbin/slurmd"])
        self.assertIn("Conflicts: slurmd.service", self.loaded("flurmd"))
        self.assertEqual(list(self.root.glob("etc/systemd/system/*.wants/*")), [])
        self.assertEqual(list(self.root.glob("usr/local/lib/systemd/system/*")), [])

    def test_a_refusal_changes_nothing(self) -> None:
        (self.etc / "flurmd.service").write_text("[Service]\n")
        before = set(self.root.rglob("*"))
        for words in [("add", "slurmd"), ("add", "sshd"), ("remove", "slurmd"), ("on", "slurmd")]:
            self.assertEqual(self.alias(*words), 1, words)
        self.assertEqual(set(self.root.rglob("*")), before)
