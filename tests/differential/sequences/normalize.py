"""Removes what depends on timing, the machine or the build. Everything else is compared."""

import re
from functools import cache

from .parse import Record

# Must be present on both sides, with any value.
_VARIABLE = re.compile(
    "|".join(
        (
            # Derived from the real clock and a random cluster ID.
            r".*(SLUID|sluid|DBIndex)",
            # Measured on the machine.
            r"node\.(CPULoad|FreeMem|BootTime|OS|Arch)",
            r"json-nodes\.(cpu_load|free_mem|boot_time|operating_system|architecture|energy\.last_collected)",
            r"sacct(-step)?\.(System|User|Total)CPU",
            r"dbjson-jobs\.(steps\[\d+\]\.)?time\.(system|user|total)\..*",
            # The build.
            r"node\.Version|json-nodes\.version|.*\.meta\.(slurm\.(release|version).*|client\.source)",
            # When a scheduler last ran, and which one came first.
            r"job\.(LastSchedEval|Scheduler)|json-jobs\.last_sched_evaluation",
            r".*\.(last_backfill|last_update|LastUpdate)",
        )
    )
)
_SCHEDULER_FLAGS = re.compile(r"Sched(Main|Backfill|Submit)|STARTED_ON_(SCHEDULE|BACKFILL|SUBMIT)")
_BACKFILL_FLAGS = ("BACKFILL_ATTEMPTED", "SCHEDULING_ATTEMPTED", "PLANNED")


def normalize(kind: str, record: Record) -> Record:
    record = {key: "*" if _is_variable(kind, key) else value for key, value in record.items()}
    _remove_plan(kind, record)
    # sacct 22.05 prints the address of the name.
    if kind == "dbjson-jobs" and record.get("reservation.name", "").lstrip("-").isdigit():
        record["reservation.name"] = "*" if record["reservation.name"] != "0" else "0"
    for key in record.keys() & {"Flags", "flags", "state"}:
        flags = _SCHEDULER_FLAGS.sub("Scheduled", record[key]).split(",")
        record[key] = ",".join(flag for flag in flags if flag not in _BACKFILL_FLAGS)
    return record


@cache
def _is_variable(kind: str, key: str) -> bool:
    return bool(_VARIABLE.fullmatch(f"{kind}.{key}"))


def _remove_plan(kind: str, record: Record) -> None:
    """Removes backfill's expected starts, which Slurm shows only once that scheduler has run."""
    if kind == "node":
        record["State"] = record["State"].replace("+PLANNED", "")
    elif kind == "job":
        record.pop("SchedNodeList", None)
        if record["JobState"] == "PENDING" and record["Reason"] != "BeginTime":
            record["StartTime"] = record["EndTime"] = "*"
    elif kind == "json-jobs":
        record["scheduled_nodes"] = "*"
        if "PENDING" in record["job_state"] and record["state_reason"] != "BeginTime":
            record["start_time"] = record["end_time"] = "*"
