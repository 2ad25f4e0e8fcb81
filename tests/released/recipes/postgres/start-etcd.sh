#!/bin/sh
# Starts a member of etcd. One that has lost its data, as on a new machine, joins the others as a new member.
set -eu
name=$(hostname)

export ETCD_NAME="$name" ETCD_DATA_DIR=/var/lib/etcd/data ETCD_AUTO_COMPACTION_RETENTION=1h
export ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380 ETCD_INITIAL_ADVERTISE_PEER_URLS="http://$name:2380"
export ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ETCD_ADVERTISE_CLIENT_URLS="http://$name:2379"
export ETCD_INITIAL_CLUSTER=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
# An election delays a failover. Double these times if the nodes are more than 50 ms apart.
export ETCD_ELECTION_TIMEOUT=500 ETCD_HEARTBEAT_INTERVAL=50

others() {
    etcdctl --endpoints etcd1:2379,etcd2:2379,etcd3:2379 "$@"
}

if [ ! -d "$ETCD_DATA_DIR/member" ] && members=$(others --command-timeout 2s member list 2> /dev/null); then
    # The columns are the ID, the status, the name, the peer URL and, once the member has run, its client URL.
    entry=$(echo "$members" | grep -F "$ETCD_INITIAL_ADVERTISE_PEER_URLS") || true
    case $entry in
    *"$ETCD_ADVERTISE_CLIENT_URLS"*)
        others member remove "${entry%%,*}"
        entry=
        ;;
    esac
    [ -n "$entry" ] || others member add "$name" --peer-urls "$ETCD_INITIAL_ADVERTISE_PEER_URLS"
    export ETCD_INITIAL_CLUSTER_STATE=existing
fi
exec etcd
