//! Locates the side roots that hold other Slurm releases.

use std::path::{Path, PathBuf};

use flurm_wire::Release;

/// Returns the root into which `ci/packages` installed `release`; `None` for the system's own.
pub(crate) fn root(release: Release) -> Option<PathBuf> {
    if release == Release::V22_05 {
        return None;
    }
    #[expect(clippy::disallowed_methods, reason = "FLURM_CACHE locates the side roots")]
    let cache = std::env::var("FLURM_CACHE").unwrap_or("/var/cache/flurm".to_owned());
    Some(Path::new(&cache).join(format!("side-{}", release.name())))
}
