//! The origin's side of a federated job: offers, the grant, and the reports of siblings.

use flurm_base::{JobId, Time, planted};

use super::exchange::{Notice, Offer, Offered};
use super::membership::member_bit;
use super::record::{FederatedJob, Origin, RemoteEnd, RemoteRequeue, Role, Stage};
use crate::cluster::apply::{Context, Outcome};
use crate::job::dependency::dependents::Settled;
use crate::job::lifecycle::hold_for;
use crate::signals::SIGKILL;
use crate::{
    Actor, Cluster, Errno, Event, Hold, Job, JobBase, JobChanges, JobFlags, JobSpec, MEMORY_SET,
    Reason, Refusal, Reply,
};

/// A field that a cluster's defaults can fill in.
struct Defaulted {
    is_unset: fn(&JobSpec) -> bool,
    is_changed: fn(&JobChanges) -> bool,
    unset: fn(&mut JobSpec),
}

macro_rules! defaulted {
    ($($($field:ident).+ => $($change:ident).+,)*) => {
        [$(Defaulted {
            is_unset: |spec| spec.$($field).+.iter().next().is_none(),
            is_changed: |changes| changes.$($change).+.is_some(),
            unset: |spec| spec.$($field).+ = Default::default(),
        },)*]
    };
}

/// In the order of the bits of [`Origin::defaults`].
const DEFAULTED: [Defaulted; 8] = defaulted! {
    partitions => partitions,
    account => account,
    qos => qos,
    time_limit => time_limit,
    size.memory => memory,
    requests.wckey => wckey,
    requests.mcs_label => mcs_label,
    requeue => requeue,
};

fn fields_where(holds: impl Fn(&Defaulted) -> bool) -> u8 {
    DEFAULTED.iter().rev().fold(0, |bits, field| bits << 1 | u8::from(holds(field)))
}

/// The request for a sibling: without the origin's defaults, and without privileges given there.
fn offered_spec(job: &Job, origin: &Origin) -> JobSpec {
    let mut spec = (*job.spec).clone();
    let defaulted = DEFAULTED.iter().enumerate().filter(|(bit, _)| origin.defaults >> bit & 1 == 1);
    defaulted.for_each(|(_, field)| (field.unset)(&mut spec));
    (spec.priority, spec.admin_comment, spec.nice) = (None, None, spec.nice.max(0));
    spec.begin = spec.begin.max(job.depends.as_ref().and_then(|depends| depends.met_at()));
    spec.requests.dependency = None;
    spec.requests.site_factor = 0;
    spec.requests.bitflags &= !MEMORY_SET;
    spec
}

fn locked(id: JobId, cluster: &str) -> Refusal {
    Refusal::new(Errno::ESLURM_FED_JOB_LOCK, format!("job {id} is controlled by cluster {cluster}"))
}

/// Holds a job that no cluster would run otherwise. Its owner may release it.
fn hold_unplaced(job: &mut Job, text: &str) {
    hold_for(job, Reason::HeldUser, text);
    job.hold = Hold::User;
}

impl Cluster {
    /// The origin's state for a submission; `None` if the job is not shared with siblings.
    pub(crate) fn federate(
        &self,
        spec: &JobSpec,
        clusters: Option<&str>,
    ) -> Result<Option<Origin>, Refusal> {
        let Some(federation) = self.federation() else { return Ok(None) };
        federation.check_accepts_jobs()?;
        let viable = federation.viable(clusters, spec.requests.cluster_features.as_deref())?;
        let stays = spec.array.is_some()
            || spec.cron.is_some()
            || spec.immediate
            || spec.is_external()
            || spec.requests.burst_buffer.is_some();
        if stays {
            return self.check_runs_here(viable).map(|()| None);
        }
        let defaults = fields_where(|field| (field.is_unset)(spec));
        let clusters = clusters.map(str::to_owned);
        Ok(Some(Origin { clusters, defaults, viable, ..Origin::default() }))
    }

    /// Refuses a job that must run on its origin, if that is not among the `viable` members.
    pub(crate) fn check_runs_here(&self, viable: u64) -> Result<(), Refusal> {
        if self.federation().is_none_or(|federation| viable & member_bit(federation.own) != 0) {
            return Ok(());
        }
        let text = "federated job arrays, hetjobs, and immediate, external and burst buffer jobs \
                    must run on the local cluster";
        Err(Refusal::new(Errno::ESLURM_FED_NO_VALID_CLUSTERS, text))
    }

