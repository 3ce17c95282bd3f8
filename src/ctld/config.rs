//! Converts the parsed configuration files to the replicated [`Config`].

use crate::node::power::seconds;
use flurm_base::{BitSet, Span};
use flurm_conf::value::exit_codes;
use flurm_conf::{Conf, Limit as ConfLimit, Memory as ConfMemory, NodeState, Sharing};
use flurm_model::{
    BurstRules, Config, EnforcePartLimits, InitialState, JobDefaults, KeepPartitions, Limit,
    McsLabels, McsRules, McsSelect, Memory, Multifactor, NodeConf, NodeName, OverSubscribe,
    PartitionConf, PartitionName, PartitionState, PreemptMode, PreemptType, Preemption,
    ProgramRules, ReturnToService, Select, SelectUnit, SettingDetails, Settings, UsageReset,
    priority_flags,
};

// `SelectTypeParameters` as bits (slurm.h, `select_type_plugin_info` and `CR_*`).
const CR_CPU: u16 = 0x0001;
const CR_SOCKET: u16 = 0x0002;
const CR_CORE: u16 = 0x0004;
const CR_MEMORY: u16 = 0x0010;
const CR_ONE_TASK_PER_CORE: u16 = 0x0100;
const CR_CORE_DEFAULT_DIST_BLOCK: u16 = 0x1000;
const CR_LLN: u16 = 0x4000;

/// Builds the configuration that the leader proposes. `slurm_uid` is the uid of SlurmUser.
pub fn cluster_config(conf: &Conf, slurm_uid: u32) -> Config {
    let options = |key: &str| flurm_conf::Parameters(conf.text(key).to_owned());
    let parameters = options("SlurmctldParameters");
    let recovery = flurm_conf::Recovery::parse(&parameters).ok().flatten();
    let percent = parameters.number("node_reg_mem_percent");
    let settings = Settings {
        fabric: crate::fabric_config::rules(conf),
        expedited: recovery.map_or_else(Default::default, |it| flurm_model::ExpeditedRules {
            is_enabled: true,
            lease_s: Some(it.lease_s),
            replacement_wait_s: Some(it.replacement_wait_s),
            restarts_max: Some(it.restarts_max),
        }),
        node_memory_percent: percent.filter(|percent| (1..=100).contains(percent)),
        keeps_power_save: options("ReconfigFlags").has("KeepPowerSaveSettings"),
        suspend_exceptions: flurm_model::PowerRules::EXCEPTIONS
            .map(|kind| conf.text(kind.key()).to_owned()),
        ..settings(conf, slurm_uid)
    };
    Config {
        settings,
        nodes: conf.nodes.iter().map(node).collect(),
        partitions: conf.partitions.iter().map(|one| partition(conf, one)).collect(),
        by_order: false,
    }
}

/// The replicated settings that [`cluster_config`] has no place for, except those of helpers.conf and
/// resources.yaml.
pub fn setting_details(conf: &Conf, topologies: &flurm_conf::Topologies) -> SettingDetails {
    let external = conf.nodes.iter().filter(|node| node.state == NodeState::External);
    let times = conf.suspend_times.iter();
    let mut details = SettingDetails {
        has_epilog: !conf.paths.epilog.is_empty(),
        has_extra_constraints: conf.scheduler_parameters.has("extra_constraints"),
        enables_step_managers: conf.slurmctld_parameters.has("enable_stepmgr"),
        external_nodes: external.map(|node| NodeName::from(node.name.as_str())).collect(),
        suspend_times: times.map(|(node, time)| (node.as_str().into(), seconds(*time))).collect(),
        ..SettingDetails::default()
    };
    for (at, named) in topologies.iter().enumerate() {
        let names = [named.name.as_str()].into_iter().chain((at == 0).then_some(""));
        let ordered = names.clone().filter(|_| named.orders_by_name);
        details.name_ordered_topologies.extend(ordered.map(String::from));
        details
            .geometries
            .extend(names.filter_map(|it| Some((it.into(), named.geometry.clone()?))));
    }
    details
}

