//! Repeated commands, and the limits of the table.

use flurm_base::Span;

use super::table::{AGE_MAX, BYTES_MAX, CLOCK_STEP_MAX, USER_BYTES_MAX};
use super::*;
use crate::test_support::{ALICE, Fixture};
use crate::{Errno, Operation};

fn id(uid: u32, number: usize) -> RequestId {
    RequestId::new(uid, RequestKey((number as u128).to_le_bytes()))
}

#[test]
fn a_repeated_signal_is_queued_once_even_after_a_snapshot() {
    let mut site = Fixture::at(CLUSTER_VERSION_FAULTS - 1, 1);
    let (job, at) = (site.runs("n1"), site.now);
    let signal = || Operation::Kill { job, by: ALICE, signal: 10, flags: 1 }.at(at);
    let opening = |request: RequestId| request.opening(at, vec![7], Some(signal()));
    assert!(matches!(site.apply(&opening(id(1, 1))).reply, Reply::Refused(_)));
    site.finalize(crate::FORMAT_VERSION);
    for (command, reply, signals) in [
        (opening(id(1, 1)), Reply::Done, 1),
        (opening(id(1, 1)), Reply::Repeated, 1),
        (id(1, 1).part(at, 0, signal()), Reply::Done, 1),
        (id(1, 1).part(at, 1, signal()), Reply::Done, 2),
        (id(1, 1).part(at, 1, signal()), Reply::Done, 2),
        (opening(id(1, 2)), Reply::Done, 3),
        (opening(id(2, 1)), Reply::Done, 4),
    ] {
        assert_eq!(site.apply(&command).reply, reply);
        site.cluster = Cluster::restore(&site.cluster.snapshot()).unwrap();
        assert_eq!(site.cluster.job(job).unwrap().signals.len(), signals, "{command:?}");
    }
    assert_eq!(site.cluster.receipt(id(1, 1)).unwrap().plan(), [7]);
}

proptest::proptest! {
    #[test]
    fn runs_of_replies_agree_with_a_map(
        parts in proptest::collection::vec((0..24u32, proptest::bool::weighted(0.8)), 0..48)
    ) {
        let (mut receipt, mut map) = (Receipt::default(), std::collections::BTreeMap::new());
        for (index, is_done) in parts {
            let reply = if is_done { Reply::Done } else { Reply::Refused(Errno::ESLURM_DISABLED.into()) };
            if receipt.reply(index).is_none() {
                receipt.record(index, &reply);
            }
            map.entry(index).or_insert(reply);
        }
        assert!((0..25).all(|index| receipt.reply(index) == map.get(&index)));
    }
}

#[test]
fn floods_are_bounded_and_spare_other_users() {
    let (mut table, plan) = (Receipts::default(), vec![0; 1 << 20]);
    table.open(Time::EPOCH, id(0, 0), &[]);
    let kept = |table: &Receipts, uid| (0..20).filter_map(|it| table.get(id(uid, it))).count();
    for uid in 1..=10 {
        (0..20).for_each(|number| table.open(Time::EPOCH, id(uid, number), &plan));
        assert!(kept(&table, uid) * plan.len() <= USER_BYTES_MAX);
    }
    assert!((1..=10).map(|uid| kept(&table, uid)).sum::<usize>() * plan.len() <= BYTES_MAX);
    assert!((1..=10).all(|uid| kept(&table, uid) >= 12 && table.get(id(uid, 19)).is_some()));
    assert!(table.get(id(0, 0)).is_some());
}

#[test]
fn receipts_expire_with_time_but_not_with_a_jump_of_the_clock() {
    let mut table = Receipts::default();
    table.open(Time::EPOCH, id(1, 1), &[]);
    let mut at = Time::EPOCH + Span::secs(86_400);
    for _ in 0..AGE_MAX.0 / CLOCK_STEP_MAX.0 {
        assert!(table.get(id(1, 1)).is_some());
        table.expire(at);
        at = at + CLOCK_STEP_MAX;
    }
    assert!(table.get(id(1, 1)).is_none());
}
