//! The effects of a QOS on partition limits, backfill and its own relative limits.

use std::borrow::Cow;

use flurm_conf::associations::{Limits, Qos, Tres, qos_flags};

use crate::{Amounts, Cluster, JobSpec, Limit, PartitionConf, PartitionName, enforce};

/// The limits of a partition from which a job's QOS exempts it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exemptions {
    /// `PartitionTimeLimit`.
    pub time_max: bool,
    /// `PartitionMinNodes`.
    pub nodes_min: bool,
    /// `PartitionMaxNodes`.
    pub nodes_max: bool,
}

impl Exemptions {
    /// The partition's `MaxTime` for the job.
    pub fn time_max(self, conf: &PartitionConf) -> Limit {
        if self.time_max { Limit::Unlimited } else { conf.time_max }
    }

    /// The partition's `MinNodes` for the job.
    pub fn nodes_min(self, conf: &PartitionConf) -> u32 {
        if self.nodes_min { 0 } else { conf.nodes_min }
    }

    /// The partition's `MaxNodes` for the job.
    pub fn nodes_max(self, conf: &PartitionConf) -> Limit {
        if self.nodes_max { Limit::Unlimited } else { conf.nodes_max }
    }
}

impl Cluster {
    /// A job's QOS, unless the configuration predates the flags that it could have.
    pub(crate) fn flagged_qos(&self, spec: &JobSpec) -> Option<&Qos> {
        self.qos(spec.qos.as_deref().filter(|_| self.settings.accounting.is_current())?)
    }

    /// The partition limits that do not apply to a job.
    pub fn exemptions(&self, spec: &JobSpec) -> Exemptions {
        self.flagged_qos(spec).map_or_else(Exemptions::default, |qos| Exemptions {
            time_max: qos.has(qos_flags::PARTITION_TIME_LIMIT),
            nodes_min: qos.has(qos_flags::PARTITION_MIN_NODES),
            nodes_max: qos.has(qos_flags::PARTITION_MAX_NODES),
        })
    }

    /// Whether backfill may reserve resources for a pending job (`NoReserve`, `MinPrioThreshold`).
    pub fn may_reserve(&self, spec: &JobSpec, partition: &PartitionName, priority: u32) -> bool {
        if self.flagged_qos(spec).is_some_and(|qos| qos.has(qos_flags::NO_RESERVE)) {
            return false;
        }
        if !self.index.directory.has_priority_thresholds
            || self.settings.accounting.enforce & enforce::LIMITS == 0
        {
            return true;
        }
        self.nearest_limit(spec, partition, |limits| limits.min_priority)
            .is_none_or(|least| priority >= least)
    }

    /// The limits of a QOS. With `Relative`, TRES limits are percentages of the partition that has
    /// this QOS, or else of the cluster.
    pub fn absolute_limits<'q>(&self, qos: &'q Qos) -> Cow<'q, Limits> {
        if !qos.has(qos_flags::RELATIVE) || !self.settings.accounting.is_current() {
            return Cow::Borrowed(&qos.limits);
        }
        let has_it = |name: &str| name.eq_ignore_ascii_case(&qos.name);
        let own = self.partitions().find(|one| one.conf.qos.as_deref().is_some_and(has_it));
        let all = own.map_or_else(|| self.total_tres(), |one| self.partition_tres(&one.conf));
        let scale = |table: &Tres| -> Tres {
            let part = |(name, percent): &(String, u64)| {
                (name.clone(), all.of(name).saturating_mul(*percent.min(&100)) / 100)
            };
            table.iter().map(part).collect()
        };
        let limits = &qos.limits;
        Cow::Owned(Limits {
            grp_tres: scale(&limits.grp_tres),
            grp_tres_mins: scale(&limits.grp_tres_mins),
            grp_tres_run_mins: scale(&limits.grp_tres_run_mins),
            max_tres_per_job: scale(&limits.max_tres_per_job),
            max_tres_per_node: scale(&limits.max_tres_per_node),
            max_tres_per_user: scale(&limits.max_tres_per_user),
            max_tres_per_account: scale(&limits.max_tres_per_account),
            max_tres_mins_per_job: scale(&limits.max_tres_mins_per_job),
            min_tres_per_job: scale(&limits.min_tres_per_job),
            max_tres_run_mins: scale(&limits.max_tres_run_mins),
            max_tres_run_mins_per_account: scale(&limits.max_tres_run_mins_per_account),
            ..limits.clone()
        })
    }

    /// The TRES of a partition's nodes, with their billing and the cluster's licenses.
    pub fn partition_tres(&self, conf: &PartitionConf) -> Amounts {
        let nodes = conf.nodes.iter().filter_map(|name| self.node(name));
        let mut all = self.with_all_licenses(Amounts::of_nodes(self, nodes, true));
        all.billing = self.billing(&conf.name, &all);
        all
    }

    fn total_tres(&self) -> Amounts {
        let mut all = self.with_all_licenses(Amounts::of_nodes(self, self.nodes(), true));
        all.billing =
            self.nodes().map(|node| self.node_tres(node).billing).fold(0, u64::saturating_add);
        all
    }

    fn with_all_licenses(&self, mut all: Amounts) -> Amounts {
        let named = |one: crate::License<'_>| {
            (format!("license/{}", one.name.to_ascii_lowercase()), one.total.into())
        };
        all.others.extend(self.licenses().map(named));
        all
    }
}
