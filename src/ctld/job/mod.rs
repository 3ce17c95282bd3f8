//! Requests that create, change or signal jobs and steps.

pub(crate) mod admission;
pub(crate) mod allocate;
pub(crate) mod batch;
pub(crate) mod choices;
pub(crate) mod constraint;
pub(crate) mod cron;
pub(crate) mod data_budget;
pub(crate) mod feasibility;
pub(crate) mod het;
pub(crate) mod kill;
mod kill_filter;
pub(crate) mod remote;
pub(crate) mod requeue;
pub(crate) mod sluid;
pub(crate) mod step_create;
pub(crate) mod step_response;
pub(crate) mod steps;
pub(crate) mod submit;
pub(crate) mod suspend;
pub(crate) mod target;
pub(crate) mod task_errors;
pub(crate) mod top;
mod tres_bind;
mod tres_per_task;
pub(crate) mod update;
pub(crate) mod update_admission;
pub(crate) mod will_run;
