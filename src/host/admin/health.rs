//! The health of the controllers, from their own reports. It needs no quorum.

use std::time::Duration;

use flurm_model::CLUSTER_VERSION_OLDEST;
use flurm_rt::Env;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{Client, ControllerStatus, Endpoint, Request};

/// How long a controller may take; without a quorum, it looks for one first.
const STATUS_WAIT: Duration = Duration::from_secs(5);
/// Number of log entries by which a healthy controller may be behind the leader.
pub const LAG_MAX: u64 = 10_000;
/// Free space below which a data directory is reported.
pub const DISK_FREE_MIN: u64 = 256 << 20;

/// One controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// Its name and address.
    #[serde(flatten)]
    pub endpoint: Endpoint,
    /// Its report.
    #[serde(flatten)]
    pub status: Option<ControllerStatus>,
    /// Whether there is a report.
    pub responding: bool,
    /// Whether the leader counts it as a voter, outside joint consensus.
    pub voter: bool,
    /// The entries that the leader has applied and it has not.
    pub lag: Option<u64>,
    /// Why there is no report.
    pub error: Option<String>,
}

/// All controllers, and what is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Health {
    /// Whether there are no problems.
    pub healthy: bool,
    /// Whether a leader has just confirmed its quorum.
    pub quorum: bool,
    /// That leader.
    pub leader: Option<String>,
    /// The names of its voters, sorted.
    pub voters: Option<Vec<String>>,
    /// Whether it is adding or removing controllers.
    pub changing_members: bool,
    /// The highest Raft term.
    pub term: u64,
    /// The highest epoch.
    pub epoch: u32,
    /// The highest cluster version.
    pub cluster_version: u8,
    /// The controllers.
    pub controllers: Vec<Member>,
    /// The problems, each with its remedy.
    pub problems: Vec<String>,
    /// Risks that do not make the cluster unhealthy.
    pub warnings: Vec<String>,
}

/// The reply to [`Request::Status`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    pub(crate) status: ControllerStatus,
    /// The fault of its embedded accounting store, with the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) store_fault: Option<String>,
    /// The log entry at which it is stalled after a panic in `apply`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stalled_at: Option<u64>,
}

impl Report {
    /// The problem that the controller `name` has reported itself.
    fn problem(&self, name: &str) -> Option<String> {
        let stall = self.stalled_at.map(|index| {
            format!("{name} is stalled at log entry {index}, on which apply panicked: see its log")
        });
        stall.or(self
            .store_fault
            .as_ref()
            .map(|fault| format!("the accounting store of {name} {fault}")))
    }
}

/// Asks every controller.
pub async fn survey<E: Env>(client: &Client<E>) -> Health {
    let ask = async |endpoint: Endpoint| {
        let (problem, status, error) =
            match client.call::<Report>(&endpoint, &Request::Status, STATUS_WAIT).await {
                Ok(report) => (report.problem(&endpoint.name), Some(report.status), None),
                Err(error) => (None, None, Some(error.to_string())),
            };
        let responding = status.is_some();
        (Member { endpoint, responding, status, voter: false, lag: None, error }, problem)
    };
    let mut requested = Vec::new();
    for endpoint in client.controllers() {
        requested.push(ask(endpoint.clone()));
    }
    let (mut members, mut reported): (Vec<_>, Vec<_>) =
        join_all(requested).await.into_iter().unzip();
    let named = members.iter().flat_map(|member| &member.status);
    let named: Vec<Endpoint> = named.flat_map(|status| status.controllers.clone()).collect();
    for endpoint in named {
        if members.iter().all(|member| member.endpoint.name != endpoint.name) {
            let (member, problem) = ask(endpoint).await;
            members.push(member);
            reported.push(problem);
        }
    }
    let mut health = Health::of(members);
    health.problems.extend(reported.into_iter().flatten());
    Health { healthy: health.problems.is_empty(), ..health }
}

