//! The uncommitted changes of one connection.
//!
//! sacctmgr shows the result of its requests and asks before it commits. No lock is held meanwhile:
//! the requests change a private copy of the catalog, and run again at the commit.

use flurm_store::Tx;
use flurm_wire::{DbdMessage, Errno, Registry};

use crate::{Catalog, Context, Refusal, history};

/// Size limit of the requests in an operator's transaction, and in that of another user.
const OPERATOR_BYTES_MAX: usize = 256 << 20;
const USER_BYTES_MAX: usize = 4 << 20;
/// Job modifications in such a user's transaction. Each can rewrite many rows at the commit.
const USER_JOB_CHANGES_MAX: usize = 8;

/// The requests of an open transaction, and the catalog that they result in.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    catalog: Option<Catalog>,
    requests: Vec<DbdMessage>,
    bytes: usize,
    is_lost: bool,
}

impl Draft {
    /// Replaces a draft that a failure of the store has consumed. If it had requests, the commit
    /// fails instead of applying only those that follow.
    pub fn lost(had_requests: bool) -> Self {
        Self { is_lost: had_requests, ..Self::default() }
    }

    /// Whether the client has made changes that it has not committed.
    pub fn is_open(&self) -> bool {
        self.is_lost || !self.requests.is_empty()
    }

    /// The catalog as this connection sees it.
    pub fn catalog<'a>(&'a self, committed: &'a Catalog) -> &'a Catalog {
        self.catalog.as_ref().unwrap_or(committed)
    }

    /// Adds a request to the transaction and returns its reply; `None` if it is not a change. Does
    /// not write to `tx`.
    pub fn change(
        &mut self,
        cx: &Context<'_>,
        committed: &Catalog,
        tx: &mut dyn Tx,
        request: &DbdMessage,
    ) -> Option<Result<DbdMessage, Refusal>> {
        let mut catalog = self.catalog(committed).clone();
        let result = match catalog.change(cx, tx, request) {
            Some(result) => result.map(|changed| (changed.reply, !changed.transactions.is_empty())),
            None => history::change(cx, &catalog, tx, request, false)?,
        };
        let reply = match result {
            Ok((reply, true)) => reply,
            unchanged => return Some(unchanged.map(|(reply, _)| reply)),
        };
        // The commit would fail as well, but not every sacctmgr reports that.
        if let Err(error) = catalog.clone().admit_write() {
            return Some(Err(Refusal::new(Errno::SLURM_ERROR, error.to_string())));
        }
        let bytes = self.bytes + request.to_bytes(cx.caller.release()).len();
        let is_operator = committed.is_operator(cx.caller);
        let modifies_jobs = |request: &DbdMessage| matches!(request, DbdMessage::DbdModifyJob(_));
        let job_changes = || self.requests.iter().filter(|it| modifies_jobs(it)).count();
        if !is_operator && modifies_jobs(request) && job_changes() >= USER_JOB_CHANGES_MAX {
            let text = format!("commit after at most {USER_JOB_CHANGES_MAX} job modifications");
            return Some(Err(Refusal::new(Errno::SLURM_ERROR, text)));
        }
        let bytes_max = if is_operator { OPERATOR_BYTES_MAX } else { USER_BYTES_MAX };
        if bytes > bytes_max {
            let text =
                format!("the transaction exceeds {} MiB; commit it in parts", bytes_max >> 20);
            return Some(Err(Refusal::new(Errno::SLURM_ERROR, text)));
        }
        self.requests.push(request.clone());
        (self.catalog, self.bytes) = (Some(catalog), bytes);
        Some(Ok(reply))
    }

    /// Ends the transaction and returns its requests.
    pub fn take(&mut self) -> Result<Vec<DbdMessage>, Refusal> {
        match std::mem::take(self) {
            Self { is_lost: true, .. } => Err(Refusal::new(
                Errno::ESLURM_DB_CONNECTION,
                "the database failed; nothing was committed",
            )),
            draft => Ok(draft.requests),
        }
    }
}
