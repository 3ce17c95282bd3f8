//! Applies `SlurmctldParameters=rl_enable` to the requests that this controller accepts.

use std::sync::Arc;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_conf::{Conf, RateLimit};
use flurm_ctld::overload::{RateLimiter, RateVerdict};
use flurm_rt::Addr;
use flurm_wire::names;

use crate::log_target::CONTROLLER_RPC;
use crate::setup::Files;

/// The token buckets, and the reading of the files that they belong to. As in slurmctld, a
/// reconfigure fills every bucket, even if no file has changed.
#[derive(Default)]
pub(super) struct Buckets(Mutex<Option<(Arc<Files>, Option<RateLimiter>)>>);

impl Buckets {
    /// Takes a token, or returns the time until the next refill. A refusal is logged only if
    /// `request` gives its type and source.
    pub(super) fn take(
        &self,
        files: Arc<Files>,
        (uid, now): (u32, Span),
        request: Option<(u16, &Addr)>,
    ) -> Result<(), Span> {
        let mut state = self.0.lock();
        if state.as_ref().is_none_or(|(known, _)| !Arc::ptr_eq(known, &files)) {
            let limiter = limiter(&files.conf);
            *state = Some((files, limiter));
        }
        let Some((_, Some(limiter))) = &mut *state else { return Ok(()) };
        match limiter.take(uid, now) {
            RateVerdict::Allowed => Ok(()),
            RateVerdict::TableFull => {
                drop(state);
                tracing::error!(target: CONTROLLER_RPC, "uid {uid} is not rate-limited: the table of users is full; raise rl_table_size");
                Ok(())
            }
            RateVerdict::Exceeded { refill_in } => {
                let logged = request.filter(|_| limiter.should_log(uid, now));
                drop(state);
                if let Some((msg_type, from)) = logged {
                    log_exceeded(uid, msg_type, from);
                }
                Err(refill_in)
            }
        }
    }
}

fn limiter(conf: &Conf) -> Option<RateLimiter> {
    // A configuration with an invalid value does not load.
    let limit = RateLimit::parse(&conf.slurmctld_parameters).ok()??;
    let RateLimit { table_size, bucket_size, refill_rate, refill_period_s, .. } = limit;
    tracing::info!(
        target: CONTROLLER_RPC,
        "RPC rate limiting enabled: rl_table_size={table_size},rl_bucket_size={bucket_size},\
         rl_refill_rate={refill_rate},rl_refill_period={refill_period_s}"
    );
    Some(RateLimiter::new(limit))
}

/// Writes slurmctld's line, which sites search their logs for.
fn log_exceeded(uid: u32, msg_type: u16, from: &Addr) {
    let name = names::name(msg_type).map_or_else(|| msg_type.to_string(), str::to_owned);
    let from = match from {
        Addr::Ip(addr) => addr.to_string(),
        Addr::Local(path) => path.display().to_string(),
    };
    tracing::info!(target: CONTROLLER_RPC, "RPC rate limit exceeded by uid {uid} with {name} from {from}, telling to back off");
}
