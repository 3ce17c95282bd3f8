//! Job mail: the recipient, subject and environment for `MailProg` (`mail_job_info` in `agent.c`).

use flurm_base::{JobId, Span, Time};
use flurm_model::{Job, JobBase, MailEvent, mail_types};

use crate::view::context::ViewContext;

/// An invocation of `MailProg`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailProgCall {
    /// The recipient.
    pub to: String,
    /// The whole message, as its subject.
    pub subject: String,
    /// The program's environment.
    pub environment: Vec<String>,
}

/// Whether `list` is a comma-separated list of addresses, by the rule of Slurm 26.05.7. A mail program
/// takes other text for an option (`-x`), a command (`|x`), a file (`/x`) or a folder (`+x`).
pub(crate) fn is_address_list(list: &str) -> bool {
    list.split(',').all(|address| {
        let is_allowed =
            |(at, c): (usize, char)| c.is_ascii_alphanumeric() || at > 0 && "!%+-.:@_".contains(c);
        address.char_indices().all(is_allowed)
    })
}

impl MailProgCall {
    /// A line break in the subject, which has the job's name, would begin another header.
    fn new(to: String, subject: &str, environment: Vec<String>) -> Option<Self> {
        let subject = subject.replace(char::is_control, "?");
        is_address_list(&to).then_some(Self { to, subject, environment })
    }
}

impl ViewContext<'_> {
    /// Returns the recipient: `--mail-user`, or else the job's owner. A job from an import or an
    /// earlier release can have a `--mail-user` that admission refuses; it is ignored.
    pub(crate) fn mail_user(&self, job: &Job) -> String {
        let named = job.spec.mail.user.as_ref().filter(|name| !name.is_empty());
        if let Some(name) = named.filter(|name| is_address_list(name)) {
            return name.clone();
        }
        let user = job.spec.user_name.clone().unwrap_or_else(|| job.spec.uid.to_string());
        match &self.cluster.settings().mail_domain {
            Some(domain) => format!("{user}@{domain}"),
            None => user,
        }
    }

    /// Returns the invocation for the job's oldest unsent mail, if it matches `kind` and `written`.
    pub fn envelope(&self, job: JobId, kind: u16, written: Time) -> Option<MailProgCall> {
        let job = self.cluster.job(job)?;
        let event = job.pending_mail.first()?;
        let is_later_component = job.het.as_ref().is_some_and(|het| het.leader != job.id);
        if (event.kind, event.at) != (kind, written) || is_later_component {
            return None;
        }
        // A summary describes the record that has the array's job ID.
        let array = job.array.as_ref().filter(|_| event.of_array.is_some());
        let job = array.and_then(|array| self.cluster.job(array.job)).unwrap_or(job);
        let environment = self.mail_environment(job, event);
        MailProgCall::new(self.mail_user(job), &subject(job, event), environment)
    }

    /// Returns the invocation that warns a job's owner of its idle GPUs, whatever its `--mail-type`.
    pub fn idle_gpu_mail(&self, job: &Job, warning: &str) -> Option<MailProgCall> {
        let mut environment = self.job_environment(job, None);
        environment.push("SLURM_JOB_MAIL_TYPE=Idle GPUs".to_owned());
        environment.push(format!("SLURM_JOB_STATE={}", state(job.base)));
        let subject =
            format!("Slurm Job_id={} Name={} Idle GPUs. {warning}", job.id, job.spec.name);
        MailProgCall::new(self.mail_user(job), &subject, environment)
    }

    fn mail_environment(&self, job: &Job, event: &MailEvent) -> Vec<String> {
        let ended = event.kind & (mail_types::END | mail_types::FAIL) != 0;
        let status = ended.then_some(event.of_array.map_or(event.exit_status, |_| job.exit_status));
        let mut environment = self.job_environment(job, status);
        let outcome = outcome(event).1.into_iter();
        environment.extend(outcome.map(|(name, value)| format!("SLURM_JOB_{name}={value}")));
        environment.push(format!("SLURM_JOB_MAIL_TYPE={}", label(event.kind)));
        environment.push(format!("SLURM_JOB_STATE={}", state(event.base)));
        if let Some((_, name, took)) = duration(job, event) {
            environment.push(format!("SLURM_JOB_{name}_TIME={took}"));
        }
        environment
    }
}

/// Returns the duration that a mail reports: its words in the subject, its variable and its value.
fn duration(job: &Job, event: &MailEvent) -> Option<(&'static str, &'static str, String)> {
    Some(match event.kind {
        mail_types::INVALID_DEPEND => return None,
        mail_types::BEGIN => (", Queued time", "QUEUED", clock(event.took)),
        mail_types::STAGE_OUT => (" time", "STAGE_OUT", clock(event.at.since(job.end?))),
        _ => (", Run time", "RUN", clock(event.took)),
    })
}

