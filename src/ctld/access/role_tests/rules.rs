//! Sends every request of the permission table as a user of each role.

use std::collections::BTreeSet;

use flurm_access::{Check, Endpoint, Level, Private, Senders};
use flurm_base::JobId;
use flurm_conf::Parameters;
use flurm_model::{
    Actor, BurstAct, NodeFacts, Operation, Placement, Reservation, Start, reservation_flags,
};
use flurm_wire::Message as M;
use flurm_wire::{Errno, JobRef, StepId, messages as m, names as n, records as r};

use super::*;
use crate::access::rpc::unsupported;
use crate::requests::table::route;
use crate::{Action, TokenPolicy, authorize_local};

/// Each role with the letter that stands for it in [`CASES`].
const ROLES: [(char, u32); 7] = [
    ('s', STRANGER),
    ('o', OWNER),
    ('c', COORDINATOR),
    ('P', OPERATOR),
    ('A', ADMINISTRATOR),
    ('S', SLURM_USER),
    ('R', 0),
];
const EVERYONE: &str = "socPASR";
const DENIED: u32 = 2002;
const INVALID_USER: u32 = 2010;
const INVALID_JOB: u32 = 2017;
const EACCES: u32 = 13;
/// The reply omits the object.
const OMITTED: u32 = u32::MAX / 2;
/// The requests that any controller answers itself.
const LOCAL: &str = "PING CONTROL_STATUS BUILD_INFO CONFIG AUTH_TOKEN SHUTDOWN TAKEOVER";

/// The authorized roles on [`site`], the errno for the other roles, and the RPCs.
const CASES: &[(&str, u32, &str)] = &[
    (EVERYONE, 0, "PING CONTROL_STATUS BUILD_INFO CONFIG STATS_INFO LICENSE_INFO TOPO_INFO"),
    (EVERYONE, 0, "FED_INFO FRONT_END_INFO TRIGGER_GET BURST_BUFFER_STATUS"),
    (EVERYONE, 0, "JOB_READY JOB_END_TIME NODE_ALIAS_ADDRS TOPO_CONFIG"),
    ("ocPASR", OMITTED, "JOB_INFO JOB_USER_INFO JOB_STATE PRIORITY_FACTORS BURST_BUFFER_INFO"),
    ("ocPASR", OMITTED, "JOB_STEP_INFO SHARE_INFO ASSOC_MGR_INFO"),
    ("ocPASR", INVALID_JOB, "JOB_INFO_SINGLE"),
    ("ocPASR", DENIED, "JOB_ALLOCATION_INFO HET_JOB_ALLOC_INFO STEP_LAYOUT"),
    ("cPASR", DENIED, "SUSPEND"),
    ("ocPASR", DENIED, "KILL_JOB KILL_JOBS JOB_REQUEUE CANCEL_JOB_STEP"),
    ("ocPASR", INVALID_USER, "UPDATE_JOB UPDATE_JOB_STEP"),
    ("oPASR", OMITTED, "RESERVATION_INFO"),
    ("oPASR", DENIED, "TOP_JOB"),
    ("oPASR", INVALID_USER, "RESOURCE_LAYOUT"),
    ("oPASR", INVALID_USER, "BATCH_SCRIPT CRONTAB UPDATE_RESERVATION DELETE_RESERVATION"),
    ("oSR", INVALID_USER, "SUBMIT_BATCH_JOB SUBMIT_BATCH_HET_JOB RESOURCE_ALLOCATION"),
    ("oSR", INVALID_USER, "HET_JOB_ALLOCATION JOB_WILL_RUN UPDATE_CRONTAB AUTH_TOKEN"),
    ("oSR", INVALID_USER, "JOB_NOTIFY COMPLETE_JOB_ALLOCATION STEP_COMPLETE"),
    ("oR", DENIED, "TRIGGER_CLEAR"),
    ("o", DENIED, "JOB_STEP_CREATE"),
    ("o", INVALID_USER, "JOB_SBCAST_CRED"),
    ("PASR", DENIED, "NODE_INFO NODE_INFO_SINGLE PARTITION_INFO"),
    ("PASR", INVALID_USER, "CREATE_RESERVATION"),
    ("ASR", INVALID_USER, "CREATE_NODE UPDATE_NODE DELETE_NODE RECONFIGURE SHUTDOWN TAKEOVER"),
    ("ASR", INVALID_USER, "CREATE_PARTITION UPDATE_PARTITION DELETE_PARTITION"),
    ("ASR", EACCES, "REBOOT_NODES SET_DEBUG_LEVEL SET_DEBUG_FLAGS SET_SCHEDLOG_LEVEL"),
    ("ASR", EACCES, "SET_FS_DAMPENING_FACTOR"),
    ("ASR", EACCES, "SET_SUSPEND_EXC_NODES SET_SUSPEND_EXC_PARTS SET_SUSPEND_EXC_STATES"),
    ("ASR", EACCES, "ACCOUNTING_UPDATE_MSG ACCOUNTING_FIRST_REG ACCOUNTING_REGISTER_CTLD"),
    ("SR", INVALID_USER, "NODE_REGISTRATION_STATUS EPILOG_COMPLETE"),
    ("SR", INVALID_USER, "COMPLETE_PROLOG COMPLETE_BATCH_SCRIPT STEPS_DRAINED_SUBSCRIBE"),
    // A trigger runs as its user, and only a controller that runs as root can switch users.
    ("S", DENIED, "TRIGGER_SET"),
];

