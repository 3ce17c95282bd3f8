//! The cost of sacctmgr's transactions: the bytes that they expand to in memory, log and store.
//!
//! A handler charges a meter for each row as it builds it, and stops at the caller's limit. That
//! happens twice: in the [`Draft`](crate::Draft), so that nothing too costly is proposed, and at the
//! commit, where the same requests may select more rows. The commit also deducts the cost from the
//! user's allowance, which is in the store and thus the same at every server.
//!
//! All stores must refuse the same commits. A change of a price or a limit therefore needs a new
//! [`Operation`](crate::write::Operation), like any other rule of the applier.

mod allowance;
mod filters;
mod meter;
mod open;

pub(crate) use allowance::Allowance;
pub use filters::check_filters;
pub(crate) use meter::{Meter, ROW_BYTES, too_large};
pub use open::OpenTransactions;
pub(crate) use open::Reservation;

/// Size limit of a request, and of all requests in a transaction, for a user who is no operator.
pub const USER_REQUEST_BYTES_MAX: usize = 4 << 20;
