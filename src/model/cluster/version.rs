//! The cluster version: the format that all replicas write, and the rules that they apply.
//!
//! A binary serves at any version from [`CLUSTER_VERSION_OLDEST`] to [`FORMAT_VERSION`], so
//! replicas of different releases stay equal until [`ClusterAct::Finalize`] raises it. It replays the
//! logs of all earlier versions. To change a stored type or a rule of `apply`, see
//! docs/development/versions.md.
//!
//! ```
//! use flurm_model::{Cluster, ClusterAct, FORMAT_VERSION, Operation};
//!
//! // An earlier version has its own format, and applies the rules of `legacy::rules`.
//! let mut cluster = Cluster::default();
//! assert!(cluster.require_version(FORMAT_VERSION, "a new option").is_err());
//! let (at, act) = (flurm_base::Time::EPOCH, ClusterAct::Finalize(FORMAT_VERSION));
//! cluster.apply(&Operation::OfCluster { act }.at(at));
//! assert!(cluster.require_version(FORMAT_VERSION, "a new option").is_ok());
//! ```

use flurm_base::JobId;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Context, Outcome};
use crate::codec::{self, KIND_COMMAND};
use crate::legacy::versions::*;
use crate::{Cluster, Command, Errno, FORMAT_VERSION, NewEpoch, Operation, Refusal, Reply};

/// The oldest version at which a controller serves. It raises an earlier one to this at its start.
pub const CLUSTER_VERSION_OLDEST: u8 = 27;
/// The version from which limits have the corrections of Slurm 26.05.6 to 26.11, and access ends with
/// its grant.
pub const CLUSTER_VERSION_ACCESS: u8 = 28;

/// A change of the cluster as a whole. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterAct {
    /// Changes nothing. Replicas compare digests of their state at this entry.
    Checkpoint,
    /// Raises the cluster version. It is encoded in that version, so a binary that is too old stops
    /// at this entry.
    Finalize(u8),
    /// Begins an epoch.
    BeginEpoch(NewEpoch),
    /// Changes nothing. Its [`crate::Stamp`] confirms the entries that a new leader has applied.
    Confirm,
    /// Makes replicas return to the state before an entry; see [`Command::discards`].
    Discard {
        /// The index of the entry on which `apply` panicked.
        first: u64,
        /// The index of the preceding entry. At any other place in the log, this has no effect.
        last: u64,
    },
    /// The part of [`Operation::Purge`] that concerns no job.
    PurgeExpired,
    /// The part of [`Operation::Purge`] that concerns one job.
    PurgeJob(JobId),
    /// The part of [`Operation::EvaluateDependencies`] that concerns one job.
    EvaluateJob(JobId),
    /// Recomputes priorities under `PriorityFlags=INCR_ONLY`, and stores those that rose.
    RaisePriorities(Vec<JobId>),
    /// Stores the scheduler's estimates for pending jobs.
    StoreEvaluations(Vec<crate::Evaluation>),
    /// Replaces a setting until `scontrol reconfigure`.
    Override {
        /// Its kind.
        kind: crate::Overridable,
        /// The partition's name; empty for a cluster-wide setting.
        subject: String,
        /// `None` removes it.
        value: Option<String>,
    },
    /// `scontrol update SuspendExcNodes`, `SuspendExcParts` or `SuspendExcStates`.
    ChangeSuspendExceptions(crate::Overridable, crate::ExceptionChange),
    /// A node's lease has run out, which fails the attempt.
    LeaseLost(crate::LeaseHolder),
    /// A node's lease is revoked and over, so the attempt has no process there.
    LeaseFenced(crate::LeaseHolder),
    /// Changes a user's access.
    Access(crate::AccessChange),
}

impl ClusterAct {
    pub(crate) fn version_needed(&self) -> u8 {
        match self {
            Self::Checkpoint | Self::Finalize(_) | Self::BeginEpoch(_) => CLUSTER_VERSION_FIRST,
            Self::Confirm
            | Self::Discard { .. }
            | Self::PurgeExpired
            | Self::PurgeJob(_)
            | Self::EvaluateJob(_) => CLUSTER_VERSION_FAULTS,
            Self::RaisePriorities(_) | Self::StoreEvaluations(_) => CLUSTER_VERSION_LIMITS,
            Self::Override { .. } | Self::ChangeSuspendExceptions(..) => CLUSTER_VERSION_FABRIC,
            Self::LeaseLost(_) | Self::LeaseFenced(_) => CLUSTER_VERSION_LEASES,
            Self::Access(_) => CLUSTER_VERSION_ACCESS,
        }
    }
}

impl Cluster {
    /// The cluster version.
    pub fn version(&self) -> u8 {
        self.version.max(CLUSTER_VERSION_FIRST)
    }

    /// Whether the cluster version is below [`CLUSTER_VERSION_LIMITS`], or was until this or a later
    /// release finalized it. The leader of such a cluster keeps some policies of release 0.2.0.
    pub fn predates_limits(&self) -> bool {
        self.upgraded_from.unwrap_or(self.version()) < CLUSTER_VERSION_LIMITS
    }

