#!/usr/bin/env bash
# Runs the checks and tests on a fresh Debian or Ubuntu with a Rust toolchain: sudo tests/run.sh [--all] [STEP...]
#
# By default, it runs everything except the tests in DEEP, on Docker, with fewer seeds. With --all, it adds those tests,
# all seeds, and more tests on Podman and containerd, which takes much longer. docs/testing.md describes both forms.
# With names of steps as it prints them, or patterns such as 'newest *', it builds and then runs only those steps.
#
# It installs missing packages, builds once, and leaves nothing else behind. It ends with a list of the slowest tests.
# The last line is the total: `N passed, N failed`.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"

DISK_GIB=8
CARGO_DENY=0.20.2
# With `--sparse` and `--inplace` this version writes wrong bytes, and reports success.
OLD_RSYNC=3.2.7
PACKAGES=(
    cc:gcc clang:clang ld:binutils /usr/include/stdio.h:libc6-dev git:git python3:python3 curl:curl
    shellcheck:shellcheck flake8:flake8 mypy:mypy npm:npm chromium:chromium
    protoc:protobuf-compiler /usr/include/google/protobuf/any.proto:libprotobuf-dev
    dockerd:docker.io docker:docker.io docker-compose:docker-compose docker-registry:docker-registry skopeo:skopeo
    podman:podman /usr/lib/podman/netavark:netavark /usr/lib/podman/aardvark-dns:aardvark-dns
    catatonit:catatonit runc:runc containerd:containerd ps:procps
    busybox:busybox-static openssl:openssl
    ip:iproute2 nft:nftables iptables:iptables
    dig:bind9-dnsutils named:bind9 dnsmasq:dnsmasq-base age:age pebble:pebble
    rsync:rsync restic:restic rclone:rclone sqlite3:sqlite3 /usr/lib/postgresql:postgresql
    ssh:openssh-client /usr/sbin/sshd:openssh-server
    ganesha.nfsd:nfs-ganesha rpcbind:rpcbind smbd:samba /usr/lib/python3/dist-packages/aiosmtpd:python3-aiosmtpd
)
DEEP_PACKAGES=(
    etcd:etcd-server etcdctl:etcd-client patroni:patroni /usr/lib/python3/dist-packages/etcd:python3-etcd
    redis-server:redis-server redis-sentinel:redis-sentinel mmdebstrap:mmdebstrap dpkg-scanpackages:dpkg-dev
    /usr/lib/python3/dist-packages/pip:python3-pip
)

