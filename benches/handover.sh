#!/usr/bin/env bash
# Measures transfers of leadership between three controllers.
#
#   ci/bench handover
set -euo pipefail
rounds=20 folder="$(mktemp -d)/cluster"
export SLURM_CONF="$folder/slurm.conf"
cluster() { "$FLURM_BIN_DIR/flurm-cluster" "$1" "$folder" "${@:2}"; }
trap 'cluster stop; rm -rf "${folder%/*}"' EXIT

now() { date +%s%3N; }
healthy() { until "$FLURM_BIN_DIR/flurm" status > /dev/null; do sleep 0.2; done; }
report() { sort -n | awk -v name="$1" '{ v[NR] = $1 } END { print name ": median", v[int((NR + 1) / 2)], "ms, maximum", v[NR], "ms" }'; }

# Runs a command, and prints the time from its start until the log shows a new leader.
until_elected() {
    local began elected
    healthy && began="$(now)" && "$@"
    until
        elected="$(sed -sn 's/^\[\([^]]*\)\] this controller leads.*/\1/p' "$folder"/log/c? | sort | tail -n 1)"
        elected="$(date -d "$elected" +%s%3N)" && [ "$elected" -gt "$began" ]
    do sleep 0.2; done
    echo "$((elected - began))"
}

cluster start --controllers 3 --nodes 1 > /dev/null
for _ in $(seq "$rounds"); do
    healthy
    if [ "$(cluster leader)" = c2 ]; then index=2; else index=1; fi
    until_elected scontrol takeover "$index"
done | report "scontrol takeover"
for _ in $(seq "$rounds"); do
    healthy
    leader="$(cluster leader)"
    read -r pid _ < "$folder/pid/$leader"
    until_elected kill -TERM "$pid"
    until tail -n 1 "$folder/log/$leader" | grep -q 'flurmctld ends'; do sleep 0.2; done
    sleep 0.2 && cluster restart "$leader" > /dev/null
done | report SIGTERM
for _ in $(seq "$rounds"); do
    healthy
    leader="$(cluster leader)"
    read -r pid _ < "$folder/pid/$leader"
    until_elected kill -KILL "$pid"
    cluster restart "$leader" > /dev/null
done | report SIGKILL
