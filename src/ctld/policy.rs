//! The scheduling rules that a leader takes from its own slurm.conf.

use flurm_base::Time;
use flurm_conf::Conf;
use flurm_model::Cluster;
use flurm_sched::{BackfillLimits, Policy};

/// Returns the rules for a scheduling pass at `now`.
pub fn scheduling_policy(conf: &Conf, cluster: &Cluster, now: Time) -> Policy {
    let options = &conf.scheduler_parameters;
    let number = |name| options.number(name).map(|most| u32::try_from(most).unwrap_or(u32::MAX));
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
    Policy::new(limits).await_completing(cluster, now, conf.times.complete_wait, nearby_only)
}
