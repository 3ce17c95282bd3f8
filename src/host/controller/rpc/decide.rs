//! Runs [`flurm_ctld::decide`] without delaying `apply` or other requests.
//!
//! A cheap request is decided under the replica's lock. Any other is decided on an immutable version
//! of the state, and on a blocking thread if the state is large.

use std::sync::Arc;

use flurm_base::knob::Knob;
use flurm_base::panics::{Panic, contain};
use flurm_base::sync::Mutex;
use flurm_base::{RequestKey, Time};
use flurm_ctld::requests;
use flurm_ctld::{Action, CommandInputs, Identity, Request, StartEstimates, topology_names};
use flurm_model::{Cluster, Refusal};
use flurm_rt::{AsyncRuntime, Clock, Env, Mpsc, MpscReceiver, MpscSender};
use flurm_wire::{Errno, Message, Release};

use crate::controller::peers::Forwarded;
use crate::controller::rpc::lookup::Resolved;
use crate::controller::state::Controller;
use crate::setup::Files;

/// Number of jobs and nodes above which a scan is too long for an async worker.
static INLINE_RECORDS_MAX: Knob<usize> = Knob::new("host.decide.inline_max", 1_000, 1, 1_000);
/// Number of queries that run on blocking threads at once. Each may copy much of the state.
static QUERIES_MAX: Knob<usize> = Knob::new("host.decide.queries_max", 4, 1, 8);

/// The leader's inputs to a decision, besides the replicated state.
#[derive(Clone)]
pub(super) struct LeaderView {
    pub(super) now: Time,
    pub(super) estimates: Arc<StartEstimates>,
    pub(super) files: Arc<Files>,
    /// The bytes of job data for which the disks have room.
    pub(super) disk_space: Option<u64>,
}

impl LeaderView {
    /// The view of this controller, which leads.
    pub(super) fn own<E: Env>(controller: &Controller<E>) -> Self {
        Self {
            now: controller.env().clock().wall(),
            estimates: controller.estimates(),
            files: controller.setup().files(),
            disk_space: *controller.local().disk_space.lock(),
        }
    }
}

/// Everything that a decision depends on, except the message and the replicated state.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) identity: Identity,
    pub(crate) release: Release,
    /// The time on the leader's clock, which also stamps the changes of the state.
    pub(crate) now: Time,
    /// The leader's start estimates.
    pub(crate) estimates: Arc<StartEstimates>,
    pub(crate) files: Arc<Files>,
    pub(super) command: CommandInputs,
    key: Option<RequestKey>,
    user: Option<(String, Vec<u32>)>,
    peer: String,
    group_names: Vec<String>,
    named_groups: Vec<(String, u32)>,
}

impl Inputs {
    pub(super) fn new(
        sender: &Forwarded,
        release: Release,
        Resolved { group_names, named_groups }: Resolved,
        LeaderView { now, estimates, files, disk_space }: LeaderView,
    ) -> Self {
        Self {
            identity: sender.identity(),
            release,
            now,
            estimates,
            command: CommandInputs { disk_space, ..CommandInputs::of(&files.conf) },
            files,
            key: sender.key(),
            user: sender.user.clone(),
            peer: sender.peer.clone(),
            group_names,
            named_groups,
        }
    }

    /// The request as `flurm_ctld` takes it.
    pub(crate) fn request<'a>(&'a self, message: &'a Message) -> Request<'a> {
        let conf = &self.files.conf;
        let frequency = conf.text("JobAcctGatherFrequency");
        Request {
            identity: self.identity,
            message,
            key: self.key,
            release: self.release.version(),
            user: self.user.clone(),
            group_names: self.group_names.clone(),
            named_groups: self.named_groups.clone(),
            peer: self.peer.clone(),
            private_data: conf.private_data,
            gather_s: flurm_conf::task_frequency_s(frequency).unwrap_or(0),
            has_scheduler_log: !conf.text("SlurmSchedLogFile").is_empty(),
            restrictions: flurm_ctld::Restrictions::of(conf),
            estimates: &self.estimates,
            command_inputs: self.command.clone(),
        }
    }

    pub(super) fn decide(&self, message: &Message, cluster: &Cluster) -> Action {
        let (conf, release, now) = (&*self.files.conf, self.release, self.now);
        if let Message::RequestTopoInfo(query) = message {
            let (name, files) = (query.name.as_deref(), (conf, &*self.files.topologies));
            return Action::Reply(topology_names::show(name, release, files, cluster, now));
        }
        if matches!(message, Message::RequestTopoConfig) {
            let files = (conf, &*self.files.topologies);
            return Action::Reply(flurm_ctld::show_topology_config(files, cluster));
        }
        let timeout = conf.times.batch_start_timeout;
        let report =
            flurm_ctld::slurmd::with_attempts(message, release.version(), cluster, now, timeout);
        let request = self.request(report.as_ref().unwrap_or(message));
        flurm_ctld::decide(&request, cluster, now)
    }
}

