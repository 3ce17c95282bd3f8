"""Runs the commands of a sequence, one per simulated minute."""

import re
import shlex

from ...draw.dice import Dice
from ...model import Side
from ...sandbox.daemons import log_tails
from ..conf import SCRIPT
from ..model import IDLE, MIGRATE, RELOAD, SETUP, Sequence, Step, Transcript
from . import clients, views
from .clock import Clock, wait_until
from .daemons import Daemons
from .jobs import Jobs

# The settings that flurmctld enforces in a periodic check.
_REVIEWED_LIMITS = r"(Grp|Max)TRESMins|GrpWall|JobsAccrue|INCR_ONLY"


class Runner:
    """A site whose daemons have not started yet."""

    def __init__(self, clock: Clock, daemons: Daemons, side: Side) -> None:
        self._clock, self._daemons, self._side, self._jobs = clock, daemons, side, Jobs()
        self._may_outrun_suspension = False

    def run(self, sequence: Sequence) -> Transcript:
        """After a crash or a timeout, the transcript ends with the view `fault`."""
        transcript: Transcript = []
        dice, command = Dice(str(sequence)), sequence.commands[0]
        if re.search(_REVIEWED_LIMITS, str(sequence)):
            self._clock.review_limits_in_each_round()
            # Such a round lasts as long as flurmctld waits for a node to confirm a suspension.
            self._may_outrun_suspension = self._side.flurm and "SUSPEND" in str(sequence)
        try:
            self._daemons.start(sequence.cluster)
            for line, following in zip(
                sequence.commands, (*sequence.commands[1:], ""), strict=True
            ):
                command = self._jobs.resolve(line, dice)
                seen = self._execute(command)
                if line.startswith(SETUP) and following.startswith(SETUP):
                    self._clock.wait_until_idle()
                else:
                    seen |= self._observe(command, is_last=not following)
                named = {name: self._jobs.with_names(text) for name, text in seen.items()}
                transcript.append(Step(command=command, views=named))
        except OSError as error:
            transcript.append(Step(command=command, views={"fault": f"{error}\n{log_tails()}"}))
        return transcript

    def _execute(self, command: str) -> dict[str, str]:
        user, text = command.split(": ", 1)
        user = "root" if user == SETUP else user
        match text.split():
            case ["exit", job, status]:
                return {"status": "0" if self._jobs.exit(job, status) else "not running"}
            case ["idle"]:
                return {}
            case ["reload"]:
                self._daemons.reconfigure()
                return {}
            case ["migrate"]:
                self._daemons.replace_controller(self._side)
                return {}
            case ["migrate", "back"]:
                self._daemons.go_back(self._side)
                return {}
            case ["migrate", "accounting"]:
                self._daemons.replace_storage(self._side)
                return {}
            case ["wait", minutes]:
                for _ in range(int(minutes) - 1):
                    self._pass_minute()
                return {}
            case [method, *_] if method in clients.METHODS:
                result = clients.request(
                    self._clock, user, *self._jobs.with_ids(text).split(" ", 2)
                )
            case _:
                arguments = shlex.split(self._jobs.with_ids(text))
                if arguments[0] == "sbatch" and str(SCRIPT) not in text:
                    arguments.append(str(SCRIPT))
                result = clients.run(self._clock, arguments, user)
        if re.match(r"sbatch|salloc|POST \S+/job/submit", text):
            is_accepted = result.returncode in (0, 200)
            self._jobs.add_submission(result.stdout + result.stderr if is_accepted else "")
        return {"status": str(result.returncode), "stdout": result.stdout, "stderr": result.stderr}

    def _observe(self, command: str, is_last: bool) -> dict[str, str]:
        self._settle()
        self._pass_minute()
        queries = views.ALWAYS | (views.FINAL if is_last else {})
        if command.startswith((SETUP, MIGRATE, IDLE, RELOAD)) or re.search(
            "sacctmgr -i|(POST|DELETE) /slurmdb", command
        ):
            queries |= views.catalog(self._side.release)
        return views.read(self._clock, queries)

    def _pass_minute(self) -> None:
        self._clock.wait_until_idle()
        self._clock.advance_minute()
        self._settle()

    def _settle(self) -> None:
        def is_settled() -> bool:
            before = self._jobs.listed
            if self._may_outrun_suspension:
                self._clock.wait_until_idle()
                self._refresh_jobs()
            self._clock.run_timers()
            self._daemons.check_alive()
            self._refresh_jobs()
            return self._jobs.listed == before and self._jobs.are_stable()

        wait_until("the queue has settled", is_settled, pause=0.01)

    def _refresh_jobs(self) -> None:
        before = set(self._jobs.listed)
        self._jobs.refresh(self._clock)
        if any(job.state == "SUSPENDED" for job in set(self._jobs.listed) - before):
            self._clock.wait_for_suspension()
