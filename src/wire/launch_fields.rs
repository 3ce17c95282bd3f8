//! Values in launch messages that the controller writes and the node daemon reads.
//!
//! FLURM's own values travel in fields that stock daemons ignore, so the layouts stay Slurm's.

use flurm_base::Time;

use crate::records::{CredentialBody, Runs};

/// Prefix of the SPANK environment entry that carries the leader's Raft term.
pub const TERM_ENTRY: &str = "FLURM_TERM=";

/// Prefix of the SPANK environment entry that carries the node daemon's start time, in seconds.
pub const RUN_ENTRY: &str = "FLURM_RUN=";

/// Follows [`RUN_ENTRY`] in a second entry, which carries the tag of the node's spool. Every release
/// reserves that prefix and reads the first entry only.
const SPOOL_TAG: &str = "spool:";

/// Follows [`RUN_ENTRY`] in the entry of a launch whose attempt has leases.
const LEASE_TAG: &str = "lease:";

/// The number of spool tags. Controllers keep the tag in the microseconds of a time.
const SPOOL_TAGS: u32 = 999_999;

/// Prefix of a [`SpoolEntry`].
const SPOOL_ENTRY: &str = "FLURM_SPOOL=";

/// Prefix of the SPANK environment entry that carries the client's protocol version.
pub const CLIENT_ENTRY: &str = "FLURM_CLIENT=";

/// Prefix of the hexadecimal attempt ID in the last entry of a credential's alias list.
/// Credentials before 24.11 have no SLUID.
pub const ATTEMPT_MARK: &str = "flurm-attempt:";

/// Entry of a credential's alias list if some of its nodes run slurmd.
pub const MIXED_MARK: &str = "flurm-mixed";

/// Returns the end of the alias list of a credential that slurmd reads too. slurmd 22.05 refuses a
/// list that does not split into `name:address:host`, hence the third field.
pub fn mixed_aliases(attempt: u64) -> String {
    format!("{MIXED_MARK},{ATTEMPT_MARK}{attempt:x}:slurmd")
}

/// Whether some nodes of a credential run slurmd.
pub fn has_slurmd(body: &CredentialBody) -> bool {
    body.job_alias_list.iter().flat_map(|list| list.split(',')).any(|entry| entry == MIXED_MARK)
}

/// Prefix of an entry of a credential's alias list: `CPUS*NODES`, the CPUs per task on consecutive
/// nodes of a step. An srun before 23.11 cannot pass them on in its launch request.
const TASK_CPUS_MARK: &str = "flurm-cpus:";

/// Returns the alias entries for the CPUs per task of a step's nodes.
pub fn task_cpus_aliases(cpus: Runs<u16>) -> impl Iterator<Item = String> {
    let runs = cpus.values.into_iter().zip(cpus.repeats);
    runs.map(|(cpus, nodes)| format!("{TASK_CPUS_MARK}{cpus}*{nodes}"))
}

/// Reads the entries of [`task_cpus_aliases`].
pub fn task_cpus_of(body: &CredentialBody) -> Runs<u16> {
    let entries = body.job_alias_list.iter().flat_map(|list| list.split(','));
    let runs = entries.filter_map(|entry| {
        let (cpus, nodes) = entry.strip_prefix(TASK_CPUS_MARK)?.split_once('*')?;
        cpus.parse::<u16>().ok().zip(nodes.parse::<u32>().ok())
    });
    let (values, repeats) = runs.unzip();
    Runs { values, repeats }
}

/// The GRES has device files (`gres.h`).
pub const GRES_CONF_HAS_FILE: u32 = 1 << 1;

/// Several jobs can share each device (`gres.h`).
pub const GRES_CONF_SHARED: u32 = 1 << 9;

/// Only one device can be shared at a time (`gres.h`).
pub const GRES_CONF_ONE_SHARING: u32 = 1 << 10;
/// An exclusive job gets the GRES only on request.
pub const GRES_CONF_EXPLICIT: u32 = 1 << 12;

/// Prefix of job-control variables. It keeps a user from setting any other in a privileged program.
const JOB_CONTROL: &str = "SPANK_";
/// Limits of job-control variables. They must not make the kernel refuse the prolog's environment,
/// which would drain the node.
const JOB_CONTROL_BYTES_MAX: usize = 100 << 10;
const JOB_CONTROL_COUNT_MAX: usize = 1_000;

/// Returns the names and values that a client's SPANK plugins set for prologs and epilogs.
pub fn job_control_variables<'a>(
    spank_job_env: impl IntoIterator<Item = &'a String>,
) -> impl Iterator<Item = (String, String)> {
    let is_valid = |entry: &&String| {
        let reserved = [TERM_ENTRY, RUN_ENTRY, CLIENT_ENTRY];
        !entry.contains('\0') && !reserved.iter().any(|name| entry.starts_with(name))
    };
    let mut room = JOB_CONTROL_BYTES_MAX;
    spank_job_env.into_iter().filter(is_valid).take(JOB_CONTROL_COUNT_MAX).filter_map(
        move |entry| {
            let (name, value) = entry.split_once('=')?;
            room = room.checked_sub(entry.len())?;
            let name = name.strip_prefix(JOB_CONTROL).unwrap_or(name);
            Some((format!("{JOB_CONTROL}{name}"), value.to_owned()))
        },
    )
}