    pub(crate) fn add_origin(&mut self, id: JobId, origin: Origin) {
        let record = FederatedJob { generation: 0, changed: 0, role: Role::Origin(origin) };
        self.federation.put(id, record, true);
    }

    fn origin(&self, id: JobId) -> Option<(u32, Origin)> {
        let record = self.federated(id)?;
        Some((record.generation, record.origin()?.clone()))
    }

    /// Publishes the origin's state if it has changed.
    fn put_origin(&mut self, cx: &mut Context<'_>, id: JobId, next: (u32, Origin)) {
        if self.origin(id).as_ref() != Some(&next) {
            let record =
                FederatedJob { generation: next.0, changed: 0, role: Role::Origin(next.1) };
            self.federation.put(id, record, true);
            self.touch_federated(cx, id);
        }
    }

    pub(super) fn mark_recovered(&mut self, cx: &mut Context<'_>, id: JobId) {
        if let Some((generation, origin)) = self.origin(id) {
            self.put_origin(cx, id, (generation, Origin { is_recovered: true, ..origin }));
        }
    }

    /// The other cluster that has, or ended the job with, its grant.
    pub fn remote_holder(&self, id: JobId) -> Option<u8> {
        let holder = self.federated(id)?.origin()?.holder?;
        self.federation().is_some_and(|federation| federation.own != holder).then_some(holder)
    }

    fn member_name(&self, member: u8) -> String {
        self.federation().map(|federation| federation.names(member_bit(member))).unwrap_or_default()
    }

    pub(super) fn order_for(&self, peer: u8, job: &Job, origin: &Origin) -> Notice {
        let active = origin.viable & !origin.declined;
        if origin.holder == Some(peer) && !job.base.is_terminal() {
            return Notice::Grant { is_started: job.start.is_some(), cancel: origin.cancel };
        }
        if !origin.is_offered || active & member_bit(peer) == 0 {
            return Notice::Withdraw;
        }
        Notice::Offer(Box::new(Offer {
            job: Offered::Submitted(Box::new(JobSpec {
                batch: self.batch_of(&job.spec),
                ..offered_spec(job, origin)
            })),
            client: self.steps_of(job.id).and_then(|steps| steps.client.clone()),
            restarts: job.restarts,
            viable: origin.viable,
            active,
        }))
    }

    /// Derives the offer and the REVOKED flag from the job. That flag is what keeps the origin from
    /// starting a job that is granted to another cluster.
    pub(super) fn settle_origin(&mut self, cx: &mut Context<'_>, id: JobId, is_requeued: bool) {
        let (Some(federation), Some((mut generation, mut origin))) =
            (self.federation(), self.origin(id))
        else {
            return;
        };
        let Some(job) = self.jobs.get(&id) else {
            let stamp = self.federation.take(id).map_or(0, |record| record.changed);
            self.federation.floor = self.federation.floor.max(stamp);
            return;
        };
        if is_requeued {
            generation += 1;
            origin = Origin {
                holder: None,
                cancel: None,
                declined: 0,
                is_offered: false,
                is_unfenced: false,
                ..origin
            };
        }
        if job.base.is_terminal() {
            origin.attempt_generation = generation + 1;
        }
        origin.is_recovered &= self.federation.awaited != 0;
        if matches!(job.base, JobBase::Running | JobBase::Suspended) {
            origin.holder = Some(federation.own);
        }
        let is_free = origin.holder.is_none() && job.base == JobBase::Pending;
        let is_ready =
            is_free && job.hold == Hold::None && job.dependency_reason(Time::MAX).is_none();
        if is_ready && !origin.is_offered && generation > 0 {
            let constraint = job.spec.requests.cluster_features.as_deref();
            let viable = federation.viable(origin.clusters.as_deref(), constraint);
            (origin.viable, origin.declined) = (viable.unwrap_or(origin.viable), 0);
        }
        let is_awaiting = is_free && origin.is_recovered;
        let is_unplaced = is_ready && origin.viable & !origin.declined == 0;
        let is_offered = is_ready && !is_awaiting && !is_unplaced;
        generation += u32::from(is_offered && !origin.is_offered);
        origin.is_offered = is_offered;
        if is_unplaced {
            origin.declined = 0;
        }
        let runs_here = origin.viable & !origin.declined & member_bit(federation.own) != 0;
        let is_granted_away = origin.holder.is_some_and(|holder| holder != federation.own)
            && (job.start.is_some() || !planted::is("model_origin_starts_granted_jobs"));
        let is_revoked = is_granted_away || is_awaiting || is_offered && !runs_here;
        if is_unplaced || is_revoked != job.flags.has(JobFlags::REVOKED) {
            self.change_job(cx.at, id, |job, _| {
                job.flags.set(JobFlags::REVOKED, is_revoked);
                if is_unplaced {
                    hold_unplaced(job, &format!("no cluster accepts the job{}", origin.refusal));
                }
            });
            cx.events.push(Event::JobChanged(id));
        }
        self.put_origin(cx, id, (generation, origin));
    }

