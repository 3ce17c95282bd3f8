//! Updates that are refused like a submission of the same job, and those that leave it pending.

use flurm_base::{JobId, Span};
use flurm_model::{Actor, Errno, Operation, Reservation};
use flurm_wire::UnixTime;

use super::*;

const RULES: &str = "\
EnforcePartLimits=ALL
Licenses=lic:2
GresTypes=gpu
PartitionName=small Nodes=n[1-2] MaxNodes=1 MaxTime=20 MaxMemPerNode=100 DefMemPerNode=10
PartitionName=brief Nodes=n[1-2] MaxTime=5
PartitionName=one Nodes=n1
PartitionName=roots Nodes=n1 RootOnly=YES
PartitionName=staff Nodes=n1 AllowGroups=staff
PartitionName=arts Nodes=n1 AllowAccounts=arts
PartitionName=tiny Nodes=n1 AllowQos=small
PartitionName=closed Nodes=n1 State=DRAIN
";

type Edit = fn(&mut JobDesc);

/// Sets a text field.
macro_rules! set {
    ($($field:ident = $value:literal),*) => {
        |desc: &mut JobDesc| { $(desc.$field = Some($value.into());)* }
    };
}

/// An acceptable job, and a change that makes it unacceptable.
const CASES: &[(Edit, Edit)] = &[
    (|_| (), set!(partition = "roots")),
    (|_| (), set!(partition = "staff")),
    (|_| (), set!(partition = "arts")),
    (|_| (), set!(partition = "tiny")),
    (|_| (), set!(partition = "closed")),
    (|_| (), set!(partition = "brief")),
    (|_| (), set!(partition = "none")),
    (|desc| desc.min_nodes = 2, set!(partition = "small")),
    (|_| (), set!(req_nodes = "n9")),
    (|_| (), set!(reservation = "others")),
    (|_| (), set!(licenses = "lic:3")),
    (|_| (), set!(tres_per_node = "gres:fpga:1")),
    (|_| (), set!(features = "green")),
    (|_| (), set!(prefer = "green")),
    (set!(features = "red", batch_features = "red"), set!(features = "blue")),
    (|_| (), set!(dependency = "sometime:1")),
    (|_| (), |desc| desc.time_min = 11),
    (|desc| desc.time_min = 5, |desc| desc.time_limit = 4),
    (set!(acctg_freq = "task=0"), |desc| desc.pn_min_memory = 20),
    (|_| (), |desc| desc.reboot = 1),
];

/// The same, where the update takes effect and the job then cannot start.
const UNRUNNABLE: &[(Edit, Edit)] = &[
    (set!(partition = "small"), |desc| desc.min_nodes = 2),
    (set!(partition = "small"), |desc| desc.pn_min_memory = 200),
    (set!(reservation = "main"), set!(partition = "one")),
    (|_| (), set!(reservation = "main", partition = "one")),
    (set!(partition = "one"), set!(req_nodes = "n2")),
    (set!(partition = "one"), set!(exc_nodes = "n1")),
    (set!(partition = "one"), set!(features = "blue")),
    (|_| (), set!(tres_per_node = "gres:gpu:1")),
    (|_| (), |desc| desc.min_nodes = 3),
    (|_| (), |desc| desc.cpus_per_task = 5),
    (|_| (), |desc| desc.pn_min_cpus = 5),
    (|_| (), |desc| desc.pn_min_memory = 2_000),
    (|_| (), |desc| desc.pn_min_tmp_disk = 1),
    (|desc| desc.deadline = in_minutes(15), |desc| desc.time_limit = 20),
    (|desc| desc.deadline = in_minutes(15), |desc| desc.begin_time = in_minutes(10)),
    (set!(qos = "small"), |desc| desc.min_cpus = 3),
    (set!(qos = "small"), |desc| desc.time_limit = 31),
];

fn in_minutes(minutes: i64) -> UnixTime {
    UnixTime(NOW.secs() + minutes * 60)
}

fn edited(mut desc: JobDesc, edit: Edit) -> JobDesc {
    edit(&mut desc);
    desc
}

fn site() -> Site {
    let mut config = config(RULES);
    config.settings.memory_default = None;
    let mut site = Site::new(config);
    for (hour, name, user) in [(1, "others", STRANGER), (2, "main", OWNER)] {
        let start = NOW + Span::secs(hour * 86_400);
        let reservation = Box::new(Reservation {
            name: name.into(),
            start,
            end: start + Span::secs(3_600),
            is_revised: true,
            nodes: vec!["n1".into()],
            users: vec![format!("u{user}")],
            partitions_allowed: vec!["main".into()],
            ..Reservation::default()
        });
        let by = Actor { uid: 0, privileged: true };
        site.cluster.apply(&Operation::PutReservation { by, create: true, reservation }.at(NOW));
    }
    site
}

/// A site where the owner has submitted job 1.
fn with_job(edit: Edit) -> Site {
    let mut site = site();
    site.accept(OWNER, &submit(edited(batch(), edit)));
    site
}

fn change(site: &mut Site, uid: u32, edit: Edit) -> u32 {
    errno(&site.send(uid, &update(edited(JobDesc::default(), edit))))
}

