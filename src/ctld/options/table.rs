//! The table of options: one row each, in the order in which they are refused.

use flurm_wire::Errno;

use crate::options::{Effect, Row, Unsupported, is_nonzero, is_set};

/// Refused with one of Slurm's errors.
macro_rules! refused {
    ($errno:ident, $desc:ident: $is_used:expr, $example:literal) => {
        Effect::Refused(Unsupported {
            errno: Errno::$errno,
            is_used: |$desc| $is_used,
            example: $example,
        })
    };
}

macro_rules! rows {
    ($($($name:literal)+ [$($field:literal)*] $effect:expr, $note:literal $(, $test:literal)*;)*) => {
        &[$(Row {
            names: &[$($name),+],
            fields: &[$($field),*],
            effect: $effect,
            note: $note,
            tests: &[$($test),*],
        }),*]
    };
}

use Effect::{Client, Honoured, Recorded, Step};

#[cfg(test)]
/// Submission fields that correspond to no option, each with its purpose.
pub(crate) const OTHER_FIELDS: &[(&str, &str)] = &[
    ("step_id", "identifies the job in an update"),
    ("job_id", "identifies the job in an update"),
    ("job_id_str", "identifies the job in an update"),
    ("site_factor", "set by operators in an update"),
    ("admin_comment", "set by administrators; ignored from others, as in Slurm"),
    ("fed_siblings_active", "federation only"),
    ("fed_siblings_viable", "federation only"),
    ("origin_cluster", "the cluster of salloc or srun"),
    ("restart_cnt", "set by the controller"),
    ("alloc_node", "the client's host and session"),
    ("alloc_sid", "the client's host and session"),
    ("alloc_resp_port", "the client's listening address"),
    ("alloc_tls_cert", "the client's listening address; there is no TLS"),
    ("resp_host", "the client's listening address"),
    ("other_port", "the client's listening address"),
    ("spank_job_env", "added by the client's SPANK plugins"),
    ("script", "the batch script"),
    ("argv", "the batch script's arguments"),
    ("submit_line", "the command line, to be shown"),
    ("ntasks_per_board", "no client has an option for it"),
    ("boards_per_node", "no client has an option for it"),
    ("sockets_per_board", "no client has an option for it"),
    ("end_time", "updates only"),
    ("select_jobinfo", "obsolete hardware only"),
    ("crontab_entry", "scrontab only"),
];

