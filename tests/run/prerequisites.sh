# shellcheck shell=bash disable=SC2154 # tests/machine.sh sets $work.
# The packages, programs and files that tests need. Sourced by tests/run.sh.

# With `--sparse` and `--inplace` this version writes wrong bytes, and reports success.
OLD_RSYNC=3.2.7
PACKAGES=(
    cc:gcc clang:clang ld:binutils /usr/include/stdio.h:libc6-dev git:git python3:python3 curl:curl
    shellcheck:shellcheck flake8:flake8 mypy:mypy
    protoc:protobuf-compiler /usr/include/google/protobuf/any.proto:libprotobuf-dev
    dockerd:docker.io docker:docker.io docker-registry:docker-registry runc:runc containerd:containerd ps:procps
    busybox:busybox-static openssl:openssl
    ip:iproute2 nft:nftables iptables:iptables
    dig:bind9-dnsutils dnsmasq:dnsmasq-base age:age
    rsync:rsync restic:restic rclone:rclone sqlite3:sqlite3 /usr/lib/postgresql:postgresql
    faketime:faketime ssh:openssh-client /usr/sbin/sshd:openssh-server
)
# Distributions without netavark have a Podman that is too old for Fizz.
PODMAN='podman:podman /usr/lib/podman/netavark:netavark /usr/lib/podman/aardvark-dns:aardvark-dns catatonit:catatonit'
# Each row is PAIRS|SUBJECT|PARTS: packages, what is not tested without them, and parts of the names of those tests.
OPTIONAL_PACKAGES=(
    "chromium:chromium|the web console in a browser|tests/console.sh"
    "$PODMAN|Podman|podman direct_checks_on_other_engines"
    "skopeo:skopeo|other clients of the registry|registry::clients::"
    "named:bind9|DNS records in BIND|tests::bind:: http::dns_records::"
    "pebble:pebble|orders of certificates|http::orders:: http::single_node:: http::dns_records::"
    "etcd:etcd-server|groups with etcd|data::groups::"
    "ganesha.nfsd:nfs-ganesha rpcbind:rpcbind smbd:samba|network volumes|data::network_volumes::"
    "/usr/lib/python3/dist-packages/aiosmtpd:python3-aiosmtpd|alerts by email|alerts::smtp_client::"
)
# Only the deep suites require these.
DEEP_PACKAGES=(
    musl-gcc:musl-tools go:golang-go javac:default-jdk-headless
    pebble:pebble etcd:etcd-server etcdctl:etcd-client patroni:patroni /usr/lib/python3/dist-packages/etcd:python3-etcd
    redis-server:redis-server redis-sentinel:redis-sentinel mmdebstrap:mmdebstrap dpkg-scanpackages:dpkg-dev
    /usr/lib/python3/dist-packages/pip:python3-pip /usr/lib/python3/dist-packages/flask:python3-flask
    /usr/lib/python3/dist-packages/alembic:python3-alembic /usr/lib/python3/dist-packages/psycopg2:python3-psycopg2
    chromedriver:chromium-driver /usr/lib/python3/dist-packages/selenium:python3-selenium sshfs:sshfs
)

# Where Docker's command line looks for plugins that belong to the whole system.
DOCKER_PLUGIN_DIRECTORIES=(/usr/{local/,}{lib,libexec}/docker/cli-plugins)

# Parts of the names of the tests and steps that can't run, because something that they need is missing.
# The suite `hook` runs the first ones, with a newer Docker.
unavailable=(::with_hook::)

need_test_packages() {
    plan_test_packages
    install_planned
    find_installed_compose || true
}

plan_test_packages() {
    require_packages "${PACKAGES[@]}"
    if is_chosen recipes || is_chosen hook; then require_packages mmdebstrap:mmdebstrap; fi
    if has_deep_suites; then require_packages "${DEEP_PACKAGES[@]}"; fi

    plan_console
    [[ -z $console_obstacle ]] || leave_out "the web console" tests/console.sh a_published_console_gets_a_certificate
    plan_compose || leave_out "moving in from Docker Compose" cluster::from_compose::
    plan_optional_packages
}

# shellcheck disable=SC2068,SC2086 # The pairs and the parts are lists of words.
plan_optional_packages() {
    local row pairs subject parts
    # Each question to apt takes seconds, and most systems have all of them.
    if plan_packages ${OPTIONAL_PACKAGES[@]%%|*}; then return 0; fi
    for row in "${OPTIONAL_PACKAGES[@]}"; do
        IFS='|' read -r pairs subject parts <<<"$row"
        plan_packages $pairs || leave_out "$subject" $parts
    done
}

# leave_out SUBJECT PART...: skips the tests with these parts in their names, because of $obstacle. CI leaves nothing out.
leave_out() {
    [[ -z ${CI:-} ]] || die "$obstacle"
    unavailable+=("${@:2}")
    not_tested "$1: $obstacle"
}

# Ubuntu's package docker-compose is version 1, and its docker-compose-v2 has only the plugin.
plan_compose() {
    if find_installed_compose; then return 0; fi
    plan_packages /usr/libexec/docker/cli-plugins/docker-compose:docker-compose-v2 || plan_packages docker-compose:docker-compose
}