fn names<'a>(members: impl Iterator<Item = &'a Member>) -> String {
    members.map(|member| member.endpoint.name.as_str()).collect::<Vec<_>>().join(", ")
}

impl Health {
    /// Removes the epoch from the terms; see [`flurm_raft::term_in_epoch`].
    #[must_use]
    pub fn with_terms_in_epoch(mut self) -> Self {
        self.term = flurm_raft::term_in_epoch(self.term);
        for status in self.controllers.iter_mut().flat_map(|member| &mut member.status) {
            status.term = flurm_raft::term_in_epoch(status.term);
        }
        self
    }

    fn of(mut members: Vec<Member>) -> Self {
        let leads = |member: &&Member| {
            let status = member.status.as_ref();
            status.is_some_and(|status| status.role == "leader" && status.daemon.is_ready)
        };
        let term = |member: &&Member| member.status.as_ref().map(|status| status.term);
        let leader = members.iter().filter(leads).max_by_key(term).cloned();
        let head = leader.as_ref().and_then(|leader| leader.status.as_ref());
        for member in &mut members {
            let both = head.zip(member.status.as_ref());
            member.lag = both.map(|(head, own)| head.applied.saturating_sub(own.applied));
            let (name, own) = (&member.endpoint.name, member.status.as_ref());
            member.voter = head.filter(|head| !head.joint).is_some_and(|head| {
                head.voter_names.contains(name)
                    || own.is_some_and(|own| head.voters.contains(&own.id))
            });
        }
        let reports = || members.iter().flat_map(|member| &member.status);
        let mut health = Self {
            quorum: reports().any(|status| status.daemon.is_ready),
            leader: leader.as_ref().map(|leader| leader.endpoint.name.clone()),
            voters: head.map(|head| head.voter_names.clone()),
            changing_members: head.is_some_and(|head| head.changing_members),
            term: reports().map(|status| status.term).max().unwrap_or(0),
            epoch: reports().map(|status| status.epoch).max().unwrap_or(0),
            cluster_version: reports().map(|status| status.cluster_version).max().unwrap_or(0),
            ..Self::default()
        };
        if !health.quorum {
            health.problems.push(without_quorum(&members));
        }
        if health.quorum && health.cluster_version < CLUSTER_VERSION_OLDEST {
            health.problems.push(format!(
                "cluster version {} is below {CLUSTER_VERSION_OLDEST}, from which this release \
                 serves: stop all controllers and start them with this release, or first upgrade \
                 to 0.4.0 and finalize",
                health.cluster_version
            ));
        }
        let has_quorum = health.quorum;
        let problems = members.iter().filter_map(|member| problem(member, head, has_quorum));
        health.problems.extend(problems);
        health.problems.extend(head.and_then(awaited));
        if members.len() == 2 {
            health.warnings.push(String::from(
                "with exactly two controllers the cluster stops when either fails; add a third \
                 voter to flurm.conf with `Peer=NAME Addr=ADDRESS`",
            ));
        }
        Self { healthy: health.problems.is_empty(), controllers: members, ..health }
    }
}

fn without_quorum(members: &[Member]) -> String {
    let is_empty = |member: &&Member| member.status.as_ref().is_some_and(|it| it.role == "empty");
    let (empty, down) =
        (names(members.iter().filter(is_empty)), members.iter().filter(|it| it.status.is_none()));
    let has_state = members.iter().filter(|member| !is_empty(member));
    let reports = has_state.filter_map(|member| Some((member, member.status.as_ref()?)));
    let best = reports.max_by_key(|(_, status)| (status.epoch, status.last_log));
    let mut causes = vec![(names(down), "not responding"), (empty, "empty state")];
    causes.retain(|(names, _)| !names.is_empty());
    let causes: Vec<String> =
        causes.iter().map(|(names, what)| format!("{what}: {names}")).collect();
    match best {
        _ if causes.is_empty() => String::from(
            "no quorum, although every controller responds: check the Raft port between them, \
             their keys and their logs",
        ),
        None => format!("no quorum ({}): start all controllers", causes.join("; ")),
        Some((survivor, _)) => format!(
            "no quorum ({}): bring back a majority with its data; if that is lost for good, stop \
             {name} and run `flurm recover --host {name}` there",
            causes.join("; "),
            name = survivor.endpoint.name
        ),
    }
}

