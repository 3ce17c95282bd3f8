"""Reduces a job to the fewest steps and options that still show a difference."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import TypeVar

from .model import Job, Step

T = TypeVar("T")


def shrink(job: Job, differs: Callable[[Job], bool]) -> Job:
    """Returns a job for which `differs` holds, but not after any one further removal."""
    while smaller := next(filter(differs, _smaller_jobs(job)), None):
        job = smaller
    return job


def _without_one(items: tuple[T, ...]) -> Iterator[tuple[T, ...]]:
    return (items[:index] + items[index + 1 :] for index in range(len(items)))


def _with_one_smaller(
    items: tuple[T, ...], smaller: Callable[[T], Iterator[T]]
) -> Iterator[tuple[T, ...]]:
    for index, item in enumerate(items):
        yield from ((*items[:index], other, *items[index + 1 :]) for other in smaller(item))


def _smaller_jobs(job: Job) -> Iterator[Job]:
    yield from (replace(job, steps=steps) for steps in _without_one(job.steps))
    yield from (replace(job, steps=steps) for steps in _with_one_smaller(job.steps, _smaller_steps))
    yield from (replace(job, options=options) for options in _without_one(job.options))


def _smaller_steps(step: Step) -> Iterator[Step]:
    if step.hold:
        yield replace(step, hold=False)
    if len(step.components) > 1:
        yield from (replace(step, components=rest) for rest in _without_one(step.components))
    for components in _with_one_smaller(step.components, _without_one):
        yield replace(step, components=components)
