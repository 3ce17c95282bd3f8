//! Preemption examples, and a property test that victim sets are sufficient.

use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Span};
use flurm_model::{Limit, Rank, Ranks};
use proptest::prelude::*;

use crate::plan;
use crate::preempt::victims::{ProjectedNodes, Victim, VictimAllocation};
use crate::test_support::{NOW, add_job, add_partition, cluster, release};
use crate::{ExpectedRelease, Snapshot};

/// A cluster in which partition `urgent` preempts `main`.
fn cluster_with_ranks(cpus: &[u32]) -> Snapshot {
    let mut s = cluster(cpus);
    s.planned_max = 100;
    add_partition(&mut s, "urgent", 0..cpus.len(), |conf| conf.priority_tier = 9);
    s.room.ranks = Ranks::by_tier();
    s
}

/// A job that runs: CPUs by node, and the minutes that it has run.
fn runs(s: &mut Snapshot, parts: &[(usize, u32)], tier: u16, minutes: u64) -> u32 {
    let number = 100 + u32::try_from(s.room.victims.len()).expect("few jobs");
    let parts = parts.iter().map(|(node, cpus)| {
        let view = &mut s.nodes[*node];
        let cores = (view.cpus_used..view.cpus_used + cpus).map(|core| core as usize).collect();
        let places = flurm_model::Chosen { cores, gres: Vec::new() };
        Arc::make_mut(view.room.as_mut().expect("every node has one")).take(&places);
        view.cpus_used += cpus;
        view.memory_used_mb += u64::from(*cpus);
        view.jobs += 1;
        let (node, cpus, memory_mb) = (*node, *cpus, u64::from(*cpus));
        VictimAllocation {
            job: JobId(number),
            node,
            cpus,
            memory_mb,
            whole_node: false,
            shared: false,
            gres: Vec::new(),
            stays: false,
            leaves_at: None,
            places: Some(Arc::new(places)),
        }
    });
    let parts = parts.collect();
    s.room.victims.push(Victim {
        job: JobId(number),
        attempt: AttemptId(u64::from(number)),
        rank: Rank { tier, ..Rank::default() },
        worth: u32::from(tier),
        start: NOW - Span::secs(minutes * 60),
        is_aside: false,
        parts,
    });
    s.room.sort();
    number
}

/// Adds a running single-node job that ends in `minutes`.
fn runs_for(s: &mut Snapshot, node: usize, tier: u16, minutes: u64) -> u32 {
    let number = runs(s, &[(node, 4)], tier, 5);
    let at = NOW + Span::secs(minutes * 60);
    let victim = s.room.victims.iter_mut().find(|one| one.job.0 == number);
    let part = &mut victim.expect("it was put there").parts[0];
    let (job, cpus, memory_mb) = (JobId(number), part.cpus, part.memory_mb);
    s.leaves.push(ExpectedRelease { job, memory_mb, ..release(node, cpus, at) });
    number
}

fn asks(s: &mut Snapshot, tasks: u32) {
    add_job(s, tasks, |job, _| job.partitions = vec!["urgent".into()]);
}

/// Formats preemptor and victims as `1: 100 101`.
fn summary(s: &Snapshot) -> String {
    let Some(preempt) = plan(s).preempt else { return String::from("nobody") };
    let mut victims: Vec<u32> = preempt.victims.iter().map(|(job, _)| job.0).collect();
    victims.sort_unstable();
    let victims: Vec<String> = victims.iter().map(u32::to_string).collect();
    format!("{}: {}", preempt.job.0, victims.join(" "))
}

#[test]
fn no_preemption_with_free_resources_or_equal_rank() {
    let mut s = cluster_with_ranks(&[4]);
    runs(&mut s, &[(0, 2)], 1, 5);
    asks(&mut s, 2);
    assert_eq!(summary(&s), "nobody");
    assert_eq!(plan(&s).starts.len(), 1);
    let mut s = cluster_with_ranks(&[4]);
    runs(&mut s, &[(0, 2)], 9, 5);
    asks(&mut s, 4);
    assert_eq!(summary(&s), "nobody");
}

