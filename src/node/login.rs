//! Captures and merges a user's login environment, for `sbatch --get-user-env` and the options that
//! imply it (`--export=NONE`, `--export=NAME,…`).

use std::collections::BTreeMap;

/// Entry by which sbatch requests the login environment.
const WANTED: &str = "SLURM_GET_USER_ENV=1";
/// Program that runs the user's login shell.
pub const PROGRAM: &str = "/bin/su";
/// Markers that separate the environment from login banners.
const BEGIN: &str = "\0FLURM-ENVIRONMENT-BEGINS\0";
const END: &str = "FLURM-ENVIRONMENT-ENDS\0";

/// Returns whether the job requests the login environment.
pub fn is_wanted(environment: &[String]) -> bool {
    environment.iter().any(|entry| entry == WANTED)
}

/// Returns whether the job must not run if the login fails. That holds for the jobs of 26.05 clients,
/// which get `SLURM_JOB_SLUID`, unless they bring their own `PATH` (`--export=ALL,NAME=value`).
pub fn is_required(order: &crate::batch::BatchOrder) -> bool {
    order.variable("PATH").is_none()
        && order.variable("SLURM_JOB_SLUID")
            == Some(flurm_wire::token::sluid_text(order.attempt.0).as_str())
}

/// Arguments of [`PROGRAM`]. Only programs with full paths are run, so any shell will do.
pub fn arguments(user_name: &str) -> Vec<String> {
    let command = "/usr/bin/printf '\\0FLURM-ENVIRONMENT-BEGINS\\0'; /usr/bin/env -0; \
        /usr/bin/printf 'FLURM-ENVIRONMENT-ENDS\\0'";
    ["su", "-", user_name, "-c", command].map(str::to_owned).to_vec()
}

/// Extracts the environment from the shell's output; `None` if it is incomplete.
pub fn parse(printed: &[u8]) -> Option<Vec<String>> {
    let printed = flurm_base::text::from_bytes(printed);
    let (_, after) = printed.split_once(BEGIN)?;
    let (inside, _) = after.split_once(END)?;
    let entries = inside.split('\0').filter(|entry| entry.contains('='));
    Some(entries.map(str::to_owned).collect())
}

/// Merges the two environments. The job's own entries (`passed`) take precedence.
pub fn merged(login: Vec<String>, passed: &[String]) -> Vec<String> {
    let name = |entry: &String| entry.split('=').next().unwrap_or_default().to_owned();
    let mut all: BTreeMap<String, String> = BTreeMap::new();
    for entry in login.into_iter().chain(passed.iter().cloned()) {
        all.insert(name(&entry), entry);
    }
    all.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(entries: &[&str]) -> Vec<String> {
        entries.iter().map(|entry| (*entry).to_owned()).collect()
    }

    #[test]
    fn greetings_around_the_environment_are_left_out() {
        let printed = b"Welcome!\n\0FLURM-ENVIRONMENT-BEGINS\0A=1\0B=two\nlines\0\
            FLURM-ENVIRONMENT-ENDS\0bye\n";
        assert_eq!(parse(printed), Some(texts(&["A=1", "B=two\nlines"])));
    }

    #[test]
    fn truncated_output_is_rejected() {
        assert_eq!(parse(b"\0FLURM-ENVIRONMENT-BEGINS\0A=1\0"), None);
        assert_eq!(parse(b"This account is currently not available.\n"), None);
    }

    #[test]
    fn job_variables_override_login_variables() {
        let merged = merged(texts(&["A=login", "B=login"]), &texts(&["A=passed", "C=passed"]));
        assert_eq!(merged, ["A=passed", "B=login", "C=passed"]);
    }

    #[test]
    fn the_command_prints_both_markers() {
        let command = arguments("me").pop().unwrap();
        for mark in [BEGIN, END] {
            assert!(command.contains(mark.trim_matches('\0')), "{command}");
        }
        assert!(is_wanted(&texts(&["A=1", "SLURM_GET_USER_ENV=1"])));
        assert!(!is_wanted(&texts(&["A=1"])));
    }
}