fn short(name: &str) -> &str {
    name.trim_start_matches("REQUEST_").trim_start_matches("MESSAGE_")
}

/// All data is private. The owner has the running job 1, the pending jobs 2 and 3 (with a burst
/// buffer), a trigger and a reservation.
fn site() -> Site {
    let mut config = config(
        "ScronParameters=enable\nSchedulerParameters=enable_user_top\n\
         PriorityType=priority/multifactor\nPriorityWeightAge=1\nBurstBufferType=burst_buffer/lua\n",
    );
    let pool = flurm_model::BurstPool { name: "p".into(), total: 100, granularity: 1 };
    let burst = config.settings.burst.as_mut().unwrap();
    (burst.directive, burst.pools) = ("BB".into(), vec![pool]);
    let mut site = Site { private_data: u16::MAX, ..Site::new(config) };
    site.accept(OWNER, &submit(batch()));
    site.accept(OWNER, &submit(batch()));
    let burst_buffer = Some("#BB pool=p capacity=1".into());
    site.accept(OWNER, &submit(JobDesc { burst_buffer, ..batch() }));
    let act = Box::new(BurstAct::Begin);
    site.cluster.apply(&Operation::OfBurst { job: JobId(3), act }.at(NOW));
    start(&mut site.cluster, JobId(1));
    let by = Actor { uid: 0, privileged: true };
    let reservation = Box::new(Reservation {
        name: "r".into(),
        start: NOW + flurm_base::Span::secs(3_600),
        end: NOW + flurm_base::Span::secs(7_200),
        flags: reservation_flags::USER_DELETE,
        is_revised: true,
        nodes: vec!["n2".into()],
        users: vec![format!("u{OWNER}")],
        ..Reservation::default()
    });
    site.cluster.apply(&Operation::PutReservation { by, create: true, reservation }.at(NOW));
    let Action::Propose(mut command, _) =
        site.decide(SLURM_USER, &M::RequestTriggerSet(triggers()))
    else {
        panic!("the trigger was refused")
    };
    if let Operation::OfTriggers { act, .. } = &mut command.operation
        && let flurm_model::TriggerAct::Set(trigger) = &mut **act
    {
        trigger.uid = OWNER;
    }
    site.cluster.apply(&command);
    site
}

fn start(cluster: &mut Cluster, job: JobId) {
    let facts = Box::new(NodeFacts {
        cpus: 4,
        boards: 1,
        sockets: 4,
        cores_per_socket: 1,
        threads_per_core: 1,
        real_memory_mb: 1_000,
        ..NodeFacts::default()
    });
    let node = || "n1".into();
    cluster.apply(
        &Operation::NodeRegistered { node: node(), facts, running: Vec::new(), features: None }
            .at(NOW),
    );
    let placements = vec![Placement {
        node: node(),
        cpus: 1,
        memory_mb: 10,
        tasks: 1,
        whole_node: false,
        shared: false,
        gres: Vec::new(),
    }];
    let attempt = cluster.job(job).unwrap().attempt;
    let starts =
        vec![Start { job, attempt, partition: "main".into(), placements, time_limit: None }];
    let reply = cluster.apply(&Operation::schedule(starts, Vec::new()).at(NOW)).reply;
    assert!(cluster.job(job).unwrap().allocation.is_some(), "{reply:?}");
}

