#!/usr/bin/env bash
# Compares the public API of the Rust library with that of the last release: tests/library.sh
#
# It needs git, cargo and Python. The last line counts the library's paths: `N passed, N failed`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The commit of the last release. When you change it, remove the entries of tests/library/breaks.txt.
RELEASE=8e07f107
WORK=target/library

# describe MANIFEST FOLDER: writes rustdoc's JSON of each crate of a workspace to FOLDER.
describe() {
    # If cargo finds a crate's pages, it does not run rustdoc.
    rm -rf target/doc/fizz* "$2" "$2.new"
    # With the examples, dependencies have the same features as in the tests, so cargo can reuse their builds.
    RUSTDOC=$PWD/tests/library/rustdoc cargo doc --locked --no-deps --lib --examples --manifest-path "$1" --target-dir target
    mkdir -p "$2.new"
    mv target/doc/fizz*.json "$2.new"
    mv "$2.new" "$2"
}

if ! git cat-file -e "$RELEASE^{commit}" 2>/dev/null; then
    echo "not tested: the library's API, because this checkout does not have commit $RELEASE; use a clone with the full history"
    echo "0 passed, 0 failed"
    exit 0
fi

released=$WORK/$RELEASE-$({ rustc --version && cat tests/library/rustdoc; } | cksum | cut -d' ' -f1)
if [[ ! -d $released ]]; then
    rm -rf "$WORK"
    mkdir -p "$WORK/source"
    git archive "$RELEASE" | tar -x -C "$WORK/source"
    # Without a wrapper of their own, the release's crates would share their builds with today's crates of the same version.
    RUSTC_WORKSPACE_WRAPPER="env" describe "$WORK/source/Cargo.toml" "$released"
    rm -rf "$WORK/source"
fi
describe Cargo.toml "$WORK/now"
exec tests/library/compare.py "$released" "$WORK/now"
