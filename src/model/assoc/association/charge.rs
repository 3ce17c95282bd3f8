//! Charging the usage of jobs to associations and QOS.

use std::cell::LazyCell;

use flurm_base::{JobId, Span, Time};
use flurm_conf::associations::{Qos, qos_flags};

use super::{Key, key_of};
use crate::assoc::usage::{Rates, Real, Usage};
use crate::{Amounts, CLUSTER_VERSION_LIMITS, Cluster, Job, JobSpec, legacy};

fn last_reset(usage: Option<&Usage>) -> Time {
    usage.map(Usage::reset).unwrap_or_default()
}

impl Cluster {
    /// Usage per second of a job's allocation.
    pub(crate) fn rates(&self, job: &Job) -> Rates {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::rates(self, job);
        }
        let mut amounts = Amounts::held(job);
        amounts.billing = self.job_billing(&job.spec, &job.partition, &amounts);
        let exact = self.exact_job_billing(&job.spec, &job.partition, &amounts);
        let whole = amounts.of("billing");
        amounts.billing = whole * 1_000;
        Rates {
            amounts,
            factor: self.usage_factor(&job.spec),
            fraction: Real::new(exact - whole as f64),
        }
    }

    /// The `UsageFactor` of a job's QOS, in thousandths.
    pub(crate) fn usage_factor(&self, spec: &JobSpec) -> u64 {
        let qos = spec.qos.as_deref().and_then(|name| self.qos(name));
        qos.map_or(1_000, |qos| u64::from(qos.usage_thousandths))
    }

    /// The interval for which a job is yet to be charged up to `now`. As in Slurm, it includes
    /// suspensions.
    fn charged_run(&self, job: &Job, now: Time) -> Option<(Time, Time)> {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::charged_run(self, job, now);
        }
        Some((job.start?.max(self.charged_until(job).unwrap_or_default()), now))
    }

    /// Like [`Self::use_counts_since`], for a QOS: `NoDecay` also exempts it from periodic resets.
    fn qos_counts_since(&self, qos: &str, at: Time) -> Time {
        let stays = self.qos(qos).is_some_and(|qos| qos.has(qos_flags::NO_DECAY));
        if stays && self.settings.accounting.is_current() {
            Time::default()
        } else {
            self.use_counts_since(at)
        }
    }

    /// Charges a finished attempt to its association, that association's ancestors and its QOS.
    /// `until` is the time of a resize, or includes a last suspension, which follows the end time.
    pub(crate) fn charge_usage(&mut self, id: JobId, until: Option<Time>) {
        let job = &self.jobs[&id];
        self.charge_at_rates(id, until, &self.rates(job), self.charged_qos(job));
    }

    /// The names of the job's QOS and of its partition's.
    pub(super) fn charged_qos(&self, job: &Job) -> Vec<String> {
        let all = self.applicable_qos(&job.spec, &job.partition).into_iter();
        all.map(|at| self.qos_all()[at].name.clone()).collect()
    }

    pub(super) fn charge_at_rates(
        &mut self,
        id: JobId,
        until: Option<Time>,
        rates: &Rates,
        qos: Vec<String>,
    ) {
        let job = &self.jobs[&id];
        let Some((start, end)) = job.end.max(until).and_then(|end| self.charged_run(job, end))
        else {
            return;
        };
        let up = self.association_of(job).into_iter().flat_map(|at| self.associations_up(at));
        let keys: Vec<Key> = up.map(|at| key_of(&self.associations()[at])).collect();
        let (since, half_life) = (self.use_counts_since(end), self.half_life());
        let from =
            start.max(since).max(last_reset(keys.first().and_then(|key| self.usage.get(key))));
        let used = Usage::of_run(from.min(end), end, rates, half_life);
        for key in keys {
            let sum = self.usage.entry(key).or_default();
            *sum = sum.since(since).plus(&used, half_life);
        }
        for name in qos {
            let half_life = self.half_life_of(&name);
            let since = self.qos_counts_since(&name, end);
            let from = start.max(since).max(last_reset(self.qos_usage.get(&name))).min(end);
            let used = Usage::of_run(from, end, rates, half_life);
            let sum = self.qos_usage.entry(name).or_default();
            *sum = sum.since(since).plus(&used, half_life);
        }
    }

    /// Drops usage that has decayed to zero, so that entries of deleted associations disappear.
    pub(crate) fn purge_decayed_usage(&mut self, at: Time) {
        let half_life = self.half_life();
        let since = self.use_counts_since(at);
        // A reset matters as long as a job that started before it is running.
        let (holding, jobs) = (&self.index.holding, &self.jobs);
        let first = LazyCell::new(|| holding.iter().filter_map(|id| jobs[id].start).min());
        let matters = |usage: &Usage| first.is_some_and(|first| first < usage.reset());
        super::retain(&mut self.usage, |_, usage| {
            !usage.since(since).decayed(at, half_life).is_gone() || matters(usage)
        });
        let mut all = std::mem::take(&mut self.qos_usage);
        all.retain(|name, usage| {
            let since = self.qos_counts_since(name, at);
            !usage.since(since).decayed(at, self.half_life_of(name)).is_gone() || matters(usage)
        });
        self.qos_usage = all;
    }

    /// The usage half-life of a QOS; zero (no decay) with the `NoDecay` flag.
    fn half_life_of(&self, qos: &str) -> Span {
        let stays = self.qos(qos).is_some_and(|qos| qos.flags.iter().any(|flag| flag == "nodecay"));
        if stays { Span(0) } else { self.half_life() }
    }

    /// The start of the current `PriorityUsageResetPeriod`; earlier usage is ignored.
    pub(super) fn use_counts_since(&self, at: Time) -> Time {
        let reset = self.settings.priority.as_ref().and_then(|rules| rules.reset);
        reset.map_or(Time::default(), |reset| reset.began(at, &self.settings.zone))
    }

    /// Usage of each QOS at `now`, including running jobs, indexed like [`Self::qos_all`].
    pub(crate) fn qos_usage_at(&self, now: Time) -> Vec<Usage> {
        let known = |qos: &Qos| {
            let since = self.qos_counts_since(&qos.name, now);
            let used = self.qos_usage.get(&qos.name).cloned().unwrap_or_default();
            used.since(since).decayed(now, self.half_life_of(&qos.name))
        };
        let mut all: Vec<Usage> = self.qos_all().iter().map(known).collect();
        for job in self.holding().filter(|job| job.end.is_none()) {
            let Some((start, end)) = self.charged_run(job, now) else { continue };
            let rates = self.rates(job);
            for at in self.applicable_qos(&job.spec, &job.partition) {
                let name = &self.qos_all()[at].name;
                let half_life = self.half_life_of(name);
                let start = start.max(self.qos_counts_since(name, now)).max(all[at].reset());
                let used = Usage::of_run(start, end.max(start), &rates, half_life);
                all[at] = all[at].plus(&used, half_life);
            }
        }
        all
    }

    pub(crate) fn half_life(&self) -> Span {
        self.settings.priority.as_ref().map_or(Span(0), |rules| rules.half_life)
    }

    /// `TRESRunMins` of sshare in seconds, for each association and each of `names`. As in Slurm,
    /// it falls once per `PriorityCalcPeriod`, and no time limit counts as `INFINITE` minutes.
    pub fn run_seconds(&self, now: Time, names: &[&str]) -> Vec<Vec<u64>> {
        let period = self.settings.priority.as_ref().map(|rules| rules.period.as_secs().max(1));
        let mut all = vec![vec![0_u64; names.len()]; self.associations().len()];
        for job in self.holding().filter(|job| job.end.is_none()) {
            let Some((start, own)) = job.start.zip(self.association_of(job)) else { continue };
            let ran = period.map_or(0, |period| now.since(start).as_secs() / period * period);
            let left = (u64::from(job.time_limit.or(u32::MAX)) * 60).saturating_sub(ran);
            let rates = self.rates(job);
            let left = left.saturating_mul(rates.factor) / 1_000;
            for at in self.associations_up(own) {
                for (sum, name) in all[at].iter_mut().zip(names) {
                    *sum = sum.saturating_add(rates.amounts.of(name).saturating_mul(left));
                }
            }
        }
        all
    }

    /// Usage of each association at `now`, including running jobs, indexed like
    /// [`Self::associations`].
    pub fn usage_at(&self, now: Time) -> Vec<Usage> {
        let (since, half_life) = (self.use_counts_since(now), self.half_life());
        let list = &self.settings.accounting.associations.list;
        let known = |one| self.usage.get(&key_of(one)).cloned().unwrap_or_default();
        let mut all: Vec<Usage> =
            list.iter().map(|one| known(one).since(since).decayed(now, half_life)).collect();
        if list.is_empty() {
            return all;
        }
        for job in self.holding().filter(|job| job.end.is_none()) {
            let Some(((start, end), at)) = self.charged_run(job, now).zip(self.association_of(job))
            else {
                continue;
            };
            let start = start.max(since).max(all[at].reset());
            let used = Usage::of_run(start, end.max(start), &self.rates(job), half_life);
            for at in self.associations_up(at) {
                all[at] = all[at].plus(&used, half_life);
            }
        }
        // After the clock has gone back, some rows are already decayed beyond `now`. They are only
        // comparable at one time.
        if self.version() >= crate::CLUSTER_VERSION_LIMITS
            && let Some(latest) = all.iter().map(Usage::at).max().filter(|latest| *latest > now)
        {
            all.iter_mut().for_each(|usage| *usage = usage.decayed(latest, half_life));
        }
        all
    }
}
