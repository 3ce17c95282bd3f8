------------------------------ MODULE Allocation ------------------------------
(* Allocation and release of node resources.

   Jobs request CPUs and memory on one or more nodes, and optionally exclusive nodes or a license. A
   start is one atomic command that allocates everything or nothing. A node allocation ("share") is held
   until the node confirms that no process of the job remains.

   Nodes can be reserved from time 1 to time 2 for jobs that request the reservation. No other job's
   time limit may extend into the reservation, and its jobs are terminated when it ends.

   Urgent jobs preempt running jobs. A preempted job may get a grace time, and its resources are
   released no sooner than after any other termination.

   With `Planner`, starts are those that `flurm_sched::plan` chooses. Without it, they are any that
   `flurm_model::Cluster` accepts: a faulty scheduler must not be able to oversubscribe. *)
EXTENDS Job

CONSTANTS
    JobCount,  \* number of pending jobs, queued in ID order
    Machines,  \* "n1" comes first in the configuration
    Cpus,      \* per node
    Memory,    \* per node
    Wide,      \* jobs that request two nodes
    Big,       \* jobs that request two CPUs per node
    Greedy,    \* jobs that request two units of memory per node
    Whole,     \* jobs that request exclusive nodes
    Licensed,  \* jobs that request the cluster's only license
    Long,      \* jobs with a time limit of two ticks; the others have one
    Reserved,  \* nodes that can be reserved
    Invited,   \* jobs that request the reservation
    Urgent,    \* jobs that preempt others; submitted held
    Exempt,    \* run time before a job becomes preemptable
    Grace,     \* grace time of a preempted job
    Planner,   \* whether the scheduler chooses the starts
    Cancels,   \* whether users cancel jobs
    Steps      \* whether batch scripts launch steps on their other nodes

VARIABLES
    jobs,    \* replicated state of each job
    ledger,  \* node ledgers: one entry per node and job
    alive,   \* running processes
    msgs,    \* every message ever sent
    now,     \* current time
    since,   \* start time of each job
    kept,    \* reserved nodes: all of `Reserved` or none
    leave    \* end of each job's grace time; 0 unless it is being preempted

nodes == <<ledger, alive, msgs>>
clock == <<now, since, kept, leave>>
vars == <<jobs, nodes, clock>>

Numbers == 1 .. JobCount
NoEntry == [att |-> 0, phase |-> None]
Kinds == {"launch", "step", "terminate", "confirm", "end", "epilog"}
Messages == [kind : Kinds, job : Numbers, att : {1}, node : Machines]
Msg(k, j, n) == [kind |-> k, job |-> j, att |-> 1, node |-> n]
Processes == [job : Numbers, att : {1}, node : Machines]
Process(j, n) == [job |-> j, att |-> 1, node |-> n]

Width(j) == IF j \in Wide THEN 2 ELSE 1

\* The scheduler allocates all of a node's CPUs to an exclusive job. An arbitrary start might not.
CpusOf(j) == IF j \in Whole /\ Planner THEN Cpus ELSE IF j \in Big THEN 2 ELSE 1
MemoryOf(j) == IF j \in Greedy THEN 2 ELSE 1

On(n) == {j \in Numbers : IsOpenOn(jobs[j], n)}

\* Resources that a set of jobs uses on one node, summed by counting (job, unit) pairs.
CpusTaken(js) == Cardinality({p \in js \X (1 .. Cpus) : p[2] <= CpusOf(p[1])})
MemoryTaken(js) == Cardinality({p \in js \X (1 .. Memory) : p[2] <= MemoryOf(p[1])})

Begin == 1
End == 2
Length(j) == IF j \in Long THEN 2 ELSE 1
\* The job has reached its time limit, or the reservation in which it started has ended.
IsOver(j) == \/ since[j] + Length(j) <= now
             \/ j \in Invited /\ kept = {} /\ since[j] < End /\ End <= now
MustGo(j) == leave[j] # 0 /\ leave[j] <= now

TypeOK ==
    /\ \A j \in Numbers : IsJob(jobs[j]) /\ KeepsAll(jobs[j]) /\ jobs[j].att = 1 /\ Nodes(jobs[j]) \subseteq Machines
    /\ \A n \in Machines : \A j \in Numbers :
        /\ ledger[n][j].att \in {0, 1}
        /\ ledger[n][j].phase \in {None, "launched", "ending", "ended"}
    /\ alive \subseteq Processes
    /\ msgs \subseteq Messages
    /\ now \in 0 .. End
    /\ kept \in {{}, Reserved}
    /\ \A j \in Numbers : leave[j] # 0 => Runs(jobs[j])

