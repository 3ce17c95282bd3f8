//! The rules by which replicas of two builds agree on a discard.

use flurm_base::Time;
use flurm_model::{ClusterAct, Command, FORMAT_VERSION, Operation, SiteFactorAct, Stamp};
use flurm_raft::StateMachine;

use super::Replica;
use super::peer::Report;
use super::position::Stall;
use super::supervisor::{Decision, decide};

/// The build of the leader. That of the replicas here is 0.
const LEADER: u64 = 7;

fn act(act: ClusterAct) -> Command {
    Operation::OfCluster { act }.at(Time::EPOCH)
}

/// A command whose effect shows its index.
fn change(index: u64) -> Command {
    Operation::OfSiteFactor { act: SiteFactorAct::Script(Some(index.to_string())) }.at(Time::EPOCH)
}

fn last_change(replica: &Replica) -> u64 {
    replica.cluster().site_factor_script().unwrap().parse().unwrap()
}

fn apply(replica: &mut Replica, index: u64, confirmed: u64, command: &Command) {
    replica.apply(index, 1, &Stamp::new(confirmed, LEADER).attach(&command.encode()));
    assert_eq!(replica.failure(), None);
}

/// A replica that has applied the entries up to `last`, while the leader stopped at `confirmed`.
fn replica(confirmed: u64, last: u64) -> Replica {
    let mut replica = Replica::default();
    replica.apply(1, 1, &act(ClusterAct::Finalize(FORMAT_VERSION)).encode());
    for index in 2..=last {
        apply(&mut replica, index, confirmed.min(index - 1), &change(index));
    }
    replica
}

#[test]
fn a_discard_reaches_back_over_any_number_of_entries_in_flight() {
    for (first, last) in [(3, 3), (513, 514), (514, 514), (700, 3_000)] {
        let mut replica = replica(first - 1, last);
        assert!(!replica.is_final());
        apply(&mut replica, last + 1, first - 1, &act(ClusterAct::Discard { first, last }));
        assert_eq!((last_change(&replica), replica.is_final()), (first - 1, true));
    }
}

#[test]
fn a_late_discard_has_no_effect() {
    let mut replica = replica(2, 5);
    apply(&mut replica, 6, 2, &act(ClusterAct::Discard { first: 3, last: 4 }));
    assert_eq!(last_change(&replica), 5);
}

#[test]
fn a_snapshot_with_a_discarded_entry_is_replaced_by_a_copy() {
    let mut restored = Replica::default();
    restored.restore(&replica(2, 3).snapshot()).unwrap();
    restored.restored_at(3);
    apply(&mut restored, 4, 2, &act(ClusterAct::Discard { first: 3, last: 3 }));
    apply(&mut restored, 5, 4, &change(5));
    assert!(!restored.can_snapshot() && !restored.is_final());
    assert!(restored.install_copy(3, replica(2, 3).into_cluster()).is_none());
    assert!(restored.install_copy(4, replica(2, 2).into_cluster()).is_some());
    assert_eq!((last_change(&restored), restored.stall()), (5, None));
}

#[test]
fn an_inherited_entry_is_discarded_only_if_no_leader_can_have_acted_on_it() {
    let stall = |is_witness| Stall { index: 9, term: 1, is_witness };
    let stalled = |is_witness| [(2, Report { applied: 8, stall: Some(stall(is_witness)) })];
    assert_eq!(decide(stall(true), 8, &[]), Decision::Discard);
    assert_eq!(decide(stall(false), 8, &stalled(true)), Decision::Discard);
    assert_eq!(decide(stall(false), 8, &stalled(false)), Decision::Wait);
    assert_eq!(decide(stall(true), 9, &stalled(true)), Decision::Wait);
    assert_eq!(
        decide(stall(true), 8, &[(3, Report { applied: 9, stall: None })]),
        Decision::HandOver(3)
    );
}
