# Scenarios in which workers run jobs, drain or fail.
# shellcheck shell=bash
: "${cluster:?}" "${node_set:?}" "${shared:?}"

scale_workers() { kubectl scale "nodeset/$node_set" --replicas "$1" > /dev/null; }
is_draining() { eventually "$1 drains" matches '^draining flurm-operator:' node_state "$1"; }

scenario_jobs() {
    local id workers="$node_set-0 $node_set-1"
    all_idle
    expect "the default memory" "$(as_user srun -Q printenv SLURM_MEM_PER_CPU)" 512
    # shellcheck disable=SC2016
    expect "pods outside the NetworkPolicy" "$(kubectl get pods -o name -l \
        "flurm.dev/cluster,$(kubectl get networkpolicy flurm -o go-template \
            --template '{{range $k, $v := .spec.podSelector.matchLabels}}{{$k}}!={{$v}}{{end}}')")" ""
    expect "srun" "$(as_user srun -Q -N2 --mem 10 hostname | sorted)" "$workers"
    id="$(submit 'srun id -un && srun hostname' -N2)"
    completes "$id"
    expect "output of job $id" "$(sorted < "$shared/$cluster-$id.out")" "$workers nobody nobody"
    eventually "its steps are accounted" prints "$id.0| $id.1| $id.batch| $id|nobody" \
        as_user sh -c "sacct -nP -j $id -o JobID,User | sort | paste -sd ' '"
    refused 'Invalid user id|Access/permission denied' as_user scontrol update "NodeName=$node_set-0" State=DRAIN Reason=x
    refused 'Permission denied' as_user cat /etc/slurm/slurm.key
    refused 'Permission denied' as_user srun -Q --mem 10 cat /etc/slurm/slurm.key
}

scenario_pmix() {
    local flags shm
    all_idle
    read -ra flags <<< "$(pkg-config --cflags --libs pmix)"
    cc -o "$shared/pmix" tests/kubernetes/pmix.c "${flags[@]}"
    expect "PMIx" "$(as_user srun -Q -N2 --mem 100 --mpi=pmix /shared/pmix | sorted)" \
        "$node_set-0:$node_set-1 $node_set-1:$node_set-0"
    shm="$(as_user srun -Q --mem 10 df --output=size -BM /dev/shm | tr -dc 0-9)"
    [ "$shm" -gt 64 ] || die "/dev/shm has $shm MiB"
}

scenario_scale_in() {
    local id before
    id="$(start_job -w "$node_set-1")"
    before="$(containers worker)"
    scale_workers 1
    is_draining "$node_set-1"
    # New work goes to the worker that stays.
    completes "$(submit true)"
    expect "workers while job $id runs" "$(containers worker)" "$before"
    finish_job "$id"
    eventually "the pod is removed" prints "$node_set-0" pods worker
    eventually "the node is removed" prints "$node_set-0" slurm_nodes
    eventually "the scale subresource has one replica" prints 1 \
        kubectl get "nodeset/$node_set" --subresource scale -o 'jsonpath={.status.replicas}'
    scale_workers 2
}

scenario_admin_drain() {
    local node="$node_set-1" old
    as_root scontrol update "NodeName=$node" State=DRAIN Reason="bad fan"
    say "a rollout"
    old="$(get "pod/$node" .metadata.uid)"
    patch "nodeset/$node_set" "{\"pod\": {\"env\": {\"ROLLOUT\": \"$SRANDOM\"}}}"
    settle
    [ "$(get "pod/$node" .metadata.uid)" != "$old" ] || die "the rollout skipped $node"
    eventually "$node is back and drained" prints "drained bad fan" node_state "$node"
    expect "the other worker" "$(node_state "$node_set-0")" "idle none"
    say "scale-in and scale-out"
    scale_workers 1
    eventually "the pod is removed" prints "$node_set-0" pods worker
    settle
    scale_workers 2
    settle
    eventually "$node is back and drained" prints "drained bad fan" node_state "$node"
    as_root scontrol update "NodeName=$node" State=RESUME
}

scenario_cordon() {
    local node="$node_set-0" host id before
    host="$(get "pod/$node" .spec.nodeName)"
    id="$(start_job -w "$node")"
    before="$(containers worker)"
    kubectl cordon "$host" > /dev/null
    is_draining "$node"
    # `kubectl drain` evicts next.
    refused 'disruption budget' kubectl create --raw "/api/v1/namespaces/flurm/pods/$node/eviction" -f - <<< \
        "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$node\"}}"
    kubectl uncordon "$host" > /dev/null
    eventually "$node resumes" matches '^(mixed|allocated) none' node_state "$node"
    expect "container of $node" "$(containers worker | cut -d ' ' -f 1)" "${before%% *}"
    finish_job "$id"
}

is_requeued() {
    eventually "job $1 is requeued" matches 'JobState=PENDING' as_user scontrol show job "$1"
    echo "$cluster-$1" >> "$shared/expected"
}

runs_again() {
    # Like Slurm, FLURM delays a requeued job by two minutes.
    as_root scontrol update "JobId=$1" StartTime=now
    eventually "job $1 starts again" prints 2 starts "$1"
    finish_job "$1"
}

scenario_worker_killed() {
    local node="$node_set-1" id
    say "the container is killed"
    id="$(start_job --requeue -w "$node")"
    kill_container "$node"
    is_requeued "$id"
    runs_again "$id"

    # No new daemon can register under the name, so only the operator's fence releases the job.
    say "the pod is deleted, and no Kubernetes node accepts another"
    id="$(start_job --requeue -w "$node")"
    kubectl taint nodes --all full:NoSchedule > /dev/null
    kubectl delete pod "$node" --grace-period 1 > /dev/null
    is_requeued "$id"
    eventually "the new pod waits" prints Pending get "pod/$node" .status.phase
    kubectl taint nodes --all full:NoSchedule- > /dev/null
    runs_again "$id"
}
