//! Tests of runtime overrides.

use flurm_base::Time;

use super::{Tune, Tuning};
use crate::Operation;
use crate::test_support::{Fixture, config};

#[test]
fn the_last_change_of_a_flag_wins() {
    let tuning = Tuning::default().with(Tune::DebugFlags { on: 0b011, off: 0b100 });
    assert_eq!(tuning.flags(0b1100), 0b1011);
    let tuning = tuning.with(Tune::DebugFlags { on: 0b100, off: 0b001 });
    assert_eq!(tuning.flags(0b1101), 0b1110);
}

#[test]
fn overrides_survive_failover_but_not_reconfigure() {
    let mut fixture = Fixture::new(1);
    let mut config = config(1);
    config.settings.priority = Some(crate::Multifactor { dampening: 1, ..<_>::default() });
    let factor =
        |fixture: &Fixture| fixture.cluster.settings().priority.as_ref().unwrap().dampening;
    let configure = |by_order| {
        let config = Box::new(crate::Config { by_order, ..config.clone() });
        Operation::configure(config).at(Time::from_micros(1))
    };
    fixture.apply(&configure(false));
    fixture.apply(&Operation::Tune { tune: Tune::Dampening(5) }.at(Time::from_micros(2)));
    fixture.apply(&Operation::Tune { tune: Tune::LogLevel(6) }.at(Time::from_micros(2)));
    assert_eq!(factor(&fixture), 5);
    fixture.apply(&configure(false));
    assert_eq!((factor(&fixture), fixture.cluster.tuning().log_level), (5, Some(6)));
    fixture.apply(&configure(true));
    assert_eq!((factor(&fixture), fixture.cluster.tuning().log_level), (1, None));
}
