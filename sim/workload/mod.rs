//! Workloads: clients that run on login hosts and use the system over the network.
//!
//! To add one, implement [`Workload`] for a type that holds its scenario keys and register it in
//! [`KINDS`].

mod audit;
mod broadcast_files;
mod change_controllers;
mod federation;
mod fill_disks;
mod flood_requests;
mod follow_events;
mod hang_up;
mod lifecycle;
mod manage_accounts;
mod operate;
mod partitions;
mod policy;
mod provoke_panics;
mod read_nodes;
mod read_queue;
mod resume_nodes;
mod run_steps;
mod services;
mod submission;
mod submit_for_devices;
mod submit_licensed;
mod submit_placed;
mod submit_related;
mod submit_similar;
mod submit_together;
mod submit_twice;
mod submit_urgent;
mod submit_with_key;
mod submit_with_retry;
mod suspend_jobs;
mod use_magnetic;
mod use_reservations;

pub(crate) use policy::LEASED;
use std::fmt::Debug;
use std::sync::Arc;

use flurm_base::Rng;
use serde::{Deserialize, Deserializer};

pub(crate) use federation::{LOCAL_WORK, VIABLE_SITES};
pub(crate) use follow_events::{EVENTS_READ, Reading};
pub(crate) use lifecycle::{RECOVERED, UNFINISHED, check_ownership, note_refusal};
pub(crate) use policy::limit::Limit;
pub(crate) use policy::{
    AFTER_CANCELLED_TASK_OF, BEHIND_WIDE, CPUS_PLACED, CPUS_SHOWN, RAW_USAGE, WIDE,
};
pub(crate) use policy::{IDLE_GRACE, IDLE_TIME};
pub(crate) use submit_for_devices::DEVICES;
pub(crate) use submit_licensed::{LICENSES, LICENSES_IN_ALL};
pub(crate) use submit_related::{
    ACCEPTS_PURGED, AFTER_SUCCESS_OF, ON_AN_EVEN_NODE, TASKS, TASKS_AT_ONCE, feature_of,
    note_dependency,
};
pub(crate) use submit_with_key::SUBMIT_KEY;

pub(crate) use operate::NODE_REMOVED;
pub(crate) use submit_together::{COMPONENTS, is_het_follower};
pub(crate) use submit_urgent::{GRACE, URGENT};

pub use crate::system::client::{
    ClientApi, ClientFuture, JobRequest, Prepared, Response, StepRequest, StepResult,
};

use crate::spec::kinds::{self, Kind};
use crate::spec::{CountRange, SpanRange};
use crate::world;
use crate::world::TaskFuture;
use crate::world::history::{Effect, History};
use crate::world::job_state;
use crate::world::trace::{Kind as Noted, digest_bytes};

/// Observation that a submission has options beyond [`Effect::Wanted`], which may be updated.
pub(crate) const DRAWN_OPTIONS: &str = "drawn options";
/// Observation of the reply to a command that is valid the first time. The value is its errno.
pub(crate) const CHANGE_ANSWERED: &str = "change answered";
/// Observation of how many times a listing shows the effect of a command.
pub(crate) const CHANGE_COUNTED: &str = "change counted";
/// Observation that a wave of a flood begins (1) or has ended (0).
pub(crate) const FLOODING: &str = "flooding";
/// Observation that this many requests of a flood were served.
pub(crate) const FLOOD_ANSWERED: &str = "flood answered";
/// Observation that a submission can finish without a process and without a cancellation, as an
/// allocation or a job with a dependency or a deadline can.
pub(crate) const MAY_END_UNSTARTED: &str = "may end unstarted";
/// Observation of a job that may be COMPLETED although none of its processes has exited.
pub(crate) const NEEDS_NO_PROCESS: &str = "needs no process";
/// Observation that a job may be listed under another name than its key.
pub(crate) const RENAMED: &str = "renamed";
/// Observation that several submissions have this name.
pub(crate) const SHARED_NAME: &str = "shared name";

/// The behaviour of a group of clients.
pub trait Workload: Debug + Send + Sync {
    /// Number of clients.
    fn clients(&self) -> u8;

    /// Whether the run waits until its clients are done.
    fn ends(&self) -> bool {
        true
    }

    /// Whether its clients are operators (root) rather than ordinary users.
    fn operates(&self) -> bool {
        false
    }

    /// Whether light worlds cannot run it.
    fn needs_full_world(&self) -> bool {
        false
    }

