//! Advance reservations: nodes set aside for some users over a time range.
//!
//! A job outside a reservation cannot use its nodes if their times could overlap. A job inside one
//! is confined to its nodes and time. The scheduler checks both, and `apply` checks them again.

mod access;
pub(crate) mod availability;
pub(crate) mod choice;
mod features;
pub(crate) mod lifecycle;
pub(crate) mod order;
pub(crate) mod partial_nodes;
mod selection;
#[cfg(test)]
mod tests;
mod transitions;

use std::collections::BTreeSet;

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::{Chosen, GresGrant, Job, JobBase, JobSpec, Limit, NodeName, PartitionName, Reason};

/// Reservation flags, with Slurm's bit values (slurm.h, `RESERVE_FLAG_*`).
pub mod reservation_flags {
    /// Maintenance: may overlap other reservations and takes precedence.
    pub const MAINT: u64 = 1 << 0;
    /// Recurs daily.
    pub const DAILY: u64 = 1 << 2;
    /// Recurs weekly.
    pub const WEEKLY: u64 = 1 << 4;
    /// Running jobs are ignored when reserving nodes.
    pub const IGNORE_JOBS: u64 = 1 << 6;
    /// A license reservation: its jobs may use any nodes.
    pub const ANY_NODES: u64 = 1 << 8;
    /// Its nodes are never replaced.
    pub const STATIC: u64 = 1 << 10;
    /// All nodes of its partition.
    pub const PART_NODES: u64 = 1 << 12;
    /// May overlap others.
    pub const OVERLAP: u64 = 1 << 14;
    /// Its nodes were listed explicitly.
    pub const SPEC_NODES: u64 = 1 << 15;
    /// Uses only the lowest-numbered cores of its nodes.
    pub const FIRST_CORES: u64 = 1 << 16;
    /// The start time is relative to the current time.
    pub const TIME_FLOAT: u64 = 1 << 17;
    /// Allocated and failed nodes are replaced by idle ones.
    pub const REPLACE: u64 = 1 << 18;
    /// All nodes.
    pub const ALL_NODES: u64 = 1 << 19;
    /// Ends early when it has had no job for a while.
    pub const PURGE_COMP: u64 = 1 << 20;
    /// Recurs Monday to Friday.
    pub const WEEKDAY: u64 = 1 << 21;
    /// Recurs on Saturday and Sunday.
    pub const WEEKEND: u64 = 1 << 23;
    /// Its jobs may start earlier, end later, and have other nodes too.
    pub const FLEX: u64 = 1 << 25;
    /// Jobs still pending when it ends are not held.
    pub const NO_HOLD_JOBS: u64 = 1 << 29;
    /// Failed nodes are replaced, which is also the default.
    pub const REPLACE_DOWN: u64 = 1 << 30;
    /// Eligible jobs may use it without requesting it.
    pub const MAGNETIC: u64 = 1 << 32;
    /// Skips one occurrence; not stored.
    pub const SKIP: u64 = 1 << 34;
    /// Recurs hourly.
    pub const HOURLY: u64 = 1 << 35;
    /// It has generic resources.
    pub const GRES_REQ: u64 = 1 << 37;
    /// TRES counts are per node (`TRESPerNode`).
    pub const TRES_PER_NODE: u64 = 1 << 38;
    /// Its users may delete it.
    pub const USER_DELETE: u64 = 1 << 39;
    /// The start time may be in the past.
    pub const FORCE_START: u64 = 1 << 42;
    /// All recurrence flags.
    pub const COMES_AGAIN: u64 = DAILY | WEEKLY | WEEKDAY | WEEKEND | HOURLY;
}
use reservation_flags as flags;
const HOUR: Span = Span::secs(3_600);
const YEAR: Span = Span::secs(365 * 24 * 3_600);
/// Maximum occurrences of a recurring reservation to step through; over a year of hourly ones.
const PERIODS_MAX: u32 = 10_000;
/// Every kind of recurrence repeats weekly, after a first occurrence that may be on any day.
const CYCLE: Span = Span::secs(14 * 24 * 3_600);
/// Maintenance that starts later than this does not exclude nodes from a recurring reservation.
const MAINT_HORIZON: Span = Span::secs(7 * 24 * 3_600);

