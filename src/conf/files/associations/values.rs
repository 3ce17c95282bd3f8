//! Values of options: numbers, times, lists and limits.

use self::OptionError::Expected;
use super::{Limits, Tres};

#[derive(Debug, thiserror::Error)]
pub(super) enum OptionError {
    #[error("is not a supported sacctmgr option")]
    Unknown,
    #[error("is only valid for a QOS")]
    OnlyForQos,
    #[error("`{0}` is not {1}")]
    Expected(String, &'static str),
    #[error("`{0}` is not a number from 0 to {FACTOR_MAX}")]
    Factor(String),
    #[error("`{0}` may contain only {1}")]
    Choices(String, String),
}

/// Largest `UsageFactor`, `LimitFactor` and `UsageThreshold`.
const FACTOR_MAX: f64 = 1_000_000.0;

/// Sets a limit by any of the names that sacctmgr accepts.
pub(super) fn set_limit(limits: &mut Limits, name: &str, value: &str) -> Result<(), OptionError> {
    macro_rules! set {
        ($field:ident, $parse:ident, $name:literal, [$($alias:literal)*]) => {
            if name.eq_ignore_ascii_case($name) $(|| name == $alias)* {
                return $parse(value).map(|parsed| limits.$field = parsed);
            }
        };
    }
    crate::for_each_limit!(names, set);
    // Shorthands for one TRES.
    match name {
        "grpcpus" => add(&mut limits.grp_tres, "cpu", value)?,
        "grpnodes" => add(&mut limits.grp_tres, "node", value)?,
        "grpmemory" | "grpmem" => add(&mut limits.grp_tres, "mem", value)?,
        "grpcpumins" => add(&mut limits.grp_tres_mins, "cpu", value)?,
        "grpcpurunmins" => add(&mut limits.grp_tres_run_mins, "cpu", value)?,
        "maxcpus" | "maxcpusperjob" => add(&mut limits.max_tres_per_job, "cpu", value)?,
        "maxnodes" | "maxnodesperjob" => add(&mut limits.max_tres_per_job, "node", value)?,
        "maxcpusperuser" | "maxcpuspu" => add(&mut limits.max_tres_per_user, "cpu", value)?,
        "maxcpumins" | "maxcpuminsperjob" => add(&mut limits.max_tres_mins_per_job, "cpu", value)?,
        "maxcpurunmins" => add(&mut limits.max_tres_run_mins, "cpu", value)?,
        "maxnodesperuser" | "maxnodespu" => add(&mut limits.max_tres_per_user, "node", value)?,
        "mincpus" | "mincpusperjob" => add(&mut limits.min_tres_per_job, "cpu", value)?,
        _ => return Err(OptionError::Unknown),
    }
    Ok(())
}

/// Splits a list into lower-case names, which keep a leading `+` or `-`.
pub(super) fn signed_names(text: &str) -> impl Iterator<Item = String> {
    let parts = text.split(',').map(|name| name.trim().trim_matches(['\'', '"']));
    parts.filter(|name| !unsigned(name).is_empty()).map(str::to_ascii_lowercase)
}

pub(super) fn unsigned(name: &str) -> &str {
    name.trim_start_matches(['+', '-'])
}

/// Splits a list into lower-case names. The list starts empty, so `-name` adds nothing.
pub(super) fn names(text: &str) -> Vec<String> {
    let added = signed_names(text).filter(|name| !name.starts_with('-'));
    added.map(|name| unsigned(&name).to_owned()).collect()
}

/// Parses a non-negative decimal into millionths; -1 means unset.
pub(super) fn millionths(value: &str) -> Result<Option<u64>, OptionError> {
    match value.parse::<f64>() {
        Ok(-1.0) => Ok(None),
        Ok(factor) if (0.0..=FACTOR_MAX).contains(&factor) => {
            Ok(Some((factor * 1e6).round() as u64))
        }
        _ => Err(OptionError::Factor(value.into())),
    }
}

/// Parses a number; -1 means unset.
pub(super) fn number(value: &str) -> Result<Option<u32>, OptionError> {
    match value {
        "-1" => Ok(None),
        text => text.parse().map(Some).map_err(|_| Expected(value.into(), "a number")),
    }
}

/// Parses a Slurm time string into minutes, rounding up; -1 means unset.
fn minutes(value: &str) -> Result<Option<u32>, OptionError> {
    Ok(seconds(value)?.map(|seconds| seconds.div_ceil(60)))
}

pub(super) fn seconds(value: &str) -> Result<Option<u32>, OptionError> {
    if value == "-1" {
        return Ok(None);
    }
    let seconds =
        crate::syntax::value::time(value).ok_or_else(|| Expected(value.into(), "a time"))?;
    Ok(u32::try_from(seconds).ok().filter(|seconds| *seconds != u32::MAX))
}

/// Parses a list such as `cpu=10,mem=4G,gres/gpu=2`. A count of -1 clears a limit.
fn tres(value: &str) -> Result<Tres, OptionError> {
    let mut all = Tres::new();
    for part in value.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, count) =
            part.split_once('=').ok_or_else(|| Expected(part.into(), "`resource=count`"))?;
        add(&mut all, &name.trim().to_ascii_lowercase(), count.trim())?;
    }
    Ok(all)
}

/// Whether jobs are allocated this TRES. A limit on another, such as `energy`, would hold no job.
pub fn is_allocated_tres(name: &str) -> bool {
    ["cpu", "mem", "node", "billing"].contains(&name)
        || name.starts_with("gres/")
        || name.starts_with("license/")
}

/// Sets one count. Suffixes are powers of 1024, and a dump has fractions such as `1.50G`.
fn add(all: &mut Tres, name: &str, count: &str) -> Result<(), OptionError> {
    all.retain(|(known, _)| known != name);
    if count == "-1" {
        return Ok(());
    }
    if !is_allocated_tres(name) {
        return Err(Expected(name.into(), "a resource that jobs are allocated; remove this limit"));
    }
    let bad = || Expected(count.into(), "a count");
    let digits = count.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let in_megabytes = name == "mem";
    let power: i32 = match count[digits.len()..].to_ascii_lowercase().as_str() {
        "" if in_megabytes => 2,
        "" => 0,
        "k" | "kb" => 1,
        "m" | "mb" => 2,
        "g" | "gb" => 3,
        "t" | "tb" => 4,
        "p" | "pb" => 5,
        _ => return Err(bad()),
    };
    let power = if in_megabytes { power - 2 } else { power };
    let amount = match (digits.parse::<u64>(), u32::try_from(power)) {
        (Ok(whole), Ok(power)) => whole.saturating_mul(1 << (10 * power)),
        _ => {
            let number = digits.parse::<f64>().ok().filter(|number| *number >= 0.0 && power != 0);
            (number.ok_or_else(bad)? * 1_024_f64.powi(power)).ceil() as u64
        }
    };
    all.push((name.to_owned(), amount));
    all.sort();
    Ok(())
}
