#!/usr/bin/env bash
# Measures the time from cutting off a node of a job until its script runs again.
#
#   ci/bench recovery [--rounds N] [SETUP...]
#
#   flurm, flurm-fence        FLURM with leases; the node is cut off, or switched off and fenced
#   slurm                     Slurm 26.05 at its defaults; one round takes up to ten minutes
#   slurm-tuned, slurm-fence  Slurm 26.05 with short timeouts; the fence is `scontrol update State=DOWN`
#   training                  no measurement: PyTorch must resume from its checkpoint (ci/training)
#
# Every round has a new cluster on the hosts of ci/hosts.sh: three controllers for FLURM and one for Slurm,
# four nodes, and a job on three. Rounds alternate between the job's first and second node. The file system
# stays reachable, so the job's heartbeats show whether two copies ran at once. Needs root.
# shellcheck disable=SC2016 # job scripts expand their own variables
set -euo pipefail
cd "$(dirname "$0")/.."
top="$PWD" cache="${FLURM_CACHE:-/var/cache/flurm}"

die() { echo "ci/bench recovery: $*" >&2; exit 1; }

round() { # setup, node
    local root
    root="$(mktemp -d /tmp/flurm-recovery.XXXXXX)"
    chmod 755 "$root"
    mkdir "$root/bin"
    for program in flurm{,ctld,d,stepd}; do
        ln "$FLURM_BIN_DIR/$program" "$root/bin" 2> /dev/null || cp "$FLURM_BIN_DIR/$program" "$root/bin"
    done
    unshare --net --uts --mount --pid --mount-proc --kill-child benches/recovery.sh --inside "$root" "$@" \
        || die "$1 failed; its logs are in $root"
    rm -rf --one-file-system "$root"
}

# Reads the lines of `round`: seconds until the restart, and seconds for which both copies ran.
summarize() { # setup
    sort -n | awk -v name="$1" '{ v[NR] = $1; twice += $2 > 0 } END {
        printf "| %s | %d | %.1f s | %.1f s | %d |\n", name, NR, v[int((NR + 1) / 2)], v[NR], twice }'
}

if [ "${1:-}" != --inside ]; then
    rounds=6
    case "${1:-}" in
        -h | --help) sed -n '2,13s/^# \{0,1\}//p' benches/recovery.sh && exit ;;
        --rounds) rounds="${2:-}" && shift 2 ;;
    esac
    [[ "$rounds" =~ ^[1-9][0-9]*$ ]] || die "--rounds needs a number from 1"
    [ $# -gt 0 ] || set -- flurm flurm-fence slurm-tuned slurm-fence slurm
    for setup; do [[ "$setup" =~ ^(flurm(-fence)?|slurm(-tuned|-fence)?|training)$ ]] || die "unknown setup $setup"; done
    [ "$(id -u)" = 0 ] || die "run as root"
    [ -x "${FLURM_BIN_DIR:-}/flurmd" ] || die "set FLURM_BIN_DIR"
    ci/side-root 26.05 > /dev/null
    if [ "$*" = training ]; then round training n1 && exit; fi
    printf '%s\n' '| Setup | Rounds | Median | Maximum | Rounds with two copies |' '|---|---|---|---|---|'
    for setup; do
        count="$rounds"
        [ "$setup" != slurm ] || count=1
        for nth in $(seq "$count"); do round "$setup" "n$((2 - nth % 2))"; done | summarize "$setup"
    done
    exit
fi

root="$2" setup="$3" victim="$4" work="$2/work"
# As PID 1, this shell would ignore these signals.
trap "exit 1" INT TERM
# shellcheck source=ci/hosts.sh
. ci/hosts.sh
unset "${!SLURM@}"
export PATH="$root/bin:$cache/side-26.05/host/bin:/usr/sbin:/usr/bin:/sbin:/bin" SLURM_CONF="$root/slurm.conf"
controllers=(c1 c2 c3) nodes=(n1 n2 n3 n4) requeue=--requeue=expedite
[[ "$setup" != slurm* ]] || controllers=(c1)
[ "$setup" != slurm ] || requeue=--requeue

write_conf() {
    printf 'SlurmctldHost=%s\n' "${controllers[@]}"
    printf '%s\n' "ClusterName=recovery$SRANDOM" SlurmUser=root AuthType=auth/munge MpiDefault=none \
        ProctrackType=proctrack/linuxproc TaskPlugin=task/none SlurmdParameters=config_overrides \
        StateSaveLocation=/var/spool/state SlurmdSpoolDir=/var/spool/node \
        SlurmctldLogFile=/var/log/daemon.log SlurmdLogFile=/var/log/daemon.log \
        'NodeName=n[1-4] CPUs=1' 'PartitionName=main Nodes=ALL Default=YES'
    [ "$setup" = slurm ] || echo SlurmctldParameters=enable_expedited_requeue
    if [[ "$setup" == slurm-* ]]; then
        printf '%s\n' SlurmdTimeout=10 MessageTimeout=3 TCPTimeout=1 KillWait=1 \
            SchedulerParameters=requeue_delay=0,batch_sched_delay=0,sched_interval=1,bf_interval=1
    fi
}

daemon() { # host, suffix of the program's name
    case "$setup" in
        slurm*) on "$1" "$top/ci/side-root" --run "$cache/side-26.05" "/usr/sbin/slurm$2" ;;
        *) on "$1" "flurm$2" ;;
    esac
}

