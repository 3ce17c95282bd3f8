//! The configuration keys of the fields that are compared.
//!
//! A field that is missing here is reported under its internal name. A key with `=` or a remark in
//! parentheses is the replicated part of a slurm.conf key.

use std::collections::BTreeMap;

use flurm_base::hostlist;
use flurm_conf::associations::{Association, Limits, Qos};
use flurm_conf::{Conf, FlurmConf};
use flurm_model::{ControllerConf, Multifactor, NodeConf, PartitionConf, Settings};

use super::Field;
use super::fields::{field, named_fields, opaque};

/// Compares settings, except the priority rules, controllers and associations.
pub(super) fn settings(old: &Settings, new: &Settings) -> Vec<Field> {
    // The keys behind these are compared in the files.
    let old = &Settings {
        fabric: new.fabric.clone(),
        expedited: new.expedited,
        node_memory_percent: new.node_memory_percent,
        keeps_power_save: new.keeps_power_save,
        suspend_exceptions: new.suspend_exceptions.clone(),
        ..old.clone()
    };
    named_fields!(old, new;
        "ClusterName" => cluster_name, "SlurmUser" => slurm_uid, "SlurmdPort" => slurmd_port,
        "FirstJobId" => job_id_first, "MaxJobId" => job_id_max, "MaxJobCount" => job_count_max,
        "MinJobAge" => job_age_min, "EnforcePartLimits" => enforce_part_limits,
        "DefMemPerCPU/DefMemPerNode" => memory_default, "MaxMemPerCPU/MaxMemPerNode" => memory_max,
        "DefCpuPerGPU/DefMemPerGPU" => job_defaults, "JobRequeue" => requeue_default,
        "OverTimeLimit" => over_time_limit, "ReturnToService" => return_to_service,
        "SelectTypeParameters (unit)" => select.unit,
        "SelectTypeParameters (memory)" => select.memory,
        "SelectTypeParameters=CR_CORE_DEFAULT_DIST_BLOCK" => cores_in_blocks,
        "SelectTypeParameters=CR_ONE_TASK_PER_CORE" => one_task_per_core,
        "SlurmdParameters=config_overrides" => config_overrides,
        "MaxBatchRequeue" => batch_requeue_max, "MaxArraySize" => array_size_max,
        "SchedulerParameters=max_array_tasks" => array_tasks_max,
        "SchedulerParameters=enable_user_top" => user_top,
        "SchedulerParameters=bf_max_job_test" => jobs_planned_max,
        "SchedulerParameters=max_script_size" => admission.script_bytes,
        "SchedulerParameters=max_submit_line_size" => admission.submit_line_bytes,
        "DependencyParameters=kill_invalid_depend" => kill_invalid_dependency,
        "Licenses" => licenses, "GresTypes" => gres_types, "MaxStepCount" => steps_max,
        "MaxTasksPerNode" => tasks_per_node_max, "MaxNodeCount" => nodes_max,
        "RequeueExit" => requeue_exit, "RequeueExitHold" => requeue_exit_hold,
        "MailDomain" => mail_domain, "ScronParameters=enable" => crontabs,
        "ScronParameters=explicit_scancel" => cron_cancel_explicit,
        "SlurmctldParameters=allow_user_triggers" => user_triggers,
        "SlurmctldParameters=user_resv_delete" => users_delete_reservations,
        "NodeSet (Feature)" => node_sets, "NodeSet (Nodes)" => node_set_lists,
        "AllowSpecResourcesUsage" => core_spec_by_jobs, "ResvOverRun" => reservation_over_run,
        "ReconfigFlags" => keep_partitions, "MpiParams=ports" => mpi_ports,
        "TaskPluginParam=OOMKillStep" => oom_kills_step,
        "PrologSlurmctld (set)" => programs.prolog, "EpilogSlurmctld (set)" => programs.epilog,
        "PrologFlags (bits)" => programs.node_flags,
        "SchedulerParameters=nohold_on_prolog_fail" => programs.retries_elsewhere,
        "SchedulerParameters=ignore_prefer_validation" => programs.ignores_prefer_validation,
        "LicenseParameters=RemoteFuzzyMatch" => programs.has_fuzzy_licenses,
        "PreemptType" => preemption.kind, "PreemptMode" => preemption.mode,
        "PreemptMode=GANG" => preemption.gang, "PreemptMode=WITHIN" => preemption.within,
        "PreemptMode=PRIORITY" => preemption.by_priority,
        "PreemptExemptTime" => preemption.exempt, "SchedulerTimeSlice" => preemption.slice,
        "PreemptParameters=youngest_first" => preemption.youngest_first,
        "PreemptParameters=send_user_signal" => preemption.user_signal,
        "SuspendTime" => power.suspend_time_s, "SuspendTimeout" => power.suspend_timeout,
        "ResumeTimeout" => power.resume_timeout, "SuspendRate" => power.suspend_rate,
        "ResumeRate" => power.resume_rate,
        "AccountingStorageEnforce (bits)" => accounting.enforce,
        "AccountingStorageTRES" => accounting.tres, "TrackWCKey" => accounting.tracks_wckeys,
        "AccountingStorage" => recording.storage, "MaxDBDMsgs" => recording.backlog_max,
        "AccountingStoreFlags (bits)" => recording.flags,
        "JobCompType (set)" => recording.completions,
        "RequeueOnTimeout" => requeue_on_timeout, "MaxDependencyWork" => dependency_work_max,
        "MaxJobDataMB (bytes)" => admission.job_data_bytes,
        "MaxUserJobDataMB (bytes)" => admission.user_job_data_bytes,
    )
}

