//! The lanes, their limits, and the classification of requests.

use std::net::IpAddr;

use flurm_access::Level;
use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_model::Refusal;
use flurm_wire::{Errno, Message, Release, names};

use super::QueueLimits;

/// Most credentials from one address that are verified at a time.
static ADDRESS_SLOTS: Knob<usize> = Knob::new("ctld.overload.address_slots", 64, 8, 64);
/// Most requests in progress of one user.
static USER_SLOTS: Knob<usize> = Knob::new("ctld.overload.user_slots", 64, 8, 64);
/// Most requests in progress of one administrator.
static ADMINISTRATOR_SLOTS: Knob<usize> = Knob::new("ctld.overload.admin_slots", 128, 8, 128);
/// Most daemon messages in progress of one type.
static MESSAGE_SLOTS: Knob<usize> = Knob::new("ctld.overload.message_slots", 256, 8, 256);
/// No limit is scaled below this, however few connections there are.
const LIMIT_MIN: usize = 4;
/// A waiting request weighs one more for each multiple of this size, which bounds a queue's memory.
const BYTES_PER_WEIGHT: usize = 256 << 10;

/// A pool of slots with its own queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Every request, while its credential is verified.
    Verification,
    /// Requests of ordinary users.
    Users,
    /// Requests of root, SlurmUser, administrators and operators.
    Administrators,
    /// Messages of node daemons, step daemons and slurmdbd.
    Daemons,
    /// Requests that wait for a token because their client cannot back off.
    RateLimited,
}

impl Lane {
    /// All lanes, in the order of their discriminants.
    pub const ALL: [Self; 5] =
        [Self::Verification, Self::Users, Self::Administrators, Self::Daemons, Self::RateLimited];

    /// The label in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Verification => "verification",
            Self::Users => "users",
            Self::Administrators => "administrators",
            Self::Daemons => "daemons",
            Self::RateLimited => "rate_limited",
        }
    }

    /// Returns the limits for a controller that may hold this many connections.
    ///
    /// Each request holds a connection. The lanes after verification take at most 15/16 of them
    /// together, so the controller keeps accepting. Their slots also add up to less than Raft's
    /// limits on proposals, reads and forwarded requests, so no lane can exhaust those for another.
    pub fn limits(self, connections: usize) -> QueueLimits {
        let share = |divisor: usize, most: usize| (connections / divisor).max(LIMIT_MIN).min(most);
        let (slots, flow_slots, weight, flow_weight) = match self {
            Self::Verification => {
                (share(4, 256), share(16, ADDRESS_SLOTS.get()), share(2, 8_192), share(4, 4_096))
            }
            Self::Users => {
                (share(4, 512), share(16, USER_SLOTS.get()), share(4, 4_096), share(4, 1_024))
            }
            Self::Administrators => {
                let own = share(32, ADMINISTRATOR_SLOTS.get());
                (share(16, 256), own, share(16, 1_024), share(16, 1_024))
            }
            Self::Daemons => {
                (share(8, 1_024), share(16, MESSAGE_SLOTS.get()), share(8, 2_048), share(8, 2_048))
            }
            Self::RateLimited => (share(16, 1_024), share(32, 256), 0, 0),
        };
        QueueLimits { slots, flow_slots, weight, flow_weight }
    }
}

/// The requests that share one turn in a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    /// Unverified requests from an address.
    Address(Option<IpAddr>),
    /// Unverified requests from an address whose type is that of a daemon's message.
    DaemonAddress(Option<IpAddr>),
    /// The requests of a uid.
    User(u32),
    /// The daemons' messages of a type, so that registrations do not delay completions.
    Message(u16),
}

/// A request's queue, and whether it may be refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Class {
    /// Its lane.
    pub lane: Lane,
    /// Its flow within the lane.
    pub flow: Flow,
    /// A full queue may drop it.
    may_drop: bool,
    /// Its wait is limited.
    may_expire: bool,
    release: Release,
}

