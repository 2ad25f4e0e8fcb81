#!/usr/bin/env bash
# Builds the last release from the history of the repository, once, and prints the path of its binary.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../machine.sh"

COMMIT=89e02278

cache=$(user_cache)/release-$COMMIT
sources=$PWD/target/release-$COMMIT
if [[ ! -x $cache/fizz ]]; then
    need_cargo
    as_user git cat-file -e "$COMMIT^{commit}" || die "this checkout lacks the commit $COMMIT; run: git fetch --unshallow"
    as_user mkdir -p "$sources" "$cache"
    as_user git archive "$COMMIT" | as_user tar -x -C "$sources"
    # Without optimisation, its userspace WireGuard needs seconds for each segment of PostgreSQL's WAL, and commits wait for that.
    as_user env -C "$sources" CARGO_TARGET_DIR=target cargo build --release --locked --bin fizz >&2
    as_user cp "$sources/target/release/fizz" "$cache/new"
    as_user mv "$cache/new" "$cache/fizz"
    rm -rf "$sources"
fi
echo "$cache/fizz"