pub(super) fn priority(old: &Multifactor, new: &Multifactor) -> Vec<Field> {
    named_fields!(old, new;
        "PriorityWeightAge" => age, "PriorityWeightAssoc" => assoc,
        "PriorityWeightFairshare" => fairshare, "PriorityWeightJobSize" => size,
        "PriorityWeightPartition" => partition, "PriorityWeightQOS" => qos,
        "PriorityWeightTRES (thousandths)" => tres, "PriorityMaxAge" => age_max,
        "PriorityDecayHalfLife" => half_life, "PriorityCalcPeriod" => period,
        "PriorityFavorSmall" => favors_small, "FairShareDampeningFactor" => dampening,
        "PriorityFlags (bits)" => flags, "PriorityUsageResetPeriod" => reset,
        "PriorityUsageResetPeriod=NOW" => resets_now,
    )
}

pub(super) fn node(old: &NodeConf, new: &NodeConf) -> Vec<Field> {
    named_fields!(old, new;
        "NodeHostname" => hostname, "NodeAddr" => address, "Port" => port, "CPUs" => cpus,
        "Boards" => boards, "Sockets" => sockets, "CoresPerSocket" => cores_per_socket,
        "ThreadsPerCore" => threads_per_core, "RealMemory" => real_memory_mb,
        "MemSpecLimit" => spec_memory_mb, "CoreSpecCount" => spec_cores,
        "CpuSpecList (cores)" => spec_core_list, "TmpDisk" => tmp_disk_mb, "Weight" => weight,
        "Features" => features, "Gres" => gres, "State" => initial, "Reason" => reason,
        "CpuBind (bits)" => cpu_bind, "Topology" => topology,
    )
}

pub(super) fn partition(old: &PartitionConf, new: &PartitionConf) -> Vec<Field> {
    let mut old = old.clone();
    if old.nodes != new.nodes {
        old.nodes_text.clone_from(&new.nodes_text);
    }
    named_fields!(&old, new;
        "Nodes" => nodes, "Nodes (as written)" => nodes_text, "State" => state,
        "Default" => is_default, "Hidden" => hidden, "RootOnly" => root_only,
        "DisableRootJobs" => no_root, "LLN" => least_loaded, "ExclusiveUser" => exclusive_user,
        "ReqResv" => reservation_required, "MaxTime" => time_max, "DefaultTime" => time_default,
        "OverTimeLimit" => over_time_limit, "MinNodes" => nodes_min, "MaxNodes" => nodes_max,
        "MaxCPUsPerNode" => cpus_per_node_max, "MaxCPUsPerSocket" => cpus_per_socket_max,
        "DefMemPerCPU/DefMemPerNode" => memory_default, "MaxMemPerCPU/MaxMemPerNode" => memory_max,
        "PriorityTier" => priority_tier, "PriorityJobFactor" => priority_job_factor,
        "OverSubscribe" => over_subscribe, "GraceTime" => grace_time_s,
        "PreemptMode (bits)" => preempt_mode, "AllowAccounts" => allow_accounts,
        "DenyAccounts" => deny_accounts, "AllowGroups" => allow_groups, "AllowQos" => allow_qos,
        "DenyQos" => deny_qos, "AllocNodes" => alloc_nodes, "Alternate" => alternate, "QOS" => qos,
        "TRESBillingWeights" => billing_weights, "JobDefaults" => job_defaults,
        "CpuBind (bits)" => cpu_bind, "SuspendTime" => suspend_time_s,
        "SuspendTimeout" => suspend_timeout_s, "ResumeTimeout" => resume_timeout_s,
        "PowerDownOnIdle" => power_down_on_idle,
    )
}

pub(super) fn controller(old: &ControllerConf, new: &ControllerConf) -> Vec<Field> {
    named_fields!(old, new; "Id" => id, "Addr" => addr)
}

fn limits(old: &Limits, new: &Limits) -> Vec<Field> {
    let mut found = Vec::new();
    macro_rules! compare {
        ($field:ident, $parse:ident, $name:literal, $aliases:tt) => {
            found.extend(field($name, &old.$field, &new.$field))
        };
    }
    flurm_conf::for_each_limit!(names, compare);
    found
}

pub(super) fn association(old: &Association, new: &Association) -> Vec<Field> {
    let rest = Association { limits: new.limits.clone(), ..old.clone() };
    let own = named_fields!(&rest, new;
        "Parent" => parent, "Fairshare" => shares, "Priority" => priority, "QOS" => qos,
        "DefaultQOS" => qos_default, "Comment" => comment,
    );
    [own, limits(&old.limits, &new.limits)].concat()
}

