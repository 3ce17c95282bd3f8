//! Checks that a node's ledger is durable before it starts a script or confirms an end
//! (docs/decisions/node-ledger.md).

use flurm_base::{AttemptId, JobId};
use flurm_node::ledger::{Ledger, Phase};
use flurm_node::slot::{self, Slot};

use super::require;
use crate::world::evidence::Rule;
use crate::world::{MachineId, World};

/// The two copies of a node's ledger.
pub(crate) const FILES: [&str; 2] = ["/var/spool/slurmd/ledger.a", "/var/spool/slurmd/ledger.b"];

/// The phase that a power loss would leave, or `None` if a fault has damaged the disk.
fn durable_phase(
    w: &World,
    node: MachineId,
    job: JobId,
    attempt: AttemptId,
) -> Option<Option<Phase>> {
    let disk = Some(&w.machine(node).disk).filter(|it| it.damages == 0)?;
    let copies = FILES.iter().filter_map(|path| {
        match slot::decode(disk.durable(path.rsplit('/').next()?)?) {
            Slot::Whole(number, record) => Some((number, record)),
            Slot::Empty | Slot::Damaged => None,
        }
    });
    Some(copies.max().and_then(|(_, record)| Ledger::decode(&record).ok()?.phase(job, attempt)))
}

/// Checks the start of the script in an attempt's directory, such as `job00007.1f`.
pub(crate) fn check_launch(w: &mut World, node: MachineId, directory: &str) {
    let ids = directory.strip_prefix("job").and_then(|name| name.split_once('.'));
    let ids = ids.and_then(|(job, it)| job.parse().ok().zip(u64::from_str_radix(it, 16).ok()));
    let Some((job, attempt)) = ids else { return };
    let Some(phase) = durable_phase(w, node, JobId(job), AttemptId(attempt)) else { return };
    require(w, Rule::Ledger, matches!(phase, Some(Phase::Launched | Phase::Ending)), || {
        format!("the script of job {job} starts, but its node's disk has it as {phase:?}")
    });
}

/// Checks a node's confirmation that an attempt has ended. A failed epilog is reported while the attempt
/// is still `Ending`, and a new spool or an eviction leaves no entry.
pub(crate) fn check_confirmation(w: &mut World, node: &str, job: JobId, attempt: AttemptId) {
    let phase = w.machine_named(node).and_then(|it| durable_phase(w, it, job, attempt)?);
    require(w, Rule::Ledger, phase != Some(Phase::Launched), || {
        format!("{node} confirms the end of job {job}, but its disk has it as {phase:?}")
    });
}
