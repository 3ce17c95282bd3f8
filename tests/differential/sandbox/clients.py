"""Runs Slurm's clients."""

import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence

from ..conf import DIRECTORY
from .root import JOB_USER

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/bin", "SLURM_CONF": f"{DIRECTORY}/slurm.conf"}
DEADLINE_SECONDS = 90
# A client retries for minutes if the controller has ended.
_QUERY_SECONDS = 30


class Client:
    """A running client of an unprivileged user."""

    def __init__(
        self,
        arguments: Sequence[str],
        environment: Mapping[str, str] = ENVIRONMENT,
        user: int = JOB_USER,
    ) -> None:
        self._output = os.memfd_create("output")
        self.process = subprocess.Popen(
            arguments,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=self._output,
            stderr=self._output,
            user=user,
            group=user,
            extra_groups=[],
            start_new_session=True,
        )
        self.pidfd = os.pidfd_open(self.process.pid)

    def output(self) -> str:
        return os.pread(self._output, 1 << 16, 0).decode(errors="replace")

    def ended(self) -> bool:
        return self.process.poll() is not None

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.pidfd)
        os.close(self._output)


def query(*arguments: str) -> str:
    """Runs a client as root and returns its standard output."""
    try:
        return subprocess.run(
            arguments,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=_QUERY_SECONDS,
        ).stdout
    except subprocess.TimeoutExpired as error:
        raise TimeoutError(str(error)) from error


def poll(subject: str, condition: Callable[[], bool], pause: float = 0.05) -> None:
    """Waits for a condition that costs a client call, so pauses first and ever longer."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while time.monotonic() < deadline:
        time.sleep(pause)
        if condition():
            return
        pause = min(pause * 2, 2)
    raise TimeoutError(f"timed out waiting until {subject}")
