//! Checks that leases end no job without cause.

use std::collections::BTreeSet;

use super::leased_jobs;
use crate::oracle::Oracle;
use crate::world::act::{Act, DaemonFault, Damage, Planned, Sickness};
use crate::world::history::History;
use crate::world::{MachineId, Nanos, SECOND};

/// A job with leases is restarted only if a node lost power or a process, or if nodes were stalled or
/// cut off from each other for three quarters of a lease. No fault of the controllers counts. A cut
/// between them and nodes, a failing disk, or an outage of munged or of a name service counts only as for
/// any job, under `SlurmdTimeout`. Source: docs/guide/training-jobs.md.
pub(in crate::oracle) struct ConnectedJobsKeepRunning;

/// The effect of an injected fault on nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Harm {
    None,
    /// They do not reach the controllers.
    Unmanaged,
    /// They do not reach each other.
    Stalled,
    Destroyed,
}

fn harm(history: &History, act: &Act) -> Harm {
    let is_node = |machine: &MachineId| history.machines.contains_key(machine);
    let has_node = |side: &BTreeSet<MachineId>| side.iter().any(is_node);
    match act {
        Act::Controller { .. }
        | Act::Drift(..)
        | Act::Jump(..)
        | Act::Store(_)
        | Act::Rot { .. } => Harm::None,
        Act::Daemon(DaemonFault::Freeze(machine)) if !is_node(machine) => Harm::None,
        Act::Daemon(DaemonFault::FreezeLeader(_) | DaemonFault::FreezeSteps(_)) => Harm::None,
        Act::IsolateLeader
        | Act::Service { .. }
        | Act::Reset(_)
        | Act::Deaden(_)
        | Act::Sick(
            Sickness::Munged(..)
            | Sickness::Lookups(..)
            | Sickness::StaleFiles(_)
            | Sickness::EditedFiles,
        ) => Harm::Unmanaged,
        Act::Wipe(machine) | Act::KillProcess { machine, .. } if !is_node(machine) => Harm::None,
        // The simulated `RunDir` hangs with the disk.
        Act::Trouble(machine, trouble) if trouble.writes_hang && is_node(machine) => Harm::Stalled,
        Act::Trouble(..) => Harm::Unmanaged,
        Act::Links(cut) => match (has_node(&cut.sources), has_node(&cut.targets)) {
            (true, true) => Harm::Stalled,
            (false, false) => Harm::None,
            (true, false) | (false, true) => Harm::Unmanaged,
        },
        Act::Node { power: false, .. }
        | Act::Daemon(DaemonFault::Freeze(_))
        | Act::Sick(Sickness::BlackHole(_)) => Harm::Stalled,
        Act::AtPoint(planned) => match planned.damage {
            Damage::KillLeader | Damage::Blackout => Harm::None,
            Damage::IsolateFromControllers => Harm::Unmanaged,
            Damage::Isolate | Damage::Freeze | Damage::Kill => Harm::Stalled,
            _ => Harm::Destroyed,
        },
        _ => Harm::Destroyed,
    }
}

/// Whether faults explain the end at `end` of an attempt that started at `start`.
fn has_cause(history: &History, job: u32, lease: Nanos, (start, end): (Nanos, Nanos)) -> bool {
    let evidence = &history.evidence;
    let timeout = evidence.site.options.number("SlurmdTimeout").unwrap_or(300) * SECOND;
    let during = |wanted: Harm| {
        // A crash point may be reached at any time after its fault was planned.
        let overlaps = move |it: &&Planned| {
            let lingers = wanted == Harm::Destroyed || matches!(it.act, Act::AtPoint(_));
            it.at <= end && (lingers || start <= it.at + it.lasts + lease)
        };
        let faults = evidence.faults.iter().filter(overlaps);
        faults.filter(move |it| harm(history, &it.act) == wanted).map(|it| it.lasts)
    };
    // Renewals are a tenth of a lease apart, before and after a stall.
    let stalled: Nanos = during(Harm::Stalled).map(|lasts| lasts + lease / 4).sum();
    let unmanaged: Nanos = during(Harm::Unmanaged).chain(during(Harm::Stalled)).sum();
    let mut scripts = evidence.scripts.values().filter(|it| it.process.job == Some(job));
    let has_run = scripts.any(|script| (start..=end).contains(&script.started));
    during(Harm::Destroyed).next().is_some()
        || stalled >= lease
        || unmanaged >= if has_run { timeout / 2 } else { 1 }
}

impl Oracle for ConnectedJobsKeepRunning {
    const NAME: &'static str = "connected_jobs_keep_running";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        for (job, recovery) in leased_jobs(history) {
            let (lease, mut restarts, mut start) = (u64::from(recovery.lease_s) * SECOND, 0, None);
            for (at, status) in history.evidence.states_of(job) {
                let has_failed = status.is_finished() && status.exit_status != 0;
                if (status.restarts > restarts || has_failed)
                    && !has_cause(history, job, lease, (start.take().unwrap_or(0), at))
                {
                    return Err((at, format!("job {job} was ended on healthy, connected nodes")));
                }
                if has_failed {
                    return Err((at, format!("job {job} has failed, and was not restarted")));
                }
                restarts = status.restarts;
                if status.base() == crate::reference::job_state::RUNNING {
                    start.get_or_insert(at);
                }
            }
        }
        Ok(())
    }
}
