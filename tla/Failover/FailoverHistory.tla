--------------------------- MODULE FailoverHistory ---------------------------
(* Validates simulator histories of the replicated log against `Failover`.

   `Told`, in the generated module Histories, is a sequence of runs. Each lists, in order: commits,
   applied indexes, leadership claims, acknowledged proposals, reads, and snapshots saved and restored.
   Terms are renumbered from 1, omitting those without a committed entry. An election is observed when
   the leader's first entry commits. The quorum's confirmation of a read is not observed. *)
EXTENDS Failover, TLC, Histories

VARIABLES
    which,      \* index of the run
    at,         \* number of events consumed
    led,        \* every leadership claim, with its term
    asked,      \* per controller: minimum index that its read must return, or -1 without a read
    confirmed,  \* per controller: whether a quorum could have confirmed its read since it began
    kept,       \* indexes of saved snapshots
    refused     \* name of the rule that the next event violates, or "none"

seen == <<which, at, led, asked, confirmed, kept, refused>>

Event == Told[which][at + 1]

HistoryInit ==
    /\ Init
    /\ which \in 1 .. Len(Told)
    /\ at = 0
    /\ led = {}
    /\ asked = [c \in Controllers |-> -1]
    /\ confirmed = [c \in Controllers |-> FALSE]
    /\ kept = {}
    /\ refused = None

\* All members apply the same entry at an index.
StateMachineSafety(e) == log[e.index].term = e.term

\* Every restored snapshot was saved by some member.
SnapshotsAreKept(e) == e.index \in kept

\* The property or rule that an event violates.
Broken(e) ==
    CASE e.kind = "elected" -> IF e.term = term + 1 THEN None ELSE "Elect"
      [] e.kind = "committed" -> IF leads[e.by] = e.term /\ IsNewest(e.by) THEN None ELSE "TermsRise"
      [] e.kind = "applied" ->
            IF e.index > Len(log) THEN "Apply"
            ELSE IF ~StateMachineSafety(e) THEN "StateMachineSafety" ELSE None
      [] e.kind = "acknowledged" -> IF e.index <= acked THEN None ELSE "AckedIsKept"
      [] e.kind = "leads" ->
            IF \E l \in led : l.term = e.term /\ l.by # e.by THEN "OneLeaderPerTerm" ELSE None
      [] e.kind = "answered" ->
            IF ~confirmed[e.by] \/ ~IsReady(e.by) THEN "Answer"
            ELSE IF applied[e.by] < asked[e.by] THEN "ReadsNeverGoBack" ELSE None
      [] e.kind = "restored" -> IF SnapshotsAreKept(e) THEN None ELSE "SnapshotsAreKept"
      [] OTHER -> None

\* A leader steps down before its re-election: it saw a later term without a winner, or it crashed.
StepsDown(c) ==
    /\ leads' = [leads EXCEPT ![c] = 0]
    /\ UNCHANGED <<term, log, applied, waiting, acked, reads, answer, orders, node, started>>

\* Propose, with an arbitrary client command.
Takes(c) ==
    /\ Leads(c)
    /\ waiting[c] = None
    /\ waiting' = [waiting EXCEPT ![c] = "command"]
    /\ UNCHANGED <<term, log, leads, applied, acked, reads, answer, orders, node, started>>

\* Unobserved steps that precede the next event.
Unseen(e) ==
    \/ e.kind = "elected" /\ term > 0 /\ leads[e.by] = term /\ StepsDown(e.by)
    \/ e.kind = "committed" /\ waiting[e.by] = None /\ Takes(e.by)

\* Several Apply steps. A leader acknowledges the entries of its own term.
Applies(c, upto) ==
    LET own == {i \in applied[c] + 1 .. upto : log[i].term = leads[c]}
    IN /\ applied' = [applied EXCEPT ![c] = Max(@, upto)]
       /\ acked' = IF own = {} THEN acked
                   ELSE Max(acked, CHOOSE i \in own : \A j \in own : j <= i)
       /\ UNCHANGED <<term, log, leads, waiting, reads, answer, orders, node, started>>

\* A restarted process has only its stored state. The next leader may still commit its earlier
\* proposals, so `leads` is retained.
Restarts(c) ==
    /\ applied' = [applied EXCEPT ![c] = 0]
    /\ UNCHANGED <<term, log, leads, waiting, acked, reads, answer, orders, node, started>>

\* Answer, with the quorum's confirmation already checked.
Answers(c) ==
    /\ answer' = [floor |-> asked[c], shown |-> applied[c]]
    /\ UNCHANGED <<term, log, leads, applied, waiting, acked, reads, orders, node, started>>

Is(e) ==
    CASE e.kind = "elected" -> Elect(e.by)
      [] e.kind = "committed" -> Commit(e.by)
      [] e.kind = "applied" -> Applies(e.by, e.index)
      [] e.kind = "restarted" -> Restarts(e.by)
      [] e.kind = "answered" -> Answers(e.by)
      [] OTHER -> UNCHANGED vars

\* Ask, without the leadership guard: leadership is observed later.
Asks(e) ==
    asked' = IF e.kind = "asked" THEN [asked EXCEPT ![e.by] = Max(acked, answer.shown)]
             ELSE IF e.kind \in {"answered", "restarted"} THEN [asked EXCEPT ![e.by] = -1]
             ELSE asked

Confirms ==
    confirmed' = [c \in Controllers |->
        /\ asked'[c] # -1
        /\ \/ confirmed[c]
           \/ leads'[c] # 0 /\ leads'[c] = term']

Prepares ==
    /\ refused = None
    /\ at < Len(Told[which])
    /\ Broken(Event) = None
    /\ Unseen(Event)
    /\ UNCHANGED asked
    /\ Confirms
    /\ UNCHANGED <<which, at, led, kept, refused>>

Happens ==
    /\ refused = None
    /\ at < Len(Told[which])
    /\ Broken(Event) = None
    /\ Event.kind = "elected" => (term = 0 \/ leads[Event.by] # term)
    /\ Is(Event)
    /\ Asks(Event)
    /\ Confirms
    /\ led' = IF Event.kind = "leads" THEN led \union {[by |-> Event.by, term |-> Event.term]}
              ELSE led
    /\ kept' = IF Event.kind = "kept" THEN kept \union {Event.index} ELSE kept
    /\ at' = at + 1
    /\ at' = Len(Told[which]) => PrintT(<<"accepted", which>>)
    /\ UNCHANGED <<which, refused>>

Refuses ==
    /\ refused = None
    /\ at < Len(Told[which])
    /\ Broken(Event) # None
    /\ refused' = Broken(Event)
    /\ PrintT(<<"refused", which, at + 1, refused'>>)
    /\ UNCHANGED <<which, at, led, asked, confirmed, kept>>
    /\ UNCHANGED vars

HistoryNext == Prepares \/ Happens \/ Refuses
HistorySpec == HistoryInit /\ [][HistoryNext]_<<vars, seen>>
=============================================================================
