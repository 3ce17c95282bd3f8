//! Tests of admission, permissions and lookups.

use flurm_base::{JobId, RequestKey};
use flurm_model::{Actor, Config, JobSpec, Operation};
use flurm_wire::StepId;
use flurm_wire::records::{JobDesc, StatsRequest, UpdateReservation};

use super::*;
use crate::access::job::sbcast_credential;
use crate::access::rpc::STATS_RESET;
use crate::request::code;
use crate::test_support::{new_cluster, request_from};
use crate::{Lookups, cluster_config, lookups};

const SLURM_UID: u32 = 64_030;
const ALICE: u32 = 1000;
const BOB: u32 = 1001;
const NOW: Time = Time::from_micros(1_000_000);
/// The key with which job 1 was submitted.
const KEY: RequestKey = RequestKey([1; 16]);

fn config() -> Config {
    let text = "ClusterName=c\nSlurmctldHost=c\nNodeName=n1 CPUs=2 RealMemory=1000\n\
                PartitionName=main Nodes=n1 Default=YES\n";
    let load = |_: &str| Ok(text.to_owned());
    cluster_config(&flurm_conf::parse(&load, "slurm.conf").unwrap(), SLURM_UID)
}

/// One node with two CPUs, and Alice's pending allocation as job 1.
fn cluster() -> Cluster {
    let mut cluster = new_cluster();
    cluster.apply(&Operation::configure(Box::new(config())).at(NOW));
    let message = Message::RequestResourceAllocation(desc(1));
    let Action::Propose(command, _) = action(&cluster, ALICE, Some(KEY), &message) else {
        panic!("the job was not admitted")
    };
    cluster.apply(&command);
    cluster
}

fn desc(cpus: u16) -> Box<JobDesc> {
    Box::new(JobDesc { cpus_per_task: cpus, min_cpus: cpus.into(), ..JobDesc::default() })
}

fn user(uid: u32) -> Identity {
    Identity { uid, gid: uid }
}

fn action(cluster: &Cluster, uid: u32, key: Option<RequestKey>, message: &Message) -> Action {
    let request =
        Request { key, user: Some((format!("u{uid}"), vec![uid])), ..request_from(uid, message) };
    decide(&request, cluster, NOW)
}

fn send(uid: u32, message: &Message) -> Action {
    action(&cluster(), uid, None, message)
}

