//! `flurmdbd`.

mod config;

pub use config::{config_reply, retention, settings};
