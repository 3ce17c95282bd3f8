//! How a member with an empty folder comes to take part.
//!
//! Either the cluster has never lived: then every member finds that all others hold nothing either,
//! and starts it with the configured members; all starting it at once is harmless, since they start
//! it with the same list. Or it has: then this member is late or lost its disk, and recovers as in
//! Viewstamped Replication: it asks until enough others have answered that one of them must know
//! everything this member can have agreed to, among them the leader of the newest term; it follows
//! from that term on, and votes once it has applied all that this leader held then.
//!
//! A file says that a member has yet to join, from before its log exists until it has joined, so a
//! crash in between changes nothing.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Fs, Select2};
use futures_util::future::join_all;

use crate::applier::Progress;
use crate::config::Config;
use crate::machine::StateMachine;
use crate::membership::plan::described;
use crate::membership::rejoin_guard::{Gate, Phase};
use crate::storage::log;
use crate::transport::handshake::Lane;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::links::Links;
use crate::transport::message::{Reply, Request, Survey};
use crate::transport::server::Raft;

const JOINING_FILE: &str = "joining";
const JOINING_TEXT: &[u8] =
    b"This member has yet to join its cluster. The file goes away when it has.\n";
/// Pause between two rounds of asking.
static ROUND_PAUSE: Knob<Duration> = Knob::new(
    "raft.join.round_pause",
    Duration::from_millis(100),
    Duration::from_millis(1),
    Duration::from_secs(1),
);
/// Longest wait for an answer.
static ANSWER_WAIT: Knob<Duration> = Knob::new(
    "raft.join.answer_wait",
    Duration::from_secs(1),
    Duration::from_millis(200),
    Duration::from_secs(5),
);
/// Rounds without progress between two log lines.
const ROUNDS_PER_LINE: u64 = 50;

fn path(folder: &Path) -> PathBuf {
    folder.join(JOINING_FILE)
}

/// Tells whether a member has yet to join, and makes that durable before its log exists. A cluster
/// of one has nobody to ask.
pub(crate) async fn begin<F: Fs>(fs: &F, config: &Config) -> io::Result<bool> {
    if config.members.len() == 1 {
        return Ok(false);
    }
    let names = fs.list(&config.folder).await?;
    if names.iter().any(|entry| entry.name == JOINING_FILE) {
        return Ok(true);
    }
    if names.iter().any(|entry| log::is_log_file(&entry.name)) {
        return Ok(false);
    }
    fs.replace(&path(&config.folder), JOINING_TEXT, 0o600).await?;
    Ok(true)
}

async fn end<F: Fs>(fs: &F, folder: &Path) -> io::Result<()> {
    fs.remove(&path(folder)).await?;
    fs.sync_dir(folder).await
}

/// What one round of asking says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    /// Nobody holds anything.
    NeverLived,
    /// The cluster lives; from this term on this member may follow.
    Lives { term: u64, last: u64 },
    /// Not enough answers yet.
    Unclear,
}

/// What the others answered, by their ids; `None` for those that did not.
type Answers = [(u64, Option<Survey>)];

/// Judges the answers of the others to the member `own`.
///
/// Who has to answer follows from the members that the newest leader knows, not from the configuration:
/// that may name members that never took part, or lack some that did.
fn judge(own: u64, answers: &Answers) -> Finding {
    let heard = || answers.iter().filter_map(|(id, answer)| Some((*id, answer.as_ref()?)));
    if heard().count() == answers.len() && heard().all(|(_, survey)| !survey.established) {
        return Finding::NeverLived;
    }
    // Only members that forgot nothing can vouch.
    let sound = || heard().filter(|(_, survey)| !survey.joining);
    let newest = heard().map(|(_, survey)| survey.term).max().unwrap_or(0);
    let leader = sound().find(|(_, survey)| survey.leads && survey.term == newest);
    let Some((_, Survey { last: Some(last), members, .. })) = leader else {
        return Finding::Unclear;
    };
    let vouched = |group: &BTreeSet<u64>| {
        let others = group.iter().filter(|id| **id != own).count();
        let needed = (group.len() / 2 + 1).min(others);
        needed <= sound().filter(|(id, _)| group.contains(id)).count()
    };
    match members.voters.iter().all(vouched) {
        true => Finding::Lives { term: newest, last: *last },
        false => Finding::Unclear,
    }
}

