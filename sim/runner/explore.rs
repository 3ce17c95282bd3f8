//! `flurm-sim explore`: a sweep that goes back to the seeds that reached the rarest situations, and
//! runs [branches](crate::branch) from there.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::mix::Mix;
use super::tally::Tally;
use super::{Args, on_fresh_thread, run_fresh};
use crate::run::{Keep, run_with_history};
use crate::scenario::Scenario;
use crate::{branch, situation};

pub(super) const NAME: &str = "explore";
/// One seed in this many becomes a parent.
const PARENT_EVERY: u64 = 25;
const BRANCHES: u8 = 4;

/// The branches of `parent` at its rarest situation.
fn branches(args: &Args, scenario: &Scenario, parent: u64, tally: &Tally) -> Vec<u64> {
    let times = on_fresh_thread(|| {
        situation::first_times(&run_with_history(args.engine, scenario, parent).1)
    });
    let rarest =
        times.iter().filter_map(|(it, at)| Some((tally.situations.get(it)?.seeds, *at))).min();
    (0..BRANCHES).filter_map(|variant| branch::seed(parent, rarest?.1, variant)).collect()
}

pub(super) fn run_branches(args: &Args, scenario: &Scenario, tally: &mut Tally) {
    let (known, begun) = (tally.clone(), Instant::now());
    let shared = Mutex::new((known.rarest((known.done / PARENT_EVERY) as usize), &mut *tally));
    let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
    let work = || {
        for (parent, _) in std::iter::from_fn(|| lock().0.pop()) {
            for seed in branches(args, scenario, parent, &known) {
                let begun = Instant::now();
                let outcome = run_fresh(args.engine, scenario, seed, Keep::default());
                let tally = &mut lock().1;
                tally.mix += Mix { branches: 1, ..Mix::of(scenario, &outcome, begun.elapsed()) };
                tally.add(outcome);
            }
        }
    };
    std::thread::scope(|scope| (0..args.jobs).for_each(|_| drop(scope.spawn(work))));
    // `done` describes the range of seeds.
    tally.done = known.done;
    tally.took_ms += begun.elapsed().as_millis() as u64;
}
