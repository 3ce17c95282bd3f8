-------------------------------- MODULE Step --------------------------------
(* The transitions that each replicated command may cause in one job: `flurm_model::Cluster::apply`,
   restricted to the job lifecycle.

   The simulator checks every committed command against `Permits`, given the job before, the command's
   projection onto the job, and the job after. A change that no action allows is reported with the
   failing conjunct. *)
EXTENDS Job

CONSTANTS
    Machines,     \* nodes, for the checkers only
    MaxAttempts   \* for the checkers only

VARIABLE job

(* A command, projected onto the job:
     kind      the command type
     named     it names the job, the array that the job belongs to, or its reservation
     current   the attempt it names is the job's current one
     node      the node it names; for a start, the batch host
     where     nodes of a start; nodes that a new configuration removes
     answered  nodes released without confirmation: an operator set them DOWN, they were removed, or
               nothing was launched there yet
     marks     additional facts, from `Marks` *)
Marks == {
    "fresh",       \* the job ID is higher than any before
    "kills",       \* a signal that ends the job
    "hold",        \* the job is held too
    "release",
    "requeue",     \* --requeue is switched on
    "norequeue",
    "depends",     \* the job has dependencies
    "rejected",    \* no nodes can be selected for the job: at all, or with --immediate now
    "together",    \* a command on its heterogeneous job caused the same transition in another
                   \* component
    "homeless",    \* none of the job's partitions exists
    "expedited",   \* the job has --requeue=expedite
    "cleans",      \* EpilogSlurmctld has yet to run for the attempt
    "configuring", \* the job ends while it is CONFIGURING
    "listed",      \* the node's registration lists the attempt
    "booted",      \* the node reports a later boot than at its last registration
    "down",        \* the node is DOWN now, or has lost its lease
    "fenced",      \* the lost node is fenced, its lease is over, or RequeueOnTimeout is set
    "grace",       \* the job is in the grace time of a preemption
    "nologin",     \* --get-user-env failed
    "prolog",      \* a node's prolog failed
    "forced",      \* PrologFlags=ForceRequeueOnFail is set
    "requeue-exit", \* RequeueExit or RequeueExitHold lists the script's exit code
    "well",        \* the script exited with status 0
    "badly",       \* the script exited with another status, or on a signal
    "oom",
    "restarted",   \* the script was lost in a restart of its node
    "refused"}     \* the script could not be run

Has(c, mark) == mark \in c.marks
Fresh == {Submitted(requeue, kill, batch, held) :
             requeue \in BOOLEAN, kill \in BOOLEAN, batch \in BOOLEAN, held \in BOOLEAN}

\* The job becomes `next`, except that a requeued job is held if none of its partitions exists, and gets
\* no new attempt until EpilogSlurmctld has run. An expedited one may be held: Cluster::expedite_or_hold
Becomes(c, next) ==
    \/ job' = next
    \/ Has(c, "homeless") /\ next.att > job.att /\ job' = [next EXCEPT !.held = TRUE]
    \/ Has(c, "expedited") /\ next.att > job.att /\ job' = [next EXCEPT !.held = TRUE]
    \/ Has(c, "cleans") /\ next.att > job.att
       /\ job' = [job EXCEPT !.base = "pending", !.launch = None, !.held = next.held,
                             !.shares = [n \in Nodes(job) |-> "freed"]]

HeldToo(c, next) == IF Has(c, "hold") THEN [next EXCEPT !.held = TRUE] ELSE next

\* The node fails. --no-kill does not apply to a CONFIGURING job. Cluster::fail_on_node
NodeFails(c) ==
    IF Has(c, "configuring") /\ Runs(job) /\ job.shares[c.node] = "held"
    THEN Ended(job, IF job.requeue /\ job.batch THEN "pending" ELSE "nodefail", c.answered)
    ELSE FailedOn(job, c.node, c.answered)

\* Command::Submit, Command::Allocate, and an array task that gets its own job ID. Cluster::submit,
\* Cluster::split_task
Submit(c) ==
    /\ c.kind \in {"submit", "divide"}
    /\ ~Exists(job)
    /\ Has(c, "fresh")
    /\ job' \in Fresh

