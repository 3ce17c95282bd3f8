//! Connections and messages between members.

pub(crate) mod cipher;
pub(crate) mod describe;
mod error;
pub(crate) mod frame;
pub(crate) mod handshake;
pub(crate) mod incoming;
pub(crate) mod link;
pub(crate) mod links;
pub(crate) mod message;
pub(crate) mod network;
pub(crate) mod pending;
pub(crate) mod server;
#[cfg(test)]
mod tests;
