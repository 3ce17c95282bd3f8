//! Access control. This file has the partition rules, checked when a job is submitted or moved.
//!
//! Unlike in Slurm, every partition in a job's list must admit it, so that a job never stays
//! pending in a partition that cannot run it.

pub(crate) mod identity;
pub(crate) mod job;
#[cfg(test)]
mod role_tests;
pub(crate) mod rpc;
pub mod submit_host;
pub(crate) mod token;
pub(crate) mod visibility;

use flurm_model::{Cluster, Errno, PartitionConf, PartitionName};
use flurm_wire::Errno as WireErrno;

use crate::access::identity::Identity;
use crate::refused::Refused;

/// The job attributes that partition access rules check.
pub(crate) struct Applicant<'a> {
    /// The sender of the request.
    pub caller: Identity,
    /// The job's owner.
    pub owner_uid: u32,
    /// Names of the owner's groups.
    pub groups: &'a [String],
    /// The requested account.
    pub account: Option<&'a str>,
    /// The requested QOS.
    pub qos: Option<&'a str>,
    /// The sender's host; see [`submit_host`].
    pub host: Option<&'a str>,
}

/// Refuses the job unless all of `names` (or the default partition, if empty) admit it. Unknown
/// partitions are skipped; applying the command refuses them with Slurm's error.
pub(crate) fn check(
    cluster: &Cluster,
    names: &[PartitionName],
    applicant: &Applicant<'_>,
) -> Result<(), Refused> {
    let default = cluster.partition_default().filter(|_| names.is_empty());
    let named = names.iter().filter_map(|name| cluster.partition(name));
    for partition in named.chain(default) {
        admits(cluster, &partition.conf, applicant)?;
    }
    Ok(())
}

/// Returns whether any partition sets `AllowGroups`.
pub(crate) fn uses_allow_groups(cluster: &Cluster) -> bool {
    cluster.partitions().any(|partition| !partition.conf.allow_groups.is_empty())
}

fn admits(
    cluster: &Cluster,
    conf: &PartitionConf,
    applicant: &Applicant<'_>,
) -> Result<(), Refused> {
    let name = &conf.name;
    if conf.reservation_required {
        let text = format!("partition {name} is for reservations only");
        return Err(Refused::because(Errno::AccessDenied.number(), text));
    }
    check_user(cluster, conf, applicant.caller, applicant.owner_uid, applicant.groups)?;
    submit_host::check(conf, applicant.host)?;
    if !passes(applicant.account, &conf.allow_accounts, &conf.deny_accounts) {
        let text = format!("partition {name} does not allow this account");
        return Err(Refused::because(WireErrno::ESLURM_INVALID_ACCOUNT.0, text));
    }
    if !passes(applicant.qos, &conf.allow_qos, &conf.deny_qos) {
        let text = format!("partition {name} does not allow this QOS");
        return Err(Refused::because(WireErrno::ESLURM_INVALID_QOS.0, text));
    }
    Ok(())
}

/// Checks the user-based rules: `RootOnly`, `DisableRootJobs` and `AllowGroups`.
pub(crate) fn check_user(
    cluster: &Cluster,
    conf: &PartitionConf,
    caller: Identity,
    owner_uid: u32,
    groups: &[String],
) -> Result<(), Refused> {
    let settings = cluster.settings();
    let name = &conf.name;
    if conf.root_only && !caller.is_slurm_user(settings) {
        let text = format!("partition {name} is for root and SlurmUser only");
        return Err(Refused::because(Errno::AccessDenied.number(), text));
    }
    if conf.no_root && owner_uid == 0 {
        let text = format!("partition {name} does not allow root jobs (DisableRootJobs)");
        return Err(Refused::because(WireErrno::ESLURM_USER_ID_MISSING.0, text));
    }
    let owner = Identity { uid: owner_uid, gid: 0 };
    let in_group = |group: &String| groups.contains(group);
    if !conf.allow_groups.is_empty()
        && !owner.is_slurm_user(settings)
        && !conf.allow_groups.iter().any(in_group)
    {
        let text = format!("partition {name} is for groups {}", conf.allow_groups.join(","));
        let errno = WireErrno::ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP;
        return Err(Refused::because(errno.0, text));
    }
    Ok(())
}

/// A non-empty allow list takes precedence; otherwise anything not denied passes.
fn passes(given: Option<&str>, allowed: &[String], denied: &[String]) -> bool {
    let among = |list: &[String]| {
        given.is_some_and(|given| list.iter().any(|entry| entry.eq_ignore_ascii_case(given)))
    };
    if allowed.is_empty() { !among(denied) } else { among(allowed) }
}

#[cfg(test)]
mod tests {
    use flurm_base::Time;
    use flurm_model::{Command, Config, Settings};

    use super::*;

    const SLURM_UID: u32 = 64_030;
    const ALICE: u32 = 1000;

