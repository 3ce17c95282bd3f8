//! Lists earlier configurations, and prepares one to be applied again.

use flurm_base::hostlist;
use flurm_conf::{Conf, FlurmConf};
use flurm_model::{Cluster, Config, ConfigRecord};
use serde::{Deserialize, Serialize};

use super::Preview;
use super::compare::{changes, configured_licenses};

/// Changes that a summary names.
const SUMMARY_MAX: usize = 4;

/// A configuration of the history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryEntry {
    /// Its serial number.
    pub number: u64,
    /// When it was applied, in seconds of Unix time.
    pub time: i64,
    /// Whether it is the current one.
    pub in_force: bool,
    /// The latest earlier entry with the same content.
    pub same_as: Option<u64>,
    /// The differences from the previous configuration; empty for the oldest.
    pub summary: String,
}

/// The result of a request to roll back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollback {
    /// The number of the earlier configuration.
    pub number: u64,
    /// The serial number that was in force.
    pub replaces: u64,
    /// Its new number; `None` if nothing was done, because it needs confirmation.
    pub applied_as: Option<u64>,
    /// Its effects.
    pub preview: Preview,
    /// Consequences of the difference from the files.
    pub warnings: Vec<String>,
}

/// Summarizes a [`Cluster::config_history`].
pub fn history(records: &[ConfigRecord]) -> Vec<HistoryEntry> {
    let entry = |(at, record): (usize, &ConfigRecord)| {
        let (files, earlier) = (record.config.settings.files, &records[..at]);
        let found = earlier.last().map(|it| changes(&it.config, &record.config));
        let found = found.unwrap_or_default();
        let mut parts: Vec<String> =
            found.iter().take(SUMMARY_MAX).map(|it| it.summary()).collect();
        if found.len() > SUMMARY_MAX {
            parts.push(format!("{} more", found.len() - SUMMARY_MAX));
        }
        let mut stamps = earlier.iter().map(|it| it.config.settings.files);
        HistoryEntry {
            number: files.serial,
            time: record.at.micros() / 1_000_000,
            in_force: at + 1 == records.len(),
            same_as: stamps.rfind(|it| it.digest == files.digest).map(|it| it.serial),
            summary: parts.join(", "),
        }
    };
    records.iter().enumerate().map(entry).collect()
}

/// Why an earlier configuration cannot be put in force.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RollbackError {
    /// The history has only the one in force.
    #[error("there is no earlier configuration")]
    NoEarlier,
    /// The history does not have this number.
    #[error("no configuration {0}; see `flurm conf history`")]
    Unknown(u64),
    /// It has the files of the one in force.
    #[error("configuration {0} is already in force")]
    InForce(u64),
    /// The daemons take these settings from their files.
    #[error(
        "it differs in {} from the files that the daemons use; restore the files and run \
         `scontrol reconfigure` instead",
        .0.join(", ")
    )]
    Conflict(Vec<&'static str>),
}

/// Returns the number of an earlier configuration (default: the previous one), and the
/// configuration to propose for it.
///
/// It keeps its digest, so controllers still notice that their files differ. What the leader finds
/// on its machine stays as it is now, and so do the changes made with scontrol.
///
/// # Errors
/// There is no such configuration, or it is in force.
pub fn rollback_config(
    cluster: &Cluster,
    number: Option<u64>,
) -> Result<(u64, Config), RollbackError> {
    let (records, now) = (cluster.config_history(), cluster.settings());
    let record = match number {
        None => records.iter().nth_back(1).ok_or(RollbackError::NoEarlier)?,
        Some(number) => {
            let found = records.iter().find(|it| it.config.settings.files.serial == number);
            found.ok_or(RollbackError::Unknown(number))?
        }
    };
    let mut config = Config { by_order: false, ..Config::clone(&record.config) };
    let settings = &mut config.settings;
    let number = settings.files.serial;
    if settings.files.digest == now.files.digest {
        return Err(RollbackError::InForce(number));
    }
    settings.files.serial = now.files.serial + 1;
    settings.licenses = configured_licenses(settings);
    settings.controllers.clone_from(&now.controllers);
    settings.zone.clone_from(&now.zone);
    settings.revised_job_control = now.revised_job_control;
    for (user, uid) in &mut settings.accounting.uids {
        *uid = now.accounting.uids.get(user).copied().unwrap_or(*uid);
    }
    if let (Some(rules), Some(current)) = (&mut settings.burst, &now.burst) {
        rules.pools.clone_from(&current.pools);
    }
    Ok((number, config))
}

/// Checks that daemons with these files can run `config`, and returns a warning if some cannot.
///
/// # Errors
/// `config` disagrees with a key that daemons take from their files, or needs a program that the
/// files do not name.
pub fn check_files(
    config: &Config,
    (conf, flurm): (&Conf, &FlurmConf),
    slurm_uid: u32,
) -> Result<Option<String>, RollbackError> {
    let (own, files) = (&config.settings, crate::cluster_config(conf, slurm_uid));
    let (other, recording) = (&files.settings, crate::accounting::recording(conf, flurm));
    let conflicts = [
        ("ClusterName", own.cluster_name != other.cluster_name),
        ("SlurmUser", own.slurm_uid != other.slurm_uid),
        ("the accounting storage", own.recording.storage != recording.storage),
        ("JobCompType", own.recording.completions && !recording.completions),
        ("BurstBufferType", own.burst.is_some() != other.burst.is_some()),
        ("PrologFlags", own.programs.node_flags != other.programs.node_flags),
        ("PrologSlurmctld", own.programs.prolog && !other.programs.prolog),
        ("EpilogSlurmctld", own.programs.epilog && !other.programs.epilog),
        ("the power saving programs", own.power.saves && !other.power.saves),
    ];
    let keys: Vec<&str> = conflicts.iter().filter(|it| it.1).map(|it| it.0).collect();
    if !keys.is_empty() {
        return Err(RollbackError::Conflict(keys));
    }
    let defined: std::collections::BTreeSet<_> = files.nodes.iter().map(|it| &it.name).collect();
    let missing = config.nodes.iter().filter(|it| !defined.contains(&it.name));
    let missing = hostlist::compress(missing.map(|it| it.name.as_str()));
    Ok((!missing.is_empty()).then(|| {
        format!("slurm.conf does not define {missing}; flurmd and srun need it to use these nodes")
    }))
}
