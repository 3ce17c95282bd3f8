//! Lists what a replay needs of every job, as the cells that `sacct -P` would print.

use flurm_store::{StoreError, Tx};
use flurm_wire::NO_VAL;
use flurm_wire::dbd::Tres;

use super::rows::{self, Job, Range, Record};
use super::tres;
use crate::Catalog;

/// sacct's names of the cells.
pub const EXPORT_COLUMNS: [&str; 23] = [
    "Cluster",
    "JobID",
    "JobIDRaw",
    "JobName",
    "User",
    "UID",
    "Account",
    "QOS",
    "Partition",
    "Submit",
    "Eligible",
    "Start",
    "End",
    "ElapsedRaw",
    "TimelimitRaw",
    "ReqCPUS",
    "NNodes",
    "NodeList",
    "ReqTRES",
    "Constraints",
    "Licenses",
    "Exclusive",
    "SubmitLine",
];

/// sacct's names of the further cells of [`export_allocations`].
pub const ALLOCATION_COLUMNS: [&str; 3] = ["AllocTRES", "OverSubscribe", "ReservationId"];

/// Visits every attempt of every job and its allocation, with one page in memory. Times are Unix
/// seconds.
pub fn export_allocations(
    tx: &mut dyn Tx,
    mut visit: impl FnMut([String; EXPORT_COLUMNS.len()], [String; ALLOCATION_COLUMNS.len()]),
) -> Result<(), StoreError> {
    let catalog = Catalog::load(tx)?;
    let all_tres = catalog.tres();
    rows::each(tx, [Range::of(Job::TABLE, Vec::new())], |job: Job| {
        let allocation = [
            tres_text(&job.tres_allocated, &all_tres),
            String::from(if job.oversubscribe == 1 { "YES" } else { "" }),
            if job.reservation_id == 0 { String::new() } else { job.reservation_id.to_string() },
        ];
        visit(cells(job, &catalog, &all_tres), allocation);
    })
}

fn tres_text(list: &str, all_tres: &[Tres]) -> String {
    let amount = |(id, count): (u32, u64)| {
        let found = all_tres.iter().find(|it| it.id == id)?;
        let kind = found.r#type.as_deref()?;
        Some(match &found.name {
            Some(name) => format!("{kind}/{name}={count}"),
            None => format!("{kind}={count}"),
        })
    };
    Vec::from_iter(tres::parse(list).filter_map(amount)).join(",")
}

fn cells(job: Job, catalog: &Catalog, all_tres: &[Tres]) -> [String; EXPORT_COLUMNS.len()] {
    let time = |seconds: i64| if seconds == 0 { String::new() } else { format!("{seconds:09}") };
    let association = catalog.association(&job.cluster, job.assoc_id);
    let (account, user) = association.map_or((None, None), |it| (Some(it.account), it.user));
    let id = match job.array_job_id != 0 && job.array_task_id < NO_VAL {
        true => format!("{}_{}", job.array_job_id, job.array_task_id),
        false if job.het_job_id != 0 => format!("{}+{}", job.het_job_id, job.het_job_offset),
        false => job.job_id.to_string(),
    };
    [
        job.cluster,
        id,
        job.job_id.to_string(),
        job.name,
        user.unwrap_or_default(),
        job.uid.to_string(),
        job.account.filter(|name| !name.is_empty()).or(account).unwrap_or_default(),
        catalog.qos_name(job.qos_id).unwrap_or_default().to_owned(),
        job.partition_name,
        time(job.time_submit),
        time(job.time_eligible),
        time(job.time_start),
        time(job.time_end),
        (job.time_end - job.time_start - job.suspended_seconds)
            .clamp(0, u32::MAX.into())
            .to_string(),
        if job.time_limit < NO_VAL { job.time_limit.to_string() } else { String::new() },
        job.cpus_requested.max(1).to_string(),
        job.node_count.to_string(),
        job.nodes,
        tres_text(&job.tres_requested, all_tres),
        job.features,
        job.licenses.unwrap_or_default(),
        String::from(
            *["NO", "NODE", "USER", "MCS", "TOPO"].get(usize::from(job.exclusive)).unwrap_or(&"NO"),
        ),
        job.submit_line.unwrap_or_default(),
    ]
}
