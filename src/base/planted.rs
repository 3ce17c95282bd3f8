//! Deliberate bugs that the simulator must catch.
//!
//! Production builds contain none: [`is`] is a constant `false` without `--cfg flurm_planted`. With
//! it, a bug is active only on a thread or in a process that plants it.

/// Name and effect of each plantable bug. `plant` rejects unlisted names, and a test scans the
/// sources for them.
pub const KNOWN: &[(&str, &str)] = &[
    ("ctld_ignores_comment_updates", "an update of a job's comment is acknowledged and dropped"),
    ("ctld_misses_listing_changes", "a poll is told of no change in the second of its copy"),
    ("host_trims_at_one_store", "the outbox is trimmed once a single store has an entry"),
    ("model_ignores_core_binding", "`--gres-flags=enforce-binding` allows any core"),
    ("ctld_purges_jobs_early", "a job is purged at half of `MinJobAge`"),
    ("model_releases_dependencies_early", "a dependency is met while its target is completing"),
    ("node_cuts_variables_at_newlines", "a script gets only the first line of each variable"),
    ("raft_purges_behind_an_unsynced_snapshot", "a snapshot's directory entry is not synced"),
    ("raft_votes_after_a_disk_loss", "a member with an empty disk votes before it has caught up"),
    ("ctld_lets_anyone_change_jobs", "any user may cancel, update or requeue any job"),
    ("ctld_lists_requested_cpus", "a running job is listed with its requested CPUs"),
    ("ctld_records_requested_tres", "a job's requested TRES are recorded as allocated"),
    ("host_trusts_a_stale_ledger", "a node forgets the launch in a damaged copy of its ledger"),
    ("model_wakes_at_the_first_delay", "no scheduling pass runs when the last `after` delay ends"),
    ("host_ignores_begin_times", "no scheduling pass runs at a job's begin time"),
    ("host_keeps_exit_status_in_memory", "an unreported exit status is not made durable"),
    ("model_accepts_any_dependency", "one dependency of a list satisfies all of it"),
    ("model_frees_a_shared_text", "a stored text is freed when any reference to it ends"),
    ("model_ends_jobs_late", "the time limit is enforced a minute late"),
    ("node_launches_task_zero", "every array task is launched as task 0"),
    ("sched_ignores_bookings", "backfill books no resources for waiting jobs"),
    ("sched_inverts_tiers", "a lower PriorityTier is scheduled first"),
    ("sched_preempts_every_candidate", "all lower jobs are preempted where one would do"),
    ("ctld_admits_in_arrival_order", "all users wait for a slot in one queue, behind a flood"),
    ("ctld_events_skip_a_snapshot", "a cursor from before a restored snapshot does not expire"),
    ("dbd_does_not_charge_entities", "the text that a request copies to each entity is free"),
    ("dbd_does_not_charge_jobs", "the text that a request copies to each job record is free"),
    ("dbd_forgets_charges", "each transaction has a user's whole allowance"),
    ("dbd_applies_entries_again", "a store applies a redelivered outbox entry a second time"),
    (
        "dbd_ignores_late_records",
        "a record for an hour that was rolled up does not repeat the rollup",
    ),
    (
        "engine_loses_wakes_during_polls",
        "the executor drops a task's wakeups while other tasks are ready",
    ),
    ("engine_mistakes_clocks", "timers use a machine's clock instead of simulation time"),
    ("host_binds_to_the_first_cores", "a job is bound to the first cores, not its own"),
    (
        "host_discards_for_another_build",
        "an entry that another build has acknowledged is discarded",
    ),
    (
        "host_ignores_a_discard",
        "a build that does not panic keeps the effects of a discarded entry",
    ),
    ("host_keeps_the_effects_of_a_panic", "the state is not rolled back after a panic in apply"),
    (
        "host_repeats_a_panic_at_once",
        "a command on which apply panics is proposed again without delay",
    ),
    ("model_omits_end_mail_of_failed_jobs", "a failed job sends no mail with --mail-type=END"),
    ("model_retries_failed_logins", "a job without its login environment is not held at once"),
    ("host_accepts_before_commit", "a submission is acknowledged before it commits"),
    ("host_cancels_before_commit", "a cancellation is acknowledged before it commits"),
    (
        "host_forgets_time_limits_of_others",
        "time limits are not enforced for jobs from earlier terms",
    ),
    ("host_judges_silence_by_the_wall_clock", "a clock jump makes nodes appear unresponsive"),
    ("host_blames_nodes_for_local_failures", "a ping that could not be sent counts as unanswered"),
    ("host_starts_jobs_of_former_members", "a job starts after its owner has lost access"),
    ("model_forgets_sign_outs", "a dashboard session outlives its sign-out"),
    ("host_looks_up_the_user_of_every_launch", "launches fail while a node's directory is down"),
    ("host_pings_in_batches", "pings wait for hung nodes, and silence counts from the last reply"),
    ("host_reconfigures_at_elections", "a new leader applies its own configuration files"),
    ("host_takes_any_power_down_for_a_fence", "a SuspendProgram that does nothing fences a node"),
    ("host_ignores_fence_failures", "a failed FenceProgram counts as a fence"),
    ("host_trims_unstored_records", "outbox entries are dropped before a quorum has stored them"),
    ("host_keeps_a_damaged_store", "a damaged accounting store is never replaced"),
    ("host_acknowledges_unenforced_changes", "sacctmgr succeeds although the leader's store fails"),
    ("host_skips_missing_history", "a controller that missed trimmed entries does not fetch them"),
    ("host_converts_without_a_copy", "a controller converts an old store and keeps no copy"),
    (
        "host_converts_without_a_majority",
        "an old store is converted while most controllers are too old",
    ),
    ("host_finalizes_unasked", "an upgrade is finalized although a controller is too old"),
    ("host_imports_over_served_state", "a repeated import replaces a queue that has changed"),
    ("model_completes_jobs_in_their_grace_time", "a preempted job that exits counts as finished"),
    ("model_import_restarts_job_ids", "job IDs begin at FirstJobId after an import"),
    ("host_ignores_digests", "a replica whose state differs keeps serving"),
    ("host_starts_jobs_before_nodes_register", "a new epoch starts jobs that may still be running"),
    ("host_kills_once", "processes that outlive one SIGKILL count as gone"),
    ("host_gives_up_a_refused_report", "a rejected report counts as delivered"),
    ("host_leaves_steps_behind", "terminating a job on a node leaves its steps running"),
    ("host_loses_exit_codes", "every job that failed is reported with exit code 1"),
    ("host_loses_orders_with_the_power", "a node forgets its batch jobs in a power loss"),
    ("host_never_repeats_an_order", "an unacknowledged order is not resent"),
    ("host_numbers_devices_anew", "a job's environment lists the first devices, not its own"),
    ("host_planner_stops_when_idle", "the scheduler never runs again after an idle pass"),
    ("host_followers_read_early", "a follower answers a read before it has applied the read index"),
    ("host_reads_without_a_leader", "any controller serves reads from stale state"),
    ("host_refuses_what_it_may_have_taken", "a submission that may have committed is rejected"),
    ("host_reports_once", "an undelivered report is not retried"),
    ("host_starts_before_it_remembers", "a job starts before its ledger entry is durable"),
    ("ctld_ignores_lost_spools", "a launch is repeated to a node that has lost its ledger"),
    ("host_forgets_steps_with_the_power", "a step that ran before a power loss may start again"),
    ("host_requeues_unstarted_scripts", "a launch that a node daemon's death cut short is lost"),
    ("host_starts_a_step_again", "a repeated launch of a step starts its tasks again"),
    (
        "host_takes_nodes_of_a_new_leader_for_silent",
        "a new leader sets nodes DOWN before pinging them",
    ),
    ("host_stops_no_process", "a node acknowledges a suspend but the job keeps running"),
    ("host_tells_srun_of_success", "every task is reported to srun as successful"),
    ("host_waits_for_broadcasts", "a node launches no step while it receives a file"),
    ("model_counts_the_time_of_suspended_jobs", "suspended time counts against the time limit"),
    ("model_forgets_array_limits", "more tasks of an array run at once than its % allows"),
    ("model_forgets_cancelled_tasks", "an array succeeds although a pending task was cancelled"),
    ("model_forgets_usage_at_a_resize", "a job that shrinks is not charged for its earlier time"),
    ("model_requeues_unfenced_jobs", "a job that may be alive on a lost node can be requeued"),
    ("model_requeues_without_a_fence", "the jobs of a lost node are requeued on timeout"),
    ("model_omits_requeued_attempts", "the end of a requeued attempt is not recorded"),
    ("model_records_the_latest_priority", "a later record of an attempt replaces its priority"),
    ("dbd_keeps_unused_entities", "a removed account is still listed, though new and without jobs"),
    ("model_skips_stage_in", "a burst buffer counts as staged in before any data is copied"),
    ("model_repeats_cron_times", "a cron job that has ended starts again for the same time"),
    ("host_drops_subtrees", "the nodes below an unreachable forwarder are not contacted"),
    (
        "model_applies_stale_federation_batches",
        "a delayed batch of another cluster is applied again",
    ),
    (
        "model_drops_remote_cancellations",
        "a cancellation does not reach the cluster with the grant",
    ),
    ("model_grants_a_job_twice", "an origin grants a job to a second sibling"),
    ("model_origin_starts_granted_jobs", "an origin starts a job that it has granted to a sibling"),
    ("model_returns_grants_before_cleanup", "a requeued job is offered while its processes live"),
    ("model_starts_copies_without_a_grant", "a sibling starts a job that it has only requested"),
    ("model_forgets_licenses", "a start does not check for free licenses"),
    ("model_gives_no_time_to_go", "preemption ignores GraceTime"),
    ("model_runs_all_at_once", "gang-scheduled jobs run outside their time slice"),
    (
        "sched_forgets_who_stands_aside",
        "jobs suspended by preemption or gang scheduling never resume",
    ),
    ("model_lets_equals_make_room", "jobs preempt others of equal rank"),
    ("model_drops_estimates", "a pending job lacks the counts that the scheduler found for it"),
    ("model_forgets_rejections", "each retry of a refused submission leaves another record"),
    ("model_forgets_reservations", "jobs start on nodes that are reserved for others"),
    ("model_starts_under_the_first_qos", "a job ignores the QOS that the scheduler chose for it"),
    ("model_spares_attracted_jobs", "jobs outlive the MAGNETIC reservation that attracted them"),
    ("model_keeps_no_receipts", "a change that is forwarded again is applied again"),
    ("host_validates_retries_again", "the retry of a deletion is refused because it succeeded"),
    ("host_redirects_requests_in_doubt", "a client is told to resend a change that may commit"),
    ("model_forgets_request_keys", "a repeated submission becomes a second job"),
    ("model_grants_more_than_a_node_has", "a start does not check for free resources"),
    ("model_ignores_constraints", "a job starts on nodes without the features it asks for"),
    (
        "model_keeps_bad_nodes",
        "a node that cannot start jobs is not drained and gets the next ones",
    ),
    ("model_leaks_failed_launches", "a failed launch is not cleaned up on its node"),
    ("model_powers_down_busy_nodes", "a node is powered down although jobs still run there"),
    (
        "model_recovery_needs_every_partition",
        "a job of a partition that was deleted stops recovery",
    ),
    ("model_requeues_before_confirmation", "a job runs again while its lost node may still run it"),
    ("model_requeues_on_suspicion", "the jobs of an unresponsive node restart elsewhere"),
    ("model_requeues_without_back_off", "a job that is requeued in a loop restarts at once"),
    ("model_recovery_reuses_job_ids", "a recovered cluster issues the IDs of lost jobs again"),
    ("model_writes_the_newest_format", "a newer leader ignores the cluster version"),
    ("model_reuses_job_numbers", "after a restart, job IDs continue from the newest unpurged job"),
    ("model_limits_skip_parents", "a job does not count against the limits of parent accounts"),
    ("model_imposes_no_time_limit", "a job without a time limit runs beyond its MaxWall"),
    ("model_fair_share_ignores_usage", "past usage does not lower the fair-share factor"),
    ("sched_ignores_switch_counts", "a job spans more leaf switches than --switches allows"),
    ("sched_ignores_expediting", "a job waits in priority order after an expedited requeue"),
    (
        "sched_gives_kept_nodes_away",
        "other jobs start on the nodes that a job keeps for its restart",
    ),
    (
        "sched_trusts_every_prediction",
        "jobs that are predicted to be short delay a booked job without limit",
    ),
    ("sched_ignores_end_times", "pack_by_end_time has no effect"),
    ("host_ignores_lease_expiry", "step daemons do not enforce leases"),
    ("host_fences_without_revoking", "a lease is waited for, and its witnesses go on renewing it"),
    ("host_grants_only_with_a_leader", "a witness asks the controllers before it renews a lease"),
    ("host_signs_every_renewal", "a lease cannot be renewed without munged"),
    ("sched_bars_nodes_that_two_jobs_keep", "jobs that restart on shared nodes block each other"),
    ("sched_has_no_work_limit", "a pass examines every job, whatever that costs"),
    ("ctld_ignores_disk_space", "job data is admitted whatever room the disks have"),
    ("raft_keeps_no_reserve", "a member stops as soon as its disk is full"),
    ("model_forgets_queued_steps", "a queued step is dropped if it has to wait again"),
    ("model_shares_closed_blocks", "--exclusive=topo has no effect"),
    ("model_forgets_layer_charges", "jobs are not charged to the layers of hierarchical resources"),
    (
        "model_trusts_feature_changes",
        "a node counts as having the features that it was to boot with",
    ),
    ("model_counts_no_imex_channels", "a job starts although no IMEX channel is free"),
    ("model_snapshot_forgets_request_ages", "restored request keys are not indexed by age"),
    ("model_snapshot_forgets_holds", "a held job is not held any more after a restart"),
    ("model_starts_array_tasks_twice", "an array task stays pending after it starts"),
    (
        "model_snapshot_forgets_request_keys",
        "a submission repeated after a restart is a second job",
    ),
    (
        "model_purges_submit_keys",
        "a user's key is purged with the jobs, so a retry is a second job",
    ),
    ("model_ignores_key_conflicts", "another job with a used key gets the ID of the first"),
    ("ctld_takes_missing_samples_for_idle", "a GPU that is not measured counts as idle"),
    (
        "ctld_trusts_the_deadline_of_idle_gpus",
        "a leader whose clock is ahead shortens the grace time",
    ),
    ("model_starts_another_submission", "an early start goes to the job that took its ID"),
    ("model_starts_beside_orphans", "a node gets new jobs while orphaned attempts are terminating"),
    ("model_starts_during_epilogs", "a node gets new jobs while it runs an epilog"),
    ("model_starts_on_drained_nodes", "a node that an operator drained gets new jobs"),
    ("model_starts_components_apart", "a hetjob component starts although the others do not fit"),
    ("model_steps_share_devices", "a step gets devices that another step of its job holds"),
    ("model_takes_any_epilog", "the end of an earlier attempt counts for the present one"),
    ("model_takes_any_end_for_success", "an afterok dependency is satisfied by a failed job"),
    ("model_takes_stale_reports", "a report about an earlier attempt ends the present one"),
    ("node_forgets_its_ledger", "a restarted node daemon does not know what it runs"),
    (
        "node_obeys_a_deposed_leader",
        "a launch from an older term or for a finished attempt is executed",
    ),
    ("node_truncates_output", "a requeued job empties its output file"),
    ("raft_acknowledges_before_sync", "entries are acknowledged before they are synced"),
    ("raft_believes_rotten_snapshots", "snapshot checksums are not verified"),
    ("raft_forgets_its_vote", "a member that restarts may vote twice in one term"),
    ("raft_ignores_failed_syncs", "a sync that failed counts as one that succeeded"),
    ("raft_mixes_epochs", "a member from before a recovery takes part in elections"),
    ("raft_never_syncs", "entries are never synced"),
    ("raft_reads_without_a_majority", "a leader that was deposed answers reads"),
    ("raft_takes_torn_groups", "a torn write is accepted as complete"),
    ("sched_backfills_behind_completing_jobs", "each completing job opens a gap of one minute"),
    ("sched_blames_any_job", "a job is held for a panic that would strike any job"),
    ("sched_serves_the_newest_first", "jobs are scheduled in reverse submission order"),
];

