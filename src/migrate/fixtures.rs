//! State directories of real slurmctld for unit tests, recorded by `ci/record-state`.

use flurm_wire::Release;

/// Returns a file of a recording, such as `slurm.conf` of `22.05`.
#[expect(clippy::disallowed_methods, reason = "tests read their fixtures")]
pub(crate) fn recorded(recording: &str, path: &str) -> Option<Vec<u8>> {
    std::fs::read(format!("{}/fixtures/{recording}/{path}", env!("CARGO_MANIFEST_DIR"))).ok()
}

/// Returns a file of a release's `StateSaveLocation`.
pub(crate) fn state_file(release: Release, path: &str) -> Option<Vec<u8>> {
    recorded(release.name(), &format!("state/{path}"))
}
