//! Submits jobs to any cluster of a federation, and controls them from any other.

use flurm_wire::Errno;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{feature_of, sites};
use crate::spec::{CountRange, SpanRange};
use crate::system::cluster_name;
use crate::workload::{
    ClientContext, JobRequest, Response, Workload, note_dependency, one_client, pause, percent,
};
use crate::world::history::{Answer, Effect, Order};
use crate::world::script::Plan;
use crate::world::{MILLI, Nanos, SECOND, TaskFuture};

/// Observation: the clusters that may run a submission, one bit for each site.
pub(crate) const VIABLE_SITES: &str = "viable sites";
/// Observation: a submission waits for nothing but a node of this site, its origin.
pub(crate) const LOCAL_WORK: &str = "local work of site";

/// Run time of a job whose lost cancellation would be noticed.
const LONG_RUN: Nanos = 120 * SECOND;
/// Half of the requests follow the submission this closely, while the grant is in transit.
const AT_ONCE: SpanRange = SpanRange::micros(0, 40_000);
/// An origin's refusals that mean that a job has ended.
const ENDED: [Errno; 3] =
    [Errno::ESLURM_INVALID_JOB_ID, Errno::ESLURM_ALREADY_DONE, Errno::ESLURM_JOB_FINISHED];

/// How a submission selects its clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Placement {
    /// It does not.
    Anywhere,
    /// `--clusters`, with a random list.
    Clusters,
    /// `--cluster-constraint`, with random features.
    Constraint,
    /// `--cluster-constraint`, with the negated feature of its origin.
    Siblings,
    /// `--clusters`, with its origin.
    Origin,
    /// A partition that only its origin has, so that the siblings decline it.
    Partition,
}

/// The request that follows a submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    Nothing,
    Cancel,
    /// A hold, and later a release.
    Hold,
    Requeue,
    /// The submission of an `afterok` job to another cluster.
    Depend,
}

/// Users who submit one-CPU jobs. Each job draws a placement and an action.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitFederated {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs, without the dependent ones.
    jobs: CountRange,
    /// Placements to choose from; `anywhere` if there are none.
    #[serde(default)]
    places: Vec<Placement>,
    /// Actions to choose from; `nothing` if there are none.
    #[serde(default)]
    does: Vec<Action>,
    /// Job run time.
    #[serde(default = "seconds")]
    run: SpanRange,
    /// Time from a submission to its action, and from a hold to the release.
    #[serde(default = "seconds")]
    after: SpanRange,
    /// Percent of jobs that exit with an error.
    #[serde(default)]
    failing_percent: u8,
    /// Percent of jobs that ignore SIGTERM.
    #[serde(default)]
    ignores_sigterm_percent: u8,
    /// Pause between submissions.
    #[serde(default = "pause")]
    pause: SpanRange,
}

fn seconds() -> SpanRange {
    SpanRange::micros(100_000, 3_000_000)
}

/// Joins the names of a set of sites with commas.
fn list_of(set: u64, name: fn(usize) -> String) -> String {
    let members = (0..sites()).filter(|site| set >> site & 1 == 1);
    members.map(name).collect::<Vec<_>>().join(",")
}

/// One client.
struct User {
    ctx: ClientContext,
    spec: SubmitFederated,
}

impl User {
    fn any_site(&mut self) -> usize {
        self.ctx.rng.index(0..sites())
    }

    fn observe(&self, key: &str, what: &str, value: u64) {
        self.ctx.tell(Effect::Observed { who: key.to_owned(), what: what.to_owned(), value });
    }

    fn request(&mut self, key: String) -> JobRequest {
        let rng = &mut self.ctx.rng;
        let plan = Plan {
            run: self.spec.run.draw(rng),
            exit: if percent(rng, self.spec.failing_percent) { 3 } else { 0 },
            ignore_term: percent(rng, self.spec.ignores_sigterm_percent),
            key: Some(key.clone()),
            ..Plan::default()
        };
        JobRequest { key, plan, ..JobRequest::default() }
    }

