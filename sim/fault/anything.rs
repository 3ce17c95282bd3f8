//! Swarm testing: each seed uses a different small subset of fault kinds. All kinds at once would
//! mask each other: without a stable leader, no job reaches a node's disk.

use std::sync::LazyLock;

use serde::Deserialize;

use super::plan::Planner;
use super::{Fault, FaultSpec};
use crate::spec::CountRange;

#[derive(Deserialize)]
struct Catalogue {
    fault: Vec<FaultSpec>,
}

static CATALOGUE: LazyLock<Catalogue> = LazyLock::new(|| {
    toml::from_str(include_str!("anything.toml")).expect("a test reads the catalogue")
});

/// A random subset of the faults in `anything.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Anything {
    /// Size of the subset.
    kinds: CountRange,
    /// Loaded with the scenario, so that the lazy initialization never runs inside a seed.
    #[serde(skip, default = "catalogue")]
    among: &'static [FaultSpec],
}

fn catalogue() -> &'static [FaultSpec] {
    &CATALOGUE.fault
}

impl Fault for Anything {
    fn plan(&self, planner: &mut Planner<'_>) {
        let mut faults = self.among.to_vec();
        planner.rng().shuffle(&mut faults);
        faults.truncate(self.kinds.draw(planner.rng()) as usize);
        faults.iter().for_each(|fault| fault.plan(planner));
    }
}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;

    use crate::run::plan_of;
    use crate::scenario::Scenario;

    #[test]
    fn seeds_meet_different_faults() {
        let text = r#"
            description = "One kind."
            fault = [{ name = "anything", kinds = 1 }]
            expect = { oracles = [] }
        "#;
        let scenario = Scenario::parse(text).unwrap();
        let mut kinds = Vec::new();
        for planned in (0..100).flat_map(|seed| plan_of(&scenario, seed).1) {
            if !kinds.contains(&discriminant(&planned.act)) {
                kinds.push(discriminant(&planned.act));
            }
        }
        assert!(kinds.len() > 8, "{kinds:?}");
    }
}
