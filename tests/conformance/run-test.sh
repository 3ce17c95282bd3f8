#!/usr/bin/env bash
# Runs one test of Slurm's testsuite on a new cluster and prints `RELEASE TEST VERDICT SECONDS`.
# VERDICT is pass, fail, skip, or error if the cluster did not start.
#
#   run-test.sh WORK RELEASE flurm|slurm TEST SECONDS
#
# WORK is prepared by ci/conformance. The test's output and the daemons' logs go to
# WORK/RELEASE/SYSTEM/TEST.
# The cluster has its own namespaces: it reaches only its own loopback interface, sees its own /tmp and
# users, and all its processes end with this script.
set -euo pipefail
if [ "$$" != 1 ]; then
    # A background shell ignores SIGINT and SIGQUIT, and jobs would inherit that.
    exec env --default-signal unshare --mount --net --uts --ipc --pid --kill-child --mount-proc "$0" "$@"
fi
work="$1" release="$2" system="$3" name="$4" seconds="$5"
here="$(dirname "$(realpath "$0")")"
# shellcheck source=tests/conformance/setup.sh
. "$here/setup.sh"
# shellcheck source=tests/conformance/auto-config.sh
. "$here/auto-config.sh"
out="$work/$release/$system/$name" cluster=/tmp/cluster
root="$(realpath "$work/$release/root")" inside=()
[ "$root" = / ] || inside=("$here/../../ci/side-root" --run "$root")
rm -rf "$out" && mkdir -p "$out"
exec 3>&1 > "$out/output" 2>&1 < /dev/null
trap 'echo "$release $name ${verdict:-error} $SECONDS" >&3' EXIT

isolate() {
    local file
    hostname c1
    ip link set lo up
    # With 127.0.0.1 alone, AI_ADDRCONFIG finds no IPv4 address.
    ip address add 127.0.0.2/8 dev lo
    # The sources may be under /tmp, so the new /tmp is filled before it hides them.
    mount -t tmpfs tmpfs /run
    mkdir /run/tmp && mount -t tmpfs tmpfs /run/tmp
    mkdir /run/tmp/{bin,source,out,run,home,python-cache} "/run$cluster"
    mount --bind -o ro "$FLURM_BIN_DIR" /run/tmp/bin
    mount --bind -o ro "$work/$release/source" /run/tmp/source
    mount --bind "$work/$release/python-cache" /run/tmp/python-cache
    mount --bind "$out" /run/tmp/out
    mount --bind "$work/$release/local" "$root/usr/local"
    for file in passwd group hosts; do mount --bind "$work/$release/etc/$file" "/etc/$file"; done
    for file in sudoers pam.d; do mount --bind "$work/$release/etc/$file" "$root/etc/$file"; done
    mount --rbind /run/tmp /tmp
    mount -t tmpfs tmpfs /dev/shm
    for file in 3 5 7 8; do mknod "/dev/shm/gpu$file" c 1 "$file"; done
    chmod 777 /tmp/run
}

# Sets `user` and starts the cluster.
start_cluster() {
    local word key options=() keys=()
    local -A value=()
    for word in "${words[@]}"; do
        key="${word%%=*}"
        case "$key" in
            slurmdbd.conf | timed | long | slow | stress | same-version) continue ;;
            *.conf) echo "${word#*=}" >> "$cluster/$key" && continue ;;
            [A-Z]*) [ -v "value[$key]" ] || keys+=("$key") ;;
        esac
        value[$key]="${word#*=}"
    done
    user="${value[user]}"
    for key in clusters controllers nodes cpus memory; do options+=("--$key" "${value[$key]}"); done
    for key in "${keys[@]}"; do options+=(--line "$key=${value[$key]}"); done
    options+=(--node-words "${value[node]:-}")
    if [ "$system" = flurm ]; then
        "${inside[@]}" /tmp/bin/flurm-cluster start "$cluster" "${options[@]}" --accounting "${value[storage]}"
    else
        [ "${value[storage]}" = none ] || value[storage]=embedded
        # flurm-cluster starts Slurm's daemons in the ordinary side root.
        [ "$root" = / ] || mount --rbind "$root" "${root%-testsuite}"
        FLURM_AGAINST="slurm-$release" \
            /tmp/bin/flurm-cluster start "$cluster" "${options[@]}" --accounting "${value[storage]}" --real
    fi
}

adjust_cluster() {
    # flurm-cluster writes slurmdbd.conf itself.
    if [[ "${words[*]}" = *slurmdbd.conf=* ]]; then
        printf '%s\n' "${words[@]}" | sed -n 's/^slurmdbd.conf=//p' >> "$cluster/slurmdbd.conf"
        SLURM_CONF="$cluster/slurm.conf" "${inside[@]}" sacctmgr -i reconfigure
    fi
    # At a site, controllers do not compete with jobs and other clusters for CPUs.
    while read -r pid _; do
        (cd "/proc/$pid/task" && renice -n -10 -p [0-9]* > /dev/null) || true
    done < <(cat "$cluster"/pid/c?)
    # The Python tests read slurm.conf themselves, and understand a port range only without brackets.
    sed -i -E 's/ Port=\[([0-9-]+)\]/ Port=\1/' "$cluster/slurm.conf"
}

