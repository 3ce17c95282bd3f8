//! Frames, headers and authentication blocks.

pub mod auth;
pub mod frame;
pub mod hash;
pub mod header;
pub mod persist;
pub mod stream;
pub mod token;
