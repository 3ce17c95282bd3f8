-------------------------------- MODULE Lease --------------------------------
(* One node's lease on one attempt: the holder, its witnesses, and the leader that fences it.

   Time passes in ticks, and every timer counts on its own machine. The holder's clock may miss `Drift`
   ticks, which covers both a slow holder and fast witnesses or leaders. Its daemons may take `Lag` ticks
   to kill the processes. Messages take any time, or are lost. *)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Witnesses,
    Duration,   \* LeaseTerms::duration
    Drift,
    Lag,
    Bugs

VARIABLES
    left,       \* the holder's ticks until its lease is over
    alive,      \* it has processes of the attempt
    missed,     \* ticks that its clock has missed
    lagged,     \* ticks for which its processes have outlived the lease
    request,    \* by witness: "none", "sent" or "granted"
    worth,      \* by witness: the holder's ticks until a grant of that request is over
    credit,     \* by witness: likewise for the last grant that has arrived
    age,        \* by witness: its ticks since its last grant, up to FenceDelay
    revoked,    \* the witnesses that grant no more
    wait,       \* by witness: the leader's ticks until the holder is fenced by its answer, or Unknown
    phase,      \* in the replicated state: "running", "ended" or "restarted"
    faulty      \* a node has been slow, cut off or restarted; the controllers may be down regardless

holder == <<left, alive, missed, lagged, request, worth, credit>>
witnesses == <<age, revoked>>
vars == <<holder, witnesses, wait, phase, faulty>>

\* LeaseTerms::fence_delay. It must exceed the sum.
FenceDelay == Duration + Lag + 1 + (IF "no-margin" \in Bugs THEN 0 ELSE Drift)
Unknown == FenceDelay + 1
GrantQuorum == (Cardinality(Witnesses) \div 2) + 1
RevocationQuorum == IF "small-quorum" \in Bugs THEN 1 ELSE Cardinality(Witnesses) + 1 - GrantQuorum

Less(n) == IF n = 0 THEN 0 ELSE n - 1
Each(value) == [w \in Witnesses |-> value]

\* The script starts once the first lease is granted.
Init ==
    /\ left = Duration /\ alive = TRUE /\ missed = 0 /\ lagged = 0
    /\ request = Each("none") /\ worth = Each(0) /\ credit = Each(Duration)
    /\ age = Each(0) /\ revoked = {} /\ wait = Each(Unknown)
    /\ phase = "running" /\ faulty = FALSE

\* holder::renew
Send(w) ==
    /\ left > 0 /\ request[w] = "none"
    /\ request' = [request EXCEPT ![w] = "sent"]
    /\ worth' = [worth EXCEPT ![w] = Duration]
    /\ UNCHANGED <<left, alive, missed, lagged, credit, witnesses, wait, phase, faulty>>

\* Witness::grant
Grant(w) ==
    /\ request[w] = "sent"
    /\ w \notin revoked \/ "grant-revoked" \in Bugs
    /\ request' = [request EXCEPT ![w] = "granted"]
    /\ age' = [age EXCEPT ![w] = 0]
    /\ UNCHANGED <<left, alive, missed, lagged, worth, credit, revoked, wait, phase, faulty>>

\* The longest time for which a quorum of grants lasts.
Covered(grants) ==
    CHOOSE n \in 0..Duration :
        /\ Cardinality({w \in Witnesses : grants[w] >= n}) >= GrantQuorum
        /\ Cardinality({w \in Witnesses : grants[w] > n}) < GrantQuorum

\* Holder::on_answer. A lease that is over stays so.
Receive(w) ==
    /\ request[w] = "granted" /\ left > 0
    /\ credit' = [credit EXCEPT ![w] = IF "count-from-reply" \in Bugs THEN Duration ELSE worth[w]]
    /\ left' = Covered(credit')
    /\ request' = [request EXCEPT ![w] = "none"]
    /\ worth' = [worth EXCEPT ![w] = 0]
    /\ UNCHANGED <<alive, missed, lagged, witnesses, wait, phase, faulty>>

