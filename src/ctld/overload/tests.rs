//! Tests of the queue, the lanes and the token buckets.

use std::collections::BTreeMap;

use flurm_access::Level;
use flurm_base::Span;
use flurm_conf::{Parameters, RateLimit};
use flurm_wire::{Release, names};
use proptest::prelude::*;

use super::*;

const ADA: Flow = Flow::User(1);
const BOB: Flow = Flow::User(2);
const CLEO: Flow = Flow::User(3);

fn queue(slots: usize, flow_slots: usize) -> FairQueue<u32> {
    FairQueue::new(QueueLimits { slots, flow_slots, weight: 4, flow_weight: 3 })
}

#[test]
fn a_flow_at_its_limit_waits_behind_itself_while_others_start() {
    let mut queue = queue(4, 2);
    assert_eq!([ADA; 3].map(|flow| queue.try_start(flow)), [true, true, false]);
    assert!(queue.enqueue(ADA, 1, 1).is_empty() && queue.enqueue(ADA, 2, 1).is_empty());
    assert!(queue.try_start(BOB));
    assert_eq!(queue.finish(BOB), None);
    assert_eq!([ADA; 3].map(|flow| queue.finish(flow)), [Some(1), Some(2), None]);
}

#[test]
fn a_free_slot_goes_to_the_flow_that_holds_the_fewest() {
    let mut queue = queue(2, 2);
    assert!(queue.try_start(ADA) && queue.try_start(ADA));
    assert!(queue.enqueue(ADA, 1, 1).is_empty() && queue.enqueue(BOB, 2, 1).is_empty());
    assert_eq!([ADA; 2].map(|flow| queue.finish(flow)), [Some(2), Some(1)]);
}

#[test]
fn equal_flows_take_turns() {
    let mut queue = queue(1, 1);
    assert!(queue.try_start(CLEO));
    for (flow, waiter) in [(ADA, 10), (ADA, 11), (BOB, 20), (BOB, 21)] {
        assert!(queue.enqueue(flow, waiter, 1).is_empty());
    }
    let granted = [CLEO, ADA, BOB, ADA].map(|flow| queue.finish(flow));
    assert_eq!(granted, [10, 20, 11, 21].map(Some));
}

#[test]
fn a_full_queue_drops_the_newest_request_of_the_heaviest_flow() {
    let mut queue = queue(1, 1);
    assert!(queue.try_start(ADA));
    let mut enqueue = |flow, waiter, weight| queue.enqueue(flow, waiter, weight);
    assert_eq!([1, 2, 3, 4].map(|waiter| enqueue(ADA, waiter, 1)).concat(), [4]);
    assert!(enqueue(ADA, 5, 0).is_empty() && enqueue(BOB, 6, 1).is_empty());
    assert_eq!(enqueue(BOB, 7, 1), [3]);
    assert_eq!(enqueue(CLEO, 8, 2), [8]);
    assert_eq!(enqueue(CLEO, 9, 99), [9]);
}

#[test]
fn an_uncontended_request_allocates_nothing() {
    let mut queue = queue(4, 2);
    let mut serve = |flow| assert!(queue.try_start(flow) && queue.finish(flow).is_none());
    serve(ADA);
    assert_eq!(allocation_counter::measure(|| serve(BOB)).count_total, 0);
}

proptest! {
    #[test]
    fn limits_hold_and_no_slot_stays_free_while_a_request_could_use_it(
        steps in proptest::collection::vec((0..4_u8, 0..4_u32, 0..3_usize), 0..200),
    ) {
        let mut queue = queue(3, 2);
        let mut active = [0; 4];
        let mut waiting: BTreeMap<u32, (u32, usize)> = BTreeMap::new();
        for (waiter, (step, uid, weight)) in (0..).zip(steps) {
            let flow = Flow::User(uid);
            match step {
                0 | 1 if queue.try_start(flow) => active[uid as usize] += 1,
                0 | 1 => {
                    waiting.insert(waiter, (uid, weight));
                    for dropped in queue.enqueue(flow, waiter, weight) {
                        prop_assert!(waiting.remove(&dropped).unwrap().1 > 0);
                    }
                }
                2 if active[uid as usize] > 0 => {
                    active[uid as usize] -= 1;
                    if let Some(next) = queue.finish(flow) {
                        active[waiting.remove(&next).unwrap().0 as usize] += 1;
                    }
                }
                _ => {
                    if let Some((first, (owner, _))) = waiting.pop_first() {
                        queue.withdraw(Flow::User(owner), &first);
                    }
                }
            }
            let total: usize = active.iter().sum();
            prop_assert_eq!((queue.active(), queue.waiting()), (total, waiting.len()));
            prop_assert!(total <= 3 && active.iter().all(|count| *count <= 2));
            prop_assert!(waiting.values().map(|(_, weight)| weight).sum::<usize>() <= 4);
            prop_assert!(total == 3 || waiting.values().all(|(uid, _)| active[*uid as usize] == 2));
        }
    }
}

