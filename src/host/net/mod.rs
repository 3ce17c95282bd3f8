//! Framing, RPC clients and controller addresses.

pub(crate) mod addresses;
mod budget;
pub(crate) mod client;
pub(crate) mod controllers;
pub(crate) mod frame_io;
pub(crate) mod incoming;
pub(crate) mod local_server;
pub(crate) mod peer_addresses;
pub(crate) mod rpc;
pub(crate) mod sessions;
pub(crate) mod signal_tag;
