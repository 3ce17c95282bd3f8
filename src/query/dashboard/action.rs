//! The changes that the dashboard can request. Each is one RPC, whose handler checks the permission.

use flurm_base::slurm::node_state;
use flurm_base::slurm::signal::SIGKILL;
use flurm_wire::messages::JobStepKill;
use flurm_wire::records::{JobDesc, UpdateNode};
use flurm_wire::{Errno, INFINITE, Message, NO_VAL, StepId};

/// Maximum length of a job ID, node name or reason.
const TEXT_BYTES_MAX: usize = 1_024;

/// A request for a change.
#[derive(Clone, Debug, PartialEq)]
pub struct Action(Message);

/// Why an action is invalid or has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    /// There is no action of that name.
    #[error("the action must be cancel, hold, release, drain or resume")]
    Unknown,
    /// The job or node is not named as the action requires.
    #[error("the target must be one job, array task or node")]
    Target,
    /// A drain has no usable reason.
    #[error("a drain needs a reason of up to {TEXT_BYTES_MAX} bytes, without control characters")]
    Reason,
    /// The caller may not do this.
    #[error("{0}")]
    Denied(String),
    /// The controller refused for another reason.
    #[error("{0}")]
    Refused(String),
}

impl Action {
    /// Builds the action `name` on the job or node `target`.
    ///
    /// # Errors
    /// A value is missing or malformed.
    pub fn new(name: &str, target: &str, reason: &str) -> Result<Self, ActionError> {
        let target_of = |allowed: fn(char) -> bool| {
            let is_valid =
                (1..=TEXT_BYTES_MAX).contains(&target.len()) && target.chars().all(allowed);
            is_valid.then(|| target.to_owned()).ok_or(ActionError::Target)
        };
        let job = || target_of(|letter| letter.is_ascii_digit() || "_+".contains(letter));
        let set_priority = |priority| {
            let update =
                JobDesc { job_id_str: Some(job()?.into()), priority, ..JobDesc::default() };
            Ok(Message::RequestUpdateJob(Box::new(update)))
        };
        let set_state = |node_state, reason| {
            let name = target_of(|letter| letter.is_ascii_graphic() && !",[]".contains(letter))?;
            // This word stands for every node.
            let node_names = Some(name).filter(|name| !name.eq_ignore_ascii_case("ALL"));
            let node_names = Some(node_names.ok_or(ActionError::Target)?);
            let update = UpdateNode { node_names, node_state, reason, ..UpdateNode::default() };
            Ok(Message::RequestUpdateNode(Box::new(update)))
        };
        let reason = reason.trim();
        let is_reason =
            (1..=TEXT_BYTES_MAX).contains(&reason.len()) && !reason.contains(char::is_control);
        match name {
            "cancel" => Ok(Message::RequestKillJob(JobStepKill {
                step_id: StepId::job(NO_VAL),
                sjob_id: Some(job()?),
                sibling: None,
                signal: SIGKILL,
                flags: 0,
            })),
            "hold" => set_priority(0),
            "release" => set_priority(INFINITE),
            "drain" if is_reason => set_state(node_state::DRAIN, Some(reason.to_owned())),
            "drain" => Err(ActionError::Reason),
            "resume" => set_state(node_state::RESUME, None),
            _ => Err(ActionError::Unknown),
        }
        .map(Self)
    }

    /// The RPC.
    pub fn request(&self) -> &Message {
        &self.0
    }

    /// Interprets the reply to [`Self::request`].
    ///
    /// # Errors
    /// The change was refused, for an array at least for some tasks.
    pub fn outcome(reply: &Message) -> Result<(), ActionError> {
        let (code, detail) = match reply {
            Message::ResponseSlurmRc(reply) => (reply.return_code, None),
            Message::ResponseSlurmRcMsg(reply) => (reply.return_code, reply.err_msg.as_deref()),
            Message::ResponseJobArrayErrors(reply) => {
                // Tasks that have finished are no obstacle to the others.
                let codes = reply.outcomes.iter().map(|outcome| outcome.error_code);
                let is_done = |code: &u32| {
                    [Errno::ESLURM_ALREADY_DONE, Errno::ESLURM_JOB_FINISHED].contains(&Errno(*code))
                };
                (codes.filter(|code| !is_done(code)).find(|code| *code != 0).unwrap_or(0), None)
            }
            other => {
                return Err(ActionError::Refused(format!("unexpected reply {}", other.name())));
            }
        };
        let text = detail.map_or_else(|| Errno(code).to_string(), str::to_owned);
        match Errno(code) {
            Errno::SLURM_SUCCESS => Ok(()),
            Errno::ESLURM_ACCESS_DENIED | Errno::ESLURM_USER_ID_MISSING => {
                Err(ActionError::Denied(format!("permission denied: {text}")))
            }
            _ => Err(ActionError::Refused(text)),
        }
    }
}
