"""Runs cases on the sides of a comparison, several clusters at a time."""

from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from typing import TypeVar

from . import store
from .accepted import mark_accepted
from .answer import Answer, Outcome
from .compare import Difference, compare
from .model import REFERENCE, Case, Cluster, Job, Side
from .session import SandboxError, Session
from .shrink import shrink

T = TypeVar("T")
Results = dict[Case, list[Difference]]


class Comparison:
    """FLURM with the clients of one release, against that release and the reference release."""

    def __init__(self, clients: str, parallel: int) -> None:
        self.flurm = Side(clients, flurm=True)
        self.references = [Side(release) for release in sorted({clients, REFERENCE})]
        self._parallel = parallel

    def record(self, cases: list[Case]) -> list[Outcome]:
        """Stores the answers of Slurm that are missing, and returns their outcomes."""
        outcomes: list[Outcome] = []
        for side in self.references:
            missing = (case for case in cases if not store.has_answer(side, case))
            new = self._each(side, missing, lambda session, case: session.answer(case)["outcome"])
            outcomes += new.values()
        return outcomes

    def run(self, cases: list[Case]) -> Results:
        self.record(cases)
        return self._each(
            self.flurm, cases, lambda session, case: self._compare(case, session.answer(case))
        )

    def stored(self, cases: list[Case]) -> Results:
        """Compares FLURM's latest answers, for the cases that have one."""
        return {
            case: self._compare(case, store.load_answer(self.flurm, case))
            for case in cases
            if all(store.has_answer(side, case) for side in (self.flurm, *self.references))
        }

    def self_check(self, cases: list[Case]) -> Results:
        """Compares Slurm with itself. The reverse order exposes a job that affects the next."""
        side = self.references[0]

        def repeat(session: Session, case: Case) -> list[Difference]:
            return compare(case.cluster, [store.load_answer(side, case)], session.run(case.job))

        self.record(cases)
        return self._each(side, reversed(cases), repeat)

    def shrink(self, case: Case, kind: str) -> Results:
        """Returns the smallest variant of a case that differs in a field of this kind."""
        with ExitStack() as stack:
            sides = (self.flurm, *self.references)
            sessions = [stack.enter_context(closing(Session(side, case.cluster))) for side in sides]

            def differs(job: Job) -> bool:
                variant = replace(case, job=job)
                answer, *_ = (session.answer(variant) for session in sessions)
                differences = self._compare(variant, answer)
                return any(found.field.kind == kind and not found.rule for found in differences)

            job = shrink(case.job, differs)
        return self.stored([Case(f"{case.name}, shrunk", case.cluster, job)])

    def _compare(self, case: Case, answer: Answer) -> list[Difference]:
        references = [store.load_answer(side, case) for side in self.references]
        differences = compare(case.cluster, references, answer)
        return mark_accepted(case, self.flurm.release, references, answer, differences)

    def _each(
        self, side: Side, cases: Iterable[Case], action: Callable[[Session, Case], T]
    ) -> dict[Case, T]:
        by_cluster: dict[Cluster, list[Case]] = defaultdict(list)
        for case in cases:
            by_cluster[case.cluster].append(case)

        def on_cluster(cluster: Cluster) -> list[tuple[Case, T]]:
            with closing(Session(side, cluster)) as session:
                try:
                    return [(case, action(session, case)) for case in by_cluster[cluster]]
                except SandboxError as error:
                    raise SandboxError(f"{by_cluster[cluster][0].name}: {error}") from error

        with ThreadPoolExecutor(self._parallel) as pool:
            return dict(pair for pairs in pool.map(on_cluster, by_cluster) for pair in pairs)
