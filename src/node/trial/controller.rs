//! What a node knows about its controller: the kind, the release and the TRES.

use flurm_wire::Release;
use serde::{Deserialize, Serialize};

use crate::record;

/// The releases of slurmctld that flurmd is tested under.
pub const SERVED: [Release; 3] = [Release::V22_05, Release::V24_11, Release::V26_05];

/// Number of the TRES that every cluster has. Their IDs start at 1.
const STATIC_TRES: u32 = 8;
const KIND: [u8; 6] = *b"FLMCTL";
const FORMAT: u16 = 1;

/// A slurmctld whose release is not in [`SERVED`], with its version string.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the controller is slurmctld {0}, but flurmd works only under slurmctld 22.05, 24.11 and \
     26.05; run slurmd on this node until the controller is upgraded or replaced"
)]
pub struct Unserved(pub String);

/// Returns the release of a slurmctld that reports `version`, such as `24.11.5`.
///
/// # Errors
/// flurmd does not work under that release.
pub fn served_release(version: &str) -> Result<Release, Unserved> {
    let is_of = |release: &Release| {
        version.strip_prefix(release.name()).is_some_and(|rest| rest.starts_with('.'))
    };
    SERVED.into_iter().find(is_of).ok_or_else(|| Unserved(version.to_owned()))
}

/// A node's controller. The default is flurmctld with only the static TRES.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Controller {
    /// Protocol version of slurmctld; `None` for flurmctld.
    slurmctld: Option<u16>,
    /// TRES IDs in the order of Slurm's usage arrays; empty if unknown or, for flurmctld, static.
    tres_ids: Vec<u32>,
}

impl Controller {
    /// A slurmctld whose TRES are not known yet.
    pub const fn of_slurm(release: Release) -> Self {
        Self { slurmctld: Some(release.version()), tres_ids: Vec::new() }
    }

    /// The release of slurmctld; `None` for flurmctld.
    pub fn slurmctld(&self) -> Option<Release> {
        self.slurmctld.and_then(Release::from_version)
    }

    /// Sets the TRES from the answer to a registration.
    #[must_use]
    pub fn with_tres(mut self, ids: Vec<u32>) -> Self {
        let is_default = self.slurmctld.is_none() && ids.iter().copied().eq(1..=STATIC_TRES);
        self.tres_ids = if is_default { Vec::new() } else { ids };
        self
    }

    /// The TRES IDs; `None` until slurmctld has sent them.
    pub fn tres_ids(&self) -> Option<Vec<u32>> {
        match (self.tres_ids.is_empty(), self.slurmctld) {
            (false, _) => Some(self.tres_ids.clone()),
            (true, None) => Some((1..=STATIC_TRES).collect()),
            (true, Some(_)) => None,
        }
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        record::decode(KIND, FORMAT, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_releases_are_refused_by_name() {
        assert_eq!(served_release("24.11.5"), Ok(Release::V24_11));
        assert_eq!(served_release("26.05.0-0rc1"), Ok(Release::V26_05));
        for version in ["23.11.4", "25.11.7", "26.11.0", "22.050", ""] {
            let text = served_release(version).unwrap_err().to_string();
            assert!(text.starts_with(&format!("the controller is slurmctld {version},")), "{text}");
        }
    }

    #[test]
    fn only_flurmctld_has_default_tres() {
        let slurm = Controller::of_slurm(Release::V22_05);
        assert_eq!(slurm.tres_ids(), None);
        let known = slurm.with_tres((1..=8).collect());
        assert_eq!(known.tres_ids(), Controller::default().tres_ids());
        assert_eq!(Controller::decode(&known.encode()), Ok(known));
        assert_eq!(Controller::default().with_tres((1..=8).collect()), Controller::default());
    }
}