Init ==
    /\ jobs = [j \in Numbers |-> Submitted(FALSE, TRUE, TRUE, j \in Urgent)]
    /\ ledger = [n \in Machines |-> [j \in Numbers |-> NoEntry]]
    /\ alive = {}
    /\ msgs = {}
    /\ now = 0
    /\ since = [j \in Numbers |-> 0]
    /\ kept = IF Invited = {} THEN {} ELSE Reserved
    /\ leave = [j \in Numbers |-> 0]

------------------------------------------------------------------------------
(* Commands. *)

Becomes(j, job) ==
    /\ jobs' = [jobs EXCEPT ![j] = job]
    /\ leave' = IF Runs(job) THEN leave ELSE [leave EXCEPT ![j] = 0]
    /\ UNCHANGED <<nodes, now, since, kept>>

\* flurm_model::Cluster::check_free_resources
HasRoom(j, n) ==
    /\ \/ CpusTaken(On(n) \union {j}) <= Cpus
       \/ "no-room" \in Bugs
    /\ \/ MemoryTaken(On(n) \union {j}) <= Memory
       \/ "no-memory" \in Bugs
    /\ \/ On(n) = {}
       \/ j \notin Whole /\ On(n) \intersect Whole = {}
       \/ "not-alone" \in Bugs

\* flurm_model::Cluster::licenses_for
HasLicence(j) ==
    \/ j \notin Licensed
    \/ \A i \in Licensed : ~IsOpen(jobs[i])
    \/ "no-licence" \in Bugs

\* A request for the reservation lapses when the reservation ends.
Asks(j) == j \in Invited /\ kept # {}

\* flurm_model::node_bounds: when a job with a reservation may start
IsInTime(j) == Asks(j) => Begin <= now /\ now < End

\* flurm_model::node_bounds: where a job may start
IsOpenTo(j, n) ==
    \/ IF Asks(j) THEN n \in kept
       ELSE n \notin kept \/ now + Length(j) <= Begin \/ End <= now
    \/ "not-kept" \in Bugs

Place(n) == IF n = "n1" THEN 1 ELSE IF n = "n2" THEN 2 ELSE 3

\* The job would start on an idle cluster. A job that is pending on a license, on its reservation or on
\* nodes reserved for others does not block the queue.
WaitsForRoom(j) ==
    /\ IsStartable(jobs[j])
    /\ HasLicence(j)
    /\ IsInTime(j)
    /\ Cardinality({n \in Machines : IsOpenTo(j, n)}) >= Width(j)

Before(i, j) == IF i \in Urgent /\ j \notin Urgent THEN TRUE
                ELSE i < j /\ ~(j \in Urgent /\ i \notin Urgent)

\* flurm_sched::plan: jobs start in priority order, and nodes are selected in configuration order.
IsPlanned(j, where, host) ==
    /\ \A i \in Numbers : Before(i, j) => ~WaitsForRoom(i)
    /\ \A n \in where : \A m \in Machines \ where :
        (HasRoom(j, m) /\ IsOpenTo(j, m)) => Place(n) < Place(m)
    /\ \A n \in where : Place(host) <= Place(n)

\* Command::Schedule
Start(j, where, host) ==
    /\ IsStartable(jobs[j])
    /\ \/ Cardinality(where) = Width(j)
       \/ "part-of-a-gang" \in Bugs
    /\ host \in where
    /\ \A n \in where : HasRoom(j, n) /\ IsOpenTo(j, n)
    /\ HasLicence(j)
    /\ IsInTime(j)
    /\ Planner => IsPlanned(j, where, host)
    /\ jobs' = [jobs EXCEPT ![j] = Started(jobs[j], where, host)]
    /\ since' = [since EXCEPT ![j] = now]
    /\ UNCHANGED <<nodes, now, kept, leave>>

\* scancel. Command::Kill
Cancel(j) ==
    /\ Cancels
    /\ jobs[j].base \in Live
    /\ Becomes(j, Cancelled(jobs[j], {}))

\* Command::LaunchConfirmed
Confirmed(p) ==
    /\ Msg("confirm", p.job, p.node) \in msgs
    /\ AwaitsLaunch(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, [jobs[p.job] EXCEPT !.launch = "confirmed"])

