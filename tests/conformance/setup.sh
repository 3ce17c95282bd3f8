# shellcheck shell=bash
# Reads tests/conformance/RELEASE-setups, which describes the cluster of each test.
#
# A line is `PATTERN...: WORD...`. The words of every line that matches a test apply in order:
#
#   large, accounting               a predefined set of words
#   controllers= nodes= cpus= memory=   the size of the cluster
#   clusters=                       the number of clusters, which share the storage; the test federates them
#   node=                           further parameters of the NodeName line
#   storage=                        a KIND of `flurm-cluster --accounting`
#   user=                           root or tester, who runs the test
#   auto-config                     the test configures and starts its own cluster (auto-config.sh)
#   timed                           races a short timer: runs first, four tests at a time
#   long                            waits for minutes: starts early, so that it does not end the run
#   slow                            waits for many minutes: is long, and gets three times the time limit
#   same-version                    `scontrol -V` prints the controller's version, whose micro number is 0
#   stress                          saturates the machine: runs late, four tests at a time
#   alone                           starts over a hundred daemons: runs last, by itself
#   FILE.conf=                      a line of that file, beside slurm.conf
#   Key=                            a line of slurm.conf

# Words that apply to every test.
basic=(clusters=1 controllers=1 nodes=4 cpus=4 memory=4000 storage=none user=root)
# Slurm accepts only device files, so the GPUs are aliases of null, zero, full and random.
with_gpus=(
    cpus=8 memory=16000 'GresTypes=gpu,mps,craynetwork' SelectTypeParameters=CR_Core_Memory
    'node=Sockets=2 CoresPerSocket=4 TmpDisk=4000 Gres=gpu:4,mps:400,craynetwork:4'
    'gres.conf=Name=gpu File=/dev/shm/gpu[3,5,7-8]' 'gres.conf=Name=mps Count=400'
    'gres.conf=Name=craynetwork Count=4'
    PriorityType=priority/multifactor PriorityWeightAge=1000 PreemptMode=REQUEUE
)
large=(
    "${with_gpus[@]}" nodes=10 EnforcePartLimits=ALL MinJobAge=20 AllowSpecResourcesUsage=1
    PreemptType=preempt/partition_prio TopologyPlugin=topology/tree
    'topology.conf=SwitchName=s1 Nodes=n[1-5]' 'topology.conf=SwitchName=s2 Nodes=n[6-10]'
    'topology.conf=SwitchName=top Switches=s[1-2]'
)
# Job IDs are long because test12.4 would also match "1" in a name.
accounting=(
    "${with_gpus[@]}" storage=embedded PreemptType=preempt/qos TrackWCKey=yes
    'AccountingStorageEnforce=associations,limits,qos' 'AccountingStorageTRES=gres/gpu,gres/mps'
    AccountingStoreFlags=job_comment FirstJobId=70001
)

# Prints the words that a setups file gives to a test, one a line.
listed_words() { # file, test
    local patterns words pattern each
    while IFS=: read -r patterns words; do
        read -ra each <<< "${patterns%%#*}"
        for pattern in "${each[@]}"; do
            # shellcheck disable=SC2053 # a glob
            [[ "$2" != $pattern ]] || { xargs printf '%s\n' <<< "$words" && break; }
        done
    done < "$1"
}

# Prints all words of a test, one a line. A predefined set replaces the words before it.
setup_words() { # file, test
    local word words=()
    while read -r word; do
        case "$word" in
            large) words=("${large[@]}") ;;
            accounting) words=("${accounting[@]}") ;;
            *) words+=("$word") ;;
        esac
    done < <(listed_words "$@")
    printf '%s\n' "${basic[@]}" "${words[@]}"
}
