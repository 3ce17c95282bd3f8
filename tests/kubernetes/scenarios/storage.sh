# Scenarios about data that outlives pods: backups, volumes and PostgreSQL.
# shellcheck shell=bash
: "${cluster:?}" "${node_set:?}" "${state:?}"

scenario_backup() {
    local volume file
    kubectl apply -f - > /dev/null <<< '{"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}'
    patch "flurmcluster/$cluster" '{"backup": {"schedule": "* * * * *", "claimName": "backups"}}'
    eventually "a backup succeeds" matches . get "cronjob/$cluster-backup" .status.lastSuccessfulTime
    volume="$state/volumes/$(get pvc/backups .spec.volumeName)"
    file="$(find "$volume" -type f -size +0 | sort | head -n 1)"
    [ -n "$file" ] || die "$volume has no backup"
    patch "flurmcluster/$cluster" '{"backup": null}'
    eventually "the CronJob is removed" prints "" kubectl get cronjobs -o name
}

claims() { kubectl get pvc -o json | jq -r '.items[].metadata | select(.deletionTimestamp | not).uid' | sorted; }

# Prints the resources of the cluster as they can be created again.
manifests() {
    kubectl get "flurmcluster/$cluster" "nodeset/$node_set" -o json \
        | jq '.items[] |= {apiVersion, kind, spec, metadata: .metadata | {name, labels, annotations}}'
}

delete_cluster() {
    kubectl delete "nodeset/$node_set" "flurmcluster/$cluster" --timeout 5m > /dev/null
    eventually "the pods are removed" prints "" pods ""
}

scenario_recreate() {
    local finished held before saved
    finished="$(submit true)"
    completes "$finished"
    held="$(submit true --hold)"
    before="$(claims)"
    saved="$(manifests)"
    delete_cluster
    expect "claims" "$(claims)" "$before"
    kubectl create -f - <<< "$saved" > /dev/null
    settle
    expect "job $finished" "$(job_state "$finished")" COMPLETED
    as_user scontrol release "$held"
    completes "$held"
}

as_postgres() { inside setpriv --reuid=postgres --regid=postgres --clear-groups env --chdir=/ "$@"; }
sql() { as_postgres psql --host /run/postgresql --no-psqlrc --quiet --tuples-only --no-align "$@"; }

start_postgres() { # password
    local bin=(/usr/lib/postgresql/*/bin) data=/run/postgresql/data
    inside install -d -o postgres /run/postgresql
    as_postgres "${bin[-1]}/initdb" --no-sync --encoding UTF8 --locale C --pgdata "$data" --auth trust > /dev/null
    as_postgres sh -c "echo 'host all all 0.0.0.0/0 scram-sha-256' >> $data/pg_hba.conf"
    as_postgres "${bin[-1]}/pg_ctl" start --silent --pgdata "$data" --log "$data/log" -o '-h 192.0.2.1'
    sql -c "CREATE ROLE slurm LOGIN PASSWORD '$1'" -c 'CREATE DATABASE accounting OWNER slurm'
}

# A second cluster, beside the first and under the same operator.
scenario_postgres() {
    local saved id password='a #pass=word'
    saved="$(manifests)"
    local cluster=sql node_set=sql-cpu
    start_postgres "$password"
    kubectl create secret generic database --from-literal "password=$password" > /dev/null
    jq '.items[0] |= (.metadata = {name: "sql"} | .spec.controllers.replicas = 1
            | .spec.controllers.storage.deleteWithCluster = true
            | .spec.accounting.postgres = {host: "192.0.2.1", database: "accounting", user: "slurm",
                passwordSecret: {name: "database", key: "password"}})
        | .items[1] |= (.metadata = {name: "sql-cpu"} | .spec.cluster = "sql" | .spec.replicas = 1)' <<< "$saved" \
        | kubectl create -f - > /dev/null
    settle
    id="$(submit true -J stored-in-postgres)"
    completes "$id"
    matches stored-in-postgres as_postgres pg_dump --host /run/postgresql accounting > /dev/null \
        || die "job $id is not in the database"
    say "flurmdbd is replaced"
    kubectl delete pods --selector "$(selector accounting)" > /dev/null
    completes "$(submit true)"
    expect "job $id" "$(job_state "$id")" COMPLETED
    say "deleteWithCluster removes the volume and the key"
    kubectl get pvc/state-sql-controller-0 secret/sql-key > /dev/null
    delete_cluster
    eventually "both are removed" prints "" kubectl get pvc/state-sql-controller-0 secret/sql-key --ignore-not-found
    kubectl delete secret database > /dev/null
    inside kill -INT "$(inside head -n 1 /run/postgresql/data/postmaster.pid)"
    eventually "PostgreSQL stops" inside test ! -e /run/postgresql/data/postmaster.pid
    inside rm -r /run/postgresql
}
