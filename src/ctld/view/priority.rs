//! Priority factors of pending jobs, for sprio.

use std::collections::BTreeSet;

use flurm_model::{Factors, Hold, Job, JobBase, Multifactor, PartitionName, priority_flags};
use flurm_wire::messages::{JobPriority, PriorityFactorsRequest, PriorityFactorsResponse};
use flurm_wire::records::JobInfo;
use flurm_wire::{List, Message, StepId};

use crate::access::visibility::Visibility;
use crate::job::submit::NICE_OFFSET;
use crate::listing::select::{Records, Scope};
use crate::view::context::ViewContext;

/// A partition, and an entry of the job's QOS list if it has one.
type Choice<'j> = (PartitionName, Option<&'j str>);

impl ViewContext<'_> {
    /// Lists the factors of each eligible job in each of its partitions and QOS
    /// (`priority_p_get_priority_factors_list`). Empty with `priority/basic`.
    pub(crate) fn priorities(
        &self,
        msg: &PriorityFactorsRequest,
        visibility: Visibility<'_>,
    ) -> Message {
        let jobs = Some(self.priority_records(msg, visibility).collect());
        Message::ResponsePriorityFactors(PriorityFactorsResponse { jobs })
    }

    /// Returns the records of [`Self::priorities`].
    pub(crate) fn priority_records<'r>(
        &'r self,
        msg: &'r PriorityFactorsRequest,
        visibility: Visibility<'r>,
    ) -> Records<'r, JobPriority> {
        let Some(rules) = self.calculator().rules() else { return Box::new(std::iter::empty()) };
        let set = |list: &List<u32>| list.as_deref().map(|all| all.iter().copied().collect());
        let [ids, users]: [Option<BTreeSet<u32>>; 2] = [&msg.job_ids, &msg.user_ids].map(set);
        let jobs = Scope::of_factors(msg, visibility).jobs(self.cluster).filter(move |job| {
            self.has_priority(job, rules)
                && ids.as_ref().is_none_or(|ids| ids.contains(&job.id.0))
                && users.as_ref().is_none_or(|users| users.contains(&job.spec.uid))
                && visibility.job(job)
        });
        Box::new(jobs.flat_map(move |job| {
            let choices = self.choices(job).into_iter().filter(|(name, _)| is_named(msg, name));
            choices.map(move |(name, qos)| self.priority_of(&job.under_qos(qos), &name, rules))
        }))
    }

    /// The job's partitions by tier, each with every entry of its QOS list.
    fn choices<'j>(&self, job: &'j Job) -> Vec<Choice<'j>> {
        let qos: Vec<_> = match job.spec.qos_list() {
            Some(_) => job.spec.qos_choices().map(Some).collect(),
            None => vec![None],
        };
        let with_each = |name: PartitionName| qos.iter().map(move |qos| (name.clone(), *qos));
        self.partitions_by_tier(job).into_iter().flat_map(with_each).collect()
    }

    /// The priority in listings.
    pub(super) fn listed_priority(&self, job: &Job) -> u32 {
        let is_weighted = self.calculator().rules().is_some_and(Multifactor::has_weights);
        let (partition, qos) = job.last_tried();
        match is_weighted && job.has_choices() && job.allocation.is_none() && !job.was_rejected() {
            true => self.calculator().priority_as_choice(job, partition, qos),
            false => self.calculator().priority(job),
        }
    }

    fn partitions_by_tier(&self, job: &Job) -> Vec<PartitionName> {
        let mut names = job.partitions.to_vec();
        crate::job::choices::sort_by_tier(&mut names, self.cluster);
        names
    }

    /// Whether the job's priorities by partition change with time.
    pub(crate) fn has_priority_array(&self, job: &Job) -> bool {
        let rules = self.cluster.settings().priority.as_ref();
        job.partitions.len() > 1
            && job.base == JobBase::Pending
            && rules.is_some_and(|rules| rules.age > 0 || rules.fairshare > 0)
    }

    /// Fills in the QOS, partitions and reservation of a pending job.
    fn put_requested(&self, job: &Job, info: &mut JobInfo) {
        let spec = &job.spec;
        if let Some(text) = spec.qos_request() {
            info.qos = Some(super::job::shown(text));
        }
        if job.reason == flurm_model::Reason::ReservationDeleted {
            info.job_state = crate::node::fence::shown_state(self.cluster, job);
        }
        if spec.requests.is_attracted() {
            // It is left from an earlier attempt or array task.
            info.resv_name = None;
        }
        // Slurm sorts the list once it has found nodes for the job (`rebuild_job_part_list`).
        let is_sorted = job.restarts > 0 || spec.requests.details.has_sorted_partitions;
        if is_sorted && job.partitions.len() > 1 {
            let mut names = self.partitions_by_tier(job);
            names.sort_by_key(|name| job.restarts > 0 && *name != job.partition);
            info.partition = Some(joined(&names).into());
        }
    }

    /// Fills in the fields that depend on a job's lists of partitions and QOS.
    pub(crate) fn put_choices(&self, job: &Job, info: &mut JobInfo) {
        let has_qos = !self.cluster.qos_all().is_empty()
            || self.cluster.settings().accounting.source == flurm_model::AssociationSource::Storage;
        let is_unknown = |name| has_qos && self.cluster.qos(name).is_none();
        if job.base == JobBase::Pending {
            self.put_requested(job, info);
        } else if job.has_choices() && job.allocation.is_none() {
            let (partition, qos) = job.last_tried();
            info.partition = Some(partition.as_str().into());
            info.qos = qos.map(super::job::shown).or(info.qos.take());
        } else if job.spec.qos_choices().any(is_unknown) {
            info.qos = Some("".into());
        }
        let was_never_computed = job.spec.priority == Some(job.priority);
        if job.partitions.len() < 2 || was_never_computed || self.calculator().rules().is_none() {
            return;
        }
        // Slurm sends one value per partition, even if a QOS list multiplies their number.
        let choices = self.choices(job).into_iter().take(job.partitions.len());
        let priority = |(name, qos)| self.calculator().priority_as_choice(job, &name, qos);
        let is_stored = match job.base {
            JobBase::Pending => {
                job.hold != Hold::None && job.restarts > 0 && !job.reason_text.is_empty()
                    || job.reason == flurm_model::Reason::ReservationDeleted
            }
            _ => {
                job.hold == Hold::None
                    && !job.priority_fixed
                    && !self
                        .calculator()
                        .rules()
                        .is_some_and(|it| it.has(priority_flags::CALCULATE_RUNNING))
            }
        };
        let stored = job.details().choice_priorities.clone();
        if stored.as_ref().is_some_and(Vec::is_empty) && job.base != JobBase::Pending {
            return;
        }
        let stored = stored.filter(|all| is_stored && all.len() == job.partitions.len());
        info.priority_array = stored.unwrap_or_else(|| choices.map(priority).collect());
        info.priority_array_names = Some(joined(&self.partitions_by_tier(job)).into());
    }

    fn has_priority(&self, job: &Job, rules: &Multifactor) -> bool {
        let waits = job.base == JobBase::Pending;
        let is_suspended = job.gives_cpus_away() || job.has_ended_suspended();
        let runs = rules.has(priority_flags::CALCULATE_RUNNING) && !is_suspended;
        let always = rules.has(priority_flags::ACCRUE_ALWAYS);
        let is_eligible =
            self.cluster.eligible_time(job, self.now).is_some_and(|since| since <= self.now);
        (waits || runs)
            && job.hold == Hold::None
            && !job.is_unsatisfiable()
            && (always || is_eligible)
    }

    fn priority_of(
        &self,
        job: &Job,
        partition: &PartitionName,
        rules: &Multifactor,
    ) -> JobPriority {
        let computed = self.calculator().factors(job, partition);
        let direct = if computed.is_none() { f64::from(job.priority) } else { 0.0 };
        let factors = computed.unwrap_or_default();
        let is_weighed = !rules.tres.is_empty() && direct == 0.0;
        let tres = if is_weighed {
            resources(self.tracked().collect(), rules, &factors)
        } else {
            Vec::new()
        };
        let nice = if direct == 0.0 { job.spec.nice } else { 0 };
        JobPriority {
            account: job.spec.account.clone(),
            job: StepId::job(job.id.0).with_sluid(job.attempt.0),
            partition: Some(partition.to_string()),
            direct_prio: direct,
            age: factors.age,
            assoc: factors.assoc,
            fairshare: factors.fairshare,
            job_size: factors.size,
            partition_factor: factors.partition,
            qos_factor: factors.qos,
            site: NICE_OFFSET.wrapping_add_signed(job.spec.requests.site_factor),
            tres: tres.iter().map(|(_, part, _)| *part).collect(),
            tres_count: u32::try_from(tres.len()).unwrap_or(u32::MAX),
            tres_names: tres.iter().map(|(name, ..)| name.clone()).collect(),
            tres_weights: tres.iter().map(|(_, _, weight)| *weight).collect(),
            nice: NICE_OFFSET.wrapping_add_signed(nice),
            qos: job.spec.qos.clone().filter(|name| {
                self.cluster.qos_all().is_empty() || self.cluster.qos(name).is_some()
            }),
            user_id: job.spec.uid,
        }
    }
}

fn joined(names: &[PartitionName]) -> String {
    names.iter().map(PartitionName::as_str).collect::<Vec<_>>().join(",")
}

fn is_named(msg: &PriorityFactorsRequest, partition: &PartitionName) -> bool {
    let named = msg.partitions.as_deref().filter(|names| !names.is_empty());
    named.is_none_or(|names| names.split(',').any(|name| name == partition.as_str()))
}

/// Returns each TRES with its priority contribution and its weight.
fn resources(
    tracked: Vec<&str>,
    rules: &Multifactor,
    factors: &Factors,
) -> Vec<(String, f64, f64)> {
    let weighed = || rules.tres.iter().zip(&factors.tres);
    let others = rules.tres.iter().map(|(name, _)| name.as_str());
    let others = others.filter(|name| !tracked.contains(name));
    let names = tracked.iter().copied().chain(others);
    let row = |name: &str| {
        let found = weighed().find(|((weighed, _), _)| weighed == name);
        let (part, weight) =
            found.map_or((0.0, 0.0), |((_, weight), part)| (*part, *weight as f64 / 1_000.0));
        (name.to_owned(), part, weight)
    };
    names.map(row).collect()
}
