//! The reply to a change, in the form that the client's release reads.

use flurm_wire::dbd::Listing;
use flurm_wire::persist::PersistRc;
use flurm_wire::{DbdMessage as M, Errno, Registry as _, Release};

use super::{Edit, Outcome, Reply, denied};
use crate::Refusal;
use crate::catalog::present;

impl Edit<'_> {
    /// Also empties the log of a request that must not take effect.
    pub(super) fn reply(&mut self, request: &M, outcome: Outcome) -> Result<M, Refusal> {
        let list = |errno: Errno, lines| {
            M::DbdGotList(Listing { records: Some(lines), return_code: errno.0 })
        };
        let code = |errno: Errno, text: &str| {
            let (comment, ret_info) = (present(text), request.msg_type());
            M::PersistRc(PersistRc { comment, ret_info, rc: errno.0, flags: 0 })
        };
        let ends_lines = matches!(request, M::DbdAddAccountsCond(_) | M::DbdAddUsersCond(_));
        let may_be_empty = matches!(request, M::DbdRemoveWckeys(_) | M::DbdRemoveAccountCoords(_));
        Ok(match outcome {
            // Before 23.11 sacctmgr would print this as an error.
            Err(Refusal::Request { errno: errno @ Errno::SLURM_NO_CHANGE_IN_DATA, .. })
                if self.release() < Release::V23_11 =>
            {
                self.log.clear();
                list(errno, Vec::new())
            }
            Err(refusal) if ends_lines && refusal == denied() => {
                return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, format!("{refusal}\n")));
            }
            Err(refusal) => return Err(refusal),
            Ok(Reply::Done) => code(Errno::SLURM_SUCCESS, &self.report),
            Ok(Reply::List(lines)) if lines.is_empty() && !may_be_empty => {
                list(Errno::SLURM_NO_CHANGE_IN_DATA, lines)
            }
            Ok(Reply::List(lines)) => list(Errno::SLURM_SUCCESS, lines),
            Ok(Reply::Blocked(errno, lines)) => {
                self.log.clear();
                // Older clients may ignore the code of a list, and take its lines for names of QOS.
                if matches!(request, M::DbdRemoveQos(_)) && self.release() < Release::V26_05 {
                    code(errno, &format!("The QOS is in use by:\n  {}", lines.join("\n  ")))
                } else {
                    list(errno, lines)
                }
            }
        })
    }
}
