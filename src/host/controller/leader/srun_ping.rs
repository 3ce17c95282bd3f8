//! Pings salloc and srun, and ends allocations whose client has not responded for `InactiveLimit`
//! (slurm.conf(5)). Also warns clients of an approaching time limit.
//!
//! As with nodes, only the time since this leader's election counts, and a ping that the leader
//! could not send does not count against the client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{AllocClient, Cluster, Job, JobBase};
use flurm_model::{JobFlags, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::messages::SrunTimeout;
use flurm_wire::{Message, Release, StepId, UnixTime};

use crate::controller::bulk::propose_all;
use crate::controller::fan_out::fan_out;
use crate::controller::rpc::allocations::send;
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::net::rpc::RpcError;
use crate::task::detach;

/// Width of the sliding window.
static FANOUT_MAX: Knob<usize> = Knob::new("host.clients.asked_max", 64, 1, 256);
/// Loop interval while `InactiveLimit` is unset, and its upper bound otherwise.
static IDLE_PAUSE: Knob<Duration> = Knob::new(
    "host.clients.idle_pause",
    Duration::from_secs(5),
    Duration::from_secs(1),
    Duration::from_secs(30),
);
/// Lower and upper bound of the ping timeout.
const TIMEOUT_RANGE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));

/// Lead time of the time limit warning.
const NOTICE: Span = Span::secs(60);

type LastSeen = BTreeMap<(JobId, AttemptId), Span>;

/// Monitors the clients in the background until `term` ends.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let mut last_seen = LastSeen::new();
    let mut warned = BTreeSet::new();
    while controller.leading() == Some(term) {
        warn(&controller, &mut warned).await;
        let Some(limit) = controller.setup().conf().times.inactive_limit else {
            last_seen.clear();
            E::Rt::sleep(IDLE_PAUSE.get()).await;
            continue;
        };
        let clients = scan(&controller, Cluster::holding_count, clients).await.unwrap_or_default();
        let now = controller.env().clock().monotonic();
        let carried = clients.iter().map(|(key, _)| (*key, *last_seen.get(key).unwrap_or(&now)));
        last_seen = LastSeen::from_iter(carried);
        let third = Duration::from_micros(limit.0 / 3).clamp(TIMEOUT_RANGE.0, TIMEOUT_RANGE.1);
        let ping = |(key, client)| {
            let is_silent = is_silent(controller.clone(), client, third);
            async move { (!is_silent.await).then_some(key) }
        };
        let seen = fan_out::<E, _, _>(FANOUT_MAX.get(), clients, ping).await;
        last_seen.extend(seen.into_iter().flatten().map(|key| (key, now)));
        end_inactive(&controller, term, &last_seen, now, limit).await;
        E::Rt::sleep(third.min(IDLE_PAUSE.get())).await;
    }
}

/// Sends `SRUN_TIMEOUT` once to the clients of each job that nears its time limit (`srun_timeout`).
async fn warn<E: Env>(controller: &Controller<E>, warned: &mut BTreeSet<(JobId, AttemptId)>) {
    let now = controller.env().clock().wall();
    let before = std::mem::take(warned);
    let find = move |cluster: &Cluster| {
        let ends = |job: &&Job| {
            !job.flags.has(JobFlags::CONFIGURING)
                && job.time_limit_end().is_some_and(|end| end <= now + NOTICE)
        };
        let due: Vec<(&Job, Time)> = cluster
            .holding()
            .filter(ends)
            .filter_map(|job| Some((job, job.time_limit_end()?)))
            .collect();
        let open: BTreeSet<_> = due.iter().map(|(job, _)| (job.id, job.attempt)).collect();
        let fresh = due.iter().filter(|(job, _)| !before.contains(&(job.id, job.attempt)));
        let sent = fresh.flat_map(|(job, end)| {
            let steps = cluster.steps_of(job.id).into_iter();
            let client = steps.clone().filter_map(|steps| steps.client.clone());
            let clients = client.map(|client| (client.host, client.message_port, client.release));
            let sruns = steps.flat_map(|steps| steps.running.values()).filter_map(|step| {
                Some((step.spec.host.clone()?, step.spec.port, step.spec.client_release))
            });
            let to: BTreeSet<(String, u16, u16)> = clients.chain(sruns).collect();
            to.into_iter().map(|to| (job.id, *end, to)).collect::<Vec<_>>()
        });
        (sent.collect::<Vec<_>>(), open)
    };
    let (due, open) = scan(controller, Cluster::holding_count, find).await.unwrap_or_default();
    *warned = open;
    for (job, end, (host, port, release)) in due.into_iter().filter(|(_, _, to)| to.1 != 0) {
        let controller = controller.clone();
        let over = SrunTimeout { step_id: StepId::job(job.0), timeout: UnixTime(end.secs()) };
        detach::<E>(async move {
            let sent = send(&controller, &host, port, release, &Message::SrunTimeout(over)).await;
            if let Err(text) = sent {
                tracing::debug!(job = job.0, "could not send the time limit warning: {text}");
            }
        });
    }
}

/// Returns the clients of running allocations, except in `RootOnly` partitions.
fn clients(cluster: &Cluster) -> Vec<((JobId, AttemptId), AllocClient)> {
    let jobs = cluster.holding().filter(|job| {
        let partition = cluster.partition(&job.partition);
        let watched = partition.is_none_or(|partition| !partition.conf.root_only);
        job.base == JobBase::Running && !job.is_batch() && watched
    });
    let client = |id: JobId| cluster.steps_of(id)?.client.clone();
    let listens = |client: &AllocClient| client.message_port != 0;
    jobs.filter_map(|job| Some(((job.id, job.attempt), client(job.id).filter(listens)?))).collect()
}

/// Returns whether a ping was sent and got no reply. Connecting is not enough: a child process may
/// have inherited the client's socket.
async fn is_silent<E: Env>(controller: Controller<E>, client: AllocClient, wait: Duration) -> bool {
    let release = Release::from_version(client.release).unwrap_or(Release::NEWEST);
    let addr = controller.setup().resolve(&client.host, client.message_port).await;
    let Ok(addr) = addr else { return false };
    let rpc = controller.setup().rpc();
    let reply = rpc.call_client(release, addr, &Message::SrunPing, wait).await;
    !matches!(reply, Ok(_) | Err(RpcError::Local(_)))
}

async fn end_inactive<E: Env>(
    controller: &Controller<E>,
    term: u64,
    last_seen: &LastSeen,
    now: Span,
    limit: Span,
) {
    let at = controller.env().clock().wall();
    let mut silent = Vec::new();
    for ((job, attempt), _) in last_seen.iter().filter(|(_, last)| **last + limit <= now) {
        tracing::info!(job = job.0, "InactiveLimit reached; ending the allocation");
        silent.push(Operation::ClientSilent { job: *job, attempt: *attempt }.at(at));
    }
    if let Err(error) = propose_all(controller, term, silent).await {
        tracing::debug!("could not end the inactive allocations: {error}");
    }
}