/// Adds the replicated settings of flurm.conf to the result of [`cluster_config`].
pub fn add_flurm_settings(settings: &mut Settings, flurm: &flurm_conf::FlurmConf) {
    settings.admission.job_data_bytes = Some(flurm.job_data_max_mb << 20);
    settings.admission.user_job_data_bytes = Some(flurm.user_job_data_max_mb << 20);
    settings.requeue_on_timeout = flurm.requeue_on_timeout;
    settings.dependency_work_max = Some(flurm.dependency_work_max);
}

fn settings(conf: &Conf, slurm_uid: u32) -> Settings {
    let jobs = &conf.jobs;
    Settings {
        cluster_name: conf.cluster_name.clone(),
        slurm_uid,
        job_id_first: jobs.first_id,
        job_id_max: jobs.last_id,
        job_count_max: jobs.count_max,
        job_age_min: min_job_age(conf),
        array_size_max: Some(jobs.array_size_max),
        one_task_per_core: conf.select_type_parameters & CR_ONE_TASK_PER_CORE != 0,
        admission: admission(conf),
        requeue_on_timeout: false,
        dependency_work_max: None,
        kill_invalid_dependency: conf.dependency_parameters.has("kill_invalid_depend")
            || conf.scheduler_parameters.has("kill_invalid_depend"),
        licenses: conf.licenses.clone(),
        gres_types: conf.gres_types.clone(),
        job_defaults: job_defaults(conf.number("DefCPUPerGPU"), conf.number("DefMemPerGPU")),
        steps_max: number(conf, "MaxStepCount"),
        tasks_per_node_max: number(conf, "MaxTasksPerNode"),
        requeue_exit: exit_codes(conf.text("RequeueExit")).unwrap_or_default(),
        requeue_exit_hold: exit_codes(conf.text("RequeueExitHold")).unwrap_or_default(),
        power: crate::node::power::rules(conf),
        nodes_max: number(conf, "MaxNodeCount").unwrap_or(0),
        node_sets: conf.node_sets.clone(),
        node_set_lists: conf.node_set_lists.clone(),
        requeue_delay: requeue_delay(conf),
        slurmd_port: conf.slurmd_port,
        cores_in_blocks: conf.select_type_parameters & CR_CORE_DEFAULT_DIST_BLOCK != 0,
        mail_domain: Some(conf.text("MailDomain").to_owned()).filter(|name| !name.is_empty()),
        crontabs: has_word(conf.text("ScronParameters"), "enable"),
        cron_cancel_explicit: has_word(conf.text("ScronParameters"), "explicit_scancel"),
        core_spec_by_jobs: conf.number("AllowSpecResourcesUsage") == Some(1),
        oom_kills_step: conf.oom_kills_step(),
        user_triggers: has_word(conf.text("SlurmctldParameters"), "allow_user_triggers"),
        users_delete_reservations: has_word(conf.text("SlurmctldParameters"), "user_resv_delete"),
        revised_job_control: true,
        mcs: labels(conf),
        burst: burst(conf),
        reservation_programs: ["ResvProlog", "ResvEpilog"].map(|key| conf.text(key).to_owned()),
        // The host reads the time zone.
        zone: flurm_base::Zone::default(),
        programs: programs(conf),
        // The host reads topology.conf.
        topology: flurm_model::Topology::default(),
        // The leader fills in the Raft membership.
        controllers: Vec::new(),
        user_top: conf.scheduler_parameters.has("enable_user_top"),
        jobs_planned_max: jobs_planned_max(conf),
        preemption: preemption(conf),
        priority: multifactor(conf),
        accounting: accounting(conf),
        array_tasks_max: array_tasks_max(conf),
        enforce_part_limits: enforce_part_limits(conf),
        memory_default: jobs.default_memory.map(memory),
        memory_max: jobs.max_memory.map(memory),
        requeue_default: jobs.requeue,
        over_time_limit: limit(jobs.over_time_limit_min),
        reservation_over_run: over_run(conf),
        keep_partitions: keep_partitions(conf),
        mpi_ports: conf.mpi_ports.map(|range| (range.first, range.last)),
        return_to_service: return_to_service(conf),
        select: select(conf),
        config_overrides: conf.slurmd_parameters.has("config_overrides"),
        batch_requeue_max: u16::try_from(jobs.requeues_max).unwrap_or(u16::MAX),
        ..Settings::default()
    }
}

