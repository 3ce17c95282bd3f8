//! The files in /etc/slurm.

use std::collections::BTreeMap;

use super::digest;
use crate::api::FlurmClusterSpec;
use crate::names::Names;
use crate::validate::value_of;

pub(super) const SLURMCTLD_PORT: u16 = 6817;
pub(super) const SLURMD_PORT: u16 = 6818;
pub(super) const SLURMDBD_PORT: u16 = 6819;
pub(super) const STATE_DIR: &str = "/var/lib/flurm";
pub(super) const SPOOL_DIR: &str = "/var/spool/flurmd";
pub(super) const PASSWORD_DIR: &str = "/etc/flurm/database";

/// Lines of slurm.conf that apply unless the spec sets their key.
const DEFAULTS: [(&str, &str); 9] = [
    ("SelectType", "select/cons_tres"),
    ("SelectTypeParameters", "CR_CPU_Memory"),
    ("ProctrackType", "proctrack/linuxproc"),
    ("TaskPlugin", "task/none"),
    ("JobAcctGatherType", "jobacct_gather/linux"),
    ("GresTypes", "gpu"),
    // A fenced node returns when its next pod registers.
    ("ReturnToService", "2"),
    ("MaxNodeCount", "65536"),
    ("PartitionName", "main Nodes=ALL Default=YES MaxTime=INFINITE State=UP"),
];
/// The memory of a job that requests none, in MiB for each CPU. It would otherwise get all of a worker's.
const MEMORY_DEFAULT: &str = "DefMemPerCPU=512\n";
/// The keys with which a spec decides that itself.
const MEMORY_KEYS: [&str; 3] = ["DefMemPerCPU", "DefMemPerNode", "SelectTypeParameters"];
/// Flags that are added to the spec's list for their key.
const FLAGS: [(&str, &str); 2] = [
    ("SlurmctldParameters", "enable_configless"),
    // A container sees the whole machine, and offers only its share.
    ("SlurmdParameters", "config_overrides"),
];

/// The configuration of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The number of controllers that it lists.
    pub members: u32,
    /// Increases with every change, including a return to earlier contents.
    pub revision: i64,
    /// The digest of the contents, without the revision.
    pub digest: String,
    /// The files by name, except slurmdbd.conf.
    pub files: BTreeMap<String, String>,
    /// It has a ConfigMap of its own, because it needs a stricter mode.
    pub slurmdbd_conf: String,
}

/// The identity of a configuration that is stored in the ConfigMap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// See [`Config::members`].
    pub members: u32,
    /// See [`Config::revision`].
    pub revision: i64,
    /// See [`Config::digest`].
    pub digest: String,
}

impl Config {
    /// Renders the files. The revision is that of `previous` if nothing differs from it.
    pub fn new(names: &Names, spec: &FlurmClusterSpec, members: u32, previous: &Stored) -> Self {
        let mut files = spec.files.clone();
        files.insert("flurm.conf".into(), flurm_conf(spec));
        let (slurm_conf, slurmdbd_conf) = (slurm_conf(names, spec, members), slurmdbd_conf(spec));
        let digest = digest(serde_json::json!([files, slurm_conf, slurmdbd_conf]).to_string());
        let revision = previous.revision + i64::from(digest != previous.digest);
        // Controllers report the digest of slurm.conf alone, so it must change with any file.
        files.insert("slurm.conf".into(), format!("{slurm_conf}# Revision {revision}\n"));
        Self { members, revision, digest, files, slurmdbd_conf }
    }

    /// The digest that a controller reports once its volume has these files.
    pub fn slurm_conf_digest(&self) -> String {
        digest(self.files.get("slurm.conf").map_or("", String::as_str))
    }
}

/// The lines of slurm.conf with which `flurm` finds the controllers and authenticates.
pub fn connection(names: &Names, members: u32) -> String {
    let host = |ordinal: u32| {
        format!("SlurmctldHost={}({})\n", names.controller(ordinal), names.controller_host(ordinal))
    };
    format!(
        "ClusterName={}\n{}SlurmctldPort={SLURMCTLD_PORT}\nSlurmUser=slurm\n\
         AuthType=auth/slurm\nCredType=auth/slurm\nAuthInfo=use_client_ids\n",
        names.cluster,
        (0..members).map(host).collect::<String>(),
    )
}

/// The spec's lines come first, so that diagnostics have their line numbers. The empty line ends a
/// continuation.
fn after(spec_lines: &str) -> String {
    format!("{spec_lines}\n\n# Set by flurm-operator\n")
}

fn slurm_conf(names: &Names, spec: &FlurmClusterSpec, members: u32) -> String {
    let mut text = after(&spec.slurm_conf) + &connection(names, members);
    text += &format!(
        "SlurmdPort={SLURMD_PORT}\nStateSaveLocation={STATE_DIR}\nSlurmdSpoolDir={SPOOL_DIR}\n\
         SlurmctldPidFile=/run/flurmctld.pid\nAccountingStorageType=accounting_storage/slurmdbd\n"
    );
    let storage: Vec<String> = match spec.accounting.postgres {
        Some(_) => vec![names.host(&names.of("accounting"))],
        None => (0..members).map(|ordinal| names.controller_host(ordinal)).collect(),
    };
    for (key, host) in ["AccountingStorageHost", "AccountingStorageBackupHost"].iter().zip(storage)
    {
        text += &format!("{key}={host}\n");
    }
    for (key, value) in DEFAULTS {
        if value_of(&spec.slurm_conf, key).is_none() {
            text += &format!("{key}={value}\n");
        }
    }
    if MEMORY_KEYS.iter().all(|key| value_of(&spec.slurm_conf, key).is_none()) {
        text += MEMORY_DEFAULT;
    }
    for (key, flag) in FLAGS {
        match value_of(&spec.slurm_conf, key).filter(|list| !list.is_empty()) {
            None => text += &format!("{key}={flag}\n"),
            Some(list) if list.split(',').any(|each| each.eq_ignore_ascii_case(flag)) => {}
            Some(list) => text += &format!("{key}={list},{flag}\n"),
        }
    }
    text
}

fn flurm_conf(spec: &FlurmClusterSpec) -> String {
    let mut text = after(&spec.flurm_conf);
    if spec.accounting.postgres.is_none() {
        text += "AccountingStorage=embedded\n";
    }
    if value_of(&spec.flurm_conf, "Metrics").is_none() {
        text += "Metrics=yes\n";
    }
    text
}

fn slurmdbd_conf(spec: &FlurmClusterSpec) -> String {
    let text = after(&spec.accounting.slurmdbd_conf);
    let Some(postgres) = &spec.accounting.postgres else { return text };
    format!(
        "{text}SlurmUser=slurm\nAuthType=auth/slurm\nAuthInfo=use_client_ids\n\
         PidFile=/run/flurmdbd.pid\nStorageType=accounting_storage/postgresql\n\
         StorageHost={}\nStoragePort={}\nStorageLoc={}\nStorageUser={}\n\
         StoragePassFile={PASSWORD_DIR}/password\n",
        postgres.host,
        postgres.port.unwrap_or(5432),
        postgres.database,
        postgres.user,
    )
}
