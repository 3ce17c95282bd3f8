# RPCs between scrun and its anchor process. Their Unix socket is relayed through a TCP port
# so that they can be captured. Sourced by `ci/record`.
# shellcheck shell=bash disable=SC2154,SC2034 # set by ci/record, read by it

more=""
cat > "$work/oci.conf" <<'OCI'
IgnoreFileConfigJson=true
RunTimeRun="env %@"
RunTimeKill="kill -s SIGTERM %p"
RunTimeDelete="kill -s SIGKILL %p"
OCI
for call in stage_in stage_out; do
    printf 'function slurm_scrun_%s(...)\n  return slurm.SUCCESS\nend\n' "$call"
done > "$work/scrun.lua"
printf 'return slurm.SUCCESS\n' >> "$work/scrun.lua"
do_ scontrol reconfigure
# scrun starts srun without any environment.
mount --bind "$work" "$root/etc/slurm"
mkdir -p "$work/run/bundle/rootfs" "$work/run/scrun"
cat > "$work/run/bundle/config.json" <<'JSON'
{"ociVersion":"1.0.0","hostname":"here","root":{"path":"rootfs"},"mounts":[],
 "process":{"terminal":false,"cwd":"/","args":["sleep","30"],"env":["PATH=/usr/bin:/bin"]}}
JSON
scrun() { do_ scrun --root "$work/run/scrun" "$@"; }
scrun create --bundle "$work/run/bundle" one
for socket in "$work"/run/scrun/*; do
    [ -S "$socket" ] || continue
    mv "$socket" "$work/run/anchor"
    socat TCP-LISTEN:7900,fork,reuseaddr,bind=127.0.0.1 "UNIX-CONNECT:$work/run/anchor" &
    socat "UNIX-LISTEN:$socket,fork,mode=777" TCP:127.0.0.1:7900 &
done
sleep 1
scrun state one
scrun start one
sleep 2
scrun state one
scrun kill one TERM
sleep 1
scrun delete --force one
sleep 1
