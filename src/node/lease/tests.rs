//! A lease's times, and its record.

use flurm_base::{Span, codec};
use flurm_model::{LeaseTerms, NodeName};

use super::{Lease, is_marked, mark};

/// A record in format 1.
const GOLDEN: &str = "464c4d4c53450001595d9b17fc809698000301610161fba21a01620162fba21a01630163fba21a01016101fcc0b99d0600010161";

fn at(seconds: u64) -> Span {
    Span::secs(seconds)
}

/// Enrolled at second 100, for leases of 10 s.
fn lease() -> Lease {
    let witnesses = ["a", "b", "c"].map(|name| (name, name, 6818_u16)).to_vec();
    let terms: LeaseTerms = codec::decode(&codec::encode(&(at(10), witnesses, vec!["a"]))).unwrap();
    Lease::new(terms, at(100))
}

fn grant(lease: &mut Lease, witness: usize, sent: u64, written: u64) {
    if lease.holder.on_answer(witness, at(sent), true) {
        lease.holder.on_written(lease.holder.expires(), at(written));
    }
}

#[test]
fn a_lease_counts_from_the_oldest_request_of_a_quorum() {
    let mut lease = lease();
    grant(&mut lease, 0, 101, 102);
    assert!(!lease.holder.is_acquired());
    grant(&mut lease, 1, 103, 104);
    grant(&mut lease, 1, 108, 108);
    assert_eq!(lease.holder.remaining(at(108)), Some(at(3)));
    grant(&mut lease, 2, 109, 110);
    assert_eq!(lease.holder.remaining(at(110)), Some(at(8)));
}

#[test]
fn an_extension_that_is_written_late_does_not_revive_the_lease() {
    let mut lease = lease();
    (0..2).for_each(|witness| grant(&mut lease, witness, 101, 101));
    (0..2).for_each(|witness| grant(&mut lease, witness, 110, 111));
    assert_eq!((lease.holder.remaining(at(111)), lease.holder.expires()), (None, None));
}

#[test]
fn the_first_lease_is_awaited_while_witnesses_answer() {
    let mut lease = lease();
    (0..2).for_each(|witness| _ = lease.holder.on_answer(witness, at(109), false));
    assert_eq!(lease.holder.remaining(at(118)), Some(at(1)));
    assert_eq!(lease.holder.remaining(at(119)), None);
}

#[test]
fn a_restart_keeps_revocations_and_assumes_a_recent_grant() {
    let (mut lease, holder) = (lease(), NodeName::from("a"));
    (0..2).for_each(|witness| grant(&mut lease, witness, 101, 101));
    assert!(lease.witness.grant(&holder, at(101)) && !lease.witness.grant(&"b".into(), at(101)));
    lease.witness.revoke(&holder);
    assert_eq!(flurm_base::hex::encode(&lease.encode()), GOLDEN);
    let mut read = Lease::decode(&flurm_base::hex::decode(GOLDEN).unwrap()).unwrap();
    read.resume(at(105));
    assert!(!read.witness.grant(&holder, at(106)));
    assert_eq!(read.witness.age(&holder, at(106)), Some(at(1)));
    assert_eq!(read.holder.remaining(at(106)), Some(at(5)));
}

#[test]
fn an_inherited_marker_is_removed() {
    let mut environment = vec!["A=1".to_owned()];
    mark(&mut environment, true);
    assert!(is_marked(&environment));
    mark(&mut environment, false);
    assert_eq!(environment, ["A=1"]);
}
