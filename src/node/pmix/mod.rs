//! PMIx data exchange between the nodes of a step: fences and direct modex requests.
//!
//! Consumes events of the local PMIx server and messages of other nodes, and produces [`Action`]s. The
//! first participating node gathers a fence's contributions and broadcasts the result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::record;

pub mod relay;

/// Prefix of a step's forwarding address; the job and step IDs follow.
const ADDRESS: &str = "flurm.pmix.";
/// The variable of [`transport_key`].
pub const TRANSPORT_KEY: &str = "OMPI_MCA_orte_precondition_transports";
const MESSAGE_KIND: [u8; 6] = *b"FLMPMX";
const MESSAGE_FORMAT: u16 = 1;
/// Maximum data of a fence: 16 KiB for each of 32,768 ranks.
pub const FENCE_BYTES_MAX: usize = 512 << 20;

/// Identifies a fence by its sorted ranks (empty for all) and a sequence number for that set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fence {
    ranks: Vec<u32>,
    round: u32,
}

/// A message between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerMessage {
    /// A node's tasks have entered a fence.
    Reached {
        /// The fence.
        fence: Fence,
        /// The sender's index in the step.
        node: u32,
        /// The sender's contribution.
        #[serde(with = "flurm_base::codec::bytes")]
        data: Vec<u8>,
    },
    /// The fence is complete.
    Passed {
        /// The fence.
        fence: Fence,
        /// All contributions; `None` if they are too large.
        #[serde(with = "flurm_base::codec::optional_bytes")]
        data: Option<Vec<u8>>,
    },
    /// Direct modex request for one task's data.
    Wanted {
        /// The requester's index in the step.
        node: u32,
        /// The requester's request ID.
        ticket: u64,
        /// The task's rank.
        rank: u32,
    },
    /// Direct modex response.
    Given {
        /// The requester's request ID.
        ticket: u64,
        /// The task's data, if any.
        data: Option<Vec<u8>>,
    },
}

impl PeerMessage {
    /// Encodes the message.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(MESSAGE_KIND, MESSAGE_FORMAT, self)
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// The record is corrupt or has another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(MESSAGE_KIND, MESSAGE_FORMAT, bytes)
    }
}

/// Returns a step's address for `REQUEST_FORWARD_DATA`.
pub fn address(job: u32, step: u32) -> String {
    format!("{ADDRESS}{job}.{step}")
}

/// Returns whether a `NAME=value` entry of the node daemon's environment reaches the PMIx server.
pub fn is_library_variable(entry: &str) -> bool {
    ["LD_LIBRARY_PATH=", "PMIX_", "HWLOC_"].iter().any(|start| entry.starts_with(start))
}

/// Returns the entry by which PSM2 tells the steps on an Omni-Path adapter apart.
pub fn transport_key(job: u32, step: u32) -> String {
    format!("{TRANSPORT_KEY}={job:08x}{step:08x}-{job:08x}{step:08x}")
}

/// Parses an [`address`] or a [`relay::address`] into job and step IDs; `None` for any other.
pub fn addressee(address: &str) -> Option<(u32, u32)> {
    let ids = address.strip_prefix(ADDRESS).or_else(|| address.strip_prefix(relay::ADDRESS))?;
    let (job, step) = ids.split_once('.')?;
    Some((job.parse().ok()?, step.parse().ok()?))
}

/// I/O that the caller must perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Complete a request of the local PMIx server.
    Answer {
        /// The server's request ID.
        ticket: u64,
        /// The result; `None` on failure.
        data: Option<Vec<u8>>,
    },
    /// Request a local task's data from the server and pass it to [`Exchange::on_found`].
    Find {
        /// Our request ID.
        ticket: u64,
        /// The task's rank.
        rank: u32,
    },
    /// Send a message to another node.
    Tell {
        /// The node's index in the step.
        node: u32,
        /// The message.
        word: PeerMessage,
    },
}

/// Exchange state of one node.
#[derive(Clone, Debug)]
pub struct Exchange {
    node: u32,
    /// The tasks of each node.
    ranks: Vec<Vec<u32>>,
    /// Number of fences so far for each set of ranks.
    rounds: BTreeMap<Vec<u32>, u32>,
    /// Incomplete fences.
    open: BTreeMap<Fence, PendingFence>,
    /// Requesting node and its request ID for each pending lookup, by our request ID.
    lookups: BTreeMap<u64, (u32, u64)>,
    last: u64,
    /// Results of fences with their receivers, if the caller broadcasts them itself.
    broadcasts: Option<Vec<(Vec<u32>, PeerMessage)>>,
}

