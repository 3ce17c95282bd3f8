//! The calls between clusters. The client is the controller of a second member.

use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_model::{
    BATCH_ENTRIES_MAX, Batch, BatchEntry, Dependencies, Exchange, Hold, JobBase, JobBatch, JobSpec,
    Notice, Offer, Offered, Position, Question, Reason, RemoteEnd, RemoteRequeue, Stage, job_spec,
};
use flurm_wire::dbd::{Cluster, Federation};
use flurm_wire::{DbdMessage, Header, Message, Release, frame};
use serde_json::{Value, json};

use super::super::require;
use super::accounting::{commit, listing};
use super::budget::Measurement;
use super::connection::{Connection, servers};
use super::draw::Draw;
use super::json::{covers, vary};
use super::{ROOT, USER};
use crate::system::{CLUSTER, Session};
use crate::world::script::Plan;
use crate::world::{self, EPOCH, SECOND};

const MSG_TYPE: u16 = 0xF101;
const PEER: &str = "peer";
/// The job IDs of the client's cluster, member 2, begin here.
const PEER_JOBS: u32 = 2 << 26;
/// The start of every job, so that none runs.
const NEVER: Time = Time::from_secs(1 << 32);

fn spec() -> JobSpec {
    let (script, environment) = (Plan::default().script(), vec!["A=1".to_owned()].into());
    let batch = Some(Arc::new(Batch { script, environment, ..Batch::default() }));
    job_spec! {
        uid: USER,
        gid: USER,
        work_dir: "/home".into(),
        begin: Some(NEVER),
        batch,
        ..JobSpec::default()
    }
}

fn notices() -> Vec<Value> {
    let offers = [Offered::Admitted(spec().into()), Offered::Refused("r".into()), Offered::Known];
    let offers = offers.into_iter().chain(vec![Offered::Submitted(spec().into()); 4]);
    let offer = |job| Offer { job, client: None, restarts: 0, viable: 3, active: 3 };
    let end = RemoteEnd {
        base: JobBase::Completed,
        reason: Reason::None,
        start: EPOCH,
        end: EPOCH,
        exit_status: 0,
        is_unfenced: false,
    };
    let reason = (Reason::None, "r".into());
    let requeue = RemoteRequeue {
        restarts: 1,
        begin: Some(NEVER),
        hold: Hold::None,
        reason,
        is_special_exit: false,
    };
    let stages = [
        Stage::Offered,
        Stage::Requested,
        Stage::Granted(EPOCH),
        Stage::Started(EPOCH),
        Stage::Ended(end.into()),
        Stage::Returned(Some(requeue.into())),
        Stage::Declined("r".into()),
        Stage::Cancelled(USER),
    ];
    let all = offers.map(|job| Notice::Offer(offer(job).into()));
    let all = all.chain([Notice::Grant { is_started: false, cancel: None }, Notice::Withdraw]);
    all.chain(stages.map(Notice::Report)).map(|notice| json!(notice)).collect()
}

fn questions(job: JobId) -> Vec<Value> {
    let parsed = Dependencies::parse(&format!("afterok:{job}"), 1).ok().flatten();
    let singleton =
        Question::Singleton { job, key: (USER, "j".into()), submit: EPOCH, is_clear: false };
    let all = parsed.into_iter().flat_map(|it| it.list).map(Question::Job).chain([singleton]);
    all.map(|question| json!([question])).collect()
}

/// Waits until the cluster is in a federation, or is in none.
async fn await_membership(is_member: bool) {
    let mut session = Session::new(0, ROOT);
    while is_member
        != matches!(session.request(&Message::RequestFedInfo).await, Message::ResponseFedInfo(it) if it.is_some())
    {
        world::wait(SECOND).await;
    }
}

