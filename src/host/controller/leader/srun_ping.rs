//! Whether the clients of allocations still live (slurm.conf(5), `InactiveLimit`): an allocation whose
//! salloc or srun is gone without a word ends. Clients are also told when the time of their job is nearly
//! over.
//!
//! As with nodes, only time in which this controller led counts as silence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{AllocClient, Command, Job, JobBase};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::messages::SrunTimeout;
use flurm_wire::{Message, Release, StepId, UnixTime};

use crate::auth::munge::UID_ANY;
use crate::controller::rpc::allocations::send;
use crate::controller::state::Controller;
use crate::task::detach;

/// Clients asked at the same time.
static ASKED_MAX: Knob<usize> = Knob::new("host.clients.asked_max", 64, 1, 256);
/// Pause where clients may be silent for as long as they like, until the configuration is looked at again.
static IDLE_PAUSE: Knob<Duration> = Knob::new(
    "host.clients.idle_pause",
    Duration::from_secs(5),
    Duration::from_secs(1),
    Duration::from_secs(30),
);
/// Longest and shortest pause between two questions.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));

/// How long before the end of its time a job's clients are told.
const NOTICE: Span = Span::secs(60);

type Heard = BTreeMap<(JobId, AttemptId), Span>;

/// Watches over the clients for one term.
pub(crate) fn begin<E: Env>(controller: &Controller<E>, term: u64) {
    let controller = controller.clone();
    detach::<E>(async move { watch_over(&controller, term).await });
}

async fn watch_over<E: Env>(controller: &Controller<E>, term: u64) {
    let mut heard = Heard::new();
    let mut warned = BTreeSet::new();
    while controller.leading() == Some(term) {
        warn(controller, &mut warned);
        let Some(limit) = controller.setup().conf().times.inactive_limit else {
            heard.clear();
            E::Rt::sleep(IDLE_PAUSE.get()).await;
            continue;
        };
        let clients = clients(controller);
        let now = controller.env().clock().monotonic();
        heard.retain(|key, _| clients.iter().any(|(known, _)| known == key));
        for (key, _) in &clients {
            heard.entry(*key).or_insert(now);
        }
        let third = Duration::from_micros(limit.0 / 3).clamp(PAUSES.0, PAUSES.1);
        for group in clients.chunks(ASKED_MAX.get()) {
            ask(controller, group, third, (&mut heard, now)).await;
        }
        judge(controller, &heard, now, limit).await;
        E::Rt::sleep(third.min(IDLE_PAUSE.get())).await;
    }
}

/// Tells the clients of jobs and steps whose time is nearly over, once each (`srun_timeout` of Slurm).
fn warn<E: Env>(controller: &Controller<E>, warned: &mut BTreeSet<(JobId, AttemptId)>) {
    let now = controller.env().clock().wall();
    let (due, open) = {
        let replica = controller.replica();
        let cluster = replica.cluster();
        let ends = |job: &&Job| job.time_limit_end().is_some_and(|end| end <= now + NOTICE);
        let due: Vec<(&Job, Time)> = cluster
            .holding()
            .filter(ends)
            .filter_map(|job| Some((job, job.time_limit_end()?)))
            .collect();
        let open: BTreeSet<_> = due.iter().map(|(job, _)| (job.id, job.attempt)).collect();
        let fresh = due.iter().filter(|(job, _)| !warned.contains(&(job.id, job.attempt)));
        let told = fresh.flat_map(|(job, end)| {
            let steps = cluster.steps_of(job.id).into_iter();
            let client = steps.clone().filter_map(|steps| steps.client.clone());
            let clients = client.map(|client| (client.host, client.message_port, client.release));
            let sruns = steps.flat_map(|steps| steps.running.values()).filter_map(|step| {
                Some((step.spec.host.clone()?, step.spec.port, step.spec.client_release))
            });
            let to: BTreeSet<(String, u16, u16)> = clients.chain(sruns).collect();
            to.into_iter().map(|to| (job.id, *end, to)).collect::<Vec<_>>()
        });
        (told.collect::<Vec<_>>(), open)
    };
    *warned = open;
    for (job, end, (host, port, release)) in due.into_iter().filter(|(_, _, to)| to.1 != 0) {
        let controller = controller.clone();
        let over = SrunTimeout { step_id: StepId::job(job.0), timeout: UnixTime(end.secs()) };
        detach::<E>(async move {
            let told = send(&controller, &host, port, release, &Message::SrunTimeout(over)).await;
            if let Err(text) = told {
                tracing::debug!(job = job.0, "its client was not told that its time ends: {text}");
            }
        });
    }
}

/// The clients of allocations that run, but for partitions where root looks after jobs itself.
fn clients<E: Env>(controller: &Controller<E>) -> Vec<((JobId, AttemptId), AllocClient)> {
    let replica = controller.replica();
    let cluster = replica.cluster();
    let jobs = cluster.holding().filter(|job| {
        let partition = cluster.partition(&job.partition);
        let watched = partition.is_none_or(|partition| !partition.conf.root_only);
        job.base == JobBase::Running && !job.is_batch() && watched
    });
    let client = |id: JobId| cluster.steps_of(id)?.client.clone();
    let listens = |client: &AllocClient| client.message_port != 0;
    jobs.filter_map(|job| Some(((job.id, job.attempt), client(job.id).filter(listens)?))).collect()
}

/// Asks some clients whether they are there. Whoever answers was heard when the round began.
async fn ask<E: Env>(
    controller: &Controller<E>,
    group: &[((JobId, AttemptId), AllocClient)],
    wait: Duration,
    (heard, now): (&mut Heard, Span),
) {
    let asked: Vec<_> = group
        .iter()
        .map(|(key, client)| {
            let task = answers(controller.clone(), client.clone(), wait);
            (*key, E::Rt::spawn(task))
        })
        .collect();
    for (key, answer) in asked {
        if matches!(answer.await, Ok(true)) {
            heard.insert(key, now);
        }
    }
}

/// Whether a client answers. Its port may outlive it: a program that it started can have it open.
async fn answers<E: Env>(controller: Controller<E>, client: AllocClient, wait: Duration) -> bool {
    let release = Release::from_version(client.release).unwrap_or(Release::NEWEST);
    let addr = controller.setup().resolve(&client.host, client.message_port).await;
    let Ok(addr) = addr else { return false };
    let rpc = controller.setup().rpc();
    rpc.call_in(release, addr, &Message::SrunPing, UID_ANY, wait).await.is_ok()
}

async fn judge<E: Env>(controller: &Controller<E>, heard: &Heard, now: Span, limit: Span) {
    let at = controller.env().clock().wall();
    for ((job, attempt), last) in heard {
        if now < *last + limit {
            continue;
        }
        tracing::info!(job = job.0, "its client said nothing for too long: it ends");
        let silent = Command::ClientSilent { at, job: *job, attempt: *attempt };
        if controller.propose(&silent).await.is_err() {
            return;
        }
    }
}
