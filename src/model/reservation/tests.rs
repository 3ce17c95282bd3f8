//! Tests of reservation access, timing and node selection.

use flurm_base::{JobId, Span};

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    Cluster, Errno, FORMAT_VERSION, JobBase, JobSpec, Limit, NodeBounds, Operation, Reply,
    Requests, Reservation, Start, StartRefusal, Warning, job_spec, reservation_flags,
};

fn reserve(fixture: &Fixture, node: &str, from_s: u64, until_s: u64) -> Reservation {
    Reservation {
        name: "r".into(),
        start: fixture.now + Span::secs(from_s),
        end: fixture.now + Span::secs(until_s),
        nodes: vec![node.into()],
        users: vec!["bob".into()],
        ..Reservation::default()
    }
}

/// Creates or updates a reservation as the controller does.
fn put(fixture: &mut Fixture, mut reservation: Reservation) -> Reply {
    reservation.is_revised = true;
    put_as_0_1_0(fixture, reservation)
}

fn put_as_0_1_0(fixture: &mut Fixture, reservation: Reservation) -> Reply {
    let (at, create) = (fixture.now, fixture.cluster.reservation(&reservation.name).is_none());
    let reservation = Box::new(reservation);
    fixture.apply(&Operation::PutReservation { by: ROOT, create, reservation }.at(at)).reply
}

fn refused(errno: Errno, reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(refusal) if refusal.errno == errno)
}

fn of(user: &str, reservation: Option<&str>, minutes: u32) -> JobSpec {
    let reservation = reservation.map(str::to_owned);
    job_spec! {
        user_name: Some(user.into()),
        time_limit: Some(Limit::Max(minutes)),
        requests: Requests { reservation, ..Requests::default() }.into(),
        ..spec()
    }
}

fn starts(fixture: &mut Fixture, id: JobId, node: &str) -> Result<(), StartRefusal> {
    let start = fixture.start_of(id, &[node]);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    refused.first().map_or(Ok(()), |(_, why)| Err(*why))
}

/// The job's state after a time limit check.
fn check_time_limit(fixture: &mut Fixture, job: JobId) -> JobBase {
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    fixture.apply(&Operation::TimeLimitReached { job, attempt }.at(at));
    fixture.job(job).base
}

#[test]
fn outside_jobs_must_end_before_the_reservation_starts() {
    let mut fixture = Fixture::new(2);
    let later = reserve(&fixture, "n1", 600, 1_200);
    assert_eq!(put(&mut fixture, later), Reply::Done);
    let long = fixture.try_submit(of("alice", None, 11)).unwrap();
    let short = fixture.try_submit(of("alice", None, 10)).unwrap();
    assert_eq!(starts(&mut fixture, long, "n1"), Err(StartRefusal::Node));
    assert_eq!(starts(&mut fixture, short, "n1"), Ok(()));
    assert_eq!(starts(&mut fixture, long, "n2"), Ok(()));
    assert_eq!(fixture.cluster.begin_next(fixture.now), Some(fixture.now + Span::secs(600)));
}

#[test]
fn its_own_jobs_run_within_it() {
    let mut fixture = Fixture::new(2);
    let soon = reserve(&fixture, "n1", 60, 1_260);
    put(&mut fixture, soon);
    let alices = fixture.try_submit(of("alice", Some("r"), 5)).unwrap_err();
    assert_eq!(alices.errno, Errno::ESLURM_RESERVATION_ACCESS);
    assert_eq!(
        fixture.try_submit(of("bob", Some("s"), 5)).unwrap_err().errno,
        Errno::ESLURM_RESERVATION_INVALID
    );
    let bobs = fixture.try_submit(of("bob", Some("r"), 5)).unwrap();
    let waits = fixture.try_submit(of("bob", Some("r"), 60)).unwrap();
    assert_eq!(starts(&mut fixture, bobs, "n1"), Err(StartRefusal::NotPending), "it begins later");
    fixture.passes(60);
    assert_eq!(starts(&mut fixture, bobs, "n2"), Err(StartRefusal::Node));
    assert_eq!(starts(&mut fixture, bobs, "n1"), Ok(()));
    let at = fixture.now;
    let delete = Operation::DeleteReservation { by: ROOT, name: "r".into() }.at(at);
    assert!(refused(Errno::ESLURM_RESERVATION_BUSY, &fixture.apply(&delete).reply));
    fixture.passes(1_300);
    let at = fixture.now;
    let over = Operation::ReservationOver { name: "r".into() }.at(at);
    assert_eq!(fixture.apply(&over).reply, Reply::Done);
    assert!(fixture.cluster.reservation("r").is_none());
    assert_eq!(fixture.job(waits).reason.text(), "ReservationDeleted");
    assert_eq!(fixture.job(waits).priority, 0);
    assert_eq!(fixture.job(waits).spec.requests.reservation, None, "released, it runs anywhere");
    assert_eq!(check_time_limit(&mut fixture, bobs), JobBase::Timeout);
}