    /// Submits a job to `origin`. One that is `left_alone` gets no further request.
    async fn submit(
        &mut self,
        origin: usize,
        mut job: JobRequest,
        left_alone: bool,
    ) -> Option<u32> {
        let place = self.ctx.rng.pick(&self.spec.places).copied().unwrap_or(Placement::Anywhere);
        let (all, own): (u64, u64) = ((1 << sites()) - 1, 1 << origin);
        let some = self.ctx.rng.range(1..=all);
        let (viable, clusters, constraint) = match place {
            Placement::Anywhere => (all, None, None),
            Placement::Clusters => (some, Some(list_of(some, cluster_name)), None),
            Placement::Constraint => (some, None, Some(list_of(some, feature_of))),
            Placement::Siblings => (all & !own, None, Some(format!("!{}", feature_of(origin)))),
            Placement::Origin => (own, Some(cluster_name(origin)), None),
            Placement::Partition => (own, None, None),
        };
        job.partition = (place == Placement::Partition).then(|| cluster_name(origin));
        self.observe(&job.key, VIABLE_SITES, viable);
        if left_alone && viable == own && job.dependency.is_none() {
            self.observe(&job.key, LOCAL_WORK, origin as u64);
        }
        let edit = |desc: &mut JobDesc| {
            desc.clusters = clusters.clone().map(Into::into);
            desc.cluster_features = constraint.clone().map(Into::into);
        };
        self.ctx.api.select_site(origin);
        self.ctx.submit_with(&job, &edit).await
    }

    /// Cancels or releases a job until that succeeds or its origin says that it has ended.
    async fn insist(&mut self, origin: usize, job: u32, order: Option<Order>) {
        let mut site = self.any_site();
        self.ctx.tell(order.clone().map_or(Effect::Cancelling { job }, Effect::Ordering));
        let answer = loop {
            self.ctx.api.select_site(site);
            let response = match &order {
                Some(order) => self.ctx.api.order(order).await,
                None => self.ctx.api.cancel(job).await,
            };
            match response {
                Response::Answer(()) => break Answer::Done,
                Response::Refused(error) if site == origin && ENDED.contains(&Errno(error)) => {
                    break Answer::Refused(error);
                }
                Response::Refused(_) | Response::Nothing => self.ctx.api.nap(500 * MILLI).await,
            }
            site = if site == origin { self.any_site() } else { origin };
        };
        self.ctx.tell(match order {
            Some(order) => Effect::Ordered(order, answer),
            None => Effect::Cancelled { job, answer },
        });
    }

    async fn order_anywhere(&mut self, order: Order) {
        let site = self.any_site();
        self.ctx.api.select_site(site);
        self.ctx.order(order).await;
    }

    async fn round(&mut self, key: String) {
        let origin = self.any_site();
        let action = self.ctx.rng.pick(&self.spec.does).copied().unwrap_or(Action::Nothing);
        let mut wanted = self.request(key.clone());
        if action == Action::Cancel && self.ctx.rng.chance(0.7) {
            wanted.plan.run = LONG_RUN;
        }
        let left_alone = matches!(action, Action::Nothing | Action::Depend);
        let Some(job) = self.submit(origin, wanted, left_alone).await else { return };
        if action != Action::Nothing {
            let delay = if self.ctx.rng.chance(0.5) { AT_ONCE } else { self.spec.after };
            self.ctx.pause(delay).await;
        }
        match action {
            Action::Nothing => {}
            Action::Cancel => self.insist(origin, job, None).await,
            Action::Hold => {
                self.order_anywhere(Order::Hold(job)).await;
                self.ctx.pause(self.spec.after).await;
                self.insist(origin, job, Some(Order::Release(job))).await;
            }
            Action::Requeue => self.order_anywhere(Order::Requeue(job)).await,
            Action::Depend => {
                let mut dependent = self.request(format!("{key}-after"));
                dependent.dependency = Some(format!("afterok:{job}"));
                note_dependency(&self.ctx, &dependent.key, job);
                let other = (origin + self.ctx.rng.index(1..sites())) % sites();
                self.submit(other, dependent, true).await;
            }
        }
    }
}

impl Workload for SubmitFederated {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn needs_several_clusters(&self) -> bool {
        true
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let mut user = User { ctx, spec: self.clone() };
        Box::pin(async move {
            user.ctx.wait_for_federation().await;
            for number in 0..user.ctx.share(user.spec.jobs) {
                user.ctx.pause(user.spec.pause).await;
                user.round(format!("f{}-{number}", user.ctx.client)).await;
            }
        })
    }
}
