//! A sibling's side of a federated job: the copy, its request for the grant, and its reports.

use flurm_base::{JobId, Time, planted};

use super::exchange::{Offer, Offered};
use super::membership::{member_bit, origin_of};
use super::record::{FederatedJob, RemoteEnd, RemoteRequeue, Role, Sibling, Stage};
use crate::cluster::apply::Context;
use crate::job::lifecycle::hold_for;
use crate::signals::SIGKILL;
use crate::{
    Actor, Cluster, Errno, Event, Hold, Job, JobBase, JobFlags, JobSpec, Reason, Refusal, Reply,
};

/// Length at which the reason of a refusal is cut.
const REFUSAL_BYTES_MAX: usize = 512;

fn end_of(job: &Job) -> Stage {
    let end = job.end.unwrap_or(job.submit);
    Stage::Ended(Box::new(RemoteEnd {
        base: job.base,
        reason: job.reason,
        start: job.start.unwrap_or(end),
        end,
        exit_status: job.exit_status,
        is_unfenced: job.unfenced_nodes().next().is_some(),
    }))
}

fn requeue_of(job: &Job) -> Stage {
    Stage::Returned(Some(Box::new(RemoteRequeue {
        restarts: job.restarts,
        begin: job.spec.begin,
        hold: job.hold,
        reason: (job.reason, job.reason_text.to_string()),
        is_special_exit: job.flags.has(JobFlags::SPECIAL_EXIT),
    })))
}

/// A copy that cannot get its grant must not keep resources from local jobs.
fn hold_for_origin(job: &mut Job) {
    hold_for(job, Reason::FederationLock, "");
}

impl Cluster {
    /// Moves a copy to `stage`, which the origin is told unless it is the origin's own doing.
    fn set_stage(&mut self, cx: &mut Context<'_>, job: (JobId, u32), stage: Stage) {
        let (id, generation) = job;
        let (viable, mut active) = match self.federated(id).map(|record| &record.role) {
            Some(Role::Sibling(copy)) => (copy.viable, copy.active),
            _ => (0, 0),
        };
        if !matches!(stage, Stage::Offered | Stage::Requested) {
            active = self.federation().map_or(0, |federation| member_bit(federation.own));
        }
        let is_published = !matches!(stage, Stage::Offered | Stage::Granted(_));
        if matches!(stage, Stage::Returned(_) | Stage::Declined(_)) {
            self.remove_copy(cx, id);
        }
        let role = Role::Sibling(Sibling { stage, viable, active });
        self.federation.put(id, FederatedJob { generation, changed: 0, role }, is_published);
        self.touch_federated(cx, id);
    }

    /// Removes the job of a copy that holds no nodes.
    pub(super) fn remove_copy(&mut self, cx: &mut Context<'_>, id: JobId) {
        let Some(spec) = self.jobs.get(&id).map(|job| job.spec.clone()) else { return };
        self.change_job(cx.at, id, |job, _| job.flags.set(JobFlags::REVOKED, true));
        self.remove_job(cx.at, id);
        cx.events.extend([Event::JobChanged(id), Event::JobPurged(id)]);
        self.evaluate_singleton(cx, &spec);
    }

    pub(super) fn drop_if_unstarted(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.federated(id).is_some_and(FederatedJob::is_unstarted_copy) {
            self.federation.take(id);
            self.remove_copy(cx, id);
        }
    }

    pub(super) fn drop_unstarted_copies(&mut self, cx: &mut Context<'_>, origin: u8) {
        for id in self.federation.jobs_of(origin) {
            self.drop_if_unstarted(cx, id);
        }
    }