/// A trigger for any node that comes up.
fn triggers() -> m::Triggers {
    let trigger = m::Trigger {
        res_type: 2,
        trig_type: 1,
        offset: 0x8000,
        user_id: OWNER,
        program: Some("/bin/true".into()),
        ..m::Trigger::default()
    };
    m::Triggers { triggers: vec![trigger] }
}

/// A request of this type about one of the owner's objects.
fn message(request: i32) -> Message {
    let entry = M::REGISTERED.iter().find(|entry| i32::from(entry.msg_type) == request);
    let mut message = entry.unwrap().default();
    let (job, step) = (JobRef::job(1), StepId::step(1, 0));
    let for_owner = JobDesc { user_id: OWNER, group_id: OWNER, ..batch() };
    match &mut message {
        M::RequestSubmitBatchJob(it)
        | M::RequestResourceAllocation(it)
        | M::RequestJobWillRun(it) => {
            **it = for_owner;
        }
        M::RequestSubmitBatchHetJob(it) | M::RequestHetJobAllocation(it) => {
            it.components = vec![for_owner; 2];
        }
        M::RequestUpdateJob(it) => it.job_id_str = Some("1".into()),
        M::RequestUpdateCrontab(it) => (it.uid, it.gid) = (OWNER, OWNER),
        M::RequestCrontab(it) => it.uid = OWNER,
        M::RequestKillJob(it) | M::RequestCancelJobStep(it) => it.step_id = step,
        M::RequestNodeAliasAddrs(it) => it.node_list = Some("n1".into()),
        M::RequestKillJobs(it) => it.jobs = vec!["1".into()],
        M::RequestJobRequeue(it) => it.job = job,
        M::RequestSuspend(it) => it.job = job,
        M::RequestTopJob(it) => it.job_id_str = Some("2".into()),
        M::RequestJobNotify(it) => it.step_id = step,
        M::RequestCompleteJobAllocation(it) => it.job = job,
        M::RequestJobSbcastCred(it) => it.step_id = step,
        M::RequestJobStepCreate(it) => it.step_id = step,
        M::RequestUpdateJobStep(it) => it.step_id = step,
        M::RequestStepComplete(it) => it.step_id = step,
        M::RequestStepLayout(it) => *it = step,
        M::RequestJobStepInfo(it) => it.step_id = StepId::job(0),
        M::RequestJobUserInfo(it) => it.user_id = OWNER,
        M::RequestJobInfoSingle(it)
        | M::RequestBatchScript(it)
        | M::RequestResourceLayout(it)
        | M::RequestJobReady(it) => {
            it.job = job;
        }
        M::RequestJobAllocationInfo(it)
        | M::RequestHetJobAllocInfo(it)
        | M::RequestJobEndTime(it) => {
            it.job = job;
        }
        M::RequestAssocMgrInfo(it) => it.flags = 1,
        M::RequestStatsInfo(it) => it.command_id = 1,
        M::RequestConfig(it) => it.flags = 0,
        M::RequestAuthToken(it) => it.username = Some(format!("u{OWNER}")),
        M::RequestUpdateReservation(it) => {
            (it.name, it.flags) = (Some("r".into()), reservation_flags::SKIP)
        }
        M::RequestDeleteReservation(it) => it.name = Some("r".into()),
        M::RequestTriggerSet(it) | M::RequestTriggerClear(it) => *it = triggers(),
        _ => {}
    }
    message
}

fn local_errno(site: &Site, uid: u32, message: &Message, parameters: &str) -> u32 {
    let (caller, settings) = (Identity { uid, gid: uid }, site.cluster.settings());
    let parameters = Parameters(parameters.into());
    let result =
        authorize_local(caller, message, settings, SLURM_USER, &parameters).and_then(|()| {
            let M::RequestAuthToken(query) = message else { return Ok(()) };
            let policy = TokenPolicy::new(&parameters, true, caller.is_slurm_user(settings))?;
            policy.grant(query, Some(format!("u{uid}"))).map(drop)
        });
    result.map_or_else(|refused| refused.errno.0, |()| 0)
}

