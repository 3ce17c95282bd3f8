//! Validates the values inside the keys that take a list of options.

use std::collections::BTreeMap;

use crate::diagnostic::Severity;
use crate::slurm::rate_limit::{self, RateLimit};
use crate::slurm::recovery::{self, Recovery};
use crate::syntax::fields;
use crate::{Parameters, Setting};

/// Longest lifetime of a credential (`AuthInfo=ttl`), in seconds.
const TTL_MAX_S: u64 = 3_600;

/// Size of the largest request that a controller reads.
const REQUEST_BYTES_MAX: u64 = 64 << 20;

/// Options that take a whole number, by key.
const NUMBERS: [(&str, &[&str]); 4] = [
    ("AuthAltParameters", &["max_token_lifespan"]),
    ("SlurmctldParameters", &["max_powered_nodes"]),
    ("PreemptParameters", &["min_exempt_priority", "reorder_count"]),
    (
        "SchedulerParameters",
        &[
            "bf_max_job_array_resv",
            "bf_max_job_assoc",
            "bf_max_job_part",
            "bf_max_job_start",
            "bf_max_job_test",
            "bf_max_job_user",
            "bf_max_job_user_part",
            "bf_min_age_reserve",
            "bf_min_prio_reserve",
            "max_array_tasks",
            "max_script_size",
            "max_submit_line_size",
            "max_switch_wait",
            "preempt_reorder_count",
            "requeue_delay",
        ],
    ),
];

/// Returns the severity, key and message of each problem.
pub(super) fn problems(
    settings: &BTreeMap<String, Setting>,
) -> Vec<(Severity, &'static str, String)> {
    let options = |key: &str| Parameters(settings[key].text.clone());
    let mut found = Vec::new();
    for (key, names) in NUMBERS {
        let given = options(key);
        for name in names.iter().filter(|name| given.has(name) && given.number(name).is_none()) {
            found.push(match given.leading_number(name).filter(|_| *name == "max_switch_wait") {
                Some(seconds) => {
                    let text = format!("`{name}` is read as {seconds} seconds, as in Slurm");
                    (Severity::Warning, key, text)
                }
                None => (Severity::Error, key, format!("`{name}` takes a whole number")),
            });
        }
    }
    for name in ["max_script_size", "max_submit_line_size"] {
        if options("SchedulerParameters").number(name) > Some(REQUEST_BYTES_MAX) {
            let text = format!(
                "`{name}` is out of range; a request has at most {REQUEST_BYTES_MAX} bytes"
            );
            found.push((Severity::Warning, "SchedulerParameters", text));
        }
    }
    let controller = options("SlurmctldParameters");
    match RateLimit::parse(&controller) {
        Ok(Some(_)) => {}
        Ok(None) => {
            for name in rate_limit::OPTIONS.iter().filter(|name| controller.has(name)) {
                let text = format!("`{name}` is not enforced without `rl_enable`");
                found.push((Severity::Warning, "SlurmctldParameters", text));
            }
        }
        Err(error) => found.push((Severity::Error, "SlurmctldParameters", error.to_string())),
    }
    match Recovery::parse(&controller) {
        Ok(Some(_)) => {}
        Ok(None) => {
            for name in recovery::OPTIONS.iter().filter(|name| controller.has(name)) {
                let text = format!("`{name}` is not enforced without `{}`", recovery::ENABLE);
                found.push((Severity::Warning, "SlurmctldParameters", text));
            }
        }
        Err(error) => found.push((Severity::Error, "SlurmctldParameters", error.to_string())),
    }
    let mut error = |key, text| found.push((Severity::Error, key, text));
    let info = options("AuthInfo");
    if info.value("ttl").is_some() && info.number("ttl").is_none_or(|ttl| ttl > TTL_MAX_S) {
        error("AuthInfo", format!("`ttl` must be a number of seconds up to {TTL_MAX_S}"));
    }
    for item in fields::list(&settings["PriorityWeightTRES"].text) {
        let weight = item.split_once('=').map(|(_, weight)| weight.trim());
        let number = weight.map(|weight| weight.trim_end_matches(char::is_alphabetic));
        if number.and_then(|number| number.parse::<f64>().ok()).is_none() {
            error("PriorityWeightTRES", format!("`{item}` is not a `name=weight`"));
        }
    }
    found
}
