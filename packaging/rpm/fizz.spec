# packaging/build.sh prepares the files in SOURCES/root, and defines fizz_version.

# The files are already stripped and compressed.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

# The same sources give the same package.
%global source_date_epoch_from_changelog 0
%global use_source_date_epoch_as_buildtime 1
%global _buildhost reproducible

Name: fizz
Version: %{fizz_version}
Release: 1
Summary: Leaderless container orchestrator that runs Compose files on many machines
License: Apache-2.0
Requires: nftables
Requires: systemd
Recommends: (docker-ce or moby-engine or podman)
Recommends: git-core
Recommends: openssh-clients
Recommends: restic
Recommends: rsync
# The line of fizz.sysusers in Base64. RPM 4.19 and newer generate this, and create the group from it.
Provides: group(fizz) = ZyBmaXp6IC0A

%description
Every machine runs the same binary. There is no leader and no control plane:
any node answers for the whole cluster, and replicas of a dead node start on
the others.

Services find each other by name, through networks that span all machines and
are encrypted by WireGuard. Containers run in Docker, Podman or containerd.

%install
cp -a %{_sourcedir}/root/. %{buildroot}

%files
%config(noreplace) /etc/fizz/config.yaml
/usr/bin/fizz
/usr/lib/systemd/system/fizz.service
/usr/lib/sysusers.d/fizz.conf
/usr/share/bash-completion/completions/fizz
/usr/share/fish/vendor_completions.d/fizz.fish
/usr/share/zsh/site-functions/_fizz
%doc /usr/share/doc/fizz/copyright
%doc /usr/share/man/man1/*
%license /usr/share/licenses/fizz/LICENSE

%post
systemd-sysusers fizz.conf || :
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi
if [ "$1" -eq 1 ]; then
    # A daemon from `fizz node add` may be running already, and must stay enabled.
    if systemctl --quiet is-active fizz.service 2>/dev/null; then
        systemctl restart fizz.service || :
    else
        systemctl --no-reload preset fizz.service || :
    fi
fi

%preun
if [ "$1" -eq 0 ]; then
    systemctl --no-reload disable --now fizz.service || :
    # Removes the mesh and the published ports from the kernel, as only this binary can do it. Containers keep running.
    if [ -d /run/systemd/system ]; then
        fizz reset || :
    fi
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    if [ "$1" -ge 1 ]; then
        systemctl try-restart fizz.service || :
    fi
fi
if [ "$1" -eq 0 ]; then
    rmdir /etc/fizz /usr/share/doc/fizz /usr/share/licenses/fizz 2>/dev/null || :
fi