/// Submits a job of the cluster under test, about which the client can report.
async fn submit() -> Result<JobId, String> {
    let mut request = flurm_ctld::federation::submission(&spec(), None, CLUSTER);
    if let Message::RequestSubmitBatchJob(desc) = &mut request {
        desc.origin_cluster = None;
    }
    match Session::new(0, USER).request(&request).await {
        Message::ResponseSubmitBatchJob(reply) => Ok(JobId(reply.step_id.job_id)),
        other => Err(format!("a federated job was refused: {other:?}")),
    }
}

/// Returns the reply, or `None` if the call was refused.
async fn call(uid: u32, request: &Exchange) -> Result<Option<Exchange>, String> {
    let mut connection = Connection::open(servers().controller, uid).await;
    // A peer relays the requests of its users, so it has their budget.
    let measurement = Measurement::begin(USER);
    let reply = connection.call(Header::new(Release::V24_11, MSG_TYPE), &request.encode()).await;
    let reply = reply.ok_or("a call of another cluster got no reply")?;
    measurement.check("a call of another cluster")?;
    Ok(frame::split(&reply).ok().and_then(|it| Exchange::decode(it.body.strip_prefix(&[0])?).ok()))
}

/// The call that continues after `last`, the batch of the previous reply.
fn exchange(last: &JobBatch, clock: u64, entries: Vec<BatchEntry>) -> Exchange {
    let (after, through, received) = (last.received.cursor, clock, last.clock);
    let clock = Position { epoch: 1, cursor: clock };
    Exchange {
        federation: "fed".into(),
        from: (2, PEER.into()),
        to: (1, CLUSTER.into()),
        batch: JobBatch { clock, floor: 0, after, through, received, entries },
        ..Exchange::default()
    }
}

pub(super) async fn run(draw: &mut Draw, rounds: usize) -> Result<(), String> {
    let notices = notices();
    covers::<Notice>(json!("?"), &notices)?;
    covers::<Offered>(json!("?"), &notices)?;
    covers::<Stage>(json!("?"), &notices)?;
    covers::<Question>(json!("?"), &questions(JobId(1)))?;
    let members =
        [CLUSTER, PEER].map(|name| Cluster { name: Some(name.into()), ..Cluster::default() });
    let federation = Federation {
        name: Some("fed".into()),
        cluster_list: Some(members.to_vec()),
        ..Federation::default()
    };
    commit(&[
        DbdMessage::DbdAddClusters(listing(members)),
        DbdMessage::DbdAddFederations(listing([federation])),
    ])
    .await?;
    await_membership(true).await;
    let (mut last, mut clock, mut offered) = (JobBatch::default(), 0, PEER_JOBS);
    for _ in 0..rounds {
        let own = submit().await?;
        for example in &notices {
            let notice: Notice = vary(example, draw)?;
            draw.begin_request();
            let wanted = draw.pick(&[1, 1, 2, BATCH_ENTRIES_MAX]);
            let entries = (0..draw.afford(wanted, json!(notice).to_string().len())).map(|_| {
                clock += 1;
                offered += u32::from(matches!(notice, Notice::Offer(_)));
                let job = if matches!(notice, Notice::Report(_)) { own } else { JobId(offered) };
                let generation = if draw.one_in(8) { draw.u32() } else { 0 };
                BatchEntry { job, changed: clock, generation, notice: notice.clone() }
            });
            let entries = entries.collect();
            let questions = vary(&draw.pick(&questions(own)), draw)?;
            let request = Exchange { questions, ..exchange(&last, clock, entries) };
            last = call(ROOT, &request).await?.ok_or("a valid call was refused")?.batch;
        }
    }
    require(last.received.cursor == clock, || "the cluster has not applied all batches".into())?;
    let empty = exchange(&last, clock, Vec::new());
    require(call(USER, &empty).await?.is_none(), || "a user could call as a cluster".into())?;
    // These come last, because an extreme stamp makes all later batches stale.
    for _ in 0..8 * rounds {
        call(ROOT, &vary(&json!(empty), draw)?).await?;
    }
    commit(&[DbdMessage::DbdRemoveFederations(Box::default())]).await?;
    await_membership(false).await;
    Ok(())
}
