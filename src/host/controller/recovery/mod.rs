//! Begins a new epoch in the data directory of a stopped controller: `flurm recover`,
//! `flurm restore`, `flurm migrate import` and `flurmctld -c`.
//!
//! The controller then starts as the only voter, and adds the others once they are empty.

pub(crate) mod error;
mod import;
mod replay;
mod restore;

use std::io;
use std::path::{Path, PathBuf};

use flurm_model::{Cluster, ClusterAct, NewEpoch, Operation, SnapshotEncoder};
use flurm_raft::Config as RaftConfig;
use flurm_raft::offline::Replacement;
use flurm_rt::{Clock, Env, FolderLock};

pub use import::{SLURM_JOB_STATE, initial_config};
pub use replay::{Replayed, discarded_entries};

use self::error::RecoveryError;
use crate::auth::settings::{ProcessIdentity, Role};
use crate::controller::identity::RaftIdentity;
use crate::controller::{accounting, legacy, lock_data_dir, members};
use crate::setup::Setup;

/// The locked data directory of a controller that is not running.
pub struct Stopped<E: Env> {
    setup: Setup<E>,
    identity: RaftIdentity,
    config: RaftConfig,
    _lock: Option<FolderLock>,
}

/// Why [`Stopped::set_aside`] has failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct SetAsideError(RecoveryError);

/// A new epoch that has been written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Begun {
    /// Its number.
    pub epoch: u32,
    /// The directory that holds the former files.
    pub former_files: PathBuf,
}

impl<E: Env> Stopped<E> {
    /// Locks the data directory of controller `host` (default: the hostname).
    ///
    /// # Errors
    /// The configuration is invalid or does not name it, or it is running.
    pub async fn open(
        env: E,
        conf: &Path,
        own: &ProcessIdentity,
        host: Option<&str>,
    ) -> Result<Self, RecoveryError> {
        let setup = Setup::load(env, conf, own, Role::Controller).await?;
        setup.controller_position(host)?;
        let identity = RaftIdentity::find(&setup, host).await?;
        let config = identity.raft_config(&setup);
        let lock = lock_data_dir(setup.env(), &config.folder).await?;
        Ok(Self { setup, identity, config, _lock: lock })
    }

    /// The controller's name.
    pub fn name(&self) -> &str {
        &self.identity.member.name
    }

    /// Its data directory.
    pub fn folder(&self) -> &Path {
        &self.config.folder
    }

    /// Makes `cluster` the state of a new epoch. The accounting store stays as it is.
    ///
    /// # Errors
    /// A file cannot be written. The operation can be repeated.
    pub async fn recover(
        &self,
        cluster: Cluster,
        job_id_next: u32,
    ) -> Result<Begun, RecoveryError> {
        let replacement = self.begin().await?;
        self.finish(replacement, cluster, Some(job_id_next)).await
    }

    /// Handles `flurmctld -c`. The first controller begins an epoch without jobs, which fences the
    /// others. Any other only gives up its state, so `-c` on all of them makes one new cluster.
    ///
    /// # Errors
    /// A file cannot be written.
    pub async fn clear(&self) -> Result<(), RecoveryError> {
        self.forget_import().await?;
        if self.identity.position != Some(0) {
            tracing::warn!(
                "-c: joining with empty state; only the first controller clears the queue"
            );
            return self.begin().await?.finish().await.map_err(|error| self.unwritable(error));
        }
        let former = self.replay(&[]).await.map(|replayed| replayed.cluster.cleared());
        let former = former.inspect_err(|text| tracing::warn!("-c: job IDs are reset: {text}"));
        let begun = self.finish(self.begin().await?, former.unwrap_or_default(), None).await?;
        tracing::warn!("-c: cleared the state; the former is in {}", begun.former_files.display());
        Ok(())
    }

    /// Sets the state and the embedded accounting store aside, so that the controller copies both
    /// from its peers. Returns the directory with the former state.
    ///
    /// # Errors
    /// A file cannot be moved. The operation can be repeated.
    pub async fn set_aside(&self) -> Result<PathBuf, SetAsideError> {
        let replacement = self.begin().await.map_err(SetAsideError)?;
        let former = replacement.copy().to_owned();
        if self.setup.flurm().embedded_accounting {
            let path = self.store_path();
            let moved = self.move_store_aside(&path).await;
            moved.map_err(|source| SetAsideError(RecoveryError::Write { dir: path, source }))?;
        }
        replacement.finish().await.map_err(|error| SetAsideError(self.unwritable(error)))?;
        Ok(former)
    }

    fn unwritable(&self, source: io::Error) -> RecoveryError {
        RecoveryError::Write { dir: self.folder().to_owned(), source }
    }

    async fn begin(&self) -> Result<Replacement<'_, E>, RecoveryError> {
        let name = format!("replaced-{}", self.setup.env().clock().wall().micros());
        let begun = Replacement::begin(self.setup.env(), &self.config, &name).await;
        begun.map_err(|error| self.unwritable(error))
    }

    async fn finish(
        &self,
        replacement: Replacement<'_, E>,
        mut cluster: Cluster,
        job_id_next: Option<u32>,
    ) -> Result<Begun, RecoveryError> {
        let controllers = members::merge(&[], &self.config.members)?;
        // This has no effect on the state of release 0.4.0 or later.
        cluster.apply(&legacy::finalization(self.setup.env().clock()));
        let act = ClusterAct::BeginEpoch(NewEpoch { job_id_next, controllers });
        cluster.apply(&Operation::OfCluster { act }.at(self.setup.env().clock().wall()));
        self.install(replacement, &cluster).await
    }

    async fn install(
        &self,
        replacement: Replacement<'_, E>,
        cluster: &Cluster,
    ) -> Result<Begun, RecoveryError> {
        let begun = Begun { epoch: cluster.epoch(), former_files: replacement.copy().to_owned() };
        let written = async {
            replacement.seed(begun.epoch, Box::new(SnapshotEncoder::new(cluster))).await?;
            replacement.finish().await
        };
        written.await.map_err(|error| self.unwritable(error))?;
        flurm_base::sometimes!("a stopped controller began a new epoch");
        Ok(begun)
    }

    fn store_path(&self) -> PathBuf {
        accounting::store_path(&accounting::directory(&self.setup, self.name()))
    }
}
