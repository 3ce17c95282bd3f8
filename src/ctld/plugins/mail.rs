//! Mail about jobs: who gets it, and what `MailProg` is given (`agent.c`, `mail_job_info`).

use flurm_base::{JobId, Span, Time};
use flurm_model::{Job, JobBase, MailEvent, mail_types};

use crate::view::context::ViewContext;

/// What one run of `MailProg` is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailProgCall {
    /// The address.
    pub to: String,
    /// The whole message, as its subject.
    pub subject: String,
    /// The program's environment.
    pub environment: Vec<String>,
}

impl ViewContext<'_> {
    /// Who gets a job's mail: whom `--mail-user` names, or else its user.
    pub(crate) fn mail_user(&self, job: &Job) -> String {
        let named = job.spec.mail.user.as_ref().filter(|name| !name.is_empty());
        if let Some(name) = named {
            return name.clone();
        }
        let user = job.spec.user_name.clone().unwrap_or_else(|| job.spec.uid.to_string());
        match &self.cluster.settings().mail_domain {
            Some(domain) => format!("{user}@{domain}"),
            None => user,
        }
    }

    /// A letter that is still to be sent.
    pub fn envelope(&self, job: JobId, kind: u16, written: Time) -> Option<MailProgCall> {
        let job = self.cluster.job(job)?;
        let letter = job.letters.first()?;
        if (letter.kind, letter.at) != (kind, written) {
            return None;
        }
        let to = self.mail_user(job);
        Some(MailProgCall {
            to,
            subject: subject(job, letter),
            environment: self.told(job, letter),
        })
    }

    fn told(&self, job: &Job, letter: &MailEvent) -> Vec<String> {
        let ended = letter.kind & (mail_types::END | mail_types::FAIL) != 0;
        let status = ended.then_some(letter.exit_status);
        let took = if letter.kind == mail_types::BEGIN { "QUEUED" } else { "RUN" };
        let mut told = self.job_environment(job, status);
        let highest = status.map(|status| (status >> 8) & 0xff);
        told.extend(highest.map(|code| format!("SLURM_JOB_EXIT_CODE_MAX={code}")));
        told.push(format!("SLURM_JOB_MAIL_TYPE={}", word(letter.kind)));
        told.push(format!("SLURM_JOB_STATE={}", state(letter.base)));
        told.push(format!("SLURM_JOB_{took}_TIME={}", clock(letter.took)));
        told
    }
}

/// What a kind of letter calls itself.
fn word(kind: u16) -> &'static str {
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
        mail_types::STAGE_OUT => "Staged Out",
        _ => "unknown",
    }
}

/// A state as Slurm writes it.
pub(crate) fn state(base: JobBase) -> &'static str {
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

fn subject(job: &Job, letter: &MailEvent) -> String {
    let (id, name, word) = (job.id, &job.spec.name, word(letter.kind));
    let ended = letter.kind & (mail_types::END | mail_types::FAIL) != 0;
    let state = state(letter.base);
    let code = |status: u32| (status >> 8) & 0xff;
    let array = job.array.as_ref().map_or(id, |array| array.job);
    if let Some((low, high)) = letter.of_array {
        let state = if code(low) == 0 && code(high) > 0 { "Mixed" } else { state };
        let end = format!(", {state}, ExitCode [{}-{}]", code(low), code(high));
        let end = if ended { end } else { String::new() };
        return format!("Slurm Array Summary Job_id={array}_* ({id}) Name={name} {word}{end}");
    }
    let took = match letter.kind {
        mail_types::INVALID_DEPEND => String::new(),
        mail_types::BEGIN => format!(", Queued time {}", clock(letter.took)),
        _ => format!(", Run time {}", clock(letter.took)),
    };
    let end = match (ended, letter.exit_status & 0x7f) {
        (false, _) => String::new(),
        (true, 0) => format!(", {state}, ExitCode {}", code(letter.exit_status)),
        (true, _) => format!(", {state}"),
    };
    match job.array.as_ref().and_then(|array| array.task) {
        Some(task) => {
            format!("Slurm Array Task Job_id={array}_{task} ({id}) Name={name} {word}{took}{end}")
        }
        None => format!("Slurm Job_id={id} Name={name} {word}{took}{end}"),
    }
}

/// `[days-]hours:minutes:seconds`.
fn clock(span: Span) -> String {
    let seconds = span.as_secs();
    let (days, hours) = (seconds / 86_400, seconds / 3_600 % 24);
    let rest = format!("{hours:02}:{:02}:{:02}", seconds / 60 % 60, seconds % 60);
    if days > 0 { format!("{days}-{rest}") } else { rest }
}
