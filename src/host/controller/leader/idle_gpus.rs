//! Runs the idle GPU policy: polls the nodes, commits the decisions and warns the jobs' owners.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_base::{JobId, Span};
use flurm_ctld::idle_gpus::{Monitor, NodeReport, nodes_to_poll};
use flurm_model::{Cluster, IdleGpus};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::StepId;
use flurm_wire::messages::JobNotify;

use super::mail;
use crate::admin::node::NodeQuery;
use crate::controller::fan_out::fan_out;
use crate::controller::own_job::query_node;
use crate::controller::rpc::allocations::{notify_batch_host, notify_client};
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::task::detach;

/// The bounds of the time between two polls, which is a quarter of the shortest `IdleTime`.
const INTERVAL: (Span, Span) = (Span::secs(1), Span::secs(30));
const NODE_WAIT: Duration = Duration::from_secs(5);
/// The nodes that are polled at once, and the owners who are warned at once.
const POLLS_MAX: usize = 64;
const WARNINGS_MAX: usize = 2;

/// Whether the policy runs in this term.
#[derive(Default)]
pub(super) struct IdleGpuTask(bool);

impl IdleGpuTask {
    /// Starts the policy once one is configured.
    pub(super) fn poll<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        if !self.0 && !controller.setup().files().flurm.idle_gpu_policies.is_empty() {
            self.0 = true;
            detach::<E>(run(controller.clone(), term));
        }
    }
}

async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let monitor = Arc::new(Mutex::new(Monitor::default()));
    while controller.leading() == Some(term) {
        review(&controller, term, &monitor).await;
        let policies = controller.setup().files().flurm.clone();
        let shortest = policies.idle_gpu_policies.iter().map(|policy| policy.idle_time).min();
        let interval =
            shortest.map_or(INTERVAL.1, |time| Span(time.0 / 4).clamp(INTERVAL.0, INTERVAL.1));
        E::Rt::sleep(interval.duration()).await;
    }
}

/// Returns `None` if the term has ended or the state could not be read.
async fn review<E: Env>(
    controller: &Controller<E>,
    term: u64,
    monitor: &Arc<Mutex<Monitor>>,
) -> Option<()> {
    let (clock, flurm) = (controller.env().clock(), controller.setup().files().flurm.clone());
    let nodes = scan(controller, Cluster::holding_count, nodes_to_poll).await?;
    let polled = clock.monotonic();
    let poll = |node| {
        let controller = controller.clone();
        async move {
            let report: NodeReport =
                query_node(&controller, &node, NodeQuery::IdleGpus, NODE_WAIT).await.ok()?;
            Some((node, report))
        }
    };
    let reports = fan_out::<E, _, _>(POLLS_MAX, nodes, poll).await;
    let reports: BTreeMap<_, _> = reports.into_iter().flatten().collect();
    let (times, shared, policies) =
        ((clock.wall(), polled), Arc::clone(monitor), Arc::clone(&flurm));
    let decide = move |cluster: &Cluster| {
        shared.lock().review(cluster, &policies.idle_gpu_policies, &reports, times)
    };
    let review = scan(controller, Cluster::jobs_count, decide).await?;
    controller.metrics().idle_gpu_ms.fetch_add(review.idle_time.as_millis(), Ordering::Relaxed);
    for command in &review.commands {
        controller.leading().filter(|current| *current == term)?;
        controller.propose(command).await.ok()?;
    }
    let shared = Arc::clone(monitor);
    let select = move |cluster: &Cluster| shared.lock().warnings(cluster, &flurm.idle_gpu_policies);
    let warnings = scan(controller, Cluster::holding_count, select).await?;
    let send = |(job, finding)| warn(controller.clone(), job, finding);
    for (job, finding) in fan_out::<E, _, _>(WARNINGS_MAX, warnings, send).await {
        monitor.lock().record_warning(job, finding, clock.monotonic());
    }
    Some(())
}

/// Sends the warning as `scontrol notify` would, and by mail.
async fn warn<E: Env>(
    controller: Controller<E>,
    id: JobId,
    finding: IdleGpus,
) -> (JobId, IdleGpus) {
    tracing::info!(job = id.0, "{}", finding.text);
    let recipients = controller.with_tables(|view| {
        let job = view.cluster.job(id)?;
        let client = view.cluster.steps_of(id).and_then(|steps| steps.client.clone());
        let host =
            job.allocation.as_ref().filter(|_| job.is_batch()).map(|it| it.batch_host().clone());
        Some((client, host, view.idle_gpu_mail(job, &finding.text).zip(Some(job.spec.gid))))
    });
    let (client, host, envelope) = recipients.unwrap_or_default();
    let notice = JobNotify { step_id: StepId::job(id.0), message: Some(finding.text.clone()) };
    client.map(|client| notify_client(&controller, client, &notice));
    host.map(|host| notify_batch_host(&controller, host, &notice));
    if let Some((envelope, gid)) = envelope {
        mail::run_program(&controller, (id, gid), controller.env().clock().wall(), envelope).await;
    }
    (id, finding)
}
