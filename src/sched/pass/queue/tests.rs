//! Tests of the quick pass over the head of the queue.

use std::collections::BTreeSet;

use flurm_base::{JobId, Span, Time};
use flurm_model::{JobBase, NodeName, Operation};
use proptest::prelude::*;

use crate::analysis::replay::World;
use crate::analysis::replay::tests::{config, job};
use crate::plan;
use crate::{Plan, RecordedJob, Snapshot, first_in_line};

/// Jobs of 1 to 12 CPUs that end before their ten minutes are over.
fn queue() -> impl Strategy<Value = Vec<(u32, u64)>> {
    prop::collection::vec((1_u32..12, 60_u64..600), 12..30)
}

fn places(whole: &Plan, first: &[JobId]) -> BTreeSet<NodeName> {
    let planned = first.iter().filter_map(|job| whole.planned.get(job));
    planned.flat_map(|planned| planned.nodes.iter().cloned()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn quick_pass_never_delays_the_top_job(queue in queue()) {
        let recorded: Vec<RecordedJob> =
            queue.into_iter().map(|(tasks, ran_s)| job(0, tasks, ran_s)).collect();
        let config = config(6, true);
        let replay = crate::Replay::new(&config, &recorded);
        let mut world = World::new(&replay, Time::from_secs(1_000_000)).unwrap();
        for at in 0..recorded.len() {
            assert_eq!(world.submit(at).len(), 1);
        }
        while { world.schedule(); !world.running.is_empty() } {
            let snapshot = Snapshot::of(&world.cluster, world.now);
            let first = first_in_line(&snapshot, 10);
            let whole = plan(&snapshot);
            let ((end, _), _) = world.running.first_key_value().unwrap();
            world.now = (*end).max(world.now + Span::secs(1));
            world.end_jobs();

            let few = Snapshot::among(&world.cluster, world.now, &first, &places(&whole, &first));
            let starts = plan(&few).starts;
            let schedule = Operation::schedule(starts, Vec::new()).at(world.now);
            world.apply(&schedule);

            let waits = |id: &&JobId| {
                world.cluster.job(**id).is_some_and(|job| job.base == JobBase::Pending)
            };
            let Some(top) = first.first().filter(waits) else { continue };
            let after = plan(&Snapshot::of(&world.cluster, world.now));
            prop_assert!(after.starts.is_empty() || after.starts[0].job != *top, "it was left out");
            let start = |plan: &Plan| plan.planned.get(top).map(|planned| planned.start);
            let (then, now) = (start(&whole), start(&after));
            prop_assert!(now <= then.max(Some(world.now)), "{top}: {then:?}, then {now:?} at {:?}", world.now);
        }
    }
}
