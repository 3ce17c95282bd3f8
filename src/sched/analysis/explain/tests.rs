//! Tests of pending job diagnosis.

use flurm_base::Span;
use flurm_model::{Hold, Limit, Reason};

use crate::analysis::explain::find;
use crate::test_support::{NOW, add_job, add_partition, cluster};
use crate::{ExpectedRelease, Findings, Snapshot, Suggestion};

fn found(snapshot: &Snapshot, job: flurm_base::JobId) -> Findings {
    find(snapshot, || None, job).expect("the job waits")
}

fn words(found: &Findings) -> Vec<&'static str> {
    found.obstacles.iter().map(|one| one.reason.text()).collect()
}

/// One node with four CPUs, allocated for an hour; backfill is on.
fn taken() -> Snapshot {
    let mut s = cluster(&[4]);
    s.planned_max = 500;
    s.nodes[0].cpus_used = 4;
    s.nodes[0].jobs = 1;
    let at = NOW + Span::secs(3_600);
    s.leaves.push(ExpectedRelease {
        job: flurm_base::JobId(0),
        at,
        node: 0,
        cpus: 4,
        memory_mb: 0,
        whole_node: false,
        shared: false,
        gres: vec![],
    });
    s
}

#[test]
fn all_obstacles_are_reported() {
    let mut s = taken();
    let job = add_job(&mut s, 2, |job, spec| {
        job.hold = Hold::User;
        job.reason = Reason::HeldUser;
        job.depends = Some(Reason::Dependency);
        spec.begin = Some(NOW + Span::secs(60));
        spec.requests.licenses = Some(String::from("fluent:1"));
    });
    s.licenses.put("fluent", 0);
    let found = found(&s, job);
    let all = ["JobHeldUser", "Dependency", "BeginTime", "Licenses", "Resources"];
    assert_eq!(words(&found), all);
    assert_eq!(found.ways_out, [], "asking for less does not help against a hold");
}

#[test]
fn a_job_that_never_fits_says_so_and_ends_the_search() {
    let mut s = cluster(&[4]);
    let job = add_job(&mut s, 8, |_, _| {});
    let found = found(&s, job);
    assert_eq!(words(&found), ["PartitionConfig"]);
    assert_eq!(found.ways_out, [Suggestion::Tasks(4)]);
}

#[test]
fn nodes_out_of_service_are_told_apart_from_nodes_that_are_taken() {
    let mut s = cluster(&[4]);
    s.nodes[0].usable = false;
    let job = add_job(&mut s, 4, |_, _| {});
    let found = found(&s, job);
    assert_eq!(words(&found), ["Resources"]);
    assert!(found.obstacles[0].text.contains("DOWN"), "{:?}", found.obstacles);
}

#[test]
fn jobs_that_come_first_are_counted_without_those_that_are_held() {
    let mut s = taken();
    let first = add_job(&mut s, 4, |_, _| {});
    add_job(&mut s, 4, |job, _| job.hold = Hold::User);
    let job = add_job(&mut s, 4, |_, _| {});
    let found = found(&s, job);
    assert_eq!((found.before, found.before_first), (1, vec![first]));
}

#[test]
fn a_shorter_job_fits_into_the_gap_and_another_partition_has_room() {
    let mut s = cluster(&[4, 4]);
    s.planned_max = 500;
    // One node is free now; the first job waits for both, which are free in an hour.
    s.nodes[0].cpus_used = 4;
    s.nodes[0].jobs = 1;
    let at = NOW + Span::secs(3_600);
    s.leaves.push(ExpectedRelease {
        job: flurm_base::JobId(0),
        at,
        node: 0,
        cpus: 4,
        memory_mb: 0,
        whole_node: false,
        shared: false,
        gres: vec![],
    });
    add_job(&mut s, 8, |_, spec| spec.size.nodes_min = 2);
    let job = add_job(&mut s, 4, |job, _| job.time_limit = Limit::Max(300));
    let found_here = found(&s, job);
    assert_eq!(words(&found_here), [""; 0], "alone it would start");
    assert_eq!(found_here.before, 1);
    assert_eq!(found_here.ways_out, [Suggestion::TimeLimit(60)]);

    let mut more = cluster(&[4, 4, 4]);
    (more.planned_max, more.pending, more.leaves) = (500, s.pending, s.leaves);
    more.nodes[0] = s.nodes[0].clone();
    more.partitions.clear();
    add_partition(&mut more, "main", [0, 1], |_| {});
    add_partition(&mut more, "spare", [2], |_| {});
    let ways = found(&more, job).ways_out;
    assert_eq!(ways, [Suggestion::Partition("spare".into()), Suggestion::TimeLimit(60)]);
}

#[test]
fn unknown_job_has_no_findings() {
    let s = cluster(&[4]);
    assert_eq!(find(&s, || None, flurm_base::JobId(7)), None);
}
