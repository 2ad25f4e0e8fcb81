#!/bin/sh
# Before a member of etcd stops, it hands the leadership to another one, so that no election is needed.
set -eu

# The other members may be stopping too. All attempts together must end within the grace period of ten seconds.
export ETCDCTL_DIAL_TIMEOUT=1s ETCDCTL_COMMAND_TIMEOUT=2s

# etcdctl refuses if this member is not the leader.
for id in $(etcdctl member list | grep -v ", $(hostname), " | cut -d , -f 1); do
    if etcdctl move-leader "$id" 2> /dev/null; then
        break
    fi
done
