#!/usr/bin/env bash
# Measures how long a small job waits beside another user's costly jobs. Needs root.
# Fails if FLURM takes 2 s or holds an election.
#
#   ci/bench fairness
set -euo pipefail
nodes=10000 jobs=1000 rounds=15 base="$(mktemp -d)"
"$(dirname "$0")/../ci/side-root" 26.05 > /dev/null
folder="$base/cluster" clients="${FLURM_CACHE:-/var/cache/flurm}/side-26.05/host/bin"
export SLURM_CONF="$folder/slurm.conf"
cluster() { "$FLURM_BIN_DIR/flurm-cluster" "$1" "$folder" "${@:2}"; }
trap 'cd / && cluster stop; rm -rf "$base"' EXIT

as() { PATH="$clients:$PATH" setpriv --reuid="$1" --regid="$(id -g "$1")" --clear-groups "${@:2}"; }
elections() { cat "$folder"/log/c? | grep -c 'this controller leads' || true; }

mkdir "$folder" && chmod 755 "$base" "$folder"
{
    echo "BlockName=own Nodes=n1"
    for ((i = 0; i < nodes / 4; i++)); do echo "BlockName=b$i Nodes=x[$((4 * i + 1))-$((4 * i + 4))]"; done
    echo BlockSizes=4,16,64,256,1024,4096
} > "$folder/topology.conf"
cluster start --controllers 3 --nodes 1 --cpus 2 --accounting none --line TopologyPlugin=topology/block \
    --line SuspendProgram=/bin/true --line ResumeProgram=/bin/true --line SuspendTime=3600 \
    --line ResumeTimeout=3000 --line SuspendExcNodes=n1 \
    --partition "NodeName=x[1-$nodes] CPUs=8 RealMemory=8000 State=CLOUD" \
    --partition "PartitionName=big Nodes=n1,x[1-$nodes]" --partition 'PartitionName=free Nodes=n1' > /dev/null
cd "$folder/work"
# The nodes of the first job never boot.
as games sbatch -Q -o /dev/null -p big -x n1 -N "$nodes" --segment=1 --exclusive -t 600 --wrap true
before="$(elections)" status=0
for ((i = 1; i <= jobs; i++)); do
    as games sbatch -Q -o /dev/null -p big -N "$((nodes - i))" --segment=1 -t "$((10 + i))" --wrap true
done
for partition in free big; do
    for ((i = 0; i < rounds; i++)); do
        sleep "1.$((i * 7 % 10))" && rm -f started && began="$(date +%s%3N)"
        as man sbatch -Q -o /dev/null -p "$partition" -t 1 --wrap 'date +%s%3N > starting; mv starting started'
        until [ -e started ]; do sleep 0.1; done
        echo "$(($(< started) - began))"
    done | sort -n > "$base/waits"
    longest="$(tail -n 1 "$base/waits")"
    echo "partition $partition: median $(sed -n "$(((rounds + 1) / 2))p" "$base/waits") ms, maximum $longest ms"
    [ "$longest" -lt 2000 ] || status=1
done
echo "elections: $(($(elections) - before))"
[ "$status" = 0 ] && [ "$(elections)" = "$before" ]
