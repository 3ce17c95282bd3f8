//! The `oom_score_adj` of the node's daemons, with the variables of slurmd(8).
//!
//! A step daemon takes its tasks along when it dies, so the OOM killer must not choose it. The
//! processes of jobs and users start at 0 again.

use std::io;
use std::ops::RangeInclusive;

use flurm_rt::Spawn;

const OWN_SCORE: &str = "/proc/self/oom_score_adj";
const SCORES: RangeInclusive<i16> = -1000..=1000;
const NODE_VARIABLE: &str = "SLURMD_OOM_ADJ";
const STEP_VARIABLE: &str = "SLURMSTEPD_OOM_ADJ";
/// slurmstepd's default. At -1000 the kernel could not kill even a daemon that leaks.
const STEP_DEFAULT: i16 = -999;

fn configured(variable: &str) -> io::Result<Option<i16>> {
    let Some(text) = std::env::var_os(variable) else { return Ok(None) };
    let score = text.to_str().and_then(|text| text.trim().parse().ok());
    score.filter(|score| SCORES.contains(score)).map(Some).ok_or_else(|| {
        let text = format!("{variable}={text:?}: expected a number from -1000 to 1000");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })
}

fn read() -> io::Result<i16> {
    std::fs::read_to_string(OWN_SCORE)?.trim().parse().map_err(io::Error::other)
}

fn write(score: i16) -> io::Result<()> {
    std::fs::write(OWN_SCORE, score.to_string()).map_err(|error| {
        io::Error::new(error.kind(), format!("could not set oom_score_adj to {score}: {error}"))
    })
}

/// Applies `SLURMD_OOM_ADJ` to this process, and validates `SLURMSTEPD_OOM_ADJ`.
///
/// # Errors
/// A variable is invalid, or the score is lower than this process may set.
pub fn set_node_daemon_oom_score() -> io::Result<()> {
    configured(NODE_VARIABLE)?.map_or(Ok(()), write)?;
    configured(STEP_VARIABLE).map(drop)
}

/// Sets the score of this process to `SLURMSTEPD_OOM_ADJ`, or else to -999.
///
/// # Errors
/// The process lacks `CAP_SYS_RESOURCE`. It then tries at least not to rank above its tasks.
pub fn set_step_daemon_oom_score() -> io::Result<()> {
    let result = write(configured(STEP_VARIABLE).ok().flatten().unwrap_or(STEP_DEFAULT));
    if result.is_err() && read()? > 0 {
        write(0)?;
    }
    result
}

/// Whether a process belongs to a job or a user, and so must not inherit a daemon's score.
pub(super) fn is_expendable(spawn: &Spawn) -> bool {
    spawn.container.is_some() || spawn.user.is_some()
}

/// Returns the entry that passes `SLURMSTEPD_OOM_ADJ` on to a daemon's own programs.
pub(super) fn inherited_variable() -> Option<String> {
    Some(format!("{STEP_VARIABLE}={}", configured(STEP_VARIABLE).ok()??))
}
