# The cgroup subtree of the test cluster. Each node sees its part of it as the root.
# shellcheck shell=bash

is_cgroup_v2() { [ -e /sys/fs/cgroup/cgroup.controllers ]; }

# Prints the directory of the subtree in each hierarchy.
cgroup_subtrees() { # name
    local controllers path
    # In v2, a cgroup with processes cannot pass controllers on, so the caller's is no use as a parent.
    is_cgroup_v2 && echo "/sys/fs/cgroup/$1" && return
    while IFS=: read -r _ controllers path; do
        controllers="${controllers#name=}"
        [ ! -d "/sys/fs/cgroup/${controllers:=unified}" ] || echo "/sys/fs/cgroup/$controllers${path%/}/$1"
    done < /proc/self/cgroup
}

create_cgroup() {
    local file
    mkdir -p "$1"
    if is_cgroup_v2; then
        sed 's/[a-z_]\+/+&/g' "$1/../cgroup.controllers" > "$1/../cgroup.subtree_control"
    elif [ -e "$1/cpuset.cpus" ]; then
        for file in cpuset.cpus cpuset.mems; do cat "$1/../$file" > "$1/$file"; done
    fi
}

# Replaces /sys/fs/cgroup with the view of the caller's cgroup namespace.
mount_cgroups() {
    local controllers directory name
    mount -t tmpfs -o mode=755 cgroup /sys/fs/cgroup
    if ! grep -qv '^0:' /proc/self/cgroup; then
        mount -t cgroup2 cgroup2 /sys/fs/cgroup
        mkdir /sys/fs/cgroup/node
        echo $$ > /sys/fs/cgroup/node/cgroup.procs
        return
    fi
    while IFS=: read -r _ controllers _; do
        [ -n "$controllers" ] || continue
        directory="/sys/fs/cgroup/${controllers#name=}"
        mkdir "$directory"
        mount -t cgroup -o "${controllers/#name=/none,name=}" cgroup "$directory"
        [[ "$controllers" != *,* ]] || for name in ${controllers//,/ }; do
            ln -s "$controllers" "/sys/fs/cgroup/$name"
        done
    done < /proc/self/cgroup
}