#[test]
fn a_job_that_names_several_reservations_runs_in_any_of_them() {
    let mut fixture = Fixture::new(3);
    for (name, node) in [("r", "n1"), ("s", "n2")] {
        let reservation = Reservation { name: name.into(), ..reserve(&fixture, node, 0, 600) };
        assert_eq!(put(&mut fixture, reservation), Reply::Done);
    }
    let any = |names: &str| {
        let mut spec = of("bob", None, 5);
        spec.requests.reserve(Some(names));
        spec
    };
    let unknown = fixture.try_submit(any("r,s,t")).unwrap_err();
    assert_eq!(unknown.errno, Errno::ESLURM_RESERVATION_INVALID);
    let [first, second, third] = [(); 3].map(|()| fixture.try_submit(any("r,s")).unwrap());
    assert_eq!(starts(&mut fixture, first, "n3"), Err(StartRefusal::Node));
    assert_eq!(starts(&mut fixture, first, "n2"), Ok(()));
    let requests = &fixture.job(first).spec.requests;
    assert_eq!(requests.reservation.as_deref(), Some("s"));
    assert_eq!(requests.reservation_text().as_deref(), Some("r,s"));
    assert_eq!(starts(&mut fixture, second, "n1"), Ok(()));
    fixture.passes(700);
    for name in ["r", "s"] {
        let over = Operation::ReservationOver { name: name.into() }.at(fixture.now);
        assert_eq!(fixture.apply(&over).reply, Reply::Done);
        let waits = fixture.job(third);
        let left = if name == "r" { (Some("s"), false) } else { (None, true) };
        let is_held = waits.reason.text() == "ReservationDeleted";
        assert_eq!((waits.spec.requests.reservation.as_deref(), is_held), left);
    }
    assert_eq!(fixture.cluster.check(), Ok(()));
}

#[test]
fn jobs_end_after_the_reservation_and_resv_over_run() {
    let mut fixture = Fixture::new(1);
    let mut endless = config(1);
    endless.partitions[0].time_max = Limit::Unlimited;
    endless.settings.reservation_over_run = Span::secs(120);
    fixture.configure(endless);
    let soon = reserve(&fixture, "n1", 0, 600);
    put(&mut fixture, soon);
    let mut without = of("bob", Some("r"), 5);
    without.time_limit = Some(Limit::Unlimited);
    let long = of("bob", Some("r"), 60);
    let jobs = [without, long].map(|spec| fixture.try_submit(spec).unwrap());
    jobs.iter().for_each(|job| assert_eq!(starts(&mut fixture, *job, "n1"), Ok(())));
    fixture.passes(600);
    let over = Operation::ReservationOver { name: "r".into() }.at(fixture.now);
    assert_eq!(fixture.apply(&over).reply, Reply::Done);
    assert_eq!(jobs.map(|job| check_time_limit(&mut fixture, job)), [JobBase::Running; 2]);
    fixture.passes(120);
    assert_eq!(jobs.map(|job| check_time_limit(&mut fixture, job)), [JobBase::Timeout; 2]);
}

