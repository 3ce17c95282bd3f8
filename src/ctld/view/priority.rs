//! Priority factors of pending jobs, for sprio.

use std::collections::BTreeSet;

use flurm_model::{Factors, Hold, Job, JobBase, Multifactor, PartitionName, priority_flags};
use flurm_wire::messages::{JobPriority, PriorityFactorsRequest, PriorityFactorsResponse};
use flurm_wire::{List, Message, StepId};

use crate::access::visibility::Visibility;
use crate::job::submit::NICE_OFFSET;
use crate::listing::select::{Records, Scope};
use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// Lists the factors of each eligible job in each of its partitions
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
            let partitions = job.partitions.iter().filter(|name| is_named(msg, name));
            partitions.map(move |name| self.priority_of(job, name, rules))
        }))
    }

    fn has_priority(&self, job: &Job, rules: &Multifactor) -> bool {
        let waits = job.base == JobBase::Pending;
        let runs = rules.has(priority_flags::CALCULATE_RUNNING) && !job.base.is_terminal();
        let always = rules.has(priority_flags::ACCRUE_ALWAYS);
        let is_eligible = job.eligible.is_some_and(|since| since <= self.now);
        (waits || runs) && job.hold == Hold::None && (always || is_eligible)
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
            qos: job.spec.qos.clone(),
            user_id: job.spec.uid,
        }
    }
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
