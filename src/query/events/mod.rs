//! The event stream of `flurm events`, derived from the applied log.
//!
//! Events are not replicated themselves. They are a function of a log entry and the states before
//! and after it, so every replica derives the same ones, and a [`Cursor`] is valid on all of them.

mod buffer;
mod cursor;
mod derive;
mod event;
mod filter;
mod record;
#[cfg(test)]
mod tests;

pub use buffer::{BYTES_MAX, Batch, EVENTS_MAX, EventLog, Reader};
pub use cursor::{Cursor, EventsError, Since};
pub use event::Event;
pub use filter::{Filter, Selection};
pub use record::EventType;
