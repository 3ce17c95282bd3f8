----------------------------- MODULE Federation -----------------------------
(* One job, its origin and its siblings. Each cluster is a replicated state machine (see Failover),
   so an action is one committed command on one cluster.

   Stamps and cursors are only ever compared, so the specification keeps the results of the
   comparisons instead of the counters. *)
EXTENDS Integers

CONSTANTS
    Siblings,       \* {2} or {2, 3}
    OriginRuns,     \* whether the origin is a viable cluster
    MaxGeneration,  \* from this generation on, no grant is returned and nothing is requeued
    Cancelling,     \* the clusters on which the user may cancel the job
    Delays,         \* whether a batch may be delayed and repeated
    Bugs

VARIABLES
    origin,    \* the origin's job and record
    copy,      \* per sibling: its job and record
    unread,    \* the links whose receiver's cursor is behind the sender's counter
    delayed,   \* a set of at most one batch that is still in the network
    cancelled  \* a cancellation was accepted, and the job has not ended on its origin

vars == <<origin, copy, unread, delayed, cancelled>>

Origin == 1
Nobody == 0
Clusters == {Origin} \cup Siblings
LinksFrom(c) == IF c = Origin THEN {<<Origin, s>> : s \in Siblings} ELSE {<<c, Origin>>}
Links == UNION {LinksFrom(c) : c \in Clusters}

\* A job is "requeuing" or "ending" until its node confirms that its processes are gone.
Alive == {"running", "requeuing", "ending"}
Terminal == {"ending", "ended"}
\* The origin's job is "remote" once it knows of a start on a sibling.
Waiting == {"pending", "remote"}
Unstarted == {"offered", "requested", "granted"}
\* A grant is "returned" if it was not used, and "requeued" after an attempt.
Returned == {"returned", "requeued"}

\* `owed`: the record's last report has not been acknowledged.
NoCopy == [job |-> "none", stage |-> "none", gen |-> 0, owed |-> FALSE]

JobOn(c) == IF c = Origin THEN origin.job ELSE copy[c].job
IsOffered(o) == o.job = "pending" /\ o.holder = Nobody

\* `first`: generations below it belong to a life of the job that has ended.
Init ==
    /\ origin = [job |-> "pending", gen |-> 1, holder |-> Nobody, cancel |-> FALSE, first |-> 0]
    /\ copy = [s \in Siblings |-> NoCopy]
    /\ unread = LinksFrom(Origin)
    /\ delayed = {}
    /\ cancelled = FALSE

-----------------------------------------------------------------------------
\* The origin's record after a command.

Ended(o, job) == [o EXCEPT !.job = job, !.cancel = FALSE]

Killed(o) ==
    IF o.job \in {"running", "requeuing"} THEN Ended(o, "ending")
    ELSE IF o.job \notin Waiting THEN o
    ELSE IF o.holder = Nobody \/ "cancel-at-once" \in Bugs THEN Ended(o, "ended")
    ELSE [o EXCEPT !.cancel = "drop-cancel" \notin Bugs]

\* A requeue takes a generation, and so does the offer that follows it.
Requeued(o) ==
    [o EXCEPT !.job = "pending", !.holder = Nobody, !.gen = o.gen + 1,
              !.first = IF "requeue-forgets-cancel" \in Bugs THEN o.gen + 1 ELSE o.first]

Reoffered(o) ==
    IF o.cancel THEN Killed(o)
    ELSE [o EXCEPT !.gen = IF "same-generation" \in Bugs THEN o.gen ELSE o.gen + 1]

AfterReport(s, b) ==
    LET o == origin
        holds == b.gen = o.gen /\ o.holder = s /\ o.job \in Waiting
        free == [o EXCEPT !.holder = Nobody]
        grants == IsOffered(o) \/ ("grant-twice" \in Bugs /\ o.job = "pending")
    IN  IF b.notice = "requested" /\ b.gen = o.gen /\ grants THEN [o EXCEPT !.holder = s]
        ELSE IF b.notice = "started" /\ holds THEN [o EXCEPT !.job = "remote"]
        ELSE IF b.notice = "ended" /\ holds THEN Ended(o, "ended")
        ELSE IF b.notice = "returned" /\ holds THEN Reoffered(free)
        ELSE IF b.notice = "requeued" /\ holds THEN Reoffered(Requeued(o))
        ELSE IF b.notice = "cancelled" /\ b.gen >= o.first THEN Killed(IF holds THEN free ELSE o)
        ELSE o

\* A sibling skips offers while it owes a report, so the origin repeats the offer after it.
RepeatsOffer(b) == b.notice = "cancelled" /\ IsOffered(origin) /\ "offer-once" \notin Bugs

-----------------------------------------------------------------------------
\* A sibling's record after a command.

Reported(k, job, stage) == [k EXCEPT !.job = job, !.stage = stage, !.owed = TRUE]

