#!/usr/bin/env bash
# Measures the time from the start of sbatch until the script runs on an idle sibling.
# Each federation has two clusters of one node, and the origin is full.
#
#   [FLURM_ROUNDS=20] ci/bench federation
#
# FLURM has three controllers per cluster. Slurm runs with its default scheduler settings, and with
# batch_sched_delay=0. The systems take turns, so other load affects them equally. Each round also
# measures FLURM without a sibling, and the floor: the parts that no controller can avoid.
set -euo pipefail
rounds="${FLURM_ROUNDS:-20}"
[[ "$rounds" =~ ^[1-9][0-9]{0,3}$ ]] || { echo "$0: $rounds: not a number of rounds" >&2 && exit 2; }
tool="${FLURM_BIN_DIR:?}/flurm-cluster" systems=(flurm slurm slurm-tuned)
work="$(mktemp -d)"
chmod 755 "$work"
finish() {
    for system in "${systems[@]}"; do
        [ ! -e "$work/$system/slurm.conf" ] || "$tool" stop "$work/$system"
    done
    rm -rf --one-file-system "$work"
}
trap finish EXIT

use() { export SLURM_CONF="$work/$1/slurm.conf" && cd "$work/$1/work"; }
as_user() { setpriv --reuid=daemon --regid=daemon --init-groups "$@"; }
await() { timeout 120 bash -c "until $1; do sleep 0.2; done" || { echo "$0: timed out: $1" >&2 && exit 1; }; }

start() { # system, options of flurm-cluster...
    "$tool" start "$work/$1" --clusters 2 --nodes 1 "${@:2}"
    use "$1"
    sacctmgr -i add federation union clusters=alpha,beta > /dev/null
    await 'scontrol show federation | grep -q Synced:Yes'
    as_user sbatch -Q -M alpha --exclusive -o /dev/null --wrap 'sleep infinity'
    await 'squeue -h -t RUNNING | grep -q .'
}

# Prints the latency of one job, in microseconds.
measure() { # name of the output file
    local began cluster started
    await '! squeue -M beta -h -o %i | grep -q "^[0-9]"'
    # Spreads the submissions over the period of Slurm's scheduling timers.
    sleep "$((RANDOM % 3)).$((RANDOM % 10))"
    began="$(date +%s%6N)"
    # shellcheck disable=SC2016 # expanded by the job
    as_user sbatch -Q -o "$1.out" --wrap 'echo "$SLURM_CLUSTER_NAME $(date +%s%6N)"'
    await "[ -s $1.out ]"
    read -r cluster started < "$1.out"
    [ "$cluster" = beta ] || { echo "$0: a job ran on $cluster" >&2 && exit 1; }
    echo "$((started - began))"
}

# Prints how long a command takes, in microseconds.
timed() {
    local began="${EPOCHREALTIME/./}"
    "$@"
    echo "$((${EPOCHREALTIME/./} - began))"
}
refused_sbatch() { ! as_user sbatch -p none --wrap true 2> /dev/null; }
# shellcheck disable=SC2016 # expanded by that shell
script() { sh -c 'echo "$(date +%s%6N)"' > /dev/null; }

measure_floor() {
    timed refused_sbatch >> "$work/sbatch.times"
    timed script >> "$work/script.times"
    # Six commits follow each other: submission, offer, request, grant, its receipt, and start.
    LC_ALL=C dd if=/dev/zero of="$work/log" bs=4k count=6 oflag=dsync conv=notrunc 2>&1 \
        | awk '/copied/ { printf "%d\n", $(NF - 3) * 1e6 }' >> "$work/syncs.times"
}

# Prints the median and the maximum in milliseconds.
summary() { # name
    sort -n "$work/$1.times" \
        | awk '{ v[NR] = $1 / 1000 } END { print (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2, v[NR] }'
}

start flurm --controllers 3
start slurm --real
start slurm-tuned --real --line SchedulerParameters=batch_sched_delay=0
for round in $(seq "$rounds"); do
    for system in "${systems[@]}"; do
        use "$system"
        measure "$round" >> "$work/$system.times"
    done
    use flurm
    SLURM_CONF="$work/flurm/clusters/beta/slurm.conf" measure "$round-local" >> "$work/flurm-local.times"
    measure_floor
done
# A slurmstepd outlives the stop of its cluster.
for system in "${systems[@]}"; do
    use "$system"
    scancel -M alpha -u daemon
    await '! squeue --federation -h | grep -q .'
done

echo "| System | Median, ms | Maximum, ms | Median relative to FLURM's |"
echo '|---|---|---|---|'
for name in "${systems[@]}" flurm-local; do
    echo "$name $(summary "$name")"
done | awk 'NR == 1 { own = $2 } { printf "| %s | %.0f | %.0f | %.1f |\n", $1, $2, $3, $2 / own }'
printf '\n| Floor | Median, ms | Maximum, ms |\n|---|---|---|\n'
for name in sbatch script syncs; do
    summary "$name" | awk -v name="$name" '{ printf "| %s | %.1f | %.1f |\n", name, $1, $2 }'
done
