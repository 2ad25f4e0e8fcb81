#!/usr/bin/env bash
# Measures the comparisons and the failovers of docs/benchmarks.md with one release build, one after the other.
#
#   sudo tests/bench/run.sh            all of them
#   sudo tests/bench/run.sh NAME...    only these
#   tests/bench/run.sh --list          prints the names
#
# It installs missing packages, and builds Fizz and the benches. Each comparison starts only when the machine is quiet. Its
# output is also saved as target/bench/NAME.txt, together with the commit, the hardware and the date.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../machine.sh"
source tests/run/prerequisites.sh

# Each has a function: `measure_load_small` measures `load-small`.
COMPARISONS=(
    membership failover address gossip rollout up load-small load-nomad load load-old-docker postgres-restore health dns
    ingress mesh http images previews preview-copy
)
# These need a bench of the same name from Cargo.toml.
RUST_BENCHES=(membership gossip up dns ingress http)
BENCH_PACKAGES=(
    keepalived:keepalived nginx:nginx-light haproxy:haproxy caddy:caddy wrk:wrk h2load:nghttp2-client strace:strace
    valgrind:valgrind iperf3:iperf3 ping:iputils-ping wg:wireguard-tools wireguard-go:wireguard-go mmdebstrap:mmdebstrap
    named:bind9
)
# Runs a command with the newest Docker, which is what a new user of Swarm or Compose has.
NEWEST_DOCKER=(tests/engines.sh --unstable)
# Simulating 1,024 nodes would take longer than all other sizes together, and several gigabytes of memory.
SIMULATED=(--seeds 10 --nodes 256)
DISK_GIB=12
# The machine is quiet if it uses less than this share of one core for five seconds.
QUIET_PERCENT=20
QUIET_WAIT_SECONDS_MAX=300
REPORTS=target/bench

export FIZZ=$PWD/target/release/fizz
chosen=()
running=

