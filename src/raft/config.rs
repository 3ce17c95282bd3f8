//! Configuration of a Raft member.

use std::net::SocketAddr;
use std::path::PathBuf;

use flurm_base::Span;
use flurm_base::knob::Knob;

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Member ID. Never reused for another machine during the cluster's lifetime.
    pub id: u64,
    /// Name, for logs.
    pub name: String,
    /// Address of the member's Raft port.
    pub addr: SocketAddr,
}

impl Member {
    /// Returns a member whose address is not known yet. Nothing connects to it until
    /// [`crate::Node::relocate`] or the log provides one.
    pub fn unresolved(id: u64, name: String) -> Self {
        // Port 0 marks the placeholder, and the ID keeps it distinct from others.
        Self { id, name, addr: (std::net::Ipv6Addr::from(u128::from(id)), 0).into() }
    }

    /// Whether the address is known.
    pub fn is_resolved(&self) -> bool {
        self.addr.port() != 0
    }
}

/// Size and concurrency limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of a command.
    pub command_bytes_max: usize,
    /// Maximum size of a forwarded request or its reply.
    pub forward_bytes_max: usize,
    /// Maximum size of a snapshot; unlimited by default. A larger one is neither written nor
    /// accepted from a leader, so the log keeps growing.
    pub snapshot_bytes_max: usize,
    /// Maximum number of pending proposals.
    pub proposals_max: usize,
    /// Maximum number of in-flight requests per peer, in each direction.
    pub requests_max: usize,
    /// Maximum number of authenticated inbound connections. As many again may be in the handshake.
    pub connections_max: usize,
    /// Triggers a snapshot once the commands since the last one reach this size, and the size of
    /// that snapshot. At most this much is kept behind a snapshot.
    pub snapshot_after_bytes: u64,
    /// Size above which a log segment is rotated.
    pub segment_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            command_bytes_max: 8 << 20,
            forward_bytes_max: 128 << 20,
            snapshot_bytes_max: usize::MAX,
            proposals_max: PROPOSALS_MAX.get(),
            requests_max: REQUESTS_MAX.get(),
            connections_max: 64,
            snapshot_after_bytes: SNAPSHOT_AFTER_BYTES.get(),
            segment_bytes: SEGMENT_BYTES.get(),
        }
    }
}

/// Configuration of a [`crate::Node`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Name of the cluster; members of differently named clusters refuse each other.
    pub cluster: String,
    /// This member's id, one of `members`.
    pub id: u64,
    /// Every member. All members must be given the same list.
    pub members: Vec<Member>,
    /// Listen address; `None` uses this member's address in `members`.
    pub listen: Option<SocketAddr>,
    /// Data directory for the log, vote and snapshot. Created if missing.
    pub folder: PathBuf,
    /// Interval between leader heartbeats.
    pub heartbeat: Span,
    /// Minimum election timeout.
    pub election_min: Span,
    /// Maximum election timeout. Also the leader lease: a member rejects candidates for this long
    /// after hearing from a leader.
    pub election_max: Span,
    /// Timeout after which [`crate::Node::propose`] returns `Unknown`.
    pub propose_wait: Span,
    /// How long [`crate::Node::read_barrier`] waits for a majority.
    pub read_wait: Span,
    /// Entries between two snapshots, for each 4 MB of a large snapshot.
    pub snapshot_every: u64,
    /// Entries retained before the snapshot index, so that a briefly absent member can catch up
    /// from the log. It scales like `snapshot_every`, up to [`Limits::snapshot_after_bytes`].
    pub keep_behind_snapshot: u64,
    /// Size and concurrency limits.
    pub limits: Limits,
}

impl Config {
    /// Uses the default timeouts, with which failover on an idle network takes about 0.35 to 0.7 s.
    pub fn new(cluster: &str, id: u64, members: Vec<Member>, dir: PathBuf) -> Self {
        Self {
            cluster: cluster.to_owned(),
            id,
            members,
            listen: None,
            folder: dir,
            heartbeat: Span::millis(60),
            election_min: Span::millis(150),
            election_max: Span::millis(350),
            propose_wait: PROPOSE_WAIT.get(),
            read_wait: READ_WAIT.get(),
            snapshot_every: 10_000,
            keep_behind_snapshot: KEEP_BEHIND_SNAPSHOT.get(),
            limits: Limits::default(),
        }
    }