/// Returns the end of the subject and the variables that report how a job or an array ended.
fn outcome(event: &MailEvent) -> (String, Vec<(&'static str, u32)>) {
    if event.kind & (mail_types::END | mail_types::FAIL) == 0 {
        return Default::default();
    }
    let state = state(event.base);
    let split = |status: u32| ((status >> 8) & 0xff, status & 0x7f);
    let Some((lowest, highest)) = event.of_array else {
        return match split(event.exit_status) {
            (code, 0) => (format!(", {state}, ExitCode {code}"), vec![("EXIT_CODE_MAX", code)]),
            _ => (format!(", {state}"), vec![("EXIT_CODE_MAX", 0)]),
        };
    };
    match (split(lowest), split(highest)) {
        ((low, 0), (high, 0)) => {
            let state = if low == 0 && high > 0 { "Mixed" } else { state };
            let variables = vec![("EXIT_CODE_MIN", low), ("EXIT_CODE_MAX", high)];
            (format!(", {state}, ExitCode [{low}-{high}]"), variables)
        }
        (_, (high, 0)) => (format!(", Mixed, MaxExitCode [{high}]"), vec![("EXIT_CODE_MAX", high)]),
        (_, (_, signal)) => {
            (format!(", Mixed, MaxSignal [{signal}]"), vec![("TERM_SIGNAL_MAX", signal)])
        }
    }
}

/// Returns the label of a mail type.
fn label(kind: u16) -> &'static str {
    match kind {
        mail_types::BEGIN => "Began",
        mail_types::END => "Ended",
        mail_types::FAIL => "Failed",
        mail_types::REQUEUE => "Requeued",
        mail_types::TIME_LIMIT => "Reached time limit",
        mail_types::TIME_90 => "Reached 90% of time limit",
        mail_types::TIME_80 => "Reached 80% of time limit",
        mail_types::TIME_50 => "Reached 50% of time limit",
        mail_types::INVALID_DEPEND => "Invalid dependency",
        mail_types::STAGE_OUT => "StageOut/Teardown",
        _ => "unknown",
    }
}

/// Returns Slurm's name for a job state.
pub fn state(base: JobBase) -> &'static str {
    match base {
        JobBase::Pending => "PENDING",
        JobBase::Running => "RUNNING",
        JobBase::Suspended => "SUSPENDED",
        JobBase::Completed => "COMPLETED",
        JobBase::Cancelled => "CANCELLED",
        JobBase::Failed => "FAILED",
        JobBase::Timeout => "TIMEOUT",
        JobBase::NodeFail => "NODE_FAIL",
        JobBase::Preempted => "PREEMPTED",
        JobBase::BootFail => "BOOT_FAIL",
        JobBase::Deadline => "DEADLINE",
        JobBase::OutOfMemory => "OUT_OF_MEMORY",
    }
}

fn subject(job: &Job, event: &MailEvent) -> String {
    let (id, name, label) = (job.id, &job.spec.name, label(event.kind));
    let (end, _) = outcome(event);
    let array = job.array.as_ref().map_or(id, |array| array.job);
    if event.of_array.is_some() {
        return format!("Slurm Array Summary Job_id={array}_* ({id}) Name={name} {label}{end}");
    }
    let took = duration(job, event).map(|(words, _, took)| format!("{words} {took}"));
    let took = took.unwrap_or_default();
    match job.array.as_ref().and_then(|array| array.task) {
        Some(task) => {
            format!("Slurm Array Task Job_id={array}_{task} ({id}) Name={name} {label}{took}{end}")
        }
        None => format!("Slurm Job_id={id} Name={name} {label}{took}{end}"),
    }
}

/// `[days-]hours:minutes:seconds`.
fn clock(span: Span) -> String {
    let seconds = span.as_secs();
    let (days, hours) = (seconds / 86_400, seconds / 3_600 % 24);
    let rest = format!("{hours:02}:{:02}:{:02}", seconds / 60 % 60, seconds % 60);
    if days > 0 { format!("{days}-{rest}") } else { rest }
}

#[cfg(test)]
mod tests {
    use flurm_model::{Actor, JobSpec, Operation};

    use super::*;

    #[test]
    fn a_stored_recipient_that_is_no_address_is_replaced_by_the_owner() {
        let text =
            "ClusterName=c\nSlurmctldHost=c\nNodeName=n1\nPartitionName=p Nodes=n1 Default=YES\n";
        let conf = flurm_conf::parse(&|_: &str| Ok(text.to_owned()), "slurm.conf").unwrap();
        let (mut cluster, at) = (crate::test_support::new_cluster(), Time::from_micros(1));
        cluster.apply(&Operation::configure(Box::new(crate::cluster_config(&conf, 0))).at(at));
        let refused = ["-v", "a,-v", "a\t-v", "|true", "/file", "+folder", "a,|b", "a b", "*", "é"];
        for recipient in refused.into_iter().chain(["a-b+c@d_e.f,g!h%i:j"]) {
            let mut spec = Box::new(JobSpec { uid: 7, ..JobSpec::default() });
            spec.mail.user = Some(recipient.into());
            let by = Actor { uid: 7, privileged: false };
            cluster.apply(&Operation::submit(None, by, spec).at(at));
        }
        let view = ViewContext::new(&cluster, at);
        let recipients = Vec::from_iter(cluster.jobs().map(|job| view.mail_user(job)));
        assert_eq!(recipients[..refused.len()], refused.map(|_| "7"));
        assert_eq!(recipients[refused.len()], "a-b+c@d_e.f,g!h%i:j");
    }
}
