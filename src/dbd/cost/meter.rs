//! The running cost of a transaction, and the prices of its parts.

use flurm_wire::Errno;
use serde::Serialize;

use super::allowance::REFILL_HOURS;
use crate::Refusal;

/// The price of a row besides its text.
pub(crate) const ROW_BYTES: usize = 64;
/// The price of an entity besides its text: its row, its struct and its index entries.
const ENTITY_BYTES: usize = 256;
/// The price of each entry that a linear search visits.
const SEARCH_BYTES: usize = 4;
/// Size limit of the lines in the reply to a change.
const REPLY_BYTES_MAX: usize = 32 << 20;

/// The refusal of a request that exceeds a limit.
pub(crate) fn too_large(text: impl Into<String>) -> Refusal {
    Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, text)
}

/// Counts bytes up to a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meter {
    spent: usize,
    limit: usize,
    /// The limit of a caller who has spent nothing.
    capacity: usize,
    /// The bytes of job records that may still be rewritten, which fills the write-ahead log.
    rewritable: usize,
}

impl Meter {
    /// For commits that were accepted before there were prices, and for reports of controllers.
    pub(crate) const fn unlimited() -> Self {
        Self::new(usize::MAX, usize::MAX)
    }

    pub(super) const fn new(limit: usize, capacity: usize) -> Self {
        Self { spent: 0, limit, capacity, rewritable: usize::MAX }
    }

    /// Also limits [`Self::rewrite`]. Only a draft may: a record's size depends on the
    /// `AccountingStoreFlags` at the time that each store applied it.
    pub(crate) const fn for_draft(self) -> Self {
        Self { rewritable: 4 * self.capacity, ..self }
    }

    pub(crate) const fn is_limited(&self) -> bool {
        self.capacity != usize::MAX
    }

    pub(crate) const fn spent(&self) -> usize {
        self.spent
    }

    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Refusal> {
        let spent = self.spent.saturating_add(bytes);
        if spent > self.limit {
            return Err(too_large(format!(
                "the change expands to more than the {} KiB that are left of your write allowance \
                 ({} MiB, renewed over {REFILL_HOURS} hours); change fewer records, use shorter \
                 texts, or try again later",
                self.limit >> 10,
                self.capacity >> 20
            )));
        }
        self.spent = spent;
        Ok(())
    }

    /// Takes back an earlier charge.
    pub(crate) const fn refund(&mut self, bytes: usize) {
        self.spent = self.spent.saturating_sub(bytes);
    }

    /// Charges for an entity of the catalog, which is both in memory and in the store.
    pub(crate) fn entity(&mut self, key: &str, entity: &impl Serialize) -> Result<(), Refusal> {
        let body = serde_json::to_vec(entity).expect("entities have only scalar map keys");
        self.charge(ENTITY_BYTES + 2 * (key.len() + body.len()))
    }

    /// Charges for a search by name, which is quadratic when it is done for each new entry.
    pub(crate) fn search(&mut self, entries: usize) -> Result<(), Refusal> {
        self.charge(entries * SEARCH_BYTES)
    }

    /// Counts a job record that is written again.
    pub(crate) fn rewrite(&mut self, bytes: usize) -> Result<(), Refusal> {
        let text = "the selected job records are too large to change at once; select fewer";
        self.rewritable = self.rewritable.checked_sub(bytes).ok_or_else(|| too_large(text))?;
        Ok(())
    }

    /// Checks the size of a reply, which is not stored and so is not charged.
    pub(crate) fn check_reply(&self, bytes: usize) -> Result<(), Refusal> {
        if bytes <= REPLY_BYTES_MAX || !self.is_limited() {
            return Ok(());
        }
        let most = REPLY_BYTES_MAX >> 20;
        Err(too_large(format!("the list of changes exceeds {most} MiB; change fewer records")))
    }
}
