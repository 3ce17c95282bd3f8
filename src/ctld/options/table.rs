//! The table of options: one row each, in the order in which they are refused.

use flurm_wire::Errno;

use crate::options::{Effect, Row, Unsupported, is_nonzero, is_set};

/// Refused with one of Slurm's errors.
macro_rules! refused {
    ($errno:ident, $desc:ident: $asked:expr, $example:literal) => {
        Effect::Refused(Unsupported {
            errno: Errno::$errno,
            asked: |$desc| $asked,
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
        "power::a_job_may_have_its_nodes_restarted_first";
    "network" ["network"] Recorded,
        "as in Slurm without a `SwitchType`",
        "shapes::remarks_are_shown";
    "core-spec" "thread-spec" ["core_spec"] Honoured,
        "with `AllowSpecResourcesUsage=yes`: the job gets whole nodes minus that many cores; ignored \
         otherwise, as in Slurm",
        "shapes::a_job_leaves_cores_to_the_system";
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
         `MpiParams=ports=` (`steps::steps_have_ports_of_their_own`)";
    "external" ["bitflags"] Honoured, "nodes are allocated, but nothing is launched on them",
        "steps::an_external_job_has_its_nodes_and_no_steps";
    "stepmgr" ["bitflags"] Recorded,
        "selects the daemon that creates steps, here always a controller; the options that need \
         a step manager are refused",
        "options::recorded_options_are_shown_and_passed_on";
    "power" ["power_flags"]
        refused!(ESLURM_NOT_SUPPORTED, desc: desc.power_flags == 1, ""),
        "`=level`, from older clients; 26.05 has no such option",
        "options::unsupported_values_are_refused_by_name";
    "oom-kill-step" ["oom_kill_step"] Honoured, "`TaskPluginParam=OOMKillStep` sets it for all jobs",
        "cgroups::a_task_without_memory_ends_its_whole_step_on_demand";
    "mem-update" ["mem_update_delay" "mem_update_margin"]
        refused!(ESLURM_NOT_SUPPORTED, desc: is_nonzero(desc.mem_update_delay), ""),
        "needs a step manager",
        "options::unsupported_values_are_refused_by_name";
    "x11" ["x11" "x11_magic_cookie" "x11_target" "x11_target_port"] Honoured,
        "allocations only, with `PrologFlags=X11`; refused: X11 forwarding not available",
        "contain::windows_of_a_step_are_shown_where_its_srun_runs";
    "exclusive" ["shared"] Honoured,
        "whole nodes; `=user`; `=mcs` with an `MCSPlugin`; `=topo` has no effect if all nodes are on one \
         switch, and is refused otherwise: Requested operation not supported on this system",
        "constraints::an_exclusive_job_has_its_node_to_itself",
        "constraints::jobs_of_one_user_may_keep_the_others_off", "sharing::labels_are_users";
    "oversubscribe" ["shared"] Honoured, "in partitions with `OverSubscribe=YES`",
        "sharing::jobs_share_cpus_where_the_partition_lets_them";
    "bb" "bbf" ["burst_buffer"] Honoured,
        "with `BurstBufferType=burst_buffer/lua`, as `#BB_LUA` in scripts; batch jobs only; refused: Requested operation not supported on this system, Burst Buffer request invalid",
        "burst::data_come_in_before_a_job_and_out_after_it";
    "batch" ["batch_features"] Honoured, "refused: Job --batch option is invalid or not a subset of --constraints",
        "sharing::the_batch_script_runs_where_its_features_are";
    "mcs-label" ["mcs_label"] Honoured,
        "with an `MCSPlugin`; refused: Invalid mcs_label specified", "sharing::labels_are_users",
        "sharing::labels_are_accounts_groups_or_words";
    "spread-job" ["bitflags"] Honoured, "evenly, over as many nodes as there are tasks",
        "shapes::a_job_spreads_over_many_nodes";
    "switches" ["req_switch" "wait4switch"] Honoured,
        "with `TopologyPlugin=topology/tree`; else all nodes are on one switch",
        "topology::a_job_waits_for_few_switches_as_long_as_it_says";
    "account" ["account"] Honoured,
        "determines limits, priority and partition access (`AllowAccounts`, `DenyAccounts`); with an \
         `associations.conf` refused: Invalid account or account/partition combination specified",
        "accounts::a_job_needs_an_account_and_a_service_that_are_its_users",
        "administration::a_partition_is_opened_to_some_and_closed_to_others", "shapes::remarks_are_shown";
    "acctg-freq" ["acctg_freq"] Honoured,
        "the `task` interval; refused with a memory limit if less frequent than \
         `JobAcctGatherFrequency`: Invalid accounting frequency requested",
        "shapes::who_has_a_limit_of_memory_is_looked_at_as_often_as_the_site_wants";
    "array" ["array_inx"] Honoured, "with `1-7:2,20` and `%N`",
        "arrays::each_task_runs_with_its_own_number_environment_and_output",
        "arrays::no_more_tasks_run_at_once_than_the_percent_sign_allows",
        "arrays::arrays_that_the_site_does_not_take_are_refused_in_slurms_words";
    "begin" ["begin_time"] Honoured, "", "control::a_job_waits_for_its_begin_time",
        "times::a_begin_time_can_be_changed_while_a_job_waits";
    "chdir" ["work_dir"] Honoured, "",
        "submission::script_arguments_folder_and_stdin_reach_the_job";
    "cluster-constraint" ["cluster_features"] Honoured,
        "in a federation, the features that a cluster needs to run the job",
        "mod::three_clusters_schedule_jobs_together";
    "comment" ["comment"] Recorded,
        "a label, as in Slurm",
        "shapes::remarks_are_shown";
    "constraint" ["features"] Honoured,
        "with `&`, `,`, `\\|`, `( )`, `*N`, `[a*1&b*2]`, `[a\\|b]`; refused: Invalid feature \
         specification, Requested node configuration is not available",
        "constraints::a_constraint_chooses_the_nodes",
        "constraints::a_constraint_that_means_nothing_is_refused";
    "contiguous" ["contiguous"] Honoured, "adjacent in slurm.conf order",
        "shapes::sizes_choose_the_nodes_that_can_give_them";
    "cores-per-socket" "sockets-per-node" "threads-per-core" "extra-node-info"
        ["cores_per_socket" "sockets_per_node" "threads_per_core"] Honoured,
        "selects nodes with at least that many", "shapes::sizes_choose_the_nodes_that_can_give_them";
    "cpu-freq" ["cpu_freq_min" "cpu_freq_max" "cpu_freq_gov"] Honoured,
        "for bound or confined steps on nodes with cpufreq, as in Slurm: [CPU \
         frequency](../guide/steps.md#cpu-frequency)",
        "frequency::steps_set_and_restore_cpu_frequencies",
        "frequency::latest_request_applies_to_a_shared_cpu";
    "cpus-per-task" ["cpus_per_task" "min_cpus" "max_cpus"] Honoured, "",
        "shapes::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "deadline" ["deadline"] Honoured,
        "refused: Requested time limit is invalid (missing or exceeds some limit)",
        "times::a_job_that_cannot_end_before_its_deadline_is_refused_or_given_up",
        "times::a_deadline_shortens_the_time_limit_of_a_job_that_starts";
    "delay-boot" ["delay_boot"] Recorded,
        "as in Slurm without `NodeFeaturesPlugins`: no node reboots to change its features",
        "options::recorded_options_are_shown_and_passed_on";
    "dependency" ["dependency"] Honoured,
        "`after:ID[+MIN]`, `afterany`, `afterok`, `afternotok`, `aftercorr`, `singleton`, `,` and \
         `?`; `afterburstbuffer`; `expand` is refused: Requested operation not \
         supported on this system",
        "dependencies::a_chain_runs_in_order_and_breaks_where_a_link_fails",
        "dependencies::arrays_depend_as_a_whole_and_task_by_task",
        "dependencies::singletons_run_one_after_the_other",
        "model: after_waits_for_the_start_and_so_many_minutes",
        "model: every_form_is_read_and_shown_as_slurm_shows_it",
        "model: nonsense_is_refused";
    "distribution" ["task_dist" "plane_size"] Honoured,
        "distributes a job's cores over sockets; steps use their own setting",
        "binding::jobs_have_cores_of_their_own";
    "error" "input" "output" "open-mode" ["std_err" "std_in" "std_out" "open_mode"] Honoured,
        "with `%A`, `%a`, `%j`, `%J`, `%N`, `%u`, `%x`, `%%` and widths; `%N` is the node name for \
         clients from 25.11 on, and otherwise the short host name",
        "submission::output_patterns_name_the_files",
        "submission::open_mode_decides_whether_output_is_kept";
    "exclude" "nodelist" "nodefile" ["exc_nodes" "req_nodes"] Honoured,
        "refused: Invalid node name specified",
        "constraints::named_nodes_are_taken_and_excluded_ones_are_not";
    "export" "export-file" "propagate" "get-user-env" ["environment"] Honoured, "",
        "environment::the_environment_of_a_batch_job_is_that_of_slurm",
        "submission::the_submitters_limits_and_umask_reach_the_job";
    "extra" ["extra"] Recorded,
        "a label, as in Slurm without `SchedulerParameters=extra_constraints`",
        "options::recorded_options_are_shown_and_passed_on";
    "gid" "uid" ["group_id" "user_id"] Honoured,
        "for root and SlurmUser; refused by clients or with Invalid user id",
        "shapes::root_submits_for_others",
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
        "gres::devices_come_with_cores_that_are_near";
    "gpus-per-socket" ["tres_per_socket"] Honoured,
        "with `--sockets-per-node`; refused: Invalid generic resource (gres) specification",
        "gres::devices_come_for_each_socket_and_each_so_many_tasks";
    "ntasks-per-gpu" "ntasks-per-tres" ["ntasks_per_tres"] Honoured,
        "refused: Invalid generic resource (gres) specification",
        "gres::devices_come_for_each_socket_and_each_so_many_tasks";
    "gpus" ["tres_per_job"] Honoured,
        "at most one node per GPU; refused: Requested node configuration is not available",
        "gres::totals_and_counts_for_tasks_choose_nodes";
    "gres" "gpus-per-node" ["tres_per_node"] Honoured,
        "refused: Invalid generic resource (gres) specification, Requested node configuration is \
         not available",
        "gres::jobs_have_devices_of_their_own", "gres::what_cannot_be_had_is_refused",
        "gres::devices_stay_with_their_job_through_failover";
    "gpus-per-task" "tres-per-task" ["tres_per_task"] Honoured,
        "`--tres-per-task=cpu:N` is `--cpus-per-task`; `license/` adds to `--licenses`",
        "gres::totals_and_counts_for_tasks_choose_nodes";
    "cpus-per-gpu" "mem-per-gpu" ["cpus_per_tres" "mem_per_tres"] Honoured, "",
        "gres::totals_and_counts_for_tasks_choose_nodes";
    "hold" ["priority"] Honoured, "", "control::a_pending_job_is_cancelled_and_never_runs";
    "immediate" ["immediate"] Honoured, "refused: Unable to allocate resources",
        "times::an_immediate_allocation_is_given_at_once_or_never";
    "job-name" ["name"] Honoured, "",
        "releases::clients_of_every_release_submit_and_see_a_job_through";
    "kill-on-invalid-dep" ["bitflags"] Honoured, "",
        "dependencies::a_job_whose_dependency_cannot_be_met_is_cancelled_on_demand";
    "licenses" "resources" ["licenses"] Honoured,
        "with `,`, `;`, `:N`, and `\\|` from clients of all releases; refused: Invalid license \
         specification",
        "licenses::jobs_wait_for_their_licenses_and_give_them_back",
        "licenses::licenses_that_cannot_be_had_are_refused",
        "licenses::one_of_several_licenses_is_enough",
        "licenses::licenses_are_kept_through_failover_and_a_smaller_configuration";
    "mail-type" "mail-user" ["mail_type" "mail_user"] Honoured,
        "by `MailProg`, run by the leading controller",
        "mail::a_job_tells_its_user_by_mail";
    "mem" "mem-per-cpu" ["pn_min_memory"] Honoured, "", "shapes::sizes_that_no_node_has_are_refused",
        "releases::clients_of_every_release_submit_and_see_a_job_through";
    "cpu-bind" ["cpu_bind" "cpu_bind_type"] Honoured, "for steps, with `TaskPlugin=task/affinity`",
        "binding::tasks_are_bound_to_cpus_of_their_own",
        "binding::scripts_are_bound_to_what_their_job_has";
    "mem-bind" ["mem_bind" "mem_bind_type"] Honoured, "for steps, with `TaskPlugin=task/affinity`",
        "binding::tasks_allocate_memory_on_the_numa_nodes_asked_for";
    "mincpus" ["pn_min_cpus"] Honoured, "", "shapes::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "nice" ["nice"] Honoured, "negative values need an operator; refused: Invalid --nice value", "shapes::users_may_only_be_nice";
    "no-kill" ["kill_on_node_fail"] Honoured, "", "model: a_job_may_go_on_without_a_failed_node";
    "nodes" "use-min-nodes" ["min_nodes" "max_nodes" "job_size_str" "bitflags"] Honoured,
        "0 is refused: Node count specification invalid; \
         a range gets as many nodes as are available at once; a list, such as `1,4` or `2-8:2`, \
         gets its largest count that fits",
        "requests::a_node_count_list_gets_its_largest_count_that_fits",
        "control::a_held_job_waits_until_it_is_released",
        "shapes::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "ntasks" "ntasks-per-node" "tasks-per-node" "ntasks-per-core" "ntasks-per-socket"
        ["num_tasks" "ntasks_per_node" "ntasks_per_core" "ntasks_per_socket" "bitflags"] Honoured,
        "", "shapes::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "overcommit" ["overcommit"] Honoured, "", "shapes::a_job_gets_the_cpus_and_tasks_it_asks_for";
    "partition" ["partition"] Honoured, "one or several",
        "constraints::the_first_partition_with_room_takes_the_job",
        "releases::clients_of_every_release_are_refused_with_the_same_words";
    "prefer" ["prefer"] Honoured, "",
        "constraints::preferred_features_are_taken_where_there_is_room";
    "priority" ["priority"] Honoured,
        "for operators; ignored for other users, as in Slurm",
        "ownership::an_ordinary_user_cannot_submit_for_another_or_raise_a_priority";
    "profile" ["profile"] Recorded,
        "as in Slurm without an `AcctGatherProfileType`",
        "options::recorded_options_are_shown_and_passed_on";
    "qos" ["qos"] Honoured,
        "with an `associations.conf`; refused: Invalid qos specification; recorded only without it",
        "accounts::a_job_needs_an_account_and_a_service_that_are_its_users";
    "requeue" "no-requeue" ["requeue" "bitflags"] Honoured,
        "`=expedite` is refused: Requested operation not supported on this system",
        "nodes::a_job_of_a_node_set_down_is_requeued_and_runs_elsewhere",
        "administration::a_job_that_may_not_be_requeued_ends_with_its_node";
    "reservation" ["reservation"] Honoured,
        "one name, or a list of alternatives; refused: Requested reservation is invalid, Access denied to requested reservation",
        "reservations::reserved_nodes_are_for_those_whom_they_are_reserved_for",
        "model: its_own_jobs_run_within_it";
    "signal" ["warn_flags" "warn_signal" "warn_time"] Honoured, "",
        "shapes::a_signal_announces_the_end";
    "time" ["time_limit"] Honoured, "", "control::a_job_over_its_time_limit_is_ended";
    "time-min" ["time_min"] Honoured, "the job gets the longest limit that delays no other job",
        "backfill::a_job_that_needs_less_time_takes_what_the_gap_has";
    "tmp" ["pn_min_tmp_disk"] Honoured, "", "shapes::sizes_that_no_node_has_are_refused";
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
        "times::test_only_says_when_and_where_a_job_would_start";
    "wait" [] Client, "sbatch ends with the job's exit code; for srun it is a step option",
        "shapes::sbatch_waits_for_the_end";
    "autocomplete" "bell" "no-bell" "help" "hint" "ignore-pbs" "kill-command" "no-shell" "parsable"
        "quiet" "usage" "verbose" "version" "wrap" [] Client, "";
    "accel-bind" "async" "bcast" "bcast-exclude" "compress" "cpu_bind" "debugger-test"
        "disable-status" "epilog" "exact" "external-launcher" "het-group" "ignore-signals"
        "interactive" "jobid" "kill-on-bad-exit" "label" "mpi" "msg-timeout" "multi-prog"
        "no-allocate" "overlap" "pack-group" "preserve-env" "prolog" "pty" "quit-on-interrupt"
        "relative" "send-libs" "slurmd-debug" "task-epilog" "task-prolog" "threads" "treewidth"
        "unbuffered" "wait-for-children" "whole" [] Step,
        "`--async` and `--wait-for-children` are refused";
};