type Channel<E> = <<E as Env>::Rt as AsyncRuntime>::Mpsc;

/// A semaphore for queries on blocking threads: a permit is an item in a bounded channel.
pub(crate) struct QueryPermits<E: Env> {
    taken: <Channel<E> as Mpsc>::Sender<()>,
    returned: Mutex<<Channel<E> as Mpsc>::Receiver<()>>,
}

struct Permit<'a, E: Env>(&'a QueryPermits<E>);

impl<E: Env> Default for QueryPermits<E> {
    fn default() -> Self {
        let (taken, returned) = <Channel<E> as Mpsc>::channel(QUERIES_MAX.get());
        Self { taken, returned: Mutex::new(returned) }
    }
}

impl<E: Env> QueryPermits<E> {
    async fn acquire(&self) -> Option<Permit<'_, E>> {
        self.taken.send(()).await.ok().map(|()| Permit(self))
    }
}

impl<E: Env> Drop for Permit<'_, E> {
    fn drop(&mut self) {
        // The channel has an item for each permit.
        let _item = self.0.returned.lock().try_recv();
    }
}

/// Whether a scan of the jobs or nodes takes too long for an async worker.
pub(crate) fn is_large(cluster: &Cluster) -> bool {
    let nodes = cluster.partitions().map(|partition| partition.conf.nodes.len()).max();
    is_many(cluster.jobs_count() + nodes.unwrap_or(0))
}

/// Whether a scan of this many records takes too long for an async worker.
pub(crate) fn is_many(records: usize) -> bool {
    records > INLINE_RECORDS_MAX.get()
}

/// Calls `work` with `message` and the current state.
pub(super) async fn with_state<E: Env, T: Send + 'static>(
    controller: &Controller<E>,
    message: &Message,
    work: impl FnOnce(&Message, &Cluster) -> T + Send + 'static,
) -> Result<T, Panic> {
    if requests::is_cheap(message) {
        // A panic does not poison a read lock.
        return contain(|| work(message, controller.locked().cluster()));
    }
    if !is_large(controller.locked().cluster()) {
        return contain(|| work(message, &controller.cluster()));
    }
    let is_query = requests::is_read(message) || matches!(message, Message::RequestJobWillRun(_));
    let _permit = if is_query { controller.reads().permits.acquire().await } else { None };
    let (message, cluster) = (message.clone(), controller.cluster());
    run::<E, T>(true, move || work(&message, &cluster)).await
}

/// Runs `work`, on a blocking thread if it `is_long`.
pub(crate) async fn run<E: Env, T: Send + 'static>(
    is_long: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Panic> {
    if !is_long {
        return contain(work);
    }
    let done = E::Rt::spawn_blocking(move || contain(work)).await;
    done.unwrap_or_else(|error| Err(Panic(error.to_string())))
}

/// The reply to a request whose handler panicked.
pub(super) fn internal_error(panic: Panic) -> Message {
    flurm_base::sometimes!("a panic failed one request");
    tracing::error!("could not answer a request: {panic}");
    let text = "internal error in the controller; its log has the details";
    Refusal::new(Errno::SLURM_ERROR, text).into()
}

/// Logs `reply` if it is a refusal.
pub(super) fn log_refusal(caller: Identity, message: &Message, reply: &Message) {
    let errno = match reply {
        Message::ResponseSlurmRc(answer) => Errno(answer.return_code),
        Message::ResponseSlurmRcMsg(answer) => Errno(answer.return_code),
        _ => return,
    };
    if errno != Errno::SLURM_SUCCESS && errno != Errno::SLURM_NO_CHANGE_IN_DATA {
        tracing::info!(uid = caller.uid, "refused {}: {errno}", message.name());
    }
}

/// Checks the request limits and the permission table, as far as that needs no lookup.
///
/// # Errors
/// The refusal, or the reply that sends the client to another cluster.
pub(super) fn admit(
    sender: &Forwarded,
    message: &Message,
    cluster: &Cluster,
) -> Result<(), Box<Message>> {
    // An update is authorized against its job, which only another cluster may have.
    let elsewhere = || match message {
        Message::RequestUpdateJob(_) => {
            flurm_ctld::federation::reroute(message, sender.release, cluster)
        }
        _ => None,
    };
    let refusal = flurm_ctld::exceeded_limit(message, sender.key(), cluster);
    let refusal = refusal.or_else(elsewhere).or_else(|| {
        let refused = flurm_ctld::authorize(sender.identity(), message, cluster).err()?;
        Some(flurm_ctld::refusal_reply(message, &refused, cluster))
    });
    refusal.map_or(Ok(()), |refusal| Err(Box::new(refusal)))
}
