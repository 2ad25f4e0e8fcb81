#!/usr/bin/env bash
# Stands in for rustdoc in `cargo test --doc`, which passes it the existing build of the tests. `cargo doc` would check every
# dependency again.
#
# It runs rustdoc's lints and the examples.
set -eu
[[ " $* " == *" --test "* ]] || exec rustdoc "$@"
words=() before=
for word in "$@"; do
    [[ $word == --test || $word == --test-run-directory || $before == --test-run-directory ]] || words+=("$word")
    before=$word
done
# Links to private items are valid, because those items are documented, too. With --check, no pages are written.
RUSTC_BOOTSTRAP=1 rustdoc "${words[@]}" -Z unstable-options --check --document-private-items \
    -D warnings -A rustdoc::private_intra_doc_links
# Most crates have no examples.
if grep -rqE --include '*.rs' '//[/!] *```' "$CARGO_MANIFEST_DIR/src"; then exec rustdoc "$@"; fi