    /// Whether a world of one cluster cannot run it.
    fn needs_several_clusters(&self) -> bool {
        false
    }

    /// The highest cluster version of the first executables, if they are of an earlier release.
    fn first_version(&self) -> Option<u8> {
        None
    }

    /// The capacity of the disks of controllers and nodes, if it needs a finite one.
    fn disk_bytes(&self) -> Option<u64> {
        None
    }
    /// Returns the main task of one client.
    fn start(&self, ctx: ClientContext) -> TaskFuture;

    /// Checks the clients' observations at the end of the run.
    fn check(&self, _history: &History) -> Result<(), String> {
        Ok(())
    }
}

/// Identity, connection and randomness of one client.
pub struct ClientContext {
    /// Client ID, unique in the world.
    pub client: u32,
    /// Zero-based index within the workload.
    pub nth: u64,
    /// Number of clients in the workload.
    pub of: u64,
    /// Its machine's name, for the trace.
    pub lane: String,
    /// Interface to the system under test.
    pub api: Box<dyn ClientApi>,
    /// This client's RNG.
    pub rng: Rng,
    /// An RNG that yields the same values for every client of the workload.
    pub shared: Rng,
}

impl ClientContext {
    /// Draws a workload-wide total and returns this client's share.
    pub fn share(&mut self, all: CountRange) -> u64 {
        let all = all.draw(&mut self.shared);
        all / self.of + u64::from(self.nth < all % self.of)
    }

    /// Sleeps for a random duration.
    pub async fn pause(&mut self, pause: SpanRange) {
        let span = pause.draw(&mut self.rng);
        self.api.nap(span).await;
    }

    /// Records an effect in the history and the trace.
    pub fn tell(&self, effect: Effect) {
        record(&self.lane, effect);
    }
}

macro_rules! kinds {
    ($($name:literal => $kind:ty),* $(,)?) => {
        /// Every workload that a scenario file can name.
        pub const KINDS: &[Kind<dyn Workload>] = &[
            $(Kind { name: $name, read: |table| Ok(Arc::new(kinds::read::<$kind>(table)?)) }),*
        ];
    };
}

kinds! {
    "submit_with_retry" => submit_with_retry::SubmitWithRetry,
    "submit_with_key" => submit_with_key::SubmitWithKey,
    "submit_idle" => policy::SubmitIdle,
    "submit_related" => submit_related::SubmitRelated,
    "submit_for_devices" => submit_for_devices::SubmitForDevices,
    "submit_licensed" => submit_licensed::SubmitLicensed,
    "submit_together" => submit_together::SubmitTogether,
    "submit_urgent" => submit_urgent::SubmitUrgent,
    "submit_twice" => submit_twice::SubmitTwice,
    "submit_similar" => submit_similar::SubmitSimilar,
    "submit_placed" => submit_placed::SubmitPlaced,
    "create_federation" => federation::CreateFederation,
    "submit_federated" => federation::SubmitFederated,
    "submit_limited" => policy::SubmitLimited,
    "submit_qos_lists" => policy::SubmitQosLists,
    "cancel_waiting" => policy::CancelWaiting,
    "shrink_job" => policy::ShrinkJob,
    "submit_wide" => policy::SubmitWide,
    "cancel_tasks" => policy::CancelTasks,
    "draw_requests" => services::Scripted<services::DrawRequests>,
    // Alias of `draw_requests`.
    "submit_varied" => services::Scripted<services::DrawRequests>,
    "submit_across_switches" => policy::SubmitAcrossSwitches,
    "submit_expedited" => policy::SubmitExpedited,
    "submit_stream" => policy::SubmitStream,
    "submit_leased" => policy::SubmitLeased,
    "submit_costly" => policy::SubmitCostly,
    "compete_for_shares" => policy::CompeteForShares,
    "use_reservations" => use_reservations::UseReservations,
    "use_magnetic" => use_magnetic::UseMagnetic,
    "provoke_panics" => provoke_panics::ProvokePanics,
    "flood_requests" => flood_requests::FloodRequests,
    "fill_disks" => fill_disks::FillDisks,
    "hang_up" => hang_up::HangUp,
    "read_queue" => read_queue::ReadQueue,
    "read_nodes" => read_nodes::ReadNodes,
    "follow_events" => follow_events::FollowEvents,
    "resume_nodes" => resume_nodes::ResumeNodes,
    "broadcast_files" => broadcast_files::BroadcastFiles,
    "run_steps" => run_steps::RunSteps,
    "queue_steps" => services::async_steps::QueueSteps,
    "manage_accounts" => manage_accounts::ManageAccounts,
    "operate" => operate::Operate,
    "suspend_jobs" => suspend_jobs::SuspendJobs,
    "change_controllers" => change_controllers::ChangeControllers,
    "convert_store" => lifecycle::ConvertStore,
    "upgrade_cluster" => lifecycle::UpgradeCluster,
    "corrupt_replica" => lifecycle::CorruptReplica,
    "panic_in_apply" => lifecycle::PanicInApply,
    "recover_cluster" => lifecycle::RecoverCluster,
    "import_queue" => lifecycle::ImportQueue,
    "use_cluster" => services::Scripted<services::UseCluster>,
    "request_shapes" => services::Scripted<services::RequestShapes>,
    "edit_catalog" => services::Scripted<services::EditCatalog>,
    "use_burst_buffers" => services::Scripted<services::UseBurstBuffers>,
    "use_crontab" => services::Scripted<services::UseCrontab>,
    "count_changes" => services::Scripted<services::CountChanges>,
    "fail_jobs" => services::Scripted<services::FailJobs>,
    "use_triggers" => services::Scripted<services::UseTriggers>,
    "submit_filtered" => services::Scripted<services::SubmitFiltered>,
    "reboot_nodes" => services::Scripted<services::RebootNodes>,
    "revoke_access" => services::Scripted<services::RevokeAccess>,
    "filter_nodes" => services::Scripted<services::FilterNodes>,
    "add_dynamic_node" => services::Scripted<services::AddDynamicNode>,
    "forward_messages" => services::Scripted<services::ForwardMessages>,
    "extreme_requests" => services::Scripted<services::ExtremeRequests>,
    "query_everything" => services::Scripted<services::QueryEverything>,
    "partitions_come_and_go" => partitions::PartitionsComeAndGo,
}