#[test]
fn the_lanes_leave_connections_free_and_take_a_burst_of_one_user() {
    for connections in [256, 1_024, 2_500, 16_384] {
        let held = Lane::ALL[1..].iter().map(|lane| lane.limits(connections));
        let held: usize = held.map(|limits| limits.slots + limits.weight).sum();
        assert!(held <= connections / 16 * 15 + 15, "{held} of {connections}");
    }
    let users = Lane::Users.limits(1_024);
    assert!(users.flow_slots + users.flow_weight >= 256);
    assert!(Lane::ALL.iter().enumerate().all(|(index, lane)| *lane as usize == index));
}

#[test]
fn only_slurm_user_reaches_the_lane_of_the_daemons() {
    let lane = |level, msg_type| Class::verified(7, level, msg_type, Release::NEWEST).lane;
    let report = names::MESSAGE_NODE_REGISTRATION_STATUS;
    assert_eq!(lane(Level::SlurmUser, report), Lane::Daemons);
    assert_eq!(lane(Level::SlurmUser, names::ACCOUNTING_UPDATE_MSG), Lane::Daemons);
    assert_eq!(lane(Level::SlurmUser, names::REQUEST_UPDATE_NODE), Lane::Administrators);
    assert_eq!(lane(Level::Operator, report), Lane::Administrators);
    assert_eq!(lane(Level::User, report), Lane::Users);
}

#[test]
fn a_report_that_would_not_be_repeated_is_never_refused() {
    let complete = names::REQUEST_COMPLETE_BATCH_SCRIPT;
    for (msg_type, release, is_refusable) in [
        (complete, Release::NEWEST, true),
        (complete, Release::OLDEST, false),
        (names::MESSAGE_EPILOG_COMPLETE, Release::NEWEST, false),
        (names::ACCOUNTING_UPDATE_MSG, Release::NEWEST, false),
    ] {
        let verified = Class::verified(0, Level::SlurmUser, msg_type, release);
        for class in [Class::unverified(None, msg_type, release), verified] {
            assert_eq!(class.weight(0), usize::from(is_refusable));
            assert_eq!(class.wait_max(Span::secs(10)), is_refusable.then_some(Span::secs(5)));
        }
    }
}

fn limiter(options: &str) -> RateLimiter {
    let parameters = Parameters(format!("rl_enable,{options}"));
    RateLimiter::new(RateLimit::parse(&parameters).unwrap().unwrap())
}

/// Takes tokens until one is refused.
fn tokens(limiter: &mut RateLimiter, uid: u32, now_s: u64) -> usize {
    (0..100).take_while(|_| limiter.take(uid, Span::secs(now_s)) == RateVerdict::Allowed).count()
}

#[test]
fn buckets_are_refilled_at_the_end_of_each_period_up_to_their_size() {
    let mut limiter = limiter("rl_bucket_size=5,rl_refill_rate=2,rl_refill_period=10");
    let taken = [17, 19, 20, 40, 1 << 40].map(|now_s| tokens(&mut limiter, 1, now_s));
    assert_eq!(taken, [5, 0, 2, 4, 5]);
    assert_eq!(tokens(&mut limiter, 2, 17), 5);
    assert_eq!(limiter.take(2, Span::secs(17)), RateVerdict::Exceeded { refill_in: Span::secs(3) });
}

#[test]
fn users_beyond_the_table_are_reported_and_not_limited() {
    let mut limiter = limiter("rl_table_size=1");
    assert_eq!(tokens(&mut limiter, 1, 0), 30);
    assert_eq!(limiter.take(2, Span(0)), RateVerdict::TableFull);
    assert_eq!(tokens(&mut limiter, 1, 1), 2);
}

#[test]
fn rl_log_freq_spaces_or_disables_the_log_lines() {
    let logged = |option| {
        let mut limiter = limiter(option);
        tokens(&mut limiter, 1, 0);
        [0, 0, 4, 5].map(|now_s| limiter.should_log(1, Span::secs(now_s)))
    };
    assert_eq!(logged("rl_log_freq=0"), [true; 4]);
    assert_eq!(logged("rl_log_freq=5"), [true, false, false, true]);
    assert_eq!(logged("rl_log_freq=-1"), [false; 4]);
}
