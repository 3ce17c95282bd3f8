//! Bootstrap and recovery of a member whose data directory is empty.
//!
//! If all other members are empty too, each bootstraps the cluster from the configured members.
//! Concurrent bootstraps are harmless because they use the same list.
//!
//! Otherwise this member is new or lost its disk, and recovers as in Viewstamped Replication. It
//! surveys its peers until the respondents include the leader of the highest term and intersect
//! every quorum it may have been part of. It then follows from that term on, and votes once it has
//! applied everything the leader held at the time of the survey.
//!
//! A marker file exists from before the log is created until the member has joined, so a crash in
//! between restarts the procedure.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Fs, Select2};
use futures_util::future::join_all;
use openraft::errors::Fatal;

use crate::applier::Progress;
use crate::config::Config;
use crate::machine::StateMachine;
use crate::membership::plan::peer_infos;
use crate::membership::rejoin_guard::{Phase, RejoinGuard};
use crate::storage::log;
use crate::transport::handshake::Lane;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::links::Links;
use crate::transport::message::{Reply, Request, Survey};
use crate::transport::server::Raft;
use crate::types::TC;

pub(crate) const JOINING_FILE: &str = "joining";
const JOINING_TEXT: &[u8] =
    b"This member has yet to join its cluster. The file goes away when it has.\n";
/// Delay between survey rounds.
static ROUND_PAUSE: Knob<Duration> = Knob::new(
    "raft.join.round_pause",
    Duration::from_millis(100),
    Duration::from_millis(1),
    Duration::from_secs(1),
);
/// Timeout of a survey request.
static ANSWER_WAIT: Knob<Duration> = Knob::new(
    "raft.join.answer_wait",
    Duration::from_secs(1),
    Duration::from_millis(200),
    Duration::from_secs(5),
);
/// Rounds without progress between two log lines.
const ROUNDS_PER_LINE: u64 = 50;

fn path(dir: &Path) -> PathBuf {
    dir.join(JOINING_FILE)
}

/// Returns whether this member still has to join, and persists that before the log is created. A
/// single-member cluster has nothing to join.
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

async fn end<F: Fs>(fs: &F, dir: &Path) -> io::Result<()> {
    match fs.remove(&path(dir)).await {
        // An earlier attempt may have failed after the removal.
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs.sync_dir(dir).await,
    }
}

/// Conclusion of a survey round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    /// All peers are empty.
    Uninitialized,
    /// The cluster exists; this member may follow leaders of `term` or later.
    Established { term: u64, last: u64 },
    /// Not enough answers yet.
    Unclear,
}

/// Survey replies by member ID; `None` for a peer that did not respond.
type Answers = [(u64, Option<Survey>)];

/// Evaluates the survey replies received by member `own`.
///
/// Quorums come from the newest leader's membership. The configuration may list members that never
/// joined, or omit some that did.
fn evaluate(own: u64, answers: &Answers) -> Finding {
    let received = || answers.iter().filter_map(|(id, answer)| Some((*id, answer.as_ref()?)));
    if received().count() == answers.len() && received().all(|(_, survey)| !survey.established) {
        return Finding::Uninitialized;
    }
    // Only members with intact state count.
    let intact = || received().filter(|(_, survey)| !survey.joining);
    let newest = received().map(|(_, survey)| survey.term).max().unwrap_or(0);
    let leader = intact().find(|(_, survey)| survey.leads && survey.term == newest);
    let Some((_, Survey { last: Some(last), members, .. })) = leader else {
        return Finding::Unclear;
    };
    let has_quorum = |group: &BTreeSet<u64>| {
        let others = group.iter().filter(|id| **id != own).count();
        let needed = (group.len() / 2 + 1).min(others);
        needed <= intact().filter(|(id, _)| group.contains(id)).count()
    };
    match members.voters.iter().all(has_quorum) {
        true => Finding::Established { term: newest, last: *last },
        false => Finding::Unclear,
    }
}

/// Surveys all peers; replies are ordered by member ID.
pub(crate) async fn survey_peers<E: Env>(links: &Links<E>) -> Vec<(u64, Option<Survey>)> {
    let queries = links.peers().into_iter().map(|peer| async move {
        let Some(link) = links.link(peer, Lane::Control) else { return (peer, None) };
        match link.call(&Request::Survey, ANSWER_WAIT.get()).await {
            Ok(Reply::Survey(survey)) => (peer, Some(survey)),
            Ok(_) | Err(_) => (peer, None),
        }
    });
    join_all(queries).await
}

/// The task that joins or bootstraps the cluster.
pub(crate) struct Join<E: Env, S: StateMachine> {
    pub(crate) env: E,
    pub(crate) config: Arc<Config>,
    pub(crate) raft: Raft<E, S>,
    pub(crate) guard: Arc<RejoinGuard>,
    pub(crate) links: Links<E>,
    pub(crate) progress: Arc<Progress>,
}

impl<E: Env, S: StateMachine> Join<E, S> {
    /// Runs until this member has joined or the node stops.
    pub(crate) async fn run(self, mut stop: StopWatch<E>) {
        let stopping = Box::pin(stopped::<E>(&mut stop));
        if let Select2::Second(Err(error)) = E::Rt::select2(stopping, Box::pin(self.work())).await {
            tracing::error!("could not join the cluster: {error}");
        }
    }

