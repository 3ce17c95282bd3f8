------------------------------ MODULE Failover ------------------------------
(* Effects of a leader change on clients and nodes.

   The log is a single sequence, because all controllers agree on committed entries (see Raft). This
   module covers the leadership rules of docs/development/light-worlds.md: which controllers consider
   themselves leader, which may commit, the outcome of an unanswered proposal, when a read may be
   served, and which orders may be sent to nodes from a given state.

   The commands start, end and restart a single job. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Controllers,
    MaxTerm,
    MaxLog,
    Bugs

VARIABLES
    term,     \* highest term
    log,      \* committed entries
    leads,    \* per controller: the term in which it considers itself leader, or 0
    applied,  \* per controller: last applied index
    waiting,  \* per controller: its unanswered proposal
    acked,    \* highest index acknowledged to a client
    reads,    \* per controller: the highest index seen by a client, and its own, when its read began
    answer,   \* last read result: the minimum index required, and the index returned
    orders,   \* every launch order ever sent
    node,     \* highest attempt that the node has started, and highest term that it has accepted
    started   \* every attempt ever started

vars == <<term, log, leads, applied, waiting, acked, reads, answer, orders, node, started>>

None == "none"
Blank == "blank"
Entry(t, what) == [term |-> t, what |-> what]
NoRead == [floor |-> -1, index |-> 0]

Max(a, b) == IF a < b THEN b ELSE a

\* The state after the first `n` entries: how often the job was started, and whether it runs.
Starts(n) == Cardinality({i \in 1 .. n : log[i].what = "start"})
Runs(n) ==
    \E i \in 1 .. n :
        /\ log[i].what = "start"
        /\ \A j \in i + 1 .. n : log[j].what # "end"

TypeOK ==
    /\ term \in 0 .. MaxTerm
    /\ Len(log) <= MaxLog
    /\ \A i \in 1 .. Len(log) : log[i].what \in {Blank, "start", "end"}
    /\ \A c \in Controllers : leads[c] \in 0 .. term /\ applied[c] \in 0 .. Len(log)
    /\ acked \in 0 .. MaxLog

Init ==
    /\ term = 0
    /\ log = <<>>
    /\ leads = [c \in Controllers |-> 0]
    /\ applied = [c \in Controllers |-> 0]
    /\ waiting = [c \in Controllers |-> None]
    /\ acked = 0
    /\ reads = [c \in Controllers |-> NoRead]
    /\ answer = [floor |-> 0, shown |-> 0]
    /\ orders = {}
    /\ node = [attempt |-> 0, term |-> 0]
    /\ started = {}

Leads(c) == leads[c] # 0
\* No later term exists, so a quorum confirms this leader and stores its entries.
IsNewest(c) == leads[c] = term
\* The leader has applied an entry of its own term, and thus everything that earlier leaders committed.
IsReady(c) ==
    /\ applied[c] > 0
    /\ log[applied[c]].term = leads[c]

\* Rule Elect. The new leader's log may hold any one proposal of an earlier leader, which then commits
\* with the blank entry that opens the term.
Elect(c) ==
    /\ term < MaxTerm
    /\ leads[c] # term \/ term = 0
    /\ \E o \in Controllers \union {None} :
        /\ o # None => waiting[o] # None
        /\ Len(log) + (IF o = None THEN 1 ELSE 2) <= MaxLog
        /\ LET own == Entry(term + 1, Blank)
           IN log' = IF o = None THEN Append(log, own)
                     ELSE log \o <<Entry(leads[o], waiting[o]), own>>
        /\ waiting' = IF o = None THEN waiting ELSE [waiting EXCEPT ![o] = None]
    /\ term' = IF "same-term" \in Bugs /\ term > 0 THEN term ELSE term + 1
    /\ leads' = [leads EXCEPT ![c] = term']
    /\ reads' = [reads EXCEPT ![c] = NoRead]
    /\ UNCHANGED <<applied, acked, answer, orders, node, started>>

\* Rule Depose, and the externally visible effect of rule Crash.
Depose(c) ==
    /\ Leads(c)
    /\ ~IsNewest(c)
    /\ leads' = [leads EXCEPT ![c] = 0]
    /\ waiting' = [waiting EXCEPT ![c] = None]
    /\ reads' = [reads EXCEPT ![c] = NoRead]
    /\ UNCHANGED <<term, log, applied, acked, answer, orders, node, started>>

\* Rule Propose: a controller that considers itself leader accepts a command, based on its applied
\* state.
Propose(c) ==
    /\ Leads(c)
    /\ waiting[c] = None
    /\ Len(log) < MaxLog \/ "no-bound" \in Bugs
    /\ waiting' = [waiting EXCEPT ![c] = IF Runs(applied[c]) THEN "end" ELSE "start"]
    /\ acked' = IF "ack-early" \in Bugs THEN Len(log) + 1 ELSE acked
    /\ UNCHANGED <<term, log, leads, applied, reads, answer, orders, node, started>>

\* Rule Commit. `apply` is total: starting a running job or ending a stopped one is refused and changes
\* nothing.
Commit(c) ==
    /\ waiting[c] # None
    /\ \/ IsNewest(c)
       \/ "stale-commit" \in Bugs
    /\ Len(log) < MaxLog \/ "no-bound" \in Bugs
    /\ log' = Append(log, Entry(leads[c], waiting[c]))
    /\ waiting' = [waiting EXCEPT ![c] = None]
    /\ UNCHANGED <<term, leads, applied, acked, reads, answer, orders, node, started>>

