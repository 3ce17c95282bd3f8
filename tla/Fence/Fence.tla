-------------------------------- MODULE Fence --------------------------------
(* Node failure, restart and recovery, and their effects on jobs.

   The controllers know a node from its registration: the machine's boot, the daemon's run and the live
   attempts. The leader detects unresponsive nodes by its own clock. A job on a lost node fails
   immediately, but its node allocation ("share") is held until the node confirms that no process
   remains, or an operator sets the unresponsive node DOWN (`word`). Once the node is `lost`, a job that
   will not run again is released without either, and any other job once the node is `fenced`.

   As in JobLife, a command is one atomic step of `flurm_model::Cluster::apply` and a node action is one
   verdict of `flurm_node::ledger::Ledger`. Failure detection follows `flurm_ctld::NodeLiveness`.
   Messages may be delayed, lost and duplicated, and may arrive after the recipient has rebooted. A
   node's registrations arrive in order.

   `\E x \in {value}` binds a name like LET, but makes tla-checker evaluate the value only once. *)
EXTENDS Job

CONSTANTS
    JobCount,     \* number of initially pending jobs
    Machines,
    Failing,      \* machines that may fail; the others never do
    Width,        \* nodes per job
    MaxAttempts,  \* attempts with a higher number are not started
    MayRequeue,   \* jobs were submitted with --requeue
    Kill,         \* jobs were submitted without --no-kill
    MaxBoots,     \* boots per failing machine
    MaxRuns,      \* runs of its node daemon
    DiskLoss,     \* a failing machine may come back with an empty disk
    MaxTerms,     \* number of successive leaders
    Silence,      \* SlurmdTimeout in ticks of the leader's clock; 0 disables failure detection
    Operators,    \* whether an operator sets nodes DOWN and resumes them
    Honest,       \* the operator sets an unresponsive node DOWN only if it is really dead
    Fencing,      \* "off": nodes are never declared lost. Otherwise users also cancel and requeue, and the
                  \* fence is "operator" only, a "program" too, or the "timeout" itself
    Returns       \* ReturnToService: "always", "silence" or "hand"

VARIABLES
    jobs,     \* replicated state of each job
    nodes,    \* replicated state of each node
    leader,   \* whether there is a leader, its term, and how long it has led
    silence,  \* ticks since this leader's last contact with each node
    machine,  \* actual state of each node
    reg,      \* in-flight registration of each node
    ledger,   \* node ledgers: one entry per node and job
    alive,    \* processes of attempts
    msgs      \* every message ever sent

vars == <<jobs, nodes, leader, silence, machine, reg, ledger, alive, msgs>>

Numbers == 1 .. JobCount
Attempts == 1 .. MaxAttempts + 1
Stamps == 1 .. MaxRuns
NoEntry == [att |-> 0, phase |-> None]
NoReg == [run |-> 0, boot |-> 0, live |-> {}]

Kinds == {"launch", "terminate", "confirm", "end", "lost", "epilog"}
Messages == [kind : Kinds, job : Numbers, att : Attempts, node : Machines, run : {0} \union Stamps]
Msg(k, j, a, n) == [kind |-> k, job |-> j, att |-> a, node |-> n, run |-> 0]
LaunchMsg(j, a, n, r) == [kind |-> "launch", job |-> j, att |-> a, node |-> n, run |-> r]
Places == [job : Numbers, att : Attempts, node : Machines]
Process(j, a, n) == [job |-> j, att |-> a, node |-> n]
Placements == {s \in SUBSET Machines : Cardinality(s) = Width}

TypeOK ==
    /\ \A j \in Numbers :
        /\ IsJob(jobs[j]) /\ KeepsAll(jobs[j])
        /\ jobs[j].att \in Attempts
        /\ Nodes(jobs[j]) \subseteq Machines
    /\ nodes \in [Machines -> [base : {"up", "down"}, resp : BOOLEAN, word : BOOLEAN,
                               why : {None, "silent", "rebooted", "operator"},
                               orphans : SUBSET [job : Numbers, att : Attempts],
                               lost : BOOLEAN, fenced : BOOLEAN,
                               unfenced : SUBSET [job : Numbers, att : Attempts],
                               boot : 1 .. MaxBoots, run : Stamps]]
    /\ leader \in [on : BOOLEAN, term : 1 .. MaxTerms, led : 0 .. Silence]
    /\ silence \in [Failing -> 0 .. Silence]
    /\ machine \in [Machines -> [boot : 1 .. MaxBoots, run : Stamps, on : BOOLEAN]]
    /\ \A n \in Machines : \A j \in Numbers :
        /\ ledger[n][j].att \in {0} \union Attempts
        /\ ledger[n][j].phase \in {None, "launched", "ending", "ended"}
    /\ alive \subseteq Places
    /\ msgs \subseteq Messages

