//! A leader's decision on a request, as its receipt stores it: the cluster version, then the
//! compressed encoding in that format.

use std::borrow::Cow;

use flurm_base::codec;
use flurm_ctld::{Gather, ReplyKind};
use flurm_model::Command;
use serde::{Deserialize, Serialize};

/// The highest compression ratio of LZ4, which bounds the length that a damaged plan can claim.
const RATIO_MAX: usize = 256;

/// Everything that another leader needs to complete and answer a request. Stored: append new
/// variants.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Plan<'a> {
    /// One command, which the opening entry holds.
    One {
        kind: ReplyKind,
        /// The text of the job_submit plugins for the user.
        user_message: Option<String>,
        /// The privileged changes of those plugins, to be committed if the command succeeds.
        second: Option<Box<Command>>,
    },
    /// Independent commands.
    Many { gather: Cow<'a, Gather>, commands: Cow<'a, [Command]> },
    /// A configuration, which the nodes must then load.
    Reconfigure,
    /// Resets of usage, after which the leader reads the accounting tables.
    AccountingUpdate,
    /// `scontrol notify`, which is sent after the opening entry and never again.
    Notify,
    /// `flurm conf rollback`, with its reply as JSON.
    Rollback(String),
    /// `flurm node`. The index of a command is that of its node among the sorted names.
    Nodes,
}

impl Plan<'_> {
    pub(super) fn encode(&self, version: u8) -> Vec<u8> {
        let encoded = codec::in_version(version, || codec::encode(self));
        [&[version][..], &lz4_flex::block::compress_prepend_size(&encoded)].concat()
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (version, packed) = bytes.split_first()?;
        let (length, block) = lz4_flex::block::uncompressed_size(packed).ok()?;
        let encoded =
            lz4_flex::block::decompress(block, length.min(block.len() * RATIO_MAX)).ok()?;
        codec::decode_version(*version, &encoded).ok()
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::{JobId, Time};
    use flurm_model::{Actor, Operation};

    use super::*;

    #[test]
    fn a_plan_of_version_21_is_read() {
        let kind = ReplyKind::Reserved("r".into());
        let expected = Plan::One { kind, user_message: None, second: None };
        let bytes = [21, 6, 0, 0, 0, 0x60, 0, 9, 1, b'r', 0, 0];
        assert_eq!(Plan::decode(&bytes), Some(expected));
        assert!((0..bytes.len()).all(|length| Plan::decode(&bytes[..length]).is_none()));
    }

    #[test]
    fn a_signal_to_many_jobs_takes_a_few_bytes_for_each() {
        let jobs: Vec<JobId> = (1_000_000..1_010_000).map(JobId).collect();
        let (at, by) = (Time::from_micros(1 << 50), Actor { uid: 70_000, privileged: false });
        let commands =
            jobs.iter().map(|&job| Operation::Kill { job, by, signal: 10, flags: 1 }.at(at));
        let plan =
            Plan::Many { commands: commands.collect(), gather: Cow::Owned(Gather::Killed(jobs)) };
        let bytes = plan.encode(21);
        assert!(bytes.len() < 12 * 10_000, "{}", bytes.len());
        assert!(Plan::decode(&bytes) == Some(plan));
    }
}