fn min_job_age(conf: &Conf) -> flurm_base::Span {
    let divisor = if flurm_base::planted::is("ctld_purges_jobs_early") { 2 } else { 1 };
    flurm_base::Span(conf.times.min_job_age.0 / divisor)
}

fn requeue_delay(conf: &Conf) -> flurm_model::RequeueDelay {
    use flurm_model::RequeueDelay::{BackOff, Fixed};
    let seconds = conf.scheduler_parameters.number("requeue_delay");
    // Slurm waits for the old credential to expire, and ignores a lifetime below 5 s.
    let lifetime = flurm_conf::Parameters(conf.text("AuthInfo").to_owned()).number("cred_expire");
    let seconds = seconds.or(lifetime.filter(|seconds| *seconds >= 5));
    seconds.map_or(BackOff, |seconds| Fixed(flurm_base::Span::secs(seconds.min(1 << 31))))
}

/// The host adds the associations and their source.
fn accounting(conf: &Conf) -> flurm_model::Accounting {
    let enforce = u16::try_from(conf.number("AccountingStorageEnforce").unwrap_or(0)).unwrap_or(0);
    let mut tres: Vec<String> = Vec::new();
    let listed = conf.text("AccountingStorageTRES").to_ascii_lowercase();
    let names = || listed.split(',').map(str::trim);
    // Slurm tracks the memory and utilization of GPUs along with their count.
    let has_gpus = names().any(|name| name == "gres/gpu");
    for name in names().chain(["gres/gpumem", "gres/gpuutil"].into_iter().filter(|_| has_gpus)) {
        let is_known =
            flurm_model::BUILT_IN_TRES.contains(&name) || tres.iter().any(|own| own == name);
        if !name.is_empty() && !is_known {
            tres.push(name.to_owned());
        }
    }
    // slurmctld adds them in this order, which decides their IDs.
    tres.sort_unstable();
    let tracks_wckeys =
        conf.number("TrackWCKey") == Some(1) || enforce & flurm_model::enforce::WCKEYS != 0;
    flurm_model::Accounting { enforce, tres, tracks_wckeys, ..flurm_model::Accounting::default() }
}

fn enforce_part_limits(conf: &Conf) -> EnforcePartLimits {
    match conf.jobs.enforce_part_limits {
        flurm_conf::EnforcePartLimits::No => EnforcePartLimits::No,
        flurm_conf::EnforcePartLimits::All => EnforcePartLimits::All,
        flurm_conf::EnforcePartLimits::Any => EnforcePartLimits::Any,
    }
}

/// `BurstBufferType`.
fn burst(conf: &Conf) -> Option<BurstRules> {
    // The host reads burst_buffer.conf and calls `slurm_bb_pools`.
    conf.text("BurstBufferType").ends_with("lua").then(BurstRules::default)
}