/// A reservation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Reservation {
    /// Its name.
    pub name: String,
    /// Start time; if recurring, of the current or next occurrence.
    pub start: Time,
    /// When it ends.
    pub end: Time,
    /// Slurm's `RESERVE_FLAG_*` bits.
    pub flags: u64,
    /// Its nodes, in the configuration's order.
    pub nodes: Vec<NodeName>,
    /// `NodeCnt`: the number of nodes to select if none are listed.
    pub nodes_wanted: u32,
    /// `PartitionName`.
    pub partition: Option<PartitionName>,
    /// `Users`: login names; a `-` prefix on each makes it a deny list.
    pub users: Vec<String>,
    /// `Accounts`, in the same format.
    pub accounts: Vec<String>,
    /// `Comment`.
    pub comment: Option<String>,
    /// `Groups`, with their GIDs.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub groups: Vec<(String, u32)>,
    /// `QOS`; a `-` prefix on each makes it a deny list.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub qos: Vec<String>,
    /// `AllowedPartitions`, in the same format.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub partitions_allowed: Vec<String>,
    /// `Licenses` reserved for its jobs.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub licenses: Vec<(String, u32)>,
    /// `Features` of nodes that are chosen for it.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub features: Option<String>,
    /// Idle time after which `PURGE_COMP` ends it.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub purge_after: Span,
    /// Since when it has had no jobs.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub idle_since: Option<Time>,
    /// `TIME_FLOAT`: the start's offset from the current time, and the duration. Without a duration
    /// the end time is fixed.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub floats: Option<(Span, Option<Span>)>,
    /// Day of the week on which it begins by local time, 0 for Sunday.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub weekday: u8,
    /// `CoreCnt`: a total, or one count per listed node.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cores_wanted: Vec<u32>,
    /// `TRES=gres/…`: total GRES requested.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub gres_wanted: Vec<GresGrant>,
    /// Reserved cores and devices in node order; empty if it has whole nodes.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub parts: Vec<(NodeName, Chosen)>,
    /// `BurstBuffer`, as it was written: kept and shown, as with `burst_buffer/lua`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub burst_buffer: Option<String>,
    /// `MaxStartDelay`: other jobs may borrow its nodes if they can vacate them within this time.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub lends_for: Span,
    /// `ResvProlog` has been queued for the current occurrence.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub begun: bool,
    /// Set by every controller. A reservation without it comes from a log of 0.1.0, and keeps that
    /// release's rules of access, overlap and attraction.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub is_revised: bool,
    /// In an update: nodes are added or removed until there are `nodes_wanted`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub resizes: bool,
    /// The end was given as `EndTime`, so it stays when the start moves.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub has_fixed_end: bool,
}

impl Reservation {
    /// Whether a flag is set.
    pub const fn has(&self, flag: u64) -> bool {
        self.flags & flag != 0
    }

    /// Whether jobs that request no reservation become its jobs if they can run in it.
    pub const fn is_magnetic(&self) -> bool {
        self.is_revised && self.has(flags::MAGNETIC)
    }

    /// Whether it is active at `now`.
    pub fn is_active(&self, now: Time) -> bool {
        self.floats.is_none() && self.start <= now && now < self.end
    }

    /// Start and end time, with `TIME_FLOAT` resolved relative to `now`.
    pub fn times(&self, now: Time) -> (Time, Time) {
        let Some((ahead, lasts)) = self.floats else { return (self.start, self.end) };
        let start = now + ahead;
        let end = lasts.map_or(self.end, |lasts| start + lasts);
        (start.min(end), end)
    }

