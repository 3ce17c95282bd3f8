//! Jobs that request several QOS (sbatch(1), `--qos=a,b`), since cluster version 22.
//!
//! [`JobSpec::qos`] is always one name: the QOS with the highest priority while the job is pending,
//! and the one that the scheduler chose once it has started.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use flurm_base::{JobId, Time};
use flurm_conf::associations::{Qos, qos_flags};

use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Errno, Job, JobSpec, Refusal, Start,
};

/// Maximum length of a QOS list. A scheduling pass tries the job under each entry.
const QOS_LIST_MAX: usize = 64;

impl JobSpec {
    /// The `--qos` value as it was written; `None` for the default QOS.
    pub fn qos_request(&self) -> Option<&str> {
        self.requests.details.qos_request.as_deref()
    }

    /// The QOS under which the job may start, by descending priority.
    pub fn qos_choices(&self) -> impl Iterator<Item = &str> {
        let list = self.qos_list().map(|list| list.split(','));
        let only = self.qos.as_deref().filter(|_| list.is_none());
        list.into_iter().flatten().chain(only)
    }

    /// The QOS under which the job runs or was tried last, also in a copy from [`Job::under_qos`].
    pub(crate) fn current_qos(&self) -> Option<&str> {
        self.last_choice().and_then(|(_, qos)| qos).or(self.qos.as_deref())
    }

    /// Forgets the earlier `--qos` value, after [`Self::qos`] was replaced.
    pub(crate) fn clear_qos_request(&mut self) {
        self.requests.details.set_qos_request(None);
        self.requests.details.set_qos_list(None);
    }
}

impl Job {
    /// The job as it would be under another QOS.
    pub fn under_qos(&self, qos: Option<&str>) -> Cow<'_, Self> {
        let mut job = Cow::Borrowed(self);
        if qos.is_some() && qos != self.spec.qos.as_deref() {
            job.to_mut().spec_mut().qos = qos.map(str::to_owned);
        }
        job
    }
}

impl Cluster {
    /// Records the `--qos` value in [`JobSpec::qos`], and replaces a list with its highest QOS. As
    /// in Slurm, a list with an invalid QOS or only one counts as one name (`_get_qos_info`).
    ///
    /// # Errors
    /// If the list is too long, or the cluster version has no QOS lists.
    pub fn expand_qos(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return crate::legacy::rules::expand_qos(self, spec);
        }
        let Some(text) = spec.qos.clone() else { return Ok(()) };
        spec.requests.details.set_qos_request(Some(text.clone()));
        if !text.contains(',') || self.qos_all().is_empty() {
            return Ok(());
        }
        if text.split(',').nth(QOS_LIST_MAX).is_some() {
            let text = format!("a job may request at most {QOS_LIST_MAX} QOS");
            return Err(Refusal::new(Errno::ESLURM_INVALID_QOS, text));
        }
        let (text, mut seen) = (text.to_ascii_lowercase(), BTreeSet::new());
        let names = text.split(',').filter(|name| !name.is_empty() && seen.insert(*name));
        let accounting = &self.settings.accounting;
        let accepts_unknown = accounting.source == crate::AssociationSource::Storage
            && accounting.enforce & crate::enforce::QOS == 0;
        let lacks_reservation = |qos: &Qos| {
            qos.has(qos_flags::REQUIRES_RESERVATION) && spec.requests.reservation.is_none()
        };
        let find = |name| self.qos(name).filter(|qos| !(accepts_unknown && lacks_reservation(qos)));
        let list: Option<Vec<_>> = names.map(find).collect();
        let Some(mut list) = list.filter(|list| list.len() > 1) else { return Ok(()) };
        list.sort_by_key(|qos| Reverse(qos.priority));
        let names: Vec<&str> = list.iter().map(|qos| qos.name.as_str()).collect();
        spec.qos = Some(names[0].to_owned());
        spec.requests.details.set_qos_list(Some(names.join(",")));
        Ok(())
    }

    /// Gives a pending job the QOS that `start` names, and returns the start in its partition.
    pub(crate) fn enter_qos<'s>(&mut self, at: Time, start: &'s Start) -> Cow<'s, Start> {
        let Some(job) = self.jobs.get(&start.job) else { return Cow::Borrowed(start) };
        let (partition, Some(qos)) = job.spec.split_target(&start.partition) else {
            return Cow::Borrowed(start);
        };
        if !flurm_base::planted::is("model_starts_under_the_first_qos") {
            self.set_pending_qos(at, start.job, qos);
        }
        Cow::Owned(Start { partition: partition.into(), ..start.clone() })
    }

    /// Replaces a pending job's list that has a QOS about to be deleted by the last entry that it could
    /// be queued under, even if that is the deleted one. Its eligible time is reset (`job_fail_qos`).
    pub(crate) fn drop_broken_qos_lists(&mut self, at: Time, deleted: &BTreeSet<&str>) {
        if deleted.is_empty() || self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let remaining = |job: &Job| {
            job.spec.qos_list()?;
            job.spec.qos_choices().find(|name| deleted.contains(name))?;
            let is_within_limits = |name: &&str| {
                self.expected_limit(at, &job.under_qos(Some(name)).spec, &job.partition).is_none()
            };
            let name =
                job.spec.qos_choices().filter(is_within_limits).last().or(job.last_tried().1)?;
            Some((job.id, name.to_owned()))
        };
        for (id, name) in Vec::from_iter(self.pending().filter_map(remaining)) {
            self.change_job(at, id, |job, _| {
                (job.eligible, job.accrue) = (None, None);
                job.details_mut().set_qos_list(None);
                job.details_mut().set_last_tried(None);
                job.spec_mut().qos = Some(name);
            });
            self.update_eligibility(at, id);
        }
    }

    /// Returns a job that is still or again pending to its highest QOS.
    pub(crate) fn leave_qos(&mut self, at: Time, id: JobId) {
        let listed = self.jobs.get(&id).filter(|job| job.spec.qos_list().is_some());
        let highest = listed.and_then(|job| job.spec.qos_choices().next()).map(str::to_owned);
        if let Some(highest) = highest {
            self.set_pending_qos(at, id, &highest);
        }
    }

    fn set_pending_qos(&mut self, at: Time, id: JobId, qos: &str) {
        let job = &self.jobs[&id];
        if job.is_startable() && job.spec.qos.as_deref() != Some(qos) {
            self.change_job(at, id, |job, _| job.spec_mut().qos = Some(qos.into()));
        }
    }
}