\* The batch script ended. Command::BatchComplete
Completed(p) ==
    /\ Msg("end", p.job, p.node) \in msgs
    /\ AwaitsEnd(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, Ended(jobs[p.job],
                            IF "stay-running" \in Bugs THEN "running"
                            ELSE IF leave[p.job] # 0 THEN "preempted" ELSE "completed",
                            IF "free-at-end" \in Bugs THEN Nodes(jobs[p.job]) ELSE {}))

\* The node has finished cleaning up the job. Command::EpilogComplete
EpilogDone(p) ==
    /\ Msg("epilog", p.job, p.node) \in msgs
    /\ AwaitsEpilog(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, AfterEpilog(jobs[p.job], p.node, {}))

\* Command::TimeLimitReached, which also ends the grace time of a preempted job.
TimeLimit(j) ==
    /\ Runs(jobs[j])
    /\ \/ MustGo(j) /\ Becomes(j, Ended(jobs[j], "preempted", {}))
       \/ ~MustGo(j) /\ IsOver(j) /\ Becomes(j, Ended(jobs[j], "timeout", {}))

\* flurm_model::Cluster::is_preemptable
MustYield(j) ==
    /\ Runs(jobs[j])
    /\ leave[j] = 0
    /\ \/ j \notin Urgent
       \/ "equals-yield" \in Bugs
    /\ \/ since[j] + Exempt <= now
       \/ "no-exemption" \in Bugs

\* flurm_sched::plan: the job does not fit, even after the terminations in progress, and preempting
\* these jobs suffices. Of two candidates, the one with the lower ID is preempted.
IsChosen(j, who) ==
    LET fits(gone) == \E n \in Machines :
            /\ IsOpenTo(j, n)
            /\ CpusTaken((On(n) \ gone) \union {j}) <= Cpus
        going == {i \in Numbers : leave[i] # 0 \/ ~Runs(jobs[i])}
    IN /\ \A i \in Numbers : Before(i, j) => ~WaitsForRoom(i)
       /\ WaitsForRoom(j)
       /\ ~fits(going)
       /\ \E i \in who :
            /\ who = {i}
            /\ fits(going \union {i})
            /\ \A k \in Numbers : (MustYield(k) /\ fits(going \union {k}) /\ k # i) => i < k

\* Command::Preempt: preempts all of these jobs or none. Cluster::preempt
Preempt(j, who) ==
    /\ j \in Urgent
    /\ IsStartable(jobs[j])
    /\ who # {}
    /\ \A i \in who : MustYield(i)
    /\ Planner => IsChosen(j, who)
    /\ IF Grace = 0
       THEN /\ jobs' = [i \in Numbers |->
                    IF i \in who THEN Ended(jobs[i], "preempted", {}) ELSE jobs[i]]
            /\ leave' = leave
       ELSE /\ jobs' = jobs
            /\ leave' = [i \in Numbers |->
                    IF i \notin who THEN leave[i]
                    ELSE IF now + Grace <= since[i] + Length(i) THEN now + Grace
                    ELSE IF now <= since[i] + Length(i) THEN since[i] + Length(i) ELSE now]
    /\ UNCHANGED <<nodes, now, since, kept>>

------------------------------------------------------------------------------
(* Time and reservations. *)

Tick ==
    /\ Reserved # {} \/ Exempt + Grace > 0
    /\ now < End
    /\ now' = now + 1
    /\ UNCHANGED <<jobs, nodes, since, kept, leave>>

\* Command::PutReservation, refused if a job may still run on the nodes at the start time.
\* Cluster::check_reserved_nodes
Reserve ==
    /\ Reserved # {}
    /\ kept = {}
    /\ now < End
    /\ \A n \in Reserved : \A j \in On(n) :
        \/ ~Runs(jobs[j])
        \/ since[j] + Length(j) <= Begin
        \/ "reserve-taken" \in Bugs
    /\ kept' = Reserved
    /\ UNCHANGED <<jobs, nodes, now, since, leave>>

\* Command::DeleteReservation, refused while a pending or running job requests the reservation.
GiveUp ==
    /\ kept # {}
    /\ \A j \in Invited : jobs[j].base \notin Live
    /\ kept' = {}
    /\ UNCHANGED <<jobs, nodes, now, since, leave>>