# Tests that only --all runs. Each takes about a minute or more. Its comment says what covers the same code by default.
DEEP=(
    # The simulator has these faults at all moments of a move, and another test moves SQLite.
    cluster::volume_moves::a_service_continues cluster::volume_moves::postgresql
    # The simulator has failovers, and cluster::volume_moves:: copies and installs data in the same way.
    cluster::standby:: cluster::lost_data::lost_data_fails_over
    # The simulator moves and resets the volumes of single replicas, too.
    cluster::replica_data::
    # It waits for a node to be declared dead. Unit tests have the lines of `down`, and the observer removes copies, too.
    cluster::lost_data::a_removed_standby_copy
    # These wait for nodes to be declared dead. The tests of the proxy and of fizz_node have the rules.
    cluster::meshed::http::a_websocket cluster::meshed::nat::after_all_addresses
    # It waits for Docker's growing delay between restarts. The other tests of cluster::from_compose:: adopt projects, too.
    cluster::from_compose::a_container_that_keeps
    # Old seeds are like any others once the simulator has changed, and the default run has 80 others.
    past_failures_do_not_recur
    # The simulator's other scenarios converge in the same way, with fewer nodes and more faults.
    a_large_cluster_converges
    # cluster::meshed::a_published_port migrates a project, too.
    cluster::meshed::a_project_moves_into_the_mesh
    # The other tests of cluster::volume_backups:: and those of storage::restic:: make and restore backups, too.
    cluster::volume_backups::a_schedule cluster::volume_backups::servers cluster::volume_backups::a_dead_nodes
    cluster::volume_backups::containers_are
    # These wait for a schedule or for restic's retries. cluster::backup_faults::a_missing has failing backups, too.
    cluster::backup_faults::a_schedule cluster::backup_faults::an_append_only
    # These make many backups, or wait for restic's retries. storage::restic:: finds and repairs a lost file, too.
    cluster::backup_repositories::a_lost_file
    # storage::restic:: and the daemon's unit tests have the rules of retention, restores and pauses.
    cluster::backup_mistakes:: cluster::paused_passes::
    # cluster::backup_faults::two_commands restores all lost data, too.
    cluster::backup_faults::replicas
    # The file's other test restores a group, too, and the tests of fizz_node have the rules for lost members.
    cluster::group_backups::a_lost_group
    # The other test of cluster::federation:: shares a service, too, and fizz_federation and fizz_relay have the faults.
    cluster::federation::postgresql cluster::federation::an_invitation
    # The simulator has more faults, and more of them at once.
    cluster::faults::
    # ingress::faults:: has the same crashes and hangs on one node, and cluster::meshed::ingress:: has traffic between nodes.
    cluster::meshed::failures:: cluster::meshed::draining::
    # The simulator has the partitions, and mesh:: captures the traffic between nodes.
    cluster::meshed::five_nodes:: cluster::replicas::five_nodes
    # Another test orders ten certificates in the same way.
    cluster::http::orders::a_hundred
    # The simulator has the same partition, and cluster::key_rotation:: has a real one.
    cluster::replicas::both_sides
    # The simulator has partitions, and cluster::meshed::a_daemon_that_restarts resolves names while a node is offline.
    cluster::meshed::disconnected_node::
    # The observer drains a node, too. The simulator has rebalances and rollbacks.
    cluster::replicas::a_node_is_drained
    # topology::ingress tests a canary's share of the traffic, and other tests of meshed::published_ports:: connect.
    cluster::meshed::published_ports::a_canary
    # The node's tests have the order of such updates, and those of the proxy hold requests.
    cluster::meshed::single_replica::
    # The tests of the proxy replace it and its backends under load, and cluster::replicas:: updates a service.
    cluster::meshed::http::
    # cluster::images::an_image_that_is_built also distributes an image, and the registry's own tests interrupt transfers.
    cluster::images::copies_outlive cluster::images::each_engine cluster::images::an_image_is_pushed
    # scheduler::tests::devices and the node's tests have the rules, runtime::cdi and its users the specs.
    cluster::devices::
    # The API's tests filter logs and lists by project, and unit tests have members that hang.
    cluster::access::logs_and_stats cluster::locked_secrets::a_restarted_node
    # The other test of each file takes the same steps; the node's tests have a clone that other members ignore.
    cluster::from_compose::a_single_node cluster::machines::a_clone_that_boots
    # It needs Traefik, which the distributions do not have. The tests of proxy_labels:: have its rules.
    traefik::labels_are_never
    # daemon::disk::a_full_disk runs the same code.
    daemon::disk::a_disk_that_became_read_only
    # runtime:: tests what Fizz needs of an engine, and runs on each of them.
    cluster::meshed::on_containerd cluster::meshed::on_podman
    # The same test runs on Docker.
    cluster::health::direct_checks_on_other
    # ingress::forwarding:: runs with the firewall, too.
    cluster::meshed::ingress::with_the_firewall
    # The tests of fizz_alerts have the turns and those of fizz_history the copies. Another test has one real node.
    cluster::monitoring::history::three_nodes cluster::monitoring::notifications::
    # The API's tests of status:: have the same faults, with evidence that they record themselves.
    cluster::monitoring::evidence::
    # It waits for several of a daemon's own examinations. The tests of fizz_doctor::failures have the rule.
    doctor::status::a_broken_network
    # The zone's and the doctor's own tests have the same cases, and stacks::builds:: has a base image.
    cluster::meshed::neighbours:: cluster::images::an_image_of_the_cluster
    # It is for the newest engines. cluster::meshed::http:: updates a website, too.
    cluster::meshed::website_update::
    # cluster::meshed::nat::nodes_behind_address_dependent finds peers by the same messages, and has the relay.
    cluster::meshed::nat::nodes_behind_endpoint_independent cluster::meshed::nat::a_rotation
    # The simulator has the rule of groups under faults. Unit tests have the primary's checks, names and ports.
    cluster::groups:: cluster::recipes:: cluster::primary::
    # The node's tests have the order of an upgrade, and the file's other test starts a new binary.
    cluster::meshed::upgrade::a_cluster
    # The API's tests of disclosure:: have the values that tokens must not see.
    cluster::meshed::markers::
    # cluster::backup_faults::two_commands restores a cluster, too, and the daemon's unit tests have each kind of record.
    cluster::backups::a_backup_restores
    # The simulator has partitions with singletons, and nodes that leave.
    cluster::stateful_services::a_singleton cluster::stateful_services::a_node_leaves
    # It waits for a node's periodic look at its data.
    cluster::stateful_services::a_killed_service
    # remote:: has contexts with unreachable nodes.
    cluster::contexts::a_context_skips
    # It waits for a TCP keepalive. The file's other test forwards the same command.
    cluster::forwarded_commands::a_command_ends
    # The simulator has the same faults for a floating address.
    lab::floating::
    # The node's tests have the stages of a reboot and the choice of addresses, and fizz_dns changes a zone of BIND.
    cluster::reboot::all_nodes cluster::http::dns_records::
    # cluster::delivery::basics:: follows a repository, too. Unit tests have the signatures and the references of secrets.
    cluster::delivery::{builds,commits,confinement,failures,files,gitea,image_updates,node_faults,one_off}::
    cluster::delivery::{registry_access,rights,sops,variables,webhooks}::
)

