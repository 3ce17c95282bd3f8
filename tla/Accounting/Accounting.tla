----------------------------- MODULE Accounting -----------------------------
(* The way of accounting records from the replicated outbox into the stores.

   The outbox is part of the committed state, on which all controllers agree (see Raft), and its
   entries are their numbers. Each store is a database of its own. With `External` there is one store,
   which only the leader writes to. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    StoreCount,
    MaxEntries,
    MaxWipes,
    External,
    Bugs

VARIABLES
    last,      \* the newest entry of the outbox
    trimmed,   \* the newest entry that the outbox has dropped
    proposed,  \* the entry through which the leader wants to trim, or 0
    rows,      \* per store: the entries that have taken effect, in that order
    cursor,    \* per store: the last entry that it has applied
    writing,   \* per store: the entry on its way into it, or 0
    wipes      \* number of stores lost so far

vars == <<last, trimmed, proposed, rows, cursor, writing, wipes>>

Stores == 1 .. StoreCount
Max(a, b) == IF a < b THEN b ELSE a

Init ==
    /\ last = 0
    /\ trimmed = 0
    /\ proposed = 0
    /\ rows = [s \in Stores |-> <<>>]
    /\ cursor = [s \in Stores |-> 0]
    /\ writing = [s \in Stores |-> 0]
    /\ wipes = 0

\* A command commits, and with it the record of its effect.
Record ==
    /\ last < MaxEntries
    /\ last' = last + 1
    /\ UNCHANGED <<trimmed, proposed, rows, cursor, writing, wipes>>

\* An embedded store continues from its cursor. The leader continues from the last acknowledgement
\* that it knows of, so a new leader sends entries again.
Done(s) == IF External THEN Max(proposed, trimmed) ELSE cursor[s]

Read(s) ==
    /\ writing[s] = 0
    /\ Done(s) >= trimmed \/ "skip-missing" \in Bugs
    /\ Max(Done(s), trimmed) < last
    /\ writing' = [writing EXCEPT ![s] = Max(Done(s), trimmed) + 1]
    /\ UNCHANGED <<last, trimmed, proposed, rows, cursor, wipes>>

\* One transaction. It stays enabled, because a writer that does not learn the outcome tries again.
Write(s) ==
    /\ writing[s] # 0
    /\ writing[s] > cursor[s] \/ "apply-again" \in Bugs
    /\ rows' = [rows EXCEPT ![s] = Append(@, writing[s])]
    /\ cursor' = [cursor EXCEPT ![s] = writing[s]]
    /\ UNCHANGED <<last, trimmed, proposed, writing, wipes>>

Finish(s) ==
    /\ writing[s] # 0
    /\ writing[s] <= cursor[s]
    /\ writing' = [writing EXCEPT ![s] = 0]
    /\ UNCHANGED <<last, trimmed, proposed, rows, cursor, wipes>>

\* The writer dies, before or after its commit. Rows and cursor survive together or not at all.
Crash(s) ==
    /\ writing[s] # 0
    /\ writing' = [writing EXCEPT ![s] = 0]
    /\ cursor' = IF "cursor-apart" \in Bugs THEN [cursor EXCEPT ![s] = writing[s] - 1] ELSE cursor
    /\ UNCHANGED <<last, trimmed, proposed, rows, wipes>>

IsQuorum(q) == 2 * Cardinality(q) > StoreCount \/ (q # {} /\ "trim-at-one" \in Bugs)

\* The leader asks for the cursors, and some stores answer.
Poll ==
    \E q \in SUBSET Stores :
        \E n \in 1 .. last :
            /\ IsQuorum(q)
            /\ \A s \in q : cursor[s] >= n
            /\ \E s \in q : cursor[s] = n
            /\ n > Max(proposed, trimmed)
            /\ proposed' = n
            /\ UNCHANGED <<last, trimmed, rows, cursor, writing, wipes>>

\* The proposal commits, possibly after a store that it counted was wiped.
Trim ==
    /\ proposed # 0
    /\ trimmed' = proposed
    /\ proposed' = 0
    /\ UNCHANGED <<last, rows, cursor, writing, wipes>>

\* The leader is replaced before its proposal commits.
Failover ==
    /\ proposed # 0
    /\ proposed' = 0
    /\ UNCHANGED <<last, trimmed, rows, cursor, writing, wipes>>

Wipe(s) ==
    /\ wipes < MaxWipes
    /\ wipes' = wipes + 1
    /\ rows' = [rows EXCEPT ![s] = <<>>]
    /\ cursor' = [cursor EXCEPT ![s] = 0]
    /\ writing' = [writing EXCEPT ![s] = 0]
    /\ UNCHANGED <<last, trimmed, proposed>>

\* A store that needs a trimmed entry becomes equal to a peer that is further ahead.
CatchUp(s) ==
    /\ writing[s] = 0
    /\ cursor[s] < trimmed
    /\ "no-catch-up" \notin Bugs
    /\ \E p \in Stores :
        /\ cursor[p] > cursor[s]
        /\ rows' = [rows EXCEPT ![s] = rows[p]]
        /\ cursor' = [cursor EXCEPT ![s] = cursor[p]]
    /\ UNCHANGED <<last, trimmed, proposed, writing, wipes>>

Next ==
    \/ Record
    \/ Poll
    \/ Trim
    \/ Failover
    \/ \E s \in Stores : Read(s) \/ Write(s) \/ Finish(s) \/ Crash(s) \/ Wipe(s) \/ CatchUp(s)

Spec == Init /\ [][Next]_vars

\* Crashes and failovers may go on for ever, if they do not prevent every commit.
FairSpec ==
    /\ Spec
    /\ WF_vars(Record)
    /\ WF_vars(Poll)
    /\ SF_vars(Trim)
    /\ \A s \in Stores :
        /\ WF_vars(Read(s))
        /\ SF_vars(Write(s))
        /\ WF_vars(Finish(s))
        /\ WF_vars(CatchUp(s))

\* A store holds the first entries, each once and in order.
OnceAndInOrder == \A s \in Stores : \A i \in 1 .. Len(rows[s]) : rows[s][i] = i

\* Some store holds every entry that the outbox has dropped.
NothingIsLost == \E s \in Stores : Len(rows[s]) >= trimmed

IsSettled == trimmed = MaxEntries /\ \A s \in Stores : Len(rows[s]) = MaxEntries

\* The outbox empties, and every store gets every entry, again after each wipe.
StoresConverge == []<>IsSettled
=============================================================================