    /// Whether its lists name a job. [`crate::Cluster::reservation_admits`] also considers
    /// `SlurmUser` and the account hierarchy.
    pub fn lets_in(&self, spec: &JobSpec) -> bool {
        let of_group = self.groups.iter().any(|(_, gid)| spec.groups.contains(gid));
        let named = listed(&self.users, spec.user_name.as_deref());
        let user = if self.groups.is_empty() { named } else { of_group };
        let account = listed(&self.accounts, spec.account.as_deref());
        let qos = self.qos.is_empty() || listed(&self.qos, spec.qos.as_deref());
        let within = |name: &PartitionName| listed(&self.partitions_allowed, Some(name));
        let partition = self.partitions_allowed.is_empty() || spec.partitions.iter().any(within);
        if !qos || !partition || self.floats.is_some() {
            return false;
        }
        let users_count = self.users.len() + self.groups.len();
        if users_count + self.accounts.len() == 0 {
            // Access is restricted by QOS or partition only.
            return !self.qos.is_empty() || !self.partitions_allowed.is_empty();
        }
        match (users_count == 0, self.accounts.is_empty()) {
            (false, true) => user,
            (true, _) => account,
            (false, false) => user && account,
        }
    }

    /// Whether `MAGNETIC` admits a job that requested no reservation.
    fn attracts(&self, spec: &JobSpec, from: Time, until: Time) -> bool {
        let in_time = self.is_active(from) && until <= self.end;
        self.has(flags::MAGNETIC) && in_time && self.lets_in(spec)
    }

    /// Whether an outside job may borrow its nodes until they are needed (`--signal=R:`).
    pub(crate) fn lends_to(&self, spec: &JobSpec) -> bool {
        let leaves_in = spec.borrows().filter(|_| self.lends_for.0 > 0);
        leaves_in.is_some_and(|leaves_in| leaves_in <= self.lends_for)
    }

    /// Whether a running outside job may still be running when the reservation starts.
    pub(crate) fn conflicts_with(&self, job: &Job) -> bool {
        let is_its = job.spec.requests.reservation.as_ref() == Some(&self.name);
        // As in Slurm, a job without a time limit counts as one year (`YEAR_SECONDS`).
        let ends = job.time_limit_end().or(job.start.map(|start| start + YEAR));
        let stays = ends.is_none_or(|end| end > self.start);
        let has_ended = !matches!(job.base, JobBase::Running | JobBase::Suspended);
        let is_exempt = is_its || self.lends_to(&job.spec) || has_ended && self.is_revised;
        stays && !is_exempt
    }

    /// Days from an occurrence on `weekday` to the next; `None` if hourly or not recurring
    /// (`_advance_resv_time`).
    fn days_apart(&self, weekday: u8) -> Option<u8> {
        match weekday {
            _ if self.has(flags::HOURLY) => None,
            _ if self.has(flags::DAILY) => Some(1),
            5 | 6 if self.has(flags::WEEKDAY) => Some(8 - weekday),
            _ if self.has(flags::WEEKDAY) => Some(1),
            6 if self.has(flags::WEEKEND) => Some(1),
            _ if self.has(flags::WEEKEND) => Some(6 - weekday),
            _ => self.has(flags::WEEKLY).then_some(7),
        }
    }

    /// The interval to the next occurrence, and its day of the week.
    fn next_after(&self, weekday: u8) -> Option<(Span, u8)> {
        if self.has(flags::HOURLY) {
            return Some((HOUR, weekday));
        }
        let days = self.days_apart(weekday)?;
        Some((Span::secs(u64::from(days) * 24 * 3_600), (weekday + days) % 7))
    }

    /// Whether this or a later occurrence overlaps `from..until`.
    pub(crate) fn overlaps(&self, from: Time, until: Time) -> bool {
        let (mut start, mut end) = self.times(from);
        let mut weekday = self.weekday;
        for _ in 0..PERIODS_MAX {
            flurm_base::work::tick();
            if start >= until {
                return false;
            }
            if end > from {
                return true;
            }
            let Some((period, then)) = self.next_after(weekday) else { return false };
            start = start + period;
            end = end + period;
            weekday = then;
        }
        false
    }