running='' beside='' all='' e2e='' not_deep=() skipped=() selected=()

main() {
    [[ ${1:-} != --all ]] || { all=yes && shift; }
    [[ " $*" != *" -"* ]] || die "takes --all and then the names of steps, and got: $*"
    selected=("$@")
    local cpu
    cpu=$(cpu_of_machine)
    need_root
    need_disk "$DISK_GIB"
    need_packages "${PACKAGES[@]}"
    [[ -z $all ]] || need_packages "${DEEP_PACKAGES[@]}"
    need_cargo
    workplace fizz-test
    trap stop EXIT
    trap 'exit 130' INT TERM HUP
    # A failure reports its own location. A hundred lines of backtrace would hide the next failure.
    export CARGO_TERM_COLOR=never RUST_BACKTRACE=0 CARGO_PROFILE_DEV_DEBUG=0 FIZZ_REQUIRE_CONSOLE=1
    # Each container starts several Go programs, which would spend a third of their CPU time on garbage collection.
    export GOGC=800
    # CI builds only once, so it needs no incremental cache.
    [[ -z ${CI:-} ]] || export CARGO_INCREMENTAL=0
    for name in "${DEEP[@]}"; do not_deep+=(--skip "$name"); done
    if [[ -n $all ]]; then at_full_depth; else skipped=("${not_deep[@]}"); fi

    old_rsync
    find_corpus
    [[ -z $all ]] || find_programs

    check "format" as_user cargo fmt --check
    check "shell scripts" shell_scripts
    check "python scripts" python_scripts
    required "build and lints" build
    e2e=$PWD/$(binaries | grep '/e2e-')
    export FIZZ_E2E_CLIENT=$PWD/target/debug/fizz-client
    if [[ -n $all ]]; then full_run; else short_run; fi

    report_selection
    echo
    slowest
    echo "$SECONDS s in total, and $(($(cpu_of_machine) - cpu)) s of the machine's CPU time"
    [[ ! -f $work/untested ]] || sed 's/^/not tested: /' "$work/untested"
    [[ ! -f $work/complaints ]] || sed 's/^/failed: /' "$work/complaints"
    awk '{ passed += $1; failed += $2 } END { print passed " passed, " failed " failed"; exit failed != 0 }' "$work/counts"
}

# Unpacks the distribution's package of the old rsync beside the installed one, for the tests of copies.
old_rsync() {
    [[ -z ${FIZZ_E2E_OLD_RSYNC:-} ]] || return 0
    if [[ $(rsync --version) == *"version $OLD_RSYNC "* ]]; then
        echo "an rsync newer than $OLD_RSYNC; set FIZZ_E2E_OLD_RSYNC to the path of one" | tee -a "$work/untested" | sed 's/^/not tested: /'
    elif download_old_rsync >"$work/old-rsync" 2>&1 || { apt-get -q update && download_old_rsync; } >"$work/old-rsync" 2>&1; then
        export FIZZ_E2E_OLD_RSYNC=$work/rsync/usr/bin/rsync
    else
        echo "rsync $OLD_RSYNC, which apt-get can't download here; set FIZZ_E2E_OLD_RSYNC to its path" | tee -a "$work/untested" | sed 's/^/not tested: /'
    fi
}

# The conformance corpus for Compose files is not part of the project.
find_corpus() {
    [[ -z ${FIZZ_TEST_CORPUS:-} ]] || return 0
    skipped+=(--skip the_conformance_corpus)
    echo "the Compose corpus; set FIZZ_TEST_CORPUS to the folder with its check.py" | tee -a "$work/untested" | sed 's/^/not tested: /'
}

# Finds the programs that the distributions do not have.
find_programs() {
    find_program traefik 'traefik>=3,<4' traefik::labels_are_never "labels compared with Traefik 3"
    find_program gitea gitea cluster::delivery::gitea:: "repositories and webhooks of Gitea"
    find_program sops go-sops cluster::delivery::sops:: "files encrypted with SOPS, and the search for their values"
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
        skipped+=(--skip "$3")
        echo "$4; set $variable to the path of its binary" | tee -a "$work/untested" | sed 's/^/not tested: /'
    fi
}

