"""Runs fence-cloud with only mocks of aws, gcloud, az and logger on its PATH."""

import json
import re
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

PROGRAM = Path(__file__).parents[2] / "packaging/examples/fence-cloud"

# Prints the replies to a command in order, and repeats the last. A reply is a shell script.
MOCK = """#!/bin/sh
echo "${0##*/} $*" >> calls
case "${0##*/} $*" in
    logger*) exit ;;
    *" stop"* | *" terminate-"*) kind=stop ;;
    *" dynamodb scan "*) kind=table ;;
    "az vm list "*) kind=vms ;;
    "az vmss list "*) kind=sets ;;
    *) kind=list ;;
esac
read -r turn < "$kind"
[ ! -e "$kind.$((turn + 1))" ] || echo "$((turn + 1))" > "$kind"
. "./$kind.$turn"
"""
EXPIRED = "echo 'the token has expired' >&2; exit 255"
HANGS = "exec /bin/sleep 60"

# ID, name, and one of running, stopping, off and suspended.
Machine = tuple[str, str, str]
Replies = dict[str, object]
WITNESS = ("id-0", "head", "running")


def ec2(machines: list[Machine]) -> Replies:
    states = {"off": "terminated", "suspended": "stopped"}
    instances = [
        {
            "InstanceId": id,
            "State": {"Name": states.get(state, state)},
            "Tags": [{"Key": "cluster", "Value": "lab"}, {"Key": "Name", "Value": name}],
            "HibernationOptions": {"Configured": state == "suspended"},
        }
        for id, name, state in machines
    ]
    return {"list": {"Reservations": [{"Instances": [it]} for it in instances]}}


def parallelcluster(machines: list[Machine]) -> Replies:
    rows = [{"Id": {"S": name}, "InstanceId": {"S": id}} for id, name, _ in machines if name]
    return ec2([(id, "Compute", state) for id, _, state in machines]) | {"table": {"Items": rows}}


def gce(machines: list[Machine]) -> Replies:
    states = {"off": "TERMINATED"}
    return {
        "list": [
            {
                "id": id,
                "name": name,
                "status": states.get(state, state.upper()),
                "zone": "p/zones/z",
            }
            for id, name, state in machines
        ]
    }


def azure(machines: list[Machine]) -> Replies:
    states = {"off": "deallocated", "suspended": "deallocated"}
    vms = [
        {
            "vmId": id,
            "name": f"vm-{id}",
            "osProfile": {"computerName": name},
            "powerState": f"VM {states.get(state, state)}",
            "additionalCapabilities": {"hibernationEnabled": state == "suspended"},
        }
        for id, name, state in machines
    ]
    return {"vms": vms, "sets": [{"name": "flexible", "orchestrationMode": "Flexible"}]}


def cyclecloud(machines: list[Machine]) -> Replies:
    states = {"off": "stopped", "suspended": "unknown"}
    members = [
        {
            "vmId": id,
            "instanceId": id[3:],
            "instanceView": {
                "computerName": name or None,
                "statuses": [{"code": f"PowerState/{states.get(state, state)}"}],
            },
        }
        for id, name, state in machines
    ]
    return {"vms": [], "sets": [{"name": "s", "orchestrationMode": "Uniform"}], "list": members}


@dataclass
class Cloud:
    replies: Callable[[list[Machine]], Replies]
    arguments: str
    # The command that stops id-1.
    stop: str


AWS = "aws --region=r --output=json ec2"
GCLOUD = "gcloud --project=p --quiet compute instances"
AZURE = "--subscription=a --resource-group=g --output=json"
CLOUDS = [
    Cloud(ec2, "ec2 r cluster=lab", f"{AWS} stop-instances --force --instance-ids=id-1"),
    Cloud(parallelcluster, "ec2 r cluster=lab t", f"{AWS} terminate-instances --instance-ids=id-1"),
    Cloud(
        gce,
        "gce p cluster=lab",
        f"{GCLOUD} stop n1 --zone=z --discard-local-ssd=true --async",
    ),
    Cloud(azure, "azure a g", f"az vm stop --name=vm-id-1 --skip-shutdown --no-wait {AZURE}"),
    Cloud(
        cyclecloud,
        "azure a g",
        f"az vmss stop --instance-ids=1 --skip-shutdown --no-wait --name=s {AZURE}",
    ),
]


def start(
    folder: Path, cloud: Cloud, listings: list[list[Machine] | str], node: str, options: list[str]
) -> subprocess.Popen[str]:
    """A listing that is a string is the script of every query."""
    for name in ["aws", "gcloud", "az", "logger"]:
        (folder / name).symlink_to("../mock")
    for turn, listing in enumerate(listings):
        for kind, reply in cloud.replies([] if isinstance(listing, str) else listing).items():
            script = listing if isinstance(listing, str) else f"echo '{json.dumps(reply)}'"
            (folder / f"{kind}.{turn}").write_text(script)
            (folder / kind).write_text("0\n")
    command = [sys.executable, "-S", str(PROGRAM), "--witness=id-0", "--interval=0.01", *options]
    command += [*cloud.arguments.split(), node]
    environment = {"PATH": str(folder)}
    return subprocess.Popen(command, cwd=folder, env=environment, stderr=subprocess.PIPE, text=True)


