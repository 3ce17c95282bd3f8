# RPCs between the controllers of two federated clusters. Sourced by `ci/record`.
# shellcheck shell=bash disable=SC2154,SC2034 # set by ci/record, read by it

more=""
mkdir "$work/far"
sed -e "s|^StateSaveLocation=.*|StateSaveLocation=$work/far|" \
    -e "s|^SlurmctldPidFile=.*|SlurmctldPidFile=$work/far/pid|" \
    -e 's/^ClusterName=.*/ClusterName=far/' -e 's/^SlurmctldPort=.*/SlurmctldPort=6917/' \
    -e '/^NodeName=/{s/n\[1-3\]/f[1-3]/;s/1700/1710/g;s/Gres=[^ ]*//}' \
    -e '/^PartitionName=[lh]/d' -e '/^Topology/d' "$work/slurm.conf" > "$work/far.conf"
far() { of_release env SLURM_CONF="$work/far.conf" "$@"; }

echo "the second cluster starts" > "$note"
do_ sacctmgr -i add cluster far
do_ sacctmgr -i add account root_ac cluster=far
(cd / && far slurmctld -D -v > "$work/log/far.out" 2>&1) &
wait_for "the second controller" far scontrol ping
for n in 1 2 3; do
    mkdir -p "$work/spool/f$n"
    (cd / && far slurmd -D -N "f$n" >> "$work/log/far-slurmd.out" 2>&1) &
done
do_ sacctmgr -i add federation both clusters=capture,far
sleep 8
do_ scontrol show federation

# The origin runs the jobs that either cluster could, until its nodes are unavailable; then the
# sibling requests each job from it.
do_ sbatch -n1 --mem=10 --wrap "sleep 5"
do_ scontrol update nodename=n[1-3] state=drain reason=why
do_ sbatch -n1 --mem=10 --wrap "sleep 20"
job="$(id)"
sleep 4
do_ scontrol show job "$job"
do_ scontrol update jobid="$job" timelimit=5
do_ scontrol suspend "$job"
do_ srun -n1 --mem=10 true
do_ scancel "$job"
do_ sbatch -H -n1 --mem=10 --wrap "sleep 1"
do_ scancel "$(id)"

# The sibling's nodes are busy, so it returns the jobs it requested. A local job depends on a remote
# one.
do_ sbatch -M far -N3 --mem=3900 --wrap "sleep 20"
other="$(far squeue -h -o %A -t all --sort=-i | head -1)"
sleep 5
do_ sbatch -n1 --mem=1000 --wrap "sleep 1"
do_ sbatch -n1 --mem=10 -d "afterany:$other" --wrap "sleep 1"
do_ squeue --federation
sleep 55
(answers scontrol -M far shutdown || far scontrol shutdown) > /dev/null 2>&1 || true
sleep 2