/// Every option.
pub(crate) const ROWS: &[Row] = rows! {
    "container" ["container"] Honoured,
        "with `oci.conf`, see oci.conf(5); no effect without it, as in Slurm",
        "containers::jobs_and_steps_run_in_their_bundles";
    "container-id" "container-type" ["container_id" "container_type"] Recorded,
        "labels, as in Slurm; shown for jobs only, and steps cannot be looked up by them",
        "options::recorded_options_are_shown_and_passed_on";
    "clusters" "cluster" ["clusters"] Honoured,
        "the client finds the clusters through the accounting storage; in a federation, the \
         siblings that may run the job",
        "embedded::associations_conf_is_authoritative_until_it_is_removed";
    "reboot" ["reboot"] Honoured,
        "with `RebootProgram`; administrators only; others are refused: Access/permission denied",
        "power::reboot_option_reboots_nodes_before_the_job";
    "network" ["network"] Recorded,
        "as in Slurm without a `SwitchType`",
        "job_geometry::comments_are_shown";
    "core-spec" "thread-spec" ["core_spec"] Honoured,
        "with `AllowSpecResourcesUsage=yes`: the job gets whole nodes minus that many cores; ignored \
         otherwise, as in Slurm",
        "job_geometry::core_spec_reserves_cores";
    "context" ["req_context"] refused!(ESLURM_NOT_SUPPORTED, desc: is_set(&desc.req_context), ""),
        "clients without SELinux refuse it themselves";
    "segment" ["segment_size"] Honoured, "with `TopologyPlugin=topology/block`",
        "topology::segments_of_a_job_stay_within_blocks";
    "spread-segments" "consolidate-segments" ["bitflags"] Honoured,
        "with `--segment` and `TopologyPlugin=topology/block`",
        "topology::segments_are_spread_or_consolidated";
    "resv-ports" ["resv_port_cnt"]
        refused!(ESLURM_PORTS_INVALID, desc: is_nonzero(desc.resv_port_cnt), "--stepmgr --resv-ports=2"),
        "for jobs, as without `SlurmctldParameters=enable_stepmgr`; supported for steps with \
         `MpiParams=ports=` (`steps::steps_reserve_disjoint_ports`)";
    "external" ["bitflags"] Honoured, "nodes are allocated, but nothing is launched on them",
        "steps::an_external_job_has_its_nodes_and_no_steps";
    "stepmgr" ["bitflags"] Honoured,
        "allows `srun --async` and `swait`; the controllers still manage the steps",
        "async_steps::queued_steps_outlive_a_failover";
    "power" ["power_flags"]
        refused!(ESLURM_NOT_SUPPORTED, desc: desc.power_flags == 1, ""),
        "`=level`, from older clients; 26.05 has no such option",
        "options::unsupported_values_are_refused_by_name";
    "oom-kill-step" ["oom_kill_step"] Honoured, "`TaskPluginParam=OOMKillStep` sets it for all jobs",
        "cgroups::oom_kill_step_terminates_the_whole_step";
    "mem-update" ["mem_update_delay" "mem_update_margin"]
        refused!(ESLURM_NOT_SUPPORTED, desc: is_nonzero(desc.mem_update_delay), ""),
        "the memory of a running job cannot be reduced",
        "options::unsupported_values_are_refused_by_name";
    "x11" ["x11" "x11_magic_cookie" "x11_target" "x11_target_port"] Honoured,
        "allocations only, with `PrologFlags=X11`; refused: X11 forwarding not available",
        "contain::x11_is_forwarded_to_the_srun_host";
    "exclusive" ["shared"] Honoured,
        "whole nodes; `=user`; `=mcs` with an `MCSPlugin`; `=topo` with a [topology](../guide/topology.md#blocks)",
        "constraints::an_exclusive_job_has_its_node_to_itself",
        "constraints::exclusive_user_keeps_other_users_off", "sharing::mcs_labels_by_user";
    "oversubscribe" ["shared"] Honoured, "in partitions with `OverSubscribe=YES`",
        "sharing::oversubscribe_lets_jobs_share_cpus";
    "bb" "bbf" ["burst_buffer"] Honoured,
        "with `BurstBufferType=burst_buffer/lua`, as `#BB_LUA` in scripts; batch jobs only; refused: Requested operation not supported on this system, Burst Buffer request invalid",
        "burst::stage_in_precedes_a_job_and_stage_out_follows";
    "batch" ["batch_features"] Honoured, "refused: Job --batch option is invalid or not a subset of --constraints",
        "sharing::batch_features_select_the_batch_host";
    "mcs-label" ["mcs_label"] Honoured,
        "with an `MCSPlugin`; refused: Invalid mcs_label specified", "sharing::mcs_labels_by_user",
        "sharing::mcs_labels_by_account_group_or_label";
    "spread-job" ["bitflags"] Honoured, "evenly, over as many nodes as there are tasks",
        "job_geometry::a_job_spreads_over_many_nodes";
    "switches" ["req_switch" "wait4switch"] Honoured,
        "with `TopologyPlugin=topology/tree`; else all nodes are on one switch",
        "topology::switches_option_waits_up_to_its_max_time";
    "account" ["account"] Honoured,
        "determines limits, priority and partition access (`AllowAccounts`, `DenyAccounts`); with an \
         accounting storage or `associations.conf`, refused: Invalid account or account/partition combination specified",
        "accounts::submit_needs_an_allowed_account_and_qos",
        "administration::partition_access_lists_are_updated", "job_geometry::comments_are_shown";
    "acctg-freq" ["acctg_freq"] Honoured,
        "the `task` interval; refused with a memory limit if less frequent than \
         `JobAcctGatherFrequency`: Invalid accounting frequency requested",
        "job_geometry::acctg_freq_is_bounded_with_a_memory_limit";
    "array" ["array_inx"] Honoured, "with `1-7:2,20` and `%N`",
        "arrays::each_task_has_its_id_environment_and_output",
        "arrays::array_throttle_limits_running_tasks",
        "arrays::invalid_arrays_get_slurms_errors";
    "begin" ["begin_time"] Honoured, "", "control::a_job_waits_for_its_begin_time",
        "times::a_begin_time_can_be_changed_while_a_job_waits";
    "chdir" ["work_dir"] Honoured, "",
        "submission::script_arguments_directory_and_stdin_reach_the_job";
    "cluster-constraint" ["cluster_features"] Honoured,
        "in a federation, the features that a cluster needs to run the job",
        "mod::three_clusters_schedule_jobs_together";
    "comment" ["comment"] Recorded,
        "a label, as in Slurm",
        "job_geometry::comments_are_shown";
    "constraint" ["features"] Honoured,
        "with `&`, `,`, `\\|`, `( )`, `*N`, `[a*1&b*2]`, `[a\\|b]`; refused: Invalid feature \
         specification, Requested node configuration is not available",
        "constraints::a_constraint_chooses_the_nodes",
        "constraints::invalid_constraint_is_refused";
    "contiguous" ["contiguous"] Honoured, "adjacent in slurm.conf order",
        "job_geometry::resource_requests_select_nodes";
    "cores-per-socket" "sockets-per-node" "threads-per-core" "extra-node-info"
        ["cores_per_socket" "sockets_per_node" "threads_per_core"] Honoured,
        "selects nodes with at least that many", "job_geometry::resource_requests_select_nodes";
    "cpu-freq" ["cpu_freq_min" "cpu_freq_max" "cpu_freq_gov"] Honoured,
        "for bound or confined steps on nodes with cpufreq, as in Slurm: [CPU \
         frequency](../guide/steps.md#cpu-frequency)",
        "frequency::steps_set_and_restore_cpu_frequencies",
        "frequency::latest_request_applies_to_a_shared_cpu";
    "cpus-per-task" ["cpus_per_task" "min_cpus" "max_cpus"] Honoured, "",
        "job_geometry::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "deadline" ["deadline"] Honoured,
        "refused: Requested time limit is invalid (missing or exceeds some limit)",
        "times::job_that_would_miss_its_deadline_is_refused_or_ended",
        "times::a_deadline_shortens_the_time_limit_of_a_job_that_starts";
    "delay-boot" ["delay_boot"] Recorded,
        "as in Slurm without `NodeFeaturesPlugins`; refused with them",
        "options::recorded_options_are_shown_and_passed_on";
    "dependency" ["dependency"] Honoured,
        "`after:ID[+MIN]`, `afterany`, `afterok`, `afternotok`, `aftercorr`, `singleton`, `,` and \
         `?`; `afterburstbuffer`; `expand` is refused: Requested operation not \
         supported on this system",
        "dependencies::dependency_chain_runs_in_order_and_stops_at_a_failure",
        "dependencies::arrays_depend_as_a_whole_and_task_by_task",
        "dependencies::singletons_run_one_after_the_other",
        "model: after_waits_for_the_start_and_so_many_minutes",
        "model: every_form_is_read_and_shown_as_slurm_shows_it",
        "model: nonsense_is_refused";
    "distribution" ["task_dist" "plane_size"] Honoured,
        "distributes a job's cores over sockets; steps use their own setting",
        "binding::jobs_get_disjoint_cores";
    "error" "input" "output" "open-mode" ["std_err" "std_in" "std_out" "open_mode"] Honoured,
        "with `%A`, `%a`, `%j`, `%J`, `%N`, `%u`, `%x`, `%%` and widths; `%N` is the node name for \
         clients from 25.11 on, and otherwise the short host name",
        "submission::output_patterns_name_the_files",
        "submission::open_mode_decides_whether_output_is_kept";
    "exclude" "nodelist" "nodefile" ["exc_nodes" "req_nodes"] Honoured,
        "refused: Invalid node name specified",
        "constraints::nodelist_and_exclude_are_honoured";
    "export" "export-file" "propagate" "get-user-env" ["environment"] Honoured, "",
        "environment::the_environment_of_a_batch_job_is_that_of_slurm",
        "submission::the_submitters_limits_and_umask_reach_the_job";
    "extra" ["extra"] Recorded,
        "a label, unless `SchedulerParameters=extra_constraints` makes it a test of nodes",
        "options::recorded_options_are_shown_and_passed_on";
    "gid" "uid" ["group_id" "user_id"] Honoured,
        "for root and SlurmUser; refused by clients or with Invalid user id",
        "job_geometry::root_submits_for_others",
        "ownership::an_ordinary_user_cannot_submit_for_another_or_raise_a_priority";
    "gpu-bind" "tres-bind" ["tres_bind"] Honoured,
        "for steps: sets each task's `CUDA_VISIBLE_DEVICES` and similar variables",
        "gres::tasks_see_the_devices_that_they_are_bound_to";
    "gpu-freq" ["tres_freq"] Recorded,
        "a step with GPUs prints `GpuFreq=control_disabled` on each node, as in Slurm without a \
         GPU library",
        "frequency::gpu_frequency_control_is_reported_as_disabled";
    "gres-flags" ["bitflags"] Honoured,
        "`enforce-binding`, `disable-binding`: devices with affinity to the job's cores (`Cores` in gres.conf); \
         `allow-task-sharing`; `multiple-tasks-per-sharing` is the default; `one-task-per-sharing` is refused, \
         as without `MULTIPLE_SHARING_GRES_PJ`: Invalid generic resource (gres) specification",
        "gres::gres_are_allocated_with_local_cores";
    "gpus-per-socket" ["tres_per_socket"] Honoured,
        "with `--sockets-per-node`; refused: Invalid generic resource (gres) specification",
        "gres::gpus_per_socket_and_ntasks_per_gpu_apply";
    "ntasks-per-gpu" "ntasks-per-tres" ["ntasks_per_tres"] Honoured,
        "refused: Invalid generic resource (gres) specification",
        "gres::gpus_per_socket_and_ntasks_per_gpu_apply";
    "gpus" ["tres_per_job"] Honoured,
        "at most one node per GPU; refused: Requested node configuration is not available",
        "gres::gpus_per_job_and_per_task_select_nodes";
    "gres" "gpus-per-node" ["tres_per_node"] Honoured,
        "refused: Invalid generic resource (gres) specification, Requested node configuration is \
         not available",
        "gres::jobs_get_disjoint_devices", "gres::unsatisfiable_requests_are_refused",
        "gres::devices_stay_with_their_job_through_failover";
    "gpus-per-task" "tres-per-task" ["tres_per_task"] Honoured,
        "`--tres-per-task=cpu:N` is `--cpus-per-task`; `license/` adds to `--licenses`",
        "gres::gpus_per_job_and_per_task_select_nodes";
    "cpus-per-gpu" "mem-per-gpu" ["cpus_per_tres" "mem_per_tres"] Honoured, "",
        "gres::gpus_per_job_and_per_task_select_nodes";
    "hold" ["priority"] Honoured, "", "control::a_pending_job_is_cancelled_and_never_runs";
    "immediate" ["immediate"] Honoured, "refused: Unable to allocate resources",
        "times::immediate_allocation_is_granted_or_refused_at_once";
    "job-name" ["name"] Honoured, "",
        "releases::clients_of_every_release_run_a_job";
    "kill-on-invalid-dep" ["bitflags"] Honoured, "",
        "dependencies::kill_on_invalid_dep_cancels_the_job";
    "licenses" "resources" ["licenses"] Honoured,
        "with `,`, `;`, `:N`, and `\\|` from clients of all releases; refused: Invalid license \
         specification",
        "licenses::jobs_wait_for_licenses_and_release_them",
        "licenses::unsatisfiable_license_requests_are_refused",
        "licenses::one_of_several_licenses_is_enough",
        "licenses::licenses_are_kept_through_failover_and_a_smaller_configuration";
    "mail-type" "mail-user" ["mail_type" "mail_user"] Honoured,
        "by `MailProg`, run by the leading controller",
        "mail::job_events_send_mail";
    "mem" "mem-per-cpu" ["pn_min_memory"] Honoured, "", "job_geometry::requests_that_exceed_every_node_are_refused",
        "releases::clients_of_every_release_run_a_job";
    "cpu-bind" ["cpu_bind" "cpu_bind_type"] Honoured, "for steps, with `TaskPlugin=task/affinity`",
        "binding::tasks_are_bound_to_disjoint_cpus",
        "binding::batch_script_is_bound_to_its_allocation";
    "mem-bind" ["mem_bind" "mem_bind_type"] Honoured, "for steps, with `TaskPlugin=task/affinity`",
        "binding::mem_bind_selects_numa_nodes";
    "mincpus" ["pn_min_cpus"] Honoured, "", "job_geometry::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "nice" ["nice"] Honoured, "negative values need an operator; refused: Invalid --nice value", "job_geometry::users_cannot_set_a_negative_nice";
    "no-kill" ["kill_on_node_fail"] Honoured, "", "model: a_job_may_go_on_without_a_failed_node";
    "nodes" "use-min-nodes" ["min_nodes" "max_nodes" "job_size_str" "bitflags"] Honoured,
        "0 is refused: Node count specification invalid; \
         a range gets as many nodes as are available at once; a list, such as `1,4` or `2-8:2`, \
         gets its largest count that fits",
        "requests::a_node_count_list_gets_its_largest_count_that_fits",
        "control::a_held_job_waits_until_it_is_released",
        "job_geometry::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "ntasks" "ntasks-per-node" "tasks-per-node" "ntasks-per-core" "ntasks-per-socket"
        ["num_tasks" "ntasks_per_node" "ntasks_per_core" "ntasks_per_socket" "bitflags"] Honoured,
        "", "job_geometry::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "overcommit" ["overcommit"] Honoured, "", "job_geometry::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "partition" ["partition"] Honoured, "one or several",
        "constraints::job_starts_in_the_first_partition_that_fits",
        "releases::clients_of_every_release_get_the_same_errors";
    "prefer" ["prefer"] Honoured, "",
        "constraints::preferred_features_are_used_if_available";
    "priority" ["priority"] Honoured,
        "for operators; ignored for other users, as in Slurm",
        "ownership::an_ordinary_user_cannot_submit_for_another_or_raise_a_priority";
    "profile" ["profile"] Recorded,
        "as in Slurm without an `AcctGatherProfileType`",
        "options::recorded_options_are_shown_and_passed_on";
    "qos" ["qos"] Honoured,
        "with accounting or `associations.conf`, else only recorded; refused: Invalid qos specification",
        "accounts::submit_needs_an_allowed_account_and_qos";
    "requeue" "no-requeue" ["requeue" "bitflags"] Honoured,
        "[`=expedite`](../guide/training-jobs.md#expedited-requeue) needs `enable_expedited_requeue`",
        "nodes::a_job_of_a_node_set_down_is_requeued_and_runs_elsewhere",
        "administration::no_requeue_job_fails_with_its_node";
    "reservation" ["reservation"] Honoured,
        "one name, or a list of alternatives; refused: Requested reservation is invalid, Access denied to requested reservation",
        "reservations::only_allowed_users_run_on_reserved_nodes",
        "model: its_own_jobs_run_within_it";
    "signal" ["warn_flags" "warn_signal" "warn_time"] Honoured, "",
        "job_geometry::warning_signal_precedes_the_time_limit";
    "time" ["time_limit"] Honoured, "", "control::a_job_over_its_time_limit_is_ended";
    "time-min" ["time_min"] Honoured, "the job gets the longest limit that delays no other job",
        "backfill::time_min_job_is_shortened_to_fit";
    "tmp" ["pn_min_tmp_disk"] Honoured, "", "job_geometry::requests_that_exceed_every_node_are_refused";
    "wait-all-nodes" ["wait_all_nodes"] Recorded,
        "as in Slurm, a job waits until all its nodes have booted, even with `=0`",
        "options::recorded_options_are_shown_and_passed_on";
    "wckey" ["wckey"] Honoured,
        "accounted with `TrackWCKey`, and validated with `AccountingStorageEnforce=wckeys`; \
         otherwise a label",
        "limits::changes_of_limits_reach_the_scheduler";
    "test-only" [] Honoured,
        "assumes that running and higher-priority jobs use their full time limits; refused \
         as the submission would be",
        "times::test_only_reports_start_time_and_nodes";
    "wait" [] Client, "sbatch ends with the job's exit code; for srun it is a step option",
        "job_geometry::sbatch_waits_for_the_end";
    "autocomplete" "bell" "no-bell" "help" "hint" "ignore-pbs" "kill-command" "no-shell" "parsable"
        "quiet" "usage" "verbose" "version" "wrap" [] Client, "";
    "accel-bind" "async" "bcast" "bcast-exclude" "compress" "cpu_bind" "debugger-test"
        "disable-status" "epilog" "exact" "external-launcher" "het-group" "ignore-signals"
        "interactive" "jobid" "kill-on-bad-exit" "label" "mpi" "msg-timeout" "multi-prog"
        "no-allocate" "overlap" "pack-group" "preserve-env" "prolog" "pty" "quit-on-interrupt"
        "relative" "send-libs" "slurmd-debug" "task-epilog" "task-prolog" "threads" "treewidth"
        "unbuffered" "wait-for-children" "whole" [] Step,
        "`--wait-for-children` is refused";
};