Init ==
    /\ jobs = [j \in Numbers |-> Submitted(MayRequeue, Kill, TRUE, FALSE)]
    /\ nodes = [n \in Machines |-> [base |-> "up", resp |-> TRUE, word |-> FALSE, why |-> None,
                                    orphans |-> {}, lost |-> FALSE, fenced |-> FALSE, unfenced |-> {},
                                    boot |-> 1, run |-> 1]]
    /\ leader = [on |-> TRUE, term |-> 1, led |-> 0]
    /\ silence = [n \in Failing |-> 0]
    /\ machine = [n \in Machines |-> [boot |-> 1, run |-> 1, on |-> TRUE]]
    /\ reg = [n \in Failing |-> NoReg]
    /\ ledger = [n \in Machines |-> [j \in Numbers |-> NoEntry]]
    /\ alive = {}
    /\ msgs = {}

------------------------------------------------------------------------------
(* Effects of commands on nodes and their jobs. *)

\* flurm_model::Node::is_answered_for
Answered(ns) == {n \in Machines : ns[n].word /\ ~ns[n].resp}

\* flurm_model::Node::is_usable
Serves(n) ==
    /\ nodes[n].base = "up"
    /\ nodes[n].resp
    /\ nodes[n].orphans = {} \/ "beside-orphans" \in Bugs

Attempt(j, a) == [job |-> j, att |-> a]

\* flurm_model::Cluster::orphan_unconfirmed: attempts released by a manual DOWN may still be running.
Freed(n, js) ==
    {Attempt(j, jobs[j].att) :
        j \in {i \in Numbers :
                /\ IsOpenOn(jobs[i], n)
                /\ ~(js[i].att = jobs[i].att /\ IsOpenOn(js[i], n))}}

Doubted(ns, js) ==
    [n \in Machines |->
        [ns[n] EXCEPT !.orphans = ns[n].orphans \union
                        (IF n \in Answered(ns) THEN Freed(n, js) ELSE {})]]

\* flurm_model::Cluster::fail_jobs_on
FailedHere(js, n, answered) ==
    [j \in Numbers |-> IF IsOpenOn(js[j], n) THEN FailedOn(js[j], n, answered) ELSE js[j]]

\* flurm_model::Cluster::free_on_operator_down
FreedHere(js, n, answered) ==
    [j \in Numbers |->
        IF n \in answered /\ IsOpenOn(js[j], n) /\ js[j].shares[n] # "held"
        THEN WithFreed(js[j], n)
        ELSE js[j]]

\* flurm_model::Cluster::reconcile_attempts
Missed(job, n, there, rebooted, anew, answered) ==
    IF ~(n \in Nodes(job) /\ job.shares[n] = "held") THEN job
    ELSE IF ~job.batch \/ job.host # n
         THEN IF rebooted THEN FailedOn(job, n, answered) ELSE job
    ELSE IF job.launch = "needed" /\ there THEN [job EXCEPT !.launch = "confirmed"]
    ELSE IF job.launch = "confirmed" /\ ~there /\ anew THEN FailedOn(job, n, answered)
    ELSE job

\* The content of a node's registration. flurm_node::ledger::Ledger::live
Content(n) ==
    [run |-> machine[n].run, boot |-> machine[n].boot,
     live |-> {[job |-> j, att |-> ledger[n][j].att] :
                j \in {i \in Numbers : ledger[n][i].phase \in {"launched", "ending"}}}]

\* A command that targets a single job.
Becomes(j, job) ==
    /\ leader.on
    /\ jobs' = [jobs EXCEPT ![j] = job]
    /\ nodes' = Doubted(nodes, jobs')
    /\ UNCHANGED <<leader, silence, machine, reg, ledger, alive, msgs>>

------------------------------------------------------------------------------
(* Job commands. *)

\* The scheduler starts a job. Command::Schedule
Start(j, where, host) ==
    /\ IsStartable(jobs[j])
    /\ jobs[j].att <= MaxAttempts
    /\ host \in where
    /\ \A n \in where : Serves(n) \/ "start-anywhere" \in Bugs
    /\ Becomes(j, Started(jobs[j], where, host))

\* The node has launched the batch step. Command::LaunchConfirmed
Confirmed(p) ==
    /\ Msg("confirm", p.job, p.att, p.node) \in msgs
    /\ AwaitsLaunch(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, [jobs[p.job] EXCEPT !.launch = "confirmed"])