download_old_rsync() (
    cd "$work" &&
        version=$(apt-cache madison rsync | awk -v old="$OLD_RSYNC-" '!found && index($3, old) == 1 { print $3; found = 1 }') &&
        [[ -n $version ]] && apt-get -q download "rsync=$version" && dpkg -x rsync_*.deb rsync && rsync/usr/bin/rsync --version
)

# End-to-end tests spend much of their time waiting for engines and containers, so the other tests run at the same time.
short_run() {
    begin_beside other_tests other_builds observer
    end_to_end
    other_engines
    check "console" tests/console.sh
    end_beside
}

# With this many seeds, an optimised build saves time. It comes last because each build replaces target/debug/fizz,
# so the daemons of the end-to-end tests are optimised, too.
full_run() {
    begin_beside other_tests
    other_builds
    tests "library" compiled tests/library.sh
    required "optimised build" simulator --no-run
    end_beside

    begin_beside deep_checks
    end_to_end
    deep_end_to_end
    check "console" tests/console.sh
    check "console delivery" tests/console.sh --delivery
    end_beside
}

# Runs all test binaries except that of the end-to-end tests, and checks the licences.
other_tests() {
    local binary name
    while read -r binary; do
        name=$(basename "$binary" | sed 's/-[0-9a-f]*$//')
        if [[ $name == sim && -n $all ]]; then
            continue
        elif [[ $name == fizz* ]]; then
            # These run as root: some change the owners of files, or mount a small file system to fill it.
            tests "$name" "${TIMED[@]}" "$PWD/$binary" "${TIMES[@]}" "${skipped[@]}"
        else
            tests "$name" as_user "${TIMED[@]}" "$PWD/$binary" "${TIMES[@]}" "${skipped[@]}"
        fi
    done < <(binaries | grep -v '/e2e-')
    check "licences" licences
}

other_builds() {
    tests "docs and doctests" compiled env RUSTDOC="$PWD/tests/rustdoc.sh" cargo test --locked --doc
    check "benches" measures
}

# The short seed drains the database's node, cuts the power of its next one, and undoes a failed migration with its data.
# On a busy machine, it leaves out the steps that it has no time for.
observer() {
    local observe=(tests/observer/observe.py target/debug/fizz --replays 2)
    if [[ -z $all ]]; then
        tests "observer" "${observe[@]}" --seeds 9865 --setup 'disks=host migration=job' --steps 3 --seconds 100
        return
    fi
    # These seeds are chosen for their commands and the faults of machines. `observer_on_shared_machines` has the rest.
    local drawn=(--setup migration=job --without cluster-upgrade unplug prune reload-firewall reload-sysctls
        block-mesh-port wide-route crashing-service failed-update)
    tests "observer" "${observe[@]}" --seeds 9865 6247 --steps 10 --labs 2 "${drawn[@]}"
    tests "observer on postgres" "${observe[@]}" --seeds 155717 --steps 10 --database postgres "${drawn[@]}"
    tests "observer on small disks" "${observe[@]}" --setup 'start=cluster migration=job' \
        --step 'full-disk node=standby' --step 'node-reboot node=owner count=1'
    observer_on_shared_machines "${observe[@]}"
    observer_on_sites "${observe[@]}" --application site
}

observer_on_shared_machines() {
    tests "observer with a neighbour" "$@" --seeds 9865 --setup 'disks=own migration=plain' --step prune --step reload-sysctls \
        --step block-mesh-port --step wide-route --step damage-repository --step up \
        --step 'rollback-with-data migration=succeeds while crashing-service'
}

observer_on_sites() {
    local plain=(--setup 'disks=own migration=job snapshot=no backups=manual')
    tests "observer on a site" "$@" "${plain[@]}" --step drain --step rotate-secret --step restart-program \
        --step power-cut --step power-cut-primary-holder --step drain
    # The partition ends right after the failover, while the former primary may not know of it yet.
    tests "observer on a split site" "$@" "${plain[@]}" --step 'partition node=primary length=long direction=both'
    # The first primary dies right after `up --wait`. The updates need members that find each other's new addresses.
    tests "observer on a new site" "$@" "${plain[@]}" --step 'replace-node node=primary' \
        --step 'up change=db,etcd' --step 'up change=db,etcd'
    # The first `up` creates the repository for all three members.
    tests "observer on a rebuilt site" "$@" --setup 'disks=own migration=job snapshot=no backups=scheduled' --step revert \
        --step 'stale-standby then=stop' --step 'scale-members replicas=1' --step rebuild
}

