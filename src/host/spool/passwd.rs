//! The passwd and group entries of a job's user, for `LaunchParameters=enable_nss_slurm`.
//!
//! The controller puts them into the job's credentials, so that nodes need not know the user. The
//! node daemon stores them with the attempt, and the step daemons serve them to nss_slurm.

use std::io;
use std::path::{Path, PathBuf};

use flurm_base::codec;
use flurm_rt::{Env, Fs};
use flurm_wire::records::Identity;
use serde::{Deserialize, Serialize};

use crate::spool::RECORD_MAX;

/// Name of the record in the attempt's directory. Another layout needs another name.
const FILE: &str = "passwd";

/// A user as the controller knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobUser {
    pub(crate) name: String,
    pub(crate) gecos: String,
    pub(crate) home: String,
    pub(crate) shell: String,
    /// Names and gids.
    pub(crate) groups: Vec<(String, u32)>,
}

impl JobUser {
    fn of(id: &Identity) -> Option<Self> {
        Some(Self {
            home: id.pw_dir.clone()?,
            name: id.pw_name.clone()?,
            gecos: id.pw_gecos.clone().unwrap_or_default(),
            shell: id.pw_shell.clone().unwrap_or_default(),
            groups: id.gr_names.iter().cloned().zip(id.gids.iter().copied()).collect(),
        })
    }
}

/// Path of the record of the attempt whose directory is `attempt`.
pub(crate) fn path(attempt: &Path) -> PathBuf {
    attempt.join(FILE)
}

/// Stores the user of a credential, if it has the entries. Steps launch concurrently, so each
/// writes a file of its own and renames it. The job can run without, so a failure is only logged.
pub(crate) async fn save<E: Env>(env: &E, attempt: &Path, step: u32, id: &Identity) {
    let Some(user) = JobUser::of(id) else { return };
    let (fs, own) = (env.fs(), attempt.join(format!("{FILE}.{step}")));
    let saved: io::Result<()> = async {
        fs.create_folder(attempt, 0o751).await?;
        fs.put(&own, &codec::encode(&user), 0o600).await?;
        fs.rename(&own, &path(attempt)).await
    }
    .await;
    if let Err(error) = saved {
        tracing::error!("enable_nss_slurm: could not write {}: {error}", own.display());
    }
}

/// Reads the record at `path`; `None` if the credentials had no entries.
pub(crate) async fn read<E: Env>(env: &E, path: &Path) -> Option<JobUser> {
    codec::decode(&env.fs().read(path, RECORD_MAX).await.ok()?).ok()
}