\* A dependency can never be satisfied. Cluster::evaluate_dependencies, after any command
NeverSatisfied(c) ==
    /\ Has(c, "depends")
    /\ \/ job.base = "pending" /\ job' = Cancelled(job, {})
       \/ /\ ~Exists(job)
          /\ Has(c, "fresh")
          /\ job' \in {Cancelled(fresh, {}) : fresh \in Fresh}

\* The client gets a refusal, and the job a failed record. Cluster::reject_job
Rejected(c) ==
    /\ Has(c, "rejected")
    /\ \/ /\ c.kind = "over" /\ c.named /\ job.base = "pending" /\ Nodes(job) = {}
          /\ job' = [job EXCEPT !.base = "failed"]
       \/ /\ c.kind = "submit" /\ ~Exists(job) /\ Has(c, "fresh")
          /\ job' \in {[fresh EXCEPT !.base = "failed"] : fresh \in Fresh}

\* Command::Schedule. Cluster::check_start, Cluster::start. Under gang scheduling the job may start
\* suspended: Cluster::start_suspended
Start(c) ==
    /\ c.kind = "schedule"
    /\ c.named
    /\ c.current
    /\ IsStartable(job)
    /\ Nodes(job) = {}
    /\ LET next == Started(job, c.where, c.node)
       IN job' \in {next, [next EXCEPT !.base = "suspended"]}

\* Command::Kill. Cluster::kill
Kill(c) ==
    /\ c.kind \in {"kill", "over"}
    /\ c.named
    /\ Has(c, "kills")
    /\ job.base \in Live
    /\ Becomes(c, Cancelled(job, c.answered))

\* The job exits with the result `base`, which does not count in its grace time.
Exits(c, base) ==
    \/ ~Has(c, "grace") /\ Becomes(c, Ended(job, base, c.answered))
    \/ Has(c, "grace") /\ job' = Ended(job, "preempted", c.answered)
    \/ Has(c, "grace") /\ MayBeRequeued(job) /\ Becomes(c, Requeued(job, c.answered))

\* Command::AllocationOver. Cluster::allocation_over
GivenBack(c) ==
    /\ c.kind = "over"
    /\ c.named
    /\ Runs(job)
    /\ \E base \in {"completed", "failed", "oom"} : Exits(c, base)

\* Command::TimeLimitReached, Command::ClientSilent. Cluster::time_limit_reached, Cluster::client_timed_out
TimeLimit(c) ==
    /\ c.kind = "time-limit"
    /\ c.named
    /\ c.current
    /\ \/ Runs(job) /\ \E base \in {"timeout", "deadline"} : job' = Ended(job, base, c.answered)
       \/ job.base = "pending" /\ job' = [job EXCEPT !.base = "deadline", !.launch = None]

\* Command::Preempt, and Command::TimeLimitReached once the grace time is over. Cluster::finish_preemption
Preempt(c) ==
    /\ c.kind \in {"preempt", "time-limit"}
    /\ c.named
    /\ c.current
    /\ Runs(job)
    /\ \/ job' = Ended(job, "preempted", c.answered)
       \/ c.kind = "preempt" /\ job' = [job EXCEPT !.base = "suspended"]
       \/ MayBeRequeued(job) /\ Becomes(c, Requeued(job, c.answered))

\* Command::ProgramRan. Cluster::program_ran: PrologSlurmctld failed, or EpilogSlurmctld completed the
\* job's cleanup
ProgramRan(c) ==
    /\ c.kind = "program"
    /\ c.named
    /\ c.current
    /\ \/ Runs(job) /\ job' = Ended(job, "cancelled", c.answered)
       \/ Runs(job) /\ MayBeRequeued(job) /\ Becomes(c, Requeued(job, c.answered))
       \/ job.base = "pending" /\ ~IsOpen(job) /\ Nodes(job) # {} /\ Becomes(c, QueuedAgain(job))

\* Command::Suspend, Command::RotateTimeSlices. Cluster::suspend, Cluster::rotate_time_slices
Suspend(c) ==
    /\ c.kind = "suspend"
    /\ c.named
    /\ Runs(job)
    /\ job' = [job EXCEPT !.base = IF job.base = "running" THEN "suspended" ELSE "running"]

\* Command::Requeue. Cluster::requeue_job
Requeue(c) ==
    /\ c.kind = "requeue"
    /\ c.named
    /\ MayBeRequeued(job)
    /\ Becomes(c, HeldToo(c, Requeued(job, c.answered)))

