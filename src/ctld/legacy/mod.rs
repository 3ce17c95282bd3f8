//! The rules of release 0.2.0 that an upgraded cluster keeps, also after `finalize`.
//!
//! The leader of a cluster that [predates](Cluster::predates_limits) cluster version 22 keeps the
//! rules whose successors would reorder the queue or widen access.

#[cfg(test)]
mod tests;

use flurm_conf::Conf;
use flurm_model::{Cluster, Errno, JobSpec, PartitionConf, Refusal, Settings};

/// Whether the files leave multifactor priorities without anything to order jobs by.
fn is_unweighted(conf: &Conf) -> bool {
    crate::config::multifactor(conf).is_some_and(|rules| !rules.has_weights())
        && !conf.has_site_factor_lua()
}

/// Keeps `priority/basic` in the `settings` of `conf` if it is in force by the default of 0.2.0.
/// Returns whether it did.
pub fn keep_basic_priority(cluster: &Cluster, conf: &Conf, settings: &mut Settings) -> bool {
    let keeps = cluster.is_configured()
        && cluster.predates_limits()
        && cluster.settings().priority.is_none()
        && has_default_priority(conf);
    if keeps {
        settings.priority = None;
    }
    keeps
}

/// Whether 0.2.0 reads the files as `priority/basic`, and later releases as `priority/multifactor`.
fn has_default_priority(conf: &Conf) -> bool {
    !conf.is_set("PriorityType") && is_unweighted(conf)
}

/// Whether the files differ only by their `PriorityType` line from some for which
/// [`keep_basic_priority`] applies. Both give the same settings, but must not share a digest.
pub fn chooses_unweighted_multifactor(conf: &Conf) -> bool {
    conf.is_set("PriorityType") && is_unweighted(conf)
}

/// Applies `AllowAccounts` and `DenyAccounts` by the account's own name, whether or not
/// associations are enforced.
pub(crate) fn check_account(
    cluster: &Cluster,
    spec: &JobSpec,
    conf: &PartitionConf,
) -> Result<(), Refusal> {
    let lists = |names: &[String]| {
        let account = spec.account.as_deref();
        account.is_some_and(|account| names.iter().any(|name| name.eq_ignore_ascii_case(account)))
    };
    let (allowed, denied) = (&conf.allow_accounts, &conf.deny_accounts);
    let is_allowed = if allowed.is_empty() { !lists(denied) } else { lists(allowed) };
    if is_allowed || !cluster.predates_limits() {
        return Ok(());
    }
    let text = format!("partition {} does not allow this account", conf.name);
    Err(Refusal::new(Errno::ESLURM_INVALID_ACCOUNT, text))
}