class Fence(unittest.TestCase):
    def expect(
        self,
        *listings: list[Machine] | str,
        error: str = "",
        stops: bool = False,
        node: str = "n1",
        options: str = "",
        stop: str = "",
        clouds: list[Cloud] = CLOUDS,
    ) -> None:
        top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (top / "mock").write_text(MOCK)
        (top / "mock").chmod(0o755)
        runs = []
        for cloud in clouds:
            folder = top / cloud.replies.__name__
            folder.mkdir()
            (folder / "stop").write_text("0\n")
            (folder / "stop.0").write_text(stop)
            arguments = ["--nodes=n[0-9]+", "--timeout=60", *options.split()]
            runs.append((cloud, folder, start(folder, cloud, list(listings), node, arguments)))
        for cloud, folder, process in runs:
            with self.subTest(folder.name):
                message = process.communicate()[1]
                self.assertEqual(process.returncode, int(bool(error)), message)
                self.assertIn(error, message)
                calls = (folder / "calls").read_text().splitlines()
                self.assertEqual(any(it.startswith("logger") for it in calls), bool(error))
                stopped = [it for it in calls if re.match("(?!logger).* (stop|terminate)", it)]
                self.assertEqual(stopped, [cloud.stop] * stops)

    def test_only_the_instance_of_the_node_is_stopped(self) -> None:
        others = [WITNESS, ("id-2", "n10", "running"), ("id-3", "login", "running")]
        turns = ([*others, ("id-1", "n1", state)] for state in ["running", "stopping", "off"])
        self.expect(*turns, stops=True, options="--others=login")

    def test_an_instance_that_is_gone_is_fenced(self) -> None:
        self.expect([WITNESS, ("id-2", "n2", "running")])

    def test_a_later_replacement_is_left_alone(self) -> None:
        old, new = ("id-1", "n1", "running"), ("id-2", "n1", "running")
        self.expect([WITNESS, old], [WITNESS, new], stops=True)

    def test_only_an_instance_that_is_off_counts(self) -> None:
        turns = (
            [WITNESS, ("id-1", "n1", state)] for state in ["suspended", "stopping", "suspended"]
        )
        self.expect(*turns, EXPIRED, stops=True, error="the token has expired")

    def test_an_unidentified_instance_is_awaited_and_not_stopped(self) -> None:
        """It may be the predecessor of the instance that has the name now."""
        replaced = [WITNESS, ("id-1", "n1", "off"), ("id-2", "", "running")]
        self.expect(replaced, replaced, EXPIRED, error="the token has expired")
        self.expect(replaced, [WITNESS, ("id-2", "n2", "running")])

    def test_a_scope_without_the_witness_proves_nothing(self) -> None:
        self.expect([], error="the witness id-0 is not in")
        self.expect([("id-9", "head", "running"), ("id-1", "n1", "running")], error="witness")

    def test_an_ambiguous_name_stops_nothing(self) -> None:
        twins = [WITNESS, ("id-1", "n1", "running"), ("id-2", "n1", "running")]
        self.expect(twins, error="several instances have this name: id-1 id-2")

    def test_an_empty_reply_proves_nothing(self) -> None:
        self.expect("true", error="could not fence n1")

    def test_a_refused_stop_fails(self) -> None:
        running = [WITNESS, ("id-1", "n1", "running")]
        self.expect(running, [WITNESS], stop=EXPIRED, stops=True, error="the token has expired")

    def test_an_unreachable_zone_proves_nothing(self) -> None:
        listing = json.dumps(gce([WITNESS])["list"])
        partial = f"echo '{listing}'; [ \"$CLOUDSDK_COMPUTE_ALLOW_PARTIAL_ERROR\" != false ]"
        self.expect(partial, error="instances list", clouds=CLOUDS[2:3])

    def test_the_wait_is_limited(self) -> None:
        listings: list[list[Machine] | str] = [[WITNESS, ("id-2", "", "running")], HANGS]
        for listing in listings:
            self.expect(listing, options="--timeout=0.2", error="timed out", clouds=CLOUDS[:1])

    def test_a_node_name_is_data(self) -> None:
        for node in ["--help", "--nodes=.*", "n1,n2", "n1\n", "onsite1"]:
            self.expect([WITNESS], node=node, error="does not match", clouds=CLOUDS[:1])
        self.expect([WITNESS, ("id-1", "n1", "running")], node="n.", options="--nodes=n.")
