//! Findings about the limits of associations, QOS and partitions.

use flurm_base::Span;
use flurm_model::{Job, Limit, LimitOwner, LimitViolation, PartitionConf, Reason};

use super::{Finding, duration};
use crate::access::visibility::Visibility;
use crate::view::context::ViewContext;

fn minutes_text(minutes: u64) -> String {
    duration(Span::secs(minutes.saturating_mul(60).min(u64::from(u32::MAX) * 60)))
}

impl ViewContext<'_> {
    /// Describes a limit with its value, its use and the request.
    pub(super) fn limit_finding(
        &self,
        found: &LimitViolation,
        visibility: Visibility<'_>,
    ) -> Finding {
        let (place, shows_use) = self.owner_of(found, visibility);
        let (name, limit) = (found.name, found.limit);
        let unit = match found.tres.as_deref() {
            _ if name.contains("Mins") => " TRES-minutes",
            Some("mem") => " MB",
            _ => "",
        };
        let is_time = name.ends_with("Wall");
        let amount =
            |value: u64| if is_time { minutes_text(value) } else { format!("{value}{unit}") };
        let setting = match &found.tres {
            Some(tres) => format!("{name} {tres}={}", amount(limit)),
            None => format!("{name}={}", amount(limit)),
        };
        let used = found.used.filter(|_| shows_use);
        let is_count = found.tres.is_none() && !is_time;
        let in_use = match used {
            Some(1) if is_count => String::from("; 1 job is running"),
            Some(jobs) if is_count => format!("; {jobs} jobs are running"),
            Some(used) => format!("; {} used", amount(used)),
            None => String::new(),
        };
        let needed = Some(found.requested).filter(|requested| *requested != u64::MAX);
        let request = match needed {
            _ if is_count => String::new(),
            Some(needed) => format!("; the job needs {}", amount(needed)),
            None => String::from("; the job has no time limit (set one with --time)"),
        };
        let other = if is_time { "time" } else { "job" };
        let is_maximum = !name.starts_with("Min") && used.is_some() == found.used.is_some();
        let text = format!("{place} has {setting}{in_use}{request}");
        Finding {
            resource: Some(found.tres.clone().unwrap_or_else(|| other.to_owned())),
            needed,
            available: is_maximum.then(|| limit.saturating_sub(used.unwrap_or(0))),
            limit_name: Some(name.to_owned()),
            limit: Some(limit),
            used,
            place: Some(place),
            ..Finding::new(found.reason.text(), "limit", text)
        }
    }

    /// Names the owner of a limit, and tells whether `PrivateData=usage` lets the caller see its use.
    fn owner_of(&self, found: &LimitViolation, visibility: Visibility<'_>) -> (String, bool) {
        match found.owner {
            LimitOwner::Qos(at) => {
                let name = self.cluster.qos_all().get(at).map_or("", |qos| qos.name.as_str());
                // Only callers who may see all usage see that of other users of a QOS.
                (format!("QOS {name}"), found.name.ends_with("PerUser") || visibility.usage("", ""))
            }
            LimitOwner::Association(at) => {
                let Some(owner) = self.cluster.associations().get(at) else {
                    return (String::from("its association"), false);
                };
                let (user, account) = (&owner.user, &owner.account);
                let name = match user.is_empty() {
                    true => format!("account {account}"),
                    false => format!("user {user} in account {account}"),
                };
                (name, visibility.usage(user, account))
            }
        }
    }
}

/// Describes `MaxTime`, `MaxNodes` or `MinNodes`; `None` if the job is within them.
pub(super) fn partition_limit(job: &Job, conf: &PartitionConf, reason: Reason) -> Option<Finding> {
    let size = &job.spec.size;
    let (name, limit, needed) = match (reason, conf.time_max, conf.nodes_max) {
        (Reason::PartitionTimeLimit, Limit::Max(most), _) => {
            let needed = match job.spec.time_min.map_or(job.time_limit, Limit::Max) {
                Limit::Max(minutes) => Some(minutes),
                Limit::Unlimited => None,
            };
            ("MaxTime", most, needed)
        }
        (Reason::PartitionNodeLimit, _, Limit::Max(most)) if size.nodes_min > most => {
            ("MaxNodes", most, Some(size.nodes_min))
        }
        (Reason::PartitionNodeLimit, ..) => (
            "MinNodes",
            conf.nodes_min,
            Some(size.nodes_max.filter(|most| *most < conf.nodes_min)?),
        ),
        _ => return None,
    };
    let is_time = name == "MaxTime";
    let amount = |value: u32| if is_time { minutes_text(value.into()) } else { value.to_string() };
    let place = format!("partition {}", conf.name);
    let request = needed.map_or(String::from("unlimited time"), amount);
    let text = format!("{place} has {name}={}; the job requests {request}", amount(limit));
    Some(Finding {
        resource: Some(String::from(if is_time { "time" } else { "node" })),
        needed: needed.map(u64::from),
        available: (name != "MinNodes").then(|| limit.into()),
        limit_name: Some(name.to_owned()),
        limit: Some(limit.into()),
        place: Some(place),
        ..Finding::new(reason.text(), "limit", text)
    })
}
