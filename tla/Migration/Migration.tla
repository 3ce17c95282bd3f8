----------------------------- MODULE Migration ------------------------------
(* The queue passes from slurmctld to flurmctld through `flurm migrate import`, and back by hand.

   There is one controller host and one data directory. Digests are only compared with that of
   Slurm's state file, so a digest is "current" or "stale". *)
EXTENDS Integers

CONSTANTS
    MaxJobs,
    Kills,     \* slurmctld may die without saving its state
    Settling,  \* faults may cease, for liveness
    Bugs

VARIABLES
    slurmctld,  \* "up", "stopping" (port closed, last save pending), "down" or "killed"
    memory,     \* slurmctld's queue
    saved,      \* the queue in StateSaveLocation
    import,     \* the import process: its last step, and the digest and queue that it has read
    dir,        \* FLURM's data directory
    flurmctld,  \* "down", "checked" (Slurm's state compared, port not yet bound) or "up"
    back,       \* the rollback: its last step, and the list of pending jobs
    jobs,       \* per job: the ID that its user was told, its starts and its live scripts
    settled     \* faults have ceased, and the administrator completes the migration

vars == <<slurmctld, memory, saved, import, dir, flurmctld, back, jobs, settled>>

Jobs == 1 .. MaxJobs
Bug(name) == name \in Bugs

EmptyQueue == [id |-> [j \in Jobs |-> 0], state |-> [j \in Jobs |-> "none"], next |-> 1]
NoImport == [step |-> "none", digest |-> "none", queue |-> EmptyQueue]
NoRollback == [step |-> "none", list |-> {}]

\* `log` is "none", "seeded" or "served". `replacing` is "no", or the `log` of the copy it names.
EmptyDir ==
    [log |-> "none", queue |-> EmptyQueue, awaits |-> FALSE, digest |-> "none", halted |-> FALSE,
     replacing |-> "no"]

Init ==
    /\ slurmctld = "up"
    /\ memory = EmptyQueue
    /\ saved = EmptyQueue
    /\ import = NoImport
    /\ dir = EmptyDir
    /\ flurmctld = "down"
    /\ back = NoRollback
    /\ jobs = [j \in Jobs |-> [id |-> 0, starts |-> 0, live |-> 0, returned |-> FALSE]]
    /\ settled = FALSE

HasServed == dir.log = "served"
HasExited == slurmctld \in {"down", "killed"}

-----------------------------------------------------------------------------
\* Jobs. Clients and nodes talk to whichever controller has the port.

Queue == IF flurmctld = "up" THEN dir.queue ELSE memory
Serves == flurmctld = "up" \/ slurmctld = "up"

IsOpen ==
    \/ back.step = "none"
    \/ Bug("flurm-stays-open") /\ flurmctld = "up"
    \/ Bug("slurm-starts-open") /\ slurmctld = "up"

Store(queue) ==
    /\ dir' = IF flurmctld = "up" THEN [dir EXCEPT !.queue = queue] ELSE dir
    /\ memory' = IF flurmctld = "up" THEN memory ELSE queue
    /\ UNCHANGED <<slurmctld, saved, import, flurmctld, back, settled>>

Submit(j) ==
    /\ Serves /\ IsOpen
    /\ jobs[j].id = 0 /\ \A k \in Jobs : k < j => jobs[k].id # 0
    /\ jobs' = [jobs EXCEPT ![j].id = Queue.next]
    /\ Store([Queue EXCEPT !.id[j] = Queue.next, !.state[j] = "pending", !.next = Queue.next + 1])

Start(j) ==
    /\ Serves /\ IsOpen
    /\ Queue.state[j] = "pending"
    /\ flurmctld = "up" => ~dir.awaits
    /\ jobs' = [jobs EXCEPT ![j].starts = @ + 1, ![j].live = @ + 1]
    /\ Store([Queue EXCEPT !.state[j] = "running"])

\* A node repeats its report until a controller takes it.
End(j) ==
    /\ Serves /\ jobs[j].live > 0
    /\ jobs' = [jobs EXCEPT ![j].live = @ - 1]
    /\ Store(IF Queue.state[j] = "running" THEN [Queue EXCEPT !.state[j] = "ended"] ELSE Queue)

\* The nodes register and end the attempts that the queue does not know.
Register ==
    /\ flurmctld = "up" /\ dir.awaits
    /\ dir' = [dir EXCEPT !.awaits = FALSE]
    /\ jobs' = [j \in Jobs |->
                IF dir.queue.state[j] = "running" THEN jobs[j] ELSE [jobs[j] EXCEPT !.live = 0]]
    /\ UNCHANGED <<slurmctld, memory, saved, import, flurmctld, back, settled>>

-----------------------------------------------------------------------------
\* slurmctld

Outdated(digest) == IF digest = "none" THEN "none" ELSE "stale"

\* The file holds the time of the save, so every save changes its digest.
WriteState ==
    /\ saved' = memory
    /\ import' = [import EXCEPT !.digest = Outdated(@)]
    /\ dir' = [dir EXCEPT !.digest = Outdated(@)]

SlurmSave ==
    /\ slurmctld = "up"
    /\ WriteState
    /\ UNCHANGED <<slurmctld, memory, flurmctld, back, jobs, settled>>

\* Assumption, here and in FlurmCheck: slurmctld does not stop while flurmctld starts.
SlurmClosePort ==
    /\ slurmctld = "up"
    /\ flurmctld # "checked" \/ Bug("stop-during-start")
    /\ slurmctld' = "stopping"
    /\ UNCHANGED <<memory, saved, import, dir, flurmctld, back, jobs, settled>>

SlurmExit ==
    /\ slurmctld = "stopping"
    /\ slurmctld' = "down"
    /\ WriteState
    /\ UNCHANGED <<memory, flurmctld, back, jobs, settled>>

\* Assumption, unless Kills: slurmctld stops cleanly. Its own crash recovery is not modelled.
SlurmKill ==
    /\ slurmctld = "up" /\ (Kills \/ Bug("unclean-stop"))
    /\ slurmctld' = "killed"
    /\ memory' = saved
    /\ UNCHANGED <<saved, import, dir, flurmctld, back, jobs, settled>>

\* Assumption: slurmctld is masked once FLURM has served. It requeues the jobs that no node runs.
SlurmStart ==
    /\ slurmctld = "down" /\ flurmctld # "up" /\ ~settled
    /\ ~HasServed \/ Bug("not-masked")
    /\ slurmctld' = "up"
    /\ memory' = [saved EXCEPT !.state = [j \in Jobs |->
                  IF saved.state[j] = "running" /\ jobs[j].live = 0 THEN "pending"
                  ELSE saved.state[j]]]
    /\ UNCHANGED <<saved, import, dir, flurmctld, back, jobs, settled>>