pub(super) fn qos(old: &Qos, new: &Qos) -> Vec<Field> {
    let rest = Qos { limits: new.limits.clone(), ..old.clone() };
    let own = named_fields!(&rest, new;
        "Priority" => priority, "UsageFactor (thousandths)" => usage_thousandths,
        "Preempt" => preempts, "PreemptMode" => preempt_mode, "GraceTime" => grace_s,
        "PreemptExemptTime" => exempt_s, "Flags" => flags, "Description" => description,
    );
    [own, limits(&old.limits, &new.limits)].concat()
}

fn flurm(old: &FlurmConf, new: &FlurmConf) -> Vec<Field> {
    // Peers are compared as the replicated controllers.
    let (warnings, peers) = (new.warnings.clone(), new.peers.clone());
    let policies =
        (old.idle_gpu_policies != new.idle_gpu_policies).then(|| opaque("IdleGpuPolicy"));
    let idle_gpu_policies = new.idle_gpu_policies.clone();
    let old = FlurmConf { warnings, peers, idle_gpu_policies, ..old.clone() };
    let mut fields = named_fields!(&old, new;
        "DataDir" => data_dir_pattern, "ListenAddr" => listen_addrs, "SackSocket" => sack_socket,
        "EnergyCounters" => energy_counters, "RunDir" => run_dir,
        "HeartbeatInterval" => heartbeat_interval, "ElectionTimeoutMin" => election_timeout_min,
        "ElectionTimeoutMax" => election_timeout_max, "GroupCommitDelay" => group_commit_delay,
        "HoldTime" => hold_time, "SnapshotEvery" => snapshot_every,
        "ExplainInQueue" => explain_in_queue, "FenceProgram" => fence_program,
        "FenceTimeout" => fence_timeout, "RequeueOnTimeout" => requeue_on_timeout,
        "MaxDependencyWork" => dependency_work_max, "MaxJobDataMB" => job_data_max_mb,
        "MaxUserJobDataMB" => user_job_data_max_mb,
        "AccountingStorage=embedded" => embedded_accounting,
        "AccountingDir" => accounting_dir_pattern, "Dashboard" => dashboard,
        "LogFormat=json" => log_json, "Metrics" => metrics,
        "TrustAccountingKey" => trust_accounting_key,
        "DashboardURL" => dashboard_url, "DashboardProxySecretFile" => proxy_secret_file,
    );
    fields.extend(policies);
    fields
}

/// Compares the keys of two versions of slurm.conf and flurm.conf, replicated or not.
pub fn file_changes(old: (&Conf, &FlurmConf), new: (&Conf, &FlurmConf)) -> Vec<Field> {
    let of_key = |key: &String| {
        let [old, new] = [old.0, new.0].map(|conf| conf.text(key).to_owned());
        field(key, &old, &new).map(|it| if key.ends_with("Pass") { opaque(key) } else { it })
    };
    let mut found: Vec<Field> = new.0.settings.keys().filter_map(of_key).collect();
    if found.iter().all(|it| it.key != "SlurmctldHost") {
        let hosts = |conf: &Conf| -> Vec<String> {
            conf.controllers.iter().map(|it| format!("{}({})", it.name, it.addr)).collect()
        };
        found.extend(field("SlurmctldHost", &hosts(old.0), &hosts(new.0)));
    }
    found.extend(flurm(old.1, new.1));
    found.extend(unreplicated_node_keys(old.0, new.0));
    for new in &new.0.partitions {
        let Some(old) = old.0.partition(&new.name) else { continue };
        let key = |key: &str| format!("{key} of partition {}", new.name);
        let bits = [old, new].map(|it| it.select_type_parameters);
        found.extend(field(&key("SelectTypeParameters (bits)"), &bits[0], &bits[1]));
        found.extend(field(&key("ExclusiveTopo"), &old.exclusive_topo, &new.exclusive_topo));
        found.extend(field(&key("Topology"), &old.topology, &new.topology));
    }
    found
}

/// Compares the keys of `NodeName` lines that [`NodeConf`] lacks.
fn unreplicated_node_keys(old: &Conf, new: &Conf) -> Vec<Field> {
    let earlier: BTreeMap<&str, _> = old.nodes.iter().map(|it| (it.name.as_str(), it)).collect();
    let mut groups: BTreeMap<Field, Vec<&str>> = BTreeMap::new();
    for new in &new.nodes {
        let Some(old) = earlier.get(new.name.as_str()) else { continue };
        let cores = [*old, new].map(|it| it.restricted_cores_per_gpu);
        let fields = [
            field("BcastAddr", &old.bcast_addr, &new.bcast_addr),
            field("RestrictedCoresPerGPU", &cores[0], &cores[1]),
            field("TRESWeights", &old.tres_weights, &new.tres_weights),
            field("Parameters", &old.parameters, &new.parameters),
        ];
        for field in fields.into_iter().flatten() {
            groups.entry(field).or_default().push(&new.name);
        }
    }
    let name = |(field, nodes): (Field, Vec<&str>)| Field {
        key: format!("{} of {}", field.key, hostlist::compress(nodes)),
        ..field
    };
    groups.into_iter().map(name).collect()
}
