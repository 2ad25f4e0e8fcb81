# shellcheck shell=bash
# Identifies this machine's distribution, and installs tools on it. This file is sourced after tests/machine.sh.

# Prints the distribution's package format, or nothing if it is neither deb nor rpm. The presence of dpkg or rpm does not
# tell, as each can be installed on the other's distributions.
native_format() {
    if [[ -e /etc/debian_version ]]; then
        echo deb
    elif command -v dnf >/dev/null; then
        echo rpm
    fi
}

# Prints Debian's name for this machine's architecture.
native_arch() {
    uname -m | sed -e s/x86_64/amd64/ -e s/aarch64/arm64/
}

# need_tools COMMAND:DEBIAN_PACKAGE:FEDORA_PACKAGE...: installs the packages whose command or file is missing.
need_tools() {
    if [[ $(native_format) != rpm ]]; then
        need_packages "${@%:*}"
        return
    fi
    local tool missing=()
    for tool in "$@"; do
        is_there "${tool%%:*}" || missing+=("${tool##*:}")
    done
    ((${#missing[@]})) || return 0
    [[ $EUID -eq 0 ]] || die "needs ${missing[*]}; run: sudo dnf install ${missing[*]}"
    dnf install -y "${missing[@]}" || die "dnf could not install ${missing[*]}; on RHEL, enable the CRB repository"
}
