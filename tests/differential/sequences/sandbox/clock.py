"""The sandbox's side of clock.c and idle.c."""

import ctypes
import mmap
import os
import select
import socket
import time
from collections.abc import Callable
from pathlib import Path

from ...model import Side
from ..model import START

DEADLINE_SECONDS = 120
_CLOCK_BYTES = 40
# Decay runs twice, because without Fair Tree it derives the factors before it adds new usage.
_SLURM_PRIORITIES = "dd"
# The periodic checks and the main scheduler, backfill, and the first two again. The checks run
# twice at first, so that they see the jobs that they have ended.
_SLURM_PASSES = "ppsbps"
# The longest interval of flurmctld's timers that act on jobs.
_FLURM_MINUTE_MS = 10_000
_FLURM_ROUND_MS = 1_100
_FLURM_SUSPEND_SECONDS = 2.1
# Deadlines that flurmctld gives to the kernel must lie in the real future.
_FLURM_AHEAD_SECONDS = 86_400


def wait_until(subject: str, condition: Callable[[], object], pause: float = 0.001) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {subject}")
        time.sleep(pause)
        pause = min(pause * 1.5, 0.5)


def listens(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


class Clock:
    """The wall clock of the daemons and clients, and the controller's periodic work."""

    def __init__(self, directory: Path, side: Side) -> None:
        self.has_flurmctld = self._has_flurmd = side.flurm
        self._round_ms = _FLURM_ROUND_MS
        (directory / "clock").write_bytes(bytes(_CLOCK_BYTES))
        (directory / "clock").chmod(0o666)
        with (directory / "clock").open("r+b") as file:
            self._shared = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self._shared[0] = START
        self._shared[1] = 1000 * int(time.monotonic() + _FLURM_AHEAD_SECONDS)
        os.mkfifo(directory / "wake")
        self._wake = os.open(directory / "wake", os.O_RDWR)
        self._is_idle = ctypes.CDLL(str(directory / "programs/idle.so")).is_idle

    def wait_until_idle(self) -> None:
        time.sleep(0.001)
        wait_until("the daemons are idle", self._is_idle)

    def wait_for_suspension(self) -> None:
        """Outlasts flurmd's pause before SIGSTOP, which the check for idleness cannot see."""
        if self._has_flurmd:
            time.sleep(_FLURM_SUSPEND_SECONDS)

    def advance_minute(self) -> None:
        self._shared[0] += 60
        self._shared[1] += _FLURM_MINUTE_MS

    def review_limits_in_each_round(self) -> None:
        """Makes flurmctld's periodic check of limits due whenever Slurm's would run."""
        self._round_ms = _FLURM_MINUTE_MS

    def unblock(self) -> None:
        """Lets time pass for flurmctld if nothing else can happen, to end a pause in a request."""
        if self.has_flurmctld and self._is_idle():
            self._tick(_FLURM_ROUND_MS)

    def wake_threads(self) -> None:
        """Ends every timed wait of a slurmctld that is shutting down.

        The threads wake in turn, because slurmctld saves nothing while one of them holds a lock.
        """
        for thread in "\0pbds":
            os.write(self._wake, thread.encode())
            self.wait_until_idle()

    def discard_wakeups(self) -> None:
        while select.select([self._wake], [], [], 0)[0]:
            os.read(self._wake, 4096)

    def _tick(self, milliseconds: int) -> None:
        self._shared[1] += milliseconds
        os.write(self._wake, b"t")

    def run_timers(self) -> None:
        """Makes the controller do all of its periodic work once."""
        self.wait_until_idle()
        if self.has_flurmctld:
            self._tick(self._round_ms)
            self.wait_until_idle()
            return
        for thread in _SLURM_PRIORITIES + _SLURM_PASSES:
            os.write(self._wake, thread.encode())
            self.wait_until_idle()
