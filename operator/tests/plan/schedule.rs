//! Random interleavings of the operator, the other components and faults.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

const SEED: u64 = 1;
const EVENTS_MAX: usize = 120;
const SETTLE_STEPS_MAX: usize = 1000;
/// The number of passes within which a model without faults must converge.
pub(crate) const PASSES_MAX: usize = 60;

/// The names of the situations that a schedule has reached.
pub(crate) type Reached = BTreeSet<&'static str>;

/// An operator and its surroundings. The methods assert the safety properties.
pub(crate) trait Model {
    /// An input or a failure, which need never happen.
    type Fault: Copy;
    /// Progress of another component, which happens eventually.
    type Step: Copy;

    /// The steps that are possible now.
    fn steps(&self) -> Vec<Self::Step>;
    fn take(&mut self, step: Self::Step);
    fn inject(&mut self, fault: Self::Fault);
    /// Makes the operator's next request, and returns whether its pass continues.
    fn operate(&mut self) -> bool;
    /// Abandons the operator's pass.
    fn kill(&mut self);

    fn finish_pass(&mut self) {
        while self.operate() {}
    }

    /// Takes steps until none is possible.
    fn settle(&mut self) {
        for _ in 0..SETTLE_STEPS_MAX {
            let Some(&step) = self.steps().first() else { return };
            self.take(step);
        }
        panic!("the model does not settle");
    }

    fn play(&mut self, events: &[Event<Self::Fault>]) {
        for event in events {
            match *event {
                Event::Step(choice) => {
                    let steps = self.steps();
                    if !steps.is_empty() {
                        self.take(steps[usize::from(choice) % steps.len()]);
                    }
                }
                Event::Settle => self.settle(),
                Event::Requests(count) => _ = (0..count).all(|_| self.operate()),
                Event::Rounds(count) => (0..count).for_each(|_| {
                    self.settle();
                    self.finish_pass();
                }),
                Event::Kill => self.kill(),
                Event::Fault(fault) => self.inject(fault),
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<F> {
    /// One of the possible steps.
    Step(u8),
    Settle,
    /// At most this many requests of one pass.
    Requests(u8),
    /// Undisturbed passes, each after all possible steps.
    Rounds(u8),
    Kill,
    Fault(F),
}

pub(crate) fn events<F: Copy + Debug + 'static>(
    fault: impl Strategy<Value = F> + 'static,
) -> impl Strategy<Value = Vec<Event<F>>> {
    let event = prop_oneof![
        8 => any::<u8>().prop_map(Event::Step),
        2 => Just(Event::Settle),
        7 => (1..=8u8).prop_map(Event::Requests),
        3 => (1..=3u8).prop_map(Event::Rounds),
        1 => Just(Event::Kill),
        6 => fault.prop_map(Event::Fault),
    ];
    prop::collection::vec(event, 0..EVENTS_MAX)
}

/// Runs `test` on random inputs, which together must reach every situation in `expected`.
pub(crate) fn check<S: Strategy>(
    cases: u32,
    inputs: S,
    expected: &[&str],
    test: impl Fn(S::Value) -> Reached,
) {
    let mut config = Config { failure_persistence: None, ..Config::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = cases;
    }
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(SEED);
    }
    let reached = RefCell::new(Reached::new());
    let result = TestRunner::new(config).run(&inputs, |input| {
        let more = test(input);
        reached.borrow_mut().extend(more);
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error:?}");
    }
    let missed: Vec<_> = expected.iter().filter(|it| !reached.borrow().contains(**it)).collect();
    assert!(missed.is_empty(), "no schedule reached {missed:?}");
}
