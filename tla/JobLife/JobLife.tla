------------------------------- MODULE JobLife -------------------------------
(* Submission and job lifecycle.

   Clients submit and may retry; the cluster assigns one job ID per request; the scheduler starts the
   job; the leader derives orders from the state and resends them; nodes keep a ledger, run processes
   and report. Messages may be delayed, lost and duplicated: a sent message stays in `msgs` and may be
   delivered at any later time, any number of times, or never.

   Replication is abstracted away (see Failover): a command is one atomic step of
   `flurm_model::Cluster::apply`, and a node action is one verdict of `flurm_node::ledger::Ledger`. *)
EXTENDS Job

CONSTANTS
    Requests,      \* client submissions, each with its own request key
    Machines,      \* nodes; a job's batch step runs on one of them
    MaxAttempts,   \* attempts with a higher number are not started
    MayRequeue,    \* jobs are submitted with --requeue
    HandRequeue,   \* users run scontrol requeue
    Cancels,       \* users cancel, time limits end jobs
    Holds          \* users hold and release

VARIABLES
    client,  \* client state of each request
    keys,    \* job ID of each request; 0 until assigned
    jobs,    \* replicated state, by job ID
    ledger,  \* node ledgers: one entry per node and job
    alive,   \* processes of attempts
    msgs     \* every message ever sent between leader and nodes

vars == <<client, keys, jobs, ledger, alive, msgs>>

Numbers == 1 .. Cardinality(Requests)
Attempts == 1 .. MaxAttempts + 1
NoEntry == [att |-> 0, phase |-> None]

Kinds == {"launch", "terminate", "confirm", "refuse", "end", "epilog"}
Messages == [kind : Kinds, job : Numbers, att : Attempts, node : Machines]
Msg(k, j, a, n) == [kind |-> k, job |-> j, att |-> a, node |-> n]
Places == [job : Numbers, att : Attempts, node : Machines]
Process(j, a, n) == [job |-> j, att |-> a, node |-> n]

TypeOK ==
    /\ client \in [Requests -> [st : {"new", "sent", "acked"}, id : {0} \union Numbers]]
    /\ keys \in [Requests -> {0} \union Numbers]
    /\ \A j \in Numbers :
        /\ IsJob(jobs[j]) /\ KeepsAll(jobs[j])
        /\ jobs[j].att \in {0} \union Attempts
        /\ Nodes(jobs[j]) \subseteq Machines
    /\ \A n \in Machines : \A j \in Numbers :
        /\ ledger[n][j].att \in {0} \union Attempts
        /\ ledger[n][j].phase \in {None, "launched", "ending", "ended"}
    /\ alive \subseteq Places
    /\ msgs \subseteq Messages

Init ==
    /\ client = [r \in Requests |-> [st |-> "new", id |-> 0]]
    /\ keys = [r \in Requests |-> 0]
    /\ jobs = [j \in Numbers |-> Absent]
    /\ ledger = [n \in Machines |-> [j \in Numbers |-> NoEntry]]
    /\ alive = {}
    /\ msgs = {}

------------------------------------------------------------------------------
(* Commands. *)

NextNumber == Cardinality({j \in Numbers : Exists(jobs[j])}) + 1

\* A submission commits. A retry finds its request key and changes nothing. Command::Submit
CommitSubmit(r) ==
    /\ client[r].st # "new"
    /\ \/ keys[r] = 0
       \/ "forget-keys" \in Bugs
    /\ NextNumber \in Numbers
    /\ jobs' = [jobs EXCEPT ![NextNumber] = Submitted(MayRequeue, TRUE, TRUE, FALSE)]
    /\ keys' = [keys EXCEPT ![r] = NextNumber]
    /\ UNCHANGED <<client, ledger, alive, msgs>>

Becomes(j, job) ==
    /\ jobs' = [jobs EXCEPT ![j] = job]
    /\ UNCHANGED <<client, keys, ledger, alive, msgs>>

\* The scheduler starts a job. Command::Schedule
Start(j, n) ==
    /\ IsStartable(jobs[j])
    /\ \/ jobs[j].att <= MaxAttempts
       \/ "no-bound" \in Bugs
    /\ Becomes(j, Started(jobs[j], {n}, n))