/// `MCSPlugin` and `MCSParameters`. The host resolves the gids.
fn labels(conf: &Conf) -> McsRules {
    let parameters = conf.text("MCSParameters");
    let (common, groups) = parameters.split_once(':').unwrap_or((parameters, ""));
    let has = |word: &str| common.to_ascii_lowercase().contains(word);
    let groups = groups.split('|').filter(|name| !name.is_empty());
    let labels = match conf.text("MCSPlugin").trim_start_matches("mcs/") {
        "user" => McsLabels::User,
        "account" => McsLabels::Account,
        "label" => McsLabels::Any,
        "group" => McsLabels::Group(groups.map(|name| (name.to_owned(), u32::MAX)).collect()),
        _ => McsLabels::None,
    };
    let select = match () {
        () if has("noselect") => McsSelect::Never,
        () if has("ondemandselect") => McsSelect::OnDemand,
        () if has("select") => McsSelect::Always,
        () => McsSelect::OnDemand,
    };
    McsRules { labels, enforced: has("enforced"), select, shown: has("privatedata") }
}

fn return_to_service(conf: &Conf) -> ReturnToService {
    match conf.return_to_service {
        flurm_conf::ReturnToService::Never => ReturnToService::ByHand,
        flurm_conf::ReturnToService::AfterSilence => ReturnToService::AfterSilence,
        flurm_conf::ReturnToService::Always => ReturnToService::Always,
    }
}

fn job_defaults(cpus_per_gpu: Option<u64>, memory_per_gpu_mb: Option<u64>) -> Option<String> {
    JobDefaults { cpus_per_gpu, memory_per_gpu_mb }.text()
}

fn number(conf: &Conf, key: &str) -> Option<u32> {
    conf.number(key).and_then(|number| u32::try_from(number).ok())
}

fn programs(conf: &Conf) -> ProgramRules {
    let parameters = conf.text("SchedulerParameters");
    ProgramRules {
        prolog: !conf.paths.prolog_slurmctld.is_empty(),
        epilog: !conf.paths.epilog_slurmctld.is_empty(),
        node_flags: conf.prolog_flags,
        retries_elsewhere: has_word(parameters, "nohold_on_prolog_fail"),
        ignores_prefer_validation: has_word(parameters, "ignore_prefer_validation"),
        has_fuzzy_licenses: has_word(conf.text("LicenseParameters"), "RemoteFuzzyMatch"),
    }
}

fn keep_partitions(conf: &Conf) -> KeepPartitions {
    let has = |word: &str| has_word(conf.text("ReconfigFlags"), word);
    match () {
        () if has("KeepPartInfo") => KeepPartitions::All,
        () if has("KeepPartState") => KeepPartitions::State,
        () => KeepPartitions::Nothing,
    }
}

/// The size limits in `SchedulerParameters`; [`add_flurm_settings`] adds those of flurm.conf.
fn admission(conf: &Conf) -> flurm_model::AdmissionLimits {
    flurm_model::AdmissionLimits {
        script_bytes: conf.scheduler_parameters.number("max_script_size"),
        submit_line_bytes: conf.scheduler_parameters.number("max_submit_line_size"),
        ..flurm_model::AdmissionLimits::default()
    }
}

fn array_tasks_max(conf: &Conf) -> Option<u32> {
    let most = conf.scheduler_parameters.number("max_array_tasks")?;
    Some(u32::try_from(most).unwrap_or(u32::MAX))
}

/// `ResvOverRun` in minutes. Without limit it is a year, as in Slurm.
fn over_run(conf: &Conf) -> Span {
    const YEAR: Span = Span::secs(365 * 24 * 3_600);
    let minutes = conf.number("ResvOverRun").unwrap_or(0);
    if minutes >= u64::from(u16::MAX) { YEAR } else { Span::secs(minutes * 60) }
}

/// Whether a comma-separated list contains `word`, ignoring case.
fn has_word(list: &str, word: &str) -> bool {
    list.split(',').any(|part| part.trim().eq_ignore_ascii_case(word))
}

