-------------------------------- MODULE Life --------------------------------
(* Abstract lifecycle of one job. Attempts are created sequentially. Each starts at most once, in order,
   and only when no process of the job is alive.

   JobLife, Fence and Failover refine this module: each of their steps maps to one of these actions or
   to a stuttering step. *)
EXTENDS Integers

VARIABLES
    att,    \* latest attempt created; 0 before the first
    begun,  \* every attempt ever started
    quiet   \* no process of the job is alive

vars == <<att, begun, quiet>>

Init ==
    /\ att \in {0, 1}
    /\ begun = {}
    /\ quiet = TRUE

\* A new attempt is created.
Again ==
    /\ quiet
    /\ att' = att + 1
    /\ begun' = begun
    /\ quiet' = quiet

\* An attempt starts. It may end in the same step, for refinements that do not model exits.
Begin ==
    /\ quiet
    /\ \E a \in 1 .. att :
        /\ \A b \in begun : b < a
        /\ begun' = begun \union {a}
    /\ quiet' \in BOOLEAN
    /\ att' = att

Exit ==
    /\ quiet' = TRUE
    /\ att' = att
    /\ begun' = begun

Next == Again \/ Begin \/ Exit

Spec == Init /\ [][Next]_vars
=============================================================================
