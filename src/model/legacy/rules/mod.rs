//! The rules of earlier cluster versions. This directory is frozen: old logs replay through it.
//!
//! Today's rule branches here once, at its entry. Both call the same steps where they agree, so a
//! change of such a step needs a cluster version too.

mod accrual;
mod dependencies;
mod endings;
mod lifecycle;
mod limits;
mod nodes;
mod priority;
mod prologs;
mod request;
mod start;
mod step;
mod submit;
mod update;

pub(crate) use accrual::{accrual_plan, limits_accrual};
pub(crate) use dependencies::{evaluate_dependencies, reached, read_dependencies};
pub(crate) use endings::{ending_like, late_end};
pub(crate) use lifecycle::{
    charged_run, end_attempt, queue_end_mail, queue_new_attempt, rates, stamp_node,
};
pub(crate) use nodes::{
    admit_node, apply_node_changes, check_state_change, redefine_node, refuses_reboot,
    take_power_step, undo_node_updates,
};
pub(crate) use priority::factors;
pub(crate) use prologs::{cancel_for_controller_prolog, fail_node_prolog};
pub(crate) use request::*;
pub(crate) use start::{check_start, choose, start};
pub(crate) use step::place_step;
pub(crate) use submit::{complete_request, resolve_association, resolve_spec};
pub(crate) use update::{resolve_update, update_job};

use crate::cluster::apply::{Context, Outcome};
use crate::job::submit::REQUESTS_MAX;
use crate::{
    CLUSTER_VERSION_FABRIC, CLUSTER_VERSION_FAULTS, CLUSTER_VERSION_LEASES, CLUSTER_VERSION_LIMITS,
    Cluster, Command, JobBase, Operation,
};

/// Applies a command below cluster version 22. Version 21 is the first to spare young request keys.
pub(crate) fn dispatch(cluster: &mut Cluster, cx: &mut Context<'_>, command: &Command) -> Outcome {
    let outcome = handle(cluster, cx, command);
    while cluster.version() < CLUSTER_VERSION_FAULTS && cluster.requests.len() > REQUESTS_MAX {
        cluster.forget_oldest_request();
    }
    outcome
}

fn handle(cluster: &mut Cluster, cx: &mut Context<'_>, command: &Command) -> Outcome {
    let is_pending = |id| cluster.job(id).is_some_and(|job| job.base == JobBase::Pending);
    let subject = match &command.operation {
        Operation::Schedule { starts, selected, reasons, .. } => {
            return Ok(start::schedule(cluster, cx, starts, selected, reasons));
        }
        Operation::BatchComplete { end, .. } => {
            return Ok(lifecycle::batch_complete(cluster, cx, end));
        }
        Operation::Top { by, jobs, .. } => return priority::top(cluster, cx, *by, jobs),
        Operation::AllocationOver { job, by, .. } if is_pending(*job) => {
            return cluster.kill(cx, *job, *by, crate::signals::SIGKILL, 0);
        }
        Operation::PlaceStep { options: Some(_), .. } => "this step",
        Operation::OfSiteFactor { .. } => "the site factor script",
        Operation::OfFederation { .. }
        | Operation::Submit { clusters: Some(_), .. }
        | Operation::Allocate { clusters: Some(_), .. }
        | Operation::Update { clusters: Some(_), .. } => "a federation",
        _ => return cluster.dispatch(cx, &command.operation),
    };
    cluster.require_version(command.version_needed(), subject)?;
    cluster.dispatch(cx, &command.operation)
}

/// Whether `apply` writes the [details](crate::RequestDetails) of jobs.
pub(crate) fn stores_details(cluster: &Cluster) -> bool {
    cluster.version() >= CLUSTER_VERSION_LIMITS
}

/// Whether `apply` heeds the settings that version 24 has added. Older replicas store them unread.
pub(crate) fn heeds_fabric(cluster: &Cluster) -> bool {
    cluster.version() >= CLUSTER_VERSION_FABRIC
}

/// Whether expedited jobs have leases and limited restarts, and keep their nodes.
pub(crate) fn has_leases(cluster: &Cluster) -> bool {
    cluster.version() >= CLUSTER_VERSION_LEASES
}