#[test]
fn a_suspended_job_outlasts_its_reservation_until_it_resumes() {
    let mut fixture = Fixture::new(1);
    let soon = reserve(&fixture, "n1", 0, 600);
    put(&mut fixture, soon);
    let job = fixture.try_submit(of("bob", Some("r"), 60)).unwrap();
    assert_eq!(starts(&mut fixture, job, "n1"), Ok(()));
    assert_eq!(fixture.suspends(job), Reply::Done);
    fixture.passes(700);
    fixture.apply(&Operation::ReservationOver { name: "r".into() }.at(fixture.now));
    assert_eq!(check_time_limit(&mut fixture, job), JobBase::Suspended);
    fixture.resumes(job);
    assert_eq!(check_time_limit(&mut fixture, job), JobBase::Timeout);
}

#[test]
fn the_whole_time_limit_counts_against_the_next_reservation() {
    let fixture = Fixture::new(1);
    let next = Reservation { name: "next".into(), ..reserve(&fixture, "n1", 900, 1_200) };
    let all = [reserve(&fixture, "n1", 0, 600), next];
    let barred = [14, 16].map(|minutes| {
        let (spec, limit) = (of("bob", Some("r"), minutes), Limit::Max(minutes));
        NodeBounds::for_whole_limit(all.iter(), &spec, limit, fixture.now).unwrap().barred.len()
    });
    assert_eq!(barred, [0, 1]);
}

#[test]
fn max_start_delay_lends_nodes() {
    let borrows = |before_s| {
        let warning = Some(Warning { signal: 10, before_s, flags: 1 << 8 });
        job_spec! { warning, ..of("alice", None, 60) }
    };
    let mut fixture = Fixture::new(1);
    let lends = Reservation { lends_for: Span::secs(60), ..reserve(&fixture, "n1", 0, 6_000) };
    put(&mut fixture, lends);
    let others = [of("alice", None, 60), borrows(61)].map(|spec| fixture.try_submit(spec).unwrap());
    for other in others {
        assert_eq!(starts(&mut fixture, other, "n1"), Err(StartRefusal::Node));
    }
    let borrower = fixture.try_submit(borrows(60)).unwrap();
    assert_eq!(starts(&mut fixture, borrower, "n1"), Ok(()));
    let job = fixture.try_submit(of("bob", Some("r"), 5)).unwrap();
    let attempt = fixture.attempt(job);
    let preempts = |fixture: &mut Fixture, job, attempt| {
        let (at, partition) = (fixture.now, fixture.job(borrower).partition.clone());
        let victims = vec![(borrower, fixture.attempt(borrower))];
        fixture.apply(&Operation::Preempt { job, attempt, partition, victims }.at(at)).reply
    };
    let stranger = fixture.attempt(others[0]);
    assert_eq!(preempts(&mut fixture, others[0], stranger), Reply::Stale, "it is not the lender's");
    assert_eq!(preempts(&mut fixture, job, attempt), Reply::Done);
    assert_eq!(check_time_limit(&mut fixture, borrower), JobBase::Running, "in grace time");
    fixture.passes(60);
    assert_eq!(check_time_limit(&mut fixture, borrower), JobBase::Pending);
}

#[test]
fn nodes_that_jobs_or_other_reservations_have_are_not_given_twice() {
    for (version, put) in [(17, put_as_0_1_0 as fn(&mut _, _) -> _), (FORMAT_VERSION, put)] {
        let mut fixture = Fixture::at(version, 3);
        fixture.runs("n1");
        let taken = reserve(&fixture, "n1", 0, 600);
        assert!(refused(Errno::ESLURM_NODES_BUSY, &put(&mut fixture, taken.clone())));
        let flags = reservation_flags::IGNORE_JOBS;
        assert_eq!(put(&mut fixture, Reservation { flags, ..taken.clone() }), Reply::Done);
        let second = Reservation { name: "s".into(), flags, ..taken };
        assert!(refused(Errno::ESLURM_RESERVATION_OVERLAP, &put(&mut fixture, second.clone())));
        let flags = flags | reservation_flags::MAINT;
        assert_eq!(put(&mut fixture, Reservation { flags, ..second.clone() }), Reply::Done);
        let counted =
            Reservation { name: "t".into(), nodes: Vec::new(), nodes_wanted: 2, ..second };
        let counted = Reservation { flags: 0, ..counted };
        assert_eq!(put(&mut fixture, counted.clone()), Reply::Done);
        let nodes = &fixture.cluster.reservation("t").unwrap().nodes;
        assert_eq!(nodes.iter().map(|name| name.as_str()).collect::<Vec<_>>(), ["n2", "n3"]);
        let more = Reservation { name: "u".into(), ..counted };
        assert!(refused(Errno::ESLURM_NODES_BUSY, &put(&mut fixture, more)));
    }
}

