------------------------------- MODULE History -------------------------------
(* Validates simulator histories of jobs against `Step`.

   `Told`, in the generated module Histories, is a sequence of histories, each of one job in one run:
   the commands that changed the job, its state after each, and the processes of its batch script. Every
   event must be permitted by `Step` and satisfy the process invariants of JobLife and Fence. Orders and
   node ledgers are not observed: an order may be executed at any time after the state required it. *)
EXTENDS Step, Sequences, TLC, Histories

VARIABLES
    which,    \* index of the history
    at,       \* number of events consumed
    alive,    \* processes of the script
    ordered,  \* every launch that the state ever required
    began,    \* every launch ever executed
    unfenced, \* launches whose lost node was released without a fence
    refused   \* name of the rule that the next event violates, or "none"

vars == <<job, which, at, alive, ordered, began, unfenced, refused>>

Event == Told[which][at + 1]
Place(e) == [att |-> e.att, node |-> e.node]
Demands(j) == IF j.launch = "needed" THEN {[att |-> j.att, node |-> j.host]} ELSE {}

\* `unfenced` after the next event.
Unfenced ==
    IF Event.kind = "command" /\ Event.cmd.kind = "lost" /\ ~Has(Event.cmd, "fenced")
    THEN unfenced \union {[att |-> job.att, node |-> Event.cmd.node]}
    ELSE unfenced

\* Invariants of JobLife and Fence: RunsWhereItIsHeld for one process, and NoDoubleRun before it starts.
RunsWhereItIsHeld(j, p) == j.att = p.att /\ (IsOpenOn(j, p.node) \/ p \in Unfenced)
NoDoubleRun == alive = {}

\* A script starts once per attempt and only where ordered. Only a running script exits.
StartsOnce(e) == Place(e) \notin began
OnlyWhatIsOrdered(e) == Place(e) \in ordered
EndsWhatRuns(e) == Place(e) \in alive

\* The process invariant that an event violates, regardless of the command kind.
Broken(e) ==
    IF e.kind = "command"
    THEN IF \E p \in alive : ~RunsWhereItIsHeld(e.job, p) THEN "RunsWhereItIsHeld" ELSE None
    ELSE IF e.kind = "begins"
    THEN IF ~StartsOnce(e) THEN "StartsOnce"
         ELSE IF ~OnlyWhatIsOrdered(e) THEN "OnlyWhatIsOrdered"
         ELSE IF ~NoDoubleRun THEN "NoDoubleRun"
         ELSE IF ~RunsWhereItIsHeld(job, Place(e)) THEN "RunsWhereItIsHeld"
         ELSE None
    ELSE IF ~EndsWhatRuns(e) THEN "EndsWhatRuns" ELSE None

Action(e) == IF e.kind = "command" THEN e.cmd.kind ELSE e.kind
AfterIt(e) == IF e.kind = "command" THEN e.job ELSE job

HistoryInit ==
    /\ job = Absent
    /\ which \in 1 .. Len(Told)
    /\ at = 0
    /\ alive = {}
    /\ ordered = {}
    /\ began = {}
    /\ unfenced = {}
    /\ refused = None

\* Consumes the next event.
Happens ==
    /\ refused = None
    /\ at < Len(Told[which])
    /\ job' = AfterIt(Event)
    /\ Event.kind = "command" => Permits(Event.cmd)
    /\ Broken(Event) = None
    /\ alive' = IF Event.kind = "begins" THEN alive \union {Place(Event)}
                ELSE IF Event.kind = "ends" THEN alive \ {Place(Event)}
                ELSE alive
    /\ began' = IF Event.kind = "begins" THEN began \union {Place(Event)} ELSE began
    /\ ordered' = IF Event.kind = "command" THEN ordered \union Demands(Event.job) ELSE ordered
    /\ unfenced' = Unfenced
    /\ at' = at + 1
    /\ at' = Len(Told[which]) => PrintT(<<"accepted", which>>)
    /\ UNCHANGED <<which, refused>>

\* Rejects the next event: the history is not a behaviour of `Step`.
Refuses ==
    /\ refused = None
    /\ at < Len(Told[which])
    /\ job' = AfterIt(Event)
    /\ LET permitted == Event.kind = "command" => Permits(Event.cmd)
       IN /\ ~permitted \/ Broken(Event) # None
          /\ refused' = IF permitted THEN Broken(Event) ELSE Action(Event)
    /\ PrintT(<<"refused", which, at + 1, refused'>>)
    /\ UNCHANGED <<which, at, alive, ordered, began, unfenced>>

HistoryNext == Happens \/ Refuses
HistorySpec == HistoryInit /\ [][HistoryNext]_vars
=============================================================================
