# Scenarios in which controllers fail or are replaced.
# shellcheck shell=bash
: "${cluster:?}" "${node_set:?}" "${state:?}" "${gate:?}"

has_new_address() { local now && now="$(get "pod/$1" .status.podIP)" && [ -n "$now" ] && [ "$now" != "$2" ]; }
controllers_are_healthy() { eventually "flurm status succeeds" as_root flurm status; }

# Records every change of the selected objects in $state/watch, until `stop_watch`.
start_watch() { # arguments of kubectl get
    rm -f "$state/watch"
    # shellcheck disable=SC2016 # expanded by the inner shell
    watcher="$(inside sh -c 'kubectl get --watch -o json "$@" > "$0" 2> /dev/null & echo $!' "$state/watch" "$@")"
    eventually "the watch starts" test -s "$state/watch"
}
stop_watch() { inside kill "$watcher"; }

scenario_leader_deleted() {
    local old address running queued during
    old="$(leader)"
    address="$(get "pod/$old" .status.podIP)"
    running="$(submit "srun sh -c '$gate'" -N2 --exclusive)"
    eventually "job $running starts" starts "$running"
    queued="$(submit true)"
    kubectl delete pod "$old" --wait=false > /dev/null
    during="$(submit true)"
    eventually "$old returns with another address" has_new_address "$old" "$address"
    controllers_are_healthy
    expect "job $running" "$(as_user squeue -h -j "$running" -o %T)" RUNNING
    finish_job "$running"
    completes "$queued"
    completes "$during"
}

scenario_controllers_deleted() {
    local before entry running queued
    before="$(pods controller '"\(.metadata.name)=\(.status.podIP)"')"
    running="$(start_job -N2 --exclusive)"
    queued="$(submit true)"
    kubectl delete pods --selector "$(selector controller)" > /dev/null
    for entry in $before; do
        eventually "${entry%=*} returns with another address" has_new_address "${entry%=*}" "${entry#*=}"
    done
    controllers_are_healthy
    expect "job $running" "$(as_user squeue -h -j "$running" -o %T)" RUNNING
    finish_job "$running"
    completes "$queued"
}

scenario_membership() {
    local running replicas
    running="$(start_job)"
    start_watch "flurmcluster/$cluster"
    for replicas in 5 3; do
        say "$replicas controllers"
        kubectl scale "flurmcluster/$cluster" --replicas "$replicas" > /dev/null
        settle
        controllers_are_healthy
        expect "controller pods" "$(pods controller)" "$(seq -f "$cluster-controller-%g" 0 $((replicas - 1)) | sorted)"
        eventually "clients reach $replicas controllers" prints "$replicas" as_root sh -c 'scontrol ping | grep -c UP'
        completes "$(submit true)"
    done
    stop_watch
    expect "voters over time" "$(jq '.status.voters | select(. > 0)' "$state/watch" | uniq | paste -sd ' ')" "3 4 5 4 3"
    finish_job "$running"
}

has_upgraded_controller() { matches ":$1" pods controller '.spec.containers[0].image'; }

scenario_upgrade() {
    local last running pod tag=2 operator
    [ "$(get "flurmcluster/$cluster" .spec.image)" = localhost/flurm:1 ] || tag=1
    last="$(leader)"
    running="$(start_job -w "$node_set-0")"
    operator="$(operator_pod)"
    start_watch pods --selector "$(selector controller)"
    patch "flurmcluster/$cluster" "{\"image\": \"localhost/flurm:$tag\"}"
    eventually "the first controller is replaced" has_upgraded_controller "$tag"
    kill_container "$operator"
    matches ":$((3 - tag))" pods controller '.spec.containers[0].image' > /dev/null \
        || die "the upgrade was over before the operator was killed"
    eventually "the controllers are upgraded" prints "localhost/flurm:$tag" get "flurmcluster/$cluster" .status.image
    stop_watch
    expect "the operator's last exit" \
        "$(get "pod/$operator" '.status.containerStatuses[0].lastState.terminated.exitCode')" 137
    expect "the controller that was replaced last" \
        "$(jq -r 'select(.metadata.deletionTimestamp).metadata.name' "$state/watch" | tail -n 1)" "$last"
    expect "the most controllers out of service at once" "$(jq -n '[foreach inputs as $pod ({};
        .[$pod.metadata.name] = ($pod.metadata.deletionTimestamp == null and $pod.status.containerStatuses[0].ready);
        map(select(not)) | length)] | max' "$state/watch")" 1

    say "the busy worker waits for its job"
    eventually "$node_set-0 drains" matches '^draining flurm-operator:' node_state "$node_set-0"
    expect "image of the busy worker" "$(get "pod/$node_set-0" '.spec.containers[0].image')" \
        "localhost/flurm:$((3 - tag))"
    finish_job "$running"
    settle
    kubectl rollout status "deployment/$cluster-login" --timeout 5m > /dev/null
    for pod in $(pods controller) $(pods worker); do
        expect "image that $pod runs" "$(kubectl exec "$pod" -- sh -c '[ -e /upgraded ] && echo 2 || echo 1')" "$tag"
    done
    completes "$(submit 'srun true' -N2)"
}
