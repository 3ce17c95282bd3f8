//! The scheduler metrics, which are the counters of sdiag.

use flurm_wire::UnixTime;
use flurm_wire::records::Stats;

use super::exposition::Exposition;

/// The name suffix, value and help of a metric.
type Metric = (&'static str, u64, &'static str);

/// Name suffixes and help of the entries of `Stats::schedule_exit`.
const MAIN_EXITS: [(&str, &str); 6] = [
    ("sched_exit_end", "Passes that reached the end of the queue"),
    ("sched_exit_max_depth", "Passes that stopped at default_queue_depth"),
    ("sched_exit_max_job_start", "Passes that stopped at the limit of job starts"),
    ("sched_exit_lic", "Passes that stopped for lack of licenses"),
    ("sched_exit_rpc_cnt", "Passes that stopped at max_rpc_cnt"),
    ("sched_exit_timeout", "Passes that stopped at max_sched_time"),
];

/// Likewise for `Stats::bf_exit`.
const BACKFILL_EXITS: [(&str, &str); 6] = [
    ("bf_exit_end", "Backfill passes that reached the end of the queue"),
    ("bf_exit_max_job_start", "Backfill passes that stopped at the limit of job starts"),
    ("bf_exit_max_job_test", "Backfill passes that stopped at bf_max_job_test"),
    ("bf_exit_state_changed", "Backfill passes that stopped after a change of state"),
    ("bf_exit_table_limit", "Backfill passes that stopped at bf_node_space_size"),
    ("bf_exit_timeout", "Backfill passes that stopped at bf_max_time"),
];

fn seconds(time: UnixTime) -> u64 {
    u64::try_from(time.0).unwrap_or(0)
}

fn mean(sum: impl Into<u64>, passes: u32) -> u64 {
    sum.into().checked_div(passes.into()).unwrap_or(0)
}

fn controller(stats: &Stats) -> [Metric; 16] {
    [
        ("agent_cnt", stats.agent_count.into(), "Agents"),
        ("agent_queue_size", stats.agent_queue_size.into(), "Unconfirmed outgoing requests"),
        ("agent_thread_cnt", stats.agent_thread_count.into(), "Threads of agents"),
        ("server_thread_cnt", stats.server_thread_count.into(), "Requests in progress"),
        ("slurmdbd_queue_size", stats.dbd_agent_queue_size.into(), "Queued accounting records"),
        ("last_proc_req_start", seconds(stats.req_time_start), "Unix time of the last reset"),
        ("sched_stats_timestamp", seconds(stats.req_time), "Unix time of these values"),
        ("sdiag_latency", stats.gettimeofday_latency.into(), "Latency of reading the clock"),
        ("sdiag_jobs_submitted", stats.jobs_submitted.into(), "Submissions since the last reset"),
        ("sdiag_jobs_started", stats.jobs_started.into(), "Job starts since the last reset"),
        ("sdiag_jobs_completed", stats.jobs_completed.into(), "Completions since the last reset"),
        ("sdiag_jobs_canceled", stats.jobs_canceled.into(), "Cancellations since the last reset"),
        ("sdiag_jobs_failed", stats.jobs_failed.into(), "System failures since the last reset"),
        ("sdiag_jobs_pending", stats.jobs_pending.into(), "Pending jobs"),
        ("sdiag_jobs_running", stats.jobs_running.into(), "Running jobs"),
        ("sdiag_job_states_ts", seconds(stats.job_states_ts), "Unix time of the job counts"),
    ]
}

