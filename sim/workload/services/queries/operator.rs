//! Changes that `scontrol` makes, each read back at once.

use flurm_model::reservation_flags::{DAILY, FLEX, IGNORE_JOBS, MAINT, OVERLAP, WEEKLY};
use flurm_wire::messages::{DebugFlags, DebugLevel, InfoRequest, JobQuery};
use flurm_wire::records::{
    DeletePartition, JobDesc, ReservationName, UpdateNode, UpdatePartition, UpdateReservation,
};
use flurm_wire::{JobRef, Message as M, StepId, UnixTime};

use super::{Client, Jobs, expect};
use crate::world;

/// The name of the partition and of the reservation.
const NAME: &str = "scratch";
const ALL: InfoRequest = InfoRequest { last_update: UnixTime(0), show_flags: 1 };

pub(super) async fn run(client: &mut Client, jobs: &Jobs) -> Result<(), String> {
    let text = |text: &str| Some(text.to_owned());
    let node = UpdateNode {
        node_names: text("n1"),
        comment: text("rack 7"),
        extra: text("{\"load\":1}"),
        weight: 5,
        ..UpdateNode::default()
    };
    client.session.change(&M::RequestUpdateNode(Box::new(node))).await?;
    expect(client, M::RequestNodeInfo(ALL), "rack 7").await?;
    partition(client).await?;
    reservation(client).await?;
    let update = JobDesc {
        job_id_str: Some(jobs.held.to_string().into()),
        time_limit: 17,
        admin_comment: Some("reviewed".into()),
        features: Some("even|odd".into()),
        partition: Some("main".into()),
        pn_min_memory: 10,
        cpus_per_task: 2,
        ..JobDesc::default()
    };
    client.session.change(&M::RequestUpdateJob(Box::new(update))).await?;
    let job = JobQuery { job: JobRef(StepId::job(jobs.held)), show_flags: 1 };
    expect(client, M::RequestJobInfoSingle(job), "time_limit: 17").await?;
    client.session.change(&M::RequestSetDebugLevel(DebugLevel { debug_level: 3 })).await?;
    client.session.change(&M::RequestSetDebugFlags(DebugFlags::default())).await
}

async fn partition(client: &mut Client) -> Result<(), String> {
    let named = || UpdatePartition { name: Some(NAME.into()), ..UpdatePartition::default() };
    let create = UpdatePartition { nodes: Some("n1".into()), ..named() };
    client.session.change(&M::RequestCreatePartition(Box::new(create))).await?;
    let update = UpdatePartition {
        max_time: 4_321,
        default_time: 10,
        max_nodes: 1,
        priority_tier: 2,
        allow_groups: Some("ada".into()),
        deny_accounts: Some("guests".into()),
        billing_weights_str: Some("CPU=2.0".into()),
        ..named()
    };
    client.session.change(&M::RequestUpdatePartition(Box::new(update))).await?;
    expect(client, M::RequestPartitionInfo(ALL), "max_time: 4321").await?;
    let delete = DeletePartition { name: Some(NAME.into()) };
    client.session.change(&M::RequestDeletePartition(delete)).await
}

/// Reserves a node tomorrow, which leaves the other workloads alone.
async fn reservation(client: &mut Client) -> Result<(), String> {
    let named = || UpdateReservation { name: Some(NAME.into()), ..UpdateReservation::default() };
    let flags = [DAILY, WEEKLY, MAINT, FLEX][client.ctx.rng.below(4) as usize];
    let create = UpdateReservation {
        start_time: UnixTime(world::with(|w| w.history.wall_s(w.now())) + 80_000),
        duration: 30,
        node_list: Some("n1".into()),
        users: Some("ada".into()),
        flags: flags | IGNORE_JOBS | OVERLAP,
        ..named()
    };
    client.session.change(&M::RequestCreateReservation(Box::new(create))).await?;
    let update = UpdateReservation { users: Some("+bob".into()), duration: 45, ..named() };
    client.session.change(&M::RequestUpdateReservation(Box::new(update))).await?;
    expect(client, M::RequestReservationInfo(Default::default()), "ada,bob").await?;
    let delete = ReservationName { name: Some(NAME.into()) };
    client.session.change(&M::RequestDeleteReservation(delete)).await
}
