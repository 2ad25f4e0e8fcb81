#!/usr/bin/env bash
# Checks the web console's types and lints, and drives it with Chromium: sudo tests/console.sh [OPTION] [BINARY]
#
# The binary (default: target/debug/fizz) runs a lab of three nodes. The browser and `fizz console` run in the network of
# node c, so they reach nothing but the lab. With --bench, it measures the console instead. With --delivery, it runs
# the long scenario of a repository with PostgreSQL, and prints its clicks and seconds. With --application, a login without
# root runs an application with a Dockerfile and a data directory. With --sign-on, a team signs in with the Gitea
# whose binary FIZZ_TEST_GITEA names.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"

PACKAGES=(
    chromium:chromium dockerd:docker.io docker:docker.io busybox:busybox-static curl:curl git:git nft:nftables
    openssl:openssl restic:restic rsync:rsync
)
export FIZZ_LAB=e2e-console-$$-lab

main() {
    local script=console.test.js
    [[ ${1:-} != --bench ]] || { script=bench.js && shift; }
    [[ ${1:-} != --delivery ]] || { script=delivery.test.js && PACKAGES+=(/usr/lib/postgresql:postgresql) && shift; }
    [[ ${1:-} != --application ]] || { script=application.test.js && shift; }
    [[ ${1:-} != --sign-on ]] || { script=sign-on.test.js && shift; }
    need_root
    plan_node || die "$obstacle"
    need_packages "${PACKAGES[@]}"
    workplace fizz-console
    trap stop EXIT
    trap 'exit 130' INT TERM HUP
    ln -s "$(realpath -e "${1:-target/debug/fizz}")" "$work/fizz"
    export PATH=$work:$PATH FIZZ_EXAMPLES=$PWD/examples

    fizz lab up --nodes 3 --runtime docker
    mkdir "$work/web"
    tar -C src/console/web --exclude node_modules -c . | tar -C "$work/web" -x
    cd "$work/web"
    npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --cache "$work/npm"
    curl -fsS --unix-socket "/run/fizz-lab/$FIZZ_LAB/a/fizz.sock" http://fizz/v1/openapi.json >"$work/openapi.json"
    npm run --silent types -- "$work/openapi.json"
    npm run --silent check
    local node_c
    node_c=$(fizz lab status -o json | node -p 'JSON.parse(fs.readFileSync(0)).nodes[2].pid')
    TMPDIR=$work nsenter --target "$node_c" --net node "tests/$script"
}

stop() {
    local status=$?
    [[ ! -e $work/fizz ]] || "$work/fizz" lab down >/dev/null || true
    # `finish` exits with the status of the previous command.
    set +e
    (exit "$status")
    finish
}

running=''
main "$@"