\* scancel. Command::Kill
Cancel(j) ==
    /\ Cancels
    /\ jobs[j].base \in Live
    /\ Becomes(j, Cancelled(jobs[j], {}))

\* scontrol requeue. Command::Requeue
Requeue(j) ==
    /\ HandRequeue
    /\ MayBeRequeued(jobs[j])
    /\ jobs[j].att <= MaxAttempts
    /\ Becomes(j, Requeued(jobs[j], {}))

\* Command::TimeLimitReached
TimeLimit(j) ==
    /\ Cancels
    /\ Runs(jobs[j])
    /\ Becomes(j, Ended(jobs[j], "timeout", {}))

\* scontrol hold, scontrol release. Command::Update
Hold(j) ==
    /\ Holds
    /\ IsStartable(jobs[j])
    /\ Becomes(j, [jobs[j] EXCEPT !.held = TRUE])

Release(j) ==
    /\ Holds
    /\ jobs[j].base = "pending"
    /\ jobs[j].held
    /\ Becomes(j, [jobs[j] EXCEPT !.held = FALSE])

\* The node has launched the batch step. Command::LaunchConfirmed
Confirmed(p) ==
    /\ Msg("confirm", p.job, p.att, p.node) \in msgs
    /\ AwaitsLaunch(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, [jobs[p.job] EXCEPT !.launch = "confirmed"])

\* A node refused the batch step. Command::LaunchFailed
Refused(p) ==
    /\ Msg("refuse", p.job, p.att, p.node) \in msgs
    /\ AwaitsLaunch(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, FailedLaunch(jobs[p.job], {}))

\* The batch script ended. Command::BatchComplete
Completed(p) ==
    /\ Msg("end", p.job, p.att, p.node) \in msgs
    /\ AwaitsEnd(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, Ended(jobs[p.job], "completed", {}))

\* The node has finished cleaning up the attempt. Command::EpilogComplete
EpilogDone(p) ==
    /\ Msg("epilog", p.job, p.att, p.node) \in msgs
    /\ AwaitsEpilog(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, AfterEpilog(jobs[p.job], p.node, {}))

------------------------------------------------------------------------------
(* Clients. *)

Send(r) ==
    /\ client[r].st = "new"
    /\ client' = [client EXCEPT ![r].st = "sent"]
    /\ UNCHANGED <<keys, jobs, ledger, alive, msgs>>

\* The client receives the reply to its request or to a retry.
Acknowledge(r) ==
    /\ client[r].st = "sent"
    /\ keys[r] # 0
    /\ client' = [client EXCEPT ![r] = [st |-> "acked", id |-> keys[r]]]
    /\ UNCHANGED <<keys, jobs, ledger, alive, msgs>>

------------------------------------------------------------------------------
(* Orders that the leader derives from the state. flurm_model::Cluster::outstanding *)

SendLaunch(j) ==
    /\ jobs[j].launch = "needed"
    /\ Msg("launch", j, jobs[j].att, jobs[j].host) \notin msgs
    /\ msgs' = msgs \union {Msg("launch", j, jobs[j].att, jobs[j].host)}
    /\ UNCHANGED <<client, keys, jobs, ledger, alive>>

SendTerminate(j, n) ==
    /\ n \in Nodes(jobs[j])
    /\ jobs[j].shares[n] = "ending"
    /\ Msg("terminate", j, jobs[j].att, n) \notin msgs
    /\ msgs' = msgs \union {Msg("terminate", j, jobs[j].att, n)}
    /\ UNCHANGED <<client, keys, jobs, ledger, alive>>

------------------------------------------------------------------------------
(* Nodes. *)

Entry(n, j) == ledger[n][j]

\* flurm_node::ledger::Ledger::on_launch
Verdict(e, att) ==
    IF att < e.att THEN "stale"
    ELSE IF att = e.att
         THEN IF e.phase = "launched" THEN "already"
              ELSE IF e.phase = "ended" /\ "obey-ended" \in Bugs THEN "start"
              ELSE "ended"
         ELSE IF e.phase \in {None, "ended"} THEN "start" ELSE "older-ending"

