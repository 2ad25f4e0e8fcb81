# shellcheck shell=bash
# Steps, waits and assertions. Sourced by tests/systems.sh and tests/release.sh.

WAIT_SECONDS_MAX=150
COMMAND_SECONDS_MAX=300
# The exit statuses of curl.
CURL_REFUSED=7
CURL_TIMED_OUT=28

# step NAME COMMAND...: runs a command, and prints its duration.
step() {
    local began=$SECONDS
    echo "== $1"
    "${@:2}"
    echo "== $1: ok, $((SECONDS - began)) s"
}

# wait_until DESCRIPTION COMMAND...: repeats a command until it succeeds.
wait_until() {
    local deadline=$((SECONDS + WAIT_SECONDS_MAX)) output
    until output=$("${@:2}" 2>&1); do
        ((SECONDS < deadline)) || die "timed out waiting until $1; the last output was: $output"
        sleep 0.5
    done
}

# prints TEXT COMMAND...: whether a command succeeds, and its output contains a text.
prints() {
    local output
    output=$("${@:2}") && [[ $output == *"$1"* ]] && return
    echo "\`${*:2}\` failed or did not print \"$1\": ${output:0:2000}" >&2
    return 1
}

# expect_equal DESCRIPTION EXPECTED ACTUAL
expect_equal() {
    diff <(echo "$2") <(echo "$3") >&2 || die "unexpected $1; the difference is above"
}

# laptop COMMAND...: runs a command as the user of the laptop.
laptop() {
    on laptop timeout "$COMMAND_SECONDS_MAX" setpriv --reuid ops --regid ops --clear-groups \
        env --chdir /home/ops HOME=/home/ops "$@" </dev/null
}

# request CURL_ARGUMENT...: sends a request from the laptop.
request() {
    laptop curl --silent --show-error --fail --connect-timeout 3 --max-time 30 "$@"
}

# is_blocked URL: whether the laptop cannot connect.
is_blocked() {
    local status=0
    request --output /dev/null "$1" 2>/dev/null || status=$?
    ((status == CURL_REFUSED || status == CURL_TIMED_OUT))
}

# containers NODE...: prints the name and the process ID of each running container.
containers() {
    local name id docker=(curl --silent --fail --unix-socket /run/docker.sock)
    for name in "$@"; do
        for id in $(on "$name" "${docker[@]}" http://docker/containers/json | jq -r '.[].Id'); do
            on "$name" "${docker[@]}" "http://docker/containers/$id/json" | jq -r '"\(.Name) \(.State.Pid)"'
        done
    done | sort
}
