//! The request path: decode, look up, decide, commit, reply.

pub(crate) mod allocations;
pub(crate) mod dispatch;
pub(crate) mod forward;
pub(crate) mod job_submit;
mod job_submit_lua;
pub(crate) mod lookup;
pub(crate) mod node_addresses;
pub(crate) mod reply;
mod respond;
pub(crate) mod session;
mod submit_host;
pub(crate) mod token_request;
