# Simulated hosts, each with its own network, UTS and mount namespace, on the bridge `cluster`. The caller
# runs in a network namespace of its own, defines `die`, and sets $root and $work to directories.
# shellcheck shell=bash

: "${root:?}" "${work:?}"
declare -A holder address

on() { nsenter --target "${holder[$1]}" --net --uts --mount --wdns="$work" -- "${@:2}"; }
as_user() { on "$1" timeout 120 setpriv --reuid=nobody --regid=nogroup --init-groups env HOME="$work" "${@:2}"; }
eventually() { # description, command
    local deadline=$((SECONDS + 180))
    until "${@:2}" > "$root/last" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || die "timed out waiting until $1: $(cat "$root/last")"
        sleep 0.3
    done
}
prints() { local out && out="$("${@:2}")" && echo "$out" && [ "$out" = "$1" ]; }

# A port that leaves the bridge drops packets silently, like a failed switch.
cut_off() { ip link set "v-$1" nomaster; }
heal() { ip link set "v-$1" master cluster; }

create_host() {
    local host="$1" files="$root/hosts/$1"
    mkdir -p "$files"/{etc/{slurm,munge},run/munge,var/{lib/munge,log/munge,spool}}
    cp -a /etc/{passwd,group,ld.so.cache,alternatives} "$files/etc"
    printf 'passwd: files\ngroup: files\nhosts: files\n' > "$files/etc/nsswitch.conf"
    ln -s /run "$files/var/run"
    install -d -m 1777 "$files/var/tmp"
    chown munge: "$files"/{etc,run,var/lib,var/log}/munge
    chmod 700 "$files/etc/munge"
    unshare --net --uts --mount sleep infinity &
    holder[$host]=$!
    eventually "$host has namespaces" grep -qx sleep "/proc/$!/comm"
    for part in etc run var; do on "$host" mount --rbind "$files/$part" "/$part"; done
    on "$host" hostname "$host"
    ip link add name "v-$host" master cluster up type veth peer name eth0 netns "${holder[$host]}"
    on "$host" ip address add "${address[$host]}/24" dev eth0
    on "$host" ip link set eth0 up
    on "$host" ip link set lo up
}

start_munged() { on "$1" setpriv --reuid=munge --regid=munge --clear-groups munged --num-threads=4; }
stop_munged() { on "$1" munged --stop; }
install_key() { install -o munge -g munge -m 600 "$2" "$root/hosts/$1/etc/munge/munge.key"; }