\* The batch script ended. Command::BatchComplete
Completed(p) ==
    /\ Msg("end", p.job, p.att, p.node) \in msgs
    /\ AwaitsEnd(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, Ended(jobs[p.job], "completed", Answered(nodes)))

\* The batch script was lost in a reboot. Command::BatchComplete with `node_restarted`
LostIsHeard(p) ==
    /\ Msg("lost", p.job, p.att, p.node) \in msgs
    /\ AwaitsEnd(jobs[p.job], p.att, p.node)
    /\ Becomes(p.job, FailedOn(jobs[p.job], p.node, Answered(nodes)))

\* The node has finished cleaning up the attempt. Command::EpilogComplete
EpilogDone(p) ==
    /\ Msg("epilog", p.job, p.att, p.node) \in msgs
    /\ AwaitsEpilog(jobs[p.job], p.att, p.node)
    /\ leader.on
    /\ jobs' = [jobs EXCEPT ![p.job] = AfterEpilog(jobs[p.job], p.node, Answered(nodes))]
    /\ LET ns == Doubted(nodes, jobs') IN
        nodes' = [ns EXCEPT ![p.node].orphans = ns[p.node].orphans \ {Attempt(p.job, p.att)}]
    /\ UNCHANGED <<leader, silence, machine, reg, ledger, alive, msgs>>

\* Command::EpilogComplete for an orphan. flurm_model::Cluster::remove_orphan
OrphanIsGone(p) ==
    /\ Msg("epilog", p.job, p.att, p.node) \in msgs
    /\ ~AwaitsEpilog(jobs[p.job], p.att, p.node)
    /\ leader.on
    /\ Attempt(p.job, p.att) \in nodes[p.node].orphans
    /\ nodes' = [nodes EXCEPT ![p.node].orphans =
                    nodes[p.node].orphans \ {Attempt(p.job, p.att)},
                              ![p.node].unfenced =
                    nodes[p.node].unfenced \ {Attempt(p.job, p.att)}]
    /\ UNCHANGED <<jobs, leader, silence, machine, reg, ledger, alive, msgs>>

------------------------------------------------------------------------------
(* Failure detection and node state. *)

\* Time advances only while there is a leader.
Tick ==
    /\ Silence > 0
    /\ leader.on
    /\ leader' = [leader EXCEPT !.led = IF leader.led < Silence THEN leader.led + 1 ELSE Silence]
    /\ silence' = [n \in Failing |-> IF silence[n] < Silence THEN silence[n] + 1 ELSE Silence]
    /\ <<leader', silence'>> # <<leader, silence>>
    /\ UNCHANGED <<jobs, nodes, machine, reg, ledger, alive, msgs>>

LeaderIsLost ==
    /\ leader.on
    /\ leader.term < MaxTerms
    /\ leader' = [leader EXCEPT !.on = FALSE]
    /\ UNCHANGED <<jobs, nodes, silence, machine, reg, ledger, alive, msgs>>

\* A new leader restarts every node's timeout. flurm_ctld::NodeLiveness
NewLeader ==
    /\ ~leader.on
    /\ leader' = [on |-> TRUE, term |-> leader.term + 1, led |-> 0]
    /\ silence' = [n \in Failing |-> IF "count-leaderless" \in Bugs THEN Silence ELSE 0]
    /\ UNCHANGED <<jobs, nodes, machine, reg, ledger, alive, msgs>>

\* The node replies to any request.
Answer(n) ==
    /\ leader.on
    /\ machine[n].on
    /\ silence[n] > 0
    /\ silence' = [silence EXCEPT ![n] = 0]
    /\ UNCHANGED <<jobs, nodes, leader, machine, reg, ledger, alive, msgs>>

\* A reply is committed, possibly long after it was sent. Command::NodeResponding
Responds(n) ==
    /\ leader.on
    /\ ~nodes[n].resp
    /\ nodes' = [nodes EXCEPT ![n].resp = TRUE, ![n].lost = FALSE, ![n].fenced = FALSE,
                              ![n].word = nodes[n].word /\ "word-for-what-answers" \in Bugs]
    /\ UNCHANGED <<jobs, leader, silence, machine, reg, ledger, alive, msgs>>