/// Asks every other member, in the order of their ids.
pub(crate) async fn ask<E: Env>(links: &Links<E>) -> Vec<(u64, Option<Survey>)> {
    let asking = links.peers().into_iter().map(|peer| async move {
        let Some(link) = links.link(peer, Lane::Control) else { return (peer, None) };
        match link.call(&Request::Survey, ANSWER_WAIT.get()).await {
            Ok(Reply::Survey(survey)) => (peer, Some(survey)),
            Ok(_) | Err(_) => (peer, None),
        }
    });
    join_all(asking).await
}

/// Brings a member into its cluster, or the cluster to life.
pub(crate) struct Join<E: Env, S: StateMachine> {
    pub(crate) env: E,
    pub(crate) config: Arc<Config>,
    pub(crate) raft: Raft<E, S>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) links: Links<E>,
    pub(crate) progress: Arc<Progress>,
}

impl<E: Env, S: StateMachine> Join<E, S> {
    /// Works until this member takes part fully.
    pub(crate) async fn run(self, mut stop: StopWatch<E>) {
        let stopping = Box::pin(stopped::<E>(&mut stop));
        if let Select2::Second(Err(text)) = E::Rt::select2(stopping, Box::pin(self.work())).await {
            tracing::error!("could not join the cluster: {text}");
        }
    }

    async fn work(&self) -> Result<(), String> {
        if self.config.members.len() == 1 {
            return initialize::<E, S>(&self.raft, &self.config).await;
        }
        let mut round: u64 = 0;
        loop {
            let phase = self.gate.phase();
            if let Phase::Follow { last, .. } = phase {
                if last < self.progress.applied.load(Ordering::Acquire) {
                    flurm_base::sometimes!("a member with an empty folder caught up");
                    tracing::info!("caught up with the cluster; this member votes from here on");
                    return self.open().await;
                }
            } else {
                if phase == Phase::Open && self.is_initialized().await? {
                    return Ok(());
                }
                let answers = ask(&self.links).await;
                self.meet(&answers);
                match judge(self.config.id, &answers) {
                    Finding::NeverLived => return self.bring_to_life(phase).await,
                    Finding::Lives { term, last } if phase == Phase::Shut => {
                        tracing::info!(
                            term,
                            last,
                            "this member's folder is empty but the cluster lives; catching up"
                        );
                        self.gate.set(Phase::Follow { term, last });
                    }
                    Finding::Lives { .. } | Finding::Unclear => {}
                }
                round += 1;
                if round.is_multiple_of(ROUNDS_PER_LINE) {
                    self.say_who_is_missing(&answers);
                }
            }
            E::Rt::sleep(ROUND_PAUSE.get()).await;
        }
    }

    /// The configuration may lack members that are to leave, and one of them may lead: others know it.
    fn meet(&self, answers: &Answers) {
        let known = answers.iter().filter_map(|(_, answer)| answer.as_ref());
        for (id, (_, addr)) in known.flat_map(|survey| &survey.members.nodes) {
            if let Ok(addr) = addr.0.parse() {
                self.links.meet(*id, addr);
            }
        }
    }

    async fn is_initialized(&self) -> Result<bool, String> {
        self.raft.is_initialized().await.map_err(|error| error.to_string())
    }

    fn say_who_is_missing(&self, answers: &Answers) {
        let silent = answers.iter().filter(|(_, answer)| answer.is_none());
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        tracing::info!(?silent, "this member waits for others before it takes part");
    }

    async fn open(&self) -> Result<(), String> {
        let ended = end(self.env.fs(), &self.config.folder).await;
        ended.map_err(|error| error.to_string())?;
        self.gate.set(Phase::Open);
        self.raft.runtime_config().elect(true);
        Ok(())
    }