    fn cluster(rules: PartitionConf) -> Cluster {
        let open = PartitionConf { name: PartitionName::from("open"), ..PartitionConf::default() };
        let open = PartitionConf { is_default: true, ..open };
        let settings = Settings { slurm_uid: SLURM_UID, ..Settings::default() };
        let ruled = PartitionConf { name: PartitionName::from("ruled"), ..rules };
        let config = Config {
            settings,
            nodes: Vec::new(),
            partitions: vec![open, ruled],
            ..Config::default()
        };
        let mut cluster = Cluster::default();
        cluster.apply(&Command::Configure { at: Time::from_secs(1), config: Box::new(config) });
        cluster
    }

    fn applicant(uid: u32) -> Applicant<'static> {
        let caller = Identity { uid, gid: uid };
        Applicant { caller, owner_uid: uid, groups: &[], account: None, qos: None, host: None }
    }

    /// Returns the errno with which a partition with `rules` refuses the applicant, or 0.
    fn verdict(rules: PartitionConf, applicant: &Applicant<'_>) -> u32 {
        let cluster = cluster(rules);
        let ruled = [PartitionName::from("ruled")];
        assert_eq!(check(&cluster, &[], applicant), Ok(()), "the default partition is open");
        let verdict = check(&cluster, &ruled, applicant).map_or_else(|no| no.errno, |()| 0);
        let both = [PartitionName::from("open"), PartitionName::from("ruled")];
        let of_both = check(&cluster, &both, applicant).map_or_else(|no| no.errno, |()| 0);
        assert_eq!(of_both, verdict, "every partition of a list must admit the job");
        verdict
    }

    #[test]
    fn root_only_partitions_admit_root_and_slurm_user() {
        let rules = || PartitionConf { root_only: true, ..PartitionConf::default() };
        assert_eq!(verdict(rules(), &applicant(ALICE)), 2002);
        assert_eq!(verdict(rules(), &applicant(0)), 0);
        assert_eq!(verdict(rules(), &applicant(SLURM_UID)), 0);
    }

    #[test]
    fn disable_root_jobs_applies_to_the_owner() {
        let rules = || PartitionConf { no_root: true, ..PartitionConf::default() };
        assert_eq!(verdict(rules(), &applicant(0)), 2010);
        let for_root = Applicant { owner_uid: 0, ..applicant(SLURM_UID) };
        assert_eq!(verdict(rules(), &for_root), 2010);
        assert_eq!(verdict(rules(), &applicant(ALICE)), 0);
    }

    #[test]
    fn allow_groups_applies_to_the_owner() {
        let rules = || PartitionConf {
            allow_groups: vec!["staff".into(), "hpc".into()],
            ..PartitionConf::default()
        };
        let groups = ["users".to_owned(), "hpc".to_owned()];
        assert_eq!(verdict(rules(), &applicant(ALICE)), 2003);
        assert_eq!(verdict(rules(), &Applicant { groups: &groups[..1], ..applicant(ALICE) }), 2003);
        assert_eq!(verdict(rules(), &Applicant { groups: &groups, ..applicant(ALICE) }), 0);
        assert_eq!(verdict(rules(), &applicant(0)), 0);
        let root_for_alice = Applicant { owner_uid: ALICE, ..applicant(0) };
        assert_eq!(verdict(rules(), &root_for_alice), 2003);
        assert!(uses_allow_groups(&cluster(rules())));
        assert!(!uses_allow_groups(&cluster(PartitionConf::default())));
    }

    #[test]
    fn accounts_and_qos_follow_allow_and_deny_lists() {
        let allow = || PartitionConf {
            allow_accounts: vec!["Physics".into()],
            deny_accounts: vec!["physics".into()],
            ..PartitionConf::default()
        };
        let by = |account| Applicant { account, ..applicant(ALICE) };
        assert_eq!(verdict(allow(), &by(Some("physics"))), 0);
        assert_eq!(verdict(allow(), &by(Some("law"))), 2045);
        assert_eq!(verdict(allow(), &by(None)), 2045);
        let deny =
            || PartitionConf { deny_accounts: vec!["law".into()], ..PartitionConf::default() };
        assert_eq!(verdict(deny(), &by(Some("law"))), 2045);
        assert_eq!(verdict(deny(), &by(None)), 0);
        let high = || PartitionConf { allow_qos: vec!["high".into()], ..PartitionConf::default() };
        assert_eq!(verdict(high(), &applicant(ALICE)), 2066);
        assert_eq!(verdict(high(), &Applicant { qos: Some("high"), ..applicant(ALICE) }), 0);
    }

    #[test]
    fn partitions_for_reservations_admit_no_job() {
        let rules = PartitionConf { reservation_required: true, ..PartitionConf::default() };
        assert_eq!(verdict(rules, &applicant(0)), 2002);
    }
}
