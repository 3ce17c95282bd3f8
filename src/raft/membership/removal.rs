//! Detects that this member was removed while it was down or unreachable.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Select2, WatchReceiver};

use crate::machine::StateMachine;
use crate::membership::join::survey_peers;
use crate::membership::rejoin_guard::RejoinGuard;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::links::Links;
use crate::transport::message::Survey;
use crate::transport::server::Raft;

/// Delay between survey rounds.
static ROUND_PAUSE: Knob<Duration> = Knob::new(
    "raft.farewell.round_pause",
    Duration::from_secs(1),
    Duration::from_millis(50),
    Duration::from_secs(5),
);

/// Shuts down a removed member.
pub(crate) async fn leave<E: Env, S: StateMachine>(raft: &Raft<E, S>, guard: &RejoinGuard) {
    guard.mark_removed();
    // A task that panicked has reported that itself.
    drop(raft.shutdown().await);
}

/// Once the configuration omits this member, polls the peers until a leader's membership omits it
/// too.
pub(crate) struct RemovalDetector<E: Env, S: StateMachine> {
    pub(crate) raft: Raft<E, S>,
    pub(crate) guard: Arc<RejoinGuard>,
    pub(crate) links: Links<E>,
}

impl<E: Env, S: StateMachine> RemovalDetector<E, S> {
    /// Runs until this member is removed or the node stops.
    pub(crate) async fn run(self, mut stop: StopWatch<E>) {
        let stopping = Box::pin(stopped::<E>(&mut stop));
        let queries = Box::pin(self.wait());
        if let Select2::Second(()) = E::Rt::select2(stopping, queries).await {
            leave(&self.raft, &self.guard).await;
        }
    }

    async fn wait(&self) {
        loop {
            E::Rt::sleep(ROUND_PAUSE.get()).await;
            if !self.guard.may_be_removed() {
                continue;
            }
            let answers = survey_peers(&self.links).await;
            let term = self.raft.metrics().borrow_watched().current_term;
            let mut received = answers.iter().filter_map(|(_, answer)| answer.as_ref());
            if received.any(|survey| confirms_removal(survey, self.links.own_id(), term)) {
                flurm_base::sometimes!("a member found that it had left");
                return;
            }
        }
    }
}

/// Whether `survey` comes from a current leader whose membership omits `own_id`. The demotion that
/// precedes a removal is committed by then.
fn confirms_removal(survey: &Survey, own_id: u64, term: u64) -> bool {
    let leads = survey.leads && !survey.joining && term <= survey.term;
    leads && !survey.members.nodes.contains_key(&own_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Text;
    use crate::storage::stored::StoredMembers;

    #[test]
    fn only_a_current_leader_confirms_removal() {
        let info = || (Text("c1".into()), Text("10.0.0.1:6830".into()));
        let members = StoredMembers { voters: vec![[1].into()], nodes: [(1, info())].into() };
        let (joining, established, last) = (false, true, Some(9));
        let leader = Survey { joining, established, term: 4, leads: true, last, members };
        assert!(confirms_removal(&leader, 2, 4));
        assert!(!confirms_removal(&leader, 1, 4));
        assert!(!confirms_removal(&leader, 2, 5));
        assert!(!confirms_removal(&Survey { leads: false, ..leader }, 2, 4));
    }
}
