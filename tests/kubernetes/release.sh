# The images, the Helm release, and what scenarios do with its FLURM cluster.
# shellcheck shell=bash
: "${state:?}" "${cache:?}" "${nodes:?}"

# The FlurmCluster and the NodeSet of values.yaml.
# shellcheck disable=SC2034 # for the scenarios
cluster=lab node_set=cpu
# /shared in the workers and the login pod.
shared="$state/shared"

build_images() {
    local package=("$cache"/package/*.deb) bin="${FLURM_BIN_DIR:-}" inputs work="$cache/upgrade"
    if [ -z "$bin" ]; then
        cargo build --release --locked -p flurm-bin
        bin="$(dirname "$cache")/release"
    fi
    inputs="$(stat -Lc '%n %s %Y' "$bin"/flurm{,ctld,d,dbd,stepd,lua,gpu} packaging/install packaging/debian/*)"
    if [ "$(cat "$cache/package/inputs" 2> /dev/null)" != "$inputs" ]; then
        rm -rf "$cache/package"
        package=("$(FLURM_BIN_DIR="$bin" ci/package --format deb --out "$cache/package")")
        echo "$inputs" > "$cache/package/inputs"
    fi
    ci/image --out "$cache/image-1.tar" --tag localhost/flurm:1 --package "${package[0]}" > /dev/null
    # The image to upgrade to has the same programs, and one more file by which a pod shows that it runs it.
    rm -rf "$work" && mkdir -p "$work"
    tar -C "$work" -xf "$cache/image-1.tar"
    blob() { echo "$work/blobs/sha256/$(jq -r "$1.digest[7:]" "$2")"; }
    local manifest
    manifest="$(blob '.manifests[0]' "$work/index.json")"
    touch "$work/upgraded"
    tar -C "$work" -cf "$work/layer.tar" upgraded
    packaging/image/archive "$cache/image-2.tar" localhost/flurm:2 "$(jq .config "$(blob .config "$manifest")")" \
        "$(blob '.layers[0]' "$manifest")" "$work/layer.tar"
    rm -rf "$work"
}

load_images() {
    local node number
    for node in "${nodes[@]}"; do
        for number in 1 2; do ctr_on "$node" images import - < "$cache/image-$number.tar" > /dev/null; done
    done
}

install_chart() {
    sed "s|@SHARED@|$shared|" tests/kubernetes/values.yaml > "$state/values.yaml"
    helm upgrade --install --force-conflicts flurm packaging/helm/flurm --values "$state/values.yaml" > /dev/null
    settle
}

get() { kubectl get "$1" -o "jsonpath={$2}"; } # object, JSONPath
patch() { kubectl patch "$1" --type merge --patch "{\"spec\": $2}" > /dev/null; } # object, part of its spec
condition() { get "$1" ".status.conditions[?(@.type==\"$2\")].$3"; } # object, type, field
selector() { echo "flurm.dev/cluster=$cluster${1:+,app.kubernetes.io/component=$1}"; } # [component]
pods() { kubectl get pods --selector "$(selector "$1")" -o json | jq -r ".items[] | ${2:-.metadata.name}" | sorted; }
leader() { get "flurmcluster/$cluster" .status.leader | grep .; }
operator_pod() { kubectl get pods --selector app.kubernetes.io/name=flurm-operator -o name | sed 's|^pod/||'; }

# Identifies every container of the cluster, so that a replacement or a restart shows.
containers() { pods "${1:-}" '"\(.metadata.name)=\(.status.containerStatuses[0].containerID[13:25])"'; }

# SIGKILL, as from the kernel when memory runs out.
kill_container() { # pod
    local id
    id="$(get "pod/$1" '.status.containerStatuses[0].containerID')"
    ctr_on "$(get "pod/$1" .spec.nodeName)" tasks kill --signal KILL "${id#*://}"
}

is_settled() {
    local unsettled
    unsettled="$(kubectl get flurmclusters,nodesets -o json | jq -r --arg cluster "$cluster" '
        [.items[] | select((.spec.cluster // .metadata.name) == $cluster)]
        | if length < 2 then "a resource is missing" else .[]
            | .metadata as $meta | [.status.conditions[]? | select(.observedGeneration == $meta.generation)] as $now
            | select([$now[] | "\(.type)=\(.status)"] | sort != ["Progressing=False", "Ready=True", "Valid=True"])
            | "\($meta.name): \($now | map("\(.type)=\(.status) (\(.message))") | join(", "))"
        end')" || return
    echo "$unsettled"
    [ -z "$unsettled" ] && as_root scontrol ping
}
settle() { eventually "the operator reports that $cluster matches its spec" is_settled; }

as_root() { kubectl exec "deployment/$cluster-login" -- timeout 100 "$@"; }
as_user() { as_root setpriv --reuid=nobody --regid=nogroup --clear-groups env --chdir=/shared HOME=/shared "$@"; }

# Submits a job that logs its start, and then runs `command`.
submit() { # command, options of sbatch
    as_user sbatch --parsable --mem 10 -o "/shared/$cluster-%j.out" "${@:2}" \
        --wrap "echo $cluster-\$SLURM_JOB_ID >> /shared/started; $1" | tee >(sed "s/^/$cluster-/" >> "$shared/expected")
}
# shellcheck disable=SC2016 # expanded in the job
gate='until [ -e /shared/go-$SLURM_JOB_ID ]; do sleep 0.5; done'
starts() { grep -cx "$cluster-$1" "$shared/started"; }
job_state() { as_user sacct -nPX -j "$1" -o State; }
completes() { eventually "job $1 completes" prints COMPLETED job_state "$1"; }

# Starts a job that runs until `finish_job`, and prints its ID.
start_job() { # options of sbatch
    local id
    id="$(submit "$gate" "$@")"
    eventually "job $id starts" starts "$id"
    echo "$id"
}
finish_job() {
    touch "$shared/go-$1"
    completes "$1"
    rm "$shared/go-$1"
}

node_state() { as_root sinfo -hN -n "$1" -o '%T %E' | sort -u; }
slurm_nodes() { as_root sinfo -hN -o %N | sort -u | sorted; }
all_idle() { eventually "both workers are idle" prints "2 idle" as_root sinfo -h -o '%D %T'; }

# Holds after every scenario.
check_invariants() {
    settle
    all_idle
    touch "$shared"/{started,expected}
    expect "job starts" "$(sorted < "$shared/started")" "$(sorted < "$shared/expected")"
    ! grep -rE 'panicked at|is forbidden' "$state"/node*/log/pods || die "a program panicked or lacks a permission"
}

report() {
    local pod
    kubectl get flurmclusters,nodesets,pods,pvc -o wide
    kubectl get flurmclusters,nodesets -o json | jq -c '.items[] | {(.metadata.name): .status}'
    kubectl events | tail -n 50
    for pod in $(kubectl get pods -o name); do
        echo "--- $pod"
        kubectl logs "$pod" --all-containers --tail "$([[ "$pod" == *operator* ]] && echo 60 || echo 15)" || true
    done
}
