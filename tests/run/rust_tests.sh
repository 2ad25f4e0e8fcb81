# shellcheck shell=bash disable=SC2154 # tests/machine.sh sets $work.
# Finds the suite of each Rust test, and runs the tests of the chosen suites. Sourced by tests/run.sh.

# The test runner reports each test's time only with unstable options.
TIMED=(env RUSTC_BOOTSTRAP=1)
TIMES=(-Z unstable-options --report-time)

# The paths of the test binaries by their names, and those names in the order of the build.
declare -A binary_paths=()
binary_names=()

# Writes a line `SUITE BINARY TEST` for each test that was built to $work/rust-tests.
list_rust_tests() {
    local path name test
    while read -r path; do
        name=$(basename "${path%-*}")
        binary_names+=("$name")
        binary_paths[$name]=$PWD/$path
        "$path" --list </dev/null | sed -n 's/: test$//p' | while read -r test; do print_test "$name" "$test"; done
    done < <(built_test_binaries) >"$work/rust-tests"
    grep -q '^default e2e ' "$work/rust-tests" || die "found no end-to-end tests in the output of the build"
}

# print_test BINARY TEST: the one rule that decides the suite of a test.
print_test() {
    local binary=$1 test=$2 subject=$1 suite=default
    [[ $binary != e2e ]] || subject=${test%%::*}
    if [[ ::$test == *::deep::* ]]; then
        suite=deep-$subject
    elif [[ ::$test != *::smoke::* && $binary =~ ^(e2e|sim)$ ]]; then
        suite=$subject
    fi
    echo "$suite $binary $test"
}

# run_binary STEP BINARY SUITES [COMMAND...]: runs a binary's tests of the chosen suites that match the pattern SUITES,
# in one process, so that they share an engine and keep all cores busy. COMMAND is put in front of the binary.
run_binary() {
    local name=$1 binary=$2 suites=$3 suite owner test skips=() has_tests=''
    shift 3
    while read -r suite owner test; do
        [[ $owner == "$binary" ]] || continue
        # shellcheck disable=SC2053 # It is a pattern.
        if [[ $suite == $suites ]] && is_chosen "$suite" && has_prerequisites "$test"; then
            has_tests=yes
        else
            skips+=(--skip "$test")
        fi
    done <"$work/rust-tests"
    [[ -n $has_tests ]] || return 0
    tests "$name" "$@" "${TIMED[@]}" "${binary_paths[$binary]}" "${TIMES[@]}" --exact "${skips[@]}"
}

# Runs all test binaries except that of the end-to-end tests.
other_rust_tests() {
    local name
    for name in "${binary_names[@]}"; do
        case $name in
            e2e) ;;
            # `deep-sim` runs the same tests with more seeds.
            sim) if ! is_chosen deep-sim; then run_binary sim sim '*' as_user; fi ;;
            # These run as root: some change the owners of files, or mount a small file system to fill it.
            fizz*) run_binary "$name" "$name" '*' ;;
            *) run_binary "$name" "$name" '*' as_user ;;
        esac
    done
}

# Needs root, to start engines in their own namespaces. A test waits for half of its time, so two run on each core.
# Deep tests have more nodes, so each gets a core.
end_to_end() {
    local -x RUST_TEST_THREADS=$((2 * $(nproc)))
    run_binary "e2e" e2e '!(deep-*)'
    RUST_TEST_THREADS=$(nproc)
    run_binary "deep e2e" e2e 'deep-*'
}

# Prints the 20 slowest tests.
slowest() {
    echo "slowest tests:"
    sed -nE 's/^test (.*) \.\.\. .*<([0-9.]+)s>$/\2 \1/p' "$work"/*.log | sort -rn | sed -n 1,20p |
        while read -r seconds name; do printf '%7.1f s  %s\n' "$seconds" "$name"; done
    echo
}