\* Rules Append and Commit: a controller learns that an entry is committed, and applies it. A leader
\* replies to the proposer.
Apply(c) ==
    /\ applied[c] < Len(log)
    /\ applied' = [applied EXCEPT ![c] = @ + 1]
    /\ acked' = IF Leads(c) /\ log[applied[c] + 1].term = leads[c] THEN Max(acked, applied[c] + 1)
                ELSE acked
    /\ UNCHANGED <<term, log, leads, waiting, reads, answer, orders, node, started>>

\* Rule Read, invocation: the result must include everything already acknowledged or read.
Ask(c) ==
    /\ Leads(c)
    /\ reads[c] = NoRead
    /\ reads' = [reads EXCEPT ![c] = [floor |-> Max(acked, answer.shown), index |-> applied[c]]]
    /\ UNCHANGED <<term, log, leads, applied, waiting, acked, answer, orders, node, started>>

\* Rule Read, response.
Answer(c) ==
    /\ reads[c] # NoRead
    /\ \/ IsNewest(c)
       \/ "read-alone" \in Bugs
    /\ \/ IsReady(c)
       \/ "read-at-once" \in Bugs
    /\ answer' = [floor |-> reads[c].floor, shown |-> applied[c]]
    /\ reads' = [reads EXCEPT ![c] = NoRead]
    /\ UNCHANGED <<term, log, leads, applied, waiting, acked, orders, node, started>>

\* flurm_model::Cluster::outstanding: each leader derives its orders from the state; none is handed
\* over.
Launch(c) ==
    /\ Leads(c)
    /\ \/ IsReady(c)
       \/ "launch-at-once" \in Bugs
    /\ \/ Runs(applied[c])
       \/ "launch-proposed" \in Bugs /\ waiting[c] = "start"
    /\ LET attempt == Starts(applied[c]) + (IF Runs(applied[c]) THEN 0 ELSE 1)
           order == [attempt |-> attempt, term |-> leads[c]]
       IN /\ order \notin orders
          /\ orders' = orders \union {order}
    /\ UNCHANGED <<term, log, leads, applied, waiting, acked, reads, answer, node, started>>

\* flurm_node::ledger::Ledger::on_launch: a node rejects older terms, and repeated or older attempts. An
\* order may be delivered at any time after it was sent, and more than once.
Obey(order) ==
    /\ order \in orders
    /\ order.term >= node.term \/ "obey-older" \in Bugs
    /\ order.attempt > node.attempt \/ ("obey-older" \in Bugs /\ order.attempt # node.attempt)
    /\ node' = [attempt |-> order.attempt, term |-> order.term]
    /\ started' = started \union {order.attempt}
    /\ UNCHANGED <<term, log, leads, applied, waiting, acked, reads, answer, orders>>

Orders == [attempt : 1 .. MaxLog, term : 1 .. MaxTerm]

Next ==
    \/ \E c \in Controllers :
        \/ Elect(c)
        \/ Depose(c)
        \/ Propose(c)
        \/ Commit(c)
        \/ Apply(c)
        \/ Ask(c)
        \/ Answer(c)
        \/ Launch(c)
    \/ \E order \in Orders : Obey(order)

Spec == Init /\ [][Next]_vars

\* A leader is eventually elected, applies the committed entries and keeps sending outstanding orders.
Fairness ==
    /\ WF_vars(term = 0 /\ \E c \in Controllers : Elect(c))
    /\ \A c \in Controllers : WF_vars(Apply(c)) /\ WF_vars(Launch(c)) /\ WF_vars(Answer(c))
    /\ WF_vars(\E order \in Orders : Obey(order))

FairSpec == Spec /\ Fairness

------------------------------------------------------------------------------

\* Every acknowledged entry is committed.
AckedIsKept == acked <= Len(log)

\* No two controllers lead in one term.
OneLeaderPerTerm ==
    \A a \in Controllers : \A b \in Controllers : a # b /\ leads[a] # 0 => leads[a] # leads[b]

\* Terms never decrease along the log: a deposed leader commits nothing.
TermsRise == \A i \in 1 .. Len(log) : \A j \in i .. Len(log) : log[i].term <= log[j].term

\* A read includes everything that was acknowledged or read before it began.
ReadsNeverGoBack == answer.shown >= answer.floor

\* Only committed starts are launched.
OnlyCommittedActs == \A a \in started : a <= Starts(Len(log))

\* A node starts attempts in increasing order.
AttemptsGrow == [][node'.attempt >= node.attempt]_vars

\* Eventually a leader is ready to serve requests.
SomebodyServes == <>(\E c \in Controllers : Leads(c) /\ IsReady(c))

\* A committed start is eventually launched, across leader changes, unless the job ends first.
StartsAreDone ==
    \A a \in 1 .. MaxLog :
        (Runs(Len(log)) /\ Starts(Len(log)) = a)
            ~> (a \in started \/ ~Runs(Len(log)) \/ Starts(Len(log)) > a)
\* Refinement mapping to Life. Process exits are not modelled.
Life == INSTANCE Life WITH att <- Starts(Len(log)), begun <- started, quiet <- TRUE
RefinesLife == Life!Spec
=============================================================================
