//! The authorization rules for the RPCs of controllers, node daemons and step daemons.
//!
//! A daemon looks up the [`Rule`] of a request before it dispatches it, and refuses a request that
//! has none. A rule that depends on a job or another object names the [`Check`] that the request's
//! handler performs.

mod rule;
pub mod stepd;
mod table;
#[cfg(test)]
mod tests;

pub use rule::{Check, Endpoint, Level, Private, PrivilegedOption, Rule, Senders};