-----------------------------------------------------------------------------
\* flurmctld

OwnsQueue ==
    IF dir.log = "none" THEN Bug("start-empty")
    ELSE dir.digest # "stale" \/ Bug("no-digest-check")

FlurmCheck ==
    /\ flurmctld = "down" /\ import.step = "none" /\ OwnsQueue
    /\ slurmctld # "stopping" \/ Bug("stop-during-start")
    /\ settled => HasExited /\ ~dir.halted
    /\ flurmctld' = "checked"
    /\ UNCHANGED <<slurmctld, memory, saved, import, dir, back, jobs, settled>>

\* It needs the port, the directory's lock and no halt file. Its election appends to the log.
MayServe ==
    /\ slurmctld # "up" \/ Bug("no-exclusion")
    /\ import.step = "none"
    /\ ~dir.halted

FlurmServe ==
    /\ flurmctld = "checked"
    /\ flurmctld' = IF MayServe THEN "up" ELSE "down"
    /\ dir' = IF MayServe THEN [dir EXCEPT !.log = "served"] ELSE dir
    /\ UNCHANGED <<slurmctld, memory, saved, import, back, jobs, settled>>

\* A stop or a crash: the queue is durable.
FlurmStop ==
    /\ flurmctld # "down" /\ ~settled
    /\ flurmctld' = "down"
    /\ UNCHANGED <<slurmctld, memory, saved, import, dir, back, jobs, settled>>

