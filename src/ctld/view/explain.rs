//! Explains why a job is pending, for `flurm explain` and for squeue with `ExplainInQueue`.

use flurm_base::Span;
use flurm_model::{Job, JobBase, Limit, PartitionConf, Reason};
use flurm_sched::{Findings, Obstacle, Suggestion};
use flurm_wire::records::JobInfo;

use crate::access::visibility::Visibility;
use crate::view::context::ViewContext;

/// FLURM's flag in a single-job query that requests the full explanation. Slurm uses only the lower
/// bits (slurm.h, `SHOW_*`).
pub const SHOW_FINDINGS: u16 = 1 << 15;

/// Prefix of a line that names an obstacle.
pub const OBSTACLE: &str = "- ";
/// Prefix of a line that suggests a change with which the job would start.
pub const WAY_OUT: &str = "+ ";

impl ViewContext<'_> {
    /// Builds a job record whose `state_desc` lists all obstacles instead of Slurm's single reason.
    pub(crate) fn explained(&self, job: &Job, visibility: Visibility<'_>) -> JobInfo {
        let mut info = self.job(job);
        if let Some(obstacle) = self.fence_obstacle(job) {
            info.state_desc = Some(obstacle.into());
            return info;
        }
        let waits = job.base == JobBase::Pending;
        let found = waits.then(|| flurm_sched::findings(self.cluster, self.now, job.id)).flatten();
        let Some(mut found) = found else { return info };
        found
            .before_first
            .retain(|id| self.cluster.job(*id).is_some_and(|job| visibility.job(job)));
        info.state_desc = Some(self.lines_of(job, &found).into());
        if info.start_time.0 == 0 {
            let asked = flurm_sched::ForecastTarget::Waiting(job.id);
            if let Some(seen) = flurm_sched::forecast(self.cluster, self.now, asked) {
                let nodes = seen.placements.iter().map(|part| &part.node);
                info.start_time = crate::view::context::unix(Some(seen.start));
                info.sched_nodes = Some(self.host_list(nodes).into());
            }
        }
        info
    }

    /// Formats one line per obstacle and per suggestion.
    fn lines_of(&self, job: &Job, found: &Findings) -> String {
        let mut lines = Vec::new();
        for Obstacle { reason, text } in &found.obstacles {
            let more =
                if text.is_empty() { self.reason_detail(job, *reason) } else { text.clone() };
            let colon = if more.is_empty() { "" } else { ": " };
            lines.push(format!("{OBSTACLE}{}{colon}{more}", reason.text()));
        }
        if found.before > 0 {
            let first: Vec<String> = found.before_first.iter().map(ToString::to_string).collect();
            let rest = (found.before > first.len()).then(|| String::from("…"));
            let first: Vec<String> = first.into_iter().chain(rest).collect();
            let jobs = if found.before == 1 { "job comes" } else { "jobs come" };
            let reason = Reason::Priority.text();
            let (count, first) = (found.before, first.join(", "));
            lines.push(format!("{OBSTACLE}{reason}: {count} {jobs} before it: {first}"));
        }
        lines.extend(
            found
                .ways_out
                .iter()
                .map(|suggestion| format!("{WAY_OUT}{}", format_suggestion(job, suggestion))),
        );
        lines.join("\n")
    }

    /// Returns details for a pending reason; empty if there are none.
    fn reason_detail(&self, job: &Job, reason: Reason) -> String {
        let spec = &job.spec;
        let partition = || {
            let first = job.partitions.first()?;
            self.cluster.partition(first.as_str()).map(|partition| &*partition.conf)
        };
        match reason {
            Reason::HeldUser | Reason::HeldAdmin => format!("scontrol release {}", job.id),
            Reason::BeginTime => {
                let begin = spec.begin.unwrap_or(self.now);
                format!("eligible in {}", duration(begin.since(self.now)))
            }
            Reason::Dependency | Reason::DependencyNeverSatisfied => {
                job.depends.as_ref().map(ToString::to_string).unwrap_or_default()
            }
            Reason::Licenses => self.licenses_short_of(spec.requests.licenses.as_deref()),
            Reason::PartitionTimeLimit => partition().map(time_limit_of).unwrap_or_default(),
            Reason::PartitionNodeLimit => partition().map(node_limit_of).unwrap_or_default(),
            Reason::PartitionDown | Reason::PartitionInactive => {
                partition().map(|conf| conf.name.to_string()).unwrap_or_default()
            }
            Reason::Reservation => spec.requests.reservation_text().unwrap_or_default(),
            _ => String::new(),
        }
    }

    fn licenses_short_of(&self, asked: Option<&str>) -> String {
        let free: Vec<String> = self
            .cluster
            .licenses()
            .filter(|one| asked.is_some_and(|asked| asked.contains(one.name)))
            .map(|one| {
                format!("{} of {} {}", one.total.saturating_sub(one.used), one.total, one.name)
            })
            .collect();
        format!("{} requested; available: {}", asked.unwrap_or_default(), free.join(", "))
    }
}

fn time_limit_of(conf: &PartitionConf) -> String {
    match conf.time_max {
        Limit::Max(minutes) => {
            let most = duration(Span::secs(u64::from(minutes) * 60));
            format!("partition {} has MaxTime={most}", conf.name)
        }
        Limit::Unlimited => String::new(),
    }
}

fn node_limit_of(conf: &PartitionConf) -> String {
    let least = conf.nodes_min.max(1);
    match conf.nodes_max {
        Limit::Max(most) => format!("partition {} allows {least} to {most} nodes", conf.name),
        Limit::Unlimited => format!("partition {} allows {least} nodes or more", conf.name),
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
        Suggestion::AnyNodes => String::from("without --nodelist and --exclude"),
        Suggestion::SharedNodes => String::from("without --exclusive"),
    }
}

/// A span as Slurm writes it: `D-HH:MM:SS`.
pub fn duration(span: Span) -> String {
    let secs = span.as_secs();
    let (days, hours, minutes) = (secs / 86_400, secs / 3_600 % 24, secs / 60 % 60);
    let rest = format!("{hours:02}:{minutes:02}:{:02}", secs % 60);
    if days > 0 { format!("{days}-{rest}") } else { rest }
}

/// Formats a detailed pending reason for squeue.
pub fn in_queue(reason: Reason, text: &str) -> String {
    format!("{}: {text}", reason.text())
}
