//! Coverage marks: the rare paths named by `sometimes!` in the simulator and the components, listed
//! so that a sweep can report those it never reached.

/// Every mark. A test compares the list with the sources.
pub const KNOWN: &[&str] = &[
    "FenceProgram failed",
    "a MAGNETIC reservation attracted a job",
    "a base was freed before its delta was applied",
    "a batch on which apply panicked was divided",
    "a broadcast was aborted because its file hung",
    "a cancellation was passed to the cluster with the grant",
    "a cancelled script told how it ended",
    "a change of controllers was refused",
    "a client could not make its credential",
    "a client hung up before its request was taken",
    "a client was rerouted to another cluster",
    "a client was sent to another controller",
    "a command behind a panic was proposed again",
    "a commit was reported as failed",
    "a component was lost and took its whole job with it",
    "a controller could not judge a report",
    "a controller learned of other keys from a peer's proof",
    "a controller logged the loss of the quorum",
    "a controller went on that its files name no more",
    "a copy was held because its origin was unreachable",
    "a daemon could not sign a request",
    "a daemon took other keys",
    "a daemon went on without the address of a controller",
    "a damaged log was noticed",
    "a damaged snapshot was noticed",
    "a dependency on another cluster's job was resolved",
    "a dependency was evaluated by a later command",
    "a disk had no room",
    "a fault followed a commit",
    "a fault followed a job's exit",
    "a fault followed a job's start",
    "a fault followed a ledger sync",
    "a fault followed a ledger write",
    "a fault followed a log write",
    "a fault followed a membership request",
    "a fault followed a reload",
    "a fault followed a snapshot",
    "a fault followed an accounting commit",
    "a follower answered a read",
    "a forwarded request got no answer",
    "a head pass overtook a full pass",
    "a job changed the features of a node",
    "a job ended on a lost node without a fence",
    "a job got its nodes and waits for its turn",
    "a job got time to make room",
    "a job had its turn",
    "a job lost its partition or node and was held",
    "a job made room for another",
    "a job ran out of time",
    "a job ran when its reservation ended",
    "a job starts where another stands aside",
    "a job stood aside for another",
    "a job that is requeued again and again had to wait",
    "a job that makes the scheduler panic was held",
    "a job that stood aside goes on",
    "a job was backfilled by its predicted run time",
    "a job was cancelled because its dependency cannot be met",
    "a job was cancelled while it was launched",
    "a job was cancelled while its nodes cleaned up",
    "a job was ended for its idle GPUs",
    "a job was granted to a sibling",
    "a job was held after too many failed launches",
    "a job was held because its reservation is over",
    "a job was released by a fence",
    "a job was released by the end of a lease",
    "a job was requeued because its launch failed",
    "a job was requeued because its node failed",
    "a job was requeued because the controller's prolog failed",
    "a job went on when its nodes had booted",
    "a late order to suspend a job was not obeyed",
    "a launch for an earlier run of a node was not obeyed",
    "a launch was repeated",
    "a leader converted the store of an earlier release",
    "a leader discarded an entry on which apply panicked",
    "a leader discarded an inherited entry",
    "a leader handed over on request",
    "a leader recorded that it had no quorum",
    "a leader that could not send requests handed over",
    "a leader with a sick store handed over",
    "a leader's files differed from the configuration in force",
    "a light leader was deposed",
    "a light leader without news heard of a later term",
    "a light member lost entries that were not synced",
    "a light member lost its disk",
    "a light member was given a snapshot",
    "a lost node was fenced by a power-down",
    "a member found that it had left",
    "a member of an earlier epoch was fenced",
    "a member stopped because its disk failed",
    "a member took disk space from its reserve",
    "a member with an empty folder caught up",
    "a name did not resolve",
    "a new leader had an index of the queue",
    "a node came back without the features of its job",
    "a node could not be made ready for a job",
    "a node could not make a step daemon",
    "a node could not record a launch",
    "a node could not record that an attempt is to end",
    "a node daemon found an attempt of an earlier run",
    "a node did not boot in time",
    "a node has ended what nobody wanted",
    "a node learned of other keys from an order",
    "a node lost its lease",
    "a node may have an attempt that nobody wants",
    "a node of a reservation was replaced",
    "a node reported a batch script lost in its restart",
    "a node that had booted was told that a step's job is over",
    "a node was drained because it failed a job",
    "a node was judged for its silence",
    "a node was removed from the configuration under a live job",
    "a node was too busy to reload at once",
    "a panic failed one request",
    "a partition was used and deleted",
    "a pass reached its work limit for a user",
    "a ping could not be sent and did not count",
    "a process could not be made",
    "a read from a disk failed",
    "a recovery dropped the entries of an isolated leader",
    "a registration showed that an attempt was lost",
    "a repeated credential was refused",
    "a replica undid an entry on which another build panicked",
    "a report had to wait, and was made to last",
    "a request came before the cluster was configured",
    "a request for a step was repeated and answered with the same",
    "a request waited for a slot",
    "a request was answered after a change of leaders",
    "a request was turned away because its user was not found in time",
    "a request without permission was refused",
    "a requeue was refused for lack of a fence",
    "a requeued job went to the head of the queue",
    "a reservation without jobs ended early",
    "a retried change got its first reply",
    "a retry was answered",
    "a running controller found that its files name it no more",
    "a running job gave nodes back",
    "a running job was suspended",
    "a sibling declined a job",
    "a sibling read its origin's records from the beginning",
    "a sibling returned a grant",
    "a sick accounting store was replaced",
    "a snapshot came from a peer",
    "a stale launch was refused",
    "a stalled follower copied the leader's state",
    "a stalled leader handed over",
    "a start of several components was taken back",
    "a start was refused because the state had moved on",
    "a step came while its job was being ended",
    "a step daemon enforced the end of a lease",
    "a step daemon was gone before it had reported its step",
    "a step found room just after it was refused",
    "a step got the CPUs of one that was just ending",
    "a step ran out of time",
    "a step was killed that never came to its node",
    "a stopped controller began a new epoch",
    "a submission was repeated and answered with the same job",
    "a submission was repeated that would be refused by now",
    "a submit key returned its first job",
    "a sync failed",
    "a torn tail of the log was cut",
    "a user was found by a later lookup",
    "a write to a disk failed",
    "a write to a user's file hung",
    "a writer waited for room in a full buffer",
    "an account was committed",
    "an accounting store caught up from a peer's journal",
    "an accounting store copied the tables of a peer",
    "an accounting store failed",
    "an allocation was committed together with its start",
    "an asynchronous step was queued",
    "an attempt was ended before its step daemon had started",
    "an attempt was ended while its last step was cleared away",
    "an attempt was gone before the order to end it was answered",
    "an attempt was lost with its machine or step daemon",
    "an event cursor expired",
    "an exit from before a boot was reported",
    "an hour was rolled up in the background",
    "an interrupted import was repeated",
    "an interrupted recovery was repeated",
    "an operator answered for a silent node",
    "an operator's order was done",
    "an unused account was removed",
    "an upgrade was finalized",
    "entries of a deposed leader were cut",
    "entries of a deposed light leader were cut",
    "light members elected another leader",
    "no victims would help a job",
    "replicas compared their digests",
    "restarted controllers applied their edited files",
    "scheduling paused after a panic that no job explains",
    "the client of an allocation could not be told",
    "the components of a heterogeneous job start together",
    "the fate of a proposal stayed unknown",
    "the first in line got at once what another job left",
    "the members of the cluster changed",
    "the planner asked jobs to make room",
    "the reference model judged a backfilled job",
    "the reference model judged a preemption",
    "the reference model judged a priority",
    "too few witnesses answered to revoke a lease",
    "two controllers answered the same submission",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// Extracts the marks from a source file.
    fn marks_in(text: &str) -> Vec<String> {
        let calls = text.split(concat!("sometimes", "!(")).skip(1);
        // The name is the last argument; conditions contain no string literals.
        let named = calls.filter_map(|call| call.split('"').nth(1));
        named.map(str::to_owned).collect()
    }

    fn collect(dir: &Path, found: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(dir).expect("a source directory") {
            let path = entry.expect("a directory entry").path();
            if path.is_dir() && !path.ends_with("target") {
                collect(&path, found);
            } else if path.extension().is_some_and(|ext| ext == "rs") {
                let text = std::fs::read_to_string(&path).expect("a source is text");
                // The macro's own tests and docs use example marks.
                if !path.ends_with("base/mark.rs") {
                    found.extend(marks_in(&text));
                }
            }
        }
    }

    #[test]
    fn the_list_matches_the_sources() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut found = BTreeSet::new();
        for dir in ["src", "sim"] {
            collect(&root.join(dir), &mut found);
        }
        let known: BTreeSet<String> = KNOWN.iter().map(|mark| (*mark).to_owned()).collect();
        assert_eq!(known, found, "the first is this list, the second the sources");
        assert!(KNOWN.is_sorted(), "the list is in order");
    }
}