/// Checks that can be disabled. The simulator reaches them too rarely, so the comparison of the
/// code with the specifications in `tla/` must detect their removal.
pub const GUARDS: &[(&str, &str)] = &[
    ("ctld_counts_the_time_of_others", "a new leader counts node timeouts from before its term"),
    ("model_asks_twice_for_room", "a job is preempted twice, which extends its grace time"),
    (
        "model_believes_early_registrations",
        "a registration written before a launch was confirmed ends the attempt",
    ),
    (
        "model_confirms_what_is_not_launched",
        "a late confirmation counts for an attempt that has ended",
    ),
    ("model_deletes_reservations_in_use", "a reservation is deleted while jobs wait for it"),
    ("model_does_not_see_reboots", "a node reboot goes undetected"),
    ("model_ends_jobs_before_their_time", "a time limit ends a job that has time left"),
    ("model_ends_reservations_early", "a reservation is gone before its end"),
    ("model_forgets_exempt_times", "preemption ignores PreemptExemptTime"),
    (
        "model_frees_before_confirmation",
        "an allocation is freed before the node confirms termination",
    ),
    (
        "model_frees_on_nodes_that_answer",
        "an operator override frees allocations on a responsive node",
    ),
    ("model_grants_fewer_cpus_than_asked", "a start is applied with fewer CPUs than the job needs"),
    (
        "model_grants_less_memory_than_asked",
        "a start is applied with less memory than the job needs",
    ),
    ("model_grants_more_memory_than_there_is", "a start does not check for free memory"),
    ("model_keeps_an_operators_word", "an operator override survives the node's return to service"),
    ("model_launches_what_has_ended", "the launch of a terminating attempt is retried"),
    ("model_leaves_jobs_on_lost_nodes", "jobs of a node that went DOWN stay RUNNING"),
    ("model_leaves_orphans_alone", "an orphaned attempt is not terminated"),
    ("model_makes_room_for_what_is_held", "jobs are preempted for one that is not eligible"),
    (
        "model_needs_no_operators_word",
        "an unresponsive node's allocations are freed without an operator",
    ),
    ("model_reserves_what_is_taken", "nodes are reserved although jobs still run there then"),
    ("model_shares_whole_nodes", "a job starts on an exclusively allocated node"),
    ("model_starts_before_clean_up", "a requeued job starts while its nodes clean up"),
    ("model_starts_held_jobs", "a start does not check for a hold"),
    ("model_starts_on_nodes_out_of_service", "a start does not check the node state"),
    ("model_starts_on_silent_nodes", "an unresponsive node gets new jobs"),
    ("model_starts_part_of_a_gang", "a start is applied with fewer nodes than the job needs"),
    ("model_starts_reserved_jobs_anywhere", "a job starts on nodes outside its reservation"),
    (
        "model_starts_reserved_jobs_at_any_time",
        "a job with a reservation starts before it begins, or would end after it",
    ),
    (
        "model_starts_what_lost_its_reservation",
        "a job whose reservation ended starts without being released",
    ),
    (
        "model_takes_a_word_for_nodes_that_answer",
        "setting a responsive node DOWN counts as an override once it stops responding",
    ),
    (
        "model_trusts_daemons_that_restarted",
        "attempts that a restarted daemon does not list are assumed to run",
    ),
    ("node_forgets_what_never_came", "a termination order for an unknown attempt is not recorded"),
    (
        "node_obeys_orders_for_an_earlier_run",
        "a launch sent before a node crashed is executed after it restarts",
    ),
    ("node_starts_older_attempts", "the launch of a superseded attempt is executed"),
];