\* Command::Update. Cluster::update_job. A running job may release nodes: Cluster::shrink_job
Update(c) ==
    /\ c.kind = "update"
    /\ c.named
    /\ Exists(job)
    /\ ~IsFinished(job)
    /\ \E gone \in (IF Runs(job) THEN SUBSET (Nodes(job) \ {job.host}) ELSE {{}}) :
        job' = [WithEnded(job, gone, c.answered) EXCEPT
            !.held = IF Has(c, "hold") THEN TRUE ELSE IF Has(c, "release") THEN FALSE ELSE job.held,
            !.requeue = IF Has(c, "requeue") THEN TRUE
                        ELSE IF Has(c, "norequeue") THEN FALSE ELSE job.requeue]

\* Command::LaunchConfirmed. Cluster::launch_confirmed
Confirmed(c) ==
    /\ c.kind = "confirmed"
    /\ c.named
    /\ \/ job.launch = "needed"
       \/ "confirm-late" \in Bugs
    /\ job.host = c.node
    /\ c.current
    /\ job' = [job EXCEPT !.launch = "confirmed"]

\* The launch failed: the job is requeued, requeued and held, or failed. Cluster::fail_launch
LaunchFailed(c) ==
    LET failed == FailedLaunch(job, c.answered) IN
    \/ Becomes(c, failed)
    \/ failed.base = "pending" /\ job' = [failed EXCEPT !.held = TRUE]
    \/ failed.base = "failed" /\ (Has(c, "nologin") \/ Has(c, "prolog"))
       /\ job' = Cancelled(job, c.answered)
    \/ Has(c, "prolog") /\ Has(c, "forced") /\ job.batch
       /\ \E held \in {job.held, TRUE} : job' = [Ended(job, "pending", c.answered) EXCEPT !.held = held]

\* Command::LaunchFailed, or Command::NodePrepared with a failure. Cluster::launch_failed,
\* Cluster::node_prepared
Refused(c) ==
    /\ c.kind = "refused"
    /\ c.named
    /\ \/ job.launch = "needed" /\ job.host = c.node
       \/ Has(c, "unready") /\ Runs(job) /\ c.node \in Nodes(job)
    /\ c.current
    /\ LaunchFailed(c)

\* Command::BatchComplete. Cluster::batch_complete
Completed(c) ==
    /\ c.kind = "complete"
    /\ c.named
    /\ \/ c.current
       \/ "stale-reports" \in Bugs
    /\ \/ Runs(job)
       \/ "late-ends" \in Bugs /\ IsTerminal(job)
    /\ job.host = c.node
    /\ \/ Has(c, "well") /\ Exits(c, "completed")
       \/ Has(c, "badly") /\ Exits(c, "failed")
       \/ Has(c, "badly") /\ Has(c, "expedited") /\ MayBeRequeued(job)
          /\ Becomes(c, Requeued(job, c.answered))
       \/ Has(c, "requeue-exit") /\ MayBeRequeued(job)
          /\ Becomes(c, HeldToo(c, Requeued(job, c.answered)))
       \/ Has(c, "oom") /\ Exits(c, "oom")
       \/ Has(c, "restarted") /\ Becomes(c, FailedOn(job, c.node, c.answered))
       \/ Has(c, "refused") /\ LaunchFailed(c)

\* Command::EpilogComplete. Cluster::epilog_complete
EpilogDone(c) ==
    /\ c.kind = "epilog"
    /\ c.named
    /\ c.current
    /\ IsOpenOn(job, c.node)
    /\ Becomes(c, AfterEpilog(job, c.node, c.answered))

\* Command::NodeRegistered. Cluster::reconcile_attempts, Cluster::fail_jobs_on
Registered(c) ==
    /\ c.kind = "registered"
    /\ IsOpenOn(job, c.node)
    /\ \/ /\ job.launch = "needed"
          /\ job.host = c.node
          /\ Has(c, "listed")
          /\ job' = [job EXCEPT !.launch = "confirmed"]
       \/ /\ \/ ~Has(c, "listed")
             \/ Has(c, "down")
             \* After a reboot, the node itself reports only lost batch scripts.
             \/ Has(c, "booted") /\ ~(job.batch /\ job.host = c.node)
          /\ Becomes(c, NodeFails(c))

\* A manual DOWN releases completing allocations on an unresponsive node. Cluster::free_on_operator_down
WithAnswer(next, n, answered) ==
    IF n \in answered /\ IsOpenOn(next, n) /\ next.shares[n] = "ending"
    THEN WithFreed(next, n)
    ELSE next

