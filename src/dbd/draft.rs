//! The uncommitted changes of one connection.
//!
//! sacctmgr shows the result of its requests and asks before it commits. No lock is held meanwhile:
//! the requests change a private copy of the catalog, and run again at the commit.

use std::sync::Arc;

use flurm_store::Tx;
use flurm_wire::{DbdMessage, Errno, Registry};

use crate::cost::{Allowance, OpenTransactions, Reservation, USER_REQUEST_BYTES_MAX};
use crate::{Catalog, Context, Refusal, Rules, history};

/// Size limit of the requests in an operator's transaction.
const OPERATOR_BYTES_MAX: usize = 256 << 20;
/// Job modifications in another user's transaction. Each can rewrite many rows at the commit.
const USER_JOB_CHANGES_MAX: usize = 8;
/// Requests of an operator's transaction after which only the commit measures the hierarchy.
/// `sacctmgr load` sends a request for each line.
const OPERATOR_MEASURED_MAX: usize = 4;

/// The requests of an open transaction, and the catalog that they result in.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    catalog: Option<Catalog>,
    requests: Vec<DbdMessage>,
    bytes: usize,
    is_lost: bool,
    rules: Rules,
    open: OpenTransactions,
    reservations: Vec<Arc<Reservation>>,
}

impl Draft {
    /// Replaces a draft that a failure of the store has consumed. If it had requests, the commit
    /// fails instead of applying only those that follow.
    pub fn lost(had_requests: bool) -> Self {
        Self { is_lost: had_requests, ..Self::default() }
    }

    /// Makes further changes share their user's allowance with the other transactions in `open`.
    #[must_use]
    pub fn among(self, open: &OpenTransactions) -> Self {
        Self { open: open.clone(), ..self }
    }

    /// Sets the rules of the next transaction. An open one keeps those that it began with.
    #[must_use]
    pub fn with_rules(self, rules: Rules) -> Self {
        if self.is_open() { self } else { Self { rules, ..self } }
    }

    /// The rules with which the transaction must be committed.
    pub const fn rules(&self) -> Rules {
        self.rules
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
        self.try_change(cx, committed, tx, request).transpose()
    }

    fn try_change(
        &mut self,
        cx: &Context<'_>,
        committed: &Catalog,
        tx: &mut dyn Tx,
        request: &DbdMessage,
    ) -> Result<Option<DbdMessage>, Refusal> {
        let allowance = Allowance::load(cx, committed, tx)?;
        let meter = &mut self.open.meter(cx.caller.uid, &allowance);
        let mut catalog = self.catalog(committed).clone();
        let result = match catalog.change_metered(cx, tx, request, meter, self.rules) {
            Some(result) => Some(result.map(|it| (it.reply, !it.transactions.is_empty()))),
            None => history::change_metered(cx, &catalog, tx, request, false, meter),
        };
        let reply = match result.transpose()? {
            Some((reply, true)) => reply,
            unchanged => return Ok(unchanged.map(|(reply, _)| reply)),
        };
        // The commit would fail as well, but not every sacctmgr reports that.
        if let Err(error) = catalog.clone().admit_write() {
            return Err(Refusal::new(Errno::SLURM_ERROR, error.to_string()));
        }
        let bytes = request.to_bytes(cx.caller.release()).len();
        let is_operator = committed.is_operator(cx.caller);
        self.check_size(request, bytes, is_operator)?;
        meter.charge(allowance.request_price(bytes))?;
        if !is_operator || self.requests.len() < OPERATOR_MEASURED_MAX {
            meter.charge(catalog.derived_growth(self.catalog(committed)))?;
        }
        let reservation = self.open.reserve(cx.caller.uid, &allowance, meter.spent())?;
        self.reservations.push(Arc::new(reservation));
        self.requests.push(request.clone());
        (self.catalog, self.bytes) = (Some(catalog), self.bytes + bytes);
        Ok(Some(reply))
    }

    fn check_size(
        &self,
        request: &DbdMessage,
        bytes: usize,
        is_operator: bool,
    ) -> Result<(), Refusal> {
        let modifies_jobs = |request: &DbdMessage| matches!(request, DbdMessage::DbdModifyJob(_));
        let job_changes = || self.requests.iter().filter(|it| modifies_jobs(it)).count();
        if !is_operator && modifies_jobs(request) && job_changes() >= USER_JOB_CHANGES_MAX {
            let text = format!("commit after at most {USER_JOB_CHANGES_MAX} job modifications");
            return Err(Refusal::new(Errno::SLURM_ERROR, text));
        }
        let bytes_max = if is_operator { OPERATOR_BYTES_MAX } else { USER_REQUEST_BYTES_MAX };
        if self.bytes + bytes > bytes_max {
            let text =
                format!("the transaction exceeds {} MiB; commit it in parts", bytes_max >> 20);
            return Err(Refusal::new(Errno::SLURM_ERROR, text));
        }
        Ok(())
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
