//! The files that `flurm init` writes, and its instructions.

use std::path::Path;

use super::hosts::Hosts;
use super::{Auth, Options};

const STATE_DIR: &str = "/var/lib/flurm";
const LOG_DIR: &str = "/var/log/flurm";
const SRUN_PORTS: &str = "61000-64999";

pub(super) const FLURM_CONF: &str = "\
# The controllers store the job history and the accounts, and serve sacct and sacctmgr.
AccountingStorage=embedded
";

pub(super) const CGROUP_CONF: &str = "\
# Confine each job to the cores, memory and devices that it was allocated.
ConstrainCores=yes
ConstrainRAMSpace=yes
ConstrainSwapSpace=yes
ConstrainDevices=yes
";

pub(super) fn slurm_conf(options: &Options, controllers: &Hosts, nodes: &Hosts) -> String {
    let host_line = |(name, addr): (&String, &String)| match name == addr {
        true => format!("SlurmctldHost={name}\n"),
        false => format!("SlurmctldHost={name}({addr})\n"),
    };
    let mut hosts: String = controllers.iter().map(host_line).collect();
    if controllers.has_ipv6() || nodes.has_ipv6() {
        hosts += "CommunicationParameters=EnableIPv6\n";
    }
    let storage = ["AccountingStorageHost", "AccountingStorageBackupHost"].iter();
    let storage: String =
        storage.zip(controllers.iter()).map(|(key, (_, addr))| format!("{key}={addr}\n")).collect();
    let auth = match options.auth {
        Auth::Munge => "AuthType=auth/munge\nCredType=cred/munge",
        Auth::Slurm => "AuthType=auth/slurm\nCredType=auth/slurm",
    };
    let addrs = nodes.addrs().map(|addrs| format!(" NodeAddr={addrs}")).unwrap_or_default();
    let hardware = options.size.resolve();
    format!(
        "# Keep this file the same on all hosts. After a change, run `flurm conf check`, copy it to
# them, and run `scontrol reconfigure`.
ClusterName={name}
{hosts}SrunPortRange={SRUN_PORTS}

SlurmUser={user}
{auth}

StateSaveLocation={STATE_DIR}
SlurmdSpoolDir=/var/spool/flurmd
SlurmctldLogFile={LOG_DIR}/flurmctld.log
SlurmdLogFile={LOG_DIR}/flurmd.log

AccountingStorageType=accounting_storage/slurmdbd
{storage}JobAcctGatherType=jobacct_gather/cgroup

SelectType=select/cons_tres
SelectTypeParameters=CR_Core_Memory
DefMemPerCPU={memory}
ProctrackType=proctrack/cgroup
TaskPlugin=task/cgroup,task/affinity
ReturnToService=2

# `flurmd -C` prints a node's hardware. A node with less than its line says is drained.
NodeName={nodes}{addrs} {parameters}
PartitionName=main Nodes=ALL Default=YES MaxTime=INFINITE State=UP
",
        name = options.cluster_name,
        user = options.slurm_user,
        memory = hardware.memory_per_cpu,
        nodes = nodes.names(),
        parameters = hardware.parameters,
    )
}

pub(super) fn next_steps(
    options: &Options,
    conf: &Path,
    controllers: &Hosts,
    nodes: &Hosts,
) -> String {
    let (user, key) = (&options.slurm_user, conf.with_file_name(options.auth.key_file()));
    let (conf, key) = (conf.display(), key.display());
    let install_key = match options.auth {
        Auth::Munge => format!(
            "Unless the hosts share a MUNGE key already, copy {key} to each, and run:
     install -o munge -g munge -m 600 munge.key /etc/munge/munge.key
     systemctl restart munge"
        ),
        Auth::Slurm => format!(
            "Copy {key} to /etc/slurm on each host. Login hosts need Slurm's sackd. Run:
     chown {user}: /etc/slurm/slurm.key && chmod 600 /etc/slurm/slurm.key"
        ),
    };
    format!(
        "Next steps:
1. Compare the NodeName line of {conf} with the output of `flurmd -C` on the nodes.
2. Copy slurm.conf, flurm.conf and cgroup.conf to /etc/slurm on every host, login hosts included.
   The user {user} must exist on all of them, with the same uid.
3. {install_key}
4. Let the hosts reach each other on TCP ports 6817-6819, 6830 and {SRUN_PORTS}.
5. On {controllers}:
     install -d -o {user} {STATE_DIR} {LOG_DIR}
     systemctl enable --now flurmctld
6. On {nodes}:
     install -d {LOG_DIR}
     systemctl enable --now flurmd
7. Run `flurm doctor` on each host, and then `srun -N {count} hostname`.
",
        controllers = controllers.names(),
        nodes = nodes.names(),
        count = nodes.len(),
    )
}
