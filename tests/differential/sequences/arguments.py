"""The command line."""

import argparse

from ..arguments import pattern, positive
from ..model import RELEASES


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="ci/differential sequences",
        description="Compares Slurm and FLURM (FLURM_BIN_DIR) after each command of a sequence.",
        epilog="Exit status: 0 if enough agree, 1 if not, 2 if the comparison cannot run.",
    )
    add = parser.add_argument_group("which sequences").add_argument
    add("names", nargs="*", metavar="SEED/NUMBER|FILE", help="these sequences, in detail")
    add("--seed", type=int, default=1, help="default: %(default)s")
    add("--count", type=positive, default=20, help="how many to draw (default: %(default)s)")
    add("--first", type=int, default=0, metavar="N", help="skip the seed's first N sequences")
    add("--migrate", choices=RELEASES, help="start on this Slurm, and migrate at a drawn point")
    add("--differing", action="store_true", help="rerun only those that have not agreed yet")

    add = parser.add_argument_group("other modes").add_mutually_exclusive_group().add_argument
    add("--list", action="store_true", help="print the sequences")
    add("--record", action="store_true", help="run only Slurm and store its transcripts")
    add("--report", action="store_true", help="compare the stored transcripts")
    add("--self-check", action="store_true", help="compare Slurm with itself")
    add("--corpus", action="store_true", help="replay the recorded corpus, all of which must agree")
    add("--export", action="store_true", help="make these sequences the corpus, if they all agree")

    add = parser.add_argument_group("comparison").add_argument
    add("--parallel", type=positive, default=6, help="sites at a time (default: %(default)s)")
    add("--min-agreement", type=float, default=98, metavar="PERCENT", help="default: %(default)s")
    add(
        "--strict",
        action="store_true",
        help="also list deliberate differences or, with --migrate, those of other causes",
    )
    add("--field", type=pattern, default="", help="regular expression for the differences to print")
    add("--show", type=pattern, metavar="FIELD", help="print each side's values of these fields")
    add("--examples", type=positive, default=3, help="for each field (default: %(default)s)")
    return parser