#[derive(Clone, Debug, Default)]
struct PendingFence {
    /// The local server's request ID.
    ticket: Option<u64>,
    /// Contributions by node; filled only on the gathering node.
    parts: BTreeMap<u32, Vec<u8>>,
}

impl Exchange {
    /// Creates the state of `node`. `ranks` lists the tasks of each node.
    pub fn new(node: u32, ranks: Vec<Vec<u32>>) -> Self {
        Self {
            node,
            ranks,
            rounds: BTreeMap::new(),
            open: BTreeMap::new(),
            lookups: BTreeMap::new(),
            last: 0,
            broadcasts: None,
        }
    }

    /// Keeps the result of a fence for [`Self::take_broadcasts`], instead of copying it into an
    /// [`Action::Tell`] for each node.
    #[must_use]
    pub fn with_broadcasts(self) -> Self {
        Self { broadcasts: Some(Vec::new()), ..self }
    }

    /// Returns the messages to broadcast, each with its receivers.
    pub fn take_broadcasts(&mut self) -> Vec<(Vec<u32>, PeerMessage)> {
        self.broadcasts.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the participating nodes in index order.
    fn nodes(&self, fence: &Fence) -> Vec<u32> {
        let takes_part = |ranks: &Vec<u32>| {
            fence.ranks.is_empty()
                || ranks.iter().any(|rank| fence.ranks.binary_search(rank).is_ok())
        };
        let nodes = (0..).zip(&self.ranks).filter(|(_, ranks)| takes_part(ranks));
        nodes.map(|(node, _)| node).collect()
    }

    /// Handles a fence that all participating local tasks have entered.
    pub fn on_fence(&mut self, ticket: u64, mut ranks: Vec<u32>, data: Vec<u8>) -> Vec<Action> {
        ranks.sort_unstable();
        ranks.dedup();
        let round = self.rounds.entry(ranks.clone()).or_default();
        *round += 1;
        let fence = Fence { ranks, round: *round };
        self.open.entry(fence.clone()).or_default().ticket = Some(ticket);
        match self.nodes(&fence).first() {
            Some(first) if *first != self.node => {
                let word = PeerMessage::Reached { fence, node: self.node, data };
                vec![Action::Tell { node: *first, word }]
            }
            Some(_) | None => self.reached(fence, self.node, data),
        }
    }

    fn reached(&mut self, fence: Fence, node: u32, data: Vec<u8>) -> Vec<Action> {
        let nodes = self.nodes(&fence);
        let pending = self.open.entry(fence.clone()).or_default();
        pending.parts.insert(node, data);
        if nodes.iter().any(|node| !pending.parts.contains_key(node)) {
            return Vec::new();
        }
        let bytes: usize = pending.parts.values().map(Vec::len).sum();
        let parts: Vec<_> = std::mem::take(&mut pending.parts).into_values().collect();
        let data = (bytes <= FENCE_BYTES_MAX).then(|| parts.concat());
        let others = nodes.into_iter().filter(|node| *node != self.node);
        let word = PeerMessage::Passed { fence: fence.clone(), data: data.clone() };
        let mut actions = Vec::new();
        match &mut self.broadcasts {
            Some(broadcasts) => broadcasts.push((others.collect(), word)),
            None => actions.extend(others.map(|node| Action::Tell { node, word: word.clone() })),
        }
        actions.extend(self.passed(&fence, data));
        actions
    }

    fn passed(&mut self, fence: &Fence, data: Option<Vec<u8>>) -> Option<Action> {
        let ticket = self.open.remove(fence)?.ticket?;
        Some(Action::Answer { ticket, data })
    }

    /// Handles the server's request for a remote task's data.
    pub fn on_fetch(&mut self, ticket: u64, rank: u32) -> Action {
        let node = (0..).zip(&self.ranks).find(|(_, ranks)| ranks.contains(&rank));
        match node {
            Some((node, _)) if node != self.node => {
                Action::Tell { node, word: PeerMessage::Wanted { node: self.node, ticket, rank } }
            }
            Some(_) | None => Action::Answer { ticket, data: None },
        }
    }

    /// Handles the server's response to [`Action::Find`].
    pub fn on_found(&mut self, ticket: u64, data: Option<Vec<u8>>) -> Option<Action> {
        let (node, ticket) = self.lookups.remove(&ticket)?;
        Some(Action::Tell { node, word: PeerMessage::Given { ticket, data } })
    }

    /// Handles a message from another node.
    pub fn on_word(&mut self, word: PeerMessage) -> Vec<Action> {
        match word {
            PeerMessage::Reached { fence, node, data } => self.reached(fence, node, data),
            PeerMessage::Passed { fence, data } => self.passed(&fence, data).into_iter().collect(),
            PeerMessage::Wanted { node, ticket, rank } => {
                self.last += 1;
                self.lookups.insert(self.last, (node, ticket));
                vec![Action::Find { ticket: self.last, rank }]
            }
            PeerMessage::Given { ticket, data } => vec![Action::Answer { ticket, data }],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes() -> [Exchange; 3] {
        [0, 1, 2].map(|node| Exchange::new(node, vec![vec![0, 1], vec![2], vec![3]]))
    }

    /// Delivers messages until none remain; returns the other actions by node.
    fn deliver_all(nodes: &mut [Exchange], from: u32, actions: Vec<Action>) -> Vec<(u32, Action)> {
        let mut due: Vec<(u32, Action)> =
            actions.into_iter().map(|action| (from, action)).collect();
        let mut rest = Vec::new();
        while let Some((at, action)) = due.pop() {
            let Action::Tell { node, word } = action else {
                rest.push((at, action));
                continue;
            };
            let word = PeerMessage::decode(&word.encode()).unwrap();
            let actions = nodes[node as usize].on_word(word);
            due.extend(actions.into_iter().map(|action| (node, action)));
        }
        rest.sort_by_key(|(node, _)| *node);
        rest
    }

    fn answer(ticket: u64, data: &[u8]) -> Action {
        Action::Answer { ticket, data: Some(data.to_vec()) }
    }

    #[test]
    fn a_fence_joins_what_all_nodes_have_put() {
        let mut nodes = nodes();
        for round in 1..3 {
            for (node, data) in [(2, b"c"), (0, b"a")] {
                let actions = nodes[node as usize].on_fence(round, vec![], data.to_vec());
                assert_eq!(deliver_all(&mut nodes, node, actions), []);
            }
            let actions = nodes[1].on_fence(round, vec![], b"b".to_vec());
            let expected = [0, 1, 2].map(|node| (node, answer(round, b"abc")));
            assert_eq!(deliver_all(&mut nodes, 1, actions), expected);
        }
    }

    #[test]
    fn a_fence_of_some_tasks_concerns_their_nodes_only() {
        let mut nodes = nodes();
        let actions = nodes[2].on_fence(5, vec![3, 2], b"c".to_vec());
        assert_eq!(deliver_all(&mut nodes, 2, actions), []);
        let actions = nodes[1].on_fence(6, vec![2, 3], b"b".to_vec());
        assert_eq!(
            deliver_all(&mut nodes, 1, actions),
            [(1, answer(6, b"bc")), (2, answer(5, b"bc"))]
        );
        let actions = nodes[0].on_fence(7, vec![1, 0], b"a".to_vec());
        assert_eq!(actions, [answer(7, b"a")], "alone");
    }

    #[test]
    fn what_one_task_has_put_is_fetched_from_its_node() {
        let mut nodes = nodes();
        let requested = nodes[0].on_fetch(9, 2);
        let found = deliver_all(&mut nodes, 0, vec![requested]);
        let [(1, Action::Find { ticket, rank: 2 })] = found.as_slice() else { panic!("{found:?}") };
        let response = nodes[1].on_found(*ticket, Some(b"x".to_vec())).unwrap();
        assert_eq!(deliver_all(&mut nodes, 1, vec![response]), [(0, answer(9, b"x"))]);
        assert_eq!(nodes[1].on_found(*ticket, None), None, "answered once");
        assert_eq!(nodes[0].on_fetch(9, 77), Action::Answer { ticket: 9, data: None });
    }

    #[test]
    fn an_address_names_its_step() {
        assert_eq!(addressee(&address(7, 2)), Some((7, 2)));
        assert_eq!(addressee("/x/sock.pmi2.7.2"), None);
    }
}
