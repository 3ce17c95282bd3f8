//! The cluster version: the format that all replicas write, and the rules that they apply.
//!
//! A binary behaves as any version from [`CLUSTER_VERSION_OLDEST`] to [`FORMAT_VERSION`], so
//! replicas of different releases stay equal until [`ClusterAct::Finalize`] raises it. To change a
//! stored type or a rule of `apply`, see docs/development/versions.md.
//!
//! ```
//! use flurm_model::{Cluster, ClusterAct, Command, FORMAT_VERSION};
//!
//! // An earlier version has its own format, and applies the rules of `compat_rules`.
//! let mut cluster = Cluster::default();
//! assert!(cluster.require_version(FORMAT_VERSION, "a new option").is_err());
//! let (at, act) = (flurm_base::Time(0), ClusterAct::Finalize(FORMAT_VERSION));
//! cluster.apply(&Command::OfCluster { at, act });
//! assert!(cluster.require_version(FORMAT_VERSION, "a new option").is_ok());
//! ```

use flurm_base::JobId;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Context, Outcome};
use crate::codec::{self, KIND_COMMAND};
use crate::{Cluster, Command, Errno, FORMAT_VERSION, NewEpoch, Refusal, Reply};

/// The oldest version that this release can write. State of an earlier format has this version.
pub const CLUSTER_VERSION_OLDEST: u8 = 17;
/// The version that adds the configuration history and the site factor script.
pub const CLUSTER_VERSION_POLICY: u8 = 18;
/// The version from which jobs and steps get their resources by the rules of [`crate::shape`].
pub const CLUSTER_VERSION_SHAPES: u8 = 20;
/// The version from which every request takes effect once, and replicas survive a panic in `apply`.
pub const CLUSTER_VERSION_FAULTS: u8 = 21;
/// The version from which limits, job control and accounting follow Slurm 26.05.
pub const CLUSTER_VERSION_LIMITS: u8 = 22;
/// The version from which scripts and environments are [packed](Cluster::pack).
pub const CLUSTER_VERSION_PACKING: u8 = 23;
/// The version from which `apply` heeds the [extensions](crate::Extension) of the settings, and
/// ranks follow the topology.
pub const CLUSTER_VERSION_FABRIC: u8 = 24;
/// The version from which expedited jobs have leases, and keep their healthy nodes for a restart.
pub const CLUSTER_VERSION_LEASES: u8 = 25;
/// The version from which the state has the [run times](Cluster::predicted_run_time) of recent jobs.
pub const CLUSTER_VERSION_RUN_TIMES: u8 = 26;
/// The version from which the state has [additions](crate::Addition) and the details of jobs, and
/// tells whether it [predates](Cluster::predates_limits) version 22.
pub const CLUSTER_VERSION_DETAILS: u8 = 27;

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
    /// The part of [`Command::Purge`] that concerns no job.
    PurgeExpired,
    /// The part of [`Command::Purge`] that concerns one job.
    PurgeJob(JobId),
    /// The part of [`Command::EvaluateDependencies`] that concerns one job.
    EvaluateJob(JobId),
    /// Recomputes priorities under `PriorityFlags=INCR_ONLY`, and stores those that rose.
    RaisePriorities(Vec<JobId>),
    /// Stores the scheduler's estimates for pending jobs.
    StoreEvaluations(Vec<crate::Evaluation>),
    /// Replaces an extension of the settings until `scontrol reconfigure`.
    Override {
        /// Its kind.
        kind: crate::Extension,
        /// The partition's name; empty for a cluster-wide extension.
        subject: String,
        /// `None` removes it.
        value: Option<String>,
    },
    /// `scontrol update SuspendExcNodes`, `SuspendExcParts` or `SuspendExcStates`.
    ChangeSuspendExceptions(crate::Extension, crate::ExceptionChange),
    /// A node's lease has run out, which fails the attempt.
    LeaseLost(crate::LeaseHolder),
    /// A node's lease is revoked and over, so the attempt has no process there.
    LeaseFenced(crate::LeaseHolder),
}

