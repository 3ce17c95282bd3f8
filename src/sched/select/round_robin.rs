//! Round-robin distribution of tasks over nodes, in time independent of the task count.

/// Adds `rest` units to `counts`, `step` per node and round, without exceeding `capacities`.
///
/// With `--overcommit` a user chooses `rest` freely, so complete rounds are applied in bulk: each
/// iteration fills a node or leaves less than one round.
pub(crate) fn round_robin(
    counts: &mut [u32],
    capacities: impl Iterator<Item = u32> + Clone,
    mut rest: u32,
    step: u32,
) {
    while rest > 0 {
        flurm_base::work::count(counts.len());
        let open =
            counts.iter().zip(capacities.clone()).filter(|(count, max)| *count < max).count();
        assert!(open > 0, "the selected nodes have capacity for all units");
        let rounds = (rest / step / u32::try_from(open).unwrap_or(u32::MAX)).max(1);
        for (count, capacity) in counts.iter_mut().zip(capacities.clone()) {
            let more = (rounds * step).min(rest).min(capacity - *count);
            *count += more;
            rest -= more;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn work_does_not_grow_with_the_task_count() {
        let visits = Cell::new(0);
        let capacities = [u32::MAX, 5, u32::MAX].into_iter().inspect(|_| {
            visits.set(visits.get() + 1);
            assert!(visits.get() <= 30);
        });
        let mut counts = [0; 3];
        round_robin(&mut counts, capacities, 2_000_000_006, 1);
        assert_eq!(counts, [1_000_000_001, 5, 1_000_000_000]);
    }

    proptest! {
        #[test]
        fn result_equals_one_round_at_a_time(
            capacities in prop::collection::vec(0..40u32, 1..6),
            total in 0..120u32,
            step in prop_oneof![1..5u32, Just(u32::MAX)],
        ) {
            let mut rest = total.min(capacities.iter().sum());
            let mut counts = vec![0; capacities.len()];
            let mut expected = counts.clone();
            round_robin(&mut counts, capacities.iter().copied(), rest, step);
            for at in (0..capacities.len()).cycle().take(40 * capacities.len()) {
                let more = step.min(rest).min(capacities[at] - expected[at]);
                expected[at] += more;
                rest -= more;
            }
            prop_assert_eq!(counts, expected);
        }
    }
}