start_cluster() {
    local host other number=0 hosts=("${controllers[@]}" "${nodes[@]}")
    ip link add name cluster up type bridge
    install -d -m 1777 "$work"
    write_conf > "$SLURM_CONF"
    echo CgroupPlugin=disabled > "$root/cgroup.conf"
    head -c 128 /dev/urandom > "$root/munge.key"
    for host in "${hosts[@]}"; do address[$host]="192.0.2.$((++number))"; done
    for host in "${hosts[@]}"; do
        # The hosts have their own /var, and need the programs in the cache.
        mkdir -p "$root/hosts/$host/"{var/spool/{state,node},"${cache#/}"}
        mount --bind -o ro "$cache" "$root/hosts/$host$cache"
        create_host "$host"
        for other in "${hosts[@]}"; do echo "${address[$other]} $other"; done > "$root/hosts/$host/etc/hosts"
        install_key "$host" "$root/munge.key"
        start_munged "$host"
    done
    for host in "${controllers[@]}"; do daemon "$host" ctld; done
    for host in "${nodes[@]}"; do daemon "$host" d; done
    eventually "all nodes are idle" prints "n[1-4]" on c1 sinfo -h -t idle -o %N --responding
}

submit() { as_user c1 sbatch -Q "$requeue" -N3 --open-mode=append -o output --wrap "$1"; }
has_lines() { [ "$(grep -c "$2" "$work/$1")" -ge "$3" ]; }

power_off() {
    local process own
    own="$(readlink "/proc/${holder[$1]}/ns/net")"
    for process in /proc/[0-9]*; do
        if [ "${process#/proc/}" != "${holder[$1]}" ] && [ "$(readlink "$process/ns/net")" = "$own" ]; then
            kill -KILL "${process#/proc/}" 2> /dev/null || true
        fi
    done
}

measure() {
    local began deadline=$((SECONDS + 900))
    submit 'n=${SLURM_RESTART_COUNT:-0}; echo "start $n $(date +%s.%N)" >> beats
        srun sh -c "while sleep 0.1; do echo beat $n \$(date +%s.%N) >> beats; done"'
    eventually "the job runs" has_lines beats '^beat 0' 30
    # At a random point between two pings or renewals.
    sleep "$((RANDOM % 3)).$((RANDOM % 10))"
    cut_off "$victim"
    [[ "$setup" != *-fence ]] || power_off "$victim"
    began="$(date +%s.%N)"
    case "$setup" in
        flurm-fence) on c1 flurm node fence "$victim" ;;
        slurm-fence) on c1 scontrol update "NodeName=$victim" State=DOWN Reason=dead ;;
    esac
    until has_lines beats '^beat 1' 30; do
        [ "$SECONDS" -lt "$deadline" ] || die "the job has not restarted: $(on c1 squeue)"
        sleep 0.5
    done
    awk -v began="$began" '$1 == "start" && $2 == 1 { start = $3 } $2 == 0 { last = $3 }
        END { print start - began, (last > start ? last - start : 0) }' "$work/beats"
}

train() {
    local expected
    cp "$top/tests/training/train.py" "$work"
    submit 'export MASTER_ADDR=$SLURMD_NODENAME MASTER_PORT=29500 GLOO_SOCKET_IFNAME=eth0 OMP_NUM_THREADS=1
        echo "attempt ${SLURM_RESTART_COUNT:-0} on $SLURM_JOB_NODELIST replaces [$FLURM_REPLACED_NODES]"
        srun '"$cache"'/pytorch/bin/python train.py checkpoint'
    eventually "the job has a checkpoint" test -e "$work/checkpoint"
    cut_off "$victim"
    eventually "the job completes" prints COMPLETED on c1 squeue -h -t all -o %T
    expected="$(printf '%s\n' 'attempt 0 on n[1-3] replaces []' 'attempt 1 on n[2-4] replaces [n1]' \
        'rank '{'0 on n2','1 on n3','2 on n4'}': 1.00,2.00,3.00')"
    diff <(echo "$expected") <(grep -E '^(attempt|rank) ' "$work/output" | sort)
    has_lines output '^resumed at step [1-9]' 3 || die "the job has not resumed: $(cat "$work/output")"
    echo "CI: $victim was cut off, and the job $(grep -m 1 '^resumed' "$work/output")"
}

start_cluster
if [ "$setup" = training ]; then train; else measure; fi
