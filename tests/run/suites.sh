# shellcheck shell=bash disable=SC2154 # tests/machine.sh sets $work.
# Which suites run, and in which order. Sourced by tests/run.sh.
#
# The suite of a Rust test follows from its module (rust_tests.sh). Each other suite is in one of these lists, and has a
# function: `suite_deep_site` runs `deep-site`.

SUITES_THAT_BUILD=(docs-and-benches)
# These run beside the end-to-end tests. The simulator is last, as it has no deadlines and can use whatever CPU time is left.
SUITES_BESIDE=(
    observer deep-portability deep-packaging deep-walkthroughs deep-examples deep-observer deep-observer-machines
    deep-observer-time deep-sim
)
# These need most of the machine, so they follow the end-to-end tests. With less than one core, the standbys of the site's
# PostgreSQL fall behind, and its commits wait for them for minutes.
SUITES_AFTER=(
    engines hook recipes deep-recipes deep-podman deep-containerd deep-debian-13 deep-debian-unstable
    deep-like-buildx deep-like-compose deep-moving-in deep-console
    deep-blog deep-ordinary deep-site deep-site-recovery deep-site-recipe deep-site-archive deep-site-proof deep-upgrade
    deep-walkthrough-site deep-walkthrough-postgresql
)

# What the options ask for: `named` for the suites in $named_suites, or `ci`, `deep`, `all` or `list`.
scope=''
named_suites=()
# The part of those that this machine runs, counted from 1.
shard=1 shard_count=1

is_chosen() {
    is_in_shard "$1" || return
    case $scope in
        named) [[ " ${named_suites[*]} " == *" $1 "* ]] ;;
        ci) [[ $1 != deep-* ]] ;;
        deep) [[ $1 == deep-* ]] ;;
        all) true ;;
        list) false ;;
    esac
}

# A suite's name decides its shard, as the list of all suites is known only after the build. The comparison with Compose is
# too long for one, so each shard runs a part of its seeds.
is_in_shard() {
    [[ $shard_count -gt 1 && $1 != deep-like-compose ]] || return 0
    local checksum
    checksum=$(cksum <<<"$1")
    ((${checksum%% *} % shard_count + 1 == shard))
}

has_deep_suites() {
    [[ $scope == all || $scope == deep || " ${named_suites[*]}" == *" deep-"* ]]
}

# Prints a line for each Rust test, and one for each other suite. Each begins with the name of the suite.
list_suites() {
    printf '%s\n' "${SUITES_THAT_BUILD[@]}" "${SUITES_BESIDE[@]}" "${SUITES_AFTER[@]}" | sort - "$work/rust-tests"
}

check_suite_names() {
    local known suite
    known=$(list_suites | cut -d ' ' -f 1 | sort -u | paste -sd ' ')
    for suite in "${named_suites[@]}"; do
        [[ " $known " == *" $suite "* ]] || die "there is no suite '$suite'; choose from: $known"
    done
}

# End-to-end tests spend much of their time waiting for engines and containers, so other tests run at the same time.
run_suites() {
    if is_chosen deep-sim; then
        # Its build replaces target/debug/fizz, so it must end before the first daemon starts.
        begin_beside other_rust_tests
        suites_that_build
        end_beside
        begin_beside suites_beside
    else
        begin_beside other_rust_tests suites_that_build suites_beside
    fi
    end_to_end
    run_chosen "${SUITES_AFTER[@]}"
    if is_chosen default; then check_console "console"; fi
    end_beside
}

# The optimised build is last, so that the daemons of the end-to-end tests are optimised, too.
suites_that_build() {
    run_chosen "${SUITES_THAT_BUILD[@]}"
    if is_chosen deep-sim; then required "optimised build" optimised_simulator --no-run; fi
}

suites_beside() {
    run_chosen "${SUITES_BESIDE[@]}"
}

run_chosen() {
    local suite
    for suite in "$@"; do
        if is_chosen "$suite"; then "suite_${suite//-/_}"; fi
    done
}

