//! Framing, RPC clients and controller addresses.

pub(crate) mod addresses;
pub mod client;
pub(crate) mod controllers;
pub(crate) mod frame_io;
pub(crate) mod rpc;
pub(crate) mod sessions;
