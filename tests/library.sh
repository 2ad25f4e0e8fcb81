#!/usr/bin/env bash
# Compares the public API of the Rust library with that of the last release: tests/library.sh [--record]
#
# It needs cargo and Python. The last line counts the library's paths: `N passed, N failed`. With --record, it then stores
# today's API as that of the last release, unless the comparison has failed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

export FIZZ_TEST_RUSTDOC_JSON=$PWD/target/library
rm -rf "$FIZZ_TEST_RUSTDOC_JSON"
RUSTDOC=$PWD/tests/rustdoc.sh cargo test --locked --doc
exec tests/library/compare.py "$FIZZ_TEST_RUSTDOC_JSON" "$@"
