//! The controller's request logic, without I/O: converts Slurm's requests to commands, and the
//! replicated state to Slurm's replies.
//!
//! [`lookups()`] lists the users, groups and files that the host must look up for a request.
//! [`decide`] takes the results, the state and the time, and returns an [`Action`], usually a reply
//! or a command to propose. [`committed`] builds the reply once the command is applied.

mod access;
pub mod accounting;
mod action;
mod admin;
pub mod conf_diff;
mod config;
mod dispatch;
mod fabric_config;
pub mod federation;
pub mod idle_gpus;
mod job;
mod launch;
pub mod legacy;
pub mod listing;
mod lookups;
mod node;
mod node_liveness;
mod options;
pub mod overload;
mod plugins;
mod policy;
mod request;
pub mod requests;
pub mod slurmd;
#[cfg(test)]
mod test_support;
mod view;

pub use access::identity::Identity;
pub use access::rpc::{authorize, authorize_local};
pub use access::token::TokenPolicy;
pub use access::visibility::Visibility;
pub use access::{submit_host, uses_allow_groups};
pub use action::{Action, CommandInputs, decide};
pub use admin::trigger::{TriggerCall, program_of as trigger_program};
pub use admin::tuning::tune_of;
pub use config::{add_flurm_settings, cluster_config, setting_details};
pub use dispatch::{answer, committed};
pub use flurm_wire::launch_fields::{
    CLIENT_ENTRY, GRES_CONF_HAS_FILE, GRES_CONF_ONE_SHARING, GRES_CONF_SHARED, RUN_ENTRY,
    TERM_ENTRY, attempt_of, gres_plugin_id, run_of, term_of,
};
pub use job::admission::{accepted_before, is_accepted, rejected_before};
pub use job::allocate::{immediate_refusal, not_now};
pub use job::cron::{refused as crontab_refused, times as cron_of};
pub use job::kill::committed_many;
pub use job::remote::{allocations_in, node_endpoints};
pub use job::submit::{
    Submitter, allocation_job, batch_job, number as wire_number, owner_uid, time as wire_time,
};
pub use job::submit_key::submit_key;
pub use job::suspend::SuspendOrder;
pub use job::target::{Found, Target};
pub use job::task_errors::refusal_reply;
pub use job::update_admission::changes_association;
pub use launch::needs_lease;
pub use launch::prepare::UnsignedPrepare;
pub use launch::{UnsignedLaunch, terminate_orphan};
pub use lookups::{LookupFailure, Lookups, groups_to_name, is_for_groups, lookups};
pub use node::control::NodeAction;
pub use node::fence::{END_UNCONFIRMED, WAITING_FOR_FENCE, fences_needed, losses_due, shown_state};
pub use node::gres::found_in as gres_found_in;
pub use node::health_check::{checks_at_start, is_cycled, nodes_to_check};
pub use node::power::{ResumedFor, is_for_run};
pub use node::topology::{address_in, address_of, has_switches, topology};
pub use node::topology_config::show_config as show_topology_config;
pub use node::topology_names;
pub use node_liveness::NodeLiveness;
pub use options::option_fields;
pub use plugins::burst_buffer::{BurstCall, BurstWork, burst_pools, burst_refused, burst_rules};
pub use plugins::job_submit::{
    SiteRule, SubmitContext, SubmitPlugin, job_descs, runs_submit_plugins, with_user_message,
};
pub use plugins::mail::{MailProgCall, state as mail_state};
pub use plugins::privileged::{PrivilegedFields, check_before_plugins};
pub use plugins::script_call::{
    FromScript, ScriptCall, ScriptEvent, ScriptLevel, ScriptResult, ScriptTable, ToScript,
    apply_script_result, script_call,
};
pub use plugins::script_fields::{FieldKind, record_write, settable};
pub use plugins::script_records::{ASSOCIATION_FIELDS, association_fields, script_table};
pub use plugins::script_value::{Fields, LuaValue};
pub use plugins::site_factor::{FactorBatch, FactorEvent, FactorQueue, FactorScript};
pub use plugins::throttle::SubmitThrottle;
pub use policy::{Restrictions, scheduling_policy};
pub use request::{Gather, ReplyKind, Request};
pub use requests::size::exceeded_limit;
pub use view::array::numbers as array_numbers;
pub use view::build_info::{BuildFacts, build_info, version};
pub use view::context::{ViewContext, clipped};
pub use view::diagnostics::{Diagnostics, SchedulerPass};
pub use view::estimates::{Expected, StartEstimates};
pub use view::explain;
pub use view::job_log::{JobLogFields, audit, job_log_line};
pub use view::node::power_use;
