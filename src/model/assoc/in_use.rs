//! Job counts and allocated TRES per association and QOS, whether or not limits are enforced.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{Span, Time};

use crate::{Amounts, Cluster, Hold, Job, JobBase, Limit, NodeName, Usage};

/// Job counts and total resources of a group of jobs.
#[derive(Clone, Debug, Default)]
pub struct InUse {
    /// Running and suspended jobs.
    pub running: u32,
    /// Running, suspended and pending jobs, counting each array task.
    pub submitted: u32,
    /// Pending jobs that accrue age priority.
    pub accruing: u32,
    /// Usage that running jobs can still accrue before their time limits.
    pub to_come: Usage,
    held: Amounts,
    places: BTreeSet<NodeName>,
}

impl InUse {
    /// The allocated amount of the TRES `name`. A node shared by several jobs counts once.
    pub fn held(&self, name: &str) -> u64 {
        if name == "node" { self.places.len() as u64 } else { self.held.of(name) }
    }

    /// Names of the allocated TRES other than CPUs, memory and nodes.
    pub fn other_names(&self) -> impl Iterator<Item = &str> {
        self.held.others.keys().map(String::as_str)
    }

    fn add(&mut self, part: &InUse) {
        self.running += part.running;
        self.submitted = self.submitted.saturating_add(part.submitted);
        self.accruing = self.accruing.saturating_add(part.accruing);
        self.to_come = self.to_come.plus(&part.to_come, Span(0));
        self.held.join(&part.held);
        self.places.extend(part.places.iter().cloned());
    }
}

/// Current jobs and accumulated usage of a QOS.
#[derive(Clone, Debug, Default)]
pub struct QosInUse {
    /// Totals over all jobs.
    pub all: InUse,
    /// Totals by UID.
    pub users: BTreeMap<u32, InUse>,
    /// Totals by account.
    pub accounts: BTreeMap<String, InUse>,
    /// Accumulated usage.
    pub used: Usage,
}

impl Cluster {
    /// Totals for each association (including its descendants) and each QOS, indexed like
    /// [`Self::associations`] and [`Self::qos_all`].
    pub fn in_use(&self, now: Time) -> (Vec<InUse>, Vec<QosInUse>) {
        let mut associations = vec![InUse::default(); self.associations().len()];
        let used = self.qos_usage_at(now).into_iter();
        let mut qos: Vec<QosInUse> =
            used.map(|used| QosInUse { used, ..QosInUse::default() }).collect();
        for job in self.jobs() {
            let Some(mut part) = self.part_of(job, now) else { continue };
            let accruing = part.accruing;
            for at in self.association_of(job).into_iter().flat_map(|at| self.associations_up(at)) {
                associations[at].add(&part);
            }
            let account = job.spec.account.clone().unwrap_or_default();
            let is_pending = job.base == JobBase::Pending;
            let partitions =
                if is_pending { &job.partitions[..] } else { std::slice::from_ref(&job.partition) };
            let all = partitions.iter().flat_map(|name| self.applicable_qos(&job.spec, name));
            for at in all.collect::<BTreeSet<usize>>() {
                // Only the job's own QOS limits accrual.
                let is_own = job.spec.qos.as_ref() == Some(&self.qos_all()[at].name);
                part.accruing = if is_own { accruing } else { 0 };
                qos[at].all.add(&part);
                qos[at].users.entry(job.spec.uid).or_default().add(&part);
                qos[at].accounts.entry(account.clone()).or_default().add(&part);
            }
        }
        (associations, qos)
    }

    fn part_of(&self, job: &Job, now: Time) -> Option<InUse> {
        match job.base {
            JobBase::Pending => {
                let submitted = job.tasks_waiting().max(1);
                let is_eligible = job.eligible.is_some_and(|since| since <= now);
                let accrues =
                    is_eligible && job.hold == Hold::None && job.accrues_since().is_some();
                let accruing = if accrues { submitted } else { 0 };
                Some(InUse { submitted, accruing, ..InUse::default() })
            }
            JobBase::Running | JobBase::Suspended => {
                let rates = self.rates(job);
                let places = rates.amounts.places.iter().cloned().collect();
                let left = (job.time_limit != Limit::Unlimited).then(|| self.remaining(job, now));
                let end = now + Span::secs(left.map_or(0, |left| left.periodic));
                let to_come = Usage::of_run(now, end, &rates, Span(0));
                let held = rates.amounts;
                Some(InUse { running: 1, submitted: 1, accruing: 0, to_come, held, places })
            }
            _ => None,
        }
    }
}
