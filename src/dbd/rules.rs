//! The generations of the rules for sacctmgr's changes.
//!
//! Embedded stores of different releases apply the same commits and must stay equal, so the
//! [`Operation`](crate::write::Operation) of a commit names its rules.

/// The rules by which requests change the catalog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rules {
    /// Those of cluster versions up to 21.
    #[default]
    Original,
    /// Those of slurmdbd 26.05, from cluster version 22 on.
    Revised,
    /// With the corrections of slurmdbd 26.11, from cluster version 28 on.
    Corrected,
}