impl Class {
    /// Classifies a request by its address and header, neither of which is authenticated. Only
    /// clients that retry are dropped, since a refusal for the others would need munged too.
    pub fn unverified(address: Option<IpAddr>, msg_type: u16, release: Release) -> Self {
        let (is_daemon, may_drop) = (is_daemon_message(msg_type), is_retried(msg_type, release));
        let flow = if is_daemon { Flow::DaemonAddress(address) } else { Flow::Address(address) };
        let may_expire = may_drop || !is_daemon;
        Self { lane: Lane::Verification, flow, may_drop, may_expire, release }
    }

    /// Classifies an authenticated request. Root and SlurmUser are refused only if they will retry.
    pub fn verified(uid: u32, level: Level, msg_type: u16, release: Release) -> Self {
        let (lane, flow) = match level {
            _ if flurm_base::planted::is("ctld_admits_in_arrival_order") => {
                (Lane::Users, Flow::User(0))
            }
            Level::SlurmUser if is_daemon_message(msg_type) => {
                (Lane::Daemons, Flow::Message(msg_type))
            }
            Level::User => (Lane::Users, Flow::User(uid)),
            _ => (Lane::Administrators, Flow::User(uid)),
        };
        let may_refuse = level < Level::SlurmUser || is_retried(msg_type, release);
        Self { lane, flow, may_drop: may_refuse, may_expire: may_refuse, release }
    }

    /// Returns the weight in the queue of a request with a body of this size.
    pub fn weight(&self, bytes: usize) -> usize {
        if self.may_drop { 1 + bytes / BYTES_PER_WEIGHT } else { 0 }
    }

    /// Returns how long the request may wait for a slot, so that a reply still arrives within
    /// `MessageTimeout`; `None` for no limit. A client that cannot back off waits longer.
    pub fn wait_max(&self, message_timeout: Span) -> Option<Span> {
        let tenths = if is_backoff_supported(self.release) { 5 } else { 8 };
        self.may_expire.then_some(Span(message_timeout.0 / 10 * tenths))
    }
}

/// Whether clients of a release sleep and retry on `SLURMCTLD_COMMUNICATIONS_BACKOFF`.
pub fn is_backoff_supported(release: Release) -> bool {
    release >= Release::V23_02
}

/// Returns the reply that asks a client to retry later. 22.05 does not know the back-off code, but
/// its sbatch, salloc and srun retry a submission or a step on `EAGAIN`.
pub fn back_off(release: Release) -> Message {
    let refused = match is_backoff_supported(release) {
        true => Refusal::from(Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF),
        false => Refusal::new(Errno::EAGAIN, "too many requests from this user; try again later"),
    };
    refused.into()
}

/// Whether the sender repeats a request that is answered with [`back_off`].
fn is_retried(msg_type: u16, release: Release) -> bool {
    // slurmd does not read the reply to this report.
    let is_one_way = msg_type == names::MESSAGE_EPILOG_COMPLETE;
    let is_slurms = names::name(msg_type).is_some();
    is_backoff_supported(release) && is_slurms && !is_one_way && !is_from_slurmdbd(msg_type)
}

fn is_from_slurmdbd(msg_type: u16) -> bool {
    let updates = names::ACCOUNTING_UPDATE_MSG..=names::ACCOUNTING_NODES_CHANGE_DB;
    updates.contains(&msg_type) || msg_type == names::REQUEST_PERSIST_INIT
}

/// Whether a type is a report of a node, a query that nodes send in bulk, or from slurmdbd.
fn is_daemon_message(msg_type: u16) -> bool {
    const FROM_NODES: [u16; 9] = [
        names::MESSAGE_NODE_REGISTRATION_STATUS,
        names::MESSAGE_EPILOG_COMPLETE,
        names::REQUEST_COMPLETE_PROLOG,
        names::REQUEST_COMPLETE_BATCH_SCRIPT,
        names::REQUEST_STEP_COMPLETE,
        names::REQUEST_CONFIG,
        names::REQUEST_BUILD_INFO,
        names::REQUEST_NODE_ALIAS_ADDRS,
        names::REQUEST_JOB_ALLOCATION_INFO,
    ];
    FROM_NODES.contains(&msg_type) || is_from_slurmdbd(msg_type)
}