\* Half of SlurmdTimeout has elapsed. Command::NodeNotResponding
Suspect(n) ==
    /\ Silence > 0
    /\ leader.on
    /\ nodes[n].resp
    /\ silence[n] >= Silence \div 2
    /\ ~(nodes[n].base = "up" /\ silence[n] >= Silence)
    /\ \E ns \in {[nodes EXCEPT ![n].resp = FALSE]} :
        LET js == IF "requeue-suspects" \in Bugs
                  THEN [j \in Numbers |-> IF IsOpenOn(jobs[j], n)
                         THEN WithFreed(FailedOn(jobs[j], n, Answered(ns)), n) ELSE jobs[j]]
                  ELSE jobs
        IN
        /\ jobs' = FreedHere(js, n, Answered(ns))
        /\ nodes' = Doubted(ns, jobs')
    /\ UNCHANGED <<leader, silence, machine, reg, ledger, alive, msgs>>

\* SlurmdTimeout has elapsed. Command::NodeDown
TakeDown(n) ==
    /\ Silence > 0
    /\ leader.on
    /\ nodes[n].base = "up"
    /\ silence[n] >= Silence
    /\ \E ns \in {[nodes EXCEPT ![n].base = "down",
                                ![n].resp = FALSE,
                                ![n].why = IF nodes[n].why = None THEN "silent" ELSE nodes[n].why]} :
        /\ jobs' = FreedHere(FailedHere(jobs, n, Answered(ns)), n, Answered(ns))
        /\ nodes' = Doubted(ns, jobs')
    /\ UNCHANGED <<leader, silence, machine, reg, ledger, alive, msgs>>

\* scontrol update nodename=n state=down reason=...: for an unresponsive node, the operator asserts that
\* its processes are gone. For a responding node nothing is asserted, even if it stops responding later.
OperatorDown(n) ==
    /\ Operators
    /\ leader.on
    /\ (Honest /\ ~nodes[n].resp) => (~machine[n].on /\ \A p \in alive : p.node # n)
    /\ LET word == ~nodes[n].resp \/ "word-for-what-answers" \in Bugs
       IN \E ns \in {[nodes EXCEPT ![n].base = "down", ![n].word = word, ![n].why = "operator",
                                   ![n].fenced = nodes[n].lost,
                                   ![n].unfenced = IF nodes[n].resp THEN nodes[n].unfenced ELSE {}]} :
        /\ jobs' = FreedHere(FailedHere(jobs, n, Answered(ns)), n, Answered(ns))
        /\ nodes' = Doubted(ns, jobs')
    /\ <<nodes', jobs'>> # <<nodes, jobs>>
    /\ UNCHANGED <<leader, silence, machine, reg, ledger, alive, msgs>>

\* scontrol update nodename=n state=resume
Resume(n) ==
    /\ Operators
    /\ leader.on
    /\ nodes[n].base = "down"
    /\ nodes' = [nodes EXCEPT ![n].base = "up", ![n].why = None,
                              ![n].word = nodes[n].word /\ "keep-word" \in Bugs]
    /\ UNCHANGED <<jobs, leader, silence, machine, reg, ledger, alive, msgs>>

EndsOn(job, n) == n \in Nodes(job) /\ job.shares[n] = "ending"

\* flurm_model::Cluster::nodes_unconfirmed
Unconfirmed(n) == nodes[n].orphans # {} \/ \E j \in Numbers : EndsOn(jobs[j], n)

\* flurm_model::Cluster::allows_requeue_from
AllowsRequeue(fenced) == fenced \/ Fencing = "timeout"

\* flurm_model::Cluster::releasable
Releasable(n, fenced) ==
    {j \in Numbers :
        /\ EndsOn(jobs[j], n)
        /\ IsTerminal(jobs[j]) \/ AllowsRequeue(fenced) \/ "requeue-lost" \in Bugs}

\* flurm_model::Cluster::release_lost
Release(n, fenced) ==
    \E freed \in {Releasable(n, fenced)} :
    \E attempts \in {{Attempt(j, jobs[j].att) : j \in freed}} :
        /\ jobs' = [j \in Numbers |-> IF j \in freed THEN WithFreed(jobs[j], n) ELSE jobs[j]]
        /\ nodes' = [nodes EXCEPT
                ![n].lost = TRUE,
                ![n].fenced = fenced,
                ![n].orphans = nodes[n].orphans \union attempts,
                ![n].unfenced = IF AllowsRequeue(fenced) THEN {} ELSE nodes[n].unfenced \union attempts]

\* A DOWN node has not confirmed an end within SlurmdTimeout. Command::NodeLost
Lose(n) ==
    /\ Fencing # "off"
    /\ leader.on
    /\ Unconfirmed(n)
    /\ IF nodes[n].lost THEN Releasable(n, nodes[n].fenced) # {}
       ELSE nodes[n].base = "down" /\ ~nodes[n].resp /\ silence[n] >= Silence
    /\ Release(n, nodes[n].fenced \/ (~nodes[n].lost /\ n \in Answered(nodes)))
    /\ UNCHANGED <<leader, silence, machine, reg, ledger, alive, msgs>>

