//! The exchange between the controller and the process that runs job_submit/lua.

use std::collections::BTreeMap;

use flurm_model::Refusal;
use flurm_wire::records::JobDesc;
use flurm_wire::{NO_VAL, Text};
use serde::{Deserialize, Serialize};

use crate::job::submit::{named_id, owner_uid};
use crate::job::update;
use crate::plugins::job_submit::SubmitContext;
use crate::plugins::script_fields::{read, set};
use crate::plugins::script_records::{association_fields, job_fields, partition_fields};
use crate::plugins::script_value::{Fields, put};
use crate::view::context::ViewContext;

/// Input of one job_submit/lua call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScriptCall {
    /// The job description.
    pub desc: Fields,
    /// The environment of a batch job, `NAME=value`.
    pub environment: Vec<String>,
    /// The job that is to be changed; `None` for a submission.
    pub job: Option<Fields>,
    /// The partitions that the job's owner may use.
    pub partitions: BTreeMap<String, Fields>,
    /// The caller.
    pub uid: u32,
    /// `ClusterName`.
    pub cluster: String,
    /// The priority of each QOS.
    pub qos: BTreeMap<String, u32>,
}

/// Result of one job_submit/lua call.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScriptResult {
    /// Slurm error number; 0 accepts the request.
    pub errno: u32,
    /// Message for the user.
    pub said: Option<String>,
    /// Fields that it set.
    pub changed: Fields,
    /// Variables that it set.
    pub environment: BTreeMap<String, String>,
}

/// A table that the script can request during a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptTable {
    /// `slurm.jobs`.
    Jobs,
    /// `slurm.reservations`.
    Reservations,
}

/// A message from the controller to the script's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToScript {
    /// Run the script on this request.
    Call(Box<ScriptCall>),
    /// The requested table.
    Table(BTreeMap<String, Fields>),
}

/// A step of a call, as the script's process reports it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromScript {
    /// A table is needed.
    Wants(ScriptTable),
    /// The call has returned.
    Done(ScriptResult),
}

/// A message from the script's process to the controller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ScriptEvent {
    /// The call proceeds.
    Call(FromScript),
    /// The script has changed the account or partition and needs [`association_fields`] again.
    Association {
        /// The job's owner.
        uid: u32,
        /// `None` for the default account.
        account: Option<String>,
        /// The requested partitions.
        partition: Option<String>,
    },
    /// A line for the controller's log.
    Log(ScriptLevel, String),
    /// The call was not made because the file has changed. If it is sent again, the loaded script
    /// handles it.
    FileChanged,
    /// The script does not load, for this reason. The process exits.
    LoadFailed(String),
}

/// The level of a script's log message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptLevel {
    /// `slurm.log_error`.
    Error,
    /// `slurm.log_info`.
    Info,
    /// `slurm.log_verbose` and `log_debug`.
    Debug,
    /// `slurm.log_debug2` to `log_debug4`.
    Trace,
}

/// Builds the script's input for one job description; `offset` is its hetjob component index.
///
/// Returns `None` for an update that will be refused anyway, because the job does not exist or the
/// caller may not modify it.
pub fn script_call(
    desc: &JobDesc,
    offset: Option<u32>,
    context: &SubmitContext<'_>,
    view: &ViewContext<'_>,
) -> Option<ScriptCall> {
    let (cluster, caller) = (view.cluster, context.identity);
    let job = match context.changes {
        false => None,
        true => {
            let (_, job) = update::target_of(desc, cluster).ok()?.find(cluster).ok()?;
            caller.may_change(job, cluster.settings()).then_some(Some(job))?
        }
    };
    // Clients since 23.11 leave the IDs to the credential.
    let (uid, gid, user_name) = match job {
        Some(job) => (job.spec.uid, job.spec.gid, job.spec.user_name.as_deref()),
        None => {
            let gid = named_id(desc.group_id).unwrap_or(caller.gid);
            (owner_uid(desc, caller.uid), gid, context.user_name)
        }
    };
    let mut fields = read(desc);
    put(&mut fields, "user_id", &uid);
    put(&mut fields, "group_id", &gid);
    put(&mut fields, "user_name", &user_name);
    put(&mut fields, "default_account", &cluster.default_account(uid));
    let offset = if context.changes { 0 } else { offset.unwrap_or(NO_VAL) };
    for name in ["het_job_offset", "pack_job_offset"] {
        put(&mut fields, name, &offset);
    }
    fields.extend(association_fields(
        uid,
        desc.account.as_deref(),
        desc.partition.as_deref(),
        view,
    ));
    let usable = cluster.partitions().filter(|one| context.may_use(uid, &one.conf, view));
    let partitions =
        usable.map(|one| (one.conf.name.to_string(), partition_fields(&view.partition(one))));
    Some(ScriptCall {
        desc: fields,
        environment: desc.environment.iter().map(|entry| entry.to_string()).collect(),
        job: job.map(|job| job_fields(job, view)),
        partitions: partitions.collect(),
        uid: caller.uid,
        cluster: cluster.settings().cluster_name.clone(),
        qos: cluster.qos_all().iter().map(|qos| (qos.name.to_lowercase(), qos.priority)).collect(),
    })
}

/// Applies the script's changes to a job description.
///
/// # Errors
/// The script refused the request.
pub fn apply_script_result(desc: &mut JobDesc, result: &ScriptResult) -> Result<(), Refusal> {
    for (name, value) in &result.changed {
        set(desc, name, value);
    }
    for (name, value) in &result.environment {
        let entry: Text = format!("{name}={value}").as_str().into();
        let own = |entry: &Text| entry.split_once('=').is_some_and(|(own, _)| own == name);
        match desc.environment.iter_mut().find(|entry| own(entry)) {
            Some(old) => *old = entry,
            None => desc.environment.insert(0, entry),
        }
    }
    if result.errno != 0 {
        return Err(Refusal::from(flurm_wire::Errno(result.errno)));
    }
    if matches!(result.changed.get("selinux_context"), Some(super::script_value::LuaValue::Text(it)) if !it.is_empty())
    {
        let text = "job_submit/lua sets selinux_context, which FLURM cannot apply to tasks";
        return Err(Refusal::new(flurm_wire::Errno::ESLURM_NOT_SUPPORTED, text));
    }
    Ok(())
}
