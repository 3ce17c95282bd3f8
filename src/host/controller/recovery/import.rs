//! Takes over the queue of a stopped slurmctld, and keeps it from having two owners.
//!
//! Slurm's files are only read. The controller that imports and those that join it store the digest
//! of Slurm's job state, so each can tell at its start whether slurmctld has run since.
//! See `tla/Migration`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_base::hex;
use flurm_model::{Cluster, Config};
use flurm_raft::offline;
use flurm_rt::{AsyncRuntime, Env, File, Fs, OpenMode};
use sha2::{Digest, Sha256};

use super::error::RecoveryError;
use super::{Begun, Stopped};
use crate::admin::{Client, health};
use crate::auth::settings::{ProcessIdentity, Role};
use crate::controller::members;
use crate::net::client::Caller;
use crate::setup::Setup;

/// Slurm's file of jobs in `StateSaveLocation`. Its header has the time of the last save.
pub const SLURM_JOB_STATE: &str = "job_state";
/// File in the data directory with the digest of the imported [`SLURM_JOB_STATE`].
const IMPORTED_FILE: &str = "imported";
const IMPORTED_BYTES_MAX: usize = 256;
const CHUNK_BYTES: usize = 1 << 20;
/// How often, and at what interval, an empty controller looks for a peer with state.
const PEER_SURVEYS: (u32, Duration) = (20, Duration::from_millis(500));

/// Builds the configuration that an imported state begins with.
///
/// It has no digest, so the first leader applies its own files, with the uids, gids and burst
/// buffer pools that only a running controller resolves.
///
/// # Errors
/// A configuration file is invalid.
pub async fn initial_config<E: Env>(
    env: E,
    conf: &Path,
    own: &ProcessIdentity,
) -> Result<Config, RecoveryError> {
    let setup = Setup::load(env, conf, own, Role::Controller).await?;
    let files = setup.files();
    let mut config = setup.cluster_config(&files).await?;
    config.settings.zone = setup.zone().await;
    config.settings.controllers = members::merge(&[], files.members())?;
    (config.settings.files.serial, config.settings.files.digest) = (1, 0);
    Ok(config)
}

impl<E: Env> Stopped<E> {
    fn slurm_job_state(&self) -> PathBuf {
        Path::new(&self.setup.conf().paths.state_save_location).join(SLURM_JOB_STATE)
    }

    /// Returns the digest of Slurm's job state; `None` if there is none.
    ///
    /// # Errors
    /// The file cannot be read.
    pub async fn slurm_digest(&self) -> Result<Option<String>, RecoveryError> {
        let path = self.slurm_job_state();
        let digest = async {
            let file = self.setup.env().fs().open(&path, OpenMode::Read).await?;
            let (mut hash, mut offset) = (Sha256::new(), 0);
            loop {
                let chunk = file.read_at(offset, CHUNK_BYTES).await?;
                if chunk.is_empty() {
                    return std::io::Result::Ok(hex::encode(&hash.finalize()));
                }
                offset += chunk.len() as u64;
                hash.update(&chunk);
            }
        };
        match digest.await {
            Ok(digest) => Ok(Some(digest)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(RecoveryError::Read { path, source: error }),
        }
    }

    async fn imported_digest(&self) -> Result<Option<String>, RecoveryError> {
        let path = self.folder().join(IMPORTED_FILE);
        match self.setup.env().fs().read(&path, IMPORTED_BYTES_MAX).await {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(RecoveryError::Read { path: path.to_path_buf(), source: error }),
        }
    }

    /// Checks that an import would replace nothing, or only an import that no controller has run.
    ///
    /// # Errors
    /// The data directory holds other state.
    pub async fn check_importable(&self) -> Result<(), RecoveryError> {
        let Some(archive) = offline::read(self.setup.env().fs(), self.folder()).await? else {
            return Ok(());
        };
        let is_unused =
            archive.entries.is_empty() && archive.snapshot.is_none_or(|it| it.index <= 1);
        if is_unused || flurm_base::planted::is("host_imports_over_served_state") {
            return Ok(());
        }
        Err(RecoveryError::InUse(self.folder().to_owned()))
    }

    /// Makes `cluster` this controller's state. It was built from the job state with `digest`.
    ///
    /// # Errors
    /// Slurm's state has changed since, or a file cannot be written. If the operation is
    /// interrupted, the controller does not start until it has been repeated.
    pub async fn import(&self, cluster: &Cluster, digest: &str) -> Result<Begun, RecoveryError> {
        self.check_importable().await?;
        if self.slurm_digest().await?.as_deref() != Some(digest) {
            return Err(RecoveryError::SlurmRuns);
        }
        let replacement = self.begin().await?;
        self.save_digest(digest).await?;
        self.install(replacement, cluster).await
    }

    async fn save_digest(&self, digest: &str) -> Result<(), RecoveryError> {
        let (path, text) = (self.folder().join(IMPORTED_FILE), format!("{digest}\n"));
        let written = self.setup.env().fs().replace(&path, text.as_bytes(), 0o600).await;
        written.map_err(|error| self.unwritable(error))
    }

    /// Forgets the import, so that Slurm's state no longer matters.
    pub(super) async fn forget_import(&self) -> Result<(), RecoveryError> {
        match self.setup.env().fs().remove(&self.folder().join(IMPORTED_FILE)).await {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.unwritable(error)),
            _ => Ok(()),
        }
    }

    /// Checks, before this controller starts, that Slurm's state does not own the queue.
    ///
    /// # Errors
    /// Slurm's state was never imported, or slurmctld has run since the import.
    pub async fn check_ownership(&self, own: &ProcessIdentity) -> Result<(), RecoveryError> {
        let Some(digest) = self.slurm_digest().await? else { return Ok(()) };
        let (slurm, dir) = (self.slurm_job_state(), self.folder());
        let has_state = offline::has_state(self.setup.env().fs(), dir).await;
        if !has_state.map_err(|source| RecoveryError::Directory { dir: dir.to_owned(), source })? {
            return match self.finds_peer_with_state(own).await? {
                // The controllers that join have a quorum without the one that imported.
                true => self.save_digest(&digest).await,
                false => Err(RecoveryError::NotImported(slurm)),
            };
        }
        if self.imported_digest().await?.is_none_or(|imported| imported == digest) {
            return Ok(());
        }
        Err(RecoveryError::SlurmHasRun { slurm, marker: dir.join(IMPORTED_FILE) })
    }

    /// An empty controller may join a cluster, but must not help to bootstrap an empty one.
    async fn finds_peer_with_state(&self, own: &ProcessIdentity) -> Result<bool, RecoveryError> {
        if self.config.members.len() == 1 {
            return Ok(false);
        }
        let caller = Caller { own: own.clone(), jwt: None, sockets: Vec::new() };
        let client = Client::new(self.setup.env().clone(), self.setup.conf_path(), caller).await?;
        for _ in 0..PEER_SURVEYS.0 {
            let health = health::survey(&client).await;
            let mut reports = health.controllers.iter().flat_map(|member| &member.status);
            if reports.any(|status| status.role != "empty" && status.applied > 0) {
                return Ok(true);
            }
            E::Rt::sleep(PEER_SURVEYS.1).await;
        }
        Ok(false)
    }
}
