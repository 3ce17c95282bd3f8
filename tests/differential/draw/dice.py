"""Random choices that are the same in every Python release."""

import random
from collections.abc import Mapping, Sequence
from typing import TypeVar

T = TypeVar("T")


class Dice:
    """Derives every choice from `random()`, the only method whose sequence Python guarantees."""

    def __init__(self, seed: str) -> None:
        self._next = random.Random(seed).random

    def percent(self, chance: float) -> bool:
        return self._next() * 100 < chance

    def pick(self, values: Sequence[T]) -> T:
        return values[int(self._next() * len(values))]

    def weighted(self, weights: Mapping[T, int]) -> T:
        return self.pick([value for value, weight in weights.items() for _ in range(weight)])

    def shuffled(self, values: Sequence[T]) -> list[T]:
        return sorted(values, key=lambda _: self._next())

    def count(self, limit: int) -> int:
        """Returns a count as people choose them; now and then it exceeds `limit`."""
        limit = max(limit, 1)
        if self.percent(2):
            limit *= 2
        weights = {1: 8, 2: 12, 3: 5, 4: 10, 5: 2, 6: 3, 7: 1, 8: 4, 12: 1, 16: 1}
        return self.weighted({n: weight for n, weight in weights.items() if n <= limit})

    def some(self, chances: Mapping[str, float]) -> list[str]:
        """Returns each key with its chance in percent."""
        return [value for value, chance in chances.items() if self.percent(chance)]
