//! The request path: decode, look up, decide, commit, reply.
#![expect(clippy::result_large_err, reason = "the error is the reply, which is moved anyway")]

pub(crate) mod admission;
pub(crate) mod allocations;
pub(crate) mod decide;
mod dispatch;
pub(crate) mod error;
mod execute;
pub(crate) mod forward;
pub(crate) mod job_submit;
mod job_submit_lua;
mod leadership;
mod local;
pub(crate) mod lookup;
mod lost_steps;
pub(crate) mod many;
pub(crate) mod node_addresses;
pub(crate) mod read;
mod remote_client;
pub(crate) mod reply;
mod respond;
mod resume;
pub(crate) mod route;
pub(crate) mod session;
pub(crate) mod sibling;
mod submit_host;
pub(crate) mod token_request;