\* The node launches the batch step. A duplicate order is only confirmed again.
Launch(p) ==
    /\ Msg("launch", p.job, p.att, p.node) \in msgs
    /\ Verdict(Entry(p.node, p.job), p.att) = "start"
    /\ ledger' = [ledger EXCEPT ![p.node][p.job] = [att |-> p.att, phase |-> "launched"]]
    /\ alive' = alive \union {Process(p.job, p.att, p.node)}
    /\ msgs' = msgs \union {Msg("confirm", p.job, p.att, p.node)}
    /\ UNCHANGED <<client, keys, jobs>>

\* The launch fails, for example on an unknown user or a failed fork.
LaunchFails(p) ==
    /\ Msg("launch", p.job, p.att, p.node) \in msgs
    /\ Verdict(Entry(p.node, p.job), p.att) = "start"
    /\ ledger' = [ledger EXCEPT ![p.node][p.job] = [att |-> p.att, phase |-> "ended"]]
    /\ msgs' = msgs \union {Msg("refuse", p.job, p.att, p.node)}
    /\ UNCHANGED <<client, keys, jobs, alive>>

\* The order is for a superseded or terminated attempt.
LaunchIsStale(p) ==
    /\ Msg("launch", p.job, p.att, p.node) \in msgs
    /\ Verdict(Entry(p.node, p.job), p.att) \in {"stale", "ended"}
    /\ Msg("refuse", p.job, p.att, p.node) \notin msgs
    /\ msgs' = msgs \union {Msg("refuse", p.job, p.att, p.node)}
    /\ UNCHANGED <<client, keys, jobs, ledger, alive>>

\* The batch script exits. Its step daemon resends the report until it is acknowledged.
Exit(p) ==
    /\ p \in alive
    /\ alive' = alive \ {p}
    /\ msgs' = msgs \union {Msg("end", p.job, p.att, p.node)}
    /\ UNCHANGED <<client, keys, jobs, ledger>>

\* flurm_node::ledger::Ledger::on_terminate for a launched attempt.
Terminate(p) ==
    /\ Msg("terminate", p.job, p.att, p.node) \in msgs
    /\ LET e == Entry(p.node, p.job) IN
        /\ p.att >= e.att
        /\ e.phase = "launched"
    /\ ledger' = [ledger EXCEPT ![p.node][p.job].phase = "ending"]
    /\ UNCHANGED <<client, keys, jobs, alive, msgs>>

\* on_terminate with nothing running. The ledger blocks any later launch of the attempt.
NothingToEnd(p) ==
    /\ Msg("terminate", p.job, p.att, p.node) \in msgs
    /\ LET e == Entry(p.node, p.job) IN
        /\ \/ p.att < e.att
           \/ e.phase \in {None, "ended"}
        /\ ledger' = [ledger EXCEPT ![p.node][p.job] =
                        IF p.att < e.att \/ "forget-terminated" \in Bugs
                        THEN e
                        ELSE [att |-> p.att, phase |-> "ended"]]
    /\ Msg("epilog", p.job, p.att, p.node) \notin msgs
    /\ msgs' = msgs \union {Msg("epilog", p.job, p.att, p.node)}
    /\ UNCHANGED <<client, keys, jobs, alive>>

\* All processes have exited and the epilog has run. flurm_node::ledger::Ledger::on_ended
CleanUp(n, j) ==
    /\ Entry(n, j).phase = "ending"
    /\ LET a == Entry(n, j).att
           p == Process(j, a, n)
       IN
        /\ ledger' = [ledger EXCEPT ![n][j].phase = "ended"]
        /\ alive' = alive \ {p}
        /\ msgs' = msgs \union {Msg("epilog", j, a, n)}
                        \union (IF p \in alive THEN {Msg("end", j, a, n)} ELSE {})
    /\ UNCHANGED <<client, keys, jobs>>

------------------------------------------------------------------------------

