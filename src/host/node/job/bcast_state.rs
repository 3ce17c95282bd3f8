//! State of the sbcast transfers to this node.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_rt::Child;
use flurm_wire::StepId;
use flurm_wire::records::{SbcastBody, SbcastCredential};

/// Job, UID and destination path.
type Key = (JobId, u32, String);

/// A file that is being written.
pub(super) struct Transfer<C: Child> {
    pub(super) writer: C,
    pub(super) pipe: C::Pipe,
    pub(super) blocks: u32,
    pub(super) last_block_at: Time,
    pub(super) verified: Verified,
}

/// A verified credential and its body.
#[derive(Clone)]
pub(super) struct Verified {
    pub(super) credential: SbcastCredential,
    pub(super) body: SbcastBody,
}

/// An executable sent with `--send-libs`.
pub(super) struct Program {
    pub(super) path: String,
    pub(super) verified: Verified,
}

impl Program {
    /// Returns the directory of its shared libraries.
    pub(super) fn libraries(&self) -> String {
        format!("{}_libs", self.path)
    }
}

/// Active transfers, and executables received with `--send-libs`.
pub(crate) struct Broadcasts<C: Child> {
    pub(super) transfers: BTreeMap<Key, Transfer<C>>,
    pub(super) programs: Vec<Program>,
}

impl<C: Child> Default for Broadcasts<C> {
    fn default() -> Self {
        Self { transfers: BTreeMap::new(), programs: Vec::new() }
    }
}

impl<C: Child> Broadcasts<C> {
    /// Looks up a credential that was already verified.
    pub(super) fn known(&self, credential: &SbcastCredential) -> Option<Verified> {
        let of_files = self.transfers.values().map(|transfer| &transfer.verified);
        let mut all = of_files.chain(self.programs.iter().map(|program| &program.verified));
        all.find(|verified| verified.credential == *credential).cloned()
    }

    /// Returns the executables sent for a step, which has a single owner.
    pub(super) fn programs(&self, step: StepId) -> impl Iterator<Item = &Program> {
        self.programs.iter().filter(move |program| {
            let own = program.verified.body.step();
            (own.job_id, own.step_id) == (step.job_id, step.step_id)
        })
    }
}