    /// Returns false if the offer needs an admission that it has not had.
    pub(super) fn on_offer(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        generation: u32,
        offer: &Offer,
    ) -> bool {
        let record = self.federated(id).cloned();
        let (viable, active) = (offer.viable, offer.active);
        if let Some(mut record) = record.clone().filter(|record| record.generation == generation) {
            if let Role::Sibling(copy) = &mut record.role {
                (copy.viable, copy.active) = (viable, active);
            }
            self.federation.put(id, record, false);
            self.touch_federated(cx, id);
            return true;
        }
        let is_replaceable = match record.as_ref().and_then(FederatedJob::stage) {
            Some(Stage::Started(_)) => false,
            Some(Stage::Ended(_) | Stage::Cancelled(_)) => !self.awaits_origin(id),
            Some(_) => true,
            None => self.jobs.get(&id).is_none_or(Job::is_finished),
        };
        let admitted = match &offer.job {
            _ if !is_replaceable => return true,
            Offered::Submitted(_) | Offered::Known => return false,
            Offered::Admitted(spec) => Ok(spec),
            Offered::Refused(text) => Err(text.clone()),
        };
        self.federation.take(id);
        self.remove_copy(cx, id);
        let added = admitted.and_then(|spec| {
            self.add_copy(cx, id, spec, offer).map_err(|refusal| match refusal.text.is_empty() {
                true => refusal.errno.stored_name(),
                false => refusal.text,
            })
        });
        let stage = match added {
            Ok(()) => Stage::Offered,
            Err(text) => {
                flurm_base::sometimes!("a sibling declined a job");
                Stage::Declined(text[..text.floor_char_boundary(REFUSAL_BYTES_MAX)].to_owned())
            }
        };
        let is_published = stage != Stage::Offered;
        let role = Role::Sibling(Sibling { stage, viable, active });
        self.federation.put(id, FederatedJob { generation, changed: 0, role }, is_published);
        true
    }

    fn add_copy(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        spec: &JobSpec,
        offer: &Offer,
    ) -> Result<(), Refusal> {
        let at = cx.at;
        if self.federation.offered >= self.settings.job_count_max.div_ceil(2) {
            let text = "other clusters' pending jobs fill half of MaxJobCount";
            return Err(Refusal::new(Errno::ESLURM_MAX_JOB_COUNT, text));
        }
        let added = [&spec.requests.burst_buffer, &spec.requests.dependency];
        if spec.array.is_some() || spec.cron.is_some() || added.iter().any(|it| it.is_some()) {
            let text = "a copy cannot be an array, or have a dependency or a burst buffer";
            return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
        }
        let spec = self.would_accept(at, spec)?;
        let (by, partitions) =
            (Actor { uid: spec.uid, privileged: false }, spec.partitions.clone());
        let mut job = self.new_job(at, id, by, spec, partitions);
        job.restarts = offer.restarts;
        if job.hold == Hold::None && self.peer(origin_of(id)).is_some_and(|peer| peer.is_down) {
            hold_for_origin(&mut job);
        }
        let submitted = Reply::Submitted { job: id, attempt: job.attempt, repeated: false };
        self.add_job(at, job);
        if let Some(client) = &offer.client {
            self.attach_client(at, &submitted, client);
        }
        cx.events.push(Event::JobSubmitted(id));
        Ok(())
    }

    pub(super) fn on_grant(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        generation: u32,
        is_started: bool,
        cancel: Option<u32>,
    ) {
        let at = cx.at;
        let record = self.federated(id);
        let stage = record.filter(|it| it.generation == generation).and_then(FederatedJob::stage);
        let job = self.jobs.get(&id);
        let has_run = job.is_some_and(|job| !job.is_pending_without_nodes())
            && (record.is_none() || job.is_some_and(|job| !job.is_finished()));
        let next = match stage {
            Some(Stage::Offered | Stage::Requested) => Some(Stage::Granted(at)),
            Some(_) => None,
            // The job became a local one while the origin was not a member.
            None if has_run => Some(Stage::Started(job.and_then(|job| job.start).unwrap_or(at))),
            // This cluster was recovered from a state before the start.
            None if is_started => {
                self.drop_if_unstarted(cx, id);
                let (base, reason, exit_status) = (JobBase::NodeFail, Reason::System, 1);
                let end =
                    RemoteEnd { base, reason, start: at, end: at, exit_status, is_unfenced: false };
                Some(Stage::Ended(Box::new(end)))
            }
            None => Some(Stage::Returned(None)),
        };
        if let Some(next) = next {
            self.set_stage(cx, (id, generation), next);
        }
        if let Some(uid) = cancel {
            // A job that has ended meanwhile needs no cancellation.
            _ = self.kill(cx, id, Actor { uid, privileged: false }, SIGKILL, 0);
        }
    }

