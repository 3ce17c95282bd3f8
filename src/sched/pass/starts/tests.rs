//! A replay's passes start the same jobs on the same nodes as whole passes over a fresh snapshot.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use flurm_base::{JobId, Rng, Span, Time};
use flurm_model::{Cluster, Config, Limit, Memory, NodeName, PartitionConf, Sharing};

use crate::analysis::replay::tests::{config, job};
use crate::{Policy, RecordedJob, Replay, Snapshot, plan_under};

fn site(rng: &mut Rng) -> Config {
    let mut config = config(6, rng.chance(0.9));
    config.nodes.iter_mut().for_each(|node| node.gres = Some("gpu:2".into()));
    let main = config.partitions[0].clone();
    let (nodes, priority_tier) = (main.nodes[..4].to_vec(), rng.range(1..=2) as u16);
    config.partitions.push(PartitionConf {
        name: "part".into(),
        nodes,
        priority_tier,
        is_default: false,
        ..main
    });
    config
}

fn draw(rng: &mut Rng, is_varied: bool) -> RecordedJob {
    let tasks = *rng.pick(&[1, 1, 2, 3, 4, 7, 12, 16]).unwrap();
    let mut one = job(rng.below(2_000) as i64, tasks, rng.range(1..=600));
    let spec = &mut one.spec;
    (spec.uid, spec.time_limit) = (
        rng.range(1..=3) as u32,
        Some(Limit::Max(rng.range(2..=20) as u32 * *rng.pick(&[1, 1, 30]).unwrap())),
    );
    match rng.below(if is_varied { 8 } else { 6 }) {
        0 => spec.sharing = Some(Sharing::Exclusive),
        1 => spec.size.memory = Some(Memory::PerNode(3_000)),
        2 => spec.requests.tres_per_node = Some("gres/gpu:1".into()),
        3 => spec.partitions = vec!["part".into()],
        6 => spec.partitions = vec!["part".into(), "main".into()],
        7 => spec.time_min = Some(1),
        _ => {}
    }
    one
}

#[test]
fn shortcuts_change_no_start() {
    for seed in 0..48 {
        let mut rng = Rng::from_seed(seed);
        let mut config = site(&mut rng);
        config.settings.jobs_planned_max =
            config.settings.jobs_planned_max.min(if seed % 5 == 0 { 2 } else { 100 });
        let jobs = Vec::from_iter((0..50).map(|_| draw(&mut rng, seed % 3 == 0)));
        let expected = RefCell::new(BTreeMap::<JobId, (Time, Vec<NodeName>)>::new());
        let passed_at = Cell::new(None);
        let policy = |cluster: &Cluster, now| {
            passed_at.set(Some(now));
            let mut policy = Policy::default().with_state(cluster);
            (policy.learns_run_times, policy.packs_by_end_time) = (seed & 1 != 0, seed & 2 != 0);
            for start in plan_under(&Snapshot::of(cluster, now), None, &policy).starts {
                let nodes = start.placements.into_iter().map(|part| part.node).collect();
                expected.borrow_mut().entry(start.job).or_insert((now, nodes));
            }
            policy
        };
        let cleanup = Span::secs(seed & 4);
        let mut found = BTreeMap::new();
        let replay = Replay { policy: &policy, cleanup, ..Replay::new(&config, &jobs) };
        let replayed = replay.run(&mut |step| {
            assert_eq!((step.cluster.check(), step.cluster.starts_refused()), (Ok(()), 0));
            if passed_at.get() != Some(step.now) {
                // The pass was skipped, so a whole one must start nothing.
                policy(step.cluster, step.now);
            }
            for job in step.cluster.holding() {
                let shares = job.allocation.iter().flat_map(|all| &all.shares);
                found.insert(
                    job.id,
                    (job.start.unwrap(), shares.map(|it| it.node.clone()).collect()),
                );
            }
        });
        replayed.unwrap();
        assert_eq!((found.len(), &found), (jobs.len(), &*expected.borrow()), "seed {seed}");
    }
}