#[test]
fn a_daily_reservation_comes_again() {
    let mut fixture = Fixture::new(1);
    let flags = reservation_flags::DAILY;
    let daily = Reservation { flags, ..reserve(&fixture, "n1", 0, 600) };
    let start = daily.start;
    put(&mut fixture, daily);
    let over_day = fixture.try_submit(of("alice", None, 60)).unwrap();
    fixture.passes(23 * 3_600 + 1_800);
    let at = fixture.now;
    assert_eq!(
        starts(&mut fixture, over_day, "n1"),
        Err(StartRefusal::Node),
        "it comes in half an hour"
    );
    assert_eq!(
        fixture.apply(&Operation::ReservationOver { name: "r".into() }.at(at)).reply,
        Reply::Done
    );
    let next = fixture.cluster.reservation("r").unwrap().start;
    assert_eq!(next.since(start).as_secs(), 24 * 3_600);
    let restored = Cluster::restore(&fixture.cluster.snapshot()).expect("it is readable");
    assert!(restored == fixture.cluster);
}

#[test]
fn an_hourly_reservation_comes_again() {
    let mut fixture = Fixture::new(1);
    let flags = reservation_flags::HOURLY;
    let hourly = Reservation { flags, ..reserve(&fixture, "n1", 0, 600) };
    let start = hourly.start;
    put(&mut fixture, hourly);
    fixture.passes(700);
    let at = fixture.now;
    let long = fixture.try_submit(of("alice", None, 60)).unwrap();
    assert_eq!(starts(&mut fixture, long, "n1"), Err(StartRefusal::Node));
    assert_eq!(
        fixture.apply(&Operation::ReservationOver { name: "r".into() }.at(at)).reply,
        Reply::Done
    );
    assert_eq!(fixture.cluster.reservation("r").unwrap().start.since(start).as_secs(), 3_600);
}

#[test]
fn a_magnetic_reservation_attracts_eligible_jobs() {
    for put in [put, put_as_0_1_0] {
        let mut fixture = Fixture::new(1);
        let flags = reservation_flags::MAGNETIC;
        let magnetic = Reservation { flags, ..reserve(&fixture, "n1", 0, 1_200) };
        put(&mut fixture, magnetic);
        let other = fixture.try_submit(of("alice", None, 5)).unwrap();
        let long = fixture.try_submit(of("bob", None, 60)).unwrap();
        let job = fixture.try_submit(of("bob", None, 5)).unwrap();
        assert_eq!(starts(&mut fixture, other, "n1"), Err(StartRefusal::Node));
        assert_eq!(
            starts(&mut fixture, long, "n1"),
            Err(StartRefusal::Node),
            "it would end too late"
        );
        assert_eq!(starts(&mut fixture, job, "n1"), Ok(()));
    }
}

#[test]
fn no_hold_jobs_after_flag_prevents_holds() {
    let mut fixture = Fixture::new(1);
    let flags = reservation_flags::NO_HOLD_JOBS;
    let short = Reservation { flags, ..reserve(&fixture, "n1", 0, 60) };
    put(&mut fixture, short);
    let job = fixture.try_submit(of("bob", Some("r"), 5)).unwrap();
    fixture.passes(60);
    assert_eq!(starts(&mut fixture, job, "n1"), Err(StartRefusal::NotPending), "it is too late");
    let at = fixture.now;
    fixture.apply(&Operation::ReservationOver { name: "r".into() }.at(at));
    assert_eq!(starts(&mut fixture, job, "n1"), Ok(()));
}

