#!/bin/sh
# Before a member of etcd stops, it hands the leadership to another one, so that no election is needed. The argument is
# the number of members that etcd is meant to have.
set -eu

# The other members may be stopping too. All attempts together must end within the grace period.
export ETCDCTL_DIAL_TIMEOUT=1s ETCDCTL_COMMAND_TIMEOUT=2s

# etcdctl refuses if this member is not the leader.
for id in $(etcdctl member list | grep -v ", $(hostname), " | cut -d , -f 1); do
    if etcdctl move-leader "$id" 2> /dev/null; then
        break
    fi
done

# A member that will not return leaves, so that the others keep their quorum. etcd refuses that just after any member's start.
[ "$FIZZ_REPLICA" -gt "$1" ] || exit 0
export ETCDCTL_ENDPOINTS=etcd1:2379
while :; do
    if members=$(etcdctl member list); then
        entry=$(echo "$members" | grep ", $(hostname), ") || exit 0
        etcdctl member remove "${entry%%,*}" && exit 0
    fi
    sleep 1
done