-----------------------------------------------------------------------------
\* `flurm migrate import`

SeemsStopped ==
    /\ flurmctld # "up"
    /\ slurmctld # "up" \/ Bug("no-port-check")
    /\ slurmctld # "stopping" \/ Bug("no-pid-check")

\* After an interrupted replacement, the copy counts.
IsImportable ==
    /\ (IF dir.replacing = "no" THEN dir.log ELSE dir.replacing) # "served"
        \/ Bug("import-over-served")
    /\ ~(dir.halted /\ Bug("refuse-interrupted"))

ReadDigest ==
    /\ import.step = "none" /\ back.step = "none" /\ SeemsStopped /\ IsImportable
    /\ settled => dir.halted \/ ~OwnsQueue
    /\ import' = [import EXCEPT !.step = "digest", !.digest = "current"]
    /\ UNCHANGED <<slurmctld, memory, saved, dir, flurmctld, back, jobs, settled>>

Converted ==
    IF Bug("restart-ids") THEN [saved EXCEPT !.next = 1]
    ELSE IF Bug("renumber") THEN [saved EXCEPT !.id = [j \in Jobs |-> saved.id[j] + saved.next]]
    ELSE saved

ReadState ==
    /\ import.step = "digest"
    /\ import' = [import EXCEPT !.step = "read", !.queue = Converted]
    /\ UNCHANGED <<slurmctld, memory, saved, dir, flurmctld, back, jobs, settled>>

\* The bug "digest-after-state" takes the digest only now.
Recheck ==
    /\ import.step = "read"
    /\ LET digest == IF Bug("digest-after-state") THEN "current" ELSE import.digest
       IN import' = IF SeemsStopped /\ (digest = "current" \/ Bug("no-recheck"))
                    THEN [import EXCEPT !.step = "checked", !.digest = digest]
                    ELSE NoImport
    /\ UNCHANGED <<slurmctld, memory, saved, dir, flurmctld, back, jobs, settled>>

Write(from, to, written) ==
    /\ import.step = from
    /\ import' = IF to = "none" THEN NoImport ELSE [import EXCEPT !.step = to]
    /\ dir' = written
    /\ UNCHANGED <<slurmctld, memory, saved, flurmctld, back, jobs, settled>>

Halt == import.step = "checked" /\ Write("checked", "halted", [dir EXCEPT !.halted = ~Bug("no-halt")])

NameCopy ==
    /\ import.step = "halted"
    /\ Write("halted", "copied", [dir EXCEPT !.replacing = IF @ = "no" THEN dir.log ELSE @])

Clear ==
    /\ import.step = "copied"
    /\ Write("copied", "cleared", [dir EXCEPT !.log = "none", !.queue = EmptyQueue, !.awaits = FALSE])

WriteDigest ==
    /\ import.step = "cleared"
    /\ Write("cleared", "recorded", [dir EXCEPT !.digest = import.digest])

Seed ==
    /\ import.step = "recorded"
    /\ Write("recorded", "seeded",
             [dir EXCEPT !.log = "seeded", !.queue = import.queue, !.awaits = ~Bug("no-await")])

ForgetCopy == import.step = "seeded" /\ Write("seeded", "replaced", [dir EXCEPT !.replacing = "no"])

Finish == import.step = "replaced" /\ Write("replaced", "none", [dir EXCEPT !.halted = FALSE])

ImportCrash ==
    /\ import.step # "none" /\ ~settled
    /\ import' = NoImport
    /\ UNCHANGED <<slurmctld, memory, saved, dir, flurmctld, back, jobs, settled>>

-----------------------------------------------------------------------------
\* The rollback after FLURM has served. Before that, SlurmStart is all it takes.

ClosePartitions ==
    /\ flurmctld = "up" /\ back.step = "none" /\ ~settled
    /\ back' = [back EXCEPT !.step = "closed"]
    /\ UNCHANGED <<slurmctld, memory, saved, import, dir, flurmctld, jobs, settled>>