#[test]
fn lowest_tier_and_oldest_job_are_preempted_first() {
    let mut s = cluster_with_ranks(&[4, 4]);
    runs(&mut s, &[(0, 2)], 1, 5);
    runs(&mut s, &[(0, 2)], 1, 1);
    runs(&mut s, &[(1, 4)], 2, 3);
    asks(&mut s, 4);
    assert_eq!(summary(&s), "1: 100 101");
    let mut s = cluster_with_ranks(&[4, 4]);
    runs(&mut s, &[(0, 4)], 1, 5);
    let young = runs(&mut s, &[(1, 4)], 1, 1);
    asks(&mut s, 3);
    assert_eq!(summary(&s), "1: 100");
    s.room.youngest_first = true;
    s.room.sort();
    assert_eq!(summary(&s), format!("1: {young}"));
}

#[test]
fn no_preemption_unless_the_job_can_start() {
    let mut s = cluster_with_ranks(&[4]);
    runs(&mut s, &[(0, 2)], 1, 5);
    runs(&mut s, &[(0, 2)], 9, 5);
    asks(&mut s, 4);
    assert_eq!(summary(&s), "nobody");
    // The partition has reached `MaxCPUsPerNode`.
    let mut s = cluster_with_ranks(&[8]);
    runs(&mut s, &[(0, 5)], 1, 5);
    let urgent = Arc::make_mut(&mut s.partitions[1].conf);
    urgent.cpus_per_node_max = Limit::Max(4);
    runs(&mut s, &[(0, 2)], 9, 5);
    asks(&mut s, 4);
    assert_eq!(summary(&s), "1: 100");
    s.partitions[1].taken = [("n1".into(), 2)].into();
    assert_eq!(summary(&s), "nobody");
}

#[test]
fn pending_release_is_promised_to_one_job_only() {
    let mut s = cluster_with_ranks(&[4, 4]);
    runs(&mut s, &[(0, 4)], 9, 5);
    let going = s.room.victims.remove(0);
    s.room.going.extend(going.parts);
    let victim = runs(&mut s, &[(1, 4)], 1, 5);
    asks(&mut s, 4);
    assert_eq!(summary(&s), "nobody");
    asks(&mut s, 4);
    assert_eq!(summary(&s), format!("2: {victim}"));
}

#[test]
fn nobody_takes_what_victims_leave_in_the_same_pass() {
    let mut s = cluster_with_ranks(&[4]);
    let victim = runs(&mut s, &[(0, 2)], 1, 5);
    asks(&mut s, 4);
    add_job(&mut s, 2, |_, _| {});
    assert_eq!(summary(&s), format!("1: {victim}"));
    assert!(plan(&s).starts.is_empty());
}

#[test]
fn no_preemption_that_delays_an_earlier_job() {
    let asks_for = |minutes: u32| {
        let mut s = cluster_with_ranks(&[4, 4]);
        runs_for(&mut s, 0, 9, 60);
        runs_for(&mut s, 1, 1, 120);
        asks(&mut s, 8);
        add_job(&mut s, 4, |job, _| {
            job.partitions = vec!["urgent".into()];
            job.time_limit = Limit::Max(minutes);
        });
        summary(&s)
    };
    assert_eq!(asks_for(50), "2: 101");
    assert_eq!(asks_for(70), "nobody", "the first job has both nodes in an hour");
}

#[test]
fn a_job_behind_a_booking_keeps_no_licenses() {
    let mut s = cluster_with_ranks(&[4, 4]);
    s.licenses.put("a", 1);
    runs_for(&mut s, 0, 9, 60);
    asks(&mut s, 8);
    for minutes in [70, 50] {
        add_job(&mut s, 4, |job, spec| {
            job.time_limit = Limit::Max(minutes);
            spec.requests.licenses = Some("a".into());
        });
    }
    assert_eq!(plan(&s).starts.iter().map(|it| it.job.0).collect::<Vec<_>>(), [3]);
}

#[test]
fn an_idle_node_that_is_booked_does_not_prevent_preemption_elsewhere() {
    for (minutes, preempts) in [(70, true), (50, false)] {
        let mut s = cluster_with_ranks(&[4, 4, 4]);
        add_partition(&mut s, "pair", 0..2, |conf| conf.priority_tier = 10);
        runs_for(&mut s, 0, 10, 60);
        let victim = runs_for(&mut s, 2, 1, 600);
        asks(&mut s, 8);
        s.pending[0].partitions = vec!["pair".into()];
        asks(&mut s, 4);
        s.pending[1].time_limit = Limit::Max(minutes);
        assert_eq!(summary(&s) == format!("2: {victim}"), preempts, "{}", summary(&s));
        assert_eq!(plan(&s).starts.is_empty(), preempts);
    }
}

