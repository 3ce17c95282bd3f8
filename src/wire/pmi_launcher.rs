//! The protocol between step daemons and srun's mpi/pmi2 plugin.
//!
//! A step daemon connects to srun and sends a length and a message. srun answers requests on the
//! same connection, and sends everything else through the node daemons ([`ForwardData`]), as bytes for
//! a socket whose name identifies the step. The layouts are the same in all releases. Source:
//! `mpi/pmi2/tree.c`, `kvs.c`, `nameserv.c`.
//!
//! [`ForwardData`]: crate::messages::ForwardData

use crate::pmi::REQUEST_BYTES_MAX;
use crate::{Reader, Release, Writer};

/// Prefix of a step's socket name; the job and step IDs follow.
const SOCKET: &str = "sock.pmi2.";
/// Maximum size of a reply from srun; the longest is a looked-up port.
pub const ANSWER_BYTES_MAX: usize = REQUEST_BYTES_MAX;

const FENCE: u16 = 0;
const FENCE_RESPONSE: u16 = 1;
const NAME_PUBLISH: u16 = 4;
const NAME_UNPUBLISH: u16 = 5;
const NAME_LOOKUP: u16 = 6;

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// A message from a step daemon to srun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToSrun {
    /// All tasks on a node have reached a fence. srun replies once every node has reported.
    Fence {
        /// Node index within the step.
        node_id: u32,
        /// The node's name.
        node_name: String,
        /// The number of the fence, from 1.
        round: u32,
        /// Pairs put by the node's tasks since the previous fence.
        pairs: Vec<Pair>,
    },
    /// Publishes a service name for a port. The reply is a return code.
    Publish {
        /// The name.
        name: Vec<u8>,
        /// The port.
        port: Vec<u8>,
    },
    /// Unpublishes a service name. The reply is a return code.
    Unpublish {
        /// The name.
        name: Vec<u8>,
    },
    /// Looks up a service name. The reply is the port string.
    Lookup {
        /// The name.
        name: Vec<u8>,
    },
}

impl ToSrun {
    /// The bytes to send, with their length.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut w = Writer::new(Release::NEWEST);
        w.u32(0);
        match self {
            Self::Fence { node_id, node_name, round, pairs } => {
                w.u16(FENCE);
                w.u32(*node_id);
                text(&mut w, node_name.as_bytes());
                // Number of nodes covered: only this one.
                w.u32(1);
                w.u32(*round);
                for (key, value) in pairs {
                    text(&mut w, key);
                    text(&mut w, value);
                }
            }
            Self::Publish { name, port } => {
                w.u16(NAME_PUBLISH);
                text(&mut w, name);
                text(&mut w, port);
            }
            Self::Unpublish { name } => {
                w.u16(NAME_UNPUBLISH);
                text(&mut w, name);
            }
            Self::Lookup { name } => {
                w.u16(NAME_LOOKUP);
                text(&mut w, name);
            }
        }
        let length = u32::try_from(w.bytes().len() - 4).unwrap_or(u32::MAX);
        w.patch_u32(0, length);
        w.into_bytes()
    }
}

/// Writes a NUL-terminated string.
fn text(w: &mut Writer, bytes: &[u8]) {
    w.block(&[bytes, b"\0"].concat());
}

/// Completes a fence with the pairs put by all tasks of the step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceResponse {
    /// The number of the fence.
    pub round: u32,
    /// The gathered pairs.
    pub pairs: Vec<Pair>,
}

impl FenceResponse {
    /// Decodes a message that srun forwarded through a node daemon.
    ///
    /// # Errors
    /// If it is malformed or not a fence response.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, AnswerError> {
        let mut r = Reader::new(Release::NEWEST, bytes);
        let command = r.u16()?;
        if command != FENCE_RESPONSE {
            return Err(AnswerError::Command(command));
        }
        let round = r.u32()?;
        let mut pairs = Vec::new();
        while r.peek_u8().is_some() {
            pairs.push((read_text(&mut r)?, read_text(&mut r)?));
        }
        Ok(Self { round, pairs })
    }
}