    /// Refuses an update or requeue of a job that another cluster controls.
    pub(crate) fn check_controlled_here(&self, id: JobId, is_requeue: bool) -> Result<(), Refusal> {
        let Some((record, job)) = self.federated(id).zip(self.jobs.get(&id)) else { return Ok(()) };
        match (&record.role, self.remote_holder(id)) {
            (Role::Origin(_), Some(holder)) if !job.base.is_terminal() => {
                Err(locked(id, &self.member_name(holder)))
            }
            (Role::Origin(origin), Some(holder)) if is_requeue && origin.is_unfenced => {
                let name = self.member_name(holder);
                let text = format!("job {id} may still run on cluster {name}");
                Err(Refusal::new(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE, text))
            }
            (Role::Origin(_), _) => Ok(()),
            (Role::Sibling(copy), _) => match copy.stage {
                Stage::Started(_) => Ok(()),
                Stage::Ended(_) if !is_requeue => Ok(()),
                _ => Err(locked(id, &self.member_name(crate::origin_of(id)))),
            },
        }
    }

    /// Updates a job, and offers it again if it is pending on its origin.
    pub(crate) fn update_federated(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: Actor,
        changes: &JobChanges,
        clusters: Option<&str>,
    ) -> Outcome {
        self.check_controlled_here(id, false)?;
        let job = self.find_job(id)?;
        let Some((federation, (generation, mut origin))) = self.federation().zip(self.origin(id))
        else {
            return match clusters {
                Some(_) => Err(Refusal::from(Errno::ESLURM_JOB_NOT_FEDERATED)),
                None => self.update_job(cx, id, by, changes),
            };
        };
        if let Some(list) = clusters {
            if job.base != JobBase::Pending {
                return Err(Refusal::from(Errno::ESLURM_JOB_NOT_PENDING));
            }
            let mut names = list.split(',').filter(|name| !name.is_empty() && *name != "all");
            if let Some(name) = names.find(|name| federation.id_of(name).is_none()) {
                let text = format!("{name} is not in federation {}", federation.name);
                return Err(Refusal::new(Errno::ESLURM_INVALID_CLUSTER_NAME, text));
            }
            origin.clusters = Some(list.to_owned()).filter(|list| !list.is_empty());
        }
        if clusters.is_some() || changes.cluster_features.is_some() {
            let constraint = changes.cluster_features.as_ref();
            let constraint = constraint.or(job.spec.requests.cluster_features.as_ref());
            origin.viable =
                federation.viable(origin.clusters.as_deref(), constraint.map(String::as_str))?;
        }
        let reply = self.update_job(cx, id, by, changes)?;
        origin.defaults &= !fields_where(|field| (field.is_changed)(changes));
        origin.is_offered = false;
        self.put_origin(cx, id, (generation, origin));
        Ok(reply)
    }

    /// Passes the cancellation of a pending job to the cluster that has its grant, if one has.
    pub(crate) fn cancel_remotely(&mut self, cx: &mut Context<'_>, id: JobId) -> bool {
        let origin = self.origin(id).filter(|_| self.remote_holder(id).is_some());
        let Some((generation, mut origin)) = origin else { return false };
        flurm_base::sometimes!("a cancellation was passed to the cluster with the grant");
        if !planted::is("model_drops_remote_cancellations") {
            origin.cancel = Some(self.jobs[&id].ended_by.unwrap_or(self.settings.slurm_uid));
        }
        self.put_origin(cx, id, (generation, origin));
        true
    }

