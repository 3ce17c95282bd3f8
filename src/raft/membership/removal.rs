//! How a member finds that it left when nobody told it: it was away then.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Select2, WatchReceiver};

use crate::machine::StateMachine;
use crate::membership::join::ask;
use crate::membership::rejoin_guard::Gate;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::links::Links;
use crate::transport::message::Survey;
use crate::transport::server::Raft;

/// Pause between two rounds of asking.
static ROUND_PAUSE: Knob<Duration> = Knob::new(
    "raft.farewell.round_pause",
    Duration::from_secs(1),
    Duration::from_millis(50),
    Duration::from_secs(5),
);

/// Ends a member that is none any more.
pub(crate) async fn leave<E: Env, S: StateMachine>(raft: &Raft<E, S>, gate: &Gate) {
    gate.dismiss();
    // A task that panicked has reported that itself.
    drop(raft.shutdown().await);
}

/// Asks the others, from when its configuration does not name this member, until a leader does not count it.
pub(crate) struct Farewell<E: Env, S: StateMachine> {
    pub(crate) raft: Raft<E, S>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) links: Links<E>,
}

impl<E: Env, S: StateMachine> Farewell<E, S> {
    /// Works until this member has left, or stops.
    pub(crate) async fn run(self, mut stop: StopWatch<E>) {
        let stopping = Box::pin(stopped::<E>(&mut stop));
        let asking = Box::pin(self.wait());
        if let Select2::Second(()) = E::Rt::select2(stopping, asking).await {
            leave(&self.raft, &self.gate).await;
        }
    }

    async fn wait(&self) {
        loop {
            E::Rt::sleep(ROUND_PAUSE.get()).await;
            if !self.gate.is_doubtful() {
                continue;
            }
            let answers = ask(&self.links).await;
            let term = self.raft.metrics().borrow_watched().current_term;
            let mut heard = answers.iter().filter_map(|(_, answer)| answer.as_ref());
            if heard.any(|survey| is_without(survey, self.links.own_id(), term)) {
                flurm_base::sometimes!("a member found that it had left");
                return;
            }
        }
    }
}

/// Whether a leader that this member would follow does not count it. Who is no member has had no vote
/// since before, and that is committed.
fn is_without(survey: &Survey, own_id: u64, term: u64) -> bool {
    let leads = survey.leads && !survey.joining && term <= survey.term;
    leads && !survey.members.nodes.contains_key(&own_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Text;
    use crate::storage::stored::StoredMembers;

    #[test]
    fn only_a_leader_that_is_not_deposed_can_say_that_a_member_left() {
        let info = || (Text("c1".into()), Text("10.0.0.1:6830".into()));
        let members = StoredMembers { voters: vec![[1].into()], nodes: [(1, info())].into() };
        let (joining, established, last) = (false, true, Some(9));
        let leader = Survey { joining, established, term: 4, leads: true, last, members };
        assert!(is_without(&leader, 2, 4));
        assert!(!is_without(&leader, 1, 4));
        assert!(!is_without(&leader, 2, 5));
        assert!(!is_without(&Survey { leads: false, ..leader }, 2, 4));
    }
}