\* FenceProgram or a power-down switches the machine off. Command::NodeFenced
FenceSucceeds(n) ==
    /\ Fencing = "program"
    /\ leader.on
    /\ nodes[n].lost /\ ~nodes[n].fenced /\ Unconfirmed(n)
    /\ machine[n].boot < MaxBoots
    /\ machine' = [machine EXCEPT ![n].on = FALSE, ![n].boot = machine[n].boot + 1]
    /\ alive' = {p \in alive : p.node # n \/ "false-fence" \in Bugs}
    /\ Release(n, TRUE)
    /\ UNCHANGED <<leader, silence, reg, ledger, msgs>>

\* scancel. Command::Kill
Cancel(j) ==
    /\ Fencing # "off"
    /\ jobs[j].base \in Live
    /\ Nodes(jobs[j]) # {}
    /\ Becomes(j, Cancelled(jobs[j], Answered(nodes)))

\* scontrol requeue of an ended job. flurm_model::Cluster::check_fenced
Requeue(j) ==
    /\ Fencing # "off"
    /\ IsFinished(jobs[j]) /\ MayBeRequeued(jobs[j]) /\ jobs[j].att <= MaxAttempts
    /\ \/ \A n \in Machines : Attempt(j, jobs[j].att) \notin nodes[n].unfenced
       \/ "requeue-unfenced" \in Bugs
    /\ Becomes(j, Requeued(jobs[j], Answered(nodes)))

\* Registration delay is bounded, so a late registration is accurate. Only those that omit a confirmed
\* attempt are modelled.
IsTrueAndMisses(n) ==
    /\ reg[n] = Content(n)
    /\ \E j \in Numbers :
        /\ jobs[j].launch = "confirmed"
        /\ jobs[j].host = n
        /\ [job |-> j, att |-> jobs[j].att] \notin reg[n].live
    /\ \A j \in Numbers : jobs[j].launch # "needed"

\* Command::NodeRegistered. Attempts without an allocation become orphans. A registration may predate a
\* confirmed launch, so an omitted attempt counts as lost only if the daemon has restarted or the
\* registration is `late`, long after the confirmation.
Register(n, late) ==
    /\ leader.on
    /\ late => IsTrueAndMisses(n)
    /\ reg[n] # NoReg
    /\ LET r == reg[n]
           was == nodes[n]
           rebooted == was.run # r.run /\ was.boot < r.boot
           anew == rebooted \/ was.run < r.run
           back == \/ Returns = "always"
                   \/ Returns = "silence" /\ was.why = "silent" /\ ~rebooted
           known == [was EXCEPT !.resp = TRUE, !.word = FALSE, !.boot = r.boot, !.run = r.run,
                                !.lost = FALSE, !.fenced = FALSE]
           now == IF was.base = "down" /\ back
                  THEN [known EXCEPT !.base = "up", !.why = None]
                  ELSE IF rebooted /\ Returns # "always"
                       THEN [known EXCEPT !.base = "down",
                                          !.why = IF was.why \in {None, "silent"}
                                                  THEN "rebooted" ELSE was.why]
                       ELSE known
       IN \E ns \in {[nodes EXCEPT ![n] = now]} :
          \E failed \in {IF rebooted /\ ns[n].base = "down"
                     THEN FailedHere(jobs, n, Answered(ns))
                     ELSE jobs} :
          \E js \in {[j \in Numbers |->
                    Missed(failed[j], n, [job |-> j, att |-> failed[j].att] \in r.live,
                           rebooted, late \/ anew, Answered(ns))]} :
        /\ jobs' = js
        /\ LET orphans == {e \in r.live : ~(js[e.job].att = e.att /\ IsOpenOn(js[e.job], n))}
               doubted == Doubted(ns, js)
           IN nodes' = [doubted EXCEPT ![n].orphans = doubted[n].orphans \union orphans]
    /\ silence' = [silence EXCEPT ![n] = 0]
    /\ reg' = [reg EXCEPT ![n] = NoReg]
    /\ UNCHANGED <<leader, machine, ledger, alive, msgs>>

------------------------------------------------------------------------------
(* Orders that the leader derives from the state. flurm_model::Cluster::outstanding *)

