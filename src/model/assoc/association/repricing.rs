//! Changes of prices while jobs run, from cluster version 22.
//!
//! A running job's usage is derived from its start time, so a new price would apply to its past. As
//! in Slurm, the job keeps its billing, and a new `UsageFactor` or partition QOS counts from then on.

use flurm_base::{JobId, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::job::details::{FixedBilling, Float};
use crate::{
    Amounts, CLUSTER_VERSION_DETAILS, Cluster, Event, Job, JobSpec, Operation, PartitionName,
};

impl Cluster {
    /// The billing of a job that is allocated `held`, without rounding.
    pub fn exact_job_billing(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        held: &Amounts,
    ) -> f64 {
        let fixed = spec.requests.details.fixed_billing.map(|it| it.allocated.0);
        fixed.or_else(|| self.weighted_billing(partition, held)).unwrap_or(held.cpus as f64)
    }

    /// [`Self::exact_job_billing`] in thousandths.
    pub fn job_billing(&self, spec: &JobSpec, partition: &PartitionName, held: &Amounts) -> u64 {
        (self.exact_job_billing(spec, partition, held) * 1_000.0).round() as u64
    }

    /// Runs the handler of `operation`. If that changes a price, past usage keeps the earlier one.
    pub(crate) fn dispatch_and_reprice(
        &mut self,
        cx: &mut Context<'_>,
        operation: &Operation,
    ) -> Outcome {
        let sets_prices = matches!(
            operation,
            Operation::Configure { .. }
                | Operation::OfAssociations { .. }
                | Operation::UpdatePartition { .. }
        );
        let earlier =
            (sets_prices && self.holding_count() > 0).then(|| Box::new(self.rules_only()));
        let outcome = self.dispatch(cx, operation);
        earlier.inspect(|earlier| self.keep_earlier_prices(cx, earlier));
        outcome
    }

    fn prices(&self) -> impl PartialEq {
        let factors = self.qos_all().iter().map(|qos| (&qos.name, qos.usage_thousandths));
        let partitions =
            self.partitions().map(|it| (&it.conf.name, &it.conf.billing_weights, &it.conf.qos));
        (
            Vec::from_iter(factors),
            Vec::from_iter(partitions),
            self.settings.priority.as_ref().map(|rules| (rules.flags, rules.resets_now)),
        )
    }

    /// Keeps the running jobs' usage up to `at` as the `earlier` rules have counted it.
    fn keep_earlier_prices(&mut self, cx: &mut Context<'_>, earlier: &Self) {
        if earlier.prices() == self.prices() {
            return;
        }
        for id in Vec::from_iter(self.holding().filter(|job| job.end.is_none()).map(|job| job.id)) {
            if self.fix_billing(cx.at, id, earlier) | self.charge_past(cx.at, id, earlier) {
                cx.events.push(Event::JobChanged(id));
            }
        }
    }

    /// Returns whether the job's billing would have changed.
    fn fix_billing(&mut self, at: Time, id: JobId, earlier: &Self) -> bool {
        let job = &self.jobs[&id];
        let held = Amounts::held(job);
        let [old, new] =
            [earlier, self].map(|it| it.exact_job_billing(&job.spec, &job.partition, &held));
        let is_changed = old.to_bits() != new.to_bits();
        if is_changed {
            let requested = earlier.billing(
                job.spec.partitions.first().unwrap_or(&job.partition),
                &self.requested_tres(job),
            );
            let billing = FixedBilling { allocated: Float(old), requested };
            self.change_details(at, id, |it| it.set_fixed_billing(Some(billing)));
        }
        is_changed
    }

    /// The end of the time for which the job has been charged, if that precedes its own.
    pub(super) fn charged_until(&self, job: &Job) -> Option<Time> {
        let before_upgrade = job.details().charged_until;
        self.job_history(job.id)
            .and_then(|it| it.charged_until)
            .max(before_upgrade)
            .max(job.resized)
    }

    /// Returns whether the job has another `UsageFactor` or is charged to other QOS.
    fn charge_past(&mut self, at: Time, id: JobId, earlier: &Self) -> bool {
        let job = &self.jobs[&id];
        let [old, new] =
            [earlier, self].map(|it| (it.usage_factor(&job.spec), it.charged_qos(job)));
        let is_changed = old != new;
        if is_changed {
            let until = self.charged_until(job).map_or(at, |until| until.max(at));
            self.charge_at_rates(id, Some(until), &earlier.rates(job), old.1);
            match self.version() < CLUSTER_VERSION_DETAILS {
                true => self.change_details(at, id, |it| it.set_charged_until(Some(until))),
                false => self.change_history(at, id, |history| history.charged_until = Some(until)),
            }
        }
        is_changed
    }
}