# The checks that only --all runs. The simulator is last, as it has no deadlines and can use whatever CPU time is left.
deep_checks() {
    check "bans and sources" cargo_deny
    check "other systems" other_systems
    check "vagrant" vagrantfile
    check "packages" tests/packages.sh
    check "systems" tests/systems.sh
    check "release" tests/release.sh
    tests "walk-throughs" tests/walkthroughs/run.py target/debug/fizz
    check "dashboard and alerts" tests/prometheus.sh
    observer
    if [[ -n ${FIZZ_TEST_CORPUS:-} ]]; then
        tests "compose corpus" as_user python3 "$FIZZ_TEST_CORPUS/check.py" --messages require \
            "$PWD/target/debug/fizz config --format json {args}"
    fi
    tests "sim" simulator
}

# The test binaries that were built.
binaries() {
    sed -nE 's/^ *Executable (unittests src\/lib\.rs|tests\/[a-z0-9]+(\/main)?\.rs).*\((.*)\)$/\3/p' "$work/build-and-lints.log"
}

# Sets the numbers of seeds and cases for --all.
at_full_depth() {
    export FIZZ_TEST_ALL=1 PROPTEST_CASES=1024
    export FIZZ_SIM_SEEDS="${FIZZ_SIM_SEEDS:-0..1000}" FIZZ_SIM_WORKLOAD_SEEDS="${FIZZ_SIM_WORKLOAD_SEEDS:-0..200}"
    export FIZZ_SIM_VOLUME_SEEDS="${FIZZ_SIM_VOLUME_SEEDS:-0..200}" FIZZ_SIM_DATA_SEEDS="${FIZZ_SIM_DATA_SEEDS:-0..1000}"
    export FIZZ_SIM_MIGRATION_SEEDS="${FIZZ_SIM_MIGRATION_SEEDS:-0..200}" FIZZ_SIM_OPERATOR_SEEDS="${FIZZ_SIM_OPERATOR_SEEDS:-0..1000}"
    export FIZZ_SIM_REPLICA_SEEDS="${FIZZ_SIM_REPLICA_SEEDS:-0..200}" FIZZ_SIM_GROUP_SEEDS="${FIZZ_SIM_GROUP_SEEDS:-0..200}"
    export FIZZ_SIM_FLOATING_SEEDS="${FIZZ_SIM_FLOATING_SEEDS:-0..1000}"
}

# Optimises Fizz's own crates, and keeps their assertions. At level 1 they would call the libraries' unoptimised copies of
# generic functions, and with several units each would be optimised twice.
simulator() {
    local settings=() crate
    for crate in $(as_user cargo tree --locked --workspace --depth 0 --prefix none | cut -d ' ' -f 1); do
        settings+=(--config "profile.dev.package.$crate.opt-level=2" --config "profile.dev.package.$crate.codegen-units=1")
    done
    as_user env CARGO_INCREMENTAL=0 cargo test --locked "${settings[@]}" --test sim "$@"
}

# Clippy is the compiler, so one pass gives both the lints and the binaries. Its output is less optimised than rustc's,
# which does not matter for tests.
build() {
    compiled cargo test --locked --no-run --tests
}

# Lints the benches, the examples and the tests in virtual machines, which are only run by hand. `cargo check` would check
# every dependency again, so this is a build whose wrapper leaves out their code generation and linking.
measures() {
    install -m 755 /dev/stdin "$work/rustc" <<'EOF'
#!/usr/bin/env bash
[[ " $* " =~ \ (tests/bench|tests/vm|src/[a-z]+/examples)/ ]] || exec "$@"
exec "${@/#--emit=*/--emit=dep-info,metadata}"
EOF
    compiled env RUSTC_WRAPPER="$work/rustc" cargo test --locked --no-run --benches --examples --test vm
}

compiled() {
    as_user env RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings__CLIPPY_HACKERY__ "$@"
}

# Needs root, to start engines in their own namespaces. A test waits for half of its time, so two run on each core.
end_to_end() {
    local -x RUST_TEST_THREADS=$((2 * $(nproc)))
    tests "e2e" "${TIMED[@]}" "$e2e" "${TIMES[@]}" "${not_deep[@]}"
}

