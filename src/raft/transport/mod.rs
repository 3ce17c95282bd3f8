//! Connections and messages between members.

pub(crate) mod describe;
pub(crate) mod frame;
pub(crate) mod handshake;
pub(crate) mod link;
pub(crate) mod links;
pub(crate) mod message;
pub(crate) mod network;
pub(crate) mod server;
