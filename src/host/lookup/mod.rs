//! Cached and time-limited lookups of host names, users and groups.

mod cache;
pub(crate) mod hosts;
mod retained;
mod users;

pub(crate) use hosts::{Resolver, is_literal};
pub(crate) use users::Users;