#[test]
fn update_gets_the_error_of_the_same_submission() {
    let mut wrong = Vec::new();
    for array in [None, Some("0-3")] {
        for (index, (valid, invalid)) in CASES.iter().enumerate() {
            let mut site = site();
            let job = edited(JobDesc { array_inx: array.map(Into::into), ..batch() }, *valid);
            let on_submit =
                errno(&site.clone().send(OWNER, &submit(edited(job.clone(), *invalid))));
            site.accept(OWNER, &submit(job));
            let on_update = change(&mut site, OWNER, *invalid);
            if on_submit == 0 || on_update != on_submit {
                wrong.push(format!("case {index}: submission {on_submit}, update {on_update}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn operator_may_exceed_limits_but_not_run_in_a_restricted_partition() {
    let mut site = with_job(set!(partition = "small"));
    assert_eq!(change(&mut site, OPERATOR, |desc| desc.time_limit = 500), 0);
    assert_eq!(change(&mut site, OWNER, |desc| desc.pn_min_memory = 50), 0, "the grant stays");
    assert_eq!(change(&mut site, OPERATOR, |desc| desc.pn_min_memory = 2_000), 0);
    assert_eq!(change(&mut site, OWNER, |desc| desc.time_limit = 400), 0, "shortening is free");
    assert_eq!(change(&mut site, OWNER, |desc| desc.priority = 0), 0, "so is holding");
    let unavailable = Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE.0;
    assert_eq!(change(&mut site, OPERATOR, set!(partition = "roots")), unavailable);
    let reason = site.cluster.partition_reason(site.cluster.job(JobId(1)).unwrap());
    assert_eq!(reason, Some(flurm_model::Reason::PartitionConfig));
}

#[test]
fn longer_time_limit_must_fit_the_new_partition() {
    let both: Edit = |desc| (desc.partition, desc.time_limit) = (Some("small".into()), 21);
    assert_eq!(change(&mut with_job(|_| ()), OWNER, both), Errno::ESLURM_INVALID_TIME_LIMIT.0);
}

#[test]
fn some_fields_need_an_operator_or_an_administrator() {
    let cases: [(u32, Edit); 9] = [
        (OPERATOR, |desc| desc.shared = 1),
        (OPERATOR, |desc| desc.contiguous = 1),
        (OPERATOR, |desc| desc.ntasks_per_node = 2),
        (OPERATOR, |desc| desc.nice = crate::job::submit::NICE_OFFSET - 1),
        (OPERATOR, |desc| desc.priority = u32::MAX - 2),
        (OPERATOR, |desc| desc.site_factor = 1),
        (OPERATOR, |desc| desc.deadline = in_minutes(99)),
        (ADMINISTRATOR, |desc| desc.reboot = 1),
        (ADMINISTRATOR, set!(admin_comment = "x")),
    ];
    let mut site = with_job(|desc| desc.nice = crate::job::submit::NICE_OFFSET + 9);
    for (index, (least, edit)) in cases.into_iter().enumerate() {
        for uid in OWNER..=least {
            let expected = if uid == least { 0 } else { Errno::ESLURM_ACCESS_DENIED.0 };
            assert_eq!(change(&mut site.clone(), uid, edit), expected, "case {index}, uid {uid}");
        }
    }
    assert_eq!(change(&mut site, OPERATOR, |desc| desc.contiguous = 1), 0);
    assert_eq!(change(&mut site, OWNER, |desc| desc.contiguous = 0), 0);
}

#[test]
fn account_label_follows_the_account() {
    let mut site = Site::new(config("MCSPlugin=mcs/account\nMCSParameters=enforced\n"));
    site.accept(OWNER, &submit(batch()));
    let invalid = Errno::ESLURM_INVALID_MCS_LABEL.0;
    assert_eq!(change(&mut site, OWNER, set!(mcs_label = "arts")), invalid);
    assert_eq!(change(&mut site, OWNER, set!(account = "arts")), 0);
    let label = &site.cluster.job(JobId(1)).unwrap().spec.requests.mcs_label;
    assert_eq!(label.as_deref(), Some("arts"));
}

#[test]
fn update_beyond_a_limit_takes_effect() {
    for (index, (valid, excessive)) in UNRUNNABLE.iter().enumerate() {
        let job = edited(edited(batch(), *valid), *excessive);
        assert_ne!(errno(&site().send(OWNER, &submit(job))), 0, "case {index}");
        let mut site = with_job(*valid);
        let request = |site: &Site| {
            site.cluster.job(JobId(1)).map(|job| (job.spec.clone(), job.partitions.clone()))
        };
        let before = request(&site);
        let error = change(&mut site, OWNER, *excessive);
        assert!(
            [0, Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE.0].contains(&error),
            "case {index}"
        );
        assert_ne!(request(&site), before, "case {index}");
    }
}

#[test]
fn slurmrestd_cancels_a_named_job_but_never_all_jobs() {
    let mut site = with_job(|_| ());
    // Its values for any user and any state.
    let all =
        flurm_wire::messages::KillJobs { user_id: 99, state: 12, signal: 9, ..Default::default() };
    let one = flurm_wire::messages::KillJobs { jobs: vec!["1".into()], ..all.clone() };
    let invalid = Errno::ESLURM_SIGNAL_JOBS_INVALID.0;
    assert_eq!(errno(&site.send(OPERATOR, &Message::RequestKillJobs(Box::new(all)))), invalid);
    assert_eq!(errno(&site.send(OWNER, &Message::RequestKillJobs(Box::new(one)))), 0);
    assert!(site.cluster.job(JobId(1)).unwrap().is_finished());
}

#[test]
fn an_empty_account_is_refused() {
    let message = update(edited(JobDesc::default(), set!(account = "")));
    assert_eq!(errno(&with_job(|_| ()).send(OWNER, &message)), Errno::ESLURM_INVALID_ACCOUNT.0);
}

#[test]
fn cpus_per_task_alone_is_not_compared_with_the_size_of_the_partition() {
    let message = update(JobDesc { cpus_per_task: 5, ..JobDesc::default() });
    with_job(set!(partition = "one")).accept(OWNER, &message);
}
