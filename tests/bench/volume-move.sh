#!/bin/bash
# Measures `fizz volume mv` in a lab of two nodes with Docker, as root:
# tests/bench/volume-move.sh FIZZ [FILES [MB_EACH [MOVES [BYTES_OF_UNCHANGED_FILES]]]]
#
# A volume moves while its service is stopped, which is a cold copy, and then back and forth while the service keeps
# rewriting 1 % of the data. The cost of verification is the difference from a binary of release 0.2, which has none.
# A last pass does not read the files that stay unchanged, so they can be small, for more moves in the same time.
set -euo pipefail
fizz=$(realpath "$1") files=${2:-1000} megabytes=${3:-1} moves=${4:-1}
unchanged_bytes=${5:-${megabytes}000000} changed=$(((files + 99) / 100))
lab=bench-move-$$ work=$(mktemp -d)
trap '"$fizz" lab down --name "$lab" >/dev/null 2>&1; rm -rf "$work"' EXIT
on() { "$fizz" lab exec --name "$lab" "$1" -- "${@:2}"; }
ask() { "$fizz" --host "unix:///run/fizz-lab/$lab/a/fizz.sock" "$@"; }

"$fizz" lab up --name "$lab" --nodes 2 --runtime docker >/dev/null 2>&1
mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin/"
tar -C "$work" -c bin | on a docker import - busybox >/dev/null
on a docker save busybox | on b docker load >/dev/null
cat >"$work/compose.yaml" <<END
name: bench
services:
  db:
    image: busybox
    stop_signal: SIGKILL
    volumes: ['data:/data']
    command:
      - /bin/busybox
      - sh
      - -c
      - while sleep 1; do for n in \$\$(seq $changed); do
        dd if=/dev/urandom of=/data/\$\$n bs=10000 count=$((files < 100 ? files * megabytes : 100 * megabytes)) conv=notrunc status=none; done; done
volumes: {data: {}}
END
ask -f "$work/compose.yaml" up --wait 2>/dev/null
ask -p bench stop 2>/dev/null
read -r first path < <(ask volume ls --format '{{.Node}} {{.Mountpoint}}')
second=$([[ $first == a ]] && echo b || echo a)
for n in $(seq "$files"); do head -c $((n <= changed ? megabytes * 1000000 : unchanged_bytes)) /dev/urandom >"$path/$n"; done
touch -d '1 hour ago' "$path"/*
sync

start=$(date +%s%3N)
ask volume mv bench_data "$second" 2>/dev/null
echo "cold copy: $(($(date +%s%3N) - start)) ms"
ask -p bench start --wait 2>/dev/null
for _ in $(seq "$moves"); do
    on "$first" sh -c 'docker volume ls -q | grep -F .before- | xargs -r docker volume rm' >/dev/null
    sync
    ask volume mv bench_data "$first" 2>&1 | grep -v '^Copying'
    read -r first second <<<"$second $first"
done