    async fn bring_to_life(&self, phase: Phase) -> Result<(), String> {
        if phase != Phase::Open {
            self.open().await?;
        }
        initialize(&self.raft, &self.config).await
    }
}

/// Starts the cluster with the configured members. Harmless when it has started meanwhile.
pub(crate) async fn initialize<E: Env, S: StateMachine>(
    raft: &Raft<E, S>,
    config: &Config,
) -> Result<(), String> {
    match raft.initialize(described(&config.members)).await {
        Ok(()) => tracing::info!("the cluster starts its life"),
        Err(error) => match error.fatal() {
            Some(fatal) => return Err(fatal.to_string()),
            // A leader was faster.
            None => tracing::debug!("the cluster was started already: {error}"),
        },
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::stored::StoredMembers;

    fn members(voters: Vec<BTreeSet<u64>>) -> StoredMembers {
        StoredMembers { voters, nodes: Default::default() }
    }

    fn blank() -> Option<Survey> {
        let members = members(Vec::new());
        Some(Survey {
            joining: true,
            established: false,
            term: 0,
            leads: false,
            last: None,
            members,
        })
    }

    /// A member that knows of members 1 to `count`.
    fn of(count: u64, term: u64, leads: bool, last: u64) -> Option<Survey> {
        let (joining, established, last) = (false, true, Some(last));
        let members = members(vec![(1..=count).collect()]);
        Some(Survey { joining, established, term, leads, last, members })
    }

    /// Judges for the last member.
    fn judged(answers: &[Option<Survey>]) -> Finding {
        let answers: Vec<_> = (1..).zip(answers.iter().cloned()).collect();
        judge(answers.len() as u64 + 1, &answers)
    }

    #[test]
    fn a_cluster_starts_only_when_all_others_hold_nothing() {
        assert_eq!(judged(&[blank(), blank()]), Finding::NeverLived);
        assert_eq!(judged(&[blank(), None]), Finding::Unclear);
        assert_eq!(judged(&[blank(), of(3, 1, true, 5)]), Finding::Unclear);
    }

    #[test]
    fn following_needs_enough_sound_members_and_the_newest_leader() {
        let lives = Finding::Lives { term: 4, last: 9 };
        assert_eq!(judged(&[of(3, 4, true, 9), of(3, 4, false, 8)]), lives);
        assert_eq!(judged(&[of(3, 4, true, 9), None]), Finding::Unclear);
        // An older leader that does not know of its successor's election.
        assert_eq!(judged(&[of(3, 4, true, 9), of(3, 5, false, 8)]), Finding::Unclear);
        let two = [of(5, 4, true, 9), of(5, 3, false, 1), blank(), None];
        assert_eq!(judged(&two), Finding::Unclear);
        let three = [of(5, 4, true, 9), of(5, 3, false, 1), None, of(5, 2, false, 0)];
        assert_eq!(judged(&three), lives);
        assert_eq!(judged(&[of(2, 4, true, 9)]), lives);
    }

    #[test]
    fn who_must_answer_is_for_the_leader_to_say() {
        let lives = Finding::Lives { term: 4, last: 9 };
        // A fourth one that nobody has taken in yet: two of the three are a majority.
        assert_eq!(judged(&[of(3, 4, true, 9), None, of(3, 4, false, 9)]), lives);
        assert_eq!(judged(&[of(3, 4, true, 9), None, None]), Finding::Unclear);
        // The second and third of a cluster that was one member so far.
        assert_eq!(judged(&[of(1, 4, true, 9), blank()]), lives);
        // While members change, both groups have to vouch.
        let mut leader = of(3, 4, true, 9);
        leader.as_mut().unwrap().members.voters.push([1, 4, 5].into());
        assert_eq!(judged(&[leader.clone(), of(3, 4, false, 9), None, None]), Finding::Unclear);
        assert_eq!(judged(&[leader, of(3, 4, false, 9), None, of(3, 4, false, 9)]), lives);
    }
}
