"""Writes Slurm's answers for `flurm-corpus pack`, one cluster per line.

Runs the jobs that ci/differential has not stored yet.
"""

import argparse
import json
import sys
from contextlib import closing
from itertools import groupby
from pathlib import Path

from differential import store
from differential.answer import Answer, Process
from differential.cases import case_named, draw_cases
from differential.model import REFERENCE, Case, Cluster, Node, Side
from differential.sandbox.hardware import cpu_ids
from differential.sandbox.root import USERS
from differential.session import Session

SLURM = Side(REFERENCE)
# Cases of other seeds for rules that the default seed does not reach.
RARE_CASES = (
    *("4501/18/9", "4501/41/14", "4501/44/18", "4501/59/4", "4501/60/18", "4501/81/2"),
    *("4501/83/13", "4501/110/15", "4502/27/23", "4503/95/5"),
)


def _process(process: Process, nodes: dict[str, Node]) -> dict[str, object]:
    environment, mask = process["environment"], process["mask"]
    cpus = range(nodes[environment["SLURMD_NODENAME"]].hardware_threads)
    return {
        "component": process["component"],
        "environment": [f"{name}={value}" for name, value in environment.items()],
        "cpus": [cpu for cpu in cpus if not mask or mask >> cpu & 1],
    }


def _case(case: Case, answer: Answer) -> dict[str, object]:
    processes = [task for step in answer["steps"] for task in step["tasks"]]
    # salloc derives its command's variables from the allocation reply, which is compared.
    if answer["script"] and "SLURMD_NODENAME" in answer["script"]["environment"]:
        processes.append(answer["script"])
    return {
        "id": case.name,
        "commands": str(case.job),
        "traffic": answer["traffic"],
        "processes": [_process(process, case.cluster.named_nodes) for process in processes],
    }


def _site(cluster: Cluster, cases: list[Case]) -> dict[str, object]:
    recorded = []
    with closing(Session(SLURM, cluster)) as session:
        for case in cases:
            answer = session.answer(case)
            if answer["outcome"] == "timeout":
                print(f"{case.name}: left out: Slurm timed out", file=sys.stderr)
            else:
                recorded.append(_case(case, answer))
    startup = store.load_startup(SLURM, cluster)
    return {
        "slurm_conf": startup["files"]["slurm.conf"],
        "gres_conf": startup["files"]["gres.conf"],
        "cpu_ids": [cpu_ids(node) for node in cluster.nodes],
        "users": USERS,
        "background": {
            "id": cases[0].name.rpartition("/")[0],
            "commands": "\n".join("salloc " + " ".join(options) for options in cluster.blockers),
            "traffic": startup["traffic"],
            "processes": [],
        },
        "cases": recorded,
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="ci/record-corpus", description=__doc__)
    parser.add_argument("output", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--seed", type=int, nargs="+", default=[1])
    parser.add_argument("--jobs", type=int, default=3000, help="per seed")
    parser.add_argument("--stored", action="store_true", help="leave out jobs that have not run")
    options = parser.parse_args()
    cases = [case for seed in options.seed for case in draw_cases(seed, options.jobs)]
    cases += map(case_named, RARE_CASES)
    cases = [case for case in cases if not options.stored or store.has_answer(SLURM, case)]
    if not cases:
        parser.error("no job is selected")
    with options.output.open("w") as output:
        for cluster, group in groupby(cases, lambda case: case.cluster):
            print(json.dumps(_site(cluster, list(group))), file=output)


if __name__ == "__main__":
    main()