/// Number of pending jobs that backfill plans for: `bf_max_job_test`, 500 by default
/// (slurm.conf(5)), or 0 with `sched/builtin` or `bf_interval=-1`.
fn jobs_planned_max(conf: &Conf) -> u32 {
    const TESTED: u32 = 500;
    let is_off = conf.scheduler_parameters.value("bf_interval") == Some("-1");
    if is_off || conf.scheduler_type.ends_with("builtin") {
        return 0;
    }
    let configured = conf.scheduler_parameters.number("bf_max_job_test");
    configured.map_or(TESTED, |most| u32::try_from(most).unwrap_or(u32::MAX)).max(1)
}

/// Preemption and gang scheduling settings.
pub(crate) fn preemption(conf: &Conf) -> Preemption {
    // Flag bits of `PreemptMode` (slurm.h, `PREEMPT_MODE_*`).
    const GANG: u16 = flurm_base::slurm::PREEMPT_MODE_GANG;
    const WITHIN: u16 = 0x4000;
    const PRIORITY: u16 = 0x2000;
    let kind = match conf.preempt_type.to_ascii_lowercase() {
        name if name.ends_with("partition_prio") => PreemptType::Partition,
        name if name.ends_with("qos") => PreemptType::Qos,
        _ => PreemptType::None,
    };
    let exempt = conf.number("PreemptExemptTime").filter(|seconds| *seconds < u64::from(u32::MAX));
    let parameters = flurm_conf::Parameters(conf.text("PreemptParameters").to_owned());
    let older = |name: &str| {
        parameters.has(name) || conf.scheduler_parameters.has(&format!("preempt_{name}"))
    };
    Preemption {
        kind,
        mode: PreemptMode::of_bits(conf.preempt_mode),
        within: conf.preempt_mode & WITHIN != 0,
        by_priority: conf.preempt_mode & PRIORITY != 0,
        gang: conf.preempt_mode & GANG != 0,
        slice: Span::secs(conf.number("SchedulerTimeSlice").unwrap_or(30)),
        exempt: Span::secs(exempt.unwrap_or(0)),
        youngest_first: older("youngest_first"),
        user_signal: parameters.has("send_user_signal")
            || flurm_conf::Parameters(conf.text("SlurmctldParameters").to_owned())
                .has("preempt_send_user_signal"),
    }
}

/// Multifactor priority settings; `None` for FIFO order.
pub(crate) fn multifactor(conf: &Conf) -> Option<Multifactor> {
    let number = |key: &str| conf.number(key).unwrap_or(0);
    let small = |key: &str| u32::try_from(number(key)).unwrap_or(u32::MAX);
    let seconds = |key: &str| Span::secs(number(key));
    // Fair Tree is the default unless a flag disables it (slurm.conf(5)).
    let words = conf.text("PriorityFlags").to_ascii_uppercase();
    let levels = words.split(',').any(|word| word == "NO_FAIR_TREE" || word == "DEPTH_OBLIVIOUS");
    let tree = if levels { 0 } else { priority_flags::FAIR_TREE };
    let resets_now = conf.text("PriorityUsageResetPeriod").eq_ignore_ascii_case("NOW");
    let rules = Multifactor {
        age: small("PriorityWeightAge"),
        assoc: small("PriorityWeightAssoc"),
        fairshare: small("PriorityWeightFairshare"),
        size: small("PriorityWeightJobSize"),
        partition: small("PriorityWeightPartition"),
        qos: small("PriorityWeightQOS"),
        tres: weights(conf.text("PriorityWeightTRES")),
        age_max: seconds("PriorityMaxAge"),
        half_life: seconds("PriorityDecayHalfLife"),
        period: seconds("PriorityCalcPeriod").max(Span::secs(1)),
        favors_small: number("PriorityFavorSmall") == 1,
        dampening: u16::try_from(number("FairShareDampeningFactor")).unwrap_or(u16::MAX).max(1),
        flags: u16::try_from(number("PriorityFlags")).unwrap_or(0) | tree,
        resets_now,
        reset: UsageReset::numbered(number("PriorityUsageResetPeriod")),
    };
    conf.priority_type.ends_with("multifactor").then_some(rules)
}