\* Command::ReservationOver. Jobs still pending on the reservation are held. Cluster::drop_reservation
ReservationOver ==
    /\ kept # {}
    /\ End <= now
    /\ kept' = {}
    /\ jobs' = [j \in Numbers |->
            IF j \in Invited /\ jobs[j].base = "pending" THEN [jobs[j] EXCEPT !.held = TRUE]
            ELSE jobs[j]]
    /\ UNCHANGED <<nodes, now, since, leave>>

\* Command::Update. The scheduler queues a released job last, which `Before` does not model.
Release(j) ==
    /\ ~Planner \/ j \in Urgent
    /\ jobs[j].base = "pending"
    /\ jobs[j].held
    /\ Becomes(j, [jobs[j] EXCEPT !.held = FALSE])

------------------------------------------------------------------------------
(* Orders that the leader derives from the state, and step launches by batch scripts. *)

Sends(m) ==
    /\ m \notin msgs
    /\ msgs' = msgs \union {m}
    /\ UNCHANGED <<jobs, ledger, alive, clock>>

SendLaunch(j) ==
    /\ jobs[j].launch = "needed"
    /\ Sends(Msg("launch", j, jobs[j].host))

SendTerminate(j, n) ==
    /\ n \in Nodes(jobs[j])
    /\ jobs[j].shares[n] = "ending"
    /\ Sends(Msg("terminate", j, n))

\* srun in the batch script, with a credential for the job's nodes.
SendStep(j, n) ==
    /\ Steps
    /\ Runs(jobs[j])
    /\ n \in Nodes(jobs[j])
    /\ n # jobs[j].host
    /\ Process(j, jobs[j].host) \in alive
    /\ Sends(Msg("step", j, n))

------------------------------------------------------------------------------
(* Nodes. *)

Entry(n, j) == ledger[n][j]

Begins(p) ==
    /\ Entry(p.node, p.job) = NoEntry
    /\ ledger' = [ledger EXCEPT ![p.node][p.job] = [att |-> 1, phase |-> "launched"]]
    /\ alive' = alive \union {p}

\* flurm_node::ledger::Ledger::on_launch
Launch(p) ==
    /\ Msg("launch", p.job, p.node) \in msgs
    /\ Begins(p)
    /\ msgs' = msgs \union {Msg("confirm", p.job, p.node)}
    /\ UNCHANGED <<jobs, clock>>

\* flurm_node::ledger::Ledger::on_step
LaunchStep(p) ==
    /\ Msg("step", p.job, p.node) \in msgs
    /\ Begins(p)
    /\ UNCHANGED <<jobs, msgs, clock>>

\* A process exits. The controllers act only on the exit of the batch script.
Exit(p) ==
    /\ p \in alive
    /\ alive' = alive \ {p}
    /\ msgs' = msgs \union {Msg("end", p.job, p.node)}
    /\ UNCHANGED <<jobs, ledger, clock>>

\* flurm_node::ledger::Ledger::on_terminate
Terminate(p) ==
    /\ Msg("terminate", p.job, p.node) \in msgs
    /\ Entry(p.node, p.job).phase = "launched"
    /\ ledger' = [ledger EXCEPT ![p.node][p.job].phase = "ending"]
    /\ UNCHANGED <<jobs, alive, msgs, clock>>

NothingToEnd(p) ==
    /\ Msg("terminate", p.job, p.node) \in msgs
    /\ Entry(p.node, p.job).phase \in {None, "ended"}
    /\ Msg("epilog", p.job, p.node) \notin msgs
    /\ ledger' = [ledger EXCEPT ![p.node][p.job] = [att |-> 1, phase |-> "ended"]]
    /\ msgs' = msgs \union {Msg("epilog", p.job, p.node)}
    /\ UNCHANGED <<jobs, alive, clock>>

\* flurm_node::ledger::Ledger::on_ended
CleanUp(n, j) ==
    /\ Entry(n, j).phase = "ending"
    /\ ledger' = [ledger EXCEPT ![n][j].phase = "ended"]
    /\ alive' = alive \ {Process(j, n)}
    /\ msgs' = msgs \union {Msg("epilog", j, n)}
                    \union (IF Process(j, n) \in alive THEN {Msg("end", j, n)} ELSE {})
    /\ UNCHANGED <<jobs, clock>>

------------------------------------------------------------------------------

