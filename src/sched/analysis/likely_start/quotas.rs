//! The licenses and the limits of associations and QOS that a job shares with others.

use flurm_base::Time;
use flurm_base::license::LicenseList;
use flurm_model::{Amounts, Cluster, JobSpec, Limit, LimitUsage, PartitionName, Reason};

/// The number of quotas that a forecast follows: those in the greatest demand.
pub(super) const QUOTAS_MAX: usize = 3;

pub(super) struct Quotas<'c> {
    spec: &'c JobSpec,
    partition: &'c PartitionName,
    /// The jobs that have been measured.
    ledger: LimitUsage<'c>,
    limits: Vec<(u64, u64)>,
    licenses: Vec<(String, u32)>,
}

impl<'c> Quotas<'c> {
    /// `None` if a limit or a spent budget keeps the job from starting even after all others.
    pub(super) fn of(
        cluster: &'c Cluster,
        now: Time,
        (spec, partition): (&'c JobSpec, &'c PartitionName),
        limit: Limit,
    ) -> Option<Self> {
        let refusal = |ledger: &LimitUsage<'_>| {
            let limits = ledger.of_job(spec, partition, Some(limit));
            limits.before_selection(false).or_else(|| limits.on_any_nodes())
        };
        let ledger = LimitUsage::idle(cluster);
        let is_spent = refusal(&LimitUsage::new(cluster, now))
            .is_some_and(|it| matches!(it.name, "GrpWall" | "GrpTRESMins"));
        (!is_spent && refusal(&ledger).is_none()).then_some(())?;
        let total = |(name, _): (String, u32)| {
            let total = cluster.licenses().find(|it| it.name == name)?.total;
            Some((name, total))
        };
        let licenses = licenses_of(spec).into_iter().filter_map(total).collect();
        let limits = ledger.of_job(spec, partition, None).shared();
        Some(Self { spec, partition, ledger, limits, licenses })
    }

    pub(super) fn capacities(&self) -> Vec<f64> {
        let licenses = self.licenses.iter().map(|(_, total)| f64::from(*total));
        self.limits.iter().map(|(limit, _)| *limit as f64).chain(licenses).collect()
    }

    /// A running job's usage of each limit and license.
    pub(super) fn measure(
        &mut self,
        (spec, partition): (&JobSpec, &PartitionName),
        amounts: impl FnOnce() -> Amounts,
        limit: Limit,
    ) -> Vec<f64> {
        let mut used = Vec::new();
        if !self.limits.is_empty() {
            self.ledger.start(spec, partition, amounts(), limit);
            let after = self.ledger.of_job(self.spec, self.partition, None).shared();
            used.extend(after.iter().zip(&self.limits).map(|(new, old)| (new.1 - old.1) as f64));
            self.limits = after;
        }
        let own = if self.licenses.is_empty() { Vec::new() } else { licenses_of(spec) };
        let count = |name: &String| own.iter().find(|it| it.0 == *name).map_or(0, |it| it.1);
        used.extend(self.licenses.iter().map(|(name, _)| f64::from(count(name))));
        used
    }
}

/// Whether a job waits for a quota.
pub(super) fn is_quota(reason: Reason) -> bool {
    reason.is_limit() || reason == Reason::Licenses
}

/// Of alternatives, none counts.
fn licenses_of(spec: &JobSpec) -> Vec<(String, u32)> {
    let list = spec.requests.licenses.as_deref().and_then(LicenseList::parse);
    list.filter(|list| !list.any).map_or_else(Vec::new, |list| list.items)
}