SendLaunch(j) ==
    /\ leader.on
    /\ jobs[j].launch = "needed"
    /\ LET m == LaunchMsg(j, jobs[j].att, jobs[j].host, nodes[jobs[j].host].run)
       IN
        /\ m \notin msgs
        /\ msgs' = msgs \union {m}
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, ledger, alive>>

SendTerminate(j, n) ==
    /\ leader.on
    /\ n \in Nodes(jobs[j])
    /\ jobs[j].shares[n] = "ending"
    /\ Msg("terminate", j, jobs[j].att, n) \notin msgs
    /\ msgs' = msgs \union {Msg("terminate", j, jobs[j].att, n)}
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, ledger, alive>>

\* The leader orders a responding node to terminate its orphans.
SendEnd(n) ==
    /\ leader.on
    /\ nodes[n].resp
    /\ \E e \in nodes[n].orphans :
        /\ Msg("terminate", e.job, e.att, n) \notin msgs
        /\ msgs' = msgs \union {Msg("terminate", e.job, e.att, n)}
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, ledger, alive>>

------------------------------------------------------------------------------
(* Nodes. *)

Entry(n, j) == ledger[n][j]

\* flurm_node::ledger::Ledger::on_launch
Verdict(e, p, r) ==
    IF r # machine[p.node].run /\ "any-run" \notin Bugs THEN "other-run"
    ELSE IF p.att < e.att THEN "stale"
    ELSE IF p.att = e.att
         THEN IF e.phase = "launched" THEN "already" ELSE "ended"
         ELSE IF e.phase \in {None, "ended"} THEN "start" ELSE "older-ending"

\* Refusing a stale launch changes nothing here; JobLife models it.
Launch(p, r) ==
    /\ LaunchMsg(p.job, p.att, p.node, r) \in msgs
    /\ machine[p.node].on
    /\ Verdict(Entry(p.node, p.job), p, r) = "start"
    /\ ledger' = [ledger EXCEPT ![p.node][p.job] = [att |-> p.att, phase |-> "launched"]]
    /\ alive' = alive \union {Process(p.job, p.att, p.node)}
    /\ msgs' = msgs \union {Msg("confirm", p.job, p.att, p.node)}
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg>>

\* The batch script exits. Its step daemon reports this even if the node daemon is down.
Exit(p) ==
    /\ p \in alive
    /\ alive' = alive \ {p}
    /\ msgs' = msgs \union {Msg("end", p.job, p.att, p.node)}
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, ledger>>

\* flurm_node::ledger::Ledger::on_terminate for a launched attempt.
Terminate(p) ==
    /\ Msg("terminate", p.job, p.att, p.node) \in msgs
    /\ machine[p.node].on
    /\ LET e == Entry(p.node, p.job) IN
        /\ p.att >= e.att
        /\ e.phase = "launched"
    /\ ledger' = [ledger EXCEPT ![p.node][p.job].phase = "ending"]
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, alive, msgs>>

\* on_terminate with nothing running. The ledger blocks any later launch of the attempt.
NothingToEnd(p) ==
    /\ Msg("terminate", p.job, p.att, p.node) \in msgs
    /\ machine[p.node].on
    /\ LET e == Entry(p.node, p.job) IN
        /\ \/ p.att < e.att
           \/ e.phase \in {None, "ended"}
        /\ ledger' = [ledger EXCEPT ![p.node][p.job] =
                        IF p.att < e.att THEN e ELSE [att |-> p.att, phase |-> "ended"]]
    /\ msgs' = msgs \union {Msg("epilog", p.job, p.att, p.node)}
    /\ <<ledger', msgs'>> # <<ledger, msgs>>
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, alive>>

\* All processes have exited and the epilog has run. flurm_node::ledger::Ledger::on_ended
CleanUp(n, j) ==
    /\ machine[n].on
    /\ Entry(n, j).phase = "ending"
    /\ LET a == Entry(n, j).att
           p == Process(j, a, n)
       IN
        /\ ledger' = [ledger EXCEPT ![n][j].phase = "ended"]
        /\ alive' = alive \ {p}
        /\ msgs' = msgs \union {Msg("epilog", j, a, n)}
                        \union (IF p \in alive THEN {Msg("end", j, a, n)} ELSE {})
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg>>

DaemonStops(n) ==
    /\ machine[n].on
    /\ machine[n].run < MaxRuns
    /\ machine' = [machine EXCEPT ![n].on = FALSE]
    /\ UNCHANGED <<jobs, nodes, leader, silence, reg, ledger, alive, msgs>>

