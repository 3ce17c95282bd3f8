//! Converts the scheduler's results to findings, within what the caller may see.

use std::collections::BTreeMap;

use flurm_base::{JobId, Span};
use flurm_model::{Job, Reason, Sharing};
use flurm_sched::{Blocker, Cause, Suggestion};

use super::limits::partition_limit;
use super::work::Record;
use super::{Finding, JobExplanation, duration, shown_id};
use crate::access::visibility::Visibility;
use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// Completes the explanation of one record.
    pub(super) fn explain_describe(
        &self,
        record: &Record,
        components: &BTreeMap<JobId, Vec<Blocker>>,
        visibility: Visibility<'_>,
    ) -> JobExplanation {
        let (job, mut shown) = (&record.job, record.shown.clone());
        if !shown.pending || !shown.findings.is_empty() {
            return shown;
        }
        let Some(blockers) = &record.blockers else {
            let text = String::from("the scheduler does not consider it yet");
            shown.findings.push(Finding::new(job.reason.text(), "other", text));
            return shown;
        };
        for finding in blockers.iter().flat_map(|one| self.findings_of(job, one, visibility)) {
            if !shown.findings.contains(&finding) {
                shown.findings.push(finding);
            }
        }
        shown.findings.extend(self.other_components(job, components));
        let is_unblocked = shown.findings.is_empty();
        shown.findings.extend(self.jobs_ahead(record, is_unblocked, visibility));
        let is_listed = |one: &&Suggestion| match one {
            Suggestion::Partition(_) => visibility.partitions().is_ok(),
            Suggestion::AnyNodes => !self.keeps_nodes(job),
            Suggestion::TimeLimit(_)
            | Suggestion::Tasks(_)
            | Suggestion::AnyFeatures
            | Suggestion::SharedNodes => true,
        };
        let suggestions = record.suggestions.iter().filter(is_listed);
        shown.suggestions = suggestions.map(|one| format_suggestion(job, one)).collect();
        if let Some(forecast) = record.forecast.as_ref().filter(|one| one.start > self.now) {
            shown.expected_start = Some(forecast.start.secs());
            let nodes = forecast.placements.iter().map(|part| &part.node);
            shown.expected_nodes = Some(self.host_list(nodes));
        }
        shown
    }

    fn findings_of(
        &self,
        job: &Job,
        blocker: &Blocker,
        visibility: Visibility<'_>,
    ) -> Vec<Finding> {
        let reason = blocker.reason;
        let finding = match &blocker.cause {
            Cause::Shortfall(found) => {
                return self.shortfall_findings(job, reason, found, visibility);
            }
            Cause::Limit(found) => self.limit_finding(found, visibility),
            Cause::License { name, needed, available } => {
                let license = self.cluster.licenses().find(|one| one.name == name);
                let (total, used) = license.map_or((0, 0), |one| (one.total, one.used));
                let text =
                    format!("needs {needed} of license {name}; {available} of {total} are free");
                let finding = Finding::new(reason.text(), "license", text);
                let tres = format!("license/{name}");
                let finding = finding.with_amounts(&tres, (*needed).into(), (*available).into());
                Finding { limit: Some(total.into()), used: Some(used.into()), ..finding }
            }
            Cause::SeparateNodes { needed, available } => {
                let text = format!(
                    "the components cannot share nodes and do not fit together; they need at least \
                     {needed} nodes, and the count with a free CPU is {available}"
                );
                let finding = Finding::new(reason.text(), "hetjob", text);
                finding.with_amounts("node", *needed as u64, *available as u64)
            }
            Cause::Text(text) if text.is_empty() => self.plain_finding(job, blocker, visibility),
            Cause::Text(text) => Finding::new(reason.text(), "other", text.clone()),
        };
        vec![finding]
    }

    /// Describes a reason for which the scheduler has no details.
    fn plain_finding(&self, job: &Job, blocker: &Blocker, visibility: Visibility<'_>) -> Finding {
        let (reason, partition) = (blocker.reason, &blocker.partition);
        let new = |kind, text| Finding::new(reason.text(), kind, text);
        let in_partition = |kind, text: &str| Finding {
            place: Some(format!("partition {partition}")),
            ..new(kind, format!("partition {partition} {text}"))
        };
        match reason {
            Reason::HeldUser => {
                new("hold", format!("release it with `scontrol release {}`", release_id(job)))
            }
            Reason::HeldAdmin => {
                let command = format!("scontrol release {}", release_id(job));
                new("hold", format!("an administrator can release it with `{command}`"))
            }
            _ if job.hold != flurm_model::Hold::None && reason == job.reason => {
                new("hold", format!("the job is held; see `scontrol release {}`", release_id(job)))
            }
            Reason::BeginTime => {
                let begin = job.spec.begin.filter(|begin| *begin > self.now);
                let text = begin.map(|at| format!("eligible in {}", duration(at.since(self.now))));
                new("begin_time", text.unwrap_or_default())
            }
            Reason::Dependency | Reason::DependencyNeverSatisfied => {
                new("dependency", job.depends.as_ref().map(ToString::to_string).unwrap_or_default())
            }
            Reason::PartitionTimeLimit | Reason::PartitionNodeLimit => {
                let known = self.cluster.partition(partition.as_str());
                let known = known.filter(|_| visibility.partitions().is_ok());
                known
                    .and_then(|known| partition_limit(job, &known.conf, reason))
                    .unwrap_or_else(|| in_partition("limit", "does not allow the request"))
            }
            Reason::PartitionDown => in_partition("partition", "is DOWN"),
            Reason::PartitionInactive => in_partition("partition", "is INACTIVE"),
            Reason::Reservation => new("reservation", self.reservation_text(job, visibility)),
            Reason::ArrayTaskLimit => self.throttle_finding(job),
            _ => new("other", String::new()),
        }
    }

    fn reservation_text(&self, job: &Job, visibility: Visibility<'_>) -> String {
        let name = job.spec.requests.reservation_text().unwrap_or_default();
        let known = self.cluster.reservation(&name).filter(|one| visibility.reservation(one));
        match known.map(|one| one.times(self.now).0).filter(|start| *start > self.now) {
            Some(start) => {
                format!("reservation {name} starts in {}", duration(start.since(self.now)))
            }
            None => format!("reservation {name} is not active, or does not admit the job"),
        }
    }

    fn throttle_finding(&self, job: &Job) -> Finding {
        let array = job.array.as_ref();
        let most = array.and_then(|array| array.running_max).unwrap_or(0);
        let tasks = array.and_then(|array| self.cluster.array_index(array.job));
        let running = tasks.map_or(0, |tasks| tasks.running);
        let text = format!("the array has ArrayTaskThrottle={most}; running tasks: {running}");
        let finding = Finding::new(Reason::ArrayTaskLimit.text(), "limit", text);
        Finding {
            limit_name: Some(String::from("ArrayTaskThrottle")),
            limit: Some(most.into()),
            used: Some(running.into()),
            ..finding.with_amounts("job", 1, most.saturating_sub(running).into())
        }
    }

    /// Names the other components that keep a hetjob from starting.
    fn other_components(
        &self,
        job: &Job,
        components: &BTreeMap<JobId, Vec<Blocker>>,
    ) -> Option<Finding> {
        let others = components.iter().filter(|(id, _)| **id != job.id);
        let blocked = others.filter_map(|(id, blockers)| {
            Some((shown_id(self.cluster.job(*id)?), blockers.first()?.reason.text()))
        });
        let blocked: Vec<(String, &str)> = blocked.collect();
        let reason = blocked.first()?.1;
        let named: Vec<String> = blocked.iter().map(|(id, why)| format!("{id} ({why})")).collect();
        let text = format!("all components start together; blocked by {}", named.join(", "));
        let jobs = blocked.into_iter().map(|(id, _)| id).collect();
        Some(Finding { jobs, ..Finding::new(reason, "hetjob", text) })
    }

    fn jobs_ahead(
        &self,
        record: &Record,
        is_unblocked: bool,
        visibility: Visibility<'_>,
    ) -> Vec<Finding> {
        let new = |text| Finding::new(Reason::Priority.text(), "priority", text);
        let mut all = Vec::new();
        let (count, priority) = (record.ahead.count, record.ahead.priority);
        if count > 0 {
            let first = record.ahead.first.iter().filter_map(|id| self.cluster.job(*id));
            let jobs: Vec<String> = first.filter(|job| visibility.job(job)).map(shown_id).collect();
            let subject = if count == 1 { "job is" } else { "jobs are" };
            let mut text = format!("{count} {subject} ahead of it");
            if priority > 0 {
                text += &format!(" (its priority is {priority})");
            }
            if !jobs.is_empty() {
                let more = if count > jobs.len() { ", ..." } else { "" };
                text += &format!(": {}{more}", jobs.join(", "));
            }
            if is_unblocked {
                text += "; the free resources suffice, but they go to those jobs first";
            }
            all.push(Finding { jobs, ..new(text) });
        }
        match record.tasks_before {
            0 => {}
            1 => all.push(new(String::from("1 earlier task of the array starts first"))),
            count => all.push(new(format!("{count} earlier tasks of the array start first"))),
        }
        all
    }
}

