//! The limits that refuse a submission.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time, work};

use super::{CheckedLimits, LimitUsage};
use crate::{Cluster, Errno, Job, JobSpec, Limit, PartitionName, Refusal, enforce};

/// Jobs about to count against the submit limits of an association or QOS.
#[derive(Clone, Copy)]
pub(crate) enum Incoming<'a> {
    /// This many new jobs or array tasks.
    Submitted(u32),
    /// Existing jobs, with the number of tasks moved from each record.
    Moved(&'a BTreeMap<JobId, u32>),
}

impl Incoming<'_> {
    fn count(self) -> u32 {
        match self {
            Self::Submitted(count) => count,
            Self::Moved(records) => records.values().sum(),
        }
    }

    fn taken_from(self, job: JobId) -> u32 {
        match self {
            Self::Submitted(_) => 0,
            Self::Moved(records) => records.get(&job).copied().unwrap_or(0),
        }
    }
}

impl Cluster {
    /// The longest time limit that `MaxTRESMinsPerJob` allows a job, if at least a minute
    /// (`_validate_time_limit`).
    pub(crate) fn minutes_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u32> {
        let accounting = &self.settings.accounting;
        if !accounting.is_current() || accounting.enforce & enforce::LIMITS == 0 {
            return None;
        }
        let of_qos = self.applicable_qos(spec, partition).into_iter();
        let of_qos = of_qos
            .flat_map(|at| self.absolute_limits(&self.qos_all()[at]).max_tres_mins_per_job.clone());
        let own = self.association_for(spec.uid, spec.account.as_deref(), partition).into_iter();
        let up = own.flat_map(|own| self.associations_up(own));
        let all = of_qos
            .chain(up.flat_map(|at| self.associations()[at].limits.max_tres_mins_per_job.clone()));
        let mut asked = self.minimum_tres(spec);
        asked.billing = self.billing(partition, &asked);
        let mut checked = CheckedLimits::default();
        let nearest = all.filter(|(name, _)| checked.first("mins_per_job", name));
        let minutes = nearest.filter_map(|(name, most)| most.checked_div(asked.of(&name))).min()?;
        u32::try_from(minutes).ok().filter(|minutes| *minutes > 0)
    }

    /// Checks the submit limits, which also count pending jobs (`_acct_policy_validate`).
    pub(crate) fn check_submit_limits(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        new: Incoming<'_>,
    ) -> Result<(), Refusal> {
        let is_enforced = self.settings.accounting.enforce & enforce::LIMITS != 0;
        if !is_enforced || self.associations().is_empty() {
            return Ok(());
        }
        let mut checked = CheckedLimits::default();
        for at in self.applicable_qos(spec, partition) {
            let (qos, name) = (&self.qos_all()[at], &self.qos_all()[at].name);
            let of_qos = |job: &Job| self.applicable_qos(&job.spec, &job.partition).contains(&at);
            let limits = &qos.limits;
            let account = |job: &Job| of_qos(job) && job.spec.account == spec.account;
            let first = |limit: Option<u32>, kind, checked: &mut CheckedLimits| {
                limit.filter(|_| checked.first(kind, ""))
            };
            let most = first(limits.grp_submit, "grp", &mut checked);
            self.check_submit_limit(most, new, name, None, of_qos)?;
            let most = first(limits.max_submit_per_account, "account", &mut checked);
            self.check_submit_limit(most, new, name, None, account)?;
            let most = first(limits.max_submit, "own", &mut checked);
            self.check_submit_limit(most, new, name, Some(spec.uid), of_qos)?;
        }
        let found = self.association_for(spec.uid, spec.account.as_deref(), partition);
        let Some(own) = found else { return Ok(()) };
        let grp_checked = checked.has("grp", "");
        for at in self.associations_up(own) {
            let one = &self.associations()[at];
            let below = |job: &Job| {
                let found = self.association_of(job);
                found.is_some_and(|found| self.associations_up(found).any(|up| up == at))
            };
            if !grp_checked {
                self.check_submit_limit(one.limits.grp_submit, new, &one.account, None, below)?;
            }
            if !checked.has("account", "") {
                let mine = |job: &Job| self.association_of(job) == Some(own);
                let most = one.limits.max_submit.filter(|_| checked.first("own", ""));
                self.check_submit_limit(most, new, &one.account, Some(spec.uid), mine)?;
            }
        }
        Ok(())
    }

    /// With a `DenyOnLimit` QOS, refuses a job that exceeds a limit on its own.
    pub(crate) fn check_limits_alone(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
    ) -> Result<(), Refusal> {
        let denies = |at: usize| self.qos_all()[at].flags.iter().any(|flag| flag == "denyonlimit");
        if !self.applicable_qos(spec, partition).into_iter().any(denies) {
            return Ok(());
        }
        let limit = spec.time_limit.unwrap_or(Limit::Unlimited);
        let alone = LimitUsage::idle(self, Time::default());
        match alone.refuses(spec, partition, self.minimum_tres(spec), limit) {
            Some(reason) => Err(Refusal::new(Errno::AccountingPolicy, reason.text())),
            None => Ok(()),
        }
    }

    /// Checks one limit on the jobs that `counts` selects among those of `owner`, or of everybody.
    fn check_submit_limit(
        &self,
        limit: Option<u32>,
        new: Incoming<'_>,
        name: &str,
        owner: Option<u32>,
        counts: impl Fn(&Job) -> bool,
    ) -> Result<(), Refusal> {
        let Some(most) = limit else { return Ok(()) };
        let candidates = match owner {
            Some(uid) => self.index.users.get(&uid).map_or(0, |user| user.tasks),
            None => self.index.jobs_with_tasks,
        };
        if candidates + u64::from(new.count()) <= u64::from(most) {
            return Ok(());
        }
        let live = |job: &&Job| {
            work::tick();
            !job.base.is_terminal() && counts(job)
        };
        let staying = |job: &Job| job.tasks_waiting().max(1).saturating_sub(new.taken_from(job.id));
        let jobs: u32 = match owner {
            Some(uid) => self.jobs_of_user(uid).filter(live).map(staying).sum(),
            None => self.jobs.values().filter(live).map(staying).sum(),
        };
        if jobs.saturating_add(new.count()) > most {
            let text = format!("{name} is limited to {most} pending and running jobs");
            return Err(Refusal::new(Errno::AccountingPolicy, text));
        }
        Ok(())
    }
}
