# shellcheck shell=bash disable=SC2154 # tests/machine.sh sets $work.
# The ways in which the tests are built. Sourced by tests/run.sh.

# Clippy is the compiler, so one pass gives both the lints and the binaries. Its output is less optimised than rustc's,
# which does not matter for tests.
build() {
    compiled cargo test --locked --no-run --tests
}

# Prints the paths of the test binaries that `build` has made.
built_test_binaries() {
    sed -nE 's/^ *Executable (unittests src\/lib\.rs|tests\/[a-z0-9]+(\/main)?\.rs).*\((.*)\)$/\3/p' "$work/build-and-lints.log"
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

# Optimises those of Fizz's crates that the simulator runs, and keeps their assertions. At level 1 they would call the libraries'
# unoptimised copies of generic functions, and with several units each would be optimised twice.
optimised_simulator() {
    local settings=() crates crate
    crates=$(as_user cargo tree --locked --package fizz-node --package fizz-testing --edges normal --prefix none)
    for crate in fizz $(grep -o '^fizz-[a-z]*' <<<"$crates" | sort -u); do
        settings+=(--config "profile.dev.package.$crate.opt-level=2" --config "profile.dev.package.$crate.codegen-units=1")
    done
    as_user env CARGO_INCREMENTAL=0 cargo test --locked "${settings[@]}" --test sim "$@"
}
