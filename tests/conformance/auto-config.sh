# shellcheck shell=bash
# An installation for pytest's --auto-config, in which the suite edits the configuration and starts
# and stops the daemons itself. Sourced by run-test.sh, inside the test's namespaces.

write_base_configuration() { # directory
    mkdir -p "$1/etc" "$1/log"
    head -c 32 /dev/urandom > "$1/etc/jwt_hs256.key"
    head -c 1024 /dev/urandom > "$1/etc/slurm.key"
    local shared=(SlurmUser=slurm AuthType=auth/munge "AuthAltParameters=jwt_key=$1/etc/jwt_hs256.key")
    # Further nodes get the ports after that of node0, which must not include the Raft port.
    printf '%s\n' "${shared[@]}" ClusterName=cluster SlurmctldHost=c1 "StateSaveLocation=$1/state" \
        "SlurmdSpoolDir=$1/spool/%n" "TmpFS=$1/tmp/%n" "SlurmctldPidFile=$1/slurmctld.pid" \
        "SlurmdPidFile=$1/slurmd.%n.pid" "SlurmctldLogFile=$1/log/slurmctld.log" \
        "SlurmdLogFile=$1/log/slurmd.%n.log" ProctrackType=proctrack/linuxproc \
        SlurmdParameters=config_overrides ReturnToService=2 \
        'NodeName=node0 NodeHostname=c1 Port=7000' 'PartitionName=primary Nodes=ALL Default=YES' \
        > "$1/etc/slurm.conf"
    printf '%s\n' "${shared[@]}" DbdHost=c1 "PidFile=$1/slurmdbd.pid" "LogFile=$1/log/slurmdbd.log" \
        > "$1/etc/slurmdbd.conf"
    echo CgroupPlugin=disabled > "$1/etc/cgroup.conf"
    chmod 600 "$1"/etc/{jwt_hs256.key,slurm.key,slurmdbd.conf}
    chmod 777 "$1/log"
}

start_mariadb() { # directory
    local options=(--no-defaults --user=root "--datadir=$1" --innodb-log-file-size=8M)
    mariadb-install-db "${options[@]}" --skip-test-db > /dev/null
    mariadbd "${options[@]}" --skip-grant-tables --bind-address=127.0.0.1 "--socket=$1/socket" \
        "--log-error=$1/log" &
    until [ -S "$1/socket" ]; do kill -0 "$!" && sleep 0.2 || return; done
}

# The suite finds a daemon's processes by their executable, so /usr/local/daemons holds links. It
# asks ../sbin for versions, where prefix.sh has put wrappers.
prepare_auto_config() { # directory, root, flurm|slurm, file of the test
    local daemons="$2/usr/local/daemons" name
    write_base_configuration "$1"
    mount -t tmpfs tmpfs "$daemons"
    # A test that configures cgroups must not change those of the machine.
    mount -t tmpfs tmpfs /sys/fs/cgroup
    # A reboot program has no SLURM_CONF, so a slurmd that it starts reads the default file.
    ! grep -q RebootProgram "$4" || mount --bind "$1/etc" "$2/etc/slurm"
    mkdir /run/munge
    (umask 077 && head -c 128 /dev/urandom > /run/munge/key)
    munged --force --key-file=/run/munge/key --log-file=/run/munge/log --seed-file=/run/munge/seed
    ln -s /usr/sbin/{slurmctld,slurmd,slurmdbd,sackd} "$daemons"
    # The suite saves and restores a database only if these find one. Ours ends with the test.
    for name in mysql mysqldump; do ln -s /usr/bin/false "$daemons/$name"; done
    if [ "$3" = flurm ]; then
        for name in ctld d dbd; do ln -sf "/tmp/bin/flurm$name" "$daemons/slurm$name"; done
        printf 'Storage%s\n' Type=accounting_storage/sqlite "Loc=$1/accounting.db"
    else
        ! grep -qE 'require_accounting|slurmdbd' "$4" || start_mariadb "$1/db" >&2
        printf 'Storage%s\n' Type=accounting_storage/mysql Host=127.0.0.1 User=slurm
    fi >> "$1/etc/slurmdbd.conf"
    # As at a site, the controller and the accounting daemon do not run as root.
    sed 's/^slurm:[*]:0:0:/slurm:*:60002:60002:/' /etc/passwd > /run/passwd
    { grep -v '^slurm:' /etc/group && echo 'slurm:*:60002:'; } > /run/group
    for name in passwd group; do mount --bind "/run/$name" "/etc/$name"; done
    chown slurm: "$1" "$1/etc" "$1"/etc/*
}
