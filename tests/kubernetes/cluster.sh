# Starts, enters and removes the test cluster. The caller sets $state and $cache.
# shellcheck shell=bash
: "${state:?}" "${cache:?}"
# shellcheck source=tests/kubernetes/cgroups.sh
. tests/kubernetes/cgroups.sh

nodes=(node1 node2)
volumes_per_node=12
conda_packages=(kubernetes-{server,node,client}"=1.34.3" etcd=3.4.16 kubernetes-helm=4.2.0)
export PATH="$cache/tools/bin:$PATH:/usr/sbin" KUBECONFIG="$state/pki/admin.kubeconfig"
export KUBECACHEDIR="$state/cache" HELM_CACHE_HOME="$state/cache"

install_tools() {
    ci/packages --kubernetes
    [ "$(cat "$cache/tools/installed" 2> /dev/null)" != "${conda_packages[*]}" ] || return 0
    command -v micromamba > /dev/null || die "micromamba is missing; it installs Kubernetes from conda-forge"
    rm -rf --one-file-system "$cache/tools"
    micromamba create --quiet --yes --prefix "$cache/tools" --channel conda-forge "${conda_packages[@]}"
    echo "${conda_packages[*]}" > "$cache/tools/installed"
}

# Prints the ID of the cluster's first process. The command line guards against a reused ID.
cluster_pid() {
    local pid
    pid="$(cat "$state/pid" 2> /dev/null)" && grep -qszxF "$state" "/proc/$pid/cmdline" && echo "$pid"
}

# The namespace has no route out, so a proxy of the machine is unreachable.
without_proxy() { env -u http_proxy -u https_proxy -u all_proxy -u HTTP_PROXY -u HTTPS_PROXY -u ALL_PROXY "$@"; }

inside() {
    local pid
    pid="$(cluster_pid)" || die "the cluster is not running; see 'ci/kubernetes up'"
    without_proxy nsenter --target "$pid" --net --pid --mount --wd="$PWD" -- "$@"
}
kubectl() { inside kubectl "$@"; }
helm() { inside helm "$@"; }
ctr_on() { inside ctr --address "$state/$1/run/containerd.sock" --namespace k8s.io "${@:2}"; }

# Local volumes, as on a cluster without a storage provider: a claim ties its pod to one node.
create_volumes() {
    local node number
    cat << END
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
  volumeBindingMode: WaitForFirstConsumer,
  metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}
END
    for node in "${nodes[@]}"; do
        for number in $(seq "$volumes_per_node"); do
            mkdir -p "$state/volumes/$node-$number"
            cat << END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: $node-$number}, spec: {
  storageClassName: local, capacity: {storage: 100Gi}, accessModes: [ReadWriteOnce],
  local: {path: "$state/volumes/$node-$number"}, nodeAffinity: {required: {nodeSelectorTerms: [
    {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]}]}}}}
END
        done
    done
}

cluster_up() {
    local subtree
    ! cluster_pid > /dev/null || die "a cluster is already running in $state; see 'ci/kubernetes down'"
    cluster_down
    install -d -m 755 "$state" "$state/log"
    install -d -m 1777 "$state/shared"
    cgroup_subtrees "$(basename "$state")" > "$state/cgroups"
    while read -r subtree; do create_cgroup "$subtree"; done < "$state/cgroups"
    tar -C /bin -chf "$state/pause-layer.tar" busybox
    packaging/image/archive "$state/pause.tar" localhost/pause:1 '{"Cmd": ["/busybox", "sleep", "inf"]}' \
        "$state/pause-layer.tar"
    # The shell records its ID as the machine sees it, before /proc is replaced.
    # shellcheck disable=SC2016 # expanded by the inner shell
    without_proxy setsid --fork unshare --net --uts --ipc --mount --pid --fork sh -c \
        'read -r pid _ < /proc/self/stat && echo "$pid" > "$2/pid" && mount -t proc proc /proc && exec "$@"' \
        sh tests/kubernetes/control-plane "$state" "${#nodes[@]}" > "$state/log/control-plane.log" 2>&1 < /dev/null
    eventually "the control plane starts (see $state/log)" test -e "$state/started"
    kubectl create namespace flurm > /dev/null
    create_volumes | kubectl create -f - > /dev/null
    eventually "the nodes are ready" kubectl wait --for condition=Ready --timeout 5s "${nodes[@]/#/node/}"
}

cluster_down() {
    local pid subtree
    [ -e "$state" ] || return 0
    [ -e "$state/cgroups" ] || die "$state does not belong to a test cluster; set FLURM_KUBERNETES_DIR"
    if pid="$(cluster_pid)"; then
        kill -KILL "$pid"
        while [ -e "/proc/$pid/ns/pid" ]; do sleep 0.2; done
    fi
    while read -r subtree; do
        [ ! -d "$subtree" ] || eventually "$subtree is empty" find "$subtree" -depth -type d -delete
    done < "$state/cgroups"
    rm -rf --one-file-system "$state"
}