CopyKilled(k) ==
    IF k.job = "pending" THEN Reported(k, "ended", "cancelled")
    ELSE IF k.job \in {"running", "requeuing"} THEN [k EXCEPT !.job = "ending"]
    ELSE k

Acknowledged(k, b) ==
    IF ~b.acks THEN k ELSE IF k.stage \in Returned THEN NoCopy ELSE [k EXCEPT !.owed = FALSE]

AfterOrder(k, b) ==
    LET stays == k.gen = b.gen \/ k.stage = "started" \/ (k.owed /\ k.stage \notin Returned)
        granted ==
            IF k.gen = b.gen /\ k.stage \in Unstarted THEN [k EXCEPT !.stage = "granted"] ELSE k
    IN  IF b.notice = "offer" /\ ~stays
        THEN [job |-> "pending", stage |-> "offered", gen |-> b.gen, owed |-> FALSE]
        ELSE IF b.notice = "grant" THEN granted
        ELSE IF b.notice = "cancel" THEN CopyKilled(granted)
        ELSE IF b.notice = "withdraw" /\ k.stage \in Unstarted THEN NoCopy
        ELSE k

AfterBatch(k, b) ==
    IF "late-acknowledgement" \in Bugs /\ b.notice = "offer"
    THEN Acknowledged(AfterOrder(k, b), b)
    ELSE AfterOrder(Acknowledged(k, b), b)

IsPublished(stage) == stage \notin {"none", "offered", "granted"}

-----------------------------------------------------------------------------
\* Batches. Against the counters, one is the "latest", "overtaken" by a change on its sender, or
\* "applied": the receiver's cursor has reached its counter.

NoticeOn(link) ==
    IF link \notin unread THEN "none"
    ELSE IF link[1] # Origin
    THEN (IF IsPublished(copy[link[1]].stage) THEN copy[link[1]].stage ELSE "none")
    ELSE IF origin.holder = link[2] /\ origin.job \in Waiting
    THEN (IF origin.cancel THEN "cancel" ELSE "grant")
    ELSE IF IsOffered(origin) THEN "offer"
    ELSE "withdraw"

\* `acks`: it acknowledges all of a sibling's reports.
BatchOn(link) ==
    [link |-> link,
     notice |-> NoticeOn(link),
     gen |-> IF NoticeOn(link) = "none" THEN 0
             ELSE IF link[1] = Origin THEN origin.gen
             ELSE copy[link[1]].gen,
     acks |-> link[1] = Origin /\ <<link[2], Origin>> \notin unread,
     age |-> "latest"]

CaughtUp(read) == {b.link : b \in {r \in read : r.age = "latest"}}

Aged(b, c, read, publishes) ==
    [b EXCEPT
        !.age = IF b \in read \/ b.link \in CaughtUp(read) THEN "applied"
                ELSE IF publishes /\ b.link[1] = c /\ b.age = "latest" THEN "overtaken"
                ELSE b.age,
        !.acks = b.acks /\ ~(publishes /\ b.link[2] = c)]

\* Cluster c applies the batches in `read`, and its counter moves if it `publishes`.
Network(c, read, publishes) ==
    /\ unread' = (unread \ CaughtUp(read)) \cup (IF publishes THEN LinksFrom(c) ELSE {})
    /\ delayed' = {Aged(b, c, read, publishes) : b \in delayed}

Stamped(o) == <<o.gen, o.holder, o.cancel, o.job \in Terminal>>