    pub(super) fn remove_sibling(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        cluster: &str,
    ) -> Outcome {
        let is_pending = self.find_job(id)?.base == JobBase::Pending;
        let (generation, mut origin) = self.origin(id).ok_or(Errno::ESLURM_JOB_NOT_FEDERATED)?;
        let member = self.federation().and_then(|federation| federation.id_of(cluster));
        let member = member.ok_or(Errno::ESLURM_INVALID_CLUSTER_NAME)?;
        if !is_pending || origin.holder.is_some() {
            return Err(Refusal::from(Errno::ESLURM_JOB_NOT_PENDING));
        }
        origin.declined |= member_bit(member);
        self.put_origin(cx, id, (generation, origin));
        Ok(Reply::Done)
    }

    /// Whether a report shows a grant that this cluster has lost in a recovery.
    fn was_forgotten(&self, peer: u8, id: JobId, reported: u32, stage: &Stage) -> bool {
        let is_awaited = self.federation.awaited & member_bit(peer) != 0;
        let known = is_awaited.then(|| self.origin(id).zip(self.jobs.get(&id))).flatten();
        let Some(((generation, origin), job)) = known else { return false };
        match stage {
            // The lost history has requeued it.
            Stage::Started(_) if job.base.is_terminal() => reported > generation,
            _ if !job.is_pending_without_nodes() => false,
            Stage::Started(_) => true,
            Stage::Ended(_) => origin.holder.is_none() && reported >= generation,
            _ => false,
        }
    }

    pub(super) fn on_report(
        &mut self,
        cx: &mut Context<'_>,
        peer: u8,
        id: JobId,
        reported: u32,
        stage: &Stage,
    ) {
        let Some((mut generation, mut origin)) = self.origin(id) else { return };
        let is_pending = self.jobs[&id].is_pending_without_nodes();
        if self.was_forgotten(peer, id, reported, stage) {
            (generation, origin.holder, origin.is_offered) = (reported, Some(peer), false);
            origin.is_unfenced = !is_pending;
        }
        let is_current = reported == generation;
        let holds = is_current && origin.holder == Some(peer);
        match stage {
            Stage::Requested | Stage::Granted(_) if is_current => {
                let is_requested = origin.viable & !origin.declined & member_bit(peer) != 0;
                let regrants = planted::is("model_grants_a_job_twice") && is_pending;
                if is_requested && (origin.is_offered || regrants) {
                    flurm_base::sometimes!("a job was granted to a sibling");
                    (origin.holder, origin.is_offered) = (Some(peer), false);
                }
            }
            Stage::Started(start) if holds && is_pending => self.start_remotely(cx, id, *start),
            Stage::Ended(end) if holds => {
                origin.is_unfenced = end.is_unfenced;
                if is_pending {
                    self.end_remotely(cx, id, end);
                }
            }
            Stage::Declined(text) if is_current && !holds => {
                origin.declined |= member_bit(peer);
                origin.refusal = format!("; {}: {text}", self.member_name(peer));
            }
            Stage::Returned(_) | Stage::Declined(_) | Stage::Cancelled(_)
                if holds && is_pending =>
            {
                flurm_base::sometimes!("a sibling returned a grant");
                origin.holder = None;
                let requeue = if let Stage::Returned(it) = stage { it.as_deref() } else { None };
                self.requeue_returned(cx, id, requeue);
            }
            Stage::Returned(_) if holds => origin.is_unfenced = false,
            _ => {}
        }
        let cancel = match stage {
            Stage::Cancelled(uid) if reported >= origin.attempt_generation => Some(*uid),
            _ => origin.cancel.filter(|_| origin.holder.is_none()),
        };
        let was_busy = matches!(stage, Stage::Cancelled(_) | Stage::Returned(_) | Stage::Ended(_));
        let is_repeated =
            was_busy && reported < generation && origin.is_offered && cancel.is_none();
        self.put_origin(cx, id, (generation, origin));
        // The sibling may have skipped the offer while it owed this report.
        if let Some(record) = self.federated(id).filter(|_| is_repeated).cloned() {
            self.federation.put(id, record, true);
        }
        if let Some(uid) = cancel {
            // A job that has ended meanwhile needs no cancellation.
            _ = self.kill(cx, id, Actor { uid, privileged: false }, SIGKILL, 0);
        }
    }