\* Command::NodeNotResponding. Cluster::node_not_responding
Silent(c) ==
    /\ c.kind = "silent"
    /\ IsOpenOn(job, c.node)
    /\ c.node \in c.answered
    /\ Becomes(c, WithAnswer(job, c.node, c.answered))

\* Command::NodeDown, Command::UpdateNode, ClusterAct::LeaseLost, and Command::Power for a node that did not boot.
\* Cluster::fail_jobs_on, Cluster::free_on_operator_down
Down(c) ==
    /\ c.kind = "down"
    /\ IsOpenOn(job, c.node)
    /\ \/ Has(c, "down")
       \/ c.node \in c.answered
    /\ LET failed == IF Has(c, "down") THEN NodeFails(c) ELSE job
       IN Becomes(c, WithAnswer(failed, c.node, c.answered))

\* Command::NodeLost, Command::NodeFenced, ClusterAct::LeaseFenced. Cluster::release_lost
Released(c) ==
    /\ c.kind = "lost"
    /\ IsOpenOn(job, c.node)
    /\ job.shares[c.node] = "ending"
    /\ IsTerminal(job) \/ Has(c, "fenced")
    /\ Becomes(c, WithFreed(job, c.node))

\* A heterogeneous job component ends with the other components, and is requeued with its leader.
\* Cluster::end_components, Cluster::cancel_components, Cluster::requeue_component
WithOthers(c) ==
    /\ Has(c, "together")
    /\ \/ Runs(job) /\ \E base \in Terminal : job' = Ended(job, base, c.answered)
       \/ job.base = "pending" /\ \E base \in Terminal : job' = [job EXCEPT !.base = base]
       \/ Exists(job) /\ job.base # "pending"
          /\ Becomes(c, HeldToo(c, Requeued(job, c.answered)))
       \/ Runs(job) /\ Has(c, "prolog") /\ job' = [Requeued(job, c.answered) EXCEPT !.held = TRUE]

\* Command::Configure. Cluster::end_on_removed_nodes, Cluster::hold_unrunnable
Configure(c) ==
    /\ c.kind = "configure"
    /\ LET lost == {n \in c.where : IsOpenOn(job, n)}
           first == IF job.host \in lost THEN job.host ELSE CHOOSE n \in lost : TRUE
           survives == ~job.kill /\ job.host \notin lost
           next == IF lost = {} \/ ~Runs(job) THEN job
                   ELSE IF survives THEN WithEnded(job, lost, c.answered)
                   ELSE FailedOn(job, first, c.answered)
       IN \/ Becomes(c, next)
          \/ next.base = "pending" /\ job' = [next EXCEPT !.held = TRUE]

\* Command::ReservationOver, Command::DeleteReservation. Cluster::drop_reservation
Unreserve(c) ==
    /\ c.kind = "unreserve"
    /\ c.named
    /\ job.base = "pending"
    /\ job' = [job EXCEPT !.held = TRUE]

\* Command::Purge. Cluster::purge
Purge(c) ==
    /\ c.kind = "purge"
    /\ IsFinished(job)
    /\ job' = Absent

\* User and operator actions.
OfPeople(c) ==
    \/ Submit(c)
    \/ NeverSatisfied(c)
    \/ Rejected(c)
    \/ Kill(c)
    \/ GivenBack(c)
    \/ Suspend(c)
    \/ Requeue(c)
    \/ Update(c)
    \/ WithOthers(c)

\* Leader actions: scheduling, timers and reconfiguration.
OfLeader(c) ==
    \/ Start(c)
    \/ TimeLimit(c)
    \/ Preempt(c)
    \/ ProgramRan(c)
    \/ Configure(c)
    \/ Unreserve(c)
    \/ Purge(c)

\* Node reports and node state changes.
OfNodes(c) ==
    \/ Confirmed(c)
    \/ Refused(c)
    \/ Completed(c)
    \/ EpilogDone(c)
    \/ Registered(c)
    \/ Silent(c)
    \/ Down(c)
    \/ Released(c)

\* A command either leaves a job unchanged or performs one of these actions.
Permits(c) == OfPeople(c) \/ OfLeader(c) \/ OfNodes(c)