    /// Start and end of this and the following occurrences.
    pub fn occurrences(&self) -> impl Iterator<Item = (Time, Time)> {
        let next = |&(start, end, weekday): &(Time, Time, u8)| {
            flurm_base::work::tick();
            let (period, then) = self.next_after(weekday)?;
            Some((start + period, end + period, then))
        };
        let all = std::iter::successors(Some((self.start, self.end, self.weekday)), next);
        all.take(PERIODS_MAX as usize).map(|(start, end, _)| (start, end))
    }

    /// Whether both recur and any two of their occurrences overlap.
    fn recurs_with(&self, other: &Self) -> bool {
        if !self.has(flags::COMES_AGAIN) || !other.has(flags::COMES_AGAIN) {
            return false;
        }
        let horizon = self.start.max(other.start) + CYCLE;
        let mut others = other.occurrences().peekable();
        self.occurrences().take_while(|(start, _)| *start < horizon).any(|(start, end)| {
            while others.next_if(|(_, ends)| *ends <= start).is_some() {}
            others.peek().is_some_and(|(starts, _)| *starts < end)
        })
    }

    /// Whether this recurs and `other` is a single maintenance beyond [`MAINT_HORIZON`]
    /// (`_resv_time_overlap`).
    fn is_long_before(&self, other: &Self) -> bool {
        let is_single = other.has(flags::MAINT) && !other.has(flags::COMES_AGAIN);
        let is_far = other.start >= self.end && other.start > self.start + MAINT_HORIZON;
        self.has(flags::COMES_AGAIN) && is_single && is_far
    }

    /// Advances to the next occurrence, keeping the local time of day. Returns whether it recurs.
    pub(crate) fn advance(&mut self, zone: &flurm_base::Zone) -> bool {
        let Some((period, weekday)) = self.next_after(self.weekday) else { return false };
        let later = |at: Time| match self.has(flags::HOURLY) {
            true => at + period,
            false => {
                let days = i64::try_from(period.as_secs()).unwrap_or(0);
                zone.time(zone.local(at) + days)
                    + Span(at.micros().rem_euclid(1_000_000).unsigned_abs())
            }
        };
        (self.start, self.end) = (later(self.start), later(self.end));
        (self.weekday, self.idle_since) = (weekday, None);
        true
    }
}

/// Whether an allow list or deny list permits `name`.
fn listed(names: &[String], name: Option<&str>) -> bool {
    let denies = names.first().is_some_and(|first| first.starts_with('-'));
    let found = names.iter().any(|known| Some(known.trim_start_matches('-')) == name);
    found != denies
}

/// The node restrictions that reservations impose on a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeBounds {
    only: Option<BTreeSet<NodeName>>,
    barred: BTreeSet<NodeName>,
    /// Other partial-node reservations that overlap the job in time.
    pub(crate) parts_kept: Vec<String>,
    /// The job's own partial-node reservation, if the job is confined to it.
    pub(crate) parts_own: Option<String>,
}

impl NodeBounds {
    /// Whether the job may use a node.
    pub fn allow(&self, node: &NodeName) -> bool {
        let within = self.only.as_ref().is_none_or(|only| only.contains(node));
        within && !self.barred.contains(node)
    }

    /// Whether there are no restrictions.
    pub fn is_open(&self) -> bool {
        self.only.is_none() && self.barred.is_empty() && !self.has_parts()
    }