fn main_scheduler(stats: &Stats) -> [Metric; 8] {
    let (passes, depth) = (stats.schedule_cycle_counter, stats.schedule_cycle_depth);
    let time = stats.schedule_cycle_sum;
    [
        ("schedule_cycle_cnt", passes.into(), "Scheduling passes"),
        ("schedule_cycle_depth", depth.into(), "Jobs considered by all passes"),
        ("schedule_cycle_last", stats.schedule_cycle_last.into(), "Last pass, in microseconds"),
        ("schedule_cycle_max", stats.schedule_cycle_max.into(), "Longest pass, in microseconds"),
        ("schedule_cycle_tot", time, "Time of all passes, in microseconds"),
        ("schedule_queue_len", stats.schedule_queue_len.into(), "Queue length at the last pass"),
        ("sched_mean_cycle", mean(time, passes), "Mean time of a pass, in microseconds"),
        ("sched_mean_depth_cycle", mean(depth, passes), "Mean number of jobs considered by a pass"),
    ]
}

fn backfill(stats: &Stats) -> [Metric; 22] {
    let (passes, time) = (stats.bf_cycle_counter, stats.bf_cycle_sum);
    let (depth, tried) = (stats.bf_depth_sum, stats.bf_depth_try_sum);
    let (queues, tables) = (stats.bf_queue_len_sum, stats.bf_table_size_sum);
    [
        ("backfilled_jobs", stats.bf_backfilled_jobs.into(), "Backfilled jobs"),
        ("backfilled_het_jobs", stats.bf_backfilled_het_jobs.into(), "Backfilled hetjob parts"),
        ("last_backfilled_jobs", stats.bf_last_backfilled_jobs.into(), "Backfilled jobs today"),
        ("bf_active", stats.bf_active.into(), "Whether a backfill pass is in progress"),
        ("bf_when_last_cycle", seconds(stats.bf_when_last_cycle), "Unix time of the last pass"),
        ("bf_cycle_cnt", passes.into(), "Backfill passes"),
        ("bf_cycle_last", stats.bf_cycle_last.into(), "Last backfill pass, in microseconds"),
        ("bf_cycle_max", stats.bf_cycle_max.into(), "Longest backfill pass, in microseconds"),
        ("bf_cycle_tot", time, "Time of all backfill passes, in microseconds"),
        ("bf_mean_cycle", mean(time, passes), "Mean time of a backfill pass, in microseconds"),
        ("bf_last_depth", stats.bf_last_depth.into(), "Jobs considered by the last backfill pass"),
        ("bf_depth_tot", depth.into(), "Jobs considered by all backfill passes"),
        ("bf_depth_mean", mean(depth, passes), "Mean number of jobs considered by backfill"),
        ("bf_last_depth_try", stats.bf_last_depth_try.into(), "Jobs tried by the last pass"),
        ("bf_depth_try_tot", tried.into(), "Jobs tried by all backfill passes"),
        ("bf_try_depth_mean", mean(tried, passes), "Mean number of jobs tried by backfill"),
        ("bf_queue_len", stats.bf_queue_len.into(), "Queue length at the last backfill pass"),
        ("bf_queue_len_tot", queues.into(), "Sum of the queue lengths at all backfill passes"),
        ("bf_queue_len_mean", mean(queues, passes), "Mean queue length at a backfill pass"),
        ("bf_table_size", stats.bf_table_size.into(), "Time slots of the last backfill pass"),
        ("bf_table_size_tot", tables.into(), "Time slots of all backfill passes"),
        ("bf_mean_table_sz", mean(tables, passes), "Mean number of time slots of a backfill pass"),
    ]
}

/// Writes `/metrics/scheduler`.
pub(super) fn write(out: &mut Exposition, stats: &Stats) {
    let exits = MAIN_EXITS.into_iter().zip(&stats.schedule_exit);
    let exits = exits.chain(BACKFILL_EXITS.into_iter().zip(&stats.bf_exit));
    let exits = exits.map(|((suffix, help), count)| (suffix, u64::from(*count), help));
    let others = controller(stats).into_iter().chain(main_scheduler(stats)).chain(backfill(stats));
    for (suffix, value, help) in others.chain(exits) {
        out.gauge(&format!("slurm_{suffix}"), help, value);
    }
}