------------------------------------------------------------------------------
(* For the model checkers: all possible commands for a job on a few nodes. *)

Cmd(kind, current, n, where, answered, marks) ==
    [kind |-> kind, named |-> TRUE, current |-> current, node |-> n, where |-> where,
     answered |-> answered, marks |-> marks]

Words == {{}, Machines}
Plain(kinds, marks) ==
    {Cmd(kind, TRUE, None, {}, answered, ms) : kind \in kinds, answered \in Words, ms \in marks}
Reports(kind, marks) ==
    {Cmd(kind, TRUE, n, {}, answered, ms) : n \in Machines, answered \in Words, ms \in marks}
Late(kind, marks) == {Cmd(kind, FALSE, n, {}, {}, ms) : n \in Machines, ms \in marks}
Ends == {{"well"}, {"well", "grace"}, {"badly"}, {"badly", "expedited"}, {"oom"},
         {"restarted"}, {"refused", "nologin"}}

Init == job = Absent
Bounded == job'.att <= MaxAttempts

Next ==
    \/ \E c \in Plain({"submit"}, {{"fresh"}}) : Submit(c) /\ Bounded
    \/ \E c \in Plain({"update"}, {{"fresh", "depends"}}) : NeverSatisfied(c) /\ Bounded
    \/ \E c \in Plain({"submit", "over"}, {{"fresh", "rejected"}}) : Rejected(c) /\ Bounded
    \/ \E n \in Machines : \E where \in {{n}, Machines} :
        Start(Cmd("schedule", TRUE, n, where, {}, {})) /\ Bounded
    \/ \E c \in Plain({"kill", "over"}, {{"kills"}}) : Kill(c) /\ Bounded
    \/ \E c \in Plain({"over"}, {{}}) : GivenBack(c) /\ Bounded
    \/ \E c \in Plain({"time-limit"}, {{}}) : TimeLimit(c) /\ Bounded
    \/ \E c \in Plain({"preempt"}, {{}}) : Preempt(c) /\ Bounded
    \/ \E c \in Plain({"program"}, {{}}) : ProgramRan(c) /\ Bounded
    \/ \E c \in Plain({"suspend"}, {{}}) : Suspend(c) /\ Bounded
    \/ \E c \in Plain({"requeue"}, {{}, {"hold"}, {"homeless"}, {"cleans"}}) : Requeue(c) /\ Bounded
    \/ \E c \in Plain({"update"}, {{"hold"}, {"release"}, {"requeue"}, {"norequeue"}}) :
        Update(c) /\ Bounded
    \/ \E c \in Plain({"kill"}, {{"together"}}) :
        (job.requeue \/ ~IsTerminal(job)) /\ WithOthers(c) /\ Bounded
    \/ \E c \in Reports("confirmed", {{}}) : Confirmed(c) /\ Bounded
    \/ \E c \in Reports("refused", {{}}) : Refused(c) /\ Bounded
    \/ \E c \in Reports("complete", Ends) \union Late("complete", Ends) : Completed(c) /\ Bounded
    \/ \E c \in Reports("epilog", {{}}) \union Late("epilog", {{}}) : EpilogDone(c) /\ Bounded
    \/ \E c \in Reports("registered", {{}, {"listed"}}) : Registered(c) /\ Bounded
    \/ \E c \in Reports("silent", {{}}) : Silent(c) /\ Bounded
    \/ \E c \in Reports("down", {{}, {"down"}}) : Down(c) /\ Bounded
    \/ \E c \in Reports("lost", {{}, {"fenced"}}) : Released(c) /\ Bounded
    \/ \E n \in Machines : Configure(Cmd("configure", FALSE, None, {n}, {}, {})) /\ Bounded
    \/ \E c \in Plain({"unreserve"}, {{}}) : Unreserve(c) /\ Bounded
    \/ \E c \in Plain({"purge"}, {{}}) : Purge(c) /\ Bounded

Spec == Init /\ [][Next]_job

TypeOK == IsJob(job)

\* A terminal state changes only by a requeue or a purge.
TerminalAbsorbs ==
    [][IsTerminal(job) =>
        \/ job'.base = job.base
        \/ job.requeue /\ job'.base = "pending"
        \/ job' = Absent]_job

\* The attempt number never decreases, and increases by at most one per step.
AttemptsGrow == [][Exists(job') => job'.att \in {job.att, job.att + 1}]_job
=============================================================================
