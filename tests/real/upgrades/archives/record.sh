#!/usr/bin/env bash
# Kills a cluster of a release, and writes its files, a backup and its listings to an archive for
# ../archives.rs.
#
#   record.sh PROGRAMS_OF_THE_RELEASE VERSION log|snapshot
#
# With `log`, the controller has no snapshot. Needs root, and flurm-cluster of this tree in
# FLURM_BIN_DIR. An archive is written once, and never replaced.
# shellcheck disable=SC2016 # the jobs' shells expand their variables
set -euo pipefail
here="$(realpath "$(dirname "$0")")" harness="$(realpath "$FLURM_BIN_DIR/flurm-cluster")"
programs="$(realpath "$1")" archive="$here/$2-$3.tar.gz" folder=/tmp/flurm-released
[ ! -e "$archive" ] || { echo "$archive exists" >&2 && exit 1; }

cluster() { FLURM_BIN_DIR="$programs" "$harness" "$1" "$folder" "${@:2}"; }
submit() {
    setpriv --reuid=backup --regid=backup --init-groups env -i PATH=/usr/bin SLURM_CONF="$SLURM_CONF" CODE=7 \
        sbatch --parsable -D /tmp -o /dev/null "$@"
}
await() { until eval "$1"; do sleep 0.2; done; }
# A listing's first line is its command.
list() { # name, command
    { echo "$2" && TZ=UTC SLURM_TIME_FORMAT=%s sh -c "$2"; } > "listings/$1"
}

export SLURM_CONF="$folder/slurm.conf"
trap 'cluster stop; rm -rf "$folder"' EXIT
# 0.1.0 has neither an accounting store nor backups.
accounting=embedded
[ "$2" != 0.1.0 ] || accounting=none
cluster start --controllers 1 --nodes 2 --accounting "$accounting" --line MinJobAge=2000000000 \
    --line Licenses=solver:4 --line DefMemPerCPU=100 --line PriorityType=priority/basic
cd "$folder"
if [ "$3" = snapshot ]; then
    echo SnapshotEvery=25 >> flurm.conf
    cluster kill c1 && cluster restart c1
fi
if [ "$accounting" != none ]; then
    await 'sacctmgr -n show cluster'
    sacctmgr -i add qos high priority=10
    sacctmgr -i add account physics description=particles
    sacctmgr -i add user backup account=physics qos=normal,high maxjobs=50
fi

submit --wait -J finished -n 2 --wrap 'srun -n 2 -J solver true; exit 3' || true
submit --hold -J held --comment kept -c 2 --mem 300 -t 90 -L solver:2 --nice=5 --wrap 'exit $CODE'
submit --hold -J array --array 1-7:2%2 --wrap true
submit -J dependent --dependency afternotok:2 --wrap true
submit -J running --no-requeue -w n1 -n 3 -L solver:1 --wrap 'srun -n 2 -J waiting sleep 300'
await 'squeue --steps --noheader --format %i | grep -qx "5\.0"'
submit -J later --begin 2099-01-01T00:00:00 -N 2 --exclusive --wrap true
submit --hold -J cancelled --wrap true
scancel 7
submit --hold -J pair -n 1 : -n 2 --wrap true
scontrol update job=2 timelimit=45
scontrol create reservation=r starttime=2099-01-01 duration=60 users=backup nodes=n1
scontrol update nodename=n2 state=drain reason=fan
sleep 3

mkdir listings
list queue 'squeue -h -r -t all -S i -o "%i %j %u %T %P %N %l %V %E %W %k %y %Z"'
list steps 'squeue -h -s -j 5 -o "%i %j %N %S"'
list jobs 'scontrol -o show job'
list reservations 'scontrol -o show reservation'
list nodes 'sinfo -h -N -o "%N %C %E %H"'
list licenses 'scontrol -o show licenses'
if [ "$accounting" != none ]; then
    list history 'sacct -a -n -P -S 2020-01-01 -j 1,5,7 -o JobID,JobName,User,Account,State,ExitCode,AllocCPUS,NodeList,Submit,Start,End'
    list associations 'sacctmgr -n -P show association format=Account,User,QOS,MaxJobs'
    list qos 'sacctmgr -n -P show qos format=Name,Priority'
    "$programs/flurm" backup flurm.bak
fi
for name in c1 n1 n2; do cluster kill "$name"; done
[ "$3" = "$([ -e state/flurm-c1/snapshot ] && echo snapshot || echo log)" ]
shopt -s nullglob
tar --create --gzip --sparse --numeric-owner --file "$archive" --warning=no-file-ignored --exclude reserve \
    state spool listings ./*.bak
