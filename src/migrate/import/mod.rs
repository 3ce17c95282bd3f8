//! Converts Slurm's records to the first state of a FLURM cluster.

mod findings;
pub(crate) mod jobs;
mod site;

use flurm_base::Time;
use flurm_model::{Cluster, Config, Import};
use flurm_wire::Release;

pub use findings::{Findings, Severity};

use crate::slurm_state::{self, JobState, StateError, file};

/// Slurm's files, and the name service of the controller's host.
pub trait Source {
    /// A file by its path relative to `StateSaveLocation`; `None` if it is absent.
    fn file(&self, path: &str) -> Option<Vec<u8>>;
    /// The login name and all gids of a user.
    fn user(&self, uid: u32) -> Option<(String, Vec<u32>)>;
    /// The gid of a group.
    fn group_id(&self, name: &str) -> Option<u32>;
}

/// The reason that nothing can be imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A state file is damaged or of an unsupported release.
    #[error(transparent)]
    Unreadable(#[from] StateError),
    /// There is no job state.
    #[error("{} is missing", file::JOBS)]
    Missing,
    /// The state is of another cluster.
    #[error("the state is of cluster {found:?}, and ClusterName is {configured:?}")]
    OtherCluster {
        /// The name in the state.
        found: String,
        /// `ClusterName`.
        configured: String,
    },
    /// The state contradicts itself or the configuration.
    #[error("the state does not fit slurm.conf ({0}); use the slurm.conf that slurmctld ran with")]
    Inconsistent(String),
}

/// The result of a conversion.
#[derive(Debug)]
pub struct Converted {
    /// FLURM's state.
    pub cluster: Cluster,
    /// The release of the slurmctld that saved the state.
    pub release: Release,
    /// When it saved its jobs.
    pub saved: Time,
    /// Everything that is not carried as it is.
    pub findings: Findings,
}

/// Converts the state of a slurmctld, as of time `at`.
///
/// # Errors
/// The state as a whole is unusable. A single record that cannot be carried is a finding instead.
pub fn convert(source: &dyn Source, config: Config, at: Time) -> Result<Converted, ImportError> {
    let state = slurm_state::read_jobs(&source.file(file::JOBS).ok_or(ImportError::Missing)?)?;
    convert_jobs(source, &state, config, at)
}

/// Like [`convert`], with the contents of `job_state` given.
fn convert_jobs(
    source: &dyn Source,
    state: &JobState,
    config: Config,
    at: Time,
) -> Result<Converted, ImportError> {
    let named = source.file(file::CLUSTER_NAME);
    let named = named.map(|bytes| slurm_state::read_cluster_name(&bytes)).transpose()?;
    let configured = config.settings.cluster_name.clone();
    if let Some(other) = named.as_ref().filter(|it| !it.name.eq_ignore_ascii_case(&configured)) {
        return Err(ImportError::OtherCluster { found: other.name.clone(), configured });
    }
    let import = Import::new(at, config, named.and_then(|named| named.id));
    let mut import = import.map_err(|refusal| ImportError::Inconsistent(refusal.text))?;
    let mut findings = Findings::default();
    let files = |path: &str| source.file(path);
    let names = site::import(&mut import, &files, &|name| source.group_id(name), &mut findings)?;
    jobs::import(&mut import, source, (state, &names), &mut findings)?;
    site::import_triggers(&mut import, &files, &mut findings)?;
    let cluster = import.finish(state.job_id_sequence).map_err(ImportError::Inconsistent)?;
    let saved = site::time(state.header.saved).unwrap_or_default();
    Ok(Converted { cluster, release: state.header.release, saved, findings })
}
