"""Starts a site's daemons. They end with the sandbox's PID namespace."""

import os
import shutil
import stat
import subprocess
from functools import partial
from pathlib import Path

from ...conf import CONTROLLER_PORT, DIRECTORY
from ...model import Cluster, Node, Side
from ...sandbox import hardware
from ...sandbox.daemons import GPU_MAJOR, spawn
from .. import conf
from .clients import CLOCK_LIBRARY, ENVIRONMENT, run
from .clock import Clock, listens, wait_until

# Enough for an election, the nodes' registrations and the connection to slurmdbd.
_ROUNDS_AFTER_RESTART = 10
_COPY_PORT = 16819
_MARIADB_OPTIONS = (
    "--user=root",
    "--innodb-buffer-pool-size=16M",
    "--innodb-data-file-path=ibdata1:4M:autoextend",
    "--innodb-file-per-table=0",
    "--innodb-log-file-size=4M",
    "--innodb-log-buffer-size=2M",
    "--innodb-doublewrite=0",
    "--innodb-use-native-aio=0",
    "--innodb-stats-persistent=0",
    "--innodb-purge-threads=1",
    "--aria-pagecache-buffer-size=1M",
    "--key-buffer-size=1M",
)


class Daemons:
    """The processes of one side."""

    def __init__(self, side: Side, clock: Clock, is_embedded: bool) -> None:
        self._side, self._clock, self._is_embedded = side, clock, is_embedded
        self._processes: list[subprocess.Popen[bytes]] = []

    def start_database(self, data: Path, log: Path) -> subprocess.Popen[bytes]:
        """Starts the machine's MariaDB, so this comes before the change of the root directory."""
        options = ["--no-defaults", f"--datadir={data}", f"--tmpdir={data}", *_MARIADB_OPTIONS]
        with log.open("ab") as file:
            if not (data / "mysql").exists():
                subprocess.run(
                    ["mariadb-install-db", *options], stdout=file, stderr=file, check=True
                )
            else:
                # Each start of slurmdbd uses up a QOS ID, unless the table is new.
                (data / "init.sql").write_text("TRUNCATE slurm_acct_db.qos_table;\n")
                options.append(f"--init-file={data}/init.sql")
            options += ["--skip-grant-tables", "--socket=socket", f"--port={conf.DATABASE_PORT}"]
            process = subprocess.Popen(["/usr/sbin/mariadbd", *options], stdout=file, stderr=file)
        self._serve(process, conf.DATABASE_PORT)
        return process

    def start_storage(self, cluster: Cluster) -> None:
        """Writes the configuration, and starts the accounting storage unless it is embedded."""
        for name, text in self._files(cluster).items():
            (DIRECTORY / name).touch(0o600 if name in ("jwt.key", "slurmdbd.conf") else 0o644)
            (DIRECTORY / name).write_text(text)
        for index in range(max(len(node.gpus) for node in cluster.nodes)):
            os.mknod(DIRECTORY / f"gpu{index}", stat.S_IFCHR | 0o600, os.makedev(GPU_MAJOR, index))
        if not self._is_embedded:
            self._start_storage(self._side)

    def _files(self, cluster: Cluster) -> dict[str, str]:
        return conf.files(cluster, self._side, self._is_embedded)

    def start(self, cluster: Cluster) -> None:
        """Returns once every node is idle and the cluster is in the database."""
        self.start_storage(cluster)
        self._start_controller(self._side)
        self._start_nodes(cluster)
        wait_until("the site is ready", self._is_ready, pause=0.1)

    def _start_nodes(self, cluster: Cluster) -> None:
        self._processes += [self._start_node(*node) for node in cluster.named_nodes.items()]

    def replace_controller(self, side: Side) -> None:
        """Stops slurmctld, and starts the controller of `side` on the state that it has saved."""
        slurmctld = self._terminate("slurmctld")

        def has_ended() -> bool:
            self._clock.wait_until_idle()
            self._clock.wake_threads()
            return slurmctld.poll() is not None

        wait_until("slurmctld has ended", has_ended, pause=0.01)
        if slurmctld.returncode:
            raise ChildProcessError(f"slurmctld ended with status {slurmctld.returncode}")
        self._clock.discard_wakeups()
        if side.flurm:
            self._migrate("import")
        self._resume_with(side)

    def _resume_with(self, side: Side) -> None:
        self._start_controller(side)
        for _ in range(_ROUNDS_AFTER_RESTART):
            self._clock.run_timers()

    def go_back(self, side: Side) -> None:
        """Restarts slurmctld, or follows the way back of docs/guide/migration.md."""
        if not side.flurm:
            self.replace_controller(side)
            return
        for name in run(self._clock, ["sinfo", "-ah", "--format=%R"]).stdout.split():
            run(self._clock, ["scontrol", "update", f"PartitionName={name}", "State=INACTIVE"])
        self._migrate("back")
        self._await_end(self._terminate(f"{DIRECTORY}/flurm/flurmctld"))
        self._clock.discard_wakeups()
        for directory in (DIRECTORY / "state").glob("flurm-*"):
            shutil.rmtree(directory)
        self._resume_with(Side(side.release))

    def _await_end(self, process: subprocess.Popen[bytes]) -> None:
        def has_ended() -> bool:
            self._clock.unblock()
            return process.poll() is not None

        wait_until(f"{process.args!r} has ended", has_ended, pause=0.01)

    def replace_storage(self, side: Side) -> None:
        """Restarts slurmdbd, or follows the steps of docs/guide/accounting-migration.md."""
        self._terminate("slurmdbd").wait()
        if side.flurm:
            path = DIRECTORY / "slurmdbd.conf"
            text, target = path.read_text(), DIRECTORY / "flurmdbd.conf"
            target.touch(0o600)
            target.write_text(conf.with_sqlite(text))
            path.write_text(text.replace(f"={conf.STORAGE_PORT}", f"={_COPY_PORT}"))
            self._serve(spawn("slurmdbd", ["slurmdbd", "-D"], ENVIRONMENT), _COPY_PORT)
            self._migrate("accounting", f"--to={target}", f"--port={_COPY_PORT}", "--final")
            self._terminate("slurmdbd").wait()
            target.replace(path)
        self._start_storage(side)

    def reconfigure(self) -> None:
        result = run(self._clock, ["scontrol", "reconfigure"])
        if result.returncode:
            raise ChildProcessError(f"scontrol reconfigure failed: {result.stderr}")

    def _start_storage(self, side: Side) -> None:
        program = f"{DIRECTORY}/flurm/flurmdbd" if side.flurm else "slurmdbd"
        self._serve(spawn("slurmdbd", [program, "-D"], ENVIRONMENT), conf.STORAGE_PORT)

    def _terminate(self, program: str) -> subprocess.Popen[bytes]:
        process = next(one for one in self._processes if one.args == [program, "-D"])
        self._processes.remove(process)
        process.terminate()
        return process

    def _migrate(self, *arguments: str) -> None:
        result = run(self._clock, [f"{DIRECTORY}/flurm/flurm", "migrate", *arguments])
        if result.returncode:
            raise ChildProcessError(f"flurm migrate failed: {result.stdout}{result.stderr}")

    def _start_controller(self, side: Side) -> None:
        self._clock.has_flurmctld = side.flurm
        program = f"{DIRECTORY}/flurm/flurmctld" if side.flurm else "slurmctld"
        self._serve(spawn("controller", [program, "-D"], ENVIRONMENT), CONTROLLER_PORT)

    def check_alive(self) -> None:
        for process in self._processes:
            if process.poll() is not None:
                raise ChildProcessError(f"{process.args!r} ended with status {process.returncode}")

    def _is_ready(self) -> bool:
        self.check_alive()
        self._clock.run_timers()
        listed = run(self._clock, ["sinfo", "--all", "--noheader", "--format=%T"]).stdout
        states = set(listed.replace("idle~", "idle").split())
        ports = ["sacctmgr", "-nP", "show", "cluster", "format=ControlPort"]
        return states == {"idle"} and run(self._clock, ports).stdout.strip() == str(CONTROLLER_PORT)

    def _serve(self, process: subprocess.Popen[bytes], port: int) -> None:
        self._processes.append(process)

        def is_open() -> bool:
            self.check_alive()
            self._clock.unblock()
            return listens(port)

        wait_until(f"port {port} is open", is_open)
        self._clock.wait_until_idle()
        self.check_alive()

    def _become_node(self, name: str, node: Node) -> None:
        hardware.become_node(name, node)

    def _node_environment(self, name: str) -> dict[str, str]:
        return ENVIRONMENT

    def _start_node(self, name: str, node: Node, *options: str) -> subprocess.Popen[bytes]:
        (DIRECTORY / "spool" / name).mkdir(exist_ok=True)
        prepare = partial(self._become_node, name, node)
        if not self._side.flurm:
            variables = self._node_environment(name) | {
                "HWLOC_SYNTHETIC": hardware.hwloc_topology(node),
                "HWLOC_PLUGINS_PATH": "/nonexistent",
            }
            return spawn(name, ["slurmd", "-D", "-N", name, *options], variables, prepare)
        # flurmd does not pass its environment on to step daemons.
        stepd = DIRECTORY / f"flurmstepd-{name}"
        stepd.write_text(
            f'#!/bin/sh\nLD_PRELOAD={CLOCK_LIBRARY} exec {DIRECTORY}/flurm/flurmstepd "$@"\n'
        )
        stepd.chmod(0o755)
        arguments = [f"{DIRECTORY}/flurm/flurmd", "-D", "-N", name, "-d", str(stepd), *options]
        return spawn(name, arguments, self._node_environment(name), prepare)
