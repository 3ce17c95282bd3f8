//! The scheduling rules that a leader takes from its own slurm.conf.

use flurm_base::{Span, Time};
use flurm_conf::{Conf, Parameters};
use flurm_model::Cluster;
use flurm_sched::{BackfillLimits, BookingRules, Policy, VictimRules};

/// Default of Slurm's `default_queue_depth`.
const EVALUATION_DEPTH: usize = 100;
/// Default of `bf_interval`, in seconds.
const BACKFILL_INTERVAL_S: u32 = 30;

/// Returns the rules for a scheduling pass at `now`.
pub fn scheduling_policy(conf: &Conf, cluster: &Cluster, now: Time) -> Policy {
    let options = &conf.scheduler_parameters;
    let number = |name| number(options, name);
    let limit = |name| number(name).filter(|most| *most > 0);
    let limits = BackfillLimits {
        per_user: limit("bf_max_job_user"),
        per_partition: limit("bf_max_job_part"),
        per_user_and_partition: limit("bf_max_job_user_part"),
        per_association: limit("bf_max_job_assoc"),
        starts: limit("bf_max_job_start"),
        array_bookings: number("bf_max_job_array_resv"),
    };
    let nearby_only = options.has("reduce_completing_frag");
    let mut policy = Policy::new(limits).with_state(cluster);
    policy.booking = booking_rules(options);
    policy.preemption = victim_rules(conf);
    policy.evaluation_depth = EVALUATION_DEPTH;
    policy.packs_serial_at_end = options.has("pack_serial_at_end");
    policy.stops_at_limits = options.has("assoc_limit_stop");
    policy.learns_run_times = options.has("bf_learned_times");
    policy.packs_by_end_time = options.has("pack_by_end_time");
    policy.await_completing(cluster, now, conf.times.complete_wait, nearby_only)
}

fn booking_rules(options: &Parameters) -> BookingRules {
    let seconds = |name, default| Span::secs(number(options, name).unwrap_or(default).into());
    let mut rules = BookingRules::default();
    rules.prefers_busy_nodes = options.has("bf_busy_nodes");
    rules.includes_licenses = options.has("bf_licenses");
    rules.age_min = seconds("bf_min_age_reserve", 0);
    rules.priority_min = number(options, "bf_min_prio_reserve").unwrap_or(0);
    rules.interval = seconds("bf_interval", BACKFILL_INTERVAL_S);
    rules
}

/// Before Slurm 23.02, two of these were `SchedulerParameters`.
fn victim_rules(conf: &Conf) -> VictimRules {
    let options = Parameters(conf.text("PreemptParameters").to_owned());
    let older = &conf.scheduler_parameters;
    let mut rules = VictimRules::default();
    rules.reclaims_licenses = options.has("reclaim_licenses");
    rules.is_strict = options.has("strict_order") || older.has("preempt_strict_order");
    rules.reorder_count =
        number(&options, "reorder_count").or_else(|| number(older, "preempt_reorder_count"));
    rules.priority_max = number(&options, "min_exempt_priority");
    rules
}

fn number(options: &Parameters, name: &str) -> Option<u32> {
    options.number(name).map(|value| u32::try_from(value).unwrap_or(u32::MAX))
}
