//! The jobs, partitions, reservations and associations that job_submit/lua reads, under Slurm's
//! names.

use std::collections::BTreeMap;

use flurm_base::slurm::job_state;
use flurm_model::{BUILT_IN_TRES, Hold, Job};
use flurm_wire::records::{JobInfo, PartitionInfo, ReservationInfo};
use flurm_wire::{INFINITE, Message, NO_VAL};

use crate::plugins::script_call::ScriptTable;
use crate::plugins::script_fields::{list, put_encoded, put_memory};
use crate::plugins::script_value::{Fields, LuaValue, copy_fields, put};
use crate::view::context::ViewContext;

/// The fields of `job_desc` that [`association_fields`] provides.
pub const ASSOCIATION_FIELDS: [&str; 3] = ["default_qos", "assoc_qos", "assoc_comment"];
/// slurm.h, `PART_FLAG_DEFAULT`.
const PARTITION_DEFAULT: u32 = 1;
/// ID of the first TRES in `AccountingStorageTRES`.
const ADDED_TRES_FIRST: usize = 1_001;

/// Returns the fields of `job_desc` that depend on the association that the job would have.
pub fn association_fields(
    uid: u32,
    account: Option<&str>,
    partition: Option<&str>,
    view: &ViewContext<'_>,
) -> Fields {
    let mut fields = Fields::new();
    let cluster = view.cluster;
    if let Some(at) = cluster.association_for(uid, account, &partition.unwrap_or_default().into()) {
        let all = cluster.associations();
        let mut up = std::iter::successors(Some(at), |at| cluster.association_above(*at));
        let default = up.find_map(|at| all[at].qos_default.clone());
        let mut allowed = cluster.allowed_qos(at).unwrap_or_default().to_vec();
        allowed.sort();
        let values = [default, Some(allowed.join(",")), Some(all[at].comment.clone())];
        for (name, value) in ASSOCIATION_FIELDS.into_iter().zip(values) {
            put(&mut fields, name, &value.filter(|text| !text.is_empty()));
        }
    }
    fields
}

/// Returns the table that a script asked for.
pub fn script_table(table: ScriptTable, view: &ViewContext<'_>) -> BTreeMap<String, Fields> {
    match table {
        ScriptTable::Jobs => {
            let one = |job: &Job| (job.id.to_string(), job_fields(job, view));
            view.cluster.jobs().map(one).collect()
        }
        ScriptTable::Reservations => {
            let Message::ResponseReservationInfo(list) = view.reservations(|_| true) else {
                return BTreeMap::new();
            };
            let one = |info: &ReservationInfo| {
                (info.name.clone().unwrap_or_default(), reservation_fields(info, view))
            };
            list.reservations.iter().map(one).collect()
        }
    }
}

/// A partition as scripts see it (`_part_rec_field`).
pub(super) fn partition_fields(info: &PartitionInfo) -> Fields {
    let mut all = Fields::new();
    let fields = &mut all;
    copy_fields!(fields, info:
        allow_accounts allow_alloc_nodes allow_groups allow_qos alternate billing_weights_str
        default_time deny_accounts deny_qos flags max_cpus_per_node max_cpus_per_socket max_nodes
        max_share max_time min_nodes name nodes priority_job_factor priority_tier state_up total_cpus
        total_nodes);
    put_memory(fields, "def_mem", info.def_mem_per_cpu);
    put_memory(fields, "max_mem", info.max_mem_per_cpu);
    put(fields, "flag_default", &(info.flags & PARTITION_DEFAULT));
    put(fields, "max_nodes_orig", &info.max_nodes);
    put(fields, "min_nodes_orig", &info.min_nodes);
    put(fields, "max_oversubscribe", &info.max_share);
    put(fields, "qos", &info.qos_char);
    all
}

/// A reservation as scripts see it (`_resv_field`).
fn reservation_fields(info: &ReservationInfo, view: &ViewContext<'_>) -> Fields {
    let mut all = Fields::new();
    let fields = &mut all;
    copy_fields!(fields, info:
        accounts end_time features flags licenses node_cnt node_list partition start_time users);
    put(fields, "duration", &(info.end_time.0.saturating_sub(info.start_time.0) / 60));
    put(fields, "full_nodes", &info.core_spec.is_empty());
    put(fields, "flags_set_node", &(info.start_time.0..info.end_time.0).contains(&view.now.secs()));
    put(fields, "assoc_list", &association_list(info, view));
    all
}

/// Lists the IDs of the associations that a reservation names, as `,4,7,`. Denied ones have a `-`.
fn association_list(info: &ReservationInfo, view: &ViewContext<'_>) -> Option<String> {
    let (users, accounts) = (info.users.as_deref(), info.accounts.as_deref());
    let denies = [users, accounts].into_iter().flatten().any(|list| list.starts_with('-'));
    let sign = if denies { "-" } else { "" };
    let has =
        |list: &str, name: &str| list.split(',').any(|one| one.trim_start_matches('-') == name);
    users.or(accounts)?;
    let named = view.cluster.associations().iter().filter(|one| {
        users.map_or(one.user.is_empty(), |users| has(users, &one.user))
            && accounts.is_none_or(|accounts| has(accounts, &one.account))
    });
    let ids: Vec<String> = named.map(|one| format!("{sign}{}", one.id)).collect();
    (!ids.is_empty()).then(|| format!(",{},", ids.join(",")))
}