/// Why a message of srun cannot be decoded.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum AnswerError {
    /// It is truncated.
    #[error(transparent)]
    Decode(#[from] crate::DecodeError),
    /// A text exceeds the size limit of a request.
    #[error("a key or value of {0} bytes is too long")]
    TooLong(usize),
    /// It is not the expected command.
    #[error("unsupported mpi/pmi2 command {0} from srun")]
    Command(u16),
}

fn read_text(r: &mut Reader<'_>) -> Result<Vec<u8>, AnswerError> {
    let block = r.block()?;
    if block.len() > REQUEST_BYTES_MAX {
        return Err(AnswerError::TooLong(block.len()));
    }
    Ok(block.strip_suffix(b"\0").unwrap_or(block).to_vec())
}

/// srun's answer to [`ToSrun::Publish`] and [`ToSrun::Unpublish`]: whether it was done.
pub fn was_done(answer: &[u8]) -> bool {
    answer == [0; 4]
}

/// srun's answer to [`ToSrun::Lookup`]: the port, where the name is known.
pub fn found_port(answer: &[u8]) -> Option<Vec<u8>> {
    let port = read_text(&mut Reader::new(Release::NEWEST, answer)).ok()?;
    (!port.is_empty()).then_some(port)
}

/// Parses the job and step IDs from a PMI2 socket path; `None` for any other socket.
pub fn addressee(socket: &str) -> Option<(u32, u32)> {
    let (job, step) = socket.rsplit('/').next()?.strip_prefix(SOCKET)?.split_once('.')?;
    Some((job.parse().ok()?, step.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a` is `1`, and `b` is empty.
    const PAIRS: [u8; 23] = *b"\0\0\0\x02a\0\0\0\0\x021\0\0\0\0\x02b\0\0\0\0\x01\0";

    fn pairs() -> Vec<Pair> {
        vec![(b"a".to_vec(), b"1".to_vec()), (b"b".to_vec(), Vec::new())]
    }

    /// Bytes laid out by hand from `temp_kvs_init` and `temp_kvs_add`.
    #[test]
    fn a_fence_is_laid_out_as_srun_reads_it() {
        let fence = ToSrun::Fence { node_id: 2, node_name: "n3".into(), round: 1, pairs: pairs() };
        let head =
            [0, 0, 0, 44, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, b'n', b'3', 0, 0, 0, 0, 1, 0, 0, 0, 1];
        let expected = [head.as_slice(), &PAIRS].concat();
        assert_eq!(fence.to_bytes(), expected);
        let lookup = ToSrun::Lookup { name: b"x".to_vec() };
        assert_eq!(lookup.to_bytes(), b"\0\0\0\x08\0\x06\0\0\0\x02x\0");
    }

    #[test]
    fn the_answer_to_a_fence_is_read_whole_or_not_at_all() {
        let bytes = [[0, 1, 0, 0, 0, 7].as_slice(), &PAIRS].concat();
        let expected = FenceResponse { round: 7, pairs: pairs() };
        assert_eq!(FenceResponse::from_bytes(&bytes), Ok(expected));
        for end in 0..bytes.len() {
            // A whole number of pairs is a shorter answer.
            let whole = [6, 18].contains(&end);
            assert_eq!(FenceResponse::from_bytes(&bytes[..end]).is_ok(), whole, "{end}");
        }
        assert!(FenceResponse::from_bytes(b"\0\x03\0\0\0\x01").is_err());
    }

    #[test]
    fn answers_and_sockets_say_what_srun_means() {
        assert!(was_done(&[0; 4]) && !was_done(&[0, 0, 0, 1]) && !was_done(&[]));
        assert_eq!(found_port(b"\0\0\0\x02p\0"), Some(b"p".to_vec()));
        assert_eq!((found_port(b"\0\0\0\0"), found_port(b"")), (None, None));
        assert_eq!(addressee("/var/spool/%n/sock.pmi2.12.3"), Some((12, 3)));
        for other in ["/tmp/sock.pmi2.12", "/tmp/stepd.slurm.pmix.1.0", "sock.pmi2.1.x", ""] {
            assert_eq!(addressee(other), None, "{other}");
        }
    }
}