impl ClusterAct {
    pub(crate) fn version_needed(&self) -> u8 {
        match self {
            Self::Checkpoint | Self::Finalize(_) | Self::BeginEpoch(_) => CLUSTER_VERSION_OLDEST,
            Self::Confirm
            | Self::Discard { .. }
            | Self::PurgeExpired
            | Self::PurgeJob(_)
            | Self::EvaluateJob(_) => CLUSTER_VERSION_FAULTS,
            Self::RaisePriorities(_) | Self::StoreEvaluations(_) => CLUSTER_VERSION_LIMITS,
            Self::Override { .. } | Self::ChangeSuspendExceptions(..) => CLUSTER_VERSION_FABRIC,
            Self::LeaseLost(_) | Self::LeaseFenced(_) => CLUSTER_VERSION_LEASES,
        }
    }
}

impl Cluster {
    /// The cluster version.
    pub fn version(&self) -> u8 {
        self.version.max(CLUSTER_VERSION_OLDEST)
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
                return self.override_extension(cx.at, (*kind, subject), value.clone());
            }
            ClusterAct::ChangeSuspendExceptions(kind, change) => {
                return self.change_suspend_exceptions(cx.at, *kind, change);
            }
            ClusterAct::LeaseLost(holder) => return Ok(self.lease_lost(cx, holder)),
            ClusterAct::LeaseFenced(holder) => return Ok(self.lease_fenced(cx, holder)),
            ClusterAct::PurgeExpired => match cx.addition {
                Some(crate::Addition::Settings(new)) => self.replace_setting_details(cx, new),
                _ => self.purge_expired(cx.at),
            },
            ClusterAct::PurgeJob(id) => return Ok(self.purge_job(cx, *id)),
            ClusterAct::EvaluateJob(id) => return Ok(self.evaluate_deferred_job(cx, *id)),
            ClusterAct::Finalize(version) if *version <= self.version() => return Ok(Reply::Stale),
            ClusterAct::Finalize(version) if FORMAT_VERSION < *version => {
                return Err(Refusal::from(Errno::NotSupported));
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
        Err(Refusal::new(Errno::NotSupported, text))
    }
}

impl Command {
    /// The least cluster version at which this command may be proposed.
    pub fn version_needed(&self) -> u8 {
        // Not recursive: Rust 1.95 can miscompile `f(inner).max(N)` in tail position, and then
        // assumes that every result of `f` is at least N.
        let (mut command, mut version) = (self, self.since());
        while let Self::Once { command: Some(inner), .. } | Self::Packed { command: inner, .. } =
            command
        {
            command = inner;
            version = version.max(command.since());
        }
        version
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
        let version = match self {
            Self::OfCluster { act: ClusterAct::Finalize(version), .. } => *version,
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
            .apply(&Command::OfCluster { at: fixture.now, act: ClusterAct::Finalize(version) })
            .reply
    }

    #[test]
    fn new_formats_and_commands_wait_for_finalize() {
        let mut fixture = Fixture::at(CLUSTER_VERSION_OLDEST, 1);
        let at = fixture.now;
        let (old, new) =
            (Command::Purge { at }, Command::OfSiteFactor { at, act: SiteFactorAct::Script(None) });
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
    fn a_wrapped_command_needs_the_later_of_both_versions() {
        let at = Fixture::new(1).now;
        let once = |inner| RequestId::new(0, RequestKey([0; 16])).opening(at, Vec::new(), inner);
        let old = Command::Purge { at };
        let new = Command::OfCluster { at, act: ClusterAct::RaisePriorities(Vec::new()) };
        assert_eq!(old.version_needed(), 17);
        assert_eq!(once(None).version_needed(), 21);
        assert_eq!(once(Some(old)).version_needed(), 21);
        assert_eq!(once(Some(once(Some(new)))).version_needed(), 22);
    }

    #[test]
    fn the_version_never_falls_and_never_exceeds_the_binary() {
        let mut fixture = Fixture::at(CLUSTER_VERSION_OLDEST, 1);
        assert!(matches!(finalize(&mut fixture, FORMAT_VERSION + 1), Reply::Refused(_)));
        assert_eq!(finalize(&mut fixture, FORMAT_VERSION), Reply::Done);
        assert_eq!(finalize(&mut fixture, CLUSTER_VERSION_OLDEST), Reply::Stale);
        assert_eq!(fixture.cluster.version(), FORMAT_VERSION);
    }

    #[test]
    fn state_before_finalize_survives_its_own_format() {
        let mut fixture = Fixture::at(CLUSTER_VERSION_OLDEST, 1);
        fixture.configure(config(2));
        fixture.runs("n1");
        assert!(Cluster::restore(&fixture.cluster.snapshot()).unwrap() == fixture.cluster);
    }
}
