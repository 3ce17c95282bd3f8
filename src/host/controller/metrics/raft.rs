//! Metrics of this controller as a Raft member.

use flurm_raft::{Statistics, Status, term_in_epoch};
use flurm_rt::Env;

use crate::controller::state::Controller;
use crate::metrics::Page;
use crate::metrics::probe::Checks;

/// Another member, as this one sees it.
struct Peer {
    id: u64,
    name: String,
    is_connected: bool,
}

/// The values of one scrape.
pub(super) struct Member {
    status: Status,
    statistics: Statistics,
    peers: Vec<Peer>,
    has_quorum: bool,
    digest_mismatches: usize,
}

impl Member {
    pub(super) fn of<E: Env>(controller: &Controller<E>, checks: &Checks) -> Self {
        let raft = controller.raft();
        let (status, statistics) = (raft.status(), raft.statistics());
        // Learners are known to the leader only.
        let learners = statistics.matched.keys().filter(|id| !status.voters.contains(id));
        let ids = status.voters.iter().chain(learners).filter(|id| **id != status.id);
        let peer = |&id| Peer { id, name: controller.name_of(id), is_connected: raft.reaches(id) };
        let digest = controller.local().digests.last_check();
        Self {
            peers: ids.map(peer).collect(),
            has_quorum: checks.holds("quorum"),
            digest_mismatches: digest.map_or(0, |check| check.differing.len()),
            status,
            statistics,
        }
    }

    pub(super) fn add_to(&self, page: &mut Page) {
        let Self { status, statistics, .. } = self;
        let (committed, applied) = (status.committed.unwrap_or(0), status.applied.unwrap_or(0));
        let mut gauge = |name: &str, help, value| {
            page.gauge(&format!("flurm_raft_{name}"), help, value);
        };
        gauge("is_leader", "Whether this controller leads", status.leading().is_some().into());
        gauge("has_quorum", "Whether a leader has confirmed its quorum", self.has_quorum.into());
        gauge("term", "The current term within its epoch", term_in_epoch(status.term));
        gauge("voters", "Voting members", status.voters.len() as u64);
        gauge("last_log_index", "Last entry in the log", status.last_log.unwrap_or(0));
        gauge("commit_index", "Last entry known to be committed", committed);
        gauge("applied_index", "Last entry applied to the state", applied);
        gauge("snapshot_index", "Last entry in the newest snapshot", status.snapshot.unwrap_or(0));
        let unapplied = committed.saturating_sub(applied);
        gauge("apply_lag_entries", "Committed entries that are not applied yet", unapplied);
        let pending = statistics.pending_proposals as u64;
        gauge("pending_proposals", "Proposals that wait for their commit", pending);
        let differing = self.digest_mismatches as u64;
        gauge("digest_mismatches", "Voters whose state differed at the last checkpoint", differing);
        let help = "Terms in which this controller was a candidate";
        page.counter("flurm_raft_elections", help, statistics.elections);
        let help = "New leaders or terms that this controller has seen after its first";
        page.counter("flurm_raft_leader_changes", help, statistics.leader_changes);
        self.add_peers(page);
    }

    fn add_peers(&self, page: &mut Page) {
        let connected = self.peers.iter().map(|peer| (&*peer.name, u64::from(peer.is_connected)));
        page.gauges("flurm_raft_peer_connected", "Whether a peer is connected", "peer", connected);
        let entries = |last: Option<u64>| last.map_or(0, |index| index + 1);
        let lag = self.peers.iter().filter_map(|peer| {
            let matched = entries(*self.statistics.matched.get(&peer.id)?);
            Some((&*peer.name, entries(self.status.last_log).saturating_sub(matched)))
        });
        let help = "Entries of the leader's log that a follower has not acknowledged";
        page.gauges("flurm_raft_replication_lag_entries", help, "peer", lag);
    }
}