/// A job as scripts see it (`slurm_lua_job_record_field`).
pub(super) fn job_fields(job: &Job, view: &ViewContext<'_>) -> Fields {
    let (info, spec) = (view.job(job), &*job.spec);
    let (streams, batch) = (&spec.streams, spec.batch.as_deref());
    let mut all = Fields::new();
    let fields = &mut all;
    copy_fields!(fields, info:
        alloc_node array_job_id array_task_id batch_features batch_host burst_buffer container
        cpus_per_tres delay_boot derived_ec end_time exit_code group_id het_job_id het_job_id_set
        het_job_offset job_id job_state licenses mcs_label mem_per_tres nice nodes partition
        pn_min_cpus pn_min_memory priority reboot req_switch restart_cnt resv_name segment_size
        selinux_context start_time submit_time time_limit time_min tres_bind tres_freq tres_per_job
        tres_per_node tres_per_socket tres_per_task user_id user_name wait4switch wckey);
    // Listings shorten long texts and expand file names.
    copy_fields!(fields, spec: account admin_comment comment features name qos work_dir);
    copy_fields!(fields, streams: std_err std_in std_out);
    if job.start.is_none() && spec.time_limit.is_none() && info.time_limit == INFINITE {
        put(fields, "time_limit", &NO_VAL);
    }
    put(fields, "extra", &spec.requests.extra);
    put_encoded(fields, info.pn_min_memory, info.core_spec, info.site_factor);
    put_size(fields, job, &info, view);
    put(
        fields,
        "argv",
        &LuaValue::List(1, batch.map(|batch| batch.argv.clone()).unwrap_or_default()),
    );
    put(fields, "script", &view.cluster.script_of(spec).as_deref());
    let spank: Vec<String> = spec.spank_variables().cloned().collect();
    put(fields, "spank_job_env", &list(&spank));
    put(fields, "spank_job_env_size", &spank.len());
    let unsplit = job.array.as_ref().filter(|array| array.task.is_none());
    put(fields, "array_task_cnt", &unsplit.map(|array| array.undivided.count()));
    put(fields, "curr_dependency", &info.dependency);
    put(fields, "orig_dependency", &spec.requests.dependency);
    put(fields, "direct_set_prio", &u8::from(job.priority_fixed || job.hold == Hold::Admin));
    put(fields, "resizing", &u8::from(info.job_state & job_state::RESIZING != 0));
    put(fields, "pack_job_id", &info.het_job_id);
    put(fields, "pack_job_id_set", &info.het_job_id_set);
    put(fields, "pack_job_offset", &info.het_job_offset);
    put(fields, "best_switch", &1_u8);
    put(fields, "wait4switch_start", &0_u8);
    for name in ["sluid", "original_sluid"] {
        put(fields, name, &flurm_wire::token::sluid_text(info.step_id.sluid));
    }
    all
}

/// Sets the requested and allocated resources.
fn put_size(fields: &mut Fields, job: &Job, info: &JobInfo, view: &ViewContext<'_>) {
    let (size, allocation) = (&job.spec.size, job.allocation.as_deref());
    put(fields, "min_cpus", &size.cpus_asked());
    put(fields, "max_cpus", &size.cpus_max.unwrap_or(NO_VAL));
    put(fields, "min_nodes", &size.nodes_min);
    put(fields, "max_nodes", &size.nodes_max.unwrap_or(0));
    put(fields, "total_cpus", &allocation.map_or(0, |held| held.cpus()));
    put(fields, "total_nodes", &allocation.map_or(0, |held| held.shares.len()));
    put(fields, "gres", &info.tres_per_node);
    put(fields, "gres_req", &info.tres_req_str);
    put(fields, "gres_used", &info.gres_total);
    for (name, tres) in [("req", &info.tres_req_str), ("alloc", &info.tres_alloc_str)] {
        put(fields, &format!("tres_fmt_{name}_str"), tres);
        put(fields, &format!("tres_{name}_str"), &tres.as_deref().map(|tres| by_id(tres, view)));
    }
}

/// Converts `cpu=2,mem=1G` to `1=2,2=1024`.
fn by_id(tres: &str, view: &ViewContext<'_>) -> String {
    let entry = |entry: &str| {
        let (name, amount) = entry.split_once('=')?;
        let at = view.tracked().position(|known| known == name)?;
        let id = at.checked_sub(BUILT_IN_TRES.len()).map_or(at + 1, |at| ADDED_TRES_FIRST + at);
        let digits = amount.trim_end_matches(char::is_alphabetic);
        let power = "MGTP".find(&amount[digits.len()..])?;
        Some(format!("{id}={}", digits.parse::<f64>().ok()? * 1_024_f64.powi(power as i32)))
    };
    tres.split(',').filter_map(entry).collect::<Vec<_>>().join(",")
}
