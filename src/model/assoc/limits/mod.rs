//! The limits of associations, QOS and partitions (acct_policy.c).
//!
//! A QOS limit overrides the same association limit. The partition's QOS overrides the job's,
//! unless the job's has the `OverPartQOS` flag. `Grp` limits apply at an association and all its
//! ancestors; other limits come from the nearest association that sets them. `bounds` applies
//! these rules, and each check lists the kinds of limits that it reads in Slurm's order.

pub(crate) mod bounds;
mod exhausted;
mod grants;
mod held;
mod partition;
#[cfg(test)]
mod policy_tests;
pub(crate) mod reasons;
mod recheck;
mod runnable;
mod submission;
pub(crate) mod submitted;
#[cfg(test)]
mod tests;
mod time_limit;
mod violation;

use flurm_conf::associations::Limits;

pub use held::LimitUsage;
pub use runnable::JobLimits;
pub(crate) use submission::Occasion;
pub use violation::{LimitOwner, LimitViolation};

use crate::{Cluster, JobSpec, PartitionName};

impl Cluster {
    /// Indexes of the QOS that apply to a job, in order of precedence
    /// (`acct_policy_set_qos_order`).
    pub(crate) fn applicable_qos(&self, spec: &JobSpec, partition: &PartitionName) -> Vec<usize> {
        let place = |name: &str| self.qos_all().iter().position(|qos| qos.name == name);
        let own = spec.qos.as_deref().and_then(place);
        let conf = self.partition(partition).map(|partition| &partition.conf);
        let of_partition = conf.and_then(|conf| conf.qos.as_deref());
        let of_partition = of_partition.and_then(|name| place(&name.to_ascii_lowercase()));
        let own_first =
            own.is_some_and(|at| self.qos_all()[at].flags.iter().any(|flag| flag == "overpartqos"));
        let order = if own_first { [own, of_partition] } else { [of_partition, own] };
        let mut all: Vec<usize> = order.into_iter().flatten().collect();
        all.dedup();
        all
    }

    /// A limit from the first QOS or association that sets it.
    pub(crate) fn nearest_limit(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        limit: impl Fn(&Limits) -> Option<u32>,
    ) -> Option<u32> {
        let of_qos = self.applicable_qos(spec, partition).into_iter();
        let of_qos = of_qos.map(|at| &self.qos_all()[at].limits);
        let own = self.association_for(spec.uid, spec.account.as_deref(), partition).into_iter();
        let up = own.flat_map(|own| self.associations_up(own));
        of_qos.chain(up.map(|at| &self.associations()[at].limits)).find_map(limit)
    }
}