/// Whether the bug `name` is active. Always `false` in a product build.
#[cfg(not(flurm_planted))]
#[inline(always)]
pub const fn is(_name: &'static str) -> bool {
    false
}

/// Whether the bug `name` is active on this thread.
#[cfg(flurm_planted)]
#[inline]
pub fn is(name: &'static str) -> bool {
    active::any() && {
        assert!(known(name), "a planted bug is missing in flurm_base::planted::KNOWN");
        active::is(name)
    }
}

/// Whether `name` is a bug that can be planted.
pub fn known(name: &str) -> bool {
    all().any(|(known, _)| *known == name)
}

/// Every bug and every guard.
fn all() -> impl Iterator<Item = &'static (&'static str, &'static str)> {
    KNOWN.iter().chain(GUARDS)
}

/// Whether this build can plant bugs at all.
pub const fn possible() -> bool {
    cfg!(flurm_planted)
}

/// The bug that is active on all threads.
static IN_PROCESS: std::sync::OnceLock<&str> = std::sync::OnceLock::new();

/// Activates one bug on all threads, for tests of a real daemon. Returns `false` in a product
/// build, for an unknown bug, and if the process has one already.
pub fn plant_in_process(name: &str) -> bool {
    let found = || all().find(|(known, _)| *known == name);
    possible() && found().is_some_and(|(known, _)| IN_PROCESS.set(known).is_ok())
}

