"""The command line."""

import argparse
import re

from .cases import PRESETS
from .model import REFERENCE, RELEASES


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive integer")
    return int(text)


def pattern(text: str) -> str:
    try:
        return re.compile(text).pattern
    except re.error as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="ci/differential",
        description="Runs drawn jobs on Slurm and on FLURM (FLURM_BIN_DIR) and compares them.",
        epilog="Exit status: 0 if enough jobs agree, 1 if not, 2 if the comparison cannot run.",
    )
    add = parser.add_argument_group("which jobs").add_argument
    add("cases", nargs="*", metavar="SEED/CLUSTER/JOB", help="these drawn jobs, in detail")
    add("--seed", type=int, default=1, help="default: %(default)s")
    add("--jobs", type=positive, default=100, help="how many to draw (default: %(default)s)")
    add("--first", type=int, default=0, metavar="N", help="skip the seed's first N jobs")
    add("--topology", action="store_true", help="draw clusters with a topology")
    add("--differing", action="store_true", help="only those that differed when they last ran")
    add("--job", action="append", help="such as 'sbatch -N2; srun -n1 &; srun -n1'; repeatable")
    add("--cluster", default="threads", help=f"for --job: SEED/CLUSTER, {', '.join(PRESETS)}")

    add = parser.add_argument_group("instead of FLURM").add_mutually_exclusive_group().add_argument
    add("--list", action="store_true", help="print the jobs")
    add("--record", action="store_true", help="run only Slurm and store its answers")
    add("--report", action="store_true", help="compare the stored answers")
    add("--self-check", action="store_true", help="compare Slurm with itself")

    add = parser.add_argument_group("comparison").add_argument
    add("--clients", choices=RELEASES, default=REFERENCE, help="default: %(default)s")
    add("--parallel", type=positive, default=12, help="clusters at a time (default: %(default)s)")
    add(
        "--min-agreement",
        type=float,
        metavar="PERCENT",
        help="default: 99; 100 with --topology or older clients",
    )
    add("--shrink", type=positive, metavar="N", help="shrink one job of up to N kinds")
    add("--field", type=pattern, default="", help="regular expression for the fields to show")
    add("--details", action="store_true", help="print every differing job")
    add("--full", action="store_true", help="print every value of each side")
    return parser