#[track_caller]
fn assert_refused(action: Action, errno: Errno) {
    match action {
        Action::Reply(Message::ResponseSlurmRcMsg(reply)) => {
            assert_eq!(reply.return_code, errno.0)
        }
        Action::Reply(reply) => assert_eq!(reply, code(errno.0)),
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn infeasible_job_is_refused_on_submit_and_test_only() {
    assert!(matches!(
        send(ALICE, &Message::RequestResourceAllocation(desc(2))),
        Action::Propose(..)
    ));
    let unavailable = Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE;
    let large = || Box::new(JobDesc { pn_min_tmp_disk: 1 << 30, ..*desc(1) });
    assert_refused(send(ALICE, &Message::RequestJobWillRun(large())), unavailable);
    // As in Slurm, the refused job leaves a record, so the refusal comes from `apply`.
    let Action::Propose(command, _) = send(ALICE, &Message::RequestResourceAllocation(large()))
    else {
        panic!("the job leaves no record")
    };
    let mut cluster = cluster();
    let reply = cluster.apply(&command).reply;
    assert!(
        matches!(&reply, flurm_model::Reply::Refused(it) if it.errno == unavailable),
        "{reply:?}"
    );
    assert_eq!(cluster.job(flurm_base::JobId(2)).unwrap().base, flurm_model::JobBase::Failed);
    // A job with more CPUs than its partition waits, but has no start time.
    assert!(matches!(
        send(ALICE, &Message::RequestResourceAllocation(desc(3))),
        Action::Propose(..)
    ));
    assert_refused(send(ALICE, &Message::RequestJobWillRun(desc(3))), unavailable);
}

#[test]
fn infeasible_crontab_job_gets_a_crontab_reply() {
    let mut spec = JobSpec::default();
    (spec.size.cpus_per_task, spec.size.cpus_min) = (Some(3), 3);
    let by = Actor { uid: ALICE, privileged: false };
    let mut command =
        Operation::SetCrontab { by, uid: ALICE, text: None, specs: vec![spec] }.at(NOW);
    let reply = crate::job::feasibility::refuse_infeasible(
        &mut command,
        &mut crate::ReplyKind::Crontab,
        &cluster(),
    );
    assert!(matches!(reply, Some(Message::ResponseUpdateCrontab(it)) if it.return_code != 0));
}

#[test]
fn retry_of_accepted_submission_is_never_refused() {
    let infeasible = JobDesc { pn_min_tmp_disk: 1 << 30, ..*desc(1) };
    let infeasible = Message::RequestResourceAllocation(infeasible.into());
    assert!(matches!(action(&cluster(), ALICE, Some(KEY), &infeasible), Action::Propose(..)));
    let desc = JobDesc { partition: Some("deleted".into()), ..JobDesc::default() };
    let invalid = Message::RequestResourceAllocation(Box::new(desc));
    assert_refused(send(ALICE, &invalid), Errno::ESLURM_INVALID_PARTITION_NAME);
    let retry = action(&cluster(), ALICE, Some(KEY), &invalid);
    assert!(matches!(retry, Action::Replay(_, Reply::Submitted { job: JobId(1), .. })));
}

#[test]
fn retry_of_rejected_submission_gets_the_recorded_error() {
    let (mut cluster, key) = (cluster(), Some(RequestKey([2; 16])));
    let message = Message::RequestResourceAllocation(desc(1));
    let Action::Propose(mut command, _) = action(&cluster, ALICE, key, &message) else {
        panic!("the job was not admitted")
    };
    let Operation::Allocate { spec, .. } = &mut command.operation else { panic!("{command:?}") };
    let unavailable = Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE;
    assert!(spec.reject(&flurm_model::Refusal::new(unavailable, "no such disk")));
    let later = code(Errno::ESLURM_INVALID_TIME_LIMIT.0);
    assert_eq!(crate::rejected_before(Some(&later), key, &cluster), None);
    cluster.apply(&command);

    let replacement = |reply: Option<&Message>, key| crate::rejected_before(reply, key, &cluster);
    let refusal = |text: &str| Message::from(flurm_model::Refusal::new(unavailable, text));
    assert_eq!(replacement(Some(&later), key), Some(refusal("no such disk")));
    assert_eq!(replacement(None, key), Some(refusal("no such disk")));
    assert_eq!(replacement(Some(&refusal("from a plugin")), key), None);
    assert_eq!(replacement(Some(&later), Some(KEY)), None);
    assert_eq!(replacement(Some(&later), None), None);
}

#[test]
fn reconfigure_and_statistics_reset_need_privilege() {
    assert_refused(send(ALICE, &Message::RequestReconfigure), Errno::ESLURM_USER_ID_MISSING);
    assert!(matches!(send(SLURM_UID, &Message::RequestReconfigure), Action::Reconfigure));
    let sdiag =
        |uid, command_id| send(uid, &Message::RequestStatsInfo(StatsRequest { command_id }));
    assert_refused(sdiag(ALICE, STATS_RESET), Errno::ESLURM_ACCESS_DENIED);
    assert!(matches!(sdiag(ALICE, 1), Action::Statistics { reset: false }));
    assert!(matches!(sdiag(0, STATS_RESET), Action::Statistics { reset: true }));
}

#[test]
fn only_owner_and_slurm_user_may_notify() {
    let notice =
        |job| Message::RequestJobNotify(JobNotify { step_id: StepId::job(job), message: None });
    assert!(matches!(send(ALICE, &notice(1)), Action::NotifyClient(..)));
    assert!(matches!(send(SLURM_UID, &notice(1)), Action::NotifyClient(..)));
    assert_refused(send(BOB, &notice(1)), Errno::ESLURM_USER_ID_MISSING);
    assert_refused(send(ALICE, &notice(2)), Errno::ESLURM_INVALID_JOB_ID);
}

#[test]
fn sbcast_needs_the_owner_and_a_running_job() {
    let cluster = cluster();
    let view = crate::ViewContext::new(&cluster, NOW);
    for (uid, errno) in [
        (BOB, Errno::ESLURM_USER_ID_MISSING),
        (0, Errno::ESLURM_USER_ID_MISSING),
        (ALICE, Errno::ESLURM_JOB_PENDING),
    ] {
        assert_eq!(
            sbcast_credential(user(uid), StepId::job(1), &view).unwrap_err(),
            Refusal::from(errno)
        );
    }
}

#[test]
fn trigger_program_must_be_executable() {
    let may = |owner| [0o700, 0o655].map(|mode| user(ALICE).may_execute(owner, mode));
    assert_eq!([ALICE, BOB].map(may), [[true, false], [false, true]]);
}

#[test]
fn lookups_cover_job_owner_and_reservation_names() {
    let cluster = cluster();
    assert_eq!(lookups(&Message::RequestReconfigure, ALICE, &cluster), Lookups::default());
    let for_bob = Box::new(JobDesc { user_id: BOB, ..JobDesc::default() });
    let uid = |desc| lookups(&Message::RequestSubmitBatchJob(desc), ALICE, &cluster).uid;
    assert_eq!([desc(1), for_bob].map(uid), [Some(ALICE), Some(BOB)]);
    let message = Message::RequestUpdateReservation(Box::new(UpdateReservation {
        users: Some("+a,,-b".into()),
        groups: Some("-g".into()),
        ..UpdateReservation::default()
    }));
    let found = lookups(&message, 0, &cluster);
    assert_eq!((found.users, found.groups), (vec!["a", "b"], vec!["g"]));
}

#[test]
fn finished_job_is_logged_with_state_and_exit_code() {
    let (mut cluster, job) = (cluster(), JobId(1));
    let by = Actor { uid: ALICE, privileged: false };
    cluster.apply(&Operation::Kill { job, by, signal: 9, flags: 0 }.at(NOW));
    let ended = flurm_model::Event::JobEnded(job, cluster.job(job).unwrap().attempt);
    let line = crate::job_log_line(&ended, &cluster).unwrap();
    assert!(line.starts_with("job finished JobId=1 State=CANCELLED ExitCode=0:"), "{line}");
}
