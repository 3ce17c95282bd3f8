//! The scheduling rules and restrictions that a leader takes from its own slurm.conf.

use flurm_base::{Span, Time};
use flurm_conf::{Conf, Parameters};
use flurm_model::Cluster;
use flurm_sched::{BackfillLimits, BookingRules, Policy, VictimRules};

/// Default of Slurm's `default_queue_depth`.
const EVALUATION_DEPTH: usize = 100;
/// Default of `bf_interval`, in seconds.
const BACKFILL_INTERVAL_S: u32 = 30;

/// The options of slurm.conf that forbid a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// `disable_job_shrink`.
    pub(crate) forbids_shrinking: bool,
    /// `disable_triggers`.
    pub(crate) forbids_triggers: bool,
    /// `max_powered_nodes`.
    pub(crate) powered_nodes_max: Option<u32>,
}

impl Restrictions {
    /// Reads them from `SchedulerParameters` and `SlurmctldParameters`.
    pub fn of(conf: &Conf) -> Self {
        Self {
            forbids_shrinking: conf.scheduler_parameters.has("disable_job_shrink"),
            forbids_triggers: conf.slurmctld_parameters.has("disable_triggers"),
            powered_nodes_max: number(&conf.slurmctld_parameters, "max_powered_nodes"),
        }
    }

    /// How many more nodes may be powered up; `None` without a limit.
    pub(crate) fn power_budget(self, cluster: &Cluster) -> Option<usize> {
        let most = self.powered_nodes_max? as usize;
        Some(most.saturating_sub(cluster.nodes().filter(|node| cluster.is_powered(node)).count()))
    }
}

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
    policy.has_soft_time_min = options.has("time_min_as_soft_limit");
    policy.power_budget = Restrictions::of(conf).power_budget(cluster);
    policy.await_completing(cluster, now, conf.times.complete_wait, nearby_only)
}

fn booking_rules(options: &Parameters) -> BookingRules {
    let seconds = |name, default| Span::secs(number(options, name).unwrap_or(default).into());
    BookingRules {
        prefers_busy_nodes: options.has("bf_busy_nodes"),
        includes_licenses: options.has("bf_licenses"),
        age_min: seconds("bf_min_age_reserve", 0),
        priority_min: number(options, "bf_min_prio_reserve").unwrap_or(0),
        interval: seconds("bf_interval", BACKFILL_INTERVAL_S),
    }
}

/// Before Slurm 23.02, two of these were `SchedulerParameters`.
fn victim_rules(conf: &Conf) -> VictimRules {
    let options = Parameters(conf.text("PreemptParameters").to_owned());
    let older = &conf.scheduler_parameters;
    VictimRules {
        reclaims_licenses: options.has("reclaim_licenses"),
        is_strict: options.has("strict_order") || older.has("preempt_strict_order"),
        reorder_count: number(&options, "reorder_count")
            .or_else(|| number(older, "preempt_reorder_count")),
        priority_max: number(&options, "min_exempt_priority"),
    }
}

fn number(options: &Parameters, name: &str) -> Option<u32> {
    options.number(name).map(|value| u32::try_from(value).unwrap_or(u32::MAX))
}