    fn start_remotely(&mut self, cx: &mut Context<'_>, id: JobId, start: Time) {
        self.change_job(cx.at, id, |job, _| {
            job.flags.set(JobFlags::REVOKED, true);
            (job.start, job.reason, job.depends) = (Some(start), Reason::None, None);
        });
        // The sibling tells the client of an allocation.
        self.change_steps(cx.at, id, |steps| steps.client = None);
        cx.events.push(Event::JobChanged(id));
        self.evaluate_dependents(cx, id, &mut Settled::default());
    }

    fn end_remotely(&mut self, cx: &mut Context<'_>, id: JobId, end: &RemoteEnd) {
        self.change_job(cx.at, id, |job, _| {
            job.flags.set(JobFlags::REVOKED, true);
            job.base = if end.base.is_terminal() { end.base } else { JobBase::Failed };
            // The purge counts from the end, and the job's dependents elsewhere ask for it.
            (job.start, job.end) = (Some(end.start), Some(cx.at.max(end.start)));
            (job.reason, job.exit_status, job.depends) = (end.reason, end.exit_status, None);
        });
        self.change_steps(cx.at, id, |steps| steps.client = None);
        cx.events.push(Event::JobEnded(id, self.jobs[&id].attempt));
    }

    fn requeue_returned(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        requeue: Option<&RemoteRequeue>,
    ) {
        if let Some(requeue) = requeue {
            self.change_job(cx.at, id, |job, _| {
                job.restarts = requeue.restarts;
                if job.spec.begin < requeue.begin {
                    job.spec_mut().begin = requeue.begin;
                }
                if requeue.hold != Hold::None {
                    hold_for(job, requeue.reason.0, &requeue.reason.1);
                    job.hold = requeue.hold;
                    job.flags.set(JobFlags::SPECIAL_EXIT, requeue.is_special_exit);
                }
            });
        }
        if requeue.is_some() || self.jobs[&id].start.is_some() {
            self.queue_new_attempt(cx, id);
        }
    }

    /// Stops tracking a job on a cluster that has left the federation.
    pub(super) fn forget_sibling(&mut self, cx: &mut Context<'_>, id: JobId, peer: u8) {
        let Some((generation, mut origin)) = self.origin(id) else { return };
        let (job, name) = (&self.jobs[&id], self.member_name(peer));
        origin.viable &= !member_bit(peer);
        if origin.holder == Some(peer) && !job.base.is_terminal() {
            origin.is_unfenced = job.start.is_some();
            if let Some(start) = job.start {
                let (base, reason) = (JobBase::Cancelled, Reason::None);
                let end = RemoteEnd {
                    base,
                    reason,
                    start,
                    end: cx.at,
                    exit_status: 0,
                    is_unfenced: true,
                };
                self.end_remotely(cx, id, &end);
            } else {
                origin.holder = None;
                let text =
                    format!("granted to {name}, which left; release it if it did not run there");
                self.change_job(cx.at, id, |job, _| hold_unplaced(job, &text));
            }
        }
        let cancel = origin.cancel.filter(|_| origin.holder.is_none());
        self.put_origin(cx, id, (generation, origin));
        if let Some(uid) = cancel {
            _ = self.kill(cx, id, Actor { uid, privileged: false }, SIGKILL, 0);
        }
    }

    /// Turns a job of a cluster that leaves its federation into a local one.
    pub(super) fn make_local(&mut self, cx: &mut Context<'_>, id: JobId) {
        let Some((_, origin)) = self.origin(id) else { return };
        let runs_here = origin.viable & member_bit(crate::origin_of(id)) != 0;
        self.change_job(cx.at, id, |job, _| {
            if origin.is_unfenced || job.base.is_terminal() {
                job.spec_mut().requeue = Some(false);
            }
            if job.is_pending_without_nodes() {
                job.flags.set(JobFlags::REVOKED, false);
                if !runs_here && job.hold == Hold::None {
                    hold_unplaced(job, "its clusters are outside this cluster's federation");
                }
            }
        });
        cx.events.push(Event::JobChanged(id));
    }
}