ListPending ==
    /\ flurmctld = "up" /\ back.step = "closed"
    /\ (\A j \in Jobs : dir.queue.state[j] # "running") \/ Bug("no-drain")
    /\ back' = [step |-> "listed", list |-> {j \in Jobs : dir.queue.state[j] = "pending"}]
    /\ UNCHANGED <<slurmctld, memory, saved, import, dir, flurmctld, jobs, settled>>

\* FirstJobId has the effect of a higher counter in Slurm's state. The listed jobs that Slurm never
\* knew are returned to their users, who submit them again.
\* Assumption: a directory that has served is not replaced by an empty one in any other way.
MoveData ==
    /\ flurmctld = "down" /\ HasServed
    /\ back.step = "listed" \/ Bug("discard-served")
    /\ back' = IF back.step = "listed" THEN [back EXCEPT !.step = "moved"] ELSE back
    /\ dir' = EmptyDir
    /\ saved' = IF Bug("no-first-job-id") THEN saved ELSE [saved EXCEPT !.next = dir.queue.next]
    /\ memory' = saved'
    /\ jobs' = [j \in Jobs |->
                IF j \in back.list /\ saved.state[j] = "none"
                THEN [jobs[j] EXCEPT !.returned = TRUE] ELSE jobs[j]]
    /\ UNCHANGED <<slurmctld, import, flurmctld, settled>>

CancelAndOpen ==
    /\ slurmctld = "up" /\ back.step = "moved"
    /\ memory' = [memory EXCEPT !.state = [j \in Jobs |->
                  IF memory.state[j] = "none" \/ j \in back.list \/ Bug("no-cancel")
                  THEN memory.state[j] ELSE "ended"]]
    /\ back' = NoRollback
    /\ UNCHANGED <<slurmctld, saved, import, dir, flurmctld, jobs, settled>>

-----------------------------------------------------------------------------

Settle ==
    /\ Settling /\ ~settled /\ back.step = "none"
    /\ settled' = TRUE
    /\ UNCHANGED <<slurmctld, memory, saved, import, dir, flurmctld, back, jobs>>

Next ==
    \/ \E j \in Jobs : Submit(j) \/ Start(j) \/ End(j)
    \/ Register
    \/ SlurmSave \/ SlurmClosePort \/ SlurmExit \/ SlurmKill \/ SlurmStart
    \/ FlurmCheck \/ FlurmServe \/ FlurmStop
    \/ ReadDigest \/ ReadState \/ Recheck \/ Halt \/ NameCopy \/ Clear \/ WriteDigest \/ Seed
    \/ ForgetCopy \/ Finish \/ ImportCrash
    \/ ClosePartitions \/ ListPending \/ MoveData \/ CancelAndOpen
    \/ Settle

Spec == Init /\ [][Next]_vars

FairSpec == Spec /\ WF_vars(Next)

-----------------------------------------------------------------------------

\* FLURM owns the queue from its first election until its data is moved away; otherwise Slurm does.
Owned == IF HasServed THEN dir.queue ELSE memory

OnlyOwnerRuns == IF HasServed THEN HasExited ELSE flurmctld # "up"

IsUnfinished(j) == jobs[j].id # 0 /\ ~jobs[j].returned /\ (jobs[j].starts = 0 \/ jobs[j].live > 0)

OwnerHasEveryJob ==
    \A j \in Jobs :
        IsUnfinished(j) => Owned.state[j] \in {"pending", "running"} /\ Owned.id[j] = jobs[j].id

RunsOnce == \A j \in Jobs : jobs[j].starts <= 1

NoOverlap == \A j \in Jobs : jobs[j].live <= 1

\* Neither so far, nor by the next submission.
NoIdIsReused ==
    \A j \in Jobs :
        /\ jobs[j].id < Owned.next
        /\ \A k \in Jobs : k # j /\ jobs[j].id # 0 => jobs[k].id # jobs[j].id

\* An import writes only what was Slurm's final state at its last check.
ImportsFinalState ==
    [][import.step = "read" /\ import'.step = "checked" => HasExited /\ import.queue = saved]_vars

MigrationCompletes == settled ~> (flurmctld = "up")

EveryJobRuns == settled ~> (\A j \in Jobs : jobs[j].id # 0 /\ ~IsUnfinished(j))
=============================================================================