# Whether the end-to-end tests have a Docker Compose. The plugin also runs by itself.
find_installed_compose() {
    local directory
    if [[ -n ${FIZZ_E2E_COMPOSE:-} ]] || is_there docker-compose; then return 0; fi
    for directory in "${DOCKER_PLUGIN_DIRECTORIES[@]}"; do
        if [[ -x $directory/docker-compose ]]; then
            export FIZZ_E2E_COMPOSE=$directory/docker-compose
            return 0
        fi
    done
    return 1
}

find_prerequisites() {
    if is_chosen copies; then old_rsync; fi
    if is_chosen default || is_chosen deep-examples; then find_corpus; fi
    if is_chosen deep-proxy || is_chosen deep-moving-in; then
        find_program traefik 'traefik>=3,<4' traefik::deep:: "labels and projects compared with Traefik 3"
    fi
    if is_chosen deep-upgrade || [[ $scope == all || $scope == deep || " ${named_suites[*]}" == *" deep-site"* ]]; then
        find_s3_server
    fi
    if is_chosen deep-portability; then
        find_program mdbook 'mdbook>=0.5,<0.6' mdbook "the manual as a website"
        find_program actionlint actionlint actionlint "the workflows for GitHub Actions"
    fi
    if is_chosen deep-delivery || is_chosen deep-console; then
        find_program gitea gitea delivery::deep::gitea:: "repositories, webhooks and sign-ins of Gitea"
    fi
    if is_chosen deep-delivery; then
        find_program sops go-sops delivery::deep::sops:: "files encrypted with SOPS, and the search for their values"
    fi
}

has_prerequisites() {
    local part
    for part in "${unavailable[@]}"; do
        [[ $1 != *"$part"* ]] || return 1
    done
}

# Says what is not tested, now and at the end of the run.
not_tested() {
    echo "$1" >>"$work/untested"
    echo "not tested: $1"
}

# Unpacks the distribution's package of the old rsync beside the installed one, for the tests of copies.
old_rsync() {
    [[ -z ${FIZZ_E2E_OLD_RSYNC:-} ]] || return 0
    if [[ $(rsync --version) == *"version $OLD_RSYNC "* ]]; then
        not_tested "an rsync newer than $OLD_RSYNC; set FIZZ_E2E_OLD_RSYNC to the path of one"
    elif download_old_rsync >"$work/old-rsync" 2>&1 || { apt-get -q update && download_old_rsync; } >"$work/old-rsync" 2>&1; then
        export FIZZ_E2E_OLD_RSYNC=$work/rsync/usr/bin/rsync
    else
        not_tested "rsync $OLD_RSYNC, which apt-get can't download here; set FIZZ_E2E_OLD_RSYNC to its path"
    fi
}

download_old_rsync() (
    cd "$work" &&
        version=$(apt-cache madison rsync | awk -v old="$OLD_RSYNC-" '!found && index($3, old) == 1 { print $3; found = 1 }') &&
        [[ -n $version ]] && apt-get -q download "rsync=$version" && dpkg -x rsync_*.deb rsync && rsync/usr/bin/rsync --version
)

# The conformance corpus for Compose files is not part of the project.
find_corpus() {
    [[ -z ${FIZZ_TEST_CORPUS:-} ]] || return 0
    unavailable+=(the_conformance_corpus)
    not_tested "the Compose corpus; set FIZZ_TEST_CORPUS to the folder with its check.py"
}

# find_program NAME PACKAGE TESTS SUBJECT: sets FIZZ_TEST_NAME to the path of a program, or skips the tests that need it.
# If micromamba is installed, it gets the package from conda-forge.
find_program() {
    local variable=FIZZ_TEST_${1^^}
    export "$variable=${!variable:-$(command -v "$1" || true)}"
    [[ -z ${!variable} ]] || return 0
    if micromamba create -y -q -r "$work/mamba" -p "$work/$1" -c conda-forge "$2" >"$work/micromamba" 2>&1; then
        export "$variable=$work/$1/bin/$1"
    else
        unavailable+=("$3")
        not_tested "$4; set $variable to the path of its binary"
    fi
}

# Debian 12's rclone can't serve S3. If micromamba is installed, this gets a newer one from conda-forge.
find_s3_server() {
    [[ -z ${FIZZ_TEST_S3_RCLONE:-} ]] || return 0
    if micromamba create -y -q -r "$work/mamba" -p "$work/rclone" -c conda-forge 'rclone>=1.65' >"$work/micromamba" 2>&1; then
        export FIZZ_TEST_S3_RCLONE=$work/rclone/bin/rclone
    else
        unavailable+=(s3-server)
        not_tested "the observer on the site; set FIZZ_TEST_S3_RCLONE to the path of rclone 1.65 or newer"
    fi
}

# Copies Docker Compose 5 to target/docker-compose. If micromamba is installed, it gets the one from conda-forge.
find_compose() {
    if [[ -z ${FIZZ_TEST_COMPOSE:-} && ! -x $work/compose/bin/docker-compose ]] &&
        ! micromamba create -y -q -r "$work/mamba" -p "$work/compose" -c conda-forge 'docker-compose>=5,<6' >"$work/micromamba" 2>&1; then
        echo "commands compared with Docker Compose 5; set FIZZ_TEST_COMPOSE to the path of its binary" >>"$work/untested"
        return 1
    fi
    as_user cp "${FIZZ_TEST_COMPOSE:-$work/compose/bin/docker-compose}" target/docker-compose
}