#[test]
fn nodes_that_fail_or_are_taken_are_replaced_by_idle_ones() {
    let mut fixture = Fixture::new(4);
    let flags = reservation_flags::REPLACE;
    let wanted = Reservation {
        nodes: Vec::new(),
        nodes_wanted: 2,
        flags,
        ..reserve(&fixture, "n1", 0, 600)
    };
    put(&mut fixture, wanted);
    let nodes = |fixture: &Fixture| fixture.cluster.reservation("r").unwrap().nodes.join(" ");
    assert_eq!(nodes(&fixture), "n1 n2");
    assert_eq!(fixture.cluster.reservations_to_judge(fixture.now), Vec::<String>::new());
    let own = fixture.try_submit(of("bob", Some("r"), 5)).unwrap();
    starts(&mut fixture, own, "n1").unwrap();
    fixture.times_out("n2");
    let evaluate = |fixture: &mut Fixture| {
        assert_eq!(fixture.cluster.reservations_to_judge(fixture.now), ["r"]);
        let (at, name) = (fixture.now, String::from("r"));
        fixture.apply(&Operation::EvaluateReservation { name }.at(at)).reply
    };
    assert_eq!(evaluate(&mut fixture), Reply::Done);
    assert_eq!(nodes(&fixture), "n3 n4");
    fixture.times_out("n3");
    assert_eq!(
        fixture.cluster.reservations_to_judge(fixture.now),
        Vec::<String>::new(),
        "none is left"
    );
}

#[test]
fn a_reservation_without_jobs_ends_or_moves_on() {
    let mut fixture = Fixture::new(1);
    let purge = |fixture: &Fixture, flags: u64| Reservation {
        flags: flags | reservation_flags::PURGE_COMP,
        purge_after: Span::secs(60),
        ..reserve(fixture, "n1", 0, 3_600)
    };
    let evaluate = |fixture: &mut Fixture| {
        let (at, name) = (fixture.now, String::from("r"));
        fixture.apply(&Operation::EvaluateReservation { name }.at(at)).reply
    };
    let once = purge(&fixture, 0);
    put(&mut fixture, once);
    assert_eq!(evaluate(&mut fixture), Reply::Done);
    assert_eq!(evaluate(&mut fixture), Reply::Stale, "it has been idle for no time");
    assert_eq!(fixture.cluster.reservation_next(fixture.now), Some(fixture.now + Span::secs(60)));
    let own = fixture.try_submit(of("bob", Some("r"), 5)).unwrap();
    fixture.passes(60);
    assert_eq!(evaluate(&mut fixture), Reply::Done);
    assert_eq!(fixture.cluster.reservation("r").unwrap().idle_since, None, "a job waits for it");
    fixture.cancels(own, ALICE);
    evaluate(&mut fixture);
    fixture.passes(60);
    assert_eq!(evaluate(&mut fixture), Reply::Done);
    assert_eq!(fixture.cluster.reservation("r"), None);
    // 1970-01-12 was a Monday.
    let weekly = purge(&fixture, reservation_flags::WEEKEND);
    put(&mut fixture, weekly);
    evaluate(&mut fixture);
    fixture.passes(60);
    let before = fixture.cluster.reservation("r").unwrap().start;
    assert_eq!(evaluate(&mut fixture), Reply::Done);
    let after = fixture.cluster.reservation("r").unwrap().start;
    assert_eq!(after.since(before), Span::secs(5 * 24 * 3_600), "on Saturday");
}