PowerFails(n) ==
    /\ machine[n].boot < MaxBoots
    /\ machine[n].run < MaxRuns
    /\ machine' = [machine EXCEPT ![n].on = FALSE, ![n].boot = machine[n].boot + 1]
    /\ alive' = {p \in alive : p.node # n}
    /\ UNCHANGED <<jobs, nodes, leader, silence, reg, ledger, msgs>>

\* A power failure that also empties the spool directory.
DiskIsLost(n) ==
    /\ DiskLoss
    /\ machine[n].boot < MaxBoots
    /\ machine[n].run < MaxRuns
    /\ machine' = [machine EXCEPT ![n].on = FALSE, ![n].boot = machine[n].boot + 1]
    /\ alive' = {p \in alive : p.node # n}
    /\ ledger' = [ledger EXCEPT ![n] = [j \in Numbers |-> NoEntry]]
    /\ UNCHANGED <<jobs, nodes, leader, silence, reg, msgs>>

\* flurm_node::ledger::Ledger::next_start_stamp
DaemonStarts(n) ==
    /\ ~machine[n].on
    /\ machine[n].run < MaxRuns
    /\ machine' = [machine EXCEPT ![n].on = TRUE, ![n].run = machine[n].run + 1]
    /\ UNCHANGED <<jobs, nodes, leader, silence, reg, ledger, alive, msgs>>

WriteRegistration(n) ==
    /\ machine[n].on
    /\ reg[n] # Content(n)
    /\ reg' = [reg EXCEPT ![n] = Content(n)]
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, ledger, alive, msgs>>

\* The daemon finds an attempt from an earlier run with neither a process nor an exit report.
ReportLost(n, j) ==
    /\ machine[n].on
    /\ Entry(n, j).phase = "launched"
    /\ LET a == Entry(n, j).att IN
        /\ Process(j, a, n) \notin alive
        /\ Msg("end", j, a, n) \notin msgs
        /\ Msg("lost", j, a, n) \notin msgs
        /\ msgs' = msgs \union {Msg("lost", j, a, n)}
    /\ UNCHANGED <<jobs, nodes, leader, silence, machine, reg, ledger, alive>>

------------------------------------------------------------------------------

Next ==
    \/ \E j \in Numbers :
        \/ \E where \in Placements : \E host \in Machines : Start(j, where, host)
        \/ \E n \in Machines : CleanUp(n, j) \/ SendTerminate(j, n)
        \/ \E n \in Failing : ReportLost(n, j)
        \/ SendLaunch(j)
        \/ Cancel(j)
        \/ Requeue(j)
    \/ \E p \in Places :
        \/ Confirmed(p)
        \/ Completed(p)
        \/ LostIsHeard(p)
        \/ EpilogDone(p)
        \/ OrphanIsGone(p)
        \/ \E r \in Stamps : Launch(p, r)
        \/ Terminate(p)
        \/ NothingToEnd(p)
    \/ \E p \in Places : Exit(p)
    \/ \E n \in Failing :
        \/ Answer(n)
        \/ SendEnd(n)
        \/ Responds(n)
        \/ Suspect(n)
        \/ TakeDown(n)
        \/ Lose(n)
        \/ FenceSucceeds(n)
        \/ OperatorDown(n)
        \/ Resume(n)
        \/ \E late \in BOOLEAN : Register(n, late)
        \/ WriteRegistration(n)
        \/ DaemonStops(n)
        \/ DaemonStarts(n)
        \/ PowerFails(n)
        \/ DiskIsLost(n)
    \/ Tick
    \/ LeaderIsLost
    \/ NewLeader

Spec == Init /\ [][Next]_vars

\* Fairness needed for jobs to finish. Failures are temporary and optional.
JobsGoOn ==
    \A j \in Numbers :
        /\ WF_vars(\E where \in Placements : \E host \in Machines : Start(j, where, host))
        /\ WF_vars(SendLaunch(j))
        /\ \A n \in Machines : WF_vars(SendTerminate(j, n))
        /\ \A n \in Machines : WF_vars(CleanUp(n, j))
        /\ \A n \in Failing : WF_vars(ReportLost(n, j))
        /\ WF_vars(\E p \in Places : p.job = j /\ \E r \in Stamps : Launch(p, r))
        /\ WF_vars(\E p \in Places : p.job = j /\ Confirmed(p))
        /\ WF_vars(\E p \in Places : p.job = j /\ (Completed(p) \/ LostIsHeard(p)))
        /\ WF_vars(\E p \in Places : p.job = j /\ (EpilogDone(p) \/ OrphanIsGone(p)))
        /\ WF_vars(\E p \in Places : p.job = j /\ (Terminate(p) \/ NothingToEnd(p)))
        /\ WF_vars(\E p \in alive : p.job = j /\ Exit(p))

