//! HTTP/1.1 on the daemons' Slurm ports, as in Slurm 25.11 and later.
//!
//! The first four bytes tell the protocols apart: read as a frame length, the start of every HTTP
//! method exceeds the frame limit. A connection carries one request, which has no body.

mod message;
mod server;
mod stream;

pub(crate) use message::{Request, Response};
pub(crate) use server::{is_method, serve};
