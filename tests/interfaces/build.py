"""A finished cargo build, and rustdoc's JSON for its libraries."""

import json
import os
import subprocess
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

Json = Any

# The version of rustdoc's JSON that this package was written for.
FORMAT_VERSION = 61
# Marker traits that stable Rust cannot name, or that few callers rely on.
IGNORED_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
IGNORED_TRAITS |= {"RefUnwindSafe", "UnwindSafe", "Unpin"}


def prune(crate: Json) -> Json:
    """Drops the implementations that are not compared, which are most of the JSON."""
    for id, item in list(crate["index"].items()):
        if (it := item["inner"].get("impl")) and it["trait"]:
            name = it["trait"]["path"].rpartition("::")[2]
            if it["blanket_impl"] or it["is_negative"] or name in IGNORED_TRAITS:
                del crate["index"][id]
    return crate


def document(name: str, source: Path, options: list[str], environment: dict[str, str]) -> Json:
    """Runs rustdoc on one crate. Its JSON output is unstable, hence RUSTC_BOOTSTRAP."""
    with tempfile.TemporaryDirectory() as directory:
        command = ["rustdoc", str(source), f"--crate-name={name}", "--edition=2024", *options]
        command += ["--cap-lints=allow", "-Zunstable-options", "--output-format=json"]
        command += ["--document-private-items", "--document-hidden-items", "-o", directory]
        subprocess.run(command, check=True, env=os.environ | environment | {"RUSTC_BOOTSTRAP": "1"})
        return prune(json.loads((Path(directory) / f"{name}.json").read_bytes()))


class Build:
    """Reads cargo's JSON messages. `cargo doc` would check every dependency again."""

    def __init__(self, root: Path, lines: Iterable[str]) -> None:
        messages = [json.loads(line) for line in lines if line.startswith("{")]
        if not any(it["reason"] == "build-finished" and it["success"] for it in messages):
            raise SystemExit(
                "ci/interfaces: expected the JSON messages of a successful cargo build"
            )
        self.root = root
        self.programs: dict[str, Path] = {}
        self.libraries: dict[str, Path] = {}
        self.directories: set[Path] = set()
        # A dependency of build scripts may be built a second time, with fewer features.
        artifacts = (it for it in messages if "filenames" in it and not it["profile"]["test"])
        for artifact in sorted(artifacts, key=lambda it: len(it["features"])):
            if artifact["executable"]:
                self.programs[artifact["target"]["name"]] = Path(artifact["executable"])
            elif artifact["target"]["kind"] != ["custom-build"]:
                self.libraries[artifact["package_id"]] = Path(artifact["filenames"][-1])
                self.directories.add(self.libraries[artifact["package_id"]].parent)

    def crates(self) -> list[Json]:
        """Documents the libraries in `src`."""
        command = ["cargo", "metadata", "--format-version=1", "--locked"]
        command += ["--filter-platform=host-tuple"]
        metadata = json.loads(subprocess.check_output(command, cwd=self.root))
        nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
        with ThreadPoolExecutor(2) as pool:
            runs = [
                pool.submit(self._document, package, target, nodes[package["id"]])
                for package in metadata["packages"]
                for target in package["targets"]
                if Path(package["manifest_path"]).is_relative_to(self.root / "src")
                and target["kind"] in (["lib"], ["proc-macro"])
            ]
        return [run.result() for run in runs]

    def _document(self, package: Json, target: Json, node: Json) -> Json:
        options = [f"--crate-type={target['kind'][0]}", "--extern=proc_macro"]
        options += [f"-Ldependency={it}" for it in self.directories]
        for dependency in node["deps"]:
            if any(use["kind"] is None for use in dependency["dep_kinds"]):
                options.append(f"--extern={dependency['name']}={self.libraries[dependency['pkg']]}")
        environment = {
            "CARGO_PKG_VERSION": package["version"],
            "CARGO_MANIFEST_DIR": str(Path(package["manifest_path"]).parent),
        }
        return document(target["name"], Path(target["src_path"]), options, environment)
