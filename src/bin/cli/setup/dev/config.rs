//! The configuration of a local cluster.
//!
//! slurm.conf is written once, and then belongs to the user. The ports are in a file of their own,
//! which is rewritten when they have been taken. Each daemon has its own loopback address, so nodes
//! share one port, and clients need not be built for several node daemons on a host.

use std::net::TcpListener;

use flurm_conf::{Conf, FlurmConf, InvalidConf};
use flurm_ctld::accounting::storage_port;
use flurm_rt::Env;
use flurm_rt_tokio::Tokio;

use super::Shape;
use super::directory::Directory;
use super::error::DevError;
use crate::cli::setup::files::{self, PUBLIC};
use crate::conf_files;

const CONTROLLERS_DEFAULT: u8 = 1;
const NODES_DEFAULT: u8 = 2;
/// Ports are drawn from here, below Linux's ephemeral range.
const PORTS: std::ops::Range<u16> = 23_000..32_000;
const PORT_TRIES_MAX: u32 = 100;

/// The parsed files of a cluster.
pub(super) struct Config {
    pub(super) conf: Conf,
    pub(super) flurm: FlurmConf,
}

/// Writes the files of a new cluster for `user`.
pub(super) fn create(dir: &Directory, shape: Shape, user: &str) -> Result<(), DevError> {
    let path = dir.path();
    files::write_key(&path.join("munge.key"))?;
    files::write_key(&path.join("jwt.key"))?;
    draw_ports(dir)?;
    let flurm =
        format!("AccountingStorage=embedded\nDashboard=yes\nRunDir={}/run\n", path.display());
    files::write(&path.join("flurm.conf"), flurm.as_bytes(), PUBLIC)?;
    // Last, because its presence marks the configuration as complete.
    Ok(files::write(&dir.slurm_conf(), slurm_conf(dir, shape, user).as_bytes(), PUBLIC)?)
}

fn slurm_conf(dir: &Directory, shape: Shape, user: &str) -> String {
    let controllers = shape.controllers.unwrap_or(CONTROLLERS_DEFAULT);
    let hosts: String =
        (1..=controllers).map(|n| format!("SlurmctldHost=c{n}(127.0.0.{n})\n")).collect();
    let backup = if controllers > 1 { "AccountingStorageBackupHost=127.0.0.2\n" } else { "" };
    let nodes = match shape.nodes.unwrap_or(NODES_DEFAULT) {
        1 => "1".to_owned(),
        count => format!("[1-{count}]"),
    };
    let hardware = shape.size.resolve();
    let (name, socket, path) = (dir.cluster_name(), dir.munge_socket(), dir.path().display());
    format!(
        "# A local cluster. After a change, run `scontrol reconfigure`, or `flurm dev down` and `up`.
# `flurm dev down` finds the cluster's jobs by its name.
ClusterName={name}
{hosts}Include {path}/ports.conf
CommunicationParameters=NoCtldInAddrAny

SlurmUser={user}
SlurmdUser={user}
AuthType=auth/munge
CredType=cred/munge
AuthInfo=socket={socket}
AuthAltTypes=auth/jwt
AuthAltParameters=jwt_key={path}/jwt.key

StateSaveLocation={path}/state
SlurmdSpoolDir={path}/spool/%n
SlurmctldPidFile={path}/run/flurmctld.pid
SlurmdPidFile={path}/run/%n.pid
SlurmdLogFile={path}/log/%n.log

AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=127.0.0.1
{backup}AccountingStoragePass={socket}
JobAcctGatherType=jobacct_gather/linux

SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
DefMemPerCPU={memory}
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
ReturnToService=2
SlurmdParameters=config_overrides

NodeName=n{nodes} NodeAddr=127.0.1.{nodes} {parameters}
PartitionName=main Nodes=ALL Default=YES MaxTime=INFINITE State=UP
",
        socket = socket.display(),
        memory = hardware.memory_per_cpu,
        parameters = hardware.parameters,
    )
}

/// Writes ports.conf with random ports. The Raft port follows from `SlurmctldPort`.
fn draw_ports(dir: &Directory) -> Result<(), DevError> {
    let mut random = [0; 2];
    Tokio::new().random(&mut random);
    let first = PORTS.start + u16::from_ne_bytes(random) % (PORTS.end - PORTS.start);
    let text = format!(
        "# `flurm dev up` rewrites this file if a port is taken.\n\
         SlurmctldPort={first}\nSlurmdPort={}\nAccountingStoragePort={}\n",
        first + 1,
        first + 2
    );
    Ok(files::write(&dir.path().join("ports.conf"), text.as_bytes(), PUBLIC)?)
}

impl Config {
    pub(super) fn read(dir: &Directory) -> Result<Self, DevError> {
        let path = dir.slurm_conf();
        let conf = conf_files::slurm_conf(&path).map_err(InvalidConf::from)?;
        let flurm = conf_files::flurm_conf(&path, &conf).map_err(InvalidConf::from)?;
        Ok(Self { conf, flurm })
    }

    /// Moves a stopped cluster to other ports until all are free.
    pub(super) fn with_free_ports(mut self, dir: &Directory) -> Result<Self, DevError> {
        let mut tries = 0;
        while let Err(text) = self.check_ports() {
            tries += 1;
            if tries > PORT_TRIES_MAX {
                return Err(DevError::NoFreePorts(Box::new(text)));
            }
            draw_ports(dir)?;
            self = Self::read(dir)?;
        }
        Ok(self)
    }

    fn check_ports(&self) -> Result<(), DevError> {
        let Self { conf, flurm } = self;
        let ports = [conf.slurmctld_ports.first, storage_port(conf)];
        let controllers = conf.controllers.iter().flat_map(|it| ports.map(|port| (&it.addr, port)));
        let peers = flurm.peers.iter().map(|peer| (&peer.addr, peer.port));
        let nodes = conf.nodes.iter().map(|node| (&node.addr, node.port));
        controllers.chain(peers).chain(nodes).try_for_each(|(host, port)| {
            let bound = TcpListener::bind((host.as_str(), port));
            bound.map(drop).map_err(|source| DevError::Listen { host: host.clone(), port, source })
        })
    }

    /// Refuses options that contradict the existing cluster.
    pub(super) fn check_shape(&self, dir: &Directory, shape: Shape) -> Result<(), DevError> {
        let (conf, node) = (&self.conf, self.conf.nodes.first());
        let options = [
            ("controllers", shape.controllers.map(u64::from), conf.controllers.len() as u64),
            ("nodes", shape.nodes.map(u64::from), conf.nodes.len() as u64),
            ("cpus", shape.size.cpus.map(u64::from), node.map_or(0, |node| node.cpus.into())),
            ("memory", shape.size.memory.map(u64::from), node.map_or(0, |it| it.real_memory_mib)),
        ];
        match options
            .iter()
            .find(|(_, requested, has)| requested.is_some_and(|requested| requested != *has))
        {
            None => Ok(()),
            Some((option, _, has)) => Err(DevError::OtherSize {
                dir: dir.path().to_path_buf(),
                option: (*option).to_owned(),
                has: *has,
            }),
        }
    }
}
