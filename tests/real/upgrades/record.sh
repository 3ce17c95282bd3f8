#!/usr/bin/env bash
# Writes the data and spool directories of a release to an archive, for released.rs.
#
#   FLURM_BIN_DIR=BINARIES_OF_THE_RELEASE record.sh ARCHIVE
#
# Needs root. An archive is written once for each release, and never replaced.
set -euo pipefail
archive="$(realpath "$1")" folder=/tmp/flurm-released
cluster() { "$FLURM_BIN_DIR/flurm-cluster" "$1" "$folder" "${@:2}"; }
submit() {
    setpriv --reuid=backup --regid=backup --init-groups env -i PATH=/usr/bin SLURM_CONF="$SLURM_CONF" CODE=7 \
        sbatch --parsable -D /tmp -o /dev/null "$@"
}
[ ! -e "$archive" ] || { echo "$archive exists" >&2 && exit 1; }
export SLURM_CONF="$folder/slurm.conf"
trap 'cluster stop; rm -rf "$folder"' EXIT
cluster start --controllers 1 --nodes 2 --line MinJobAge=2000000000
cd "$folder"
# A short snapshot interval, so that the state has a snapshot and a log after it. Volatile records go
# beside the spool.
printf '%s\n' SnapshotEvery=10 "RunDir=$folder/run" > flurm.conf
for name in c1 n1 n2; do cluster kill "$name" && cluster restart "$name"; done

submit --wait -J finished --wrap 'exit 3' || true
# shellcheck disable=SC2016 # for the job's shell
submit --hold -J held --comment kept --wrap 'exit $CODE'
submit --hold -J array --array 1-3 --wrap true
submit -J dependent --dependency afternotok:2 --wrap true
scontrol create reservation=r starttime=2099-01-01 duration=60 users=backup nodes=n1
scontrol update nodename=n2 state=drain reason=fan
submit -J running --no-requeue --wrap 'srun sleep 300'
until squeue --steps --noheader --format %i | grep -qx '5\.0'; do sleep 0.2; done
sleep 1
cluster kill c1
tar --create --gzip --sparse --numeric-owner --file "$archive" --warning=no-file-ignored state spool run
