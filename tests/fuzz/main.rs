//! libFuzzer entry point. `FUZZ_TARGET` selects the target.

#![no_main]

#[path = "../../src/wire/tests/targets/mod.rs"]
#[expect(dead_code, reason = "only the tests build seed inputs")]
mod targets;

#[path = "../../src/ctld/tests/extremes/mod.rs"]
mod extremes;

use std::sync::OnceLock;

use extremes::{Mode, Totals};

static TARGET: OnceLock<targets::Act> = OnceLock::new();

/// Sequences of requests to the controller. The first byte selects the mode.
fn requests(bytes: &[u8]) {
    let Some((first, rest)) = bytes.split_first() else { return };
    let mode = [Mode::Admitted, Mode::Unchecked, Mode::Listed][usize::from(first % 3)];
    extremes::run(mode, rest, &mut Totals::default());
}

fn chosen() -> targets::Act {
    let wanted = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET names a target");
    if wanted == "requests" {
        return requests;
    }
    let found = targets::TARGETS.iter().find(|(name, _)| *name == wanted);
    found.unwrap_or_else(|| panic!("there is no target {wanted}")).1
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| TARGET.get_or_init(chosen)(bytes));
