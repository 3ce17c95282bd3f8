"""Runs Slurm's clients and slurmrestd on the simulated clock."""

import base64
import hmac
import json
import re
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress

from ...conf import DIRECTORY
from ...sandbox import clients
from ..conf import JWT_KEY
from ..model import API, START, USERS
from .clock import DEADLINE_SECONDS, Clock

CLOCK_LIBRARY = f"{DIRECTORY}/programs/clock.so"
ENVIRONMENT = clients.ENVIRONMENT | {
    "LD_PRELOAD": CLOCK_LIBRARY,
    "TZ": "UTC0",
    "SLURM_JSON": "compact",
}
METHODS = ("GET", "POST", "DELETE")

Result = subprocess.CompletedProcess[str]


def run(
    clock: Clock, arguments: Sequence[str], user: str = "root", text: str = "", **variables: str
) -> Result:
    """Runs a client with `text` as its input."""
    uid = USERS[user] or None  # Without a change of user, Python can use vfork.
    pipe = subprocess.PIPE
    process = subprocess.Popen(
        arguments,
        env=ENVIRONMENT | variables,
        stdin=pipe,
        stdout=pipe,
        stderr=pipe,
        errors="replace",
        user=uid,
        group=uid,
    )
    assert process.stdin
    with suppress(BrokenPipeError), process.stdin:
        process.stdin.write(text)
    process.stdin = None
    deadline, pause = time.monotonic() + DEADLINE_SECONDS, 0.02
    while time.monotonic() < deadline:
        try:
            output, errors = process.communicate(timeout=pause)
            return subprocess.CompletedProcess(arguments, process.returncode, output, errors)
        except subprocess.TimeoutExpired:
            clock.unblock()
            pause = min(pause * 1.5, 0.25)
    raise TimeoutError(f"timed out waiting for {' '.join(arguments)}")


def request(clock: Clock, user: str, method: str, path: str, body: str = "") -> Result:
    """Sends one request to a slurmrestd in inetd mode. The exit status is that of HTTP."""
    lines = [
        f"{method} {path} HTTP/1.1",
        "Connection: close",
        f"X-SLURM-USER-NAME: {user}",
        f"X-SLURM-USER-TOKEN: {_token(user)}",
    ]
    if body:
        lines += ["Content-Type: application/json", f"Content-Length: {len(body.encode())}"]
    plugin = "slurmdbd" if path.startswith("/slurmdb/") else "slurmctld"
    arguments = ["slurmrestd", "-a", "rest_auth/jwt", "-d", API, "-s", plugin]
    result = run(clock, arguments, "rest", "\r\n".join([*lines, "", body]), SLURM_JWT="daemon")
    head, _, reply = result.stdout.partition("\n\n")
    if not head.startswith("HTTP/"):
        raise ChildProcessError(f"slurmrestd did not reply: {result.stderr}")
    length = re.search(r"Content-Length: (\d+)", head)
    reply = reply[: int(length[1])] if length else ""
    return subprocess.CompletedProcess(arguments, int(head.split()[1]), reply, "")


def _token(user: str) -> str:
    def encode(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = ({"alg": "HS256", "typ": "JWT"}, {"iat": START, "exp": START + 86400, "sun": user})
    signed = b".".join(encode(json.dumps(part).encode()) for part in parts)
    return (signed + b"." + encode(hmac.digest(JWT_KEY.encode(), signed, "sha256"))).decode()
