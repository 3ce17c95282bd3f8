//! Converts the store of a release before 0.4.0, whose cluster version is not served.
//!
//! Each controller copies its files before Raft opens them, and replays them under their own rules.
//! The leader then commits the finalization, and only after that is anything decided.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use flurm_base::{planted, sometimes};
use flurm_model::{
    CLUSTER_VERSION_OLDEST, ClusterAct, Command, Operation, Reply, is_legacy_format,
};
use flurm_raft::{Archive, Archived, offline};
use flurm_rt::{AsyncRuntime, Clock, Env, Fs};

use super::error::ControllerError;
use super::peer_query::{self, Answer, PeerQuery};
use super::state::Controller;

/// The subdirectory of the data directory with the files as the earlier release can read them.
pub const LEGACY_COPY: &str = "replaced-before-27";
/// Enough of a snapshot's state to tell its format.
const STATE_START_BYTES: usize = 16;
/// How long a voter may take to name its version, and the pause before the voters are asked again.
const SURVEY_TIME: Duration = Duration::from_millis(500);

/// Copies the log and the snapshot while nothing in them has a newer format. A start that is killed
/// leaves them so, and the next one copies them again.
pub(super) async fn copy_store(fs: &impl Fs, dir: &Path) -> Result<(), ControllerError> {
    let copy = dir.join(LEGACY_COPY);
    let copied = async {
        if is_legacy_store(fs, dir).await? && !planted::is("host_converts_without_a_copy") {
            offline::copy_files(fs, dir, &copy).await?;
            tracing::info!("copied the state of an earlier release to {}", copy.display());
        }
        Ok(())
    };
    let dir = dir.to_owned();
    copied.await.map_err(|source| ControllerError::CopyLegacyStore { dir, source })
}

/// A damaged store is left to Raft, which names the damage.
async fn is_legacy_store(fs: &impl Fs, dir: &Path) -> io::Result<bool> {
    match offline::snapshot_start(fs, dir, STATE_START_BYTES).await {
        Ok(Some(start)) if !is_legacy_format(&start) => return Ok(false),
        Err(error) if error.kind() == ErrorKind::InvalidData => return Ok(false),
        start => start?,
    };
    let Ok(archive) = Archive::read(&offline::read_files(fs, dir).await?) else { return Ok(false) };
    let commands = || {
        archive.entries.iter().filter_map(|entry| match &entry.what {
            Archived::Command(bytes) => Some(&bytes[..]),
            Archived::Blank | Archived::Members(_) => None,
        })
    };
    // The log of a new cluster also begins in the first format.
    let configures = |bytes| matches!(Command::decode(bytes), Ok(it) if matches!(it.operation, Operation::Configure { .. }));
    Ok(commands().all(is_legacy_format)
        && (archive.snapshot.is_some() || commands().any(configures)))
}

/// The command that ends the conversion.
pub(super) fn finalization(clock: &impl Clock) -> Command {
    Operation::OfCluster { act: ClusterAct::Finalize(CLUSTER_VERSION_OLDEST) }.at(clock.wall())
}

/// Commits the [`finalization`] of a legacy state once a majority of the voters can apply it; the
/// others stop there. Returns false if `term` ended first.
pub(super) async fn finalize<E: Env>(controller: &Controller<E>, term: u64) -> bool {
    let mut has_warned = false;
    while controller.locked().cluster().is_legacy() {
        if controller.leading() != Some(term) {
            return false;
        }
        let version = controller.locked().cluster().version();
        if has_majority(controller).await || planted::is("host_converts_without_a_majority") {
            if controller.propose(&finalization(controller.env().clock())).await == Ok(Reply::Done)
            {
                sometimes!("a leader converted the store of an earlier release");
                tracing::info!(
                    "raised the cluster version from {version} to {CLUSTER_VERSION_OLDEST}; the \
                     former files are in {LEGACY_COPY} in each data directory"
                );
                break;
            }
        } else if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "cluster version {version} is not served: start this release on a majority of the \
                 controllers, which raises it to {CLUSTER_VERSION_OLDEST}"
            );
        }
        E::Rt::sleep(SURVEY_TIME).await;
    }
    true
}

async fn has_majority<E: Env>(controller: &Controller<E>) -> bool {
    let voters = Vec::from_iter(controller.raft().status().voters);
    let answers =
        peer_query::query_within(controller, &voters, &PeerQuery::VersionMax, SURVEY_TIME).await;
    let supports = |answer: &&Option<Answer>| {
        matches!(answer, Some(Answer::VersionMax(CLUSTER_VERSION_OLDEST..)))
    };
    2 * answers.iter().filter(supports).count() > voters.len()
}