fn problem(member: &Member, head: Option<&ControllerStatus>, has_quorum: bool) -> Option<String> {
    let name = &member.endpoint.name;
    let Some(status) = &member.status else {
        let error = member.error.as_deref().unwrap_or_default();
        return Some(format!("{name} does not respond ({error}): start it, or read its log"));
    };
    let differing = status.digest.as_ref().filter(|check| !check.differing.is_empty());
    Some(if let Some(free) = status.disk_free_bytes.filter(|free| *free < DISK_FREE_MIN) {
        format!("{name} has {} MiB free for its data directory: make room", free >> 20)
    } else if let Some(check) = differing {
        format!(
            "the state of {name} differed from that of Id {:?} at log index {}: run `flurm \
             rejoin` on the controller that has stopped, or else on the one that is not the leader",
            check.differing, check.index
        )
    } else if !has_quorum {
        return None;
    } else if head.is_some_and(|head| !head.voters.contains(&status.id)) || status.role == "empty" {
        format!("{name} is not a voter yet: wait for it to catch up, or run `scontrol reconfigure`")
    } else if !status.daemon.is_ready {
        format!("{name} cannot reach the leader: check the Raft port between them")
    } else {
        let lag = member.lag.filter(|lag| *lag > LAG_MAX)?;
        format!("{name} is {lag} entries behind: check its disk and its log")
    })
}

fn awaited(leader: &ControllerStatus) -> Option<String> {
    (leader.awaited_nodes > 0).then(|| {
        format!(
            "no job starts until {} nodes ({}) have registered in this epoch: start flurmd there, \
             or set them DOWN once they run nothing",
            leader.awaited_nodes,
            leader.awaited_names.join(",")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::DaemonInfo;

    fn member(id: u64, role: &str, is_ready: bool, applied: u64) -> Member {
        let status = ControllerStatus {
            daemon: DaemonInfo { is_ready, ..DaemonInfo::default() },
            id,
            role: role.to_owned(),
            voters: vec![1, 2, 3],
            cluster_version: CLUSTER_VERSION_OLDEST,
            last_log: applied,
            applied,
            ..ControllerStatus::default()
        };
        let endpoint = Endpoint { name: format!("c{id}"), ..Endpoint::default() };
        let responding = role != "down";
        let status = responding.then_some(status);
        Member { endpoint, status, responding, voter: false, lag: None, error: None }
    }

    #[test]
    fn a_lagging_or_silent_controller_is_a_problem() {
        let of = |third| {
            Health::of(vec![
                member(1, "follower", true, 20_000),
                member(2, "leader", true, 20_003),
                third,
            ])
        };
        let health = of(member(3, "follower", true, 20_003));
        assert!(health.healthy && health.quorum);
        assert_eq!((health.leader.as_deref(), health.controllers[0].lag), (Some("c2"), Some(3)));
        assert!(of(member(3, "follower", true, 3)).problems[0].contains("20000 entries behind"));
        assert!(of(member(3, "down", false, 0)).problems[0].contains("c3 does not respond"));
    }

    #[test]
    fn without_a_quorum_the_longest_log_is_recommended() {
        let all = [member(1, "leader", false, 5), member(2, "candidate", false, 9)];
        let health = Health::of([&all[..], &[member(3, "empty", false, 0)]].concat());
        assert_eq!((health.quorum, health.leader), (false, None));
        assert!(health.problems[0].contains("flurm recover --host c2"), "{:?}", health.problems);
    }
}