#[test]
fn licenses_are_kept_for_its_jobs_and_a_floating_one_never_begins() {
    let mut fixture = Fixture::new(1);
    let mut config = crate::test_support::config(1);
    config.settings.licenses = vec![("a".into(), 3)];
    fixture.configure(config);
    let licenses = vec![("a".into(), 2)];
    let flags = reservation_flags::ANY_NODES;
    let keeps =
        Reservation { nodes: Vec::new(), flags, licenses, ..reserve(&fixture, "n1", 0, 600) };
    assert_eq!(put(&mut fixture, keeps), Reply::Done);
    let with = |user: &str, reservation: Option<&str>, count: &str| {
        let mut spec = of(user, reservation, 5);
        spec.requests.licenses = Some(count.into());
        spec
    };
    let others = fixture.try_submit(with("alice", None, "a:2")).unwrap();
    assert_eq!(starts(&mut fixture, others, "n1"), Err(StartRefusal::Licenses));
    let own = fixture.try_submit(with("bob", Some("r"), "a:2")).unwrap();
    assert_eq!(starts(&mut fixture, own, "n1"), Ok(()));
    let one = fixture.try_submit(with("alice", None, "a:1")).unwrap();
    assert_eq!(starts(&mut fixture, one, "n1"), Ok(()), "those in use are not kept twice");
    let ahead = Some((Span::secs(600), Some(Span::secs(600))));
    let floats = Reservation { name: "f".into(), floats: ahead, ..reserve(&fixture, "n1", 0, 600) };
    let floats = Reservation { flags: reservation_flags::IGNORE_JOBS, ..floats };
    assert_eq!(put(&mut fixture, floats), Reply::Done);
    fixture.passes(1_000_000);
    assert_eq!(fixture.cluster.reservations_over(fixture.now), ["r"]);
    let long = fixture.try_submit(of("alice", None, 11)).unwrap();
    assert_eq!(starts(&mut fixture, long, "n1"), Err(StartRefusal::Node));
    let short = fixture.try_submit(of("alice", None, 10)).unwrap();
    assert_eq!(starts(&mut fixture, short, "n1"), Ok(()));
}

/// A job's cores on its first node.
fn cores(fixture: &Fixture, id: JobId) -> Vec<usize> {
    let job = fixture.cluster.job(id).expect("it was submitted");
    let allocation = job.allocation.as_ref().expect("it runs");
    allocation.shares[0].cores.iter().collect()
}

#[test]
fn a_part_of_a_node_is_for_its_jobs_and_the_rest_for_others() {
    let mut fixture = Fixture::new(2);
    let three = Reservation { cores_wanted: vec![3], ..reserve(&fixture, "n1", 0, 6_000) };
    assert_eq!(put(&mut fixture, three), Reply::Done);
    let part = fixture.cluster.reservation("r").unwrap().parts.clone();
    assert_eq!(part[0].1.cores.iter().collect::<Vec<_>>(), [0, 1, 2]);
    let two = |user: &str, reservation: Option<&str>| {
        let mut spec = of(user, reservation, 5);
        spec.size.cpus_min = 2;
        spec.size.tasks = Some(2);
        spec
    };
    let start = |fixture: &mut Fixture, id: JobId, cpus: u32| {
        let mut start = fixture.start_of(id, &["n1"]);
        start.placements[0].cpus = cpus;
        let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else {
            panic!("no plan")
        };
        refused.first().map_or(Ok(()), |(_, why)| Err(*why))
    };
    let large = fixture.try_submit(two("alice", None)).unwrap();
    assert_eq!(start(&mut fixture, large, 2), Err(StartRefusal::Resources));
    let small = fixture.try_submit(of("alice", None, 5)).unwrap();
    assert_eq!(start(&mut fixture, small, 1), Ok(()));
    assert_eq!(cores(&fixture, small), [3]);
    let own = fixture.try_submit(two("bob", Some("r"))).unwrap();
    assert_eq!(start(&mut fixture, own, 2), Ok(()));
    assert_eq!(cores(&fixture, own), [0, 1]);
    let more = fixture.try_submit(two("bob", Some("r"))).unwrap();
    assert_eq!(start(&mut fixture, more, 2), Err(StartRefusal::Resources));
}