/// The error that `uid` gets, or [`OMITTED`] for a listing without the owner's objects.
fn outcome(site: &Site, uid: u32, message: &Message) -> u32 {
    if LOCAL.split(' ').any(|name| name == short(message.name())) {
        return local_errno(site, uid, message, "enable_configless");
    }
    let reply = site.clone().send(uid, message);
    let omitted = match &reply {
        M::ResponseJobInfo(it) => it.jobs.is_empty(),
        M::ResponseJobState(it) => it.jobs.is_empty(),
        M::ResponseJobStepInfo(it) => it.steps.is_empty(),
        M::ResponsePriorityFactors(it) => it.jobs.as_deref().is_none_or(<[_]>::is_empty),
        M::ResponseBurstBufferInfo(it) => it.plugins[0].buffers.is_empty(),
        M::ResponseReservationInfo(it) => it.reservations.is_empty(),
        M::ResponseShareInfo(_) | M::ResponseAssocMgrInfo(_) => {
            !format!("{reply:?}").contains(&format!("u{OWNER}"))
        }
        _ => false,
    };
    if omitted { OMITTED } else { errno(&reply) }
}

/// The letters of the roles that do not get `refusal`, nor another permission error.
fn admitted(refusal: u32, outcome: impl Fn(u32) -> u32) -> String {
    let letter = |(letter, uid): (char, u32)| match outcome(uid) {
        errno if errno == refusal && errno != 0 => None,
        DENIED | INVALID_USER | EACCES | OMITTED => Some('!'),
        _ => Some(letter),
    };
    ROLES.into_iter().filter_map(letter).collect()
}

/// The roles and errno that a rule declares for [`site`], in the format of [`CASES`].
fn declared(senders: Senders) -> (&'static str, u32) {
    match senders {
        Senders::Anyone | Senders::Checked(Check::Configless, _) => (EVERYONE, 0),
        Senders::Filtered(Private::Reservations) => ("oPASR", OMITTED),
        Senders::Filtered(_) => ("ocPASR", OMITTED),
        Senders::AtLeast(Level::User, errno) => (EVERYONE, errno.0),
        Senders::AtLeast(Level::Operator, errno) => ("PASR", errno.0),
        Senders::AtLeast(Level::Administrator, errno) => ("ASR", errno.0),
        Senders::AtLeast(Level::SlurmUser, errno) => ("SR", errno.0),
        Senders::Checked(Check::Owner, errno) => ("o", errno.0),
        Senders::Checked(Check::OwnerOrRoot, errno) => ("oR", errno.0),
        Senders::Checked(Check::OwnerOrSlurmUser, errno) => ("oSR", errno.0),
        Senders::Checked(Check::OwnerOrOperator | Check::Top | Check::ReservationUser, errno) => {
            ("oPASR", errno.0)
        }
        Senders::Checked(Check::JobManager | Check::JobViewer, errno) => ("ocPASR", errno.0),
        Senders::Checked(Check::Coordinator, errno) => ("cPASR", errno.0),
        Senders::Checked(Check::UnlessPrivate(_), errno) => ("PASR", errno.0),
        Senders::Checked(Check::Triggers, errno) => ("S", errno.0),
    }
}

