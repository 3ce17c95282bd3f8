#!/usr/bin/env bash
# Creates the files that run-test.sh mounts over the machine's own: an installation prefix in the
# layout that Slurm's testsuite expects, and the users, host names and sudo rules of the test host.
#
#   prefix.sh DIRECTORY ROOT        ROOT is / or the side root whose Slurm programs are used
set -euo pipefail
folder="$1" root="$2"
libraries="/usr/lib/$(uname -m)-linux-gnu"
mkdir -p "$folder"/local/{bin,sbin,lib,daemons} "$folder/etc"

# Debian's programs call themselves slurm-wlm, and the suite expects slurm.
for program in bin/{sacct,sacctmgr,salloc,sattach,sbatch,sbcast,scancel,scontrol,scrontab,sdiag} \
    bin/{sh5util,sinfo,sprio,squeue,sreport,srun,sshare,sstat,strigger,swait} \
    sbin/{slurmctld,slurmd,slurmdbd,slurmrestd}; do
    [ -e "$root/usr/$program" ] || continue
    # slurmdbd needs a slurmdbd.conf even to print its version.
    reporter="${program/sbin\/slurmdbd/bin/sinfo}"
    cat > "$folder/local/$program" <<WRAPPER
#!/bin/bash
case "\$1" in
    -V | --version | version) /usr/$reporter "\$@" | sed -E "s/^slurm-wlm (.*)/slurm \${REPORTED_VERSION:-\\\\1}/" && exit ;;
esac
exec -a ${program#*/} /usr/$program "\$@"
WRAPPER
    chmod 755 "$folder/local/$program"
done
# Debian does not package these scripts.
ln -s /tmp/source/contribs/{seff/seff,sgather/sgather} "$folder/local/bin/"
for program in pbsnodes qalter qdel qhold qrerun qrls qstat qsub; do
    [ ! -e "$root/usr/bin/$program" ] || ln -s "/usr/bin/$program" "$folder/local/bin/"
done
ln -s /usr/include "$folder/local/include"
ln -s "$libraries/libslurm.so" "$folder/local/lib/"
ln -s "$libraries/slurm-wlm" "$folder/local/lib/slurm"

cd "$folder/etc"
grep -vE '^(tester|slurm):|^[^:]*:[^:]*:60001:' /etc/passwd > passwd
# Some tests assume that SlurmUser is called slurm.
printf '%s::/tmp/home:/bin/bash\n' 'tester:*:60001:60001' 'slurm:*:0:0' >> passwd
{ grep -vE '^tester:|^[^:]*:[^:]*:60001:' /etc/group && echo 'tester:*:60001:'; } > group
echo '127.0.0.1 localhost c1' > hosts
cat > sudoers <<'RULES'
Defaults !env_reset, !syslog, !use_pty
root, slurm, tester ALL=(ALL:ALL) NOPASSWD: ALL
RULES
chmod 440 sudoers
# A side root has no PAM configuration.
mkdir pam.d && printf '%s required pam_permit.so\n' auth account session > pam.d/other
