"""Adds the clock of the nodes and clients, on which their pauses and timers run."""

import ctypes
import os
import platform
import time
from collections.abc import Callable
from pathlib import Path

from ...model import Side
from ...sequences.sandbox import clock

_WALL, _CONTROLLER_MS, _NODES_MS, _NEXT_MS, _TICKS = range(5)
_NEVER = 2**62
_SYS_FUTEX = {"x86_64": 202, "aarch64": 98}
_FUTEX_WAKE, _ALL_WAITERS = 1, 2**31 - 1
# FLURM's daemons do not announce their timers, so their clock moves in steps that grow.
_FLURM_FIRST_STEP_MS, _FLURM_GROWTH = 120, 3
# The rounds of flurmctld's timers supply the rest.
_FLURM_MS_PER_SECOND = 850
_UNBLOCK_MS = 100


class Clock(clock.Clock):
    """Time passes only while no process has work and `serve` has nothing to do."""

    def __init__(self, directory: Path, side: Side, serve: Callable[[], bool]) -> None:
        super().__init__(directory, side)
        self._serve = serve
        self._shared[_NODES_MS], self._shared[_NEXT_MS] = self._shared[_CONTROLLER_MS], _NEVER
        self._futex = ctypes.byref(ctypes.c_int.from_buffer(self._shared, 8 * _TICKS))
        self._syscall = ctypes.CDLL(None).syscall
        (directory / "wake").chmod(0o666)

    @property
    def now(self) -> int:
        return self._shared[_WALL]

    def wait_until_idle(self) -> None:
        def is_done() -> bool:
            while self._is_idle():
                if not self._serve():
                    return True
                os.sched_yield()
            return False

        time.sleep(0.0001)
        clock.wait_until("the daemons are idle", is_done)

    def advance(self, seconds: int) -> None:
        self.wait_until_idle()
        self._shared[_WALL] += seconds
        self._shared[_CONTROLLER_MS] += seconds * _FLURM_MS_PER_SECOND

    def unblock(self) -> None:
        super().unblock()
        if self._is_idle():
            self.elapse(_UNBLOCK_MS)

    def wake_threads(self) -> None:
        super().wake_threads()
        self.elapse(1000)

    def elapse(self, milliseconds: int) -> None:
        """Moves the nodes' clock, and stops at the end of each pause."""
        self.wait_until_idle()
        end, step = self._shared[_NODES_MS] + milliseconds, _FLURM_FIRST_STEP_MS
        while (now := self._shared[_NODES_MS]) < end:
            due = now + step if self.has_flurmctld else _NEVER
            self._shared[_NODES_MS] = min(end, due, max(self._shared[_NEXT_MS], now + 1))
            if self.has_flurmctld:
                os.write(self._wake, b"t")
            elif self._shared[_NEXT_MS] > end:
                return
            self._shared[_NEXT_MS] = _NEVER
            self._shared[_TICKS] += 1
            self._syscall(_SYS_FUTEX[platform.machine()], self._futex, _FUTEX_WAKE, _ALL_WAITERS)
            self.wait_until_idle()
            step *= _FLURM_GROWTH