#[test]
fn cores_are_reserved_once_and_on_as_few_nodes_as_have_them() {
    let mut fixture = Fixture::new(3);
    let wants =
        |fixture: &Fixture, name: &str, cores: &[u32], nodes: &[&str], count: u32| Reservation {
            name: name.into(),
            cores_wanted: cores.to_vec(),
            nodes: nodes.iter().map(|name| (*name).into()).collect(),
            nodes_wanted: count,
            ..reserve(fixture, "n1", 0, 6_000)
        };
    let has = |fixture: &Fixture, name: &str| -> Vec<(String, usize)> {
        let parts = &fixture.cluster.reservation(name).unwrap().parts;
        parts.iter().map(|(node, part)| (node.to_string(), part.cores.len())).collect()
    };
    let one = |node: &str, cores: usize| (node.to_owned(), cores);
    let all =
        [("a", wants(&fixture, "a", &[3], &[], 0)), ("b", wants(&fixture, "b", &[2], &[], 0))];
    for (name, wanted) in all {
        assert_eq!(put(&mut fixture, wanted), Reply::Done, "{name}");
    }
    assert_eq!((has(&fixture, "a"), has(&fixture, "b")), (vec![one("n1", 3)], vec![one("n2", 2)]));
    let over = wants(&fixture, "c", &[1, 3], &["n1", "n3"], 0);
    assert_eq!(put(&mut fixture, over), Reply::Done);
    assert_eq!(has(&fixture, "c"), [one("n1", 1), one("n3", 3)]);
    let spread = wants(&fixture, "d", &[2], &[], 2);
    assert_eq!(put(&mut fixture, spread), Reply::Done);
    assert_eq!(has(&fixture, "d"), [one("n2", 1), one("n3", 1)]);
    let much = wants(&fixture, "e", &[2], &[], 0);
    assert!(refused(Errno::ESLURM_NODES_BUSY, &put(&mut fixture, much)), "one core is left");
}

#[test]
fn first_cores_are_the_first_or_none() {
    let mut fixture = Fixture::new(1);
    let wants = |fixture: &Fixture, name: &str, cores: u32, flags: u64| {
        let r = reserve(fixture, "n1", 0, 6_000);
        let flags = r.flags | flags;
        Reservation { name: name.into(), cores_wanted: vec![cores], flags, ..r }
    };
    let first = wants(&fixture, "a", 1, 0);
    assert_eq!(put(&mut fixture, first), Reply::Done);
    let taken = wants(&fixture, "b", 2, reservation_flags::FIRST_CORES);
    assert!(refused(Errno::ESLURM_NODES_BUSY, &put(&mut fixture, taken.clone())));
    let over = wants(&fixture, "b", 2, reservation_flags::FIRST_CORES | reservation_flags::OVERLAP);
    assert_eq!(put(&mut fixture, over), Reply::Done);
    let part = &fixture.cluster.reservation("b").unwrap().parts[0].1;
    assert_eq!(part.cores.iter().collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn start_in_a_missing_partition_is_refused_with_several_reservations() {
    let mut fixture = Fixture::new(2);
    for (name, node) in [("r", "n1"), ("s", "n2")] {
        let reservation = Reservation { name: name.into(), ..reserve(&fixture, node, 0, 600) };
        assert_eq!(put(&mut fixture, reservation), Reply::Done);
    }
    let mut spec = of("bob", None, 5);
    spec.requests.reserve(Some("r,s"));
    let id = fixture.try_submit(spec).unwrap();
    let start = Start { partition: "removed".into(), ..fixture.start_of(id, &["n1"]) };
    fixture.schedule(vec![start]);
    assert_eq!(fixture.job(id).base, JobBase::Pending);
}

#[test]
fn a_node_whose_job_ends_at_the_start_can_be_named_but_is_not_selected() {
    let mut fixture = Fixture::new(1);
    let job = fixture.try_submit(of("alice", None, 10)).unwrap();
    assert_eq!(starts(&mut fixture, job, "n1"), Ok(()));
    let named = reserve(&fixture, "n1", 600, 1_200);
    let counted = Reservation { nodes: Vec::new(), nodes_wanted: 1, ..named.clone() };
    assert!(refused(Errno::ESLURM_NODES_BUSY, &put(&mut fixture, counted)));
    assert_eq!(put(&mut fixture, named), Reply::Done);
}