main() {
    parse_arguments "$@"
    need_root
    need_disk "$DISK_GIB"
    need_packages "${PACKAGES[@]}" "${BENCH_PACKAGES[@]}"
    need_cargo
    workplace fizz-bench
    trap finish EXIT
    trap 'exit 130' INT TERM HUP

    build_benches
    # The build of the benches leaves another binary at the same path, so this one is second.
    as_user env FIZZ_REQUIRE_CONSOLE=1 cargo build --release --locked --bin fizz
    as_user mkdir -p "$REPORTS"

    local name failed=()
    for name in "${chosen[@]}"; do
        wait_until_quiet "$name"
        report "$name" 2>&1 | as_user tee "$REPORTS/$name.txt" || failed+=("$name")
    done
    ((${#failed[@]} == 0)) || die "these comparisons failed: ${failed[*]}; their output is in $REPORTS"
}

parse_arguments() {
    if [[ $* == --list ]]; then
        printf '%s\n' "${COMPARISONS[@]}"
        exit
    fi
    local name
    for name in "$@"; do
        is_among "$name" "${COMPARISONS[@]}" || die "there is no comparison '$name'; choose from: ${COMPARISONS[*]}"
    done
    chosen=("$@")
    (($#)) || chosen=("${COMPARISONS[@]}")
}

# is_among WORD WORD...: whether the first word is one of the others.
is_among() {
    local word
    for word in "${@:2}"; do
        [[ $word != "$1" ]] || return 0
    done
    return 1
}

# Builds the chosen benches that are written in Rust, and saves cargo's list of their paths.
build_benches() {
    local name options=()
    for name in "${chosen[@]}"; do
        if is_among "$name" "${RUST_BENCHES[@]}"; then options+=(--bench "$name"); fi
    done
    ((${#options[@]})) || return 0
    # Benches always unwind on a panic. Without this setting, cargo would compile every crate again for a binary that aborts.
    as_user env CARGO_PROFILE_RELEASE_PANIC=unwind CARGO_TERM_COLOR=never FIZZ_REQUIRE_CONSOLE=1 \
        cargo bench --locked --no-run "${options[@]}" 2>&1 | tee "$work/benches"
    if is_among gossip "${chosen[@]}"; then
        as_user cargo build --release --locked --manifest-path tests/bench/peers/Cargo.toml --target-dir target/peers
    fi
}

# Prints the path of a bench that `build_benches` has built.
bench_path() {
    sed -n "s|^ *Executable tests/bench/$1\.rs (\(.*\))\$|\1|p" "$work/benches"
}

wait_until_quiet() {
    local deadline=$((SECONDS + QUIET_WAIT_SECONDS_MAX)) before percent
    while true; do
        before=$(cpu_millis_of_machine)
        sleep 5
        percent=$((($(cpu_millis_of_machine) - before) * 100 / 5000))
        ((percent >= QUIET_PERCENT)) || return 0
        ((SECONDS < deadline)) || die "can't measure '$1', because other work uses $percent % of a core; stop that work first"
    done
}

# report NAME: prints what is measured on which machine, and then measures it.
report() {
    local began=$SECONDS status=0
    echo "== $1"
    echo "$("$FIZZ" --version), commit $(as_user git describe --always --dirty 2>/dev/null || echo unknown), $(date -u +%F)"
    echo "$(nproc) cores of $(sed -n 's/^model name[^:]*: //p;T;q' /proc/cpuinfo), Linux $(uname -r)"
    "measure_${1//-/_}" </dev/null || status=$?
    echo "$1 took $((SECONDS - began)) s, and ended with status $status"
    return $status
}

measure_membership() {
    "$(bench_path membership)" "${SIMULATED[@]}"
}

measure_failover() {
    tests/bench/failover.py "$FIZZ"
}

measure_address() {
    keepalived --version 2>&1 | sed -n 1p
    tests/bench/address.py "$FIZZ"
}

# The traffic of memberlist is read from the loopback device, so it needs one of its own.
measure_gossip() {
    local peers=target/peers/release/fizz-peers
    "$(bench_path gossip)" "${SIMULATED[@]}" &&
        "$peers" chitchat 8 64 &&
        unshare --net sh -c "ip link set lo up && $peers memberlist 8 64"
}

measure_rollout() {
    "${NEWEST_DOCKER[@]}" tests/bench/rollout.py --fizz "$FIZZ"
}

measure_up() {
    find_compose || die "needs Docker Compose 5; set FIZZ_TEST_COMPOSE to the path of its binary"
    DOCKER_COMPOSE=$PWD/target/docker-compose "${NEWEST_DOCKER[@]}" "$(bench_path up)"
}

measure_load_small() {
    "${NEWEST_DOCKER[@]}" tests/bench/load.py "$FIZZ" --nodes 3 --containers 90 --only fizz,swarm
}

measure_load_nomad() {
    find_nomad || die "needs Nomad; put it in PATH, or set FIZZ_TEST_NOMAD to the path of its binary"
    "${NEWEST_DOCKER[@]}" tests/bench/load.py "$FIZZ" --nodes 4 --containers 120 --nomad target/nomad
}

# Copies Nomad to target/nomad, as the newest Docker sees only the checkout. Without one, micromamba gets conda-forge's.
find_nomad() {
    local program=${FIZZ_TEST_NOMAD:-$(command -v nomad)}
    if [[ -z $program ]]; then
        micromamba create -y -q -r "$work/mamba" -p "$work/nomad" -c conda-forge nomad >"$work/micromamba" 2>&1 || return
        program=$work/nomad/bin/nomad
    fi
    as_user cp "$program" target/nomad
}

measure_load() {
    "${NEWEST_DOCKER[@]}" tests/bench/load.py "$FIZZ" --limit 1200 --rest 30 --only fizz,swarm
}

# This is the distribution's Docker, which is 20.10 on Debian 12. Before version 28.2, each replica has a pause container.
measure_load_old_docker() {
    dockerd --version
    tests/bench/load.py "$FIZZ" --containers 200 --rest 18 --only fizz,swarm
}

measure_postgres_restore() {
    tests/bench/postgres_restore.py "$FIZZ"
}

measure_health() {
    "${NEWEST_DOCKER[@]}" tests/bench/health.py "$FIZZ"
}

measure_dns() {
    "$(bench_path dns)"
}

measure_ingress() {
    "$(bench_path ingress)"
}

measure_mesh() {
    tests/bench/mesh.py --fizz "$FIZZ"
}

measure_http() {
    "$(bench_path http)"
}

measure_images() {
    tests/bench/images.py "$FIZZ"
}

measure_previews() {
    tests/bench/previews.py "$FIZZ"
}

measure_preview_copy() {
    tests/bench/preview_copy.py "$FIZZ"
}

main "$@"
