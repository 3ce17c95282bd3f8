//! The rules of earlier cluster versions. This directory is frozen: old logs replay through it, and
//! replicas of earlier releases apply the same rules during an upgrade.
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
    Annotation, CLUSTER_VERSION_FABRIC, CLUSTER_VERSION_FAULTS, CLUSTER_VERSION_LEASES,
    CLUSTER_VERSION_LIMITS, Cluster, Command, Extension, JobBase,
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
    let subject = match command {
        Command::Schedule { starts, reasons, .. } => {
            return Ok(start::schedule(cluster, cx, starts, &[], reasons));
        }
        Command::ScheduleSelected { starts, selected, reasons, .. } => {
            return Ok(start::schedule(cluster, cx, starts, selected, reasons));
        }
        Command::BatchComplete { end, .. } => {
            return Ok(lifecycle::batch_complete(cluster, cx, end));
        }
        Command::Top { by, jobs, .. } => return priority::top(cluster, cx, *by, jobs),
        Command::AllocationOver { job, by, .. } if is_pending(*job) => {
            return cluster.kill(cx, *job, *by, crate::signals::SIGKILL, 0);
        }
        Command::PlaceStep { .. } => "this step",
        Command::OfSiteFactor { .. } => "the site factor script",
        Command::OfFederation { .. } => "a federation",
        _ => return cluster.dispatch(cx, command),
    };
    cluster.require_version(command.version_needed(), subject)?;
    cluster.dispatch(cx, command)
}

/// Whether `apply` writes an annotation.
pub(crate) fn stores(cluster: &Cluster, kind: Annotation) -> bool {
    let is_of_leases = kind == Annotation::PreviousNodes;
    cluster.version() >= if is_of_leases { CLUSTER_VERSION_LEASES } else { CLUSTER_VERSION_LIMITS }
}

/// Whether `apply` heeds an extension. Older replicas store it unread.
pub(crate) fn applies(cluster: &Cluster, kind: Extension) -> bool {
    use Extension::{ExpeditedRequeueMax, JobLease, ReplacementWait};
    let is_of_leases = matches!(kind, JobLease | ReplacementWait | ExpeditedRequeueMax);
    cluster.version() >= if is_of_leases { CLUSTER_VERSION_LEASES } else { CLUSTER_VERSION_FABRIC }
}
