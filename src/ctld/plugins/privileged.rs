//! Job fields that a site's script may set although the submitting user may not.
//!
//! [`check_before_plugins`] refuses a user's own values, so that a script cannot pass them on.
//! [`PrivilegedFields`] then carries the script's values past the permission checks.

use flurm_model::{Actor, Command, JobChanges, JobSpec, Operation, Refusal, TaskAct};
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, INFINITE, NO_VAL, NO_VAL16};

use crate::access::identity::Level;
use crate::job::submit::{NICE_OFFSET, flag, named_id, number};
use crate::plugins::job_submit::SubmitContext;
use crate::plugins::script_call::ScriptResult;
use crate::view::context::ViewContext;

/// slurm.h, `JOB_SHARED_NONE`.
const EXCLUSIVE: u16 = 0;

/// Checks what the plugins trust: the owner and the privileged fields (`validate_job_create_req`,
/// `_update_job`).
///
/// # Errors
/// The caller has set a field that needs more privileges.
pub fn check_before_plugins(
    desc: &mut JobDesc,
    context: &SubmitContext<'_>,
    view: &ViewContext<'_>,
) -> Result<(), Refusal> {
    let caller = context.identity;
    let level = caller.level(view.cluster.settings());
    let is_new = !context.changes;
    if is_new {
        desc.site_factor = NO_VAL;
        if level < Level::Operator && desc.priority != 0 {
            desc.priority = NO_VAL;
        }
    }
    let is_other = |id: u32, own: u32| is_new && named_id(id).is_some_and(|id| id != own);
    let denied = Errno::ESLURM_ACCESS_DENIED;
    let rules = [
        (is_other(desc.user_id, caller.uid), Level::SlurmUser, Errno::ESLURM_USER_ID_MISSING),
        (is_other(desc.group_id, caller.gid), Level::SlurmUser, Errno::ESLURM_GROUP_ID_MISSING),
        (is_new && desc.nice < NICE_OFFSET, Level::Operator, Errno::ESLURM_INVALID_NICE),
        (desc.site_factor != NO_VAL, Level::Operator, denied),
        (desc.admin_comment.is_some(), Level::Administrator, denied),
    ];
    if let Some((.., errno)) = rules.iter().find(|(is_set, needed, _)| *is_set && level < *needed) {
        return Err(Refusal::from(*errno));
    }
    if is_new && flag(desc.reboot) == Some(true) && level < Level::Administrator {
        return Err(Refusal::new(denied, "rebooting of nodes is only allowed for admins"));
    }
    Ok(())
}

/// The privileged fields that a script has set in one job description.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrivilegedFields {
    admin_comment: Option<String>,
    site_factor: Option<i32>,
    nice: Option<i32>,
    pub(crate) priority: Option<u32>,
    reboot: bool,
}

impl PrivilegedFields {
    /// Moves the fields out of a description to which `result` has been applied. For an update,
    /// these are only `admin_comment` and `site_factor`, as in Slurm.
    pub fn take(&mut self, desc: &mut JobDesc, result: &ScriptResult, is_update: bool) {
        let is_set = |name: &str| result.changed.contains_key(name);
        let signed = |field: &mut u32| {
            let value = number(std::mem::replace(field, NO_VAL));
            value.map(|value| value.wrapping_sub(NICE_OFFSET).cast_signed())
        };
        if is_set("admin_comment") {
            self.admin_comment = desc.admin_comment.take().map(|text| text.to_string());
        }
        if is_set("site_factor") {
            self.site_factor = signed(&mut desc.site_factor);
        }
        if is_update {
            return;
        }
        if is_set("nice") {
            self.nice = signed(&mut desc.nice);
        }
        if is_set("priority") && ![0, NO_VAL, INFINITE].contains(&desc.priority) {
            self.priority = Some(std::mem::replace(&mut desc.priority, NO_VAL));
        }
        if is_set("reboot") && flag(desc.reboot) == Some(true) {
            (self.reboot, desc.reboot, desc.shared) = (true, NO_VAL16, EXCLUSIVE);
        }
    }

    /// Adds the fields to a job that is submitted.
    pub(crate) fn add_to(&self, spec: &mut JobSpec) {
        spec.admin_comment = self.admin_comment.clone().or(spec.admin_comment.take());
        spec.nice = self.nice.unwrap_or(spec.nice);
        spec.priority = self.priority.or(spec.priority);
        spec.reboot |= self.reboot;
        spec.requests.site_factor = self.site_factor.unwrap_or_default();
    }

    /// An update runs with the caller's rights, so its privileged changes are a second command, to be
    /// proposed if the first succeeds.
    pub fn second_update(&self, first: &Command) -> Option<Command> {
        if self.admin_comment.is_none() && self.site_factor.is_none() {
            return None;
        }
        let mut second = first.clone();
        let (Operation::Update { by, changes, .. }
        | Operation::OfTasks { by, act: TaskAct::Update(changes), .. }
        | Operation::OfHet { by, act: TaskAct::Update(changes), .. }) = &mut second.operation
        else {
            return None;
        };
        *by = Actor { privileged: true, ..*by };
        let (admin_comment, site_factor) = (self.admin_comment.clone(), self.site_factor);
        **changes = JobChanges { admin_comment, site_factor, ..JobChanges::default() };
        Some(second)
    }
}
