//! Tests of pending job diagnosis.

use flurm_base::{JobId, Span};
use flurm_model::{Het, Hold, JobSpec, Limit, Memory, Reason};

use crate::analysis::explain::find;
use crate::test_support::{NOW, add_job, add_partition, cluster, occupy};
use crate::{Cause, Diagnoser, Findings, Snapshot, Suggestion};

fn found(snapshot: &Snapshot, job: JobId) -> Findings {
    find(snapshot.clone(), None, job).expect("the job waits")
}

fn words(found: &Findings) -> Vec<&'static str> {
    found.obstacles.iter().map(|one| one.reason.text()).collect()
}

/// One node with four CPUs, allocated for an hour; backfill is on.
fn taken() -> Snapshot {
    let mut s = cluster(&[4]);
    s.planned_max = 500;
    occupy(&mut s, 0, 4, 60);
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
fn a_job_that_never_fits_is_reported_and_ends_the_search() {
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
    occupy(&mut s, 0, 4, 60);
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
    assert_eq!(find(s, None, JobId(7)), None);
}

/// The texts of the obstacles of a job with `tasks` tasks.
fn texts(s: &Snapshot, tasks: u32, change: impl FnOnce(&mut JobSpec)) -> Vec<String> {
    let mut s = s.clone();
    let job = add_job(&mut s, tasks, |_, spec| change(spec));
    found(&s, job).obstacles.into_iter().map(|one| one.text).collect()
}

#[test]
fn shortages_name_the_resource_and_its_amounts() {
    let mut s = cluster(&[4, 4]);
    // n1 has 2 CPUs and 1,000 MB free, and n2 has 1 CPU and 3,000 MB.
    for (node, (cpus, memory_mb)) in s.nodes.iter_mut().zip([(2, 3_000), (3, 1_000)]) {
        (node.cpus_used, node.cpus_alone, node.memory_used_mb, node.jobs) =
            (cpus, cpus, memory_mb, 1);
    }
    s.nodes[1].tmp_disk_mb = 100;
    let one_node = |spec: &mut JobSpec| spec.size.nodes_max = Some(1);
    assert_eq!(
        texts(&s, 4, one_node),
        ["needs 4 CPUs on one node; the most free in partition main is 2"]
    );
    assert_eq!(texts(&s, 4, |_| {}), ["needs 4 CPUs; the total free in partition main is 3"]);
    let memory = |mb| move |spec: &mut JobSpec| spec.size.memory = Some(Memory::PerNode(mb));
    assert_eq!(
        texts(&s, 1, memory(3_500)),
        ["needs 3500 MB of memory on one node; the most free in partition main is 3000 MB"]
    );
    assert_eq!(
        texts(&s, 1, |spec| spec.size.tmp_disk_mb = 500),
        [
            "needs 500 MB of temporary disk on one node; the most configured in partition main is 100 MB"
        ]
    );
    assert_eq!(
        texts(&s, 1, |spec| spec.features = Some(String::from("a&(b|c)"))),
        ["needs 1 node with features a&(b|c); partition main has 0"]
    );
    let apart = texts(&s, 2, memory(2_000));
    assert!(
        apart[0].starts_with("needs 2 tasks; the free resources in partition main fit 1"),
        "{apart:?}"
    );
}

#[test]
fn a_hetjob_is_blocked_by_a_component_or_by_their_need_for_separate_nodes() {
    for (cpus, is_alone_blocked) in [(8, true), (1, false)] {
        let mut s = cluster(&[4]);
        let members = vec![JobId(1), JobId(2)];
        for (offset, tasks) in (0..).zip([1, cpus]) {
            let het = Het { leader: JobId(1), offset, members: members.clone() };
            add_job(&mut s, tasks, |job, _| job.het = Some(Box::new(het)));
        }
        let diagnoser = Diagnoser::of(s, None);
        assert_eq!(diagnoser.blockers(JobId(1)), Some(Vec::new()));
        assert_eq!(diagnoser.blockers(JobId(2)).unwrap().len(), usize::from(is_alone_blocked));
        let joint = diagnoser.joint_blocker(&members).unwrap();
        assert_eq!(joint.cause, Cause::SeparateNodes { needed: 2, available: 1 });
    }
}

#[test]
fn jobs_of_a_partition_with_other_nodes_are_not_ahead() {
    let mut s = cluster(&[4, 4]);
    s.partitions.clear();
    add_partition(&mut s, "main", [0], |_| {});
    add_partition(&mut s, "other", [1], |_| {});
    add_job(&mut s, 4, |job, _| job.partitions = vec!["other".into()]);
    let job = add_job(&mut s, 4, |_, _| {});
    assert_eq!(found(&s, job).before, 0);
}