# Tests where Podman and containerd differ from Docker. `daemon::` and similar tests need Docker's API.
other_engines() {
    local engine only=() alone=() name
    local -x RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((2 * $(nproc)))}
    for engine in podman containerd; do
        only=(runtime::lifecycle:: runtime::networks:: runtime::sessions::)
        [[ -z $all ]] || only=(runtime::)
        [[ $engine != podman ]] || only+=(daemon::a_secret)
        alone=()
        if [[ -n $all && $engine == podman ]]; then
            only+=(api:: daemon:: stacks::)
            # Podman starts several programs for each health check, and the checks of one example keep two cores busy.
            # The others remove images, which can fail any build on the same engine (containers/buildah#5674).
            alone=(stacks::examples:: runtime::images:: stacks::commands::built_images)
        fi
        for name in "${alone[@]}"; do only+=(--skip "$name"); done
        tests "e2e on $engine" "${TIMED[@]}" FIZZ_E2E_RUNTIME=$engine "$e2e" "${TIMES[@]}" "${only[@]}"
        ((${#alone[@]} == 0)) || tests "alone on $engine" "${TIMED[@]}" FIZZ_E2E_RUNTIME=$engine \
            "$e2e" "${TIMES[@]}" --test-threads 1 "${alone[@]}"
        # These run separately: on containerd, the other tests restart the test process, which would leave these labs behind.
        [[ -z $all ]] || tests "labs on $engine" "${TIMED[@]}" FIZZ_E2E_RUNTIME=$engine "$e2e" "${TIMES[@]}" \
            cluster::devices:: cluster::network_volumes:: cluster::locked_secrets::locked_secrets \
            cluster::monitoring::history::a_node
    done
}

# The tests that need most of the machine: those with the most nodes, and Podman, which starts a process for each call.
deep_end_to_end() {
    local -x RUST_TEST_THREADS
    RUST_TEST_THREADS=$(nproc)
    tests "deep e2e" "${TIMED[@]}" "$e2e" "${TIMES[@]}" "${DEEP[@]}" "${skipped[@]}"
    other_engines
    newer_engines
    newest_engines
}

# Tests where the engines, rsync and restic of Debian 13 may differ. The old rsync is not in that root.
newer_engines() {
    local newer=(env -u FIZZ_E2E_OLD_RSYNC tests/engines.sh "${TIMED[@]}")
    tests "newer restic" "${newer[@]}" "$PWD/$(binaries | grep '/fizz_storage-')" "${TIMES[@]}" restic::
    tests "newer docker" "${newer[@]}" "$e2e" "${TIMES[@]}" runtime:: copies::cases \
        cluster::images::an_image_that_is_built cluster::volume_moves::a_database cluster::volume_backups::a_dead_nodes_volume
    tests "newer containerd" "${newer[@]}" FIZZ_E2E_RUNTIME=containerd "$e2e" "${TIMES[@]}" runtime::
    tests "newer podman" "${newer[@]}" FIZZ_E2E_RUNTIME=podman "$e2e" "${TIMES[@]}" runtime:: --skip runtime::images::
    tests "newer podman alone" "${newer[@]}" FIZZ_E2E_RUNTIME=podman "$e2e" "${TIMES[@]}" --test-threads 1 runtime::images::
}

# Tests with the newest engines and restic, which include updates of a website, and the comparisons with Docker's tools.
newest_engines() {
    local newest=(env -u FIZZ_E2E_OLD_RSYNC tests/engines.sh --unstable "${TIMED[@]}") engine
    tests "newest restic" "${newest[@]}" "$PWD/$(binaries | grep '/fizz_storage-')" "${TIMES[@]}" restic::
    for engine in docker containerd podman; do
        tests "newest $engine" "${newest[@]}" FIZZ_E2E_RUNTIME=$engine "$e2e" "${TIMES[@]}" --test-threads 2 \
            runtime:: cluster::meshed::website_update:: --skip runtime::images::
    done
    tests "newest builds" "${newest[@]}" "$e2e" "${TIMES[@]}" runtime::images:: stacks::builds:: \
        cluster::delivery::builds::
    tests "like buildx" "${newest[@]}" tests/differential/builds.py target/debug/fizz
    if is_selected "like compose" && find_compose; then
        tests "like compose" "${newest[@]}" tests/differential/commands.py target/debug/fizz target/docker-compose --seeds 0 200
    fi
}

# Copies Docker Compose 5 to target/docker-compose. If micromamba is installed, it gets the one from conda-forge.
find_compose() {
    if [[ -z ${FIZZ_TEST_COMPOSE:-} ]] &&
        ! micromamba create -y -q -r "$work/mamba" -p "$work/compose" -c conda-forge 'docker-compose>=5,<6' >"$work/micromamba" 2>&1; then
        echo "commands compared with Docker Compose 5; set FIZZ_TEST_COMPOSE to the path of its binary" >>"$work/untested"
        return 1
    fi
    as_user cp "${FIZZ_TEST_COMPOSE:-$work/compose/bin/docker-compose}" target/docker-compose
}

# The test runner reports each test's time only with unstable options.
TIMED=(env RUSTC_BOOTSTRAP=1)
TIMES=(-Z unstable-options --report-time)

# Prints the 20 slowest tests.
slowest() {
    echo "slowest tests:"
    sed -nE 's/^test (.*) \.\.\. .*<([0-9.]+)s>$/\2 \1/p' "$work"/*.log | sort -rn | sed -n 1,20p |
        while read -r seconds name; do printf '%7.1f s  %s\n' "$seconds" "$name"; done
    echo
}

# begin_beside FUNCTION...: runs the functions in order in the background, with a lower priority.
begin_beside() {
    set -m
    (
        # shellcheck disable=SC2030 # The subshell tracks its own steps.
        running=''
        trap '[[ -z $running ]] || { kill -- "-$running"; wait "$running" || true; }; exit 130' TERM
        renice -n 10 "$BASHPID" >/dev/null
        for steps in "$@"; do "$steps"; done
    ) >"$work/beside" 2>&1 &
    set +m
    beside=$!
}

# Waits for the background steps, and prints their results.
end_beside() {
    local status=0
    wait "$beside" || status=$?
    beside=''
    cat "$work/beside"
    ((status == 0)) || count 0 1
}

# The EXIT trap: ends the running steps, and cleans up.
# shellcheck disable=SC2031 # $running is that of the main shell.
stop() {
    local status=$?
    if [[ -n $beside ]]; then
        kill "$beside" 2>/dev/null || true
        wait "$beside" || true
    fi
    if [[ -n $running ]]; then
        kill -- "-$running" 2>/dev/null || true
        wait "$running" || true
        remove_labs
    fi
    # `finish` exits with the status of the previous command.
    set +e
    (exit "$status")
    finish
}

# Labs outlive the process that created them. The name of a test's lab contains the id of that process.
remove_labs() {
    local lab
    for lab in /run/fizz-lab/e2e-*; do
        [[ $lab =~ /e2e-([a-z]+-)?([0-9]+)- && ! -d /proc/${BASH_REMATCH[2]} ]] || continue
        target/debug/fizz lab down --name "${lab##*/}" || true
    done
}

# count PASSED FAILED: adds to the total.
count() {
    echo "$1 $2" >>"$work/counts"
}

# Prints the CPU time, in seconds, of the processes that the shell with this id has waited for. Labs are not among them.
cpu_of_children() {
    awk -v hertz="$(getconf CLK_TCK)" '{ sub(/.*\) /, ""); print int(($14 + $15) / hertz) }' "/proc/$1/stat"
}

# Prints the CPU time of the whole machine since its boot, in seconds.
cpu_of_machine() {
    awk -v hertz="$(getconf CLK_TCK)" '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / hertz) }' /proc/stat
}

# Runs a command with its output in a log, and prints its result, its duration and its CPU time.
step() {
    local name=$1 log="$work/${1// /-}.log" began=$SECONDS shell=$BASHPID status=0 cpu result=ok
    shift
    cpu=$(cpu_of_children "$shell")
    printf '%-18s ' "$name"
    # In the background and with a process group of its own, so that an interruption ends it at once.
    set -m
    "$@" </dev/null >"$log" 2>&1 &
    set +m
    running=$!
    wait "$running" || status=$?
    running=
    ((status == 0)) || result=FAILED
    printf '%-7s %4d s %5d s of CPU\n' "$result" $((SECONDS - began)) $(($(cpu_of_children "$shell") - cpu))
    if ((status != 0)); then
        grep -vE '^ +(Compiling|Downloaded) | [.][.][.] ok( <[0-9.]+s>)?$' "$log" | tail -n 200 | sed 's/^/    /'
        echo "$name" >>"$work/complaints"
    fi
    return $status
}

# Whether a step is to run. Notes the patterns that select it.
is_selected() {
    local pattern status=$((${#selected[@]} != 0))
    for pattern in "${selected[@]}"; do
        # shellcheck disable=SC2053 # It is a pattern.
        [[ $1 != $pattern ]] || { echo "$pattern" >>"$work/patterns" && status=0; }
    done
    return $status
}

# A pattern that has selected nothing is a failure.
report_selection() {
    local pattern
    ((${#selected[@]} == 0)) || echo "the steps that were not named" >>"$work/untested"
    for pattern in "${selected[@]}"; do
        ! grep -qsxF -- "$pattern" "$work/patterns" || continue
        echo "no step is named '$pattern'; some steps need --all" >>"$work/complaints"
        count 0 1
    done
}

# A step that the later ones need. It runs whichever steps are selected.
required() {
    is_selected "$1" || true
    step "$@" || {
        echo "0 passed, 1 failed"
        exit 1
    }
    count 1 0
}

# A step that is one check.
check() {
    is_selected "$1" || return 0
    if step "$@"; then count 1 0; else count 0 1; fi
}

# A step that counts its own tests, as cargo's test runner and the corpus do.
tests() {
    is_selected "$1" || return 0
    local status=0 counts
    step "$@" || status=$?
    counts=$(sed -nE 's/^(test result: [a-zA-Z]+\. )?([0-9]+) passed[;,] ([0-9]+) failed.*/\2 \3/p' "$work/${1// /-}.log")
    local passed=0 failed=0 good bad
    while read -r good bad; do
        passed=$((passed + ${good:-0}))
        failed=$((failed + ${bad:-0}))
    done <<<"$counts"
    # A test runner that crashed has not counted the failure.
    ((status == 0 || failed > 0)) || failed=1
    count "$passed" "$failed"
    sed -n 's/^not tested: //p' "$work/${1// /-}.log" >>"$work/untested"
}

# Runs ShellCheck on the files that end in .sh or begin with a shell's shebang.
shell_scripts() {
    local scripts
    mapfile -t scripts < <(find . \( -name target -o -name .git -o -name node_modules \) -prune -o -type f -exec awk \
        '{ if (FILENAME ~ /\.sh$/ || /^#!.*[\/ ](ba)?sh( |$)/) print FILENAME; nextfile }' {} +)
    shellcheck "${scripts[@]}"
}

# Lints all Python files, and checks the types of those that are not tests. The observer checks its table at each start.
python_scripts() {
    tests/observer/observe.py --list >/dev/null || return
    flake8 --config .config/flake8.ini examples packaging tests || return
    mypy --strict --cache-dir /dev/null packaging || return
    # Patroni is installed only in the recipe's image.
    mypy --strict --cache-dir /dev/null --no-site-packages --ignore-missing-imports examples/postgres/run-patroni.py
}

# Checks that .config/deny.toml allows each part of the licence of every linked crate.
licences() {
    local allowed crate licence part status=0
    allowed=$(sed -n '/^allow = \[/,/^\]/s/^ *"\(.*\)",$/\1/p' .config/deny.toml | paste -sd '|')
    while IFS='|' read -r crate licence; do
        [[ -n $crate ]] || continue
        grep -q "^crate = \"${crate%% *}\"" .config/deny.toml && continue
        while read -r part; do
            grep -qE "(^|[ (/])($allowed)($|[ )/])" <<<"$part" || {
                echo "$crate: \`$licence\` is not allowed by .config/deny.toml"
                status=1
            }
        done <<<"${licence// AND /$'\n'}"
    done < <(as_user cargo tree --locked --edges normal,build --prefix none --format '{p}|{l}' | sed 's/ (\*)$//' | sort -u)
    return $status
}

# Checks all of .config/deny.toml except advisories, which need a download and are checked by hand.
cargo_deny() {
    local deny
    deny=$(cargo_tool cargo-deny "$CARGO_DENY") || return
    as_user "$deny" --locked --config .config/deny.toml check licenses bans sources
}

# Type-checks and lints the client for macOS and Windows. Nothing is linked, so the C code of ring is left out.
other_systems() {
    local target links
    links=ring_core_$(sed -n '/^name = "ring"/{n;s/version = "\(.*\)"/\1/;y/./_/;p}' Cargo.lock)_
    for target in aarch64-apple-darwin x86_64-pc-windows-gnu; do
        as_user rustup target add "$target" || return
        as_user cargo clippy --locked --target "$target" --package fizz --bin fizz \
            --config "target.$target.$links.rustc-cfg=[]" -- -D warnings || return
    done
}

# Validates vagrant/ with Vagrant if the distribution has its package, and otherwise checks only the syntax.
vagrantfile() {
    # Within a condition a failure does not end a function by itself.
    bash -n vagrant/node.sh || return
    if ! command -v vagrant >/dev/null && ! apt-cache show vagrant vagrant-libvirt >/dev/null 2>&1; then
        need_packages ruby:ruby
        ruby -c vagrant/Vagrantfile
        return
    fi
    need_packages vagrant:vagrant /usr/share/doc/vagrant-libvirt:vagrant-libvirt
    # Vagrant writes next to the Vagrantfile, and needs the binary for the machines.
    mkdir "$work/vagrant"
    cp vagrant/{Vagrantfile,node.sh} "$work/vagrant/"
    (cd "$work/vagrant" && HOME=$work FIZZ_BINARY=$OLDPWD/target/debug/fizz FIZZ_CHECKOUT=$OLDPWD vagrant validate)
}

main "$@"
