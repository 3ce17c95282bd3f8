//! State of the sbcast transfers to this node. Its lock is never held across an await.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId};
use flurm_rt::Env;
use flurm_wire::StepId;
use flurm_wire::records::{SbcastBody, SbcastCredential};

use crate::node::job::bcast_writer::Writer;

/// Maximum concurrent transfers. Each may occupy one of the node daemon's connections.
const TRANSFERS_MAX: usize = 128;
/// Maximum concurrent transfers of one user, whose stalled ones must leave room for others.
const TRANSFERS_OF_USER_MAX: usize = 64;
/// Maximum executables tracked for `--send-libs`; the oldest is evicted.
const PROGRAMS_MAX: usize = 1_000;

/// Job, UID and destination path.
pub(super) type Key = (JobId, u32, String);

/// A file that is being written. Dropping it aborts the transfer.
pub(super) struct Transfer<E: Env> {
    pub(super) writer: Writer<E>,
    /// Number of blocks received.
    pub(super) blocks: u32,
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
pub(crate) struct Broadcasts<E: Env> {
    pub(super) transfers: BTreeMap<Key, Transfer<E>>,
    programs: Vec<Program>,
    /// Number of transfers begun.
    begun: u64,
}

impl<E: Env> Default for Broadcasts<E> {
    fn default() -> Self {
        Self { transfers: BTreeMap::new(), programs: Vec::new(), begun: 0 }
    }
}

impl<E: Env> Broadcasts<E> {
    /// Looks up a credential that was already verified.
    pub(super) fn known(&self, credential: &SbcastCredential) -> Option<Verified> {
        let active = self.transfers.values().filter(|transfer| !transfer.writer.has_ended());
        let of_files = active.map(|transfer| &transfer.verified);
        let mut all = of_files.chain(self.programs.iter().map(|program| &program.verified));
        all.find(|verified| verified.credential == *credential).cloned()
    }

    /// Aborts any earlier transfer of `key`, and returns a number for a new one; `None` at a limit.
    pub(super) fn make_room(&mut self, key: &Key) -> Option<u64> {
        self.transfers.retain(|other, transfer| other != key && !transfer.writer.has_ended());
        let of_user = self.transfers.keys().filter(|(_, uid, _)| *uid == key.1).count();
        self.begun += 1;
        (self.transfers.len() < TRANSFERS_MAX && of_user < TRANSFERS_OF_USER_MAX)
            .then_some(self.begun)
    }

    /// Whether any file is being written.
    pub(crate) fn is_busy(&self) -> bool {
        self.transfers.values().any(|transfer| !transfer.writer.has_ended())
    }

    /// Records an executable whose libraries follow.
    pub(super) fn add_program(&mut self, program: Program) {
        if self.programs.len() >= PROGRAMS_MAX {
            self.programs.remove(0);
        }
        self.programs.push(program);
    }

    /// Returns the executables sent for a step, which has a single owner.
    pub(super) fn programs(&self, step: StepId) -> impl Iterator<Item = &Program> {
        self.programs.iter().filter(move |program| {
            let own = program.verified.body.step();
            (own.job_id, own.step_id) == (step.job_id, step.step_id)
        })
    }

    /// Aborts the transfers of an attempt that has ended, without waiting for their writers to exit.
    pub(crate) fn abort(&mut self, job: JobId, attempt: AttemptId) {
        // A credential before 25.11 names no attempt, which reads as 0.
        let continues = |verified: &Verified| {
            let step = verified.body.step();
            step.job_id != job.0 || attempt.0 < step.sluid
        };
        self.transfers.retain(|_, transfer| continues(&transfer.verified));
        self.programs.retain(|program| continues(&program.verified));
    }
}