/// Parses `CPU=1000,Mem=0.25,GRES/gpu=3000` into lower-case names and weights in thousandths. A
/// weight with a unit, such as `Mem=250G`, is per that unit.
fn weights(text: &str) -> Vec<(String, u64)> {
    let pair = |part: &str| {
        let (name, weight) = part.split_once('=')?;
        let (name, weight) = (name.trim().to_ascii_lowercase(), weight.trim().to_ascii_lowercase());
        let number = weight.trim_end_matches(char::is_alphabetic);
        let unit = weight[number.len()..].chars().next();
        let power = (1..).zip("kmgtp".chars()).find(|(_, letter)| Some(*letter) == unit);
        // Memory and burst buffers are counted in MB.
        let counted = if name == "mem" || name.starts_with("bb/") { 2 } else { 0 };
        let per = power.map_or(1.0, |(power, _)| 1_024_f64.powi(power - counted));
        Some((name, (number.parse::<f64>().ok()? / per * 1_000.0).round() as u64))
    };
    text.split(',').filter_map(pair).collect()
}

fn select(conf: &Conf) -> Select {
    let bits = conf.select_type_parameters;
    let unit = if conf.select_type.ends_with("linear") {
        SelectUnit::Node
    } else if bits & CR_SOCKET != 0 {
        SelectUnit::Socket
    } else if bits & CR_CORE != 0 {
        SelectUnit::Core
    } else if bits & CR_CPU != 0 {
        SelectUnit::Cpu
    } else {
        SelectUnit::Core
    };
    Select { unit, memory: bits & CR_MEMORY != 0 || bits == 0 }
}

/// Encodes the consumable resources as `CR_*` bits; the inverse of [`select`].
pub(crate) fn select_bits(select: Select) -> u16 {
    let unit = match select.unit {
        SelectUnit::Node => 0,
        SelectUnit::Socket => CR_SOCKET,
        SelectUnit::Core => CR_CORE,
        SelectUnit::Cpu => CR_CPU,
    };
    unit | if select.memory { CR_MEMORY } else { 0 }
}

/// Returns the cores that `CPUSpecList` reserves for the system.
fn spec_core_list(conf: &flurm_conf::NodeConf) -> BitSet {
    let most = usize::from(conf.cpus).saturating_sub(1);
    let cpus = BitSet::parse(conf.cpu_spec_list.as_deref().unwrap_or_default(), most);
    let each = (usize::from(conf.cpus) / conf.cores().max(1) as usize).max(1);
    cpus.unwrap_or_default().iter().map(|cpu| cpu / each).collect()
}

pub(crate) fn node(conf: &flurm_conf::NodeConf) -> NodeConf {
    let spec_core_list = spec_core_list(conf);
    let spec_cores = u16::try_from(spec_core_list.len()).unwrap_or(u16::MAX);
    NodeConf {
        name: NodeName::from(conf.name.as_str()),
        topology: conf.topology.clone().unwrap_or_default(),
        hostname: conf.hostname.clone(),
        address: conf.addr.clone(),
        port: conf.port,
        cpus: u32::from(conf.cpus),
        boards: conf.boards,
        sockets: conf.sockets,
        cores_per_socket: conf.cores_per_socket,
        threads_per_core: conf.threads_per_core,
        real_memory_mb: conf.real_memory_mib,
        spec_memory_mb: conf.mem_spec_limit_mib,
        spec_cores: spec_cores.max(conf.core_spec_count),
        spec_core_list,
        tmp_disk_mb: conf.tmp_disk_mib,
        weight: conf.weight,
        features: conf.features.clone(),
        gres: conf.gres.clone(),
        cpu_bind: conf.cpu_bind,
        initial: match conf.state {
            NodeState::Unknown | NodeState::Idle | NodeState::External => InitialState::Unknown,
            NodeState::Down => InitialState::Down,
            NodeState::Drain => InitialState::Drain,
            NodeState::Fail => InitialState::Fail,
            NodeState::Future => InitialState::Future,
            NodeState::Cloud => InitialState::Cloud,
        },
        reason: conf.reason.clone(),
    }
}