#[test]
fn every_rule_admits_the_roles_that_slurm_admits() {
    let (site, mut wrong) = (site(), Vec::new());
    for rule in Endpoint::Controller.rules() {
        let names = |case: &&(_, _, &str)| case.2.split(' ').any(|name| name == short(rule.name));
        let case = CASES.iter().find(names).unwrap_or_else(|| panic!("{} has no case", rule.name));
        let (roles, refusal, _) = *case;
        assert_eq!(declared(rule.senders), (roles, refusal), "the row of {}", rule.name);
        let message = message(rule.request);
        let found = admitted(refusal, |uid| outcome(&site, uid, &message));
        if found != roles {
            wrong.push(format!("{} admits {found} instead of {roles}", rule.name));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn exactly_the_requests_with_a_handler_have_a_rule() {
    let site = site();
    let has_handler = |message: &Message| {
        let refusal = site.request(0, message, |request| route(request, &site.cluster, NOW).err());
        refusal != Some(unsupported(message))
    };
    let mut served: BTreeSet<&str> = LOCAL.split(' ').collect();
    for entry in M::REGISTERED {
        let message = entry.default();
        if has_handler(&message) {
            served.insert(short(entry.name));
        }
        if Endpoint::Controller.rule(entry.msg_type).is_none() {
            assert_eq!(errno(&site.clone().send(0, &message)), Errno::ESLURM_NOT_SUPPORTED.0);
        }
    }
    let listed = Endpoint::Controller.rules().iter().map(|rule| short(rule.name));
    assert_eq!(served, listed.collect());
}

#[test]
fn every_privileged_option_needs_its_level() {
    let site = site();
    let admin_comment = Some("x".into());
    let kill = m::KillJobs { admin_comment, ..m::KillJobs::default() };
    let resize = r::UpdateReservation { name: Some("r".into()), duration: 5, ..Default::default() };
    let cases = [
        ("PASR", INVALID_USER, M::RequestUpdateReservation(Box::new(resize))),
        ("PASR", DENIED, M::RequestStatsInfo(r::StatsRequest { command_id: 0 })),
        ("SR", INVALID_USER, M::RequestConfig(m::ConfigRequest { flags: 1, port: 0 })),
        ("ASR", INVALID_USER, M::RequestKillJobs(Box::new(kill))),
        ("oASR", INVALID_USER, update(JobDesc { user_id: OWNER, ..JobDesc::default() })),
    ];
    for (roles, refusal, message) in &cases {
        assert_eq!(admitted(*refusal, |uid| outcome(&site, uid, message)), *roles, "{message:?}");
    }
    let with_option = Endpoint::Controller.rules().iter().filter(|rule| rule.option.is_some());
    assert_eq!(with_option.count(), cases.len());
    let as_owner = update(JobDesc { user_id: OWNER, time_limit: 99, ..JobDesc::default() });
    assert_eq!(outcome(&site, 0, &as_owner), DENIED, "root has the rights of the named user");
}

#[test]
fn without_private_data_everyone_sees_everything() {
    let site = Site { private_data: 0, ..site() };
    for rule in Endpoint::Controller.rules() {
        if let Senders::Filtered(_)
        | Senders::Checked(Check::JobViewer | Check::UnlessPrivate(_), _) = rule.senders
        {
            let found = admitted(0, |uid| outcome(&site, uid, &message(rule.request)));
            assert_eq!(found, EVERYONE, "{}", rule.name);
        }
    }
}

#[test]
fn configuration_files_need_enable_configless() {
    let (site, query) = (site(), message(n::REQUEST_CONFIG.into()));
    let disabled = Errno::ESLURM_CONFIGLESS_DISABLED.0;
    assert_eq!(admitted(disabled, |uid| local_errno(&site, uid, &query, "")), "");
}

#[test]
fn bbstat_tells_the_script_who_asks() {
    let query = r::BurstBufferStatusRequest { argv: vec!["0".into()] };
    let action = site().decide(STRANGER, &M::RequestBurstBufferStatus(query));
    assert!(matches!(action, Action::BurstBufferStatus(words) if words == ["1000", "1000", "0"]));
}

#[test]
fn coordinator_has_no_rights_over_tasks_of_other_accounts() {
    let mut site = Site { private_data: u16::MAX, ..Site::new(config("")) };
    site.accept(OWNER, &submit(JobDesc { array_inx: Some("0-1".into()), ..batch() }));
    let (job_id_str, account) = (Some("1_1".into()), Some("arts".into()));
    let moved = JobDesc { job_id_str, account, ..JobDesc::default() };
    site.accept(OWNER, &M::RequestUpdateJob(Box::new(moved)));
    let kill = |text: &str| {
        M::RequestKillJob(m::JobStepKill { sjob_id: Some(text.into()), ..Default::default() })
    };
    assert_eq!(["1", "1_1"].map(|it| outcome(&site, COORDINATOR, &kill(it))), [DENIED; 2]);
    assert_ne!(outcome(&site, COORDINATOR, &kill("1_0")), DENIED);
    let reply = site.send(COORDINATOR, &message(n::REQUEST_JOB_INFO_SINGLE.into()));
    assert!(matches!(&reply, M::ResponseJobInfo(it) if it.jobs.len() == 1), "{reply:?}");
}
