//! Tests of the readers on the recorded state. The expected values are those that
//! `ci/record-state` asks for.

mod damage;
mod jobs;
mod site;

use flurm_wire::Release;

fn bytes(release: Release, name: &str) -> Vec<u8> {
    crate::fixtures::state_file(release, name).unwrap_or_else(|| panic!("{release} has no {name}"))
}

fn text(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or_default()
}
