//! `--cpu-freq` and `CpuFreqDef`: the governor and frequency limits of a step's CPUs.
//!
//! A [`Request`] turns the original state of a kernel cpufreq [`Policy`] into a [`Setting`]. Steps
//! can share a policy, so a node's [`Claims`] decide whose request applies and keep the originals.

mod claims;
mod policy;
mod request;
#[cfg(test)]
mod tests;

pub use self::claims::Claims;
pub use self::policy::{Policy, Setting};
pub use self::request::Request;
pub(crate) use self::request::{VARIABLE, export};
