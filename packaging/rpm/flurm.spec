# Packages prebuilt programs. ci/package defines flurm_version, flurm_release, flurm_source,
# flurm_bin_dir and flurm_date.
#
# The scriptlets do not use systemd's macros, which apply presets and restart units: the
# administrator decides when FLURM replaces Slurm, and `flurm upgrade apply` reloads the daemons.

%global debug_package %{nil}
%global _build_id_links none
%global units flurmctld.service flurmd.service flurmdbd.service

Name:           flurm
Version:        %{flurm_version}
Release:        %{flurm_release}
Summary:        Replicated replacement for Slurm's daemons
License:        GPL-3.0-or-later
Requires(pre):  /usr/sbin/groupadd
Requires(pre):  /usr/sbin/useradd
Provides:       user(slurm)
Provides:       group(slurm)
Suggests:       logrotate
Suggests:       munge
Suggests:       slurm

%description
FLURM speaks the wire protocol of the Slurm workload manager and reads
slurm.conf, so unmodified Slurm clients work with it. Its controllers replicate
every change with Raft and need no shared storage.

This package has the controller, node and accounting daemons and the flurm
command. It can be installed beside Slurm's packages, and starts no service.

%install
"%{flurm_source}/packaging/install" "%{flurm_bin_dir}" "%{buildroot}" rpm
install -D -m 644 -t "%{buildroot}/usr/share/licenses/flurm" "%{flurm_source}/LICENSE"
install -m 644 -t "%{buildroot}/usr/share/doc/flurm" "%{flurm_source}/CHANGELOG.md"
%{__strip} "%{buildroot}"/usr/libexec/flurm/*
gzip -9n "%{buildroot}"/usr/share/man/man*/*

%pre
# The ID of Debian's Slurm packages, because it must be the same on every host.
getent group slurm > /dev/null || groupadd --system --gid 64030 slurm
getent passwd slurm > /dev/null || useradd --system --uid 64030 --gid slurm --no-create-home \
    --home-dir /nonexistent --shell /sbin/nologin slurm

%post
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi

%preun
# Only on removal. Step daemons and their jobs keep running.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now %{units} || :
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi

%files
%license /usr/share/licenses/flurm
%doc /usr/share/doc/flurm
%config(noreplace) /etc/logrotate.d/flurm
%config(noreplace) /etc/sysconfig/flurm*
/usr/bin/flurm
/usr/sbin/flurm*
/usr/libexec/flurm
/usr/lib/systemd/system/flurm*.service
/usr/share/flurm
/usr/share/bash-completion/completions/flurm*
/usr/share/fish/vendor_completions.d/flurm*.fish
/usr/share/zsh/site-functions/_flurm*
/usr/share/man/man[158]/flurm*
%dir %attr(0755, slurm, slurm) /var/lib/flurm
%dir %attr(0755, slurm, slurm) /var/log/flurm

%changelog
* %{flurm_date} FLURM maintainers <maintainers@flurm.example> - %{version}-%{release}
- See CHANGELOG.md.