    async fn work(&self) -> Result<(), Fatal<TC<E::Rt>>> {
        if self.config.members.len() == 1 {
            return initialize::<E, S>(&self.raft, &self.config).await;
        }
        let mut round: u64 = 0;
        loop {
            let phase = self.guard.phase();
            if let Phase::Follow { last, .. } = phase {
                if last < self.progress.applied.load(Ordering::Acquire) {
                    flurm_base::sometimes!("a member with an empty folder caught up");
                    tracing::info!("caught up with the cluster; voting enabled");
                    self.open().await;
                    return Ok(());
                }
            } else {
                if phase == Phase::Open && self.raft.is_initialized().await? {
                    return Ok(());
                }
                let answers = survey_peers(&self.links).await;
                self.meet(&answers);
                match evaluate(self.config.id, &answers) {
                    Finding::Uninitialized => return self.bootstrap(phase).await,
                    Finding::Established { term, last } if phase == Phase::Shut => {
                        tracing::info!(
                            term,
                            last,
                            "empty data directory in an existing cluster; catching up"
                        );
                        self.guard.set(Phase::Follow { term, last });
                    }
                    Finding::Established { .. } | Finding::Unclear => {}
                }
                round += 1;
                if round.is_multiple_of(ROUNDS_PER_LINE) {
                    self.log_unresponsive(&answers);
                }
            }
            E::Rt::sleep(ROUND_PAUSE.get()).await;
        }
    }

    /// Connects to members named in the replies. The leader may be about to be removed, and
    /// therefore missing from the local configuration.
    fn meet(&self, answers: &Answers) {
        let known = answers.iter().filter_map(|(_, answer)| answer.as_ref());
        for (id, (_, addr)) in known.flat_map(|survey| &survey.members.nodes) {
            if let Ok(addr) = addr.0.parse() {
                self.links.meet(*id, addr);
            }
        }
    }

    fn log_unresponsive(&self, answers: &Answers) {
        let silent = answers.iter().filter(|(_, answer)| answer.is_none());
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        tracing::info!(not_responding = ?silent, "cannot join yet: need a leader and a quorum with state, or all members to bootstrap");
    }

    /// Enables voting once the marker file is durably removed. Disk errors are retried.
    async fn open(&self) {
        let mut failures: u64 = 0;
        while let Err(error) = end(self.env.fs(), &self.config.folder).await {
            if failures.is_multiple_of(ROUNDS_PER_LINE) {
                let path = path(&self.config.folder);
                tracing::error!("cannot join yet: cannot remove {}: {error}", path.display());
            }
            failures += 1;
            E::Rt::sleep(ROUND_PAUSE.get()).await;
        }
        self.guard.set(Phase::Open);
        self.raft.runtime_config().elect(true);
    }

    async fn bootstrap(&self, phase: Phase) -> Result<(), Fatal<TC<E::Rt>>> {
        if phase != Phase::Open {
            self.open().await;
        }
        initialize(&self.raft, &self.config).await
    }
}

/// Bootstraps the cluster with the configured members. A no-op if it is already initialized.
pub(crate) async fn initialize<E: Env, S: StateMachine>(
    raft: &Raft<E, S>,
    config: &Config,
) -> Result<(), Fatal<TC<E::Rt>>> {
    match raft.initialize(peer_infos(&config.members)).await {
        Ok(()) => tracing::info!("bootstrapped a new cluster"),
        Err(error) => match error.fatal() {
            Some(fatal) => return Err(fatal.clone()),
            // A leader replicated to this member first.
            None => tracing::debug!("the cluster is already initialized: {error}"),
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

    /// Evaluates `answers` as the member with the highest ID.
    fn evaluated(answers: &[Option<Survey>]) -> Finding {
        let answers: Vec<_> = (1..).zip(answers.iter().cloned()).collect();
        evaluate(answers.len() as u64 + 1, &answers)
    }

    #[test]
    fn a_cluster_starts_only_when_all_others_hold_nothing() {
        assert_eq!(evaluated(&[blank(), blank()]), Finding::Uninitialized);
        assert_eq!(evaluated(&[blank(), None]), Finding::Unclear);
        assert_eq!(evaluated(&[blank(), of(3, 1, true, 5)]), Finding::Unclear);
    }

    #[test]
    fn following_needs_enough_sound_members_and_the_newest_leader() {
        let established = Finding::Established { term: 4, last: 9 };
        assert_eq!(evaluated(&[of(3, 4, true, 9), of(3, 4, false, 8)]), established);
        assert_eq!(evaluated(&[of(3, 4, true, 9), None]), Finding::Unclear);
        // A stale leader that has not seen the newer term.
        assert_eq!(evaluated(&[of(3, 4, true, 9), of(3, 5, false, 8)]), Finding::Unclear);
        let two = [of(5, 4, true, 9), of(5, 3, false, 1), blank(), None];
        assert_eq!(evaluated(&two), Finding::Unclear);
        let three = [of(5, 4, true, 9), of(5, 3, false, 1), None, of(5, 2, false, 0)];
        assert_eq!(evaluated(&three), established);
        assert_eq!(evaluated(&[of(2, 4, true, 9)]), established);
    }

    #[test]
    fn quorum_comes_from_the_leaders_membership() {
        let established = Finding::Established { term: 4, last: 9 };
        // A fourth member that has not been added: two of the three voters suffice.
        assert_eq!(evaluated(&[of(3, 4, true, 9), None, of(3, 4, false, 9)]), established);
        assert_eq!(evaluated(&[of(3, 4, true, 9), None, None]), Finding::Unclear);
        // A single-member cluster growing to three.
        assert_eq!(evaluated(&[of(1, 4, true, 9), blank()]), established);
        // Joint consensus needs a quorum of both voter sets.
        let mut leader = of(3, 4, true, 9);
        leader.as_mut().unwrap().members.voters.push([1, 4, 5].into());
        assert_eq!(evaluated(&[leader.clone(), of(3, 4, false, 9), None, None]), Finding::Unclear);
        assert_eq!(evaluated(&[leader, of(3, 4, false, 9), None, of(3, 4, false, 9)]), established);
    }
}
