#!/bin/bash
# Runs as root inside the guest of ci/guest, which passes CGROUP_MODE and puts the packages in /mnt.
# shellcheck disable=SC2317 # the checks are called through `check`
set -u

limited="user=alice cpus=1 gpu0=yes gpu1=no 10M=yes 200M=no"
resources=(-n1 --mem=60 --gres=gpu:1)
scope='/system.slice/[fs]lurmstepd.scope'
failures=0 job=""

# Runs a check in this shell, and stops the others only if it is `required`.
check() {
    local name="$1" started=$SECONDS
    shift
    if "$@"; then echo "check: ok      $name ($((SECONDS - started)) s)" && return; fi
    echo "check: FAILED  $name"
    failures=$((failures + 1))
    return 1
}
required() { check "$@" || finish; }

finish() {
    if [ "$failures" = 0 ]; then echo "check: all passed" && exit; fi
    journalctl --no-pager -n 80 -u flurmd -u flurmctld -u flurmstepd.scope
    tail -n 60 /var/log/flurm/*.log /srv/jobs/*.out
    SYSTEMD_COLORS=0 systemd-cgls --no-pager -a /system.slice
    exit 1
}

same() { [ "$1" = "$2" ] || { echo "expected '$2', found '$1'" && false; }; }
eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" > /dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "timed out: $*" && "$@"; return; }
        sleep 1
    done
}
alice() { setpriv --reuid alice --regid alice --init-groups "$@"; }
property() { systemctl show --value --property "$2" "$1"; }
has_logged() { journalctl --no-pager -u "$1" | grep "$2"; }
has_state() { scontrol show job "$job" | grep -E "JobState=($1) "; }
is_idle() { same "$(sinfo -h -o %T)" idle; }
no_stray() { ! pgrep -a -u alice; }
no_job_cgroups() { same "$(find /sys/fs/cgroup -name 'flurm_*' -o -name 'job_*' -o -name 'step_*')" ""; }

has_hierarchies() {
    local found=v1
    [ ! -e /sys/fs/cgroup/unified/cgroup.procs ] || found=hybrid
    [ ! -e /sys/fs/cgroup/cgroup.procs ] || found=v2
    systemctl --version | head -n 1
    same "$found" "$CGROUP_MODE"
}

configure() {
    # Slurm's clients resolve names with AI_ADDRCONFIG, for which 127.0.0.1 does not count.
    printf '[Match]\nName=lo\n[Network]\nAddress=127.0.0.2/8\n' > /etc/systemd/network/lo.network
    systemctl start systemd-networkd || return
    useradd alice && install -d -o alice /srv/jobs && cd /srv/jobs && alice mkfifo ask || return
    mknod -m 666 /dev/gpu0 c 1 7 && mknod -m 666 /dev/gpu1 c 1 8 && mkdir -p /etc/slurm || return
    cat > /etc/slurm/slurm.conf << CONF
ClusterName=guest
SlurmctldHost=guest
SlurmUser=slurm
StateSaveLocation=/var/lib/flurm
SlurmdSpoolDir=/var/spool/flurmd
SlurmctldLogFile=/var/log/flurm/flurmctld.log
SlurmdLogFile=/var/log/flurm/flurmd.log
MessageTimeout=60
TaskPlugin=task/cgroup
SelectType=select/cons_tres
SelectTypeParameters=CR_Core_Memory
GresTypes=gpu
NodeName=guest CPUs=2 Sockets=1 CoresPerSocket=2 RealMemory=1000 Gres=gpu:2
PartitionName=main Nodes=guest Default=YES
CONF
    echo 'Name=gpu File=/dev/gpu[0-1]' > /etc/slurm/gres.conf
    printf 'Constrain%s=yes\n' Cores Devices RAMSpace SwapSpace > /etc/slurm/cgroup.conf
}

start_cluster() { configure && systemctl start flurmctld flurmd && eventually is_idle; }

start_job() {
    rm -f pid
    job="$(alice sbatch --parsable --no-requeue "${resources[@]}" /mnt/job.sh serve)" && eventually test -s pid
}

tell_job() { echo "$1" | alice timeout 60 tee ask > /dev/null; }

job_is_limited() {
    rm -f report
    tell_job report && eventually test -e report && same "$(cat report)" "$limited" && has_state RUNNING
}

survives() { "$@" && job_is_limited; }

# systemd tracks processes in the v2 hierarchy, or else in its named v1 hierarchy.
is_in_scope() { grep -E "^(0:|[0-9]+:name=systemd):$scope" "/proc/$1/cgroup" && ! grep flurmd.service "/proc/$1/cgroup"; }

keeps_delegation_rules() {
    local root hierarchy
    same "$(property flurmstepd.scope Delegate)" yes || return
    is_in_scope "$(cat pid)" && is_in_scope "$(pgrep -n -x flurmstepd)" || return
    # The hierarchies that systemd manages hold only its own units at the top, and Slurm's v1 paths.
    for hierarchy in . unified systemd memory devices cpuacct; do
        root="/sys/fs/cgroup/$hierarchy/"
        [ -e "$root/cgroup.procs" ] || continue
        same "$(find "$root" -mindepth 1 -maxdepth 1 -type d -regextype egrep \
            ! -regex '.*\.(slice|scope|mount)|.*(memory|devices|cpuacct)/slurm')" "" \
            || return
    done
}

has_slurms_path() {
    local path="/slurm/uid_[0-9]+/job_$job"
    [ "$CGROUP_MODE" != v2 ] || path='/system.slice/slurmstepd.scope/s[0-9A-Z]{13}'
    grep -E ":$path/step_batch$" "/proc/$(cat pid)/cgroup"
}

upgrade() {
    local before
    before="$(property flurmd MainPID)"
    dpkg -i /mnt/flurm-2.deb && systemctl restart flurmctld flurmd && [ "$(property flurmd MainPID)" != "$before" ]
}

job_is_gone() { eventually has_state "$1" && eventually is_idle && no_stray && eventually no_job_cgroups; }
job_ends() { tell_job end && job_is_gone OUT_OF_MEMORY; }

step_is_limited() { same "$(alice timeout 120 srun "${resources[@]}" bash /mnt/job.sh)" "$limited"; }

scope_is_recreated() { eventually is_idle && systemctl stop flurmstepd.scope && step_is_limited; }

# With IgnoreSystemd, the job is recorded in /flurm, as in earlier versions.
job_below_root_is_adopted() {
    eventually is_idle && echo IgnoreSystemd=yes >> /etc/slurm/cgroup.conf && systemctl restart flurmd || return
    start_job && compgen -G "/sys/fs/cgroup/$([ "$CGROUP_MODE" = v2 ] || echo unified)/flurm/*_job${job}_*" || return
    sed -i /IgnoreSystemd/d /etc/slurm/cgroup.conf
    survives systemctl restart flurmd && alice scancel "$job" && job_is_gone 'CANCELLED|OUT_OF_MEMORY'
}

# Like a container without systemd: the root of the cgroup namespace holds flurmd itself.
limits_hold_in_cgroup_namespace() {
    local start="umount /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup && mount -t tmpfs none /run/systemd"
    eventually is_idle && systemctl stop flurmd || return
    systemd-run --unit container --property Delegate=yes unshare --cgroup --mount sh -c "$start && exec /usr/sbin/flurmd -D"
    eventually has_logged container 'is registered' && step_is_limited
}

was_restarted() { [ "$(property flurmctld MainPID)" != "$1" ] && systemctl is-active flurmctld; }

watchdog_restarts_frozen_controller() {
    local frozen
    frozen="$(property flurmctld MainPID)"
    same "$(property flurmctld NRestarts)" 0 && kill -STOP "$frozen" && eventually was_restarted "$frozen" || return
    has_logged flurmctld 'Watchdog timeout' && ! kill -0 "$frozen" 2> /dev/null
}

required "the guest has the requested hierarchies" has_hierarchies
required "the package installs beside slurm-client" dpkg -i /mnt/flurm-1.deb
required "the units start" start_cluster
required "a job starts" start_job
check "memory, core and device limits hold" job_is_limited
check "delegation rules are kept" keeps_delegation_rules
check "the job has the cgroup path that Slurm gives it" has_slurms_path
check "the job survives daemon-reload" survives systemctl daemon-reload
check "the job survives daemon-reexec" survives systemctl daemon-reexec
check "the job survives a restart of flurmd" survives systemctl restart flurmd
check "the job survives a package upgrade" survives upgrade
check "the watchdog restarts a frozen controller" survives watchdog_restarts_frozen_controller
check "the job ends and leaves nothing behind" job_ends
check "limits hold for srun" step_is_limited
check "a stopped scope is started again" scope_is_recreated
[ "$CGROUP_MODE" = v1 ] || check "a job in /flurm is still found and ended" job_below_root_is_adopted
[ "$CGROUP_MODE" != v2 ] || check "limits hold in a cgroup namespace" limits_hold_in_cgroup_namespace
finish