#[cfg(flurm_planted)]
pub use active::{clear, plant};

#[cfg(flurm_planted)]
mod active {
    use std::cell::{Cell, RefCell};
    use std::collections::BTreeSet;

    thread_local! {
        // Fast path: `is` is called often, and usually nothing is planted.
        static ANY: Cell<bool> = const { Cell::new(false) };
        static ACTIVE: RefCell<BTreeSet<&'static str>> = const { RefCell::new(BTreeSet::new()) };
    }

    pub(super) fn any() -> bool {
        ANY.get() || super::IN_PROCESS.get().is_some()
    }

    pub(super) fn is(name: &str) -> bool {
        ACTIVE.with_borrow(|active| active.contains(name)) || super::IN_PROCESS.get() == Some(&name)
    }

    /// Activates a bug on this thread; `false` when no such bug is known.
    pub fn plant(name: &str) -> bool {
        let found = super::all().find(|(known, _)| *known == name);
        if let Some((known, _)) = found {
            ACTIVE.with_borrow_mut(|active| active.insert(known));
            ANY.set(true);
        }
        found.is_some()
    }

    /// Removes every planted bug from this thread.
    pub fn clear() {
        ACTIVE.with_borrow_mut(BTreeSet::clear);
        ANY.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;

    /// Extracts the bug names that a source file references.
    fn referenced_names(text: &str) -> Vec<String> {
        let calls = text.split(concat!("planted::", "is(")).skip(1);
        let quoted = calls.filter_map(|rest| rest.trim_start().strip_prefix('"'));
        quoted.filter_map(|rest| rest.split('"').next()).map(str::to_owned).collect()
    }

    #[expect(clippy::disallowed_methods, reason = "this test reads the sources themselves")]
    fn collect(dir: &Path, found: &mut Vec<(String, String)>) {
        let Ok(entries) = std::fs::read_dir(dir) else { return };
        for entry in entries {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("target") {
                collect(&path, found);
            } else if path.extension().is_some_and(|ext| ext == "rs") {
                let text = std::fs::read_to_string(&path).unwrap_or_default();
                let names = referenced_names(&text).into_iter();
                found.extend(names.map(|name| (path.display().to_string(), name)));
            }
        }
    }

    #[test]
    fn every_referenced_bug_is_listed() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut found = Vec::new();
        for dir in ["src", "sim"] {
            collect(&root.join(dir), &mut found);
        }
        found.retain(|(_, name)| !known(name));
        assert_eq!(found, []);
    }

    #[test]
    fn the_search_finds_a_call() {
        let text = format!("if flurm_base::planted::{}(\"some_bug\") {{", "is");
        assert_eq!(referenced_names(&text), ["some_bug"]);
    }

    #[test]
    fn names_are_unique_and_explained() {
        let names: BTreeSet<_> = all().map(|(name, _)| name).collect();
        assert_eq!(names.len(), all().count());
        for (name, text) in all() {
            assert!(!text.is_empty(), "{name} has no description");
        }
    }

    #[cfg(not(flurm_planted))]
    #[test]
    fn a_product_build_has_no_bug() {
        const { assert!(!is("anything")) };
        assert!(!possible());
    }
}