    /// Whether a pending job may start here. A copy without a grant requests it.
    pub(crate) fn claim(&mut self, at: Time, id: JobId) -> bool {
        let Some(record) = self.federated(id) else { return true };
        match record.stage() {
            None | Some(Stage::Granted(_)) => true,
            Some(Stage::Requested) if planted::is("model_starts_copies_without_a_grant") => true,
            Some(Stage::Offered) => {
                // The scheduler need not run again before the grant.
                self.set_stage(
                    &mut Context::new(at, &mut Vec::new()),
                    (id, record.generation),
                    Stage::Requested,
                );
                false
            }
            Some(_) => false,
        }
    }

    pub(super) fn settle_copy(&mut self, cx: &mut Context<'_>, id: JobId, is_requeued: bool) {
        let record = &self.federation.records[&id];
        let Some(job) = self.jobs.get(&id) else {
            if !self.awaits_origin(id) {
                self.federation.take(id);
            }
            return;
        };
        let next = match record.stage() {
            Some(Stage::Started(_) | Stage::Ended(_)) if is_requeued => requeue_of(job),
            Some(Stage::Started(_) | Stage::Ended(_)) if job.is_finished() => end_of(job),
            Some(Stage::Started(_))
                if job.base == JobBase::Pending
                    && planted::is("model_returns_grants_before_cleanup") =>
            {
                let role = Role::Sibling(Sibling { stage: requeue_of(job), viable: 0, active: 0 });
                let record = FederatedJob { role, ..record.clone() };
                return self.federation.put(id, record, true);
            }
            _ if !record.is_unstarted_copy() || job.base == JobBase::Pending => return,
            _ if !job.base.is_terminal() => Stage::Started(job.start.unwrap_or(cx.at)),
            _ => match job.ended_by {
                Some(uid) => Stage::Cancelled(uid),
                None => Stage::Declined(job.reason.text().to_owned()),
            },
        };
        if record.stage() == Some(&next) {
            return;
        }
        let generation = record.generation;
        if matches!(next, Stage::Cancelled(_)) {
            // The origin accounts for a job that never ran.
            self.change_job(cx.at, id, |job, _| job.flags.set(JobFlags::REVOKED, true));
        }
        self.set_stage(cx, (id, generation), next);
    }

    pub(super) fn return_grants(&mut self, cx: &mut Context<'_>, grants: &[(JobId, u32)]) -> Reply {
        for &(id, generation) in grants {
            let record = self.federated(id).filter(|record| record.generation == generation);
            if record.and_then(FederatedJob::granted_since).is_some() {
                self.set_stage(cx, (id, generation), Stage::Returned(None));
            }
        }
        Reply::Done
    }

    /// Holds the ungranted copies of an origin that is unreachable, and releases them afterwards.
    pub(super) fn set_link(
        &mut self,
        cx: &mut Context<'_>,
        peer: u8,
        controllers: Option<&[(String, u16)]>,
    ) -> Reply {
        let at = cx.at;
        let Some(state) = self.federation.peers.get_mut(&peer) else { return Reply::Stale };
        let is_down = controllers.is_none();
        if let Some(controllers) = controllers {
            state.controllers = controllers.to_vec();
        }
        if std::mem::replace(&mut state.is_down, is_down) == is_down {
            return Reply::Done;
        }
        for id in self.federation.jobs_of(peer) {
            let waits = matches!(
                self.federation.records[&id].stage(),
                Some(Stage::Offered | Stage::Requested)
            );
            let Some(job) = self.jobs.get(&id) else { continue };
            if is_down && waits && job.hold == Hold::None {
                flurm_base::sometimes!("a copy was held because its origin was unreachable");
                self.change_job(at, id, |job, _| hold_for_origin(job));
            } else if !is_down && job.hold != Hold::None && job.reason == Reason::FederationLock {
                let priority = self.next_priority(job.spec.nice);
                self.change_job(at, id, |job, _| {
                    (job.hold, job.priority, job.reason) = (Hold::None, priority, Reason::None);
                    job.eligible = Some(job.spec.begin.map_or(at, |begin| begin.max(at)));
                });
            } else {
                continue;
            }
            cx.events.push(Event::JobChanged(id));
        }
        Reply::Done
    }
}
