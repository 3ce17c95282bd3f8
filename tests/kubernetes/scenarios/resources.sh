# Scenarios about the resources: permissions, validation, configuration and metrics.
# shellcheck shell=bash
: "${cluster:?}" "${node_set:?}"

scenario_rbac() {
    local account request
    account="system:serviceaccount:flurm:$(get "pod/$(operator_pod)" .spec.serviceAccountName)"
    # shellcheck disable=SC2086 # a request is several arguments
    may() { kubectl auth can-i --as "$account" $1 2> /dev/null || true; }
    expect "operator: create pods" "$(may 'create pods')" yes
    for request in 'get secrets -n kube-system' 'create pods -n kube-system' 'list secrets' 'patch nodes' \
        'delete nodes' 'create pods --subresource exec' 'create rolebindings' 'create clusterrolebindings' \
        'create serviceaccounts --subresource token' 'delete persistentvolumes' 'delete flurmclusters' \
        'update customresourcedefinitions'; do
        expect "operator: $request" "$(may "$request")" no
    done
    expect "service account tokens in the cluster's pods" \
        "$(pods '' '.spec.volumes[]?.projected.sources[]?.serviceAccountToken // empty')" ""
}

slurm_conf() { get "flurmcluster/$cluster" .spec.slurmConf; }
set_slurm_conf() { patch "flurmcluster/$cluster" "$(jq -n --arg slurmConf "$1" '{$slurmConf}')"; }
managed_objects() {
    kubectl get configmaps,secrets,services,statefulsets,deployments --selector "$(selector)" -o json \
        | jq -r '.items[] | "\(.kind)/\(.metadata.name)@\(.metadata.generation // .metadata.resourceVersion)"' | sorted
}

scenario_invalid() {
    local good before line object="flurmcluster/$cluster"
    refused 'Unsupported value: 2' patch "$object" '{"controllers": {"replicas": 2}}'
    refused 'cannot be changed' patch "$object" '{"controllers": {"storage": {"size": "77Gi"}}}'
    refused 'spec.cpus' patch "nodeset/$node_set" '{"cpus": 0}'
    refused 'cluster cannot be changed' patch "nodeset/$node_set" '{"cluster": "other"}'
    refused 'exactly one of' patch "nodeset/$node_set" '{"pod": {"volumes": [{"mountPath": "/data"}]}}'
    good="$(slurm_conf)"
    before="$(managed_objects) $(containers)"
    for line in KillWait=soon SlurmctldPort=1; do
        # The valid half of the change must not be applied either.
        patch "$object" "$(jq -n --arg slurmConf "$good"$'\n'"$line" '{$slurmConf, login: {replicas: 2}}')"
        eventually "the condition names ${line%=*}" matches "${line%=*}" condition "$object" Valid message
        expect "Valid" "$(condition "$object" Valid status)" False
        completes "$(submit true)"
        expect "objects and containers" "$(managed_objects) $(containers)" "$before"
    done
    eventually "an event reports it" matches SlurmctldPort kubectl events --for "$object" --types Warning
    patch "$object" "$(jq -n --arg slurmConf "$good" '{$slurmConf, login: {replicas: 1}}')"
}

scenario_reconfigure() {
    local good before id
    good="$(slurm_conf)"
    before="$(containers)"
    id="$(start_job)"
    set_slurm_conf "$good"$'\nKillWait=17\nPartitionName=short Nodes=ALL MaxTime=7 Default=YES'
    settle
    matches '^KillWait += 17 ' as_user scontrol show config > /dev/null || die "KillWait has not changed"
    expect "the new partition" "$(as_user sinfo -h -p short -o '%l %D')" "7:00 2"
    completes "$(submit true -p short)"
    finish_job "$id"
    set_slurm_conf "$good"
    settle
    expect "partitions" "$(as_user sinfo -h -o %R)" main
    expect "containers" "$(containers)" "$before"
}

pending_work() {
    inside curl --silent --fail "http://$(get "pod/$(operator_pod)" .status.podIP):8080/metrics" \
        | sed -n "s/^$1{cluster=\"$cluster\",partition=\"main\"} //p"
}

scenario_metric() {
    local running queued
    eventually "no work is pending" prints 0 pending_work flurm_pending_jobs
    running="$(start_job -N2 --exclusive)"
    queued=("$(submit true)" "$(submit true)")
    eventually "two jobs are pending" prints 2 pending_work flurm_pending_jobs
    finish_job "$running"
    completes "${queued[1]}"
    eventually "no work is pending" prints 0 pending_work flurm_pending_jobs
}
