//! Branches: runs that repeat another seed up to some moment, and then go their own way.
//!
//! A branch is itself a seed, so that it is replayed and shrunk like any other. From the top, its
//! bits are `01`, 5 for the variant, 16 for the moment and 41 for the parent.

use flurm_base::Rng;

use crate::fault::Planned;
use crate::world::{self, Event, MILLI, Nanos};

const PARENT_BITS: u32 = 41;
const MOMENT_BITS: u32 = 16;
const MOMENT_UNIT: Nanos = 10 * MILLI;

/// Returns the seed that leaves `parent` just after `at`; `None` if one of them is too large.
pub(crate) fn seed(parent: u64, at: Nanos, variant: u8) -> Option<u64> {
    let moment = at / MOMENT_UNIT + 1;
    let fits = parent >> PARENT_BITS == 0 && moment >> MOMENT_BITS == 0 && variant < 32;
    fits.then(|| 1 << 62 | (u64::from(variant) << MOMENT_BITS | moment) << PARENT_BITS | parent)
}

fn moment(seed: u64) -> Option<Nanos> {
    (seed >> 62 == 1).then_some((seed >> PARENT_BITS & ((1 << MOMENT_BITS) - 1)) * MOMENT_UNIT)
}

/// The seed with which a run begins.
pub(crate) fn parent(seed: u64) -> u64 {
    moment(seed).map_or(seed, |_| seed & ((1 << PARENT_BITS) - 1))
}

/// Brings the remaining faults of a branch forward, so that the next strikes in the rare situation.
pub(crate) fn hasten(seed: u64, plan: &mut [Planned]) {
    let Some(at) = moment(seed) else { return };
    let at = at + Rng::from_seed(seed).range(0..=100 * MILLI);
    let first = plan.partition_point(|fault| fault.at < at);
    let gain = plan.get(first).map_or(0, |next| next.at - at);
    plan[first..].iter_mut().for_each(|fault| fault.at -= gain);
}

/// Gives this thread's world other randomness from the moment of a branch.
pub(crate) fn schedule(seed: u64) {
    let Some(at) = moment(seed) else { return };
    let diverge = move || world::with(|w| w.rng = world::World::new(seed, false).rng);
    world::with(|w| w.schedule(at, Event::Call(Box::new(diverge))));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::run::{Keep, run_seed};
    use crate::scenario::Scenario;
    use crate::world::SECOND;

    #[test]
    fn a_branch_repeats_its_parent_until_its_moment() {
        let text = r#"
            description = "Entries are appended."
            cluster = { system = "log", controllers = 3, nodes = 0 }
            faults_for = "6s"
            workload = [{ name = "submit_with_retry", jobs = 8 }]
            expect = {}
        "#;
        let scenario = Scenario::parse(text).unwrap();
        let lines = |seed| {
            let outcome =
                run_seed(Engine::Own, &scenario, seed, Keep { lines: true, ..Keep::default() });
            outcome
                .lines
                .into_iter()
                .map(|it| (it.at, it.text))
                .partition::<Vec<_>, _>(|it| it.0 <= 3 * SECOND)
        };
        let [trunk, one, other] =
            [7, seed(7, 3 * SECOND, 0).unwrap(), seed(7, 3 * SECOND, 1).unwrap()].map(lines);
        assert!(trunk.0.len() > 10 && trunk.0 == one.0 && trunk.0 == other.0);
        assert!(trunk.1 != one.1 && one.1 != other.1);
        assert_eq!((seed(1 << 41, 0, 0), seed(7, 700 * SECOND, 0)), (None, None));
    }
}