fn partition(all: &Conf, conf: &flurm_conf::PartitionConf) -> PartitionConf {
    let alloc_nodes = conf.alloc_nodes.as_deref().map(flurm_base::Hostlist::parse);
    let alloc_nodes = alloc_nodes.and_then(Result::ok);
    PartitionConf {
        name: PartitionName::from(conf.name.as_str()),
        nodes: conf.nodes.iter().map(NodeName::from).collect(),
        nodes_text: conf.nodes_spec.clone(),
        state: match conf.state {
            flurm_conf::PartitionState::Up => PartitionState::Up,
            flurm_conf::PartitionState::Down => PartitionState::Down,
            flurm_conf::PartitionState::Drain => PartitionState::Drain,
            flurm_conf::PartitionState::Inactive => PartitionState::Inactive,
        },
        is_default: conf.default,
        hidden: conf.hidden,
        root_only: conf.root_only,
        no_root: conf.disable_root_jobs,
        least_loaded: conf.least_loaded_nodes || all.select_type_parameters & CR_LLN != 0,
        exclusive_user: conf.exclusive_user,
        reservation_required: conf.req_resv,
        time_max: limit(conf.max_time_min),
        time_default: conf.default_time_min.map(limit),
        over_time_limit: conf.over_time_limit_min.map(limit),
        nodes_min: conf.min_nodes,
        nodes_max: limit(conf.max_nodes),
        cpus_per_node_max: limit(conf.max_cpus_per_node),
        cpus_per_socket_max: limit(conf.max_cpus_per_socket),
        memory_default: conf.default_memory.map(memory),
        memory_max: conf.max_memory.map(memory),
        priority_tier: conf.priority_tier,
        priority_job_factor: conf.priority_job_factor,
        over_subscribe: match conf.sharing {
            Sharing::Exclusive => OverSubscribe::Exclusive,
            Sharing::No => OverSubscribe::No,
            Sharing::Yes(count) => OverSubscribe::Yes(count),
            Sharing::Force(count) => OverSubscribe::Force(count),
        },
        grace_time_s: conf.grace_time_s,
        preempt_mode: conf.preempt_mode,
        allow_accounts: conf.allow_accounts.clone(),
        deny_accounts: conf.deny_accounts.clone(),
        allow_groups: conf.allow_groups.clone(),
        allow_qos: conf.allow_qos.clone(),
        deny_qos: conf.deny_qos.clone(),
        alloc_nodes: alloc_nodes
            .map(|hosts| hosts.iter().map(NodeName::from).collect())
            .unwrap_or_default(),
        alternate: conf.alternate.as_deref().map(PartitionName::from),
        qos: conf.qos.clone(),
        billing_weights: conf.tres_billing_weights.clone(),
        job_defaults: job_defaults(conf.default_cpus_per_gpu, conf.default_memory_per_gpu_mib),
        cpu_bind: conf.cpu_bind,
        suspend_time_s: conf.suspend_time_s.map(limit),
        suspend_timeout_s: conf.suspend_timeout_s,
        resume_timeout_s: conf.resume_timeout_s,
        power_down_on_idle: conf.power_down_on_idle,
    }
}

fn limit(limit: ConfLimit) -> Limit {
    limit.at().map_or(Limit::Unlimited, Limit::Max)
}

fn memory(memory: ConfMemory) -> Memory {
    match memory {
        ConfMemory::PerNode(mb) => Memory::PerNode(mb),
        ConfMemory::PerCpu(mb) => Memory::PerCpu(mb),
    }
}