\* A request or its reply is lost, or times out.
Lose(w) ==
    /\ faulty /\ request[w] # "none"
    /\ request' = [request EXCEPT ![w] = "none"]
    /\ worth' = [worth EXCEPT ![w] = 0]
    /\ UNCHANGED <<left, alive, missed, lagged, credit, witnesses, wait, phase, faulty>>

\* stepd::lease::enforce, holder::enforce
Kill ==
    /\ alive /\ left = 0
    /\ alive' = FALSE
    /\ UNCHANGED <<left, missed, lagged, request, worth, credit, witnesses, wait, phase, faulty>>

\* Lease::resume. The daemon keeps its revocations, and no times.
Restart(w) ==
    /\ faulty
    /\ age' = [age EXCEPT ![w] = IF "forget-grants" \in Bugs THEN FenceDelay ELSE 0]
    /\ revoked' = IF "forget-revocations" \in Bugs THEN revoked \ {w} ELSE revoked
    /\ UNCHANGED <<holder, wait, phase, faulty>>

\* ClusterAct::LeaseLost on the evidence of witnesses; with a fault, also any other end of the attempt.
End ==
    /\ phase = "running"
    /\ \/ faulty
       \/ Cardinality({w \in Witnesses : age[w] >= Duration}) >= RevocationQuorum
       \/ "leader-judges" \in Bugs
    /\ phase' = "ended"
    /\ UNCHANGED <<holder, witnesses, wait, faulty>>

\* Witness::revoke, and its answer in Inquiry::fence. A slow answer only makes the leader wait longer.
Revoke(w) ==
    /\ phase = "ended" /\ wait[w] = Unknown
    /\ revoked' = revoked \union {w}
    /\ wait' = [wait EXCEPT ![w] = FenceDelay - age[w]]
    /\ UNCHANGED <<holder, age, phase, faulty>>

Failover ==
    /\ wait # Each(Unknown)
    /\ wait' = Each(Unknown)
    /\ UNCHANGED <<holder, witnesses, phase, faulty>>

\* ClusterAct::LeaseFenced, and the next attempt.
Fence ==
    /\ phase = "ended"
    /\ Cardinality({w \in Witnesses : wait[w] = 0}) >= RevocationQuorum
    /\ phase' = "restarted"
    /\ UNCHANGED <<holder, witnesses, wait, faulty>>

Fault ==
    /\ ~faulty
    /\ faulty' = TRUE
    /\ UNCHANGED <<holder, witnesses, wait, phase>>

\* Healthy, connected nodes complete a renewal in every tick, whether or not a controller runs.
IsTimely ==
    \/ \A w \in Witnesses : credit[w] = Duration /\ request[w] = "none" /\ age[w] = 0
    \/ "needs-leader" \in Bugs

Tick ==
    /\ faulty \/ IsTimely
    /\ IF alive /\ left = 0 /\ "no-enforcement" \notin Bugs
       THEN lagged < Lag /\ lagged' = lagged + 1
       ELSE lagged' = lagged
    /\ \/ /\ left' = Less(left) /\ missed' = missed
          /\ worth' = [w \in Witnesses |-> Less(worth[w])]
          /\ credit' = [w \in Witnesses |-> Less(credit[w])]
       \/ /\ missed < Drift /\ missed' = missed + 1
          /\ UNCHANGED <<left, worth, credit>>
    /\ age' = [w \in Witnesses |-> IF age[w] < FenceDelay THEN age[w] + 1 ELSE FenceDelay]
    /\ wait' = [w \in Witnesses |-> IF wait[w] = Unknown THEN Unknown ELSE Less(wait[w])]
    /\ UNCHANGED <<alive, request, revoked, phase, faulty>>

Next ==
    \/ \E w \in Witnesses : Send(w)
    \/ \E w \in Witnesses : Grant(w)
    \/ \E w \in Witnesses : Receive(w)
    \/ \E w \in Witnesses : Lose(w)
    \/ \E w \in Witnesses : Restart(w)
    \/ \E w \in Witnesses : Revoke(w)
    \/ Kill
    \/ End
    \/ Failover
    \/ Fence
    \/ Fault
    \/ Tick

Spec == Init /\ [][Next]_vars

NoTwoAttempts == phase = "restarted" => ~alive

HealthyJobsRun == ~faulty => alive /\ phase = "running"
=============================================================================
