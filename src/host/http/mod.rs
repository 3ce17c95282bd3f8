//! HTTP/1.1 on the daemons' Slurm ports, as in Slurm 25.11 and later.
//!
//! The first four bytes tell the protocols apart: read as a frame length, the start of every HTTP
//! method exceeds the frame limit. A connection carries one request, which has no body.

mod message;
mod server;
mod stream;

pub(crate) use message::{Request, Response};
pub(crate) use server::{is_method, serve};

/// Whether flurmctld and flurmd answer HTTP (`CommunicationParameters=disable_http`).
pub(crate) fn is_enabled(conf: &flurm_conf::Conf) -> bool {
    !conf.communication_parameters.has("disable_http")
}