/// A workload of a scenario file.
#[derive(Clone, Debug)]
pub struct WorkloadSpec(Arc<dyn Workload>);

impl WorkloadSpec {
    /// The parsed workload.
    pub fn workload(&self) -> &dyn Workload {
        &*self.0
    }

    /// The implicit workload that lists the queue periodically.
    pub fn observer() -> Self {
        Self(Arc::new(read_queue::ReadQueue::observer()))
    }

    /// The observer that suits a fault phase of this length.
    pub(crate) fn observer_for(trouble: SpanRange) -> Self {
        match trouble.high() <= 3 * world::SECOND {
            true => Self(Arc::new(read_queue::ReadQueue::frequent_observer())),
            false => Self::observer(),
        }
    }

    /// The implicit workload that reads every accounting store once.
    pub(crate) fn auditor() -> Self {
        Self(Arc::new(audit::Auditor))
    }
}

impl<'de> Deserialize<'de> for WorkloadSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let table = toml::Table::deserialize(deserializer)?;
        kinds::by_name(KINDS, "workload", table).map(Self).map_err(serde::de::Error::custom)
    }
}

/// Records an effect in the history and the trace.
fn record(lane: &str, effect: Effect) {
    world::with(|w| {
        let text = match &effect {
            Effect::Listed { jobs, .. } => format!("client sees {} jobs", jobs.len()),
            Effect::SiteListed { site, jobs, .. } => {
                let states = jobs.iter().map(|it| (it.job, job_state::name(it.state)));
                format!("client sees on site {site}: {:?}", states.collect::<Vec<_>>())
            }
            Effect::Audited(audits) => {
                let counts = audits.iter().map(|(_, audit)| Some(audit.as_ref()?.attempts.len()));
                format!("the stores have {:?} job records", counts.collect::<Vec<_>>())
            }
            other => format!("client: {other:?}"),
        };
        let at = w.now();
        let fact = digest_bytes(text.as_bytes());
        w.trace.note(at, Noted::Client, [fact, 0], || (lane.to_owned(), text));
        w.history.push(at, effect);
    });
}

fn one_client() -> u8 {
    1
}

fn pause() -> SpanRange {
    SpanRange::micros(20_000, 1_500_000)
}

fn percent(rng: &mut Rng, percent: u8) -> bool {
    percent > 0 && rng.below(100) < u64::from(percent)
}
