//! Completes and answers a request of which an earlier attempt has committed all or a part.

use flurm_model::{Receipt, Reply};
use flurm_rt::Env;
use flurm_wire::{Errno, Message};

use crate::controller::accounting;
use crate::controller::once::{self, Attempt, Plan};
use crate::controller::rpc::execute::{Additions, reconfigure_cluster};
use crate::controller::rpc::many;
use crate::controller::rpc::reply::code;
use crate::controller::state::ProposeFailure;

/// Follows the plan in `receipt`. The request is neither authorized nor validated again.
pub(super) async fn answer<E: Env>(
    attempt: &Attempt<'_, E>,
    term: u64,
    receipt: &Receipt,
) -> Result<Message, ProposeFailure> {
    flurm_base::sometimes!("a retried change got its first reply");
    Ok(match Plan::decode(receipt.plan()) {
        Some(Plan::One { kind, user_message, second }) => {
            let reply = flurm_ctld::committed(&kind, receipt.reply(0).unwrap_or(&Reply::Done));
            Additions { user_message, second }.complete(attempt, reply).await?
        }
        Some(Plan::Many { gather, commands }) => {
            many::complete(attempt, term, commands.into_owned(), &gather).await?
        }
        Some(Plan::Reconfigure) => reconfigure_cluster(attempt).await,
        Some(Plan::AccountingUpdate) => accounting::updates::apply(attempt, &[]).await,
        Some(Plan::Notify) => code(Errno::SLURM_SUCCESS),
        Some(Plan::Rollback(_) | Plan::Nodes) | None => once::in_doubt(),
    })
}
