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

/// Returns what Slurm's commands printed before slurmctld stopped.
pub(crate) fn listing(recording: &str) -> String {
    String::from_utf8(recorded(recording, "listing").unwrap()).unwrap()
}

/// Returns `first` and the later releases.
pub(crate) fn since(first: Release) -> impl Iterator<Item = Release> {
    Release::ALL.into_iter().filter(move |release| *release >= first)
}

/// Names the recordings with a select plugin other than cons_tres.
pub(crate) fn of_other_select_plugins() -> impl Iterator<Item = String> {
    let cons_res = [Release::V22_05, Release::V23_02].map(|release| format!("{release}-cons_res"));
    Release::ALL.map(|release| format!("{release}-linear")).into_iter().chain(cons_res)
}