Next ==
    \/ \E j \in Numbers :
        \/ \E where \in SUBSET Machines : \E host \in Machines : Start(j, where, host)
        \/ \E who \in SUBSET Numbers : Preempt(j, who)
        \/ \E n \in Machines : CleanUp(n, j) \/ SendTerminate(j, n) \/ SendStep(j, n)
        \/ Cancel(j)
        \/ TimeLimit(j)
        \/ Release(j)
        \/ SendLaunch(j)
    \/ \E p \in Processes :
        \/ Confirmed(p)
        \/ Completed(p)
        \/ EpilogDone(p)
        \/ Launch(p)
        \/ LaunchStep(p)
        \/ Exit(p)
        \/ Terminate(p)
        \/ NothingToEnd(p)
    \/ Tick
    \/ Reserve
    \/ GiveUp
    \/ ReservationOver

Spec == Init /\ [][Next]_vars

\* Actions under weak fairness. Jobs, orders and time are finite, so one condition covers them all. Long
\* jobs may run until their time limit.
GoesOn ==
    \/ \E j \in Numbers :
        \/ \E where \in SUBSET Machines : \E host \in Machines : Start(j, where, host)
        \/ \E who \in SUBSET Numbers : Preempt(j, who)
        \/ \E n \in Machines : CleanUp(n, j) \/ SendTerminate(j, n)
        \/ SendLaunch(j)
        \/ TimeLimit(j)
        \/ j \in Urgent /\ Release(j)
    \/ \E p \in Processes :
        \/ Launch(p)
        \/ p.job \notin Long /\ Exit(p)
        \/ Completed(p)
        \/ Terminate(p)
        \/ NothingToEnd(p)
        \/ EpilogDone(p)
    \/ Tick
    \/ ReservationOver

FairSpec == Spec /\ WF_vars(GoesOn)

------------------------------------------------------------------------------
(* Properties. *)

\* Neither allocations nor running processes exceed a node's resources or the license count.
NoOversubscription ==
    /\ \A n \in Machines : \A js \in {On(n), {j \in Numbers : Process(j, n) \in alive}} :
        /\ CpusTaken(js) <= Cpus
        /\ MemoryTaken(js) <= Memory
    /\ Cardinality({j \in Licensed : IsOpen(jobs[j])}) <= 1
    /\ Cardinality({p \in alive : p.job \in Licensed /\ p.node = jobs[p.job].host}) <= 1

\* An exclusive job shares no node.
WholeIsAlone == \A n \in Machines : On(n) \intersect Whole # {} => Cardinality(On(n)) = 1

\* A job has all of its nodes or none.
AllOrNothing ==
    \A j \in Numbers :
        Runs(jobs[j]) =>
            /\ Cardinality(Nodes(jobs[j])) = Width(j)
            /\ \A n \in Nodes(jobs[j]) : jobs[j].shares[n] = "held"

\* A process runs only on a node allocated to its job.
RunsWhereItIsHeld == \A p \in alive : IsOpenOn(jobs[p.job], p.node)

\* During the reservation, any other job on its nodes is completing or past its time limit.
ReservedIsKept ==
    Begin <= now /\ now < End =>
        \A n \in kept : \A j \in On(n) : Asks(j) \/ ~Runs(jobs[j]) \/ IsOver(j)

\* A node allocation is released only when no process of the job remains there or can still start.
FreedOnceGone ==
    [][\A j \in Numbers : \A n \in Machines :
        (IsOpenOn(jobs[j], n) /\ ~IsOpenOn(jobs'[j], n)) =>
            /\ Process(j, n) \notin alive
            /\ Entry(n, j).phase = "ended"]_vars

\* Only non-urgent jobs are preempted, and only after their exempt time. They end when their grace
\* time is over, or their script exits in it.
OnlyWhoMust ==
    [][\A j \in Numbers :
        (jobs[j].base # "preempted" /\ jobs'[j].base = "preempted") =>
            /\ j \notin Urgent
            /\ since[j] + Exempt <= now
            /\ Grace > 0 => (MustGo(j) \/ (leave[j] # 0 /\ Msg("end", j, jobs[j].host) \in msgs))]_vars

\* No job starts ahead of a higher-priority job that would start on an idle cluster.
NobodyOvertakes ==
    [][\A i, j \in Numbers :
        (Before(i, j) /\ WaitsForRoom(i)) => ~(jobs[j].base = "pending" /\ Runs(jobs'[j]))]_vars

\* Every job that fits an idle cluster eventually starts. A job whose reservation has ended is held
\* until an operator releases it.
EveryJobStarts == \A j \in Numbers : TRUE ~> (jobs[j].base # "pending" \/ jobs[j].held)
==============================================================================