# The federation tests expect an installation per cluster, whose programs use that cluster.
install_clusters() {
    local folder own program number=0
    for folder in "$cluster" "$cluster"/clusters/*; do
        own="$(sed -n 's/^ClusterName=//p' "$folder/slurm.conf")"
        mkdir -p "/tmp/federation/$own/bin"
        for program in /usr/local/bin/s*; do
            printf '#!/bin/bash\nSLURM_CONF=%s exec %s "$@"\n' "$folder/slurm.conf" "$program" \
                > "/tmp/federation/$own/bin/${program##*/}"
        done
        echo "set fedc$((++number)) $own"
    done
    chmod -R 755 /tmp/federation
    echo 'set fed_slurm_base /tmp/federation'
}

run_test() {
    local command
    printf 'Slurm%s\n' SourceDir=/tmp/source BuildDir=/tmp/source InstallDir=/usr/local \
        "ConfigDir=$config" > /tmp/testsuite.conf
    # A test that runs as root needs a second user.
    [ "$user" != root ] || echo 'set testsuite_user tester' > /tmp/globals.local
    [ ! -d "$cluster/clusters" ] || install_clusters >> /tmp/globals.local
    local environment=(
        PATH="$PATH" USER="$user" LOGNAME="$user" HOME=/tmp/home SHELL=/bin/bash TERM=dumb
        SLURM_CONF="$config/slurm.conf" SLURM_TESTSUITE_CONF=/tmp/testsuite.conf
        SLURM_LOCAL_GLOBALS_FILE=/tmp/globals.local PYTHONPYCACHEPREFIX=/tmp/python-cache
    )
    if [[ "${words[*]}" = *same-version* ]]; then
        environment+=("REPORTED_VERSION=$(SLURM_CONF="$cluster/slurm.conf" "${inside[@]}" scontrol show config \
            | awk '$1 == "SLURM_VERSION" { print $3 }')")
    fi
    chown "$user:" /tmp/run /tmp/home
    if [[ "$name" = test_* ]]; then
        cd /tmp/source/testsuite/python
        command=(python3 -m pytest -q -rsfE --tb=short -p no:cacheprovider --disable-warnings
            --basetemp=/tmp/run/pytest "tests/$name.py")
        [ "$release" = 22.05 ] || command+=("$mode" --allow-slurmdbd-modify --no-color)
    else
        # The Expect tests write to their own directory.
        cp -r /tmp/source/testsuite/expect/. /tmp/run && cd /tmp/run && chmod 777 .
        # Some of their programs include the config.h of a Slurm build, but use nothing in it.
        echo '#define HAVE_SCHED_H 1' > config.h
        command=("./$name")
    fi
    "${inside[@]}" setpriv --reuid="$user" --regid="$user" --init-groups \
        env -i --default-signal "${environment[@]}" \
        timeout --kill-after=10 "$seconds" setsid --wait "${command[@]}" 3>&-
}

# shellcheck disable=SC2317 # called by the trap
keep_other_logs() {
    local folder
    for folder in "$cluster"/clusters/*; do
        [ ! -d "$folder" ] || cp -r "$folder/log" "/tmp/out/log/${folder##*/}"
    done
}

mapfile -t words < <(setup_words "$here/$release-setups" "$name")
[[ " ${words[*]} " != *" slow "* ]] || seconds=$((3 * seconds))
isolate
export FLURM_BIN_DIR=/tmp/bin PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
config="$cluster" mode=--local-config
trap 'cp -r "$cluster"/log* "$config"/*.conf /tmp/out/ || true; keep_other_logs; echo "$release $name ${verdict:-error} $SECONDS" >&3' EXIT
if [[ " ${words[*]} " = *" auto-config "* ]]; then
    config="$cluster/etc" mode=--auto-config user=tester PATH="/usr/local/daemons:$PATH"
    prepare_auto_config "$cluster" "$root" "$system" "/tmp/source/testsuite/python/tests/$name.py" 3>&-
else
    start_cluster 3>&-
    adjust_cluster
fi
status=0
run_test || status=$?

# Expect tests exit above 127 for a skip. A Python file is skipped if none of its tests ran, and
# exits with 5 if it skips them while it is loaded.
verdict=fail
if [[ "$name" = test_* ]]; then
    summary="$(tail -n 1 /tmp/out/output)"
    [[ "$status" != [05] ]] || verdict=skip
    [[ "$status" != 0 || "$summary" != *\ passed* ]] || verdict=pass
elif [ "$status" = 0 ]; then
    verdict=pass
elif [ "$status" -gt 127 ] && grep -aq '^SKIPPED  *: ' /tmp/out/output; then
    verdict=skip
fi
