//! Runtime settings changed with scontrol: log levels, debug flags and the fair-share dampening
//! factor.
//!
//! Source: `_slurm_rpc_set_debug_level` and related functions in slurmctld's `proc_req.c`.

use flurm_base::Time;
use flurm_conf::words;
use flurm_model::{Operation, Refusal, Tune};
use flurm_wire::{Errno, Message, Release};

use crate::access::rpc::unsupported;
use crate::action::Action;
use crate::request::{ReplyKind, Request};

/// The most verbose level, debug5.
const LEVEL_MAX: u32 = 9;
/// Bit of the `Thread` debug flag.
const THREAD: u64 = 1 << 43;
/// Its bit before 24.11.
const THREAD_BEFORE: u64 = 1 << 9;

/// Debug flags with the release that introduced them.
const LATER: [(&str, Release); 9] = [
    ("Sack", Release::V23_11),
    ("GLOB_SILENCE", Release::V23_11),
    ("TLS", Release::V24_05),
    ("AuditRPCs", Release::V24_05),
    ("DBD_Agent", Release::V24_05),
    ("ConMgr", Release::V24_11),
    ("AuditTLS", Release::V25_05),
    ("Metrics", Release::V25_11),
    ("Thread", Release::V26_05),
];

/// Converts `DebugFlags` to the bits of `release`. Slurm has reassigned some bits over time.
pub(crate) fn debug_flags_for(release: Release, flags: u64) -> u64 {
    let known = known(release, flags);
    let threads = flags & THREAD != 0 && release < Release::V24_11;
    if threads { known | THREAD_BEFORE } else { known }
}

/// Drops the flags that `release` does not know.
fn known(release: Release, flags: u64) -> u64 {
    let later = LATER.map(|(word, since)| (words::DEBUG_FLAGS, word, since));
    crate::view::build_info::known(release, flags, &later)
}

/// Inverse of [`debug_flags_for`].
fn debug_flags_from(release: Release, flags: u64) -> u64 {
    let threads = flags & THREAD_BEFORE != 0 && release < Release::V24_11;
    let known = known(release, flags);
    if threads { known | THREAD } else { known }
}

/// Returns the setting that `message` changes on a controller or node daemon, if any.
pub fn tune_of(message: &Message, release: Release) -> Option<Tune> {
    Some(match message {
        Message::RequestSetDebugLevel(requested) => {
            let level = requested.debug_level.min(LEVEL_MAX);
            Tune::LogLevel(u8::try_from(level).expect("LEVEL_MAX fits in u8"))
        }
        Message::RequestSetDebugFlags(requested) => Tune::DebugFlags {
            on: debug_flags_from(release, requested.debug_flags_plus),
            off: debug_flags_from(release, requested.debug_flags_minus),
        },
        Message::RequestSetSchedlogLevel(requested) => {
            Tune::SchedulerLog(requested.debug_level > 0)
        }
        Message::RequestSetFsDampeningFactor(requested) => {
            Tune::Dampening(requested.dampening_factor)
        }
        _ => return None,
    })
}

/// Handles a request that changes a runtime setting.
pub(crate) fn decide(request: &Request<'_>, now: Time) -> Result<Action, Refusal> {
    let release = Release::from_version(request.release).unwrap_or(Release::NEWEST);
    let tune = tune_of(request.message, release).ok_or_else(|| unsupported(request.message))?;
    if matches!(tune, Tune::SchedulerLog(_)) && !request.has_scheduler_log {
        return Err(Refusal::from(Errno::ESLURM_DISABLED));
    }
    Ok(Action::Propose(Box::new(Operation::Tune { tune }.at(now)), ReplyKind::Code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_mean_the_same_to_clients_of_all_releases() {
        let flags = flurm_conf::words::DEBUG_FLAGS.iter().fold(0, |all, (_, bits)| all | bits);
        for release in Release::ALL {
            let sent = debug_flags_for(release, flags);
            let received = debug_flags_from(release, sent);
            assert_eq!(debug_flags_for(release, received), sent, "{release:?}");
        }
        assert_eq!(debug_flags_from(Release::V22_05, 1 << 9), THREAD);
        assert_eq!(debug_flags_from(Release::V26_05, 1 << 9), 1 << 9, "ConMgr");
    }
}
