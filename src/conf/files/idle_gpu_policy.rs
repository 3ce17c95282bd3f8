//! The `IdleGpuPolicy` lines of flurm.conf.

use std::collections::BTreeMap;

use flurm_base::Span;

use crate::Conf;
use crate::diagnostic::Report;
use crate::syntax::fields::Fields;
use crate::syntax::source::{Record, Source};

/// The longest `IdleTime` or `GraceTime`, seconds.
const POLICY_TIME_MAX_S: u64 = 365 * 86_400;

/// An `IdleGpuPolicy` line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdleGpuPolicy {
    /// Its name, for messages.
    pub name: String,
    /// `Partitions`; empty for all.
    pub partitions: Vec<String>,
    /// `QOS`; empty for all.
    pub qos: Vec<String>,
    /// `IdleTime`.
    pub idle_time: Span,
    /// `GraceTime`: from the warning to the end of the job.
    pub grace_time: Span,
    /// `Action`.
    pub action: IdleGpuAction,
    /// `OnlyIfNeeded`: a job is ended only while another waits for its GPUs.
    pub only_if_needed: bool,
    /// `ExemptUsers`: names or UIDs.
    pub exempt_users: Vec<String>,
    /// `ExemptAccounts`.
    pub exempt_accounts: Vec<String>,
    /// `ExemptQOS`.
    pub exempt_qos: Vec<String>,
    /// `ExemptReservations`.
    pub exempt_reservations: Vec<String>,
}

/// The `Action` of an [`IdleGpuPolicy`]. Each includes the earlier ones, up to the warning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdleGpuAction {
    /// Show the job in the events and the dashboard.
    #[default]
    Report,
    /// Warn its owner.
    Warn,
    /// Cancel it after the grace time.
    Cancel,
    /// Requeue it after the grace time, or cancel it if it cannot be requeued.
    Requeue,
}

pub(super) fn resolve(source: &Source, conf: &Conf, report: &mut Report) -> Vec<IdleGpuPolicy> {
    let lines = source.records.iter().filter(|record| record.key == "IdleGpuPolicy");
    lines.map(|record| policy(record, conf, report)).collect()
}

fn policy(record: &Record, conf: &Conf, report: &mut Report) -> IdleGpuPolicy {
    let none = BTreeMap::new();
    let fields = Fields::new(record, &none);
    let mut time = |key, least, default_s| {
        let seconds = fields.get(key).map_or(Some(default_s), |written| written.value.number);
        let seconds = seconds.filter(|seconds| (least..=POLICY_TIME_MAX_S).contains(seconds));
        if seconds.is_none() {
            report.error(fields.place(key), Some(key), format!("must be from {least} s to a year"));
        }
        Span::secs(seconds.unwrap_or(default_s))
    };
    let (idle_time, grace_time) = (time("IdleTime", 1, 1_800), time("GraceTime", 0, 900));
    let policy = IdleGpuPolicy {
        name: record.name.clone(),
        partitions: fields.list("Partitions"),
        qos: fields.list("QOS"),
        idle_time,
        grace_time,
        action: match fields.number("Action") {
            Some(1) => IdleGpuAction::Warn,
            Some(2) => IdleGpuAction::Cancel,
            Some(3) => IdleGpuAction::Requeue,
            _ => IdleGpuAction::Report,
        },
        only_if_needed: fields.number("OnlyIfNeeded") == Some(1),
        exempt_users: fields.list("ExemptUsers"),
        exempt_accounts: fields.list("ExemptAccounts"),
        exempt_qos: fields.list("ExemptQOS"),
        exempt_reservations: fields.list("ExemptReservations"),
    };
    // An unset variable in a template must not extend a policy to every job.
    for key in ["Partitions", "QOS"] {
        if fields.get(key).is_some() && fields.list(key).is_empty() {
            report.error(fields.place(key), Some(key), "is empty; omit it to select all jobs");
        }
    }
    let is_unknown = |name: &&String| conf.partitions.iter().all(|known| known.name != **name);
    for name in policy.partitions.iter().filter(is_unknown) {
        let text = format!("{name} is not a partition in slurm.conf");
        report.warning(fields.place("Partitions"), "Partitions", text);
    }
    if !conf.gres_types.iter().any(|name| name == "gpu") {
        report.warning(&record.place, "IdleGpuPolicy", "has no effect without GresTypes=gpu");
    }
    policy
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Diagnostic, FlurmConf};

    fn parse(text: &str) -> Result<(Vec<IdleGpuPolicy>, usize), Diagnostic> {
        let slurm = "ClusterName=c\nSlurmctldHost=c\nGresTypes=gpu\nPartitionName=gpu\n";
        let conf = crate::parse(&|_| Ok(slurm.to_owned()), "slurm.conf").unwrap();
        let parsed = FlurmConf::parse(&|_| Ok(text.to_owned()), "f", &conf);
        let flurm = parsed.map_err(|all| all[0].clone())?;
        Ok((flurm.idle_gpu_policies, flurm.warnings.len()))
    }

    #[test]
    fn a_policy_only_reports_by_default() {
        let (policies, warnings) =
            parse("IdleGpuPolicy=a\nIdleGpuPolicy=b Partitions=x\n").unwrap();
        let IdleGpuPolicy { action, idle_time, grace_time, .. } = policies[0];
        assert_eq!((idle_time, grace_time), (Span::secs(1_800), Span::secs(900)));
        assert_eq!((action, policies.len(), warnings), (IdleGpuAction::Report, 2, 1));
    }

    #[test]
    fn invalid_values_name_their_key() {
        for value in ["IdleTime=0", "IdleTime=UNLIMITED", "GraceTime=400-0", "Action=kill", "QOS=,"]
        {
            let error = parse(&format!("IdleGpuPolicy=a {value}\n")).unwrap_err().to_string();
            assert!(error.contains(value.split('=').next().unwrap()), "{value}: {error}");
        }
        assert!(parse("DashboardURL=example.org\n").unwrap_err().to_string().contains("https://"));
    }
}