/// The ID with which scontrol releases the record.
fn release_id(job: &Job) -> String {
    match &job.array {
        Some(array) if array.task.is_none() => array.job.to_string(),
        _ => shown_id(job),
    }
}

/// Formats a suggestion in terms of sbatch options.
fn format_suggestion(job: &Job, suggestion: &Suggestion) -> String {
    match suggestion {
        Suggestion::TimeLimit(minutes) => {
            format!("--time={} or less", duration(Span::secs(u64::from(*minutes) * 60)))
        }
        Suggestion::Tasks(tasks) => {
            let fewer = *tasks < job.spec.size.nodes_min;
            let nodes = if fewer { format!(" --nodes={tasks}") } else { String::new() };
            let or_less = if *tasks > 1 { " or less" } else { "" };
            format!("--ntasks={tasks}{nodes}{or_less}")
        }
        Suggestion::Partition(name) => format!("--partition={name}"),
        Suggestion::AnyFeatures => String::from("without --constraint"),
        Suggestion::AnyNodes => {
            let lists =
                [("--nodelist", &job.spec.nodes_required), ("--exclude", &job.spec.nodes_excluded)];
            let given =
                lists.into_iter().filter(|(_, nodes)| !nodes.is_empty()).map(|(name, _)| name);
            format!("without {}", Vec::from_iter(given).join(" and "))
        }
        Suggestion::SharedNodes => String::from(match job.spec.sharing {
            Some(Sharing::Oversubscribe) => "without --oversubscribe",
            Some(Sharing::User) => "without --exclusive=user",
            Some(Sharing::Mcs) => "without --exclusive=mcs",
            Some(Sharing::Topology) => "without --exclusive=topo",
            Some(Sharing::Exclusive) | None => "without --exclusive",
        }),
    }
}
