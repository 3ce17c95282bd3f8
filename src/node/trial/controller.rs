//! A node's record of its controller: the kind, the release and the TRES.

use flurm_wire::Release;
use flurm_wire::records::TresRecord;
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
    /// ID, type and name of each TRES, in the order of Slurm's usage arrays. Empty if they are
    /// unknown or, for flurmctld, static.
    tres: Vec<(u32, Option<String>, Option<String>)>,
}

impl Controller {
    /// A slurmctld whose TRES are not known yet.
    pub const fn of_slurm(release: Release) -> Self {
        Self { slurmctld: Some(release.version()), tres: Vec::new() }
    }

    /// The release of slurmctld; `None` for flurmctld.
    pub fn slurmctld(&self) -> Option<Release> {
        self.slurmctld.and_then(Release::from_version)
    }

    /// Sets the TRES from the answer to a registration.
    #[must_use]
    pub fn with_tres(mut self, list: &[TresRecord]) -> Self {
        let is_static = list.iter().map(|tres| tres.id).eq(1..=STATIC_TRES);
        let list = if is_static && self.slurmctld.is_none() { &[] } else { list };
        self.tres = list.iter().map(|it| (it.id, it.r#type.clone(), it.name.clone())).collect();
        self
    }

    /// The TRES IDs; `None` until slurmctld has sent them.
    pub fn tres_ids(&self) -> Option<Vec<u32>> {
        match (self.tres.is_empty(), self.slurmctld) {
            (false, _) => Some(self.tres.iter().map(|(id, ..)| *id).collect()),
            (true, None) => Some((1..=STATIC_TRES).collect()),
            (true, Some(_)) => None,
        }
    }

    /// The TRES with their names; `None` if they are unknown or flurmctld's static ones.
    pub fn tres_list(&self) -> Option<Vec<TresRecord>> {
        let record = |(id, r#type, name)| TresRecord { id, r#type, name, ..TresRecord::default() };
        (!self.tres.is_empty()).then(|| self.tres.iter().cloned().map(record).collect())
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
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
        let list: Vec<_> = (1..=8).map(|id| TresRecord { id, ..TresRecord::default() }).collect();
        let known = slurm.with_tres(&list);
        assert_eq!(known.tres_ids(), Controller::default().tres_ids());
        assert_eq!(Controller::decode(&known.encode()), Ok(known));
        assert_eq!(Controller::default().with_tres(&list), Controller::default());
    }
}
