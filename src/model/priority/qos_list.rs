//! Jobs that request several QOS (sbatch(1), `--qos=a,b`), since cluster version 22.
//!
//! [`JobSpec::qos`] is always one name: the QOS with the highest priority while the job is pending,
//! and the one that the scheduler chose once it has started.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_conf::associations::{Qos, qos_flags};

use crate::{
    Annotation, CLUSTER_VERSION_LIMITS, Cluster, Errno, Job, JobSpec, PartitionName, Refusal, Start,
};

/// Maximum length of a QOS list. A scheduling pass tries the job under each entry.
const QOS_LIST_MAX: usize = 64;

impl JobSpec {
    /// The `--qos` value as it was written; `None` for the default QOS.
    pub fn qos_request(&self) -> Option<&str> {
        self.requests.annotation(Annotation::QosRequest)
    }

    /// The job's QOS by descending priority and separated by commas, if it has several.
    pub fn qos_list(&self) -> Option<&str> {
        self.requests.annotation(Annotation::QosList)
    }

    /// The QOS under which the job may start, by descending priority.
    pub fn qos_choices(&self) -> impl Iterator<Item = &str> {
        let list = self.qos_list();
        let only = self.qos.as_deref().filter(|_| list.is_none());
        list.into_iter().flat_map(|list| list.split(',')).chain(only)
    }

    /// The value of [`Start::partition`] that starts this request in `partition`.
    ///
    /// Callers build a [`Start`] with struct literals, so it cannot gain a field. For a job with a
    /// QOS list, the chosen QOS follows the partition after a comma, which no QOS name contains.
    pub fn target(&self, partition: &PartitionName) -> PartitionName {
        match self.qos_list().and(self.qos.as_deref()) {
            Some(qos) => PartitionName::from(format!("{partition},{qos}").as_str()),
            None => partition.clone(),
        }
    }

    /// Splits a [`Self::target`] into the partition and the chosen QOS.
    pub fn split_target<'t>(&self, target: &'t str) -> (&'t str, Option<&'t str>) {
        let parts = target.rsplit_once(',').filter(|_| self.qos_list().is_some());
        let listed = parts.filter(|(_, qos)| self.qos_choices().any(|own| own == *qos));
        listed.map_or((target, None), |(partition, qos)| (partition, Some(qos)))
    }

    /// The QOS under which the job runs or was tried last, also in a copy from [`Job::under_qos`].
    pub(crate) fn current_qos(&self) -> Option<&str> {
        let target = self.requests.annotation(Annotation::LastTried);
        target.and_then(|target| self.split_target(target).1).or(self.qos.as_deref())
    }

    /// Forgets the earlier `--qos` value, after [`Self::qos`] was replaced.
    pub(crate) fn clear_qos_request(&mut self) {
        self.requests.annotate(Annotation::QosRequest, None);
        self.requests.annotate(Annotation::QosList, None);
    }
}

impl Job {
    /// The job as it would be under another QOS.
    pub fn under_qos(&self, qos: Option<&str>) -> Cow<'_, Self> {
        let mut job = Cow::Borrowed(self);
        if qos.is_some() && qos != self.spec.qos.as_deref() {
            Arc::make_mut(&mut job.to_mut().spec).qos = qos.map(str::to_owned);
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
        let Some(text) = spec.qos.clone() else { return Ok(()) };
        if self.version() >= CLUSTER_VERSION_LIMITS {
            spec.requests.annotate(Annotation::QosRequest, Some(&text));
        }
        if !text.contains(',') || self.qos_all().is_empty() {
            return Ok(());
        }
        self.require_version(CLUSTER_VERSION_LIMITS, "a list of QOS")?;
        if text.split(',').nth(QOS_LIST_MAX).is_some() {
            let text = format!("a job may request at most {QOS_LIST_MAX} QOS");
            return Err(Refusal::new(Errno::InvalidQos, text));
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
        spec.requests.annotate(Annotation::QosList, Some(&names.join(",")));
        spec.qos = Some(names[0].to_owned());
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
            self.change_job(at, id, |job, _| Arc::make_mut(&mut job.spec).qos = Some(qos.into()));
        }
    }
}