    pub(crate) fn member(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(crate) fn listen_addr(&self) -> SocketAddr {
        let own = self.member(self.id).map(|member| member.addr);
        self.listen.or(own).expect("a validated configuration contains this member")
    }

    /// Builds openraft's configuration. A `joining` member does not start elections.
    pub(crate) fn openraft(
        &self,
        joining: bool,
    ) -> Result<openraft::Config, openraft::ConfigError> {
        let config = openraft::Config {
            cluster_name: self.cluster.clone(),
            heartbeat_interval: self.heartbeat.as_millis(),
            election_timeout_min: self.election_min.as_millis(),
            election_timeout_max: self.election_max.as_millis(),
            install_snapshot_timeout: SNAPSHOT_WAIT.as_millis(),
            max_payload_entries: ENTRIES_PER_MESSAGE.get(),
            // The applier declines the snapshots that are not due for a large state.
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            // openraft counts only entries. The status task purges instead, and counts bytes too.
            max_in_snapshot_log_to_keep: u64::MAX,
            state_machine_channel_size: Some(APPLY_BACKLOG_MAX),
            enable_elect: !joining,
            enable_pre_vote: Some(true),
            // A member that lost its disk restarts with an empty log; `rejoin_guard` makes that
            // safe.
            allow_log_reversion: Some(true),
            // A restarted leader must win a new election.
            enable_leader_restore: Some(false),
            ..openraft::Config::default()
        };
        config.validate()
    }

    /// Checks that the values are in range and consistent.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let fail = |text: String| Err(ConfigError(text));
        if self.cluster.is_empty() || CLUSTER_NAME_MAX < self.cluster.len() {
            return fail(format!("the cluster name must be 1 to {CLUSTER_NAME_MAX} bytes long"));
        }
        if self.members.is_empty() {
            return fail("no members are configured".to_owned());
        }
        if self.members.len() > MEMBERS_MAX {
            return fail(format!("more than {MEMBERS_MAX} members are configured"));
        }
        if self.member(self.id).is_none() {
            return fail(format!("this node's id {} is not among the members", self.id));
        }
        for (at, member) in self.members.iter().enumerate() {
            if self.members[..at].iter().any(|other| other.id == member.id) {
                return fail(format!("duplicate member ID {}", member.id));
            }
            if self.members[..at].iter().any(|other| other.addr == member.addr) {
                return fail(format!("duplicate member address {}", member.addr));
            }
        }
        if self.heartbeat.as_millis() == 0 {
            return fail("the heartbeat interval is below one millisecond".to_owned());
        }
        if self.election_min < Span(self.heartbeat.0.saturating_mul(2)) {
            return fail("the minimum election timeout is less than two heartbeats".to_owned());
        }
        if self.election_max <= self.election_min {
            return fail("the maximum election timeout must exceed the minimum".to_owned());
        }
        if self.snapshot_every == 0 {
            return fail("the number of entries between snapshots is zero".to_owned());
        }
        self.validate_limits()
    }

    fn validate_limits(&self) -> Result<(), ConfigError> {
        let limits = &self.limits;
        let fail = |text: String| Err(ConfigError(text));
        if limits.command_bytes_max == 0 || COMMAND_BYTES_CEILING < limits.command_bytes_max {
            return fail(format!("the command limit is not in 1..={COMMAND_BYTES_CEILING}"));
        }
        if limits.forward_bytes_max == 0 || FORWARD_BYTES_CEILING < limits.forward_bytes_max {
            return fail(format!("the forward limit is not in 1..={FORWARD_BYTES_CEILING}"));
        }
        if limits.segment_bytes < SEGMENT_BYTES_FLOOR {
            return fail(format!("log segments are shorter than {SEGMENT_BYTES_FLOOR} bytes"));
        }
        let counts = [limits.proposals_max, limits.requests_max, limits.connections_max];
        if counts.contains(&0) || limits.snapshot_after_bytes == 0 {
            return fail("a limit is zero".to_owned());
        }
        Ok(())
    }
}

// Defaults of the fields with the same names.
static PROPOSALS_MAX: Knob<usize> = Knob::new("raft.config.proposals_max", 16_384, 4, 16_384);
static REQUESTS_MAX: Knob<usize> = Knob::new("raft.config.requests_max", 4_096, 4, 4_096);
static SNAPSHOT_AFTER_BYTES: Knob<u64> =
    Knob::new("raft.config.snapshot_after_bytes", 128 << 20, 4 << 10, 128 << 20);
static SEGMENT_BYTES: Knob<u64> =
    Knob::new("raft.config.segment_bytes", 16 << 20, SEGMENT_BYTES_FLOOR, 16 << 20);
static PROPOSE_WAIT: Knob<Span> =
    Knob::new("raft.config.propose_wait", Span::secs(10), Span::secs(1), Span::secs(20));
static READ_WAIT: Knob<Span> =
    Knob::new("raft.config.read_wait", Span::secs(2), Span::millis(500), Span::secs(5));
static KEEP_BEHIND_SNAPSHOT: Knob<u64> =
    Knob::new("raft.config.keep_behind_snapshot", 2_000, 1, 2_000);

/// Timeout for sending and installing a snapshot.
const SNAPSHOT_WAIT: Span = Span::secs(600);
/// Committed batches that may wait for the state machine. Beyond that, openraft's core waits too,
/// and sends no heartbeats.
const APPLY_BACKLOG_MAX: u64 = 1 << 22;
/// Maximum number of entries per AppendEntries request.
static ENTRIES_PER_MESSAGE: Knob<u64> = Knob::new("raft.config.entries_per_message", 1024, 1, 4096);
/// Maximum length of a cluster name, in bytes.
const CLUSTER_NAME_MAX: usize = 64;
const MEMBERS_MAX: usize = 9;
/// Largest value of [`Limits::command_bytes_max`].
const COMMAND_BYTES_CEILING: usize = 64 << 20;
/// Largest value of [`Limits::forward_bytes_max`].
const FORWARD_BYTES_CEILING: usize = 1 << 30;
/// Smallest value of [`Limits::segment_bytes`].
const SEGMENT_BYTES_FLOOR: u64 = 4096;

/// An invalid [`Config`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);
