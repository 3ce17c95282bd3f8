//! The differences between Slurm's state and its import.

use std::collections::BTreeMap;

/// Why a saved record cannot be imported.
#[derive(Debug, thiserror::Error)]
pub(super) enum Loss {
    #[error("{0}")]
    Damaged(&'static str),
    #[error("{0}")]
    Unsupported(&'static str),
    #[error(transparent)]
    File(#[from] crate::slurm_state::StateError),
    #[error("its node {0} is not in slurm.conf")]
    UnknownNode(String),
    #[error("its partition {0} does not exist")]
    UnknownPartition(String),
    #[error("uid {0} is unknown")]
    UnknownUser(u32),
    #[error("its group {0} is unknown on this host")]
    UnknownGroup(String),
    #[error("its node list is invalid: {0}")]
    NodeList(#[from] flurm_base::hostlist::Error),
    #[error("the associations in {} are inconsistent", crate::slurm_state::file::ASSOC_MGR)]
    Inconsistent,
    #[error("{0}")]
    Refused(String),
}

/// The consequence of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something cannot be carried. The import needs the administrator's consent.
    Lost,
    /// It is carried, with a difference.
    Changed,
}

/// Findings, grouped by cause so that a thousand similar jobs make one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings(BTreeMap<(Severity, String), Vec<String>>);

impl Findings {
    /// Notes that `subject`, such as `job 7`, cannot be carried.
    pub fn lost(&mut self, subject: impl Into<String>, cause: impl ToString) {
        self.0.entry((Severity::Lost, cause.to_string())).or_default().push(subject.into());
    }

    /// Notes that `subject` is carried with a difference.
    pub fn changed(&mut self, subject: impl Into<String>, difference: impl Into<String>) {
        self.0.entry((Severity::Changed, difference.into())).or_default().push(subject.into());
    }

    /// Each cause with its subjects, losses first. The texts may contain users' text.
    pub fn iter(&self) -> impl Iterator<Item = (Severity, &str, &[String])> {
        self.0.iter().map(|((severity, cause), subjects)| (*severity, &cause[..], &subjects[..]))
    }

    /// The number of subjects that cannot be carried.
    pub fn lost_count(&self) -> usize {
        let lost = self.iter().filter(|(severity, ..)| *severity == Severity::Lost);
        lost.map(|(_, _, subjects)| subjects.len()).sum()
    }
}

impl From<flurm_model::Refusal> for Loss {
    fn from(refusal: flurm_model::Refusal) -> Self {
        Self::Refused(match refusal.text.is_empty() {
            true => flurm_wire::Errno(refusal.errno.0).to_string(),
            false => refusal.text,
        })
    }
}
