"""Receives the reports of one job's probes and decides when they exit."""

import select
import socket
import sys
import time
from collections import defaultdict
from collections.abc import Callable

from ..answer import Process
from ..conf import DIRECTORY
from .clients import DEADLINE_SECONDS, Client

_SOCKET = DIRECTORY / "probe.socket"
_MASKS = DIRECTORY / "masks"


def probe_command(label: str, component: int = 0) -> list[str]:
    return [f"{DIRECTORY}/programs/probe", label, str(component)]


class Probes:
    """The server side of probe.c. A label names the script or one step."""

    def __init__(self) -> None:
        self.reports: dict[str, list[Process]] = defaultdict(list)
        self._running: dict[str, list[socket.socket]] = defaultdict(list)
        self._released: set[str] = set()
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(_SOCKET))
        self._listener.listen(1024)
        _SOCKET.chmod(0o777)

    def wait(
        self, client: Client, condition: Callable[[], object], seconds: float = DEADLINE_SECONDS
    ) -> bool:
        """Returns whether `condition` came true; tests it after reports and the client's exit."""
        deadline = time.monotonic() + seconds
        while True:
            listener = self._listener.fileno()
            sources = [listener] if client.ended() else [listener, client.pidfd]
            if condition():
                return True
            ready = select.select(sources, [], [], max(0, deadline - time.monotonic()))[0]
            if not ready:
                return False
            if listener in ready:
                self._accept()

    def release(self, label: str) -> None:
        """Lets the probes with this label exit, including those that have yet to report."""
        self._released.add(label)
        for connection in self._running.pop(label, []):
            connection.close()

    def close(self) -> None:
        for label in list(self._running):
            self.release(label)
        self._listener.close()
        for path in (_SOCKET, *_MASKS.iterdir()):
            path.unlink()

    def _accept(self) -> None:
        connection = self._listener.accept()[0]
        with connection.makefile("rb") as stream:
            strings = stream.read().decode(errors="replace").split("\0")[:-1]
        if not strings:  # Killed before it reported.
            connection.close()
            return
        label, component, pid, *variables = strings
        path = _MASKS / pid
        mask = int.from_bytes(path.read_bytes(), sys.byteorder) if path.exists() else 0
        environment: dict[str, str] = {}
        for variable in variables:
            name, _, value = variable.partition("=")
            environment.setdefault(name, value)  # getenv(3) finds the first.
        self.reports[label].append(
            Process(component=int(component), mask=mask, environment=environment)
        )
        self._running[label].append(connection)
        if label in self._released:
            self.release(label)
