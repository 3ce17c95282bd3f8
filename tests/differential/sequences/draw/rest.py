"""Requests to slurmrestd."""

import json

from ...conf import DIRECTORY
from ...draw.dice import Dice
from ..conf import SCRIPT
from ..model import API
from .administration import administrator
from .jobs import job_manager, submitter
from .site import PEOPLE, Site

_CONTROLLER = f"/slurm/{API}"
_STORAGE = f"/slurmdb/{API}"


def get(dice: Dice, site: Site) -> str:
    controller = ("jobs", "job/{any}", "nodes", "partitions", "reservations", "licenses", "shares")
    storage = (
        "jobs",
        "job/{any}",
        "associations",
        "qos",
        "users",
        "user/alice?with_assocs=true",
        "accounts",
        "account/physics?with_assocs=true&with_coords=true",
        "tres",
    )
    paths = [f"{_CONTROLLER}/{path}" for path in controller] + [
        f"{_STORAGE}/{path}" for path in storage
    ]
    return f"{dice.pick(('root', 'root', *PEOPLE))}: GET {dice.pick(paths)}"


def change_job(dice: Dice, site: Site) -> str:
    values = {
        "time_limit": dice.pick((3, 10, 60)),
        "partition": dice.pick(site.partitions),
        "qos": dice.pick(site.qos),
        "account": "physics",
        "name": "rest",
        "comment": "note",
        "hold": dice.percent(50),
        "tasks": dice.pick((1, 2, 4)),
    }
    if dice.percent(55):
        job = {key: value for key, value in values.items() if dice.percent(35)} | {
            "script": f"#!/bin/sh\nexec {SCRIPT}",
            "environment": ["PATH=/bin"],
            "current_working_directory": f"{DIRECTORY}/work",
        }
        return f"{submitter(dice)}: POST {_CONTROLLER}/job/submit {json.dumps({'job': job})}"
    if dice.percent(30):
        return f"{job_manager(dice)}: DELETE {_CONTROLLER}/job/{{active}}"
    key = dice.pick(list(values))
    return (
        f"{job_manager(dice)}: POST {_CONTROLLER}/job/{{pending}} {json.dumps({key: values[key]})}"
    )


def change_catalog(dice: Dice, site: Site) -> str:
    user, account, count = dice.pick((*PEOPLE, "dave")), dice.pick(site.accounts), dice.pick((1, 2))
    if dice.percent(12):
        paths = (
            f"user/{user}",
            f"qos/{site.qos[-1]}",
            f"association?user={user}&account={account}",
        )
        return f"{administrator(dice)}: DELETE {_STORAGE}/{dice.pick(paths)}"
    association = {"cluster": "differential", "account": account, "user": user}
    cpus = [{"type": "cpu", "count": 2 * count}]
    qos = dice.pick((*site.qos, "extra"))
    records: list[tuple[str, object]] = [
        ("users", {"name": user, "default": {"account": account}}),
        ("users", {"name": user, "administrator_level": ["Operator"]}),
        (
            "accounts",
            {
                "name": dice.pick((account, "chemistry")),
                "description": "lab",
                "organization": "campus",
            },
        ),
        ("associations", {**association, "max": {"jobs": {"active": count}}}),
        ("associations", {**association, "shares_raw": 7, "max": {"tres": {"total": cpus}}}),
        ("qos", {"name": qos, "priority": 50}),
        ("qos", {"name": qos, "limits": {"max": {"tres": {"per": {"user": cpus}}}}}),
    ]
    bodies: list[tuple[str, object]] = [(path, {path: [record]}) for path, record in records]
    bodies += [
        (
            "users_association",
            {"association_condition": {"users": [user], "accounts": [account]}, "user": {}},
        ),
        (
            "accounts_association",
            {"association_condition": {"accounts": ["chemistry"]}, "account": {}},
        ),
    ]
    path, body = dice.pick(bodies)
    return f"{administrator(dice)}: POST {_STORAGE}/{path} {json.dumps(body)}"