Next ==
    \/ \E r \in Requests : Send(r) \/ CommitSubmit(r) \/ Acknowledge(r)
    \/ \E j \in Numbers :
        \/ \E n \in Machines : Start(j, n) \/ CleanUp(n, j) \/ SendTerminate(j, n)
        \/ Cancel(j)
        \/ Requeue(j)
        \/ TimeLimit(j)
        \/ Hold(j)
        \/ Release(j)
        \/ SendLaunch(j)
    \/ \E p \in Places :
        \/ Confirmed(p)
        \/ Refused(p)
        \/ Completed(p)
        \/ EpilogDone(p)
        \/ Launch(p)
        \/ LaunchFails(p)
        \/ LaunchIsStale(p)
        \/ Terminate(p)
        \/ NothingToEnd(p)
    \/ \E p \in Places : Exit(p)

Spec == Init /\ [][Next]_vars

\* Fairness needed for jobs to finish. Cancellations and launch failures are optional.
Fairness ==
    /\ \A r \in Requests : WF_vars(CommitSubmit(r)) /\ WF_vars(Acknowledge(r))
    /\ \A j \in Numbers :
        /\ WF_vars(\E n \in Machines : Start(j, n))
        /\ WF_vars(Release(j))
        /\ WF_vars(SendLaunch(j))
        /\ \A n \in Machines : WF_vars(SendTerminate(j, n))
        /\ \A n \in Machines : WF_vars(CleanUp(n, j))
        /\ WF_vars(\E p \in Places : p.job = j /\ (Launch(p) \/ LaunchFails(p)))
        /\ WF_vars(\E p \in Places : p.job = j /\ (Confirmed(p) \/ Refused(p)))
        /\ WF_vars(\E p \in Places : p.job = j /\ Completed(p))
        /\ WF_vars(\E p \in Places : p.job = j /\ EpilogDone(p))
        /\ WF_vars(\E p \in Places : p.job = j /\ (Terminate(p) \/ NothingToEnd(p)))
        /\ WF_vars(\E p \in alive : p.job = j /\ Exit(p))

FairSpec == Spec /\ Fairness

------------------------------------------------------------------------------
(* Properties. *)

\* An acknowledged job ID is never lost or reassigned.
AckedIsKept ==
    \A r \in Requests :
        client[r].st = "acked" =>
            /\ keys[r] = client[r].id
            /\ Exists(jobs[client[r].id])

\* A request creates one job, however often it is retried.
OneJobPerRequest ==
    /\ \A r, s \in Requests : (r # s /\ keys[r] # 0) => keys[r] # keys[s]
    /\ \A j \in Numbers : Exists(jobs[j]) => \E r \in Requests : keys[r] = j

\* No job runs twice at once.
NoDoubleRun ==
    \A j \in Numbers : Cardinality({p \in alive : p.job = j}) <= 1

\* Every process belongs to the current attempt and runs on an allocated node. Hence a released
\* allocation, a queued job and a finished job have no process.
RunsWhereItIsHeld ==
    \A p \in alive :
        /\ jobs[p.job].att = p.att
        /\ IsOpenOn(jobs[p.job], p.node)

\* A terminal state changes only by an explicit requeue.
TerminalAbsorbs ==
    [][\A j \in Numbers :
        IsTerminal(jobs[j]) =>
            \/ jobs'[j].base = jobs[j].base
            \/ HandRequeue /\ jobs'[j].base = "pending"]_vars

\* Attempt numbers never decrease.
AttemptsGrow == [][\A j \in Numbers : jobs'[j].att >= jobs[j].att]_vars

\* Every accepted job finishes and releases its nodes. Only the model bounds attempts, so a job beyond
\* the bound counts as finished.
EveryJobEnds ==
    \A j \in Numbers : Exists(jobs[j]) ~> (IsFinished(jobs[j]) \/ jobs[j].att > MaxAttempts)

\* Every request eventually gets a reply.
EveryRequestIsAnswered == \A r \in Requests : client[r].st = "sent" ~> client[r].st = "acked"
\* Refinement mapping of job 1 to Life.
Begun == {a \in Attempts : \E n \in Machines : Msg("confirm", 1, a, n) \in msgs}
Life == INSTANCE Life WITH
    att <- jobs[1].att, begun <- Begun, quiet <- (\A p \in alive : p.job # 1)
RefinesLife == Life!Spec
==============================================================================
