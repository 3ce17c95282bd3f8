"""The clients of a sequence. Each may outlast its command, as srun does."""

import os
import signal
import subprocess
from contextlib import suppress

from ...conf import DIRECTORY
from ...sequences.model import USERS
from ...sequences.parse import Record
from ...sequences.sandbox.clients import ENVIRONMENT

ORPHANED = "orphaned"


class Client:
    """A client that the sandbox or a job's script starts."""

    def __init__(self, number: int, program: str) -> None:
        self.program, self.pid, self.status = program, 0, "running"
        self.output = DIRECTORY / f"tmp/client-{number}"
        self.output.touch()
        self.output.chmod(0o666)
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, arguments: list[str], user: str) -> None:
        uid = USERS[user] or None
        with self.output.open("ab") as output:
            self._process = subprocess.Popen(
                arguments,
                cwd=DIRECTORY / "work",
                env=ENVIRONMENT,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                user=uid,
                group=uid,
                start_new_session=True,
            )
        self.pid = self._process.pid

    def is_running(self) -> bool:
        if self._process and self._process.poll() is not None:
            self.status = str(self._process.returncode)
        return self.status == "running"

    def send(self, name: str) -> None:
        if self.pid and self.is_running():
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal.Signals[f"SIG{name}"])

    def record(self) -> Record:
        if not self.is_running() and self.status == ORPHANED:  # It is killed while it writes.
            return {"status": self.status}
        return {"status": self.status, "output": self.output.read_text(errors="replace")}
