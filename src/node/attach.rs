//! Messages between the node daemon and a step daemon for `sattach`.
//!
//! The two may run different FLURM versions, so each message carries a format number.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::record;

const ORDER_KIND: [u8; 6] = *b"FLMATO";
const ANSWER_KIND: [u8; 6] = *b"FLMATA";
const FORMAT: u16 = 1;

/// Maximum message size in bytes. The I/O key may be the token of a user in thousands of groups.
pub const BYTES_MAX: usize = 2 << 20;

/// Request to connect another client to the step's standard streams and task exit messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachOrder {
    /// The client's address.
    pub client: IpAddr,
    /// The client's ports for standard I/O.
    pub io_ports: Vec<u16>,
    /// The client's ports for task exit messages.
    pub response_ports: Vec<u16>,
    /// Key that authenticates this node's I/O connection.
    pub io_key: Option<String>,
    /// The client's protocol version.
    pub release: u16,
}

impl AttachOrder {
    /// Selects the client port that node `node_id` uses.
    pub fn port_among(ports: &[u16], node_id: u32) -> Option<u16> {
        ports.get((node_id as usize).checked_rem(ports.len())?).copied()
    }

    /// Encodes the request.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(ORDER_KIND, FORMAT, self)
    }

    /// Decodes a request.
    ///
    /// # Errors
    /// The record is corrupt or has another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(ORDER_KIND, FORMAT, bytes)
    }
}

/// A running task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningTask {
    /// Global task ID.
    pub task: u32,
    /// Process ID.
    pub pid: u32,
    /// Program name as given to srun.
    pub program: String,
}

/// A step daemon's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attached {
    /// Slurm errno; 0 on success.
    pub errno: u32,
    /// Tasks still running. The client is notified when they exit.
    pub tasks: Vec<RunningTask>,
}

impl Attached {
    /// Encodes the reply.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(ANSWER_KIND, FORMAT, self)
    }

    /// Decodes a reply.
    ///
    /// # Errors
    /// The record is corrupt or has another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(ANSWER_KIND, FORMAT, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_and_answers_read_back() {
        let order = AttachOrder {
            client: IpAddr::from([127, 0, 0, 1]),
            io_ports: vec![1, 2],
            response_ports: vec![3],
            io_key: Some("key".into()),
            release: 0x2a00,
        };
        assert_eq!(AttachOrder::decode(&order.encode()), Ok(order.clone()));
        assert!(Attached::decode(&order.encode()).is_err());
        let task = RunningTask { task: 4, pid: 5, program: "sh".into() };
        let answer = Attached { errno: 0, tasks: vec![task] };
        assert_eq!(Attached::decode(&answer.encode()), Ok(answer));
        assert_eq!(AttachOrder::port_among(&order.io_ports, 3), Some(2));
        assert_eq!(AttachOrder::port_among(&[], 3), None);
    }
}
