//! A refusal: Slurm's error number with an optional explanation.

use flurm_model::{Errno, Refusal};
use flurm_wire::Message;
use flurm_wire::messages::{RcMsg, ReturnCode};

/// The reason a request is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// Slurm's error number.
    pub errno: u32,
    /// Explanation that the client prints with Slurm's error text; may be empty.
    pub text: String,
}

impl Refused {
    /// Creates a refusal without an explanation.
    pub fn plain(errno: u32) -> Self {
        Self { errno, text: String::new() }
    }

    /// Creates a refusal with an explanation.
    pub fn because(errno: u32, text: impl Into<String>) -> Self {
        Self { errno, text: text.into() }
    }

    /// Builds the reply.
    pub fn message(&self) -> Message {
        if self.text.is_empty() {
            return Message::ResponseSlurmRc(ReturnCode { return_code: self.errno });
        }
        let err_msg = Some(self.text.clone());
        Message::ResponseSlurmRcMsg(RcMsg { return_code: self.errno, err_msg })
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self { errno: refusal.errno.number(), text: refusal.text }
    }
}

impl From<Errno> for Refused {
    fn from(errno: Errno) -> Self {
        Self::plain(errno.number())
    }
}
