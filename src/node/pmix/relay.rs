//! Carries large PMIx messages between nodes in pieces, and to many nodes through a tree.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::record;

pub(super) const ADDRESS: &str = "flurm.pmix-relay.";
const KIND: [u8; 6] = *b"FLMPMR";
const FORMAT: u16 = 1;
/// The data of one piece.
const PIECE_BYTES: usize = 8 << 20;
/// The most bytes that a node sends directly, for all receivers together.
const DIRECT_BYTES_MAX: usize = 16 << 20;
/// The children of a node in the tree.
const FAN_OUT: usize = 4;

/// Returns a step's address for pieces.
pub fn address(job: u32, step: u32) -> String {
    format!("{ADDRESS}{job}.{step}")
}

/// Returns whether a message of this size goes to each receiver as it is.
pub fn is_direct(bytes: usize, receivers: usize) -> bool {
    bytes.saturating_mul(receivers) <= DIRECT_BYTES_MAX
}

/// Divides the receivers into subtrees: each child, and the nodes that it passes the message to.
pub fn subtrees(receivers: &[u32]) -> impl Iterator<Item = (u32, &[u32])> {
    let subtrees = receivers.chunks(receivers.len().div_ceil(FAN_OUT).max(1));
    subtrees.filter_map(<[u32]>::split_first).map(|(child, rest)| (*child, rest))
}

/// Identifies a message by its sender's index in the step, and a number that the sender uses once.
pub type MessageId = (u32, u64);

/// A part of a message.
#[derive(Debug, Serialize, Deserialize)]
pub struct Piece {
    message: MessageId,
    offset: usize,
    is_last: bool,
    /// The nodes to which the receiver passes the message.
    subtree: Vec<u32>,
    #[serde(with = "flurm_base::codec::bytes")]
    bytes: Vec<u8>,
}

impl Piece {
    /// Encodes the pieces of a message.
    pub fn split(
        message: MessageId,
        bytes: &[u8],
        subtree: &[u32],
    ) -> impl Iterator<Item = Vec<u8>> + Send {
        (0..).step_by(PIECE_BYTES).zip(bytes.chunks(PIECE_BYTES)).map(move |(offset, part)| {
            let (is_last, subtree) = (offset + part.len() == bytes.len(), subtree.to_vec());
            let piece = Self { message, offset, is_last, subtree, bytes: part.to_vec() };
            record::encode(KIND, FORMAT, &piece)
        })
    }

    /// Decodes a piece; `None` for a message of another kind.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        record::decode(KIND, FORMAT, bytes).ok()
    }
}

/// The messages that a node is receiving. A complete one leaves `None`, so that a retry is ignored.
#[derive(Debug, Default)]
pub struct Assembly(BTreeMap<MessageId, Option<BTreeMap<usize, Piece>>>);

impl Assembly {
    /// Adds a piece. Returns the message and the nodes to pass it to, once it is complete.
    pub fn add(&mut self, piece: Piece) -> Option<(Vec<u8>, Vec<u32>)> {
        let slot = self.0.entry(piece.message).or_insert_with(|| Some(BTreeMap::new()));
        let pieces = slot.as_mut()?;
        pieces.insert(piece.offset, piece);
        let last = pieces.values().next_back().filter(|last| last.is_last)?;
        if pieces.len() <= last.offset / PIECE_BYTES {
            return None;
        }
        let (mut whole, mut subtree) = (Vec::new(), Vec::new());
        for piece in slot.take()?.into_values() {
            whole.extend_from_slice(&piece.bytes);
            subtree = piece.subtree;
        }
        Some((whole, subtree))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_delivered_once_whatever_the_order_and_the_retries() {
        let message = b"abc".repeat(PIECE_BYTES);
        let pieces: Vec<_> = Piece::split((1, 1), &message, &[7]).collect();
        let mut assembly = Assembly::default();
        let added =
            [2, 0, 0, 1, 1, 0, 2].map(|at| assembly.add(Piece::decode(&pieces[at]).unwrap()));
        assert!(added[3] == Some((message, vec![7])));
        assert_eq!(added.iter().flatten().count(), 1);
    }

    #[test]
    fn the_tree_reaches_each_node_once_within_a_logarithmic_depth() {
        fn depth(receivers: &[u32], reached: &mut Vec<u32>) -> usize {
            let below = subtrees(receivers).map(|(child, rest)| {
                reached.push(child);
                1 + depth(rest, reached)
            });
            below.max().unwrap_or(0)
        }
        for (count, levels) in [(0, 0), (4, 1), (5, 2), (20, 2), (21, 3), (10_000, 7)] {
            let (receivers, mut reached): (Vec<u32>, _) = ((0..count).collect(), Vec::new());
            assert_eq!(depth(&receivers, &mut reached), levels);
            assert_eq!(reached, receivers);
        }
    }
}
