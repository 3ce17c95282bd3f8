//! The table of seed counts by tier, world and engine.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::mix::Mix;
use super::report::Verdict;

/// Totals of the scenarios that share a tier, a world and an engine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Count {
    tier: String,
    world: String,
    engine: String,
    scenarios: usize,
    pub(super) seeds: u64,
    /// Failed seeds. A planted bug that is caught is not a failure.
    pub(super) failed: u64,
    simulated_s: f64,
    /// Wall time, summed over shards.
    took_s: f64,
    #[serde(default)]
    mix: Mix,
}

fn sum(verdicts: &[&Verdict]) -> Count {
    let scenarios: BTreeSet<&String> = verdicts.iter().map(|it| &it.scenario).collect();
    let mut mix = Mix::default();
    verdicts.iter().for_each(|it| mix += it.mix);
    Count {
        scenarios: scenarios.len(),
        mix,
        seeds: verdicts.iter().fold(0, |sum, it| sum.saturating_add(it.seeds)),
        failed: (verdicts.iter().filter(|it| it.exit != 0))
            .fold(0, |sum, it| sum.saturating_add(it.failed)),
        simulated_s: verdicts.iter().fold(0.0, |sum, it| sum + it.simulated_s),
        took_s: verdicts.iter().fold(0.0, |sum, it| sum + it.took_s),
        ..Count::default()
    }
}

/// Returns one row for each tier, world and engine.
pub(super) fn rows(verdicts: &[Verdict]) -> Vec<Count> {
    let mut groups: BTreeMap<_, Vec<&Verdict>> = BTreeMap::new();
    for it in verdicts.iter().filter(|it| it.seeds > 0) {
        groups.entry((it.tier.clone(), it.world.clone(), it.engine.clone())).or_default().push(it);
    }
    let groups = groups.into_iter();
    groups.map(|((tier, world, engine), all)| Count { tier, world, engine, ..sum(&all) }).collect()
}

fn span(seconds: f64) -> String {
    match seconds {
        s if s < 120.0 => format!("{s:.1} s"),
        s if s < 7_200.0 => format!("{:.1} min", s / 60.0),
        s if s < 172_800.0 => format!("{:.1} h", s / 3_600.0),
        s => format!("{:.1} d", s / 86_400.0),
    }
}

fn line(cells: [&str; 11]) -> String {
    let [tier, world, engine, scenarios, seeds, failed, simulated, took, branches, swarm, raft] =
        cells;
    format!(
        "{tier:<10} {world:<5} {engine:<11} {scenarios:>9} {seeds:>10} {failed:>7} \
         {simulated:>11} {took:>10} {branches:>9} {swarm:>6} {raft:>5}\n"
    )
}

/// Formats the rows and their total.
pub(super) fn table(verdicts: &[Verdict]) -> String {
    let ran: Vec<&Verdict> = verdicts.iter().filter(|it| it.seeds > 0).collect();
    let total = Count { tier: "total".into(), ..sum(&ran) };
    let mut out = line([
        "tier",
        "world",
        "engine",
        "scenarios",
        "seeds",
        "failed",
        "simulated",
        "wall",
        "branches",
        "swarm",
        "raft",
    ]);
    for row in rows(verdicts).iter().chain([&total]) {
        let [swarm, raft] = row.mix.shares();
        out.push_str(&line([
            &row.tier,
            &row.world,
            &row.engine,
            &row.scenarios.to_string(),
            &row.seeds.to_string(),
            &row.failed.to_string(),
            &span(row.simulated_s),
            &span(row.took_s),
            &row.mix.branches.to_string(),
            &swarm,
            &raft,
        ]));
    }
    out
}