OnOrigin(next, read, repeats, cancels) ==
    /\ origin' = next
    /\ copy' = copy
    /\ cancelled' = ((cancelled \/ cancels) /\ next.job \notin Terminal)
    /\ Network(Origin, read, repeats \/ Stamped(next) # Stamped(origin))

OnSibling(s, next, read, cancels) ==
    /\ origin' = origin
    /\ copy' = [copy EXCEPT ![s] = next]
    /\ cancelled' = ((cancelled \/ cancels) /\ origin.job \notin Terminal)
    /\ Network(s, read, IsPublished(next.stage) /\ next.stage # copy[s].stage)

SetOrigin(next) == OnOrigin(next, {}, FALSE, FALSE)
SetCopy(s, next) == OnSibling(s, next, {}, FALSE)

Receive(b) ==
    IF b.link[2] = Origin
    THEN OnOrigin(AfterReport(b.link[1], b), {b}, RepeatsOffer(b), FALSE)
    ELSE OnSibling(b.link[2], AfterBatch(copy[b.link[2]], b), {b}, FALSE)

-----------------------------------------------------------------------------

\* A link that is down, or that loses a batch at once, does not take this step.
Exchange(link) == link \in Links /\ Receive(BatchOn(link))

Delay(link) ==
    /\ Delays
    /\ delayed = {}
    /\ NoticeOn(link) # "none"
    /\ delayed' = {BatchOn(link)}
    /\ UNCHANGED <<origin, copy, unread, cancelled>>

\* The batch stays in the network, and can arrive again.
Deliver ==
    /\ delayed # {}
    /\ \E b \in delayed : (b.age # "applied" \/ "apply-stale" \in Bugs) /\ Receive(b)

Lose ==
    /\ delayed # {}
    /\ delayed' = {}
    /\ UNCHANGED <<origin, copy, unread, cancelled>>

\* The scheduler places the job. A copy without the grant requests it.
Schedule(c) ==
    /\ JobOn(c) = "pending"
    /\ IF c = Origin
       THEN OriginRuns /\ (origin.holder = Nobody \/ "origin-starts-granted" \in Bugs)
       ELSE copy[c].stage \in {"offered", "granted"} \/ "start-without-grant" \in Bugs
    \* tla-checker reports an error for a false condition in a branch that assigns variables.
    /\ IF c = Origin THEN SetOrigin([origin EXCEPT !.job = "running", !.holder = Origin])
       ELSE IF copy[c].stage = "offered" THEN SetCopy(c, [copy[c] EXCEPT !.stage = "requested"])
       ELSE SetCopy(c, [copy[c] EXCEPT !.job = "running", !.stage = "started"])

ReturnGrant(s) ==
    /\ copy[s].stage = "granted"
    /\ copy[s].gen < MaxGeneration
    /\ SetCopy(s, Reported(copy[s], "none", "returned"))

Exit(c) ==
    /\ JobOn(c) = "running"
    /\ IF c = Origin
       THEN SetOrigin(Ended(origin, "ending"))
       ELSE SetCopy(c, [copy[c] EXCEPT !.job = "ending"])

\* By the user, by preemption or after the failure of a node.
Requeue(c) ==
    /\ JobOn(c) = "running"
    /\ (IF c = Origin THEN origin.gen ELSE copy[c].gen) < MaxGeneration
    /\ IF c = Origin THEN SetOrigin([origin EXCEPT !.job = "requeuing"])
       ELSE IF "return-before-cleanup" \in Bugs
       THEN SetCopy(c, Reported(copy[c], "requeuing", "requeued"))
       ELSE SetCopy(c, [copy[c] EXCEPT !.job = "requeuing"])

RequeueEnded ==
    /\ origin.job = "ended"
    /\ origin.gen < MaxGeneration
    /\ SetOrigin(Reoffered([Requeued(origin) EXCEPT !.first = origin.gen + 1]))

CleanUp(c) ==
    /\ JobOn(c) \in {"requeuing", "ending"}
    /\ IF c = Origin
       THEN SetOrigin(IF origin.job = "ending" THEN Ended(origin, "ended")
                      ELSE Reoffered(Requeued(origin)))
       ELSE SetCopy(c, IF copy[c].job = "ending" THEN Reported(copy[c], "ended", "ended")
                       ELSE Reported(copy[c], "none", "requeued"))

\* A copy from before the job's end does not stand for the job that was requeued afterwards.
Cancel(c) ==
    /\ c \in Cancelling
    /\ JobOn(c) \in Waiting \cup {"running", "requeuing"}
    /\ IF c = Origin
       THEN OnOrigin(Killed(origin), {}, FALSE, TRUE)
       ELSE OnSibling(c, CopyKilled(copy[c]), {}, copy[c].gen >= origin.first)

Next ==
    \/ Deliver \/ Lose \/ RequeueEnded
    \/ \E link \in Links : Exchange(link) \/ Delay(link)
    \/ \E c \in Clusters : Schedule(c) \/ Exit(c) \/ Requeue(c) \/ CleanUp(c) \/ Cancel(c)
    \/ \E s \in Siblings : ReturnGrant(s)

Spec == Init /\ [][Next]_vars

\* Each of these steps can be taken only finitely often, so one condition covers them all. A job
\* need not exit.
Progress == (\E link \in Links : Exchange(link)) \/ (\E c \in Clusters : Schedule(c) \/ CleanUp(c))

FairSpec == Spec /\ WF_vars(Progress)

-----------------------------------------------------------------------------

RunsOnOneCluster ==
    \A a \in Clusters : \A b \in Clusters : JobOn(a) \in Alive /\ JobOn(b) \in Alive => a = b

EndedMeansGone == origin.job = "ended" => \A s \in Siblings : copy[s].job \notin Alive

\* Generations never fall, so a generation that changes hands cannot be granted again.
GrantedOnce ==
    [][/\ origin'.gen >= origin.gen
       /\ origin.holder # Nobody /\ origin'.holder # origin.holder =>
            origin'.gen > origin.gen \/ origin'.job = "ended"]_vars

IsStartedOrOver == origin.job = "ended" \/ \E c \in Clusters : JobOn(c) \in Alive

JobStarts == (origin.job = "pending") ~> IsStartedOrOver

HasEndedRemotely == \E s \in Siblings : copy[s].stage = "ended" /\ copy[s].gen = origin.gen

OriginLearnsEnd == HasEndedRemotely ~> (origin.job = "ended")

CancellationEndsJob == cancelled ~> (origin.job \in Terminal)
=============================================================================
