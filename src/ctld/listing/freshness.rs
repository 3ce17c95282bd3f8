//! Decides whether a client's copy of a listing is current (`last_update`).
//!
//! The times in the state cannot decide this: a command is stamped before it commits, and estimates
//! and priorities change without a command. Instead, each controller remembers the digest of what
//! it last sent for a query, and the timestamps under which it sent that. A copy with another
//! timestamp may come from another controller, which has shown a state that this one never sent.

use std::collections::BTreeMap;

use flurm_base::Time;
use flurm_wire::{Message, UnixTime};

use super::block::digest;
use super::body::Listing;
use crate::request::Request;

/// Most queries that are remembered. Forgetting one costs its client one full listing.
const QUERIES_MAX: usize = 16_384;

/// Most timestamps that are remembered for a query, at the same cost.
const STAMPS_MAX: usize = 8;

/// A request for a listing that has a `last_update`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Poll {
    query: Query,
    /// Timestamp of the client's copy in seconds; 0 if it has none.
    seen: i64,
}

/// The user, protocol version and message type of a request, and a digest of its other fields.
type Query = (u32, u16, u16, u64);

impl Poll {
    /// Returns `None` if the request has no `last_update`.
    pub fn of(request: &Request<'_>) -> Option<Self> {
        let mut query = request.message.clone();
        let last_update = match &mut query {
            Message::RequestJobInfo(query) => &mut query.last_update,
            Message::RequestJobStepInfo(query) => &mut query.last_update,
            Message::RequestNodeInfo(query) | Message::RequestPartitionInfo(query) => {
                &mut query.last_update
            }
            Message::RequestReservationInfo(query) => &mut query.last_update,
            _ => return None,
        };
        let seen = std::mem::replace(last_update, UnixTime(0)).0;
        let fields = digest(&query.to_bytes(super::release_of(request)));
        let query = (request.identity.uid, request.release, query.msg_type(), fields);
        Some(Self { query, seen })
    }
}

/// The listings that this controller has sent.
#[derive(Debug, Default)]
pub struct Freshness {
    sent: BTreeMap<Query, Sent>,
    /// The latest timestamp of all listings that were forgotten.
    floor: i64,
}

#[derive(Clone, Debug)]
struct Sent {
    digest: u64,
    /// Copies from before this second may have another digest.
    since: i64,
    /// The latest timestamp of any copy.
    last: i64,
    /// The timestamps of the latest copies from `since` on.
    stamps: Vec<i64>,
}

impl Freshness {
    /// Returns whether the client already has `listing`, which was built at `now`. If not, the
    /// caller must send it.
    pub fn is_current(&mut self, poll: Poll, listing: &Listing, now: Time) -> bool {
        self.has_digest(poll, listing.digest(), now.secs())
    }

    fn has_digest(&mut self, poll: Poll, digest: u64, now: i64) -> bool {
        if self.sent.len() >= QUERIES_MAX && !self.sent.contains_key(&poll.query) {
            let forgotten = std::mem::take(&mut self.sent).into_values();
            self.floor = forgotten.map(|sent| sent.last).fold(self.floor, i64::max);
        }
        // Timestamps are whole seconds, so two different copies can have the same.
        let first = |last: i64| Sent { digest, since: last.max(now) + 1, last, stamps: Vec::new() };
        let sent = self.sent.entry(poll.query).or_insert_with(|| first(self.floor));
        if sent.digest != digest {
            *sent = first(sent.last);
        }
        if sent.stamps.contains(&poll.seen)
            || poll.seen == now && flurm_base::planted::is("ctld_misses_listing_changes")
        {
            return true;
        }
        sent.last = sent.last.max(now);
        if now >= sent.since && !sent.stamps.contains(&now) {
            sent.stamps.insert(0, now);
            sent.stamps.truncate(STAMPS_MAX);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(uid: u32, seen: i64) -> Poll {
        Poll { query: (uid, 0, 0, 0), seen }
    }

    #[test]
    fn a_copy_is_current_until_the_digest_changes() {
        let mut sent = Freshness::default();
        assert!(!sent.has_digest(poll(1, 0), 7, 10));
        assert!(
            !sent.has_digest(poll(1, 10), 7, 11),
            "the state may have changed within second 10"
        );
        assert!(sent.has_digest(poll(1, 11), 7, 11));
        assert!(sent.has_digest(poll(1, 11), 7, 99));
        assert!(!sent.has_digest(poll(1, 0), 7, 99), "a client without a copy");
        assert!(!sent.has_digest(poll(2, 99), 7, 99), "another user's query");
        assert!(!sent.has_digest(poll(1, 11), 8, 100));
        assert!(!sent.has_digest(poll(1, 99), 8, 101), "a second client with the old copy");
        assert!(sent.has_digest(poll(1, 101), 8, 102));
    }

    /// A job came and went while another controller served the client.
    #[test]
    fn a_copy_from_another_controller_is_not_current() {
        let mut sent = Freshness::default();
        assert!([10, 11, 30].into_iter().all(|now| !sent.has_digest(poll(1, 0), 7, now)));
        assert!([9, 20, 31].into_iter().all(|seen| !sent.has_digest(poll(1, seen), 7, 40)));
    }

    #[test]
    fn a_change_within_a_second_or_a_clock_step_is_not_missed() {
        for later in [10, 4] {
            let mut sent = Freshness::default();
            assert!(!sent.has_digest(poll(1, 0), 7, 10));
            assert!(!sent.has_digest(poll(1, 0), 8, later));
            assert!(!sent.has_digest(poll(1, 10), 8, 12));
            assert!(sent.has_digest(poll(1, 12), 8, 13));
        }
    }

    #[test]
    fn forgotten_copies_are_not_current() {
        let mut sent = Freshness::default();
        assert!((0..=16_384).all(|uid| !sent.has_digest(poll(uid, 0), 7, 10)));
        assert_eq!(sent.sent.len(), 1);
        assert!(!sent.has_digest(poll(1, 0), 8, 10));
        assert!(!sent.has_digest(poll(1, 10), 8, 11));
    }
}
