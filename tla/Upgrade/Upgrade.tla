------------------------------ MODULE Upgrade -------------------------------
(* A rolling upgrade of three replicas, and the comparison of their state digests.

   The log is the committed sequence, on which all replicas agree (see Raft). There is no leader
   variable: any running replica may propose, however far behind its state is, which covers every
   change of leader. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Upgrading,     \* if FALSE, all binaries are new from the start and nobody finalizes
    RollingBack,   \* the replicas whose binary may be rolled back
    Snapshotting,  \* the replicas that take and install snapshots
    MaxCommands,   \* number of entries besides Finalize(New)
    Checkpoints,
    MaxFaults,
    Bugs

VARIABLES
    log,         \* entries: a kind and a format. The format of a finalize entry is its target
    binary,      \* per replica: the highest version that its binary supports
    status,      \* per replica: "running", "too-old" or "diverged"
    state,       \* per replica: its state machine
    snapshot,    \* per replica: a state and its format
    answered,    \* the replicas that have answered the survey with New
    checkpoint,  \* the entry that the newest checkpoint follows, or 0
    digest,      \* per replica: {its state at that checkpoint}, or {}
    faulty       \* the replicas that a fault has corrupted

vars == <<log, binary, status, state, snapshot, answered, checkpoint, digest, faulty>>

Old == 1
New == 2
Replicas == 1 .. 3
IsMajority(q) == 2 * Cardinality(q) > Cardinality(Replicas)
Runs(r) == status[r] = "running"

\* A configuration is the index of its entry.
FirstState ==
    [applied |-> 0, version |-> Old, config |-> 0, history |-> <<>>, script |-> FALSE,
     corrupt |-> FALSE]

FinalizeEntry == [kind |-> "finalize", format |-> New]
IsProposed == \E i \in 1 .. Len(log) : log[i] = FinalizeEntry
HasRoom == Len(log) < MaxCommands + (IF IsProposed THEN 1 ELSE 0)

VersionNeeded(kind) == IF kind = "script" THEN New ELSE Old
CanRead(version, entry) == entry.format <= version /\ VersionNeeded(entry.kind) <= version

\* The state after an entry, under the rules of version `rules`.
Effect(s, entry, rules) ==
    LET index == s.applied + 1
        next == [s EXCEPT !.applied = index]
    IN  IF entry.kind = "configure"
        THEN [next EXCEPT !.config = index,
                          !.history = IF rules = New THEN Append(s.history, index) ELSE s.history]
        ELSE IF entry.kind = "script"
        THEN [next EXCEPT !.script = (rules = New)]
        ELSE IF entry.format > s.version
        THEN [next EXCEPT !.version = entry.format,
                          !.history = IF s.history = <<>> THEN <<s.config>> ELSE s.history]
        ELSE IF "finalize-lowers" \in Bugs
        THEN [next EXCEPT !.version = entry.format]
        ELSE next

SnapshotOf(r) ==
    [format |-> IF "snapshot-in-binary" \in Bugs THEN binary[r] ELSE state[r].version,
     state |-> state[r]]

Init ==
    /\ log = <<>>
    /\ binary = [r \in Replicas |-> IF Upgrading THEN Old ELSE New]
    /\ status = [r \in Replicas |-> "running"]
    /\ state = [r \in Replicas |-> FirstState]
    /\ snapshot = [r \in Replicas |-> [format |-> Old, state |-> FirstState]]
    /\ answered = {}
    /\ checkpoint = 0
    /\ digest = [r \in Replicas |-> {}]
    /\ faulty = {}

\* The leader encodes a command in the cluster version of its own state.
Propose(r) ==
    /\ Runs(r)
    /\ HasRoom
    /\ \E kind \in {"configure", "script"} :
        /\ VersionNeeded(kind) <=
            (IF "no-version-check" \in Bugs THEN binary[r] ELSE state[r].version)
        /\ LET format == IF "encode-in-binary" \in Bugs THEN binary[r] ELSE state[r].version
           IN  log' = Append(log, [kind |-> kind, format |-> format])
    /\ UNCHANGED <<binary, status, state, snapshot, answered, checkpoint, digest, faulty>>

\* An answer of Old, or a survey that is abandoned, is the same as no answer.
Answer(r) ==
    /\ Upgrading
    /\ ~IsProposed
    /\ Runs(r)
    /\ binary[r] = New
    /\ r \notin answered
    /\ answered' = answered \cup {r}
    /\ UNCHANGED <<log, binary, status, state, snapshot, checkpoint, digest, faulty>>

Finalize ==
    /\ ~IsProposed
    /\ answered = Replicas \/ ("majority-survey" \in Bugs /\ IsMajority(answered))
    /\ \E r \in Replicas : Runs(r) /\ binary[r] = New
    /\ log' = Append(log, FinalizeEntry)
    /\ UNCHANGED <<binary, status, state, snapshot, answered, checkpoint, digest, faulty>>

\* A request to finalize the previous version commits late.
FinalizeOld ==
    /\ IsProposed
    /\ HasRoom
    /\ \E r \in Replicas : Runs(r)
    /\ log' = Append(log, [kind |-> "finalize", format |-> Old])
    /\ UNCHANGED <<binary, status, state, snapshot, answered, checkpoint, digest, faulty>>

Apply(r) ==
    /\ Runs(r)
    /\ state[r].applied < Len(log)
    /\ LET entry == log[state[r].applied + 1]
           rules == IF "rules-of-binary" \in Bugs THEN binary[r] ELSE state[r].version
       IN  IF CanRead(binary[r], entry)
           THEN state' = [state EXCEPT ![r] = Effect(state[r], entry, rules)] /\ status' = status
           ELSE IF "skip-unreadable" \in Bugs
           THEN state' = [state EXCEPT ![r].applied = state[r].applied + 1] /\ status' = status
           ELSE state' = state /\ status' = [status EXCEPT ![r] = "too-old"]
    /\ UNCHANGED <<log, binary, snapshot, answered, checkpoint, digest, faulty>>

TakeSnapshot(r) ==
    /\ r \in Snapshotting
    /\ Runs(r)
    /\ snapshot[r].state.applied < state[r].applied
    /\ snapshot' = [snapshot EXCEPT ![r] = SnapshotOf(r)]
    /\ UNCHANGED <<log, binary, status, state, answered, checkpoint, digest, faulty>>

\* The leader sends a snapshot. A corrupted one would corrupt a second replica, which is assumed
\* not to happen.
InstallSnapshot(r) ==
    /\ r \in Snapshotting
    /\ Runs(r)
    /\ \E p \in Replicas :
        /\ Runs(p)
        /\ state[r].applied < state[p].applied
        /\ ~state[p].corrupt \/ "corruption-spreads" \in Bugs
        /\ IF SnapshotOf(p).format <= binary[r]
           THEN /\ state' = [state EXCEPT ![r] = state[p]]
                /\ snapshot' = [snapshot EXCEPT ![r] = SnapshotOf(p)]
                /\ status' = status
           ELSE /\ state' = state
                /\ snapshot' = snapshot
                /\ status' = [status EXCEPT ![r] = "too-old"]
    /\ UNCHANGED <<log, binary, answered, checkpoint, digest, faulty>>

\* The other binary is installed, and the replica restarts from its own snapshot.
Replace(r) ==
    /\ status[r] # "diverged"
    /\ binary[r] = Old \/ r \in RollingBack
    /\ LET other == IF binary[r] = Old THEN New ELSE Old
           readable == snapshot[r].format <= other
       IN  /\ binary' = [binary EXCEPT ![r] = other]
           /\ status' = [status EXCEPT ![r] = IF readable THEN "running" ELSE "too-old"]
           /\ state' = [state EXCEPT ![r] = IF readable THEN snapshot[r].state ELSE FirstState]
    /\ digest' = [digest EXCEPT ![r] = {}]
    /\ UNCHANGED <<log, snapshot, answered, checkpoint, faulty>>

\* Checkpoint entries change nothing and recur without end, so they are not kept in `log`. One
\* position stands for all checkpoints between two other entries.
Checkpoint ==
    /\ Checkpoints
    /\ checkpoint < Len(log)
    /\ checkpoint' = Len(log)
    /\ digest' = [r \in Replicas |-> {}]
    /\ UNCHANGED <<log, binary, status, state, snapshot, answered, faulty>>

Digest(r) ==
    /\ Runs(r)
    /\ checkpoint # 0
    /\ state[r].applied = checkpoint
    /\ digest[r] # {state[r]}
    /\ digest' = [digest EXCEPT ![r] = {state[r]}]
    /\ UNCHANGED <<log, binary, status, state, snapshot, answered, checkpoint, faulty>>

IsOutvoted(r) ==
    \E p \in Replicas :
        /\ digest[p] # {}
        /\ digest[p] # digest[r]
        /\ IsMajority({v \in Replicas : digest[v] = digest[p]}) \/ "stop-on-any-digest" \in Bugs

Diverge(r) ==
    /\ Runs(r)
    /\ digest[r] # {}
    /\ IsOutvoted(r) = TRUE
    /\ status' = [status EXCEPT ![r] = "diverged"]
    /\ UNCHANGED <<log, binary, state, snapshot, answered, checkpoint, digest, faulty>>

Corrupt(r) ==
    /\ Runs(r)
    /\ Cardinality(faulty) < MaxFaults
    /\ faulty' = faulty \cup {r}
    /\ state' = [state EXCEPT ![r].corrupt = TRUE]
    /\ UNCHANGED <<log, binary, status, snapshot, answered, checkpoint, digest>>

Next ==
    \/ Finalize
    \/ FinalizeOld
    \/ Checkpoint
    \/ \E r \in Replicas :
        \/ Propose(r) \/ Answer(r) \/ Apply(r) \/ TakeSnapshot(r) \/ InstallSnapshot(r)
        \/ Replace(r) \/ Digest(r) \/ Diverge(r) \/ Corrupt(r)

Spec == Init /\ [][Next]_vars

FairSpec ==
    /\ Spec
    /\ WF_vars(Finalize)
    /\ WF_vars(Checkpoint)
    /\ WF_vars(\E r \in Replicas : Answer(r) \/ Apply(r) \/ Digest(r) \/ Diverge(r))

-----------------------------------------------------------------------------

\* The states in memory and in snapshots that no fault has changed.
Intact ==
    {s \in {state[r] : r \in Replicas} \cup {snapshot[r].state : r \in Replicas} : ~s.corrupt}

SamePrefixSameState == \A a \in Intact : \A b \in Intact : a.applied = b.applied => a = b

\* Along the log, that is: a replica that restarts passes through earlier versions again.
VersionNeverFalls ==
    \A a \in Intact : \A b \in Intact : a.applied <= b.applied => a.version <= b.version

RollbackIsPossible ==
    ~IsProposed =>
        /\ \A i \in 1 .. Len(log) : CanRead(Old, log[i])
        /\ \A r \in Replicas : snapshot[r].format = Old /\ status[r] # "too-old"

\* Only a new binary answers, so an old one that has answered was rolled back afterwards.
TooOldOnlyAfterRollback ==
    \A r \in Replicas : status[r] = "too-old" => r \in answered /\ binary[r] = Old

CorrectReplicasRun == \A r \in Replicas : status[r] = "diverged" => r \in faulty \/ state[r].corrupt

AllNew == \A r \in Replicas : binary[r] = New
IsUpgraded == \A r \in Replicas : Runs(r) /\ state[r].version = New /\ state[r].applied = Len(log)

\* A replica that has diverged neither answers the survey nor catches up.
UpgradeCompletes ==
    AllNew ~> (IsUpgraded \/ ~AllNew \/ \E r \in Replicas : status[r] = "diverged")

IsUndetected == checkpoint # 0 /\ \E r \in Replicas : Runs(r) /\ state[r].corrupt

\* The corrupted replica stops, unless a restart or a snapshot repairs it first.
CorruptReplicaStops == IsUndetected ~> (~IsUndetected \/ ~AllNew)
=============================================================================
