//! Seeded runs of the [`extremes`] target; `ci/fuzz requests` runs it guided by coverage.
//!
//! `PROPTEST_RNG_SEED` selects other cases and `PROPTEST_CASES` their number. `EVERY=1`, as in
//! `ci/test --deep`, raises the default.

mod extreme_shapes;
mod extremes;

use flurm_base::Rng;

use crate::extremes::{Mode, Totals};

const CASES: u64 = 16;
const CASES_DEEP: u64 = 256;
/// Input bytes per case; enough for about 20 requests.
const CASE_BYTES: usize = 800;

#[expect(clippy::disallowed_methods, reason = "the nightly run chooses the seed")]
fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

fn run_cases(mode: Mode) {
    let seed = variable("PROPTEST_RNG_SEED", 1);
    let mut totals = Totals::default();
    let cases = if variable("EVERY", 0) == 0 { CASES } else { CASES_DEEP };
    for case in 0..variable("PROPTEST_CASES", cases) {
        let mut bytes = [0; CASE_BYTES];
        Rng::from_seed(seed).child_at("case", case).fill(&mut bytes);
        let run = std::panic::AssertUnwindSafe(|| extremes::run(mode, &bytes, &mut totals));
        assert!(std::panic::catch_unwind(run).is_ok(), "{mode:?}: seed {seed}, case {case} failed");
    }
    println!("{mode:?}: {totals:?}");
    let Totals { submitted, started, steps, updates, reservations, .. } = totals;
    let reached = [submitted, started, steps, updates, reservations];
    assert!(reached.iter().all(|count| *count > 0), "too few requests succeed: {totals:?}");
}

#[test]
fn admitted_requests_cause_no_panic_and_bounded_work() {
    run_cases(Mode::Admitted);
}

#[test]
fn state_stored_without_limits_causes_no_panic_and_bounded_work() {
    run_cases(Mode::Unchecked);
}

#[test]
fn cached_listings_equal_uncached_ones() {
    run_cases(Mode::Listed);
}

#[test]
fn every_permitted_rpc_causes_no_panic_and_bounded_work() {
    let seed = variable("PROPTEST_RNG_SEED", 1);
    let cases = if variable("EVERY", 0) == 0 { 2 } else { CASES };
    for case in 0..variable("PROPTEST_CASES", cases) {
        println!("seed {seed}, case {case}");
        let mut bytes = [0; 10 * CASE_BYTES];
        Rng::from_seed(seed).child_at("rpcs", case).fill(&mut bytes);
        extremes::rpcs::run(&bytes, &mut Totals::default());
    }
}