suite_docs_and_benches() {
    tests "docs and doctests" compiled env RUSTDOC="$PWD/tests/rustdoc.sh" cargo test --locked --doc
    check "benches" measures
}

suite_recipes() {
    tests "programs of the recipe" tests/recipes/run.sh test_targets test_wal test_answers
    check "recipe in a lab" tests/recipes/in_lab.py target/debug/fizz
}

suite_deep_recipes() {
    tests "member of the recipe" tests/recipes/run.sh test_archive test_import test_mask test_stock_image
    check "preview of the recipe" tests/recipes/preview_in_lab.py target/debug/fizz
}

suite_deep_portability() {
    check "bans and sources" cargo_deny
    check "other systems" other_systems
    check "vagrant" vagrantfile
    if has_prerequisites mdbook; then check "manual" manual; fi
    if has_prerequisites actionlint; then check "workflows" workflows; fi
}

suite_deep_packaging() {
    check "packages" tests/packages.sh
    check "systems" tests/systems.sh
    check "packaged hook" tests/hook.sh
    check "release" tests/release.sh
}

suite_deep_walkthroughs() {
    tests "walk-throughs" tests/walkthroughs/run.py target/debug/fizz --without highly-available-site postgresql
}

suite_deep_walkthrough_site() {
    tests "walk-through of the site" follow_with_package highly-available-site
}

suite_deep_walkthrough_postgresql() {
    tests "walk-through of postgresql" tests/walkthroughs/run.py target/debug/fizz postgresql
}

# follow_with_package PAGE: follows a page with the binary of the Debian package.
follow_with_package() {
    local package
    package=$(packaging/build.sh --format deb --binary target/debug/fizz) || return
    tests/walkthroughs/run.py "$package" "$1"
}

suite_deep_examples() {
    check "dashboard and alerts" tests/prometheus.sh
    if [[ -n ${FIZZ_TEST_CORPUS:-} ]]; then
        tests "compose corpus" as_user python3 "$FIZZ_TEST_CORPUS/check.py" --messages require \
            "$PWD/target/debug/fizz config --format json {args}"
    fi
}

suite_deep_console() {
    check_console "console delivery" --delivery
    check_console "console application" --application
    if [[ -n ${FIZZ_TEST_GITEA:-} ]]; then check_console "console sign-on" --sign-on; fi
}

# check_console STEP [OPTION]
check_console() {
    if is_selected "$1" && has_prerequisites tests/console.sh; then check "$1" tests/console.sh "${@:2}"; fi
}

# All tests of the simulator. With this many seeds, an optimised build saves time.
suite_deep_sim() {
    export FIZZ_SIM_SEEDS="${FIZZ_SIM_SEEDS:-0..1000}" FIZZ_SIM_WORKLOAD_SEEDS="${FIZZ_SIM_WORKLOAD_SEEDS:-0..200}"
    export FIZZ_SIM_VOLUME_SEEDS="${FIZZ_SIM_VOLUME_SEEDS:-0..200}" FIZZ_SIM_DATA_SEEDS="${FIZZ_SIM_DATA_SEEDS:-0..1000}"
    export FIZZ_SIM_ENDED_SEEDS="${FIZZ_SIM_ENDED_SEEDS:-0..1000}"
    export FIZZ_SIM_MIGRATION_SEEDS="${FIZZ_SIM_MIGRATION_SEEDS:-0..200}" FIZZ_SIM_OPERATOR_SEEDS="${FIZZ_SIM_OPERATOR_SEEDS:-0..1000}"
    export FIZZ_SIM_REPLICA_SEEDS="${FIZZ_SIM_REPLICA_SEEDS:-0..200}" FIZZ_SIM_GROUP_SEEDS="${FIZZ_SIM_GROUP_SEEDS:-0..200}"
    export FIZZ_SIM_FLOATING_SEEDS="${FIZZ_SIM_FLOATING_SEEDS:-0..1000}" FIZZ_SIM_TIME_SEEDS="${FIZZ_SIM_TIME_SEEDS:-0..1000}"
    tests "sim" optimised_simulator
}
