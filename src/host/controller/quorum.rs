//! Whether the cluster has a quorum, as far as this controller can tell.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env};

use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::state::Controller;

/// How long a check waits for a leader. A failover takes less, so it does not count as an outage.
const CHECK_MAX: Duration = Duration::from_secs(2);
/// How long one leader is waited for.
const QUERY_TIMEOUT: Duration = Duration::from_millis(700);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Interval between the checks that are logged.
const MONITOR_PAUSE: Duration = Duration::from_secs(5);

/// Has a leader confirm its quorum, and returns its commit index; `None` if none does.
pub(crate) async fn confirm<E: Env>(controller: &Controller<E>) -> Option<u64> {
    let attempts = async {
        loop {
            if let Some(index) = read_index(controller).await {
                return index;
            }
            E::Rt::sleep(RETRY_PAUSE).await;
        }
    };
    E::Rt::timeout(CHECK_MAX, attempts).await.ok()
}

/// Like [`confirm`], but asks only the current leader, and only once.
pub(crate) async fn read_index<E: Env>(controller: &Controller<E>) -> Option<u64> {
    let leader: Vec<u64> = controller.raft().leader().map(|it| it.id).into_iter().collect();
    let answers =
        peer_query::query_within(controller, &leader, &PeerQuery::ReadIndex, QUERY_TIMEOUT).await;
    let [Some(Answer::Index(index))] = answers[..] else { return None };
    Some(index)
}

/// Logs the loss and the return of the quorum. Returns when Raft stops.
pub(crate) async fn monitor<E: Env>(controller: Controller<E>) {
    let mut had_quorum = true;
    while controller.raft().status().stopped.is_none() {
        E::Rt::sleep(MONITOR_PAUSE).await;
        let has_quorum = confirm(&controller).await.is_some();
        match (std::mem::replace(&mut had_quorum, has_quorum), has_quorum) {
            (true, false) => {
                flurm_base::sometimes!("a controller logged the loss of the quorum");
                tracing::error!("no quorum: requests are not served; run `flurm status`");
            }
            (false, true) => tracing::info!("quorum restored"),
            _ => {}
        }
    }
}
