//! Detects a node that registers without the ledger of its previous run.
//!
//! Such a node cannot tell a repeated launch from a first one. It accepts none before it is
//! registered, so failing its jobs first keeps scripts and steps from starting twice.

use flurm_base::{Span, Time};
use flurm_model::{
    Cluster, Command, DownCause, Job, JobBase, JobFlags, Launch, Node, NodeAllocationState,
    NodeFacts, Operation, Order,
};
use flurm_wire::launch_fields;

const MICROS_PER_SECOND: i64 = 1_000_000;
/// How long after a registration that of an earlier run is refused: a credential's default
/// lifetime. The limit admits a live daemon whose spool and clock were both rolled back.
const SUPERSEDED_FOR: Span = Span::secs(300);

/// Stores the spool's ID in the microseconds of the boot time, which nodes report in whole seconds.
/// Replicas of every cluster version keep it there. Zero means that the ID is unknown.
pub(super) fn tag(facts: &mut NodeFacts, spool_id: u32) {
    let tag = i64::from(launch_fields::spool_tag(spool_id));
    facts.boot = facts
        .boot
        .map(|boot| Time::from_micros(Time::from_secs(boot.secs()).micros().saturating_add(tag)));
}

fn tag_of(facts: &NodeFacts) -> Option<i64> {
    facts.boot.map(|boot| boot.micros().rem_euclid(MICROS_PER_SECOND)).filter(|tag| *tag != 0)
}

/// Returns the SPANK entries that address a launch to the daemon that registered last.
pub(crate) fn run_entries(node: Option<&Node>) -> impl Iterator<Item = String> {
    let facts = node.and_then(|node| node.facts.as_ref());
    let tag = facts.and_then(tag_of).and_then(|tag| u32::try_from(tag).ok());
    node.and_then(Node::run).into_iter().flat_map(move |run| launch_fields::run_entries(run, tag))
}

/// Returns the command that must precede the registration, if any. `first_run` is the start stamp
/// of the first daemon that used the node's spool; a daemon that is registered sends none.
pub(super) fn before_registration(
    cluster: &Cluster,
    node: &Node,
    facts: &NodeFacts,
    first_run: Option<Time>,
    now: Time,
) -> Option<Command> {
    let before = node.facts.as_ref()?;
    // A slurmd had no ledger to lose, and `drain_instead` protects the jobs that it has started.
    if crate::slurmd::release_of(node).is_some()
        || node.is_down()
        || node.is_away()
        || !is_lost(before, facts, first_run?)
        || flurm_base::planted::is("ctld_ignores_lost_spools")
    {
        return None;
    }
    let name = &node.conf.name;
    let may_repeat = |job: &Job| {
        let Some(allocation) = &job.allocation else { return false };
        let is_held =
            allocation.share(name).is_some_and(|it| it.state == NodeAllocationState::Held);
        let launch = Order::Launch { job: job.id, attempt: job.attempt, node: name.clone() };
        let is_exposed = match job.launch {
            Launch::Needed { .. } if allocation.batch_host() == name => {
                cluster.is_outstanding(&launch)
            }
            // The registration itself fails a script that a later run does not list.
            Launch::Confirmed { .. } if allocation.batch_host() == name => {
                facts.daemon_start <= before.daemon_start
            }
            Launch::Needed { .. } | Launch::Confirmed { .. } | Launch::None => true,
        };
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        runs && is_held && is_exposed && !job.flags.has(JobFlags::CONFIGURING)
    };
    let down = || Operation::NodeDown { node: name.clone(), cause: DownCause::Reboot }.at(now);
    cluster.jobs_on(name.as_str()).any(may_repeat).then(down)
}

/// Returns whether the run that registered `before` used another spool. Its stamp decides even
/// without a tag, since the stamps of one spool increase from `first_run`.
pub(super) fn is_lost(before: &NodeFacts, facts: &NodeFacts, first_run: Time) -> bool {
    before.daemon_start.is_some_and(|earlier| earlier < first_run)
        || tag_of(before).is_some_and(|tag| Some(tag) != tag_of(facts))
}

/// Returns whether `facts` come from a dead daemon, whose successor has registered already. The
/// start stamps of one spool increase, whatever the clock does.
pub(super) fn is_superseded(node: &Node, facts: &NodeFacts, now: Time) -> bool {
    let is_successor = |known: &NodeFacts| {
        tag_of(known) == tag_of(facts) && facts.daemon_start < known.daemon_start
    };
    node.facts.as_ref().is_some_and(is_successor)
        && node.registered.is_some_and(|at| now < at + SUPERSEDED_FOR)
}

#[cfg(test)]
mod tests {
    use flurm_wire::UnixTime;
    use flurm_wire::records::NodeRegistration;

    use super::*;

    fn run(started: i64, spool_id: Option<u32>) -> NodeFacts {
        let mut facts = crate::node::reports::facts(&NodeRegistration {
            timestamp: UnixTime(started),
            slurmd_start_time: UnixTime(started),
            ..NodeRegistration::default()
        });
        if let Some(id) = spool_id {
            tag(&mut facts, id);
        }
        assert_eq!(facts.boot.map(Time::secs), Some(started));
        facts
    }

    #[test]
    fn a_spool_is_lost_if_the_last_run_did_not_use_it() {
        let lost = |known, started, id, first| {
            is_lost(&run(100, known), &run(started, Some(id)), Time::from_secs(first))
        };
        assert!(!lost(Some(0), 100, 0, 100), "the same run");
        assert!(!lost(Some(7), 200, 7, 100), "a reboot");
        assert!(!lost(Some(7), 90, 7, 60), "a delayed registration");
        assert!(!lost(None, 200, 7, 100), "an upgraded controller");
        assert!(lost(None, 200, 7, 200));
        assert!(lost(Some(0), 100, u32::MAX, 100), "the same second");
        assert!(lost(Some(7), 20, 8, 20), "the clock went back");
    }
}
