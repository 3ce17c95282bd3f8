"""The lists notice an edit of this tree's own files, and a record cannot shrink."""

import subprocess
import tempfile
import unittest
from collections.abc import Iterable
from pathlib import Path

from . import flags, record, sources

ROOT = Path(__file__).resolve().parents[2]
PAGE = "docs/reference/configuration.md"

# A file, a released text in it, its replacement, and the subject that must be reported.
EDITS = [
    (PAGE, "| `KillWait` |", "| `Kill` |", "key KillWait of slurm.conf"),
    (PAGE, "`/run/flurm`", "`/run/other`", "key RunDir of flurm.conf"),
    (PAGE, "`text` `json`", "`text`", "key LogFormat of flurm.conf"),
    (PAGE, "`AuthType` | **honoured**", "`AuthType` | refused", "key AuthType of slurm.conf"),
    ("src/conf/files/slurmdbd_keys.rs", '"6819"', '"1"', "key DbdPort of slurmdbd.conf"),
    ("src/conf/files/topology_yaml.rs", '"children"', '"kids"', "key words of topology.yaml"),
    ("src/host/node/http.rs", '"/readyz"', '"/ready"', "routes of flurmd"),
    ("src/host/controller/dashboard/api.rs", '"node-map"', '"map"', "routes of dashboard"),
    ("docs/guide/monitoring.md", "check{check}", "check{name}", "metric flurm_ready_check"),
    ("src/host/metrics/rpc.rs", '"type",', '"kind",', "metric flurm_rpc_duration_seconds"),
    ("src/bin/cli/setup/doctor/report.rs", '"remedy":', '"fix":', "json object with check"),
    ("packaging/helm/flurm/crds/flurm.yaml", '"voters":', '"v":', "resource FlurmCluster"),
    ("operator/src/main.rs", "#[arg(long", "#[arg(short", "flags flurm-operator"),
]


def broken(before: Iterable[record.Fact], after: Iterable[record.Fact]) -> list[str]:
    released = record.group(before)
    return [subject for (subject, _), _ in record.breaks(released, record.group(after))]


class ListsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write(self, name: str, text: str) -> Path:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)
        return self.root / name

    def facts(self) -> list[record.Fact]:
        return [*sources.facts(self.root), *flags.facts(self.root, {})]

    def test_each_edit_is_reported(self) -> None:
        for name, old, new, subject in EDITS:
            with self.subTest(name=name, old=old):
                text = (ROOT / name).read_text()
                self.write(name, text)
                before = self.facts()
                file = self.write(name, text.replace(old, new))
                self.assertIn(subject, "\n".join(broken(before, self.facts())))
                file.unlink()

    def test_help_is_read_for_each_subcommand(self) -> None:
        top = r"Commands:\n  up  Start\n  help  Help\n\nOptions:\n  -h  Help\n"
        up = r"  -n, --nodes <N>  Unlike --cpus [alias: --hosts]\n"
        script = f"#!/bin/sh\nif [ $1 = up ]; then printf '{up}'; else printf '{top}'; fi\n"
        program = self.write("flurm", script)
        program.chmod(0o755)
        expected = {"flags flurm": {"-h"}, "flags flurm up": {"-n", "--nodes", "--hosts"}}
        self.assertEqual(record.group(flags.from_help(program, [])), expected)

    def test_lines_removed_from_a_record_still_count(self) -> None:
        def commit() -> None:
            identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
            for command in (["init"], ["add", "."], [*identity, "commit", "-m", "record"]):
                subprocess.run(["git", *command], cwd=self.root, check=True, capture_output=True)

        file = self.write("released/1.txt", "a | x | y\nb | z\n")
        commit()
        expected = {("a", "x"), ("a", "y"), ("b", "z")}
        file.write_text("a | x\n")
        self.assertEqual(record.read(file.parent), expected)
        commit()
        self.assertEqual(record.read(file.parent), expected)
