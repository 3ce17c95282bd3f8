# RPCs of backup controllers, of state loss and of rarely used options.
# Sourced by `ci/record`.
# shellcheck shell=bash disable=SC2154,SC2034 # set by ci/record, read by it

more=""
library="$(find "$root/usr/lib" -name libslurmfull.so | head -1)"
cc -O1 -o "$work/ask" "$here/tests/record/ask.c" -ldl 2> "$work/log/cc" || true
do_ "$work/ask" "${library#"$root"}" energy n1

# A two-node job whose step manager reclaims unused memory after a minute.
if [ "$release" = 26.05 ]; then
    do_ sbatch --stepmgr -N2 -w n1,n2 --mem=400 --mem-update=20@1 --wrap "srun -N2 --mem=100 sleep 90"
    saving=$SECONDS
    do_ scontrol power down n3 action=rest
    sleep 2
fi

# A task opens an X11 display. No server is needed to capture the request.
cat > "$work/run/display" <<'DISPLAY'
#!/bin/bash
number="${DISPLAY##*:}"
echo "a display: $DISPLAY"
exec 3<> "/dev/tcp/127.0.0.1/$((6000 + ${number%.*}))"
echo hello >&3
sleep 1
DISPLAY
chmod 755 "$work/run/display"
more="DISPLAY=localhost:7.0"
do_ srun --x11 -n1 -w n1 --mem=10 ./display
more=""

# sackd on a login node is notified of a change.
if [ "$release" != 22.05 ]; then
    mkdir /run/slurm
    of_release env -u SLURM_CONF RUNTIME_DIRECTORY=/run/slurm \
        timeout 60 sackd -D -vv --conf-server 127.0.0.1:6817 > "$work/log/sackd.out" 2>&1 &
    sleep 3
    do_ scontrol reconfigure
    sleep 3
fi

# Two backup controllers poll the primary, and one takes over.
echo "controllers stand by" > "$note"
stand_by second
stand_by third
sleep 14
do_ scontrol takeover 1
sleep 8
[ "$release" != 26.05 ] || while [ $((SECONDS - saving)) -lt 70 ]; do sleep 1; done
answers scontrol shutdown slurmctld > /dev/null 2>&1 || true
lose_controller "$work/second.pid"
daemon slurmctld -v
wait_for slurmctld answers scontrol ping

# The controller loses its job state but keeps the node state, which holds the nodes' protocol
# versions. The node still runs the job, and accounting has runaway jobs.
sleep 3
cp -a "$work/state" "$work/earlier"
do_ sbatch -w n2 --mem=10 --wrap "sleep 100"
wait_for "the job" sh -c "$(declare -f of_release answers); root='$root' here='$here' work='$work'; \
    answers squeue -h -t R -o %A | grep -x $(id)"
sleep 2
echo "a controller forgets a job" > "$note"
lose_controller "$work/slurmctld.pid"
rm -rf "$work/state" && mv "$work/earlier" "$work/state"
daemon slurmctld -v
wait_for slurmctld answers scontrol ping
sleep 8
mariadb --no-defaults --user=root --socket="$work/db.sock" slurm_acct \
    -e "UPDATE capture_job_table SET time_end = 0, state = 1" > "$work/log/lost" 2>&1
echo "sacctmgr show runawayjobs" > "$note"
(echo y | answers timeout 20 sacctmgr show runawayjobs > "$work/log/runaway.out" 2>&1) || true

# A controller without nodes has nothing else for slurmdbd, so this message is not batched.
if [ "$release" = 26.05 ]; then
    mkdir "$work/bare"
    sed -e "s|$work/state|$work/bare|" -e "s|$work/slurmctld.pid|$work/bare/pid|" -e /^NodeName=/d \
        -e 's/^ClusterName=.*/ClusterName=bare/' -e 's/^SlurmctldPort=.*/SlurmctldPort=6917/' \
        -e '/^SlurmctldHost=[st]/d' -e '/^PartitionName=/d' -e '/^Topology/d' \
        -e '$ a MaxNodeCount=4\nPartitionName=main Nodes=ALL Default=YES' "$work/slurm.conf" > "$work/bare.conf"
    echo "a controller without nodes starts clean" > "$note"
    of_release env SLURM_CONF="$work/bare.conf" timeout 15 slurmctld -D -c > "$work/log/bare.out" 2>&1 || true
fi