    /// Like [`crate::node_bounds`], but also avoids reservations that begin after the job's own has
    /// ended and within its time limit, and the other nodes of those that its own overlaps
    /// (`job_test_resv` in Slurm). `apply` requires neither, because released logs contain such starts.
    pub fn for_whole_limit<'a>(
        reservations: impl Iterator<Item = &'a Reservation> + Clone,
        spec: &JobSpec,
        limit: Limit,
        now: Time,
    ) -> Result<Self, Reason> {
        bounds_until(reservations, spec, limit, now, false)
    }

    /// Lifts the bar from those of `nodes` that `other` does not bar.
    pub fn relax(&mut self, nodes: &[NodeName], other: &Self) {
        for node in nodes.iter().filter(|node| !other.barred.contains(*node)) {
            self.barred.remove(node);
        }
    }

    /// Whether some nodes are only partly available.
    pub fn has_parts(&self) -> bool {
        !self.parts_kept.is_empty() || self.parts_own.is_some()
    }
}

/// The node restrictions for a job that would start at `now`. Access to a reservation that
/// [is revised](Reservation::is_revised) is for the caller to check, with [`crate::Cluster::reservation_admits`].
///
/// # Errors
/// The pending reason, if the job's reservation is missing, inaccessible or inactive.
pub fn bounds<'a>(
    reservations: impl Iterator<Item = &'a Reservation> + Clone,
    spec: &JobSpec,
    limit: Limit,
    now: Time,
) -> Result<NodeBounds, Reason> {
    bounds_until(reservations, spec, limit, now, true)
}

fn bounds_until<'a>(
    reservations: impl Iterator<Item = &'a Reservation> + Clone,
    spec: &JobSpec,
    limit: Limit,
    now: Time,
    is_for_apply: bool,
) -> Result<NodeBounds, Reason> {
    let mut bounds = NodeBounds::default();
    let mut until = match limit {
        Limit::Max(minutes) => now + Span::secs(u64::from(minutes) * 60),
        Limit::Unlimited => now + Span::secs(365 * 24 * 3_600),
    };
    let own = match &spec.requests.reservation {
        None => None,
        Some(name) => {
            let own = reservations.clone().find(|one| one.name == *name);
            let own = own.filter(|own| own.is_revised || own.lets_in(spec));
            let own = own.ok_or(Reason::Reservation)?;
            if !own.has(flags::FLEX) {
                if spec.requests.is_attracted() && until > own.end {
                    return Err(Reason::Reservation);
                }
                if is_for_apply {
                    until = until.min(own.end);
                }
                let at_any_time = flurm_base::planted::is("model_starts_reserved_jobs_at_any_time");
                if !own.is_active(now) && !at_any_time {
                    return Err(Reason::Reservation);
                }
                let anywhere = flurm_base::planted::is("model_starts_reserved_jobs_anywhere");
                if !anywhere && !own.has(flags::ANY_NODES) {
                    bounds.only = Some(own.nodes.iter().cloned().collect());
                    bounds.parts_own = (!own.parts.is_empty()).then(|| own.name.clone());
                }
            }
            Some(own)
        }
    };
    for other in reservations {
        let overlapping = own.filter(|own| own.has(flags::OVERLAP) && !other.has(flags::MAINT));
        // `OVERLAP` grants only the shared nodes, which matters once `FLEX` lets a job leave them.
        let shared = overlapping.filter(|own| own.has(flags::FLEX) && !is_for_apply);
        let shared = shared.map_or_else(BTreeSet::new, |own| BTreeSet::from_iter(&own.nodes));
        let unshared = || other.nodes.iter().filter(|node| !shared.contains(node));
        let gives_way = own.is_some_and(|own| own.name == other.name || own.has(flags::MAINT))
            || overlapping.is_some() && (shared.is_empty() || unshared().next().is_none());
        let open = own.is_none() && (other.attracts(spec, now, until) || other.lends_to(spec));
        if !gives_way && !open && other.overlaps(now, until) {
            match other.parts.is_empty() {
                true => bounds.barred.extend(unshared().cloned()),
                false => bounds.parts_kept.push(other.name.clone()),
            }
        }
    }
    if flurm_base::planted::is("model_forgets_reservations") {
        return Ok(NodeBounds::default());
    }
    Ok(bounds)
}