NodesComeBack ==
    \A n \in Failing :
        /\ WF_vars(DaemonStarts(n))
        /\ WF_vars(SendEnd(n))
        /\ WF_vars(WriteRegistration(n))
        /\ WF_vars(Register(n, FALSE))
        /\ WF_vars(Register(n, TRUE))

LeadersWatch ==
    /\ WF_vars(NewLeader)
    /\ WF_vars(Tick)
    /\ \A n \in Failing : WF_vars(Suspect(n)) /\ WF_vars(TakeDown(n))

FairSpec == Spec /\ JobsGoOn /\ NodesComeBack /\ LeadersWatch

\* Nodes need not come back. Late replies may interrupt an outage any number of times.
DeadNodesSpec == Spec /\ JobsGoOn /\ LeadersWatch /\ \A n \in Failing : SF_vars(Lose(n))

------------------------------------------------------------------------------
(* Properties. *)

\* No job runs twice at once.
NoDoubleRun ==
    \A j \in Numbers : Cardinality({p \in alive : p.job = j}) <= 1

\* Every process belongs to the current attempt and runs on an allocated or completing node, or on a
\* lost node that the job records as unfenced.
RunsWhereItIsHeld ==
    \A p \in alive :
        /\ jobs[p.job].att = p.att
        /\ \/ IsOpenOn(jobs[p.job], p.node)
           \/ Attempt(p.job, p.att) \in nodes[p.node].unfenced

\* A job gets a new attempt only when no process of the previous one remains.
FencedBeforeRequeue ==
    [][\A j \in Numbers : jobs'[j].att # jobs[j].att => \A p \in alive' : p.job # j]_vars

\* A confirmed launch is in the node's ledger, provided that the daemon's current run has registered.
KnownIsThere ==
    \A j \in Numbers :
        (jobs[j].launch = "confirmed" /\ nodes[jobs[j].host].run = machine[jobs[j].host].run) =>
            Entry(jobs[j].host, j) = [att |-> jobs[j].att, phase |-> "launched"]

\* A node is marked not responding only by a leader that has led for half of SlurmdTimeout.
JudgedByLedTime ==
    [][\A n \in Failing :
        (nodes[n].resp /\ ~nodes'[n].resp) =>
            /\ leader.on
            /\ leader.led >= Silence \div 2]_vars

\* Jobs start only on responding nodes that are in service.
StartsWhereServed ==
    [][\A j \in Numbers :
        (jobs[j].base = "pending" /\ jobs'[j].base = "running") =>
            \A n \in Nodes(jobs'[j]) : Serves(n)]_vars

\* No job starts on a node with an orphan process, even after a mistaken manual DOWN.
StartsBesideNothing ==
    [][\A j \in Numbers :
        (jobs[j].base = "pending" /\ jobs'[j].base = "running") =>
            \A p \in alive :
                p.node \in Nodes(jobs'[j]) =>
                    jobs[p.job].att = p.att /\ IsOpenOn(jobs[p.job], p.node)]_vars

\* The operator's assertion applies only to a DOWN node.
WordIsForDown == \A n \in Machines : nodes[n].word => nodes[n].base = "down"

\* The operator's assertion applies only to an unresponsive node.
WordIsForSilent == \A n \in Machines : nodes[n].word => ~nodes[n].resp

\* Every job finishes despite node failures.
EveryJobEnds ==
    \A j \in Numbers : TRUE ~> (IsFinished(jobs[j]) \/ jobs[j].att > MaxAttempts)

\* A job that will not run again finishes, even if its node never returns.
EndedJobsFinish ==
    \A j \in Numbers : IsTerminal(jobs[j]) ~> (IsFinished(jobs[j]) \/ ~IsTerminal(jobs[j]))

\* A node that stays offline is eventually marked not responding.
SilenceIsNoticed ==
    \A n \in Failing : ~machine[n].on ~> (machine[n].on \/ ~nodes[n].resp)

\* A node that stays online eventually registers its current run.
ReturnIsNoticed ==
    \A n \in Failing : machine[n].on ~> (~machine[n].on \/ nodes[n].run = machine[n].run)
\* Refinement mapping of job 1 to Life.
Begun == {a \in Attempts : \E n \in Machines : Msg("confirm", 1, a, n) \in msgs}
Life == INSTANCE Life WITH
    att <- jobs[1].att, begun <- Begun, quiet <- (\A p \in alive : p.job # 1)
RefinesLife == Life!Spec
==============================================================================
