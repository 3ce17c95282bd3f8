//! Compares this host's clock with those of the daemons.

use super::report::Section;
use super::site::{Daemon, Site, names};
use super::survey::{Answer, Survey};

/// Skew in seconds from which the times of jobs and logs mislead.
const WARNING_S: f64 = 2.0;
/// Skew in seconds that endangers credentials: half the lifetime of an auth/slurm token.
const FAILURE_S: f64 = 30.0;
const REMEDY: &str = "synchronize the clocks of all hosts with NTP (`timedatectl set-ntp true`)";

pub(super) fn check(site: &Site, survey: &Survey, out: &mut Section<'_>) {
    let skews = survey.daemons.iter().filter_map(|(daemon, answer)| match answer {
        Answer::Daemon { skew_us: Some(skew), .. } => Some((daemon, *skew as f64 / 1e6)),
        _ => None,
    });
    let skews: Vec<(&Daemon, f64)> = skews.collect();
    let Some((worst, skew)) = skews.iter().max_by(|a, b| a.1.abs().total_cmp(&b.1.abs())) else {
        return out.skip("no daemon reports its time");
    };
    if skew.abs() < WARNING_S {
        let count = skews.len();
        return out.ok(format!(
            "the clocks of {count} daemon(s) are within {WARNING_S} s of this host's"
        ));
    }
    let off = names(skews.iter().filter(|(_, skew)| skew.abs() >= WARNING_S).map(|(it, _)| *it));
    let message = format!(
        "the time differs on {off}: {} is {:.0} s {} this host",
        worst.endpoint.name,
        skew.abs(),
        if *skew > 0.0 { "ahead of" } else { "behind" }
    );
    let ttl_s = site.conf.auth_info.number("ttl").filter(|ttl| *ttl > 0);
    match skew.abs() >= ttl_s.map_or(FAILURE_S, |ttl| FAILURE_S.min(ttl as f64 / 2.0)) {
        true => out.fail(message, REMEDY),
        false => out.warn(message, REMEDY),
    }
}