/// Returns `SLURM_JOB_EXCLUSIVE` and `SLURM_JOB_OVERSUBSCRIBE` for the numbers in a credential.
pub fn sharing_names((exclusive, oversubscribe): (u16, u16)) -> [&'static str; 2] {
    let name =
        |names: &[&'static str], at: u16| names.get(usize::from(at)).copied().unwrap_or("NO");
    [
        name(&["NO", "NODE", "USER", "MCS", "TOPO"], exclusive),
        name(&["NO", "YES", "OK"], oversubscribe),
    ]
}

/// Returns the Raft term in a SPANK environment, or 0 if a stock controller sent it.
pub fn term_of(spank_job_env: &[String]) -> u64 {
    let entry = spank_job_env.iter().find_map(|entry| entry.strip_prefix(TERM_ENTRY));
    entry.and_then(|term| term.parse().ok()).unwrap_or(0)
}

/// Returns the start time of the node daemon that a launch targets, if the controller sent one.
pub fn run_of(spank_job_env: &[String]) -> Option<Time> {
    let entry = spank_job_env.iter().find_map(|entry| entry.strip_prefix(RUN_ENTRY))?;
    entry.parse().ok().map(Time::from_secs)
}

/// Returns the part of a spool's ID that controllers keep: from 1 to 999,999.
pub const fn spool_tag(spool_id: u32) -> u32 {
    1 + spool_id % SPOOL_TAGS
}

/// Returns the entries that address a launch to one run of a node daemon.
pub fn run_entries(run: Time, spool_tag: Option<u32>) -> impl Iterator<Item = String> {
    let spool = spool_tag.map(|tag| format!("{RUN_ENTRY}{SPOOL_TAG}{tag}"));
    std::iter::once(format!("{RUN_ENTRY}{}", run.secs())).chain(spool)
}

/// Returns the entry that carries the terms of a node's lease. It must follow [`run_entries`].
pub fn lease_entry(terms: &str) -> String {
    format!("{RUN_ENTRY}{LEASE_TAG}{terms}")
}

/// Returns the terms in a [`lease_entry`].
pub fn lease_of(spank_job_env: &[String]) -> Option<&str> {
    spank_job_env.iter().find_map(|entry| entry.strip_prefix(RUN_ENTRY)?.strip_prefix(LEASE_TAG))
}

/// Returns whether a launch is addressed to a spool other than `spool_id`. The start time does not
/// tell: a daemon with an empty spool can start in the same second as its predecessor.
pub fn names_other_spool(spank_job_env: &[String], spool_id: u32) -> bool {
    let mut entries = spank_job_env.iter().filter_map(|entry| entry.strip_prefix(RUN_ENTRY));
    let tag = entries.find_map(|entry| entry.strip_prefix(SPOOL_TAG)?.parse::<u32>().ok());
    tag.is_some_and(|tag| tag != spool_tag(spool_id))
}

/// Identifies a node's spool, in the `dynamic_feature` of its registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpoolEntry {
    /// Drawn when the spool is created.
    pub id: u32,
    /// Start time of the first daemon that used the spool. Absent once the sender is registered.
    pub first_run: Option<Time>,
}

impl SpoolEntry {
    /// Parses the field; `None` if it holds something else.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, first_run) = text.strip_prefix(SPOOL_ENTRY)?.split_once(',')?;
        Some(Self { id: id.parse().ok()?, first_run: first_run.parse().ok().map(Time::from_secs) })
    }

    /// Returns the text of the field.
    pub fn text(self) -> String {
        let first_run = self.first_run.map(|run| run.secs().to_string());
        format!("{SPOOL_ENTRY}{},{}", self.id, first_run.unwrap_or_default())
    }
}

/// Returns the attempt ID in a step credential, or 0 if it has none.
pub fn attempt_of(body: &CredentialBody) -> u64 {
    if body.step_id.sluid != 0 {
        return body.step_id.sluid;
    }
    let last = body.job_alias_list.as_deref().and_then(|list| list.rsplit(',').next());
    let marked = last.and_then(|entry| entry.strip_prefix(ATTEMPT_MARK)?.split(':').next());
    marked.and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

/// Returns the plugin ID of a GRES name: the sum of its little-endian 32-bit words.
pub fn gres_plugin_id(name: &str) -> u32 {
    let bytes = name.bytes().enumerate();
    let shifted = bytes.map(|(at, byte)| u32::from(byte).wrapping_shl(8 * (at as u32 % 4)));
    shifted.fold(0, u32::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_launch_names_the_start_time_and_the_spool() {
        let run = Time::from_secs(100);
        let tagged: Vec<_> = run_entries(run, Some(spool_tag(7))).collect();
        assert_eq!(run_of(&tagged), Some(run));
        assert!(!names_other_spool(&tagged, 7));
        assert!(names_other_spool(&tagged, 8));
        assert!(!names_other_spool(&run_entries(run, None).collect::<Vec<_>>(), 8));
    }
}
