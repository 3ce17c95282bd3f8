//! What a request means to a controller: Slurm's messages to commands, and the replicated state to
//! Slurm's messages.
//!
//! Input: a verified identity, a message, the state and the time as arguments. Output: a reply, or a
//! command to propose and how to answer once it is committed. Knows nothing of connections, of
//! replication, or of which replica it runs on.

mod access;
mod allocate;
mod array_view;
mod assoc_view;
mod association_update;
mod build_info;
mod burst;
mod config;
mod constraint;
mod core_view;
mod cron;
mod diagnostics;
mod dynamic;
pub mod explain;
mod gres;
mod health_check;
mod het;
mod identity;
mod job_environment;
mod job_submit;
mod job_view;
mod kill;
mod launch;
mod license_view;
mod mail;
mod node_reports;
mod node_update;
mod node_view;
mod options;
mod options_table;
mod outlook;
mod partition_update;
mod partition_view;
mod power;
mod prepare;
mod priority_view;
mod refused;
mod requests;
mod reservation;
mod script_fields;
mod shares_view;
mod sight;
mod silence;
mod step_answer;
mod steps;
mod submit;
mod suspend;
mod tables;
mod target;
mod told_options;
mod top;
mod topology;
mod trigger;
mod tuning;
mod update;
mod will_run;

pub use allocate::not_now;
pub use association_update::changes_association;
pub use build_info::{BuildFacts, build_info, version};
pub use burst::{BurstCall, BurstWork, burst_pools, burst_refused, burst_rules};
pub use config::cluster_config;
pub use cron::refused as crontab_refused;
pub use diagnostics::{Diagnostics, PlannerPass};
pub use gres::{
    CONF_HAS_FILE as GRES_CONF_HAS_FILE, CONF_ONE_SHARING as GRES_CONF_ONE_SHARING,
    CONF_SHARED as GRES_CONF_SHARED, found_in as gres_found_in, plugin_id as gres_plugin_id,
};
pub use health_check::{checks_at_start, nodes_to_check, takes_turns};
pub use identity::Identity;
pub use job_submit::{
    Asker, FromScript, ScriptCall, ScriptTable, ScriptWord, SiteRule, ToScript, is_judged,
    judged_descs, obey_script, say, script_call, script_table,
};
pub use kill::committed_many;
pub use launch::{RUN_ENTRY, TERM_ENTRY, UnsignedLaunch, run_of, term_of, terminate_orphan};
pub use mail::Envelope;
pub use node_view::power_use;
pub use outlook::{Expected, Outlook};
pub use power::{ResumedFor, is_for_run};
pub use prepare::{CLIENT_ENTRY, UnsignedPrepare};
pub use refused::Refused;
pub use requests::{
    Answer, Gather, Request, Then, answer, audit, committed, groups_to_name, is_for_groups,
};
pub use script_fields::{FieldKind, Fields, Word, settable};
pub use silence::Silence;
pub use step_answer::attempt_of;
pub use submit::{Submitter, batch_job, owner_uid};
pub use suspend::SuspendOrder;
pub use tables::Tables;
pub use topology::{address_of, has_switches, topology};
pub use trigger::{TriggerCall, program_of as trigger_program};
pub use tuning::tune_of;
pub use will_run::Trial;

#[cfg(test)]
mod build_info_tests;
#[cfg(test)]
mod options_tests;
#[cfg(test)]
mod options_variables;
