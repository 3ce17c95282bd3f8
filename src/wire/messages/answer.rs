//! Answers that many requests share.

use flurm_base::slurm::{Errno, Refusal};

use crate::Wire;

/// The outcome of a request as a Slurm error number; 0 is success. 8001, 4020.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ReturnCode {
    /// The error number.
    pub return_code: u32,
}

/// The outcome of a request with a text for the user. 8002.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct RcMsg {
    /// The error number.
    pub return_code: u32,
    /// Message for the client to print.
    pub err_msg: Option<String>,
}

impl From<Errno> for crate::Message {
    fn from(errno: Errno) -> Self {
        Self::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
    }
}

impl From<Refusal> for crate::Message {
    fn from(Refusal { errno, text }: Refusal) -> Self {
        match text.is_empty() {
            true => errno.into(),
            false => Self::ResponseSlurmRcMsg(RcMsg { return_code: errno.0, err_msg: Some(text) }),
        }
    }
}