    pub(crate) fn act_on_cluster(&mut self, cx: &mut Context<'_>, act: &ClusterAct) -> Outcome {
        match act {
            ClusterAct::Checkpoint | ClusterAct::Confirm | ClusterAct::Discard { .. } => {}
            ClusterAct::RaisePriorities(jobs) => self.raise_priorities(cx, jobs),
            ClusterAct::StoreEvaluations(all) => self.store_evaluations(cx, all),
            ClusterAct::Override { kind, subject, value } => {
                return self.override_setting(cx.at, (*kind, subject), value.clone());
            }
            ClusterAct::ChangeSuspendExceptions(kind, change) => {
                return self.change_suspend_exceptions(cx.at, *kind, change);
            }
            ClusterAct::LeaseLost(holder) => return Ok(self.lease_lost(cx, holder)),
            ClusterAct::LeaseFenced(holder) => return Ok(self.lease_fenced(cx, holder)),
            ClusterAct::Access(change) => self.change_access(cx, change),
            ClusterAct::PurgeExpired => self.purge_expired(cx.at),
            ClusterAct::PurgeJob(id) => return Ok(self.purge_job(cx, *id)),
            ClusterAct::EvaluateJob(id) => return Ok(self.evaluate_deferred_job(cx, *id)),
            ClusterAct::Finalize(version) if *version <= self.version() => return Ok(Reply::Stale),
            ClusterAct::Finalize(version) if FORMAT_VERSION < *version => {
                return Err(Refusal::from(Errno::ESLURM_NOT_SUPPORTED));
            }
            ClusterAct::Finalize(version) => {
                flurm_base::sometimes!(self.is_configured(), "an upgrade was finalized");
                if self.is_configured() && CLUSTER_VERSION_DETAILS <= *version {
                    self.upgraded_from = self.upgraded_from.or(Some(self.version()));
                }
                self.version = *version;
                self.begin_config_history(cx.at);
            }
            ClusterAct::BeginEpoch(epoch) => self.begin_cluster_epoch(cx, epoch),
        }
        Ok(Reply::Done)
    }

    /// Refuses something that was added in a later cluster version.
    ///
    /// # Errors
    /// If the cluster version is below `version`.
    pub fn require_version(&self, version: u8, subject: &str) -> Result<(), Refusal> {
        if version <= self.version() {
            return Ok(());
        }
        let text = format!(
            "{subject} needs cluster version {version}, and the cluster has {}; \
             see `flurm upgrade finalize`",
            self.version()
        );
        Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text))
    }
}

impl Command {
    /// The least cluster version at which this command may be proposed.
    pub fn version_needed(&self) -> u8 {
        crate::legacy::format::first_version(self)
    }

    /// Serializes the command for the log of `cluster`, without the fields of later versions.
    ///
    /// # Errors
    /// If the command needs a later cluster version.
    pub fn encode_for(&self, cluster: &Cluster) -> Result<Vec<u8>, Refusal> {
        if flurm_base::planted::is("model_writes_the_newest_format") {
            return Ok(self.encode());
        }
        cluster.require_version(self.version_needed(), "this request")?;
        let version = match self.operation {
            Operation::OfCluster { act: ClusterAct::Finalize(version) } => version,
            _ => cluster.version(),
        };
        Ok(codec::encode_as(KIND_COMMAND, version, self))
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::RequestKey;

    use super::*;
    use crate::test_support::{Fixture, config};
    use crate::{RequestId, SiteFactorAct, codec::HEADER_BYTES};

    fn finalize(fixture: &mut Fixture, version: u8) -> Reply {
        fixture
            .apply(&Operation::OfCluster { act: ClusterAct::Finalize(version) }.at(fixture.now))
            .reply
    }

    #[test]
    fn new_formats_and_commands_wait_for_finalize() {
        let mut fixture = Fixture::at(CLUSTER_VERSION_FIRST, 1);
        let at = fixture.now;
        let (old, new) = (
            Operation::Purge.at(at),
            Operation::OfSiteFactor { act: SiteFactorAct::Script(None) }.at(at),
        );
        let formats = |cluster: &Cluster| {
            let of = |command: &Command| command.encode_for(cluster).ok().map(|bytes| bytes[1]);
            (cluster.snapshot()[HEADER_BYTES - 1], of(&old), of(&new))
        };
        assert_eq!(formats(&fixture.cluster), (17, Some(17), None));
        assert!(matches!(fixture.apply(&new).reply, Reply::Refused(_)));
        assert_eq!(finalize(&mut fixture, 18), Reply::Done);
        assert_eq!(formats(&fixture.cluster), (18, Some(18), Some(18)));
    }

    #[test]
    fn a_command_with_a_receipt_needs_the_later_of_both_versions() {
        let at = Fixture::new(1).now;
        let once = |inner| RequestId::new(0, RequestKey([0; 16])).opening(at, Vec::new(), inner);
        let old = Operation::Purge.at(at);
        let new = Operation::OfCluster { act: ClusterAct::RaisePriorities(Vec::new()) }.at(at);
        assert_eq!(old.version_needed(), 17);
        assert_eq!(once(None).version_needed(), 21);
        assert_eq!(once(Some(old)).version_needed(), 21);
        assert_eq!(once(Some(new)).version_needed(), 22);
    }

    #[test]
    fn the_version_never_falls_and_never_exceeds_the_binary() {
        let mut fixture = Fixture::at(CLUSTER_VERSION_FIRST, 1);
        assert!(matches!(finalize(&mut fixture, FORMAT_VERSION + 1), Reply::Refused(_)));
        assert_eq!(finalize(&mut fixture, FORMAT_VERSION), Reply::Done);
        assert_eq!(finalize(&mut fixture, CLUSTER_VERSION_FIRST), Reply::Stale);
        assert_eq!(fixture.cluster.version(), FORMAT_VERSION);
    }

    #[test]
    fn state_before_finalize_survives_its_own_format() {
        let mut fixture = Fixture::at(CLUSTER_VERSION_FIRST, 1);
        fixture.configure(config(2));
        fixture.runs("n1");
        assert!(Cluster::restore(&fixture.cluster.snapshot()).unwrap() == fixture.cluster);
    }
}