#[test]
fn each_task_of_an_array_asks_for_itself() {
    let mut s = cluster_with_ranks(&[4, 4]);
    let going = runs(&mut s, &[(0, 4)], 1, 5);
    let victim = runs(&mut s, &[(1, 4)], 1, 5);
    s.room.victims.retain(|one| {
        let goes = one.job.0 == going;
        s.room.going.extend(one.parts.iter().filter(|_| goes).cloned());
        !goes
    });
    add_job(&mut s, 4, |job, _| {
        job.partitions = vec!["urgent".into()];
        (job.tasks, job.tasks_startable) = (5, 2);
    });
    assert_eq!(summary(&s), format!("1: {victim}"));
}

fn of_qos(s: &mut Snapshot, qos: &str) {
    add_job(s, 4, |_, spec| spec.qos = Some(qos.into()));
}

/// `third` preempts `second`, which preempts `first`; `one` and `other` list each other.
fn lists() -> Ranks {
    let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let lists = [
        ("third", list(&["second"])),
        ("second", list(&["first"])),
        ("one", list(&["other"])),
        ("other", list(&["one"])),
    ];
    Ranks::by_qos(lists.into_iter().map(|(name, list)| (name.to_owned(), list)).collect())
}

#[test]
fn preemptor_is_queued_before_its_preemptees() {
    let mut s = cluster(&[4]);
    s.room.ranks = lists();
    for qos in ["one", "first", "other", "third", "second"] {
        of_qos(&mut s, qos);
    }
    let order: Vec<u32> = crate::pass::queue::queue(&s).iter().map(|(job, _)| job.id.0).collect();
    assert_eq!(order, [1, 4, 5, 2, 3]);
}

#[test]
fn qos_preemption_follows_preempt_lists() {
    let yields = |victim: &str, other: &str| {
        let rank = |qos: &str| Rank { tier: 1, qos: qos.to_owned(), ..Rank::default() };
        lists().yields(&rank(victim), &rank(other))
    };
    assert!(yields("first", "second"));
    assert!(yields("second", "third"));
    assert!(!yields("first", "third"), "it is not in the list itself");
    assert!(!yields("second", "first"));
    assert!(!yields("one", "other"));
    assert!(!yields("other", "one"));
    assert!(!yields("first", "first"));
}

proptest! {
    /// Preemption happens exactly when lower-ranked jobs suffice. The victims are sufficient,
    /// and none has a higher tier than necessary.
    #[test]
    fn victims_suffice_and_have_the_lowest_tiers(
        jobs in prop::collection::vec((0usize..3, 1u32..4, 1u16..11), 1..7),
        tasks in 1u32..9,
    ) {
        let mut s = cluster_with_ranks(&[4, 4, 4]);
        for (nth, (node, cpus, tier)) in jobs.iter().enumerate() {
            if s.nodes[*node].cpus_used + cpus <= 4 {
                runs(&mut s, &[(*node, *cpus)], *tier, nth as u64);
            }
        }
        asks(&mut s, tasks);
        let plan = plan(&s);
        let suffices = |gone: &[&Victim]| {
            let mut t = s.clone();
            t.room.victims.clear();
            t.room.going = gone.iter().flat_map(|one| one.parts.clone()).collect();
            t.nodes = ProjectedNodes::new(&t.nodes, &t.room).into_nodes();
            t.room.going.clear();
            crate::plan(&t).starts.len() == 1
        };
        let lower: Vec<&Victim> = s.room.victims.iter().filter(|one| one.rank.tier < 9).collect();
        let Some(preempt) = plan.preempt else {
            prop_assert!(plan.starts.len() == 1 || !suffices(&lower));
            return Ok(());
        };
        prop_assert!(plan.starts.is_empty());
        let chosen = |one: &&&Victim| preempt.victims.contains(&(one.job, one.attempt));
        let gone: Vec<&Victim> = lower.iter().filter(chosen).copied().collect();
        prop_assert_eq!(gone.len(), preempt.victims.len());
        prop_assert!(suffices(&gone));
        let highest = gone.iter().map(|one| one.rank.tier).max();
        let below = lower.iter().filter(|one| Some(one.rank.tier) < highest);
        prop_assert!(!suffices(&below.copied().collect::<Vec<_>>()));
    }
}
